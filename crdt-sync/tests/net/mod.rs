//! Real nodes over real QUIC on loopback.
#![expect(clippy::disallowed_methods, reason = "real nodes run in real time")]
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

mod addresses;
mod admission;
mod compression;
mod costs;
mod deletions;
mod distance;
pub(crate) mod documents;
mod donor;
mod drains;
mod durable;
mod embedding;
mod eviction;
mod exits;
mod few;
mod first_edits;
mod fleet;
mod handshake;
mod hostile;
mod hosts;
mod keepers;
mod links;
mod membership;
mod mesh;
mod metrics;
mod network_faults;
mod node;
mod old_release;
mod operation;
mod pipe;
mod placement;
mod presence;
mod proxy;
mod raw;
mod readers;
mod rejected;
mod releases;
mod sizes;
mod splits;
mod status;
mod streams;
pub(crate) mod support;
mod told;
mod trust;
mod watch;
mod years;
