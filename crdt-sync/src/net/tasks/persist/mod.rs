//! Writes to the store, on threads that may block.
//!
//! - `named`: named documents, many in one transaction
//! - `root`: the document without a name, and the roster

pub(in crate::net) mod named;
pub(in crate::net) mod root;
