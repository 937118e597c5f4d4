//! The status types that a node reports. Other layers populate them.
//!
//! - `clock`: steps of the clock, and timestamps from the future
//! - `warnings`: the rate limit of log warnings
//! - `inbound`: frames that wait for a document
//! - `conflicts`: counts and records of conflicts
//! - `store_health`: whether the store works
//! - `join_obstacles`: the addresses that a new node waits for
//! - `readiness`: the problems of a node
//! - `totals`: sums over documents
//! - `notice`: the messages to subscribers
//! - `report`: peers, connections and traffic

pub(super) mod clock;
pub(crate) mod conflicts;
pub(super) mod inbound;
pub(crate) mod join_obstacles;
pub(crate) mod notice;
pub(crate) mod readiness;
pub(crate) mod report;
pub(crate) mod store_health;
pub(crate) mod totals;
pub(crate) mod warnings;
