//! The causal history of a value: its edits and their happened-before relation.

use alloc::rc::Rc;
use alloc::vec::Vec;

use crate::clock::Stamp;
use crate::dot::ReplicaId;

/// The metadata of an edit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    /// The replica that made the edit.
    pub by: ReplicaId,
    /// The timestamp of the edit's write, if it has one.
    pub stamp: Option<Stamp>,
    /// The edits that the writer had seen, as a bitset of edit numbers.
    pub(super) saw: u64,
    /// The time on the writer's clock.
    pub(super) now_millis: u64,
}

/// An event in the history of one value.
#[derive(Clone, Debug, PartialEq)]
#[doc(alias = "operation")]
pub enum Act<E> {
    /// An edit.
    Edit(E),
    /// The removal of all edits that the remover had seen, by an edit of the enclosing value.
    Reset,
}

/// A causal history: a set of edits of one value, in causal order.
#[derive(Clone, Debug)]
#[doc(alias = "causal history")]
pub struct Past<E> {
    events: Rc<[Event]>,
    acts: Vec<(usize, Act<E>)>,
    /// The time on the clock of the writer that has seen these edits, or 0 without a writer.
    now_millis: u64,
}

impl<E> Default for Past<E> {
    fn default() -> Self {
        Self { events: Rc::from([]), acts: Vec::new(), now_millis: 0 }
    }
}

impl<E> Past<E> {
    pub(super) fn new(events: Rc<[Event]>, acts: Vec<(usize, Act<E>)>, now_millis: u64) -> Self {
        Self { events, acts, now_millis }
    }

    /// Appends an edit, which must follow all others in causal order.
    #[cfg(feature = "derive")]
    pub(super) fn push(&mut self, number: usize, act: Act<E>) {
        self.acts.push((number, act));
    }

    /// Returns the time on the clock of the writer that has seen these edits.
    #[cfg(feature = "derive")]
    pub(super) fn now_millis(&self) -> u64 {
        self.now_millis
    }

    /// Returns the edits, each with its number.
    pub fn acts(&self) -> impl Iterator<Item = (usize, &Act<E>)> + '_ {
        self.acts.iter().map(|(number, act)| (*number, act))
    }

    /// Returns the metadata of an edit.
    #[must_use]
    pub fn event(&self, number: usize) -> Event {
        self.events[number]
    }

    /// Returns whether edit `later` had seen edit `earlier`.
    #[must_use]
    pub fn saw(&self, later: usize, earlier: usize) -> bool {
        self.events[later].saw >> earlier & 1 == 1
    }

    /// Returns an edit's last-write-wins sort key: its timestamp, then its writer and index as tie-breakers.
    #[must_use]
    pub fn rank(&self, number: usize) -> (Option<Stamp>, ReplicaId, usize) {
        let Event { by, stamp, .. } = self.events[number];
        (stamp, by, number)
    }

    /// Returns the edits that no superseding edit has observed. `over` selects the superseding edits.
    pub fn surviving(&self, over: impl Fn(usize, &Act<E>) -> bool) -> impl Iterator<Item = (usize, &Act<E>)> {
        let superseding: Vec<usize> =
            self.acts().filter(|(number, act)| over(*number, act)).map(|(number, _)| number).collect();
        self.acts().filter(move |(number, _)| !superseding.iter().any(|later| self.saw(*later, *number)))
    }

    /// Projects the history onto a part of the value, such as one key. `part` converts an edit, or returns `None` to
    /// omit it.
    pub fn part<F>(&self, part: impl Fn(usize, &Act<E>) -> Option<Act<F>>) -> Past<F> {
        let acts = self.acts().filter_map(|(number, act)| Some((number, part(number, act)?)));
        Past { events: Rc::clone(&self.events), acts: acts.collect(), now_millis: self.now_millis }
    }
}

impl<E: Clone> Past<E> {
    /// Returns the edits that edit `number` had seen.
    #[must_use]
    pub fn seen_by(&self, number: usize) -> Self {
        let acts = self.acts.iter().filter(|(earlier, _)| self.saw(number, *earlier));
        Self::new(Rc::clone(&self.events), acts.cloned().collect(), self.events[number].now_millis)
    }
}
