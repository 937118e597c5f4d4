//! The duties of a host. The driver and the simulator run the same steps, and add only I/O, locks and timers (I17).
//!
//! A duty that waits for peers is a state machine, which its host polls. A poll is `async` only for the effects of the host.
//!
//! - `effects`: the documents, the links and the store of a host
//! - `deletions`: changes tombstones, and drops the copies that they bury
//! - `links`: the news of peers, and the regular review of the links
//! - `idle`: ends the substreams of an unused document
//! - `stock`: visits the documents with stock, for their shares, their handover and stranded units
//! - `drain`: the orderly stop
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
