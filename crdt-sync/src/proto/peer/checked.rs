//! The state of a host's link to a checked guest.

use std::collections::VecDeque;
use std::time::Duration;

use crate::proto::checked::{Answer, Terms};
use crate::proto::log::Position;

#[derive(Debug)]
pub(in crate::proto) struct CheckedLink {
    pub(in crate::proto) terms: Terms,
    /// The answers that were not sent yet. Each waits until the store has the log up to its position.
    pub(in crate::proto) answers: VecDeque<(Answer, Position)>,
    /// The number of changes so far.
    pub(in crate::proto) changes: u64,
    /// That number at the start of the running agreement, and at the start of the last complete one.
    pub(in crate::proto) in_round: Option<u64>,
    pub(in crate::proto) agreed: Option<u64>,
    /// Until this time, changes with entries wait for the same reason as an earlier one. So they keep their order.
    pub(in crate::proto) held_back: Option<(Duration, String)>,
}

impl CheckedLink {
    pub(in crate::proto) fn new(terms: Terms) -> Self {
        Self { terms, answers: VecDeque::new(), changes: 0, in_round: None, agreed: None, held_back: None }
    }
}
