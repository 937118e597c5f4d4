//! The undo stack and the redo stack.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::step::UndoStep;
use crate::clock::CausalContext;
use crate::doc::{Delta, Doc};
use crate::dot::Dot;
use crate::view::Crdt;

/// A stack of undo steps or of redo steps. The next step is at the back.
pub(crate) struct Stack<T: Crdt> {
    pub(crate) steps: VecDeque<UndoStep<T>>,
    /// An index of the entries that the first `indexed` steps removed. Their positions constrain where an undo inserts
    /// (I41). The index is cached, so that each undo after a large removal need not rebuild it.
    waiting: Doc<T>,
    indexed: usize,
}

impl<T: Crdt> Stack<T> {
    pub(crate) fn new(steps: VecDeque<UndoStep<T>>) -> Self {
        Self { steps, waiting: Doc::default(), indexed: 0 }
    }

    /// Merges a change into the last step, or pushes it if the stack is empty.
    pub(super) fn join(&mut self, later: UndoStep<T>) {
        let Some(last) = self.steps.back_mut() else { return self.steps.push_back(later) };
        last.join(later);
        self.indexed = self.indexed.min(self.steps.len() - 1);
    }

    /// Drops the oldest step.
    pub(super) fn shorten(&mut self) {
        if let Some(first) = self.steps.pop_front() {
            self.waiting.merge(Delta::new(Vec::new(), first.removed.live()));
            self.indexed = self.indexed.saturating_sub(1);
        }
    }

    /// Returns the last step, and the entries that subsequent undos will restore.
    ///
    /// The caller must then pop this step or call [`drop_index`](Self::drop_index), because the step's removed entries
    /// are now dead in the index and cannot be added again.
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

    /// Pops the last step, and returns the dots that it removed. `insertions` pairs the dot of a list move with the dot
    /// of a removed insertion. The step that made the move inherits that insertion.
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

    /// Drops the index of removed entries. The next undo rebuilds it.
    pub(super) fn drop_index(&mut self) {
        self.waiting = Doc::default();
        self.indexed = 0;
    }
}
