//! The deletions and expiry times (TTL) of named documents.
//!
//! - `clocks`: the clocks of the other members
//! - `tombstone`: the deletions and the expiry of one name
//! - `host_record`: the facts about a host and its members that the store keeps with the tombstones
//! - `table`: all tombstones of a host

pub(super) mod clocks;
mod host_record;
mod table;
pub(crate) mod tombstone;

pub(crate) use host_record::{HostRecord, MemberFlags};
pub(super) use host_record::{read_members, write_members};
pub use table::*;
