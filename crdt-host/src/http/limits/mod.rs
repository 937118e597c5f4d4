//! The limits that keep one client from taking the whole host.

// The layers. Each one uses only those above it.
// - `heavy`: large requests leave the threads of small ones
// - `connection`: times and buffers of one connection
// - `backups`: one backup at a time
// - `followers`: the places for event streams and pages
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
