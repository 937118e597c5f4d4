//! The deletions and deadlines of named documents.
//!
//! - `clocks`: the clocks of the other members
//! - `tombstone`: the deletions and the expiry of one name
//! - `table`: all tombstones of a host, and the facts that it stores with them

pub(super) mod clocks;
mod table;
pub(crate) mod tombstone;

pub use table::*;
