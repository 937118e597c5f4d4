//! The state of a host's link to a validated client.

use std::collections::VecDeque;
use std::time::Duration;

use crate::proto::log::Position;
use crate::proto::validation::{Answer, ValidationPolicy};

#[derive(Debug)]
pub(in crate::proto) struct ValidatedLink {
    pub(in crate::proto) policy: ValidationPolicy,
    /// The unsent responses. Each waits until the log is durable up to its position.
    pub(in crate::proto) responses: VecDeque<(Answer, Position)>,
    /// The number of changes received on this link.
    pub(in crate::proto) changes: u64,
    /// The value of `changes` when the running stability round began.
    pub(in crate::proto) changes_in_round: Option<u64>,
    /// The value of `changes` when the last complete stability round began.
    pub(in crate::proto) stable_changes: Option<u64>,
    /// Until this time, changes that add entries are deferred with an earlier change's reason. This preserves their
    /// order.
    pub(in crate::proto) deferral: Option<(Duration, String)>,
}

impl ValidatedLink {
    pub(in crate::proto) fn new(policy: ValidationPolicy) -> Self {
        Self {
            policy,
            responses: VecDeque::new(),
            changes: 0,
            changes_in_round: None,
            stable_changes: None,
            deferral: None,
        }
    }
}
