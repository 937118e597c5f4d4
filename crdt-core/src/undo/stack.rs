//! The steps of one direction.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::step::UndoStep;
use crate::clock::CausalContext;
use crate::doc::{Delta, Doc};
use crate::dot::Dot;
use crate::view::Crdt;

/// The steps that can be undone, or those that can be done again. The next one is at the end.
pub(crate) struct Stack<T: Crdt> {
    pub(crate) steps: VecDeque<UndoStep<T>>,
    /// The removed entries of the first `indexed` steps. Their positions limit those of an undo (I41). The view is
    /// kept, so that an undo after a large removal does not build it again.
    waiting: Doc<T>,
    indexed: usize,
}

impl<T: Crdt> Stack<T> {
    pub(crate) fn new(steps: VecDeque<UndoStep<T>>) -> Self {
        Self { steps, waiting: Doc::default(), indexed: 0 }
    }

    /// Adds a change to the last step, or else as the first one.
    pub(super) fn join(&mut self, later: UndoStep<T>) {
        let Some(last) = self.steps.back_mut() else { return self.steps.push_back(later) };
        last.join(later);
        self.indexed = self.indexed.min(self.steps.len() - 1);
    }

    /// Forgets the oldest step.
    pub(super) fn shorten(&mut self) {
        if let Some(first) = self.steps.pop_front() {
            self.waiting.merge(Delta::new(Vec::new(), first.removed.live()));
            self.indexed = self.indexed.saturating_sub(1);
        }
    }

    /// Returns the last step, and the entries that further undos will bring back.
    ///
    /// Afterwards, remove this step or call [`drop_index`](Self::drop_index). The view does not accept its entries again.
    pub(super) fn next(&mut self) -> Option<(&UndoStep<T>, &Doc<T>)> {
        let last = self.steps.back()?;
        let others = self.steps.len() - 1;
        for step in self.steps.range(self.indexed.min(others)..others) {
            for entry in step.removed.entries.iter().cloned() {
                self.waiting.join_owned(entry);
            }
        }
        self.indexed = others;
        self.waiting.merge(Delta::new(Vec::new(), last.removed.live()));
        Some((last, &self.waiting))
    }

    /// Removes the last step, and returns the dots that it removed. `insertions` pairs the dots of moves with some of
    /// these. The step of each move inherits that entry.
    pub(super) fn pop(&mut self, insertions: &[(Dot, Dot)]) -> CausalContext {
        let Some(last) = self.steps.pop_back() else { return CausalContext::default() };
        if !insertions.is_empty() {
            for step in &mut self.steps {
                step.inherit(&last, insertions);
            }
            self.drop_index();
        }
        last.removed.live()
    }

    /// Drops the view of the removed entries. The next undo builds it again.
    pub(super) fn drop_index(&mut self) {
        self.waiting = Doc::default();
        self.indexed = 0;
    }
}
