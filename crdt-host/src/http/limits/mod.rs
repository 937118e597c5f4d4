//! Resource limits that keep one client from exhausting the host.

// The layers. Each one uses only those above it.
// - `heavy`: keeps CPU-heavy requests from blocking the runtime
// - `connection`: timeouts and buffer sizes of one connection
// - `backups`: one backup at a time
// - `followers`: the slots for event streams and browser clients
// - `rate`: requests per second
// - `usage`: the documents and bytes of each user
// - `quotas`: the limits for that usage
// - `memory`: the budget for running requests

pub(super) mod backups;
pub(super) mod connection;
pub(super) mod followers;
pub(super) mod heavy;
pub(super) mod memory;
pub(super) mod quotas;
pub(super) mod rate;
pub(super) mod usage;
