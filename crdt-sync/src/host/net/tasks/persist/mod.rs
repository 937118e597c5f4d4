//! Writes named documents and tombstones to the store.
//!
//! - `deletions`: tombstones, and the removal of deleted documents
//! - `named`: group commit of named documents

pub(crate) mod deletions;
pub(crate) mod named;
