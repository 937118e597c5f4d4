//! Real nodes over real QUIC on loopback.
#![expect(clippy::disallowed_methods, reason = "real nodes run in real time")]
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

mod addresses;
mod admission;
mod compression;
mod costs;
#[cfg(feature = "host")]
mod deletions;
#[cfg(feature = "host")]
mod distance;
#[cfg(feature = "host")]
pub(crate) mod documents;
mod donor;
#[cfg(feature = "host")]
mod drains;
mod drops;
mod durable;
mod embedding;
#[cfg(feature = "host")]
mod eviction;
mod exits;
mod few;
mod first_edits;
mod fleet;
mod handshake;
mod hostile;
#[cfg(feature = "host")]
mod hosts;
mod index;
#[cfg(feature = "host")]
mod keepers;
mod links;
#[cfg(feature = "host")]
mod membership;
mod mesh;
mod metrics;
mod network_faults;
mod node;
#[cfg(feature = "host")]
mod old_release;
#[cfg(feature = "host")]
mod operation;
mod pipe;
#[cfg(feature = "host")]
mod placement;
#[cfg(feature = "host")]
mod presence;
mod proxy;
mod raw;
mod readers;
mod rejected;
mod releases;
mod sizes;
mod snapshots;
mod splits;
mod status;
mod streams;
pub(crate) mod support;
mod told;
mod trust;
mod value_watch;
mod watch;
mod years;
