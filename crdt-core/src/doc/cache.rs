//! Caches for an index with many replicas, for example after many string conversions.
//!
//! Few of these replicas change between two reads. So the fingerprint and the context are cached, and a read visits only the
//! replicas that have changed since. Both caches are filled on demand, because many documents need neither.

use alloc::vec::Vec;

use once_cell::race::OnceBox;

use crate::clock::CausalContext;

/// The cached fingerprint and causal context, and the replicas for which they are stale.
#[derive(Clone, Debug, Default)]
pub(super) struct IndexCache {
    /// The length of the id table at which the replicas without entries are counted again.
    pub(super) recount_at: usize,
    /// The positions in the id table for which the caches can be outdated, ascending.
    changed: Vec<u32>,
    /// The sum of the hashes of the replicas that were not in `changed` when the sum was computed.
    sum: OnceBox<u128>,
    /// The part of `sum` from the replicas that have changed since.
    outdated_sum: u128,
    /// The cached causal context. It is packed, so clones share its memory.
    context: OnceBox<CausalContext>,
}

impl IndexCache {
    /// Marks a replica as changed. Must be called before the replica changes or enters the id table, because `hash` has
    /// to return its old hash.
    pub(super) fn mark_changed(&mut self, position: u32, table_len: usize, hash: &dyn Fn(u32) -> u128) {
        if self.sum.get().is_none() && self.context.get().is_none() {
            return;
        }
        let Err(at) = self.changed.binary_search(&position) else { return };
        // The square root balances the cost of each read against that of filling the caches again.
        if self.changed.len().pow(2) > table_len {
            return self.clear_caches();
        }
        self.changed.insert(at, position);
        if self.sum.get().is_some() {
            self.outdated_sum = self.outdated_sum.wrapping_add(hash(position));
        }
    }

    pub(super) fn clear_caches(&mut self) {
        *self = Self { recount_at: self.recount_at, ..Self::default() };
    }

    /// Returns the sum of the hashes of all replicas in the table. `compute` does that without a cache.
    pub(super) fn fingerprint(&self, compute: &dyn Fn() -> u128, hash: &dyn Fn(u32) -> u128) -> u128 {
        let changed = self.changed.iter().copied().map(hash).fold(0, u128::wrapping_add);
        let sum = self.sum.get_or_init(|| compute().wrapping_sub(changed).into());
        sum.wrapping_sub(self.outdated_sum).wrapping_add(changed)
    }

    /// Returns the cached result of `compute`, and the positions of the replicas that may have gained dots since.
    pub(super) fn context(&self, compute: &dyn Fn() -> CausalContext) -> (CausalContext, &[u32]) {
        let context = self.context.get_or_init(|| {
            let mut context = compute();
            context.pack(&|_, _| true);
            context.into()
        });
        (context.clone(), &self.changed)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let context = self.context.get().map_or(0, CausalContext::heap_bytes);
        size_of::<Self>() + self.changed.capacity() * size_of::<u32>() + context
    }
}
