//! The net effect of several merges.

use alloc::vec::Vec;
use core::fmt;

use super::{Delta, Doc};
use crate::clock::CausalContext;
use crate::dot::Dot;
use crate::view::{Crdt, runs};

/// The entries that a series of merges has added and removed. A user interface updates its copy of a value from them,
/// at a cost that follows the size of the changes.
///
/// An entry that came and went within the series does not count.
pub struct Journal<T: Crdt> {
    /// Dots that were not live at the start. Some may be gone again.
    pub(crate) added: CausalContext,
    /// Entries that were live at the start.
    pub(crate) removed: Vec<(Dot, T::Entry)>,
}

impl<T: Crdt> Journal<T> {
    /// Adds a delta. Call it directly before the delta is merged into this document.
    pub fn note(&mut self, doc: &Doc<T>, delta: &Delta<T>) {
        for entry in doc.entries_of(delta.dead()).entries {
            let added = self.added.get(entry.0.replica);
            runs::cut_out::<T>(entry, added, &mut |part| self.removed.push(part));
        }
        let live = delta.live();
        let known = doc.entries_of(&live);
        self.added.union_with(&if known.is_empty() { live } else { live.difference(&known.live()) });
    }
}

impl<T: Crdt> Default for Journal<T> {
    fn default() -> Self {
        Self { added: CausalContext::default(), removed: Vec::new() }
    }
}

impl<T: Crdt> fmt::Debug for Journal<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Journal").field("added", &self.added).finish_non_exhaustive()
    }
}
