//! Decides when a member may serve requests from its local data.
//!
//! - `state`: the states that a member reports
//! - `status_note`: the status that it announces to its peers
//! - `dials`: its progress in connecting to the configured peers
//! - `origin`: the condition of the store at startup, and the readiness rule
//! - `join`: the state machine that applies the rule to a node's document

pub(crate) mod dials;
pub(crate) mod join;
pub(crate) mod origin;
pub(crate) mod state;
pub(crate) mod status_note;

use std::time::Duration;

/// The longest interval between reviews.
pub(crate) const TICK: Duration = Duration::from_secs(1);
/// With fewer peers than this, a member reviews each change at once.
pub(crate) const FEW_PEERS: usize = 9;
