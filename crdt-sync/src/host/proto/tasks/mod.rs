//! The background tasks of a host. The driver and the simulator run the same steps, and add only I/O, locks and timers
//! (I17).
//!
//! A task that waits for peers is a state machine, which its host polls. A poll awaits only the host's local effects.
//!
//! - `effects`: the documents, the links and the store of a host
//! - `deletions`: changes tombstones, and drops the copies that they bury
//! - `links`: metadata from peers, and the periodic review of the links
//! - `idle`: ends the substreams of an unused document
//! - `stock`: visits documents with bounded counters, for their shares, handover and stranded rights
//! - `drain`: graceful shutdown
//! - `expiry`: removes expired documents and old tombstones
//! - `moves`: documents that the placement moves

pub(crate) mod deletions;
pub(crate) mod drain;
pub(crate) mod effects;
pub(crate) mod expiry;
pub(crate) mod idle;
pub(crate) mod links;
pub(crate) mod moves;
pub(crate) mod stock;
