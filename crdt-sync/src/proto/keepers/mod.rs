//! The members that must answer about a name, and the questions that a host asks them.
//!
//! - `bootstrap`: the state machine that says whether a host is ready, and whether it is behind
//! - `join`: the same for the document without a name
//! - `completeness`: the placement of a host, and the lines that it is not sure of
//! - `context`: a whole host, as the following layers see it
//! - `view`: the rule that says which members must answer about a name
//! - `shares`: when a host may take its share of a delivery
//! - `review`: decides whether this host has all its data
//! - `sole_holder`: whether a host alone decides about a name
//! - `barrier`: decides whether all keepers have answered
//! - `absence`: the members that are away, and the waits that cannot end without them
//! - `lookup`: whether a request about one name must first get the changes of the peers
//! - `coverage`: whether a list or a query can lack documents

pub(crate) mod absence;
pub(crate) mod barrier;
pub(crate) mod bootstrap;
pub(crate) mod completeness;
pub(crate) mod context;
pub(crate) mod coverage;
pub(crate) mod join;
pub(crate) mod lookup;
pub(crate) mod review;
pub(crate) mod shares;
mod sole_holder;
pub(crate) mod view;
