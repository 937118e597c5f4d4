//! Writes to the store, on threads that may block.
//!
//! - `commit`: one commit, and the health of the store
//! - `presence`: notices a store that has lost its data
//! - `deletions`: tombstones, and the removal of deleted documents
//! - `named`: named documents, many in one transaction
//! - `close`: the last commits, also without a runtime
//! - `root`: the document without a name, and the roster

mod close;
mod commit;
pub(in crate::net) mod deletions;
pub(in crate::net) mod named;
pub(in crate::net) mod presence;
pub(in crate::net) mod root;
