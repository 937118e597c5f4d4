//! The search for tombstones that garbage collection can remove.

use alloc::vec::Vec;

use super::{Delta, Doc};
use crate::clock::CausalContext;
use crate::dot::Dot;
use crate::sort;
use crate::view::Crdt;

/// # Garbage collection in steps
impl<T: Crdt> Doc<T> {
    /// Returns a delta that removes the tombstones that cannot beat a later write: removed keys of an `LwwMap`, and
    /// removed increments of counters. It has about `most` dots, and at least one tombstone if there is any. Call it again
    /// for the next ones. A handwritten type around a counter must implement [`Crdt::standing`] for this.
    ///
    /// This is safe beside [`update_observed`](Doc::update_observed), which can write as if it had not seen a
    /// removal. Such a write has a later timestamp than the removal, or is a new increment. So it shows with or without
    /// the tombstone. A ban of an `RwSet` would win against the write, and must stay.
    pub fn collect_removed_keys(&self, stable: &CausalContext, most: usize) -> Delta<T> {
        self.collect(stable, most, |dot| {
            let Some(entry) = self.entry(dot) else { return false };
            T::stamp(&entry).is_some() || T::standing(None, &entry, dot).is_count
        })
    }

    /// Returns a delta that removes about `most` dots of stable tombstones. `takes` gets the first dot of each.
    pub(super) fn collect(
        &self,
        stable: &CausalContext,
        most: usize,
        takes: impl Fn(Dot) -> bool,
    ) -> Delta<T> {
        let mut dots = Vec::new();
        if self.is_collection_blocked() {
            return Delta::default();
        }
        self.root.tombstones(&mut |group| {
            let group = group.iter().map(|dot| self.ids.dot(*dot));
            if dots.len() >= most || !group.clone().all(|dot| stable.contains(dot)) {
                return;
            }
            if group.clone().next().is_some_and(&takes) {
                dots.extend(group);
            }
        });
        sort::ascending(&mut dots);
        Delta::new(Vec::new(), dots.into_iter().collect())
    }
}
