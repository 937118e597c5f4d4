//! The work that a host does without a request.
//!
//! - `drain`: whether a peer has stored the data of a host that stops
//! - `expiry`: when expired documents and old tombstones go
//! - `moves`: documents that the placement moves

pub(crate) mod drain;
pub(crate) mod expiry;
pub(crate) mod moves;
