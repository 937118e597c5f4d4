//! Indexes and snapshots: data that is derived from a document, and follows it.
//!
//! A merge only notes its dots in the *backlog* of each follower. A reader works that backlog off in short steps, each under
//! the document's read lock. A follower whose backlog is empty under that lock matches the document (I62).
//!
//! - `sorted_slots`: a sorted list of slot numbers
//! - `window`: the part of an index that a query selects
//! - `rows`: the sort keys and deadlines of one index
//! - `range_watches`: the watches of one index, and which of them a change concerns
//! - `pace`: the length of steps, and the throttling of writers
//! - `inbox`: the keys whose rows may be outdated
//! - `index`: keeps the rows up to date
//! - `copies`: keeps the copies for snapshots up to date

pub(super) mod copies;
mod inbox;
pub(super) mod index;
mod pace;
pub(super) mod range_watches;
pub(super) mod rows;
mod sorted_slots;
pub(super) mod window;
