//! Computes the expected values without the code under test.
//!
//! For every update, the oracle knows the insertions that it made and those that it removed. For every node,
//! it knows the updates in its vector. It computes the visible elements from these two facts. It does not use
//! dots, entries, merges, logs or frames.

use std::collections::{BTreeMap, BTreeSet};

use crdt_core::Dot;
use crdt_core::clock::CausalContext;

/// One insertion of an element: the update that made it, and the element.
pub(crate) type Tag = (Dot, u64);

/// The effect of one update.
#[derive(Debug, Default)]
pub(crate) struct Effect {
    /// The inserted elements.
    pub(crate) added: BTreeSet<u64>,
    /// The insertions that its writer saw and removed or replaced.
    pub(crate) superseded: BTreeSet<Tag>,
    /// The elements that the writer removed explicitly. Their insertions are in `superseded`.
    pub(crate) removed: BTreeSet<u64>,
    /// The updates that its writer had applied, including this one.
    pub(crate) seen: CausalContext,
}

/// All updates of one run.
#[derive(Debug, Default)]
pub(crate) struct Oracle {
    updates: BTreeMap<Dot, Effect>,
    /// Updates that no node has any more.
    lost: CausalContext,
}

impl Oracle {
    pub(crate) fn record(&mut self, update: Dot, effect: Effect) {
        let previous = self.updates.insert(update, effect);
        assert!(previous.is_none(), "{update:?} was given twice");
    }

    /// Returns the insertions that are live on a node with exactly these updates.
    pub(crate) fn live(&self, applied: &CausalContext) -> BTreeSet<Tag> {
        let applied = || self.updates.iter().filter(|(number, _)| applied.contains(**number));
        let mut live: BTreeSet<Tag> = applied()
            .flat_map(|(number, effect)| effect.added.iter().map(|element| (*number, *element)))
            .collect();
        for (_, effect) in applied() {
            for tag in &effect.superseded {
                live.remove(tag);
            }
        }
        live
    }

    /// Returns the visible elements on a node with exactly these updates.
    pub(crate) fn value(&self, applied: &CausalContext) -> BTreeSet<u64> {
        self.live(applied).into_iter().map(|(_, element)| element).collect()
    }

    /// Returns one of these updates whose writer had seen an update that is not among them.
    pub(crate) fn causal_violation(&self, applied: &CausalContext) -> Option<Dot> {
        let mut updates = self.updates.iter().filter(|(number, _)| applied.contains(**number));
        updates.find(|(_, effect)| !applied.is_superset(&effect.seen)).map(|(number, _)| *number)
    }

    /// Marks all updates as lost that are in none of these vectors. Returns the numbers of newly lost and of
    /// remaining updates.
    pub(crate) fn mark_lost(&mut self, vectors: &[&CausalContext]) -> (u64, u64) {
        let (mut lost, mut saved) = (0, 0);
        for update in self.updates.keys() {
            if self.lost.contains(*update) {
                continue;
            }
            if vectors.iter().any(|vector| vector.contains(*update)) {
                saved += 1;
            } else {
                self.lost.insert(*update);
                lost += 1;
            }
        }
        (lost, saved)
    }

    /// Marks these updates as no longer lost. All nodes must then get them.
    pub(crate) fn mark_recovered(&mut self, held: &CausalContext) {
        self.lost = self.lost.difference(held);
    }

    /// Returns all updates that were never lost.
    pub(crate) fn surviving(&self) -> CausalContext {
        self.updates.keys().copied().collect::<CausalContext>().difference(&self.lost)
    }

    /// Counts the pairs of concurrent updates of which one inserted an element and the other removed it.
    pub(crate) fn concurrent_add_and_remove(&self) -> u64 {
        let pairs = self.updates.iter().flat_map(|a| self.updates.iter().map(move |b| (a, b)));
        let concurrent = pairs.filter(|((add, adder), (remove, remover))| {
            !adder.seen.contains(**remove) && !remover.seen.contains(**add)
        });
        let same = concurrent.filter(|((_, adder), (_, remover))| !adder.added.is_disjoint(&remover.removed));
        same.count() as u64
    }
}
