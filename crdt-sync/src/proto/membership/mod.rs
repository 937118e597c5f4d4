//! Cluster membership. These modules do not depend on the content of documents.
//!
//! - `table_sync`: when a peer needs a whole table
//! - `name_set`: a shared set of names
//! - `rings`: the neighbours of a node with few links
//! - `member`: a member as the application sees it
//! - `dial_plan`: when to dial members, and when to end spare links
//! - `absences`: when a node retires an absent member automatically
//! - `list`: members with their addresses; it may drop unreachable ones
//! - `roster`: members with their replica ids; it only grows
//! - `stability`: causal stability, which garbage collection requires

pub(super) mod absences;
#[cfg(any(feature = "quic", feature = "sim"))]
pub(crate) mod dial_plan;
pub(crate) mod list;
mod member;
pub(crate) mod name_set;
pub(super) mod rings;
pub(crate) mod roster;
pub(super) mod stability;
pub(super) mod table_sync;
