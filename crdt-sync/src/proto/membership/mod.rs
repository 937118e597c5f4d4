//! The members of a cluster. Nothing here reads a document.
//!
//! - `table_sync`: when a peer needs a whole table
//! - `rings`: the neighbours of a node with few links
//! - `list`: members with their addresses; it may forget
//! - `roster`: members with their replica ids; it forgets nobody
//! - `stability`: the agreement of all members

pub(super) mod list;
pub(super) mod rings;
pub(super) mod roster;
pub(super) mod stability;
pub(super) mod table_sync;
