//! The identity of a node: the list of all its inputs.
//!
//! An engine is neither `Clone` nor `Hash`, but equal inputs give equal engines (I11). So the search keeps the number of
//! a history instead of an engine. It runs a real engine once for each new history, and remembers the results.

use super::bounds::Bounds;
use super::node::{Input, Node, Packet};
use super::oracle::Observed;
use crate::table::Table;

/// The id of a sequence of inputs to one node.
pub(super) type History = u32;

/// The results of the last input of a history.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Outcome {
    /// The receiver and the id of each sent packet.
    pub(super) sent: Vec<(u8, u32)>,
    /// The index of the observations in [`Histories::observed`].
    pub(super) observed: u32,
    pub(super) is_writing: bool,
}

pub(super) struct Histories {
    bounds: Bounds,
    /// Each history, as a shorter history and one more input.
    inputs: Table<(History, Input)>,
    /// The index in `outcomes` for each history.
    results: Vec<u32>,
    outcomes: Table<Outcome>,
    pub(super) observed: Table<Observed>,
    pub(super) packets: Table<Packet>,
    /// Caches the last engine of each node, which avoids a replay if the next history extends the cached one.
    running: [Option<(History, Node)>; 3],
}

impl Histories {
    pub(super) fn new(bounds: Bounds) -> Self {
        Self {
            bounds,
            inputs: Table::new(),
            results: Vec::new(),
            outcomes: Table::new(),
            observed: Table::new(),
            packets: Table::new(),
            running: [None, None, None],
        }
    }

    /// Returns the history with one more input. [`Input::Start`] ignores `before`.
    pub(super) fn extend(&mut self, index: u8, before: History, input: Input) -> History {
        let (history, is_new) = self.inputs.insert((before, input));
        if !is_new {
            return history;
        }
        let mut node = match (input, self.running[usize::from(index)].take()) {
            (Input::Start(_), _) => Node::new(index, self.bounds),
            (_, Some((last, node))) if last == before => node,
            _ => self.replay(before),
        };
        let sent = node.handle(input, &mut self.packets);
        let observed = self.observed.insert(node.observed()).0;
        self.results.push(self.outcomes.insert(Outcome { sent, observed, is_writing: node.is_writing() }).0);
        self.running[usize::from(index)] = Some((history, node));
        history
    }

    pub(super) fn outcome(&self, history: History) -> &Outcome {
        &self.outcomes[self.results[history as usize]]
    }

    fn replay(&mut self, history: History) -> Node {
        let (before, input) = self.inputs[history];
        let mut node = match input {
            Input::Start(index) => Node::new(index, self.bounds),
            _ => self.replay(before),
        };
        let sent = node.handle(input, &mut self.packets);
        assert!(sent == self.outcome(history).sent, "equal inputs give equal outputs (I11)");
        node
    }
}
