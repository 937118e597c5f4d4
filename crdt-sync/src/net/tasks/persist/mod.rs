//! Writes to the store, on threads that may block.
//!
//! - `commit`: one commit, and the health of the store
//! - `checkpoint`: periodic checkpoints of the write-ahead log
//! - `data_loss`: detects a store that has lost its data
//! - `deletions`: tombstones, and the removal of deleted documents
//! - `named`: group commit of named documents
//! - `close`: the final commits, even without a runtime
//! - `roster`: the commit that a retirement waits for
//! - `root`: the root document and the membership list

mod checkpoint;
mod close;
mod commit;
pub(in crate::net) mod data_loss;
pub(in crate::net) mod deletions;
mod named;
pub(in crate::net) mod root;
pub(in crate::net) mod roster;
