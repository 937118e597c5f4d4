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
    restorable: Doc<T>,
    indexed: usize,
}

impl<T: Crdt> Stack<T> {
    pub(crate) fn new(steps: VecDeque<UndoStep<T>>) -> Self {
        Self { steps, restorable: Doc::default(), indexed: 0 }
    }

    /// Merges a change into the last step, or pushes it if the stack is empty.
    pub(super) fn join(&mut self, later: UndoStep<T>) {
        let Some(last) = self.steps.back_mut() else { return self.steps.push_back(later) };
        last.join(later);
        self.indexed = self.indexed.min(self.steps.len() - 1);
    }

    /// Drops the oldest step.
    pub(super) fn drop_oldest(&mut self) {
        if let Some(first) = self.steps.pop_front() {
            self.restorable.merge(Delta::new(Vec::new(), first.removed.live()));
            self.indexed = self.indexed.saturating_sub(1);
        }
    }

    /// Returns the last step, and the entries that subsequent undos will restore.
    ///
    /// The caller must then pop this step or call [`drop_index`](Self::drop_index), because the step's removed entries
    /// are now dead in the index and cannot be added again.
    pub(super) fn prepare_next(&mut self) -> Option<(&UndoStep<T>, &Doc<T>)> {
        let last = self.steps.back()?;
        let earlier_len = self.steps.len() - 1;
        for step in self.steps.range(self.indexed.min(earlier_len)..earlier_len) {
            for entry in step.removed.entries.iter().cloned() {
                self.restorable.join_owned(entry);
            }
        }
        self.indexed = earlier_len;
        self.restorable.merge(Delta::new(Vec::new(), last.removed.live()));
        Some((last, &self.restorable))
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
        self.restorable = Doc::default();
        self.indexed = 0;
    }
}
