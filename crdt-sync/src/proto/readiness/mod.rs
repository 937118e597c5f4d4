//! Decides when a member may serve requests from its local data.
//!
//! - `origin`: the condition of the store at startup, and the readiness rule
//! - `join`: the state machine that applies the rule to a node's document

pub(crate) mod join;
pub(crate) mod origin;
