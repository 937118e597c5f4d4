//! The state of a host's link to a validated client.

use std::collections::VecDeque;
use std::time::Duration;

use crate::proto::checked::{Answer, Terms};
use crate::proto::log::Position;

#[derive(Debug)]
pub(in crate::proto) struct CheckedLink {
    pub(in crate::proto) terms: Terms,
    /// The unsent responses. Each waits until the log is durable up to its position.
    pub(in crate::proto) answers: VecDeque<(Answer, Position)>,
    /// The number of changes received on this link.
    pub(in crate::proto) changes: u64,
    /// The value of `changes` when the running stability round began.
    pub(in crate::proto) in_round: Option<u64>,
    /// The value of `changes` when the last complete stability round began.
    pub(in crate::proto) agreed: Option<u64>,
    /// Until this time, changes that add entries are deferred with an earlier change's reason. This preserves their
    /// order.
    pub(in crate::proto) held_back: Option<(Duration, String)>,
}

impl CheckedLink {
    pub(in crate::proto) fn new(terms: Terms) -> Self {
        Self { terms, answers: VecDeque::new(), changes: 0, in_round: None, agreed: None, held_back: None }
    }
}
