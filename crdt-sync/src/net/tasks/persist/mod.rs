//! Writes to the store, on threads that may block.
//!
//! - `commit`: one commit, and the health of the store
//! - `checkpoint`: periodic checkpoints of the write-ahead log
//! - `data_loss`: detects a store that has lost its data
//! - `close`: the final commits, even without a runtime
//! - `roster`: the commit that a retirement waits for
//! - `root`: the root document and the membership list

pub(crate) mod checkpoint;
pub(crate) mod close;
pub(crate) mod commit;
pub(crate) mod data_loss;
pub(in crate::net) mod root;
pub(in crate::net) mod roster;
