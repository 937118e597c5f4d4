//! The packed part of a context, which saves memory because many contexts share it.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::CausalContext;
use crate::clock::Intervals;
use crate::clock::packed::{Layers, Packed, Set, Sets};
use crate::dot::ReplicaId;
use crate::few::Few;

/// Shared memory, for engines that keep many nearly equal contexts. These methods change no dots.
#[doc(hidden)]
impl CausalContext {
    /// Packs the sets of the replicas for which `is_quiet` returns true. Clones of the context share packed sets. The
    /// cost is linear in the total number of replicas.
    pub fn pack(&mut self, is_quiet: &dyn Fn(ReplicaId, &Intervals) -> bool) {
        let (quiet, loose): (Vec<Set>, _) =
            self.loose.iter().cloned().partition(|(id, seqs)| is_quiet(*id, seqs));
        if !quiet.is_empty() {
            // Other contexts may share the old packed part, so build a new one from it and the quiet sets.
            *self = Self::layered(loose, Arc::new(Packed::new(self.packed(), &quiet)));
        }
    }

    /// Shares the packed sets of `other`, if this context has all their dots.
    pub fn share(&mut self, other: &Self) {
        let Some(packed) = other.packed() else { return };
        // A context with fewer replicas cannot have all dots of that part.
        if packed.replicas() > self.replicas() {
            return;
        }
        if self.packed().is_some_and(|own_packed| Arc::ptr_eq(own_packed, packed)) {
            return;
        }
        // Sharing must add no dot. Otherwise the context would claim updates that it has never seen.
        let has_all_dots = if self.is_packed_part_in(other) {
            // The packed part of `other` was derived from that of `self`. The two differ only in the sets listed as
            // grown, so only these need a check.
            self.contains_sets(packed.grown())
        } else {
            self.contains_sets(Sets::new(&[], Some(packed)))
        };
        if !has_all_dots {
            return;
        }
        // Sharing must lose no dot either, so each set that differs from its new packed one stays loose. The iterator
        // skips the old packed sets only if the new part includes them.
        let loose = self.sets_to_compare_with(other).filter(|(id, seqs)| packed.get(*id) != Some(seqs));
        *self = Self::layered(loose.map(|(id, seqs)| (id, seqs.clone())).collect(), packed.clone());
    }

    /// Works like [`difference`](Self::difference), but shares the packed sets if `other` has none of their dots.
    #[must_use]
    pub fn shared_difference(&self, other: &Self) -> Self {
        let Some(packed) = self.packed() else { return self.difference(other) };
        if !other.intersection(&Self::layered(Vec::new(), packed.clone())).is_empty() {
            return self.difference(other);
        }
        let loose: Self = self.loose.iter().cloned().collect();
        Self::layered(loose.difference(other).loose.to_vec(), packed.clone())
    }

    /// Returns the number of replicas whose sets are not packed.
    #[must_use]
    #[inline]
    pub fn loose_replicas(&self) -> usize {
        self.loose.len()
    }

    /// Returns the number of runs that are not packed.
    #[must_use]
    pub fn loose_runs(&self) -> usize {
        self.loose.iter().map(|(_, seqs)| seqs.runs()).sum()
    }

    /// Returns the heap memory in bytes, including shared memory.
    pub(crate) fn heap_bytes(&self) -> usize {
        let runs: usize = self.loose.iter().map(|(_, seqs)| seqs.heap_bytes()).sum();
        self.loose.heap_bytes() + runs + self.packed().map_or(0, |packed| packed.heap_bytes())
    }

    /// Creates a packed context. There must be a set, none may be empty, and their ids must ascend.
    #[cfg(feature = "codec")]
    pub(crate) fn packed_from(sets: &[Set]) -> Self {
        Self::layered(Vec::new(), Arc::new(Packed::new(None, sets)))
    }

    /// Creates a context with a packed part. Each loose set must include the packed set of its replica.
    pub(super) fn layered(loose: Vec<Set>, packed: Arc<Packed>) -> Self {
        debug_assert!(packed.replicas() > 0, "a packed part is never empty");
        Self { loose: Few::Carried(Layers::new(loose, packed)) }
    }

    #[inline]
    pub(super) fn packed(&self) -> Option<&Arc<Packed>> {
        self.loose.carrier().map(|layers| &layers.packed)
    }

    pub(super) fn packed_replicas(&self) -> usize {
        self.packed().map_or(0, |packed| packed.replicas())
    }

    pub(super) fn packed_set(&self, replica: ReplicaId) -> Option<&Intervals> {
        self.packed()?.get(replica)
    }

    /// Returns whether the packed part of `other` is that of this context, or was made directly from it. Then
    /// `other` has all packed dots of this context. It compares only pointers, so false proves nothing.
    pub(super) fn is_packed_part_in(&self, other: &Self) -> bool {
        self.packed().zip(other.packed()).is_some_and(|(packed, other_packed)| other_packed.includes(packed))
    }
}
