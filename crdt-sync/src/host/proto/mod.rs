//! The protocol for named documents. Like [`crate::proto`], it performs no I/O.
//!
//! - `digest`: finds the documents that differ between two hosts
//! - `placement`: which hosts hold which names
//! - `deletion`: the tombstones and expiry times of named documents
//! - `multidoc`: many documents on one link
//! - `replica_hosts`: the replica hosts that must respond about a name
//! - `tasks`: the background work of a host
//! - `fuzzing`: fuzz targets for private decoders

#![cfg_attr(not(feature = "quic"), allow(dead_code, reason = "the driver uses all of it"))]

pub(crate) mod deletion;
pub(crate) mod digest;
#[cfg(all(fuzzing, feature = "quic", feature = "redb"))]
pub mod fuzzing;
pub(crate) mod multidoc;
pub(crate) mod placement;
pub(crate) mod replica_hosts;
pub(crate) mod tasks;
