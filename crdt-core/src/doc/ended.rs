//! Replicas without live entries. They need no position in the id table, and no index.

use alloc::boxed::Box;

use super::index::hash_runs;
use crate::clock::{CausalContext, Intervals};
use crate::dot::ReplicaId;

/// The dots of replicas that left the id table. All of these dots are gone.
///
/// A replica returns to the table with its next dot. Its old dots stay here too, which does no harm.
#[derive(Clone, Debug, Default)]
pub(super) struct Ended(Option<Box<Replicas>>);

#[derive(Clone, Debug, Default)]
struct Replicas {
    dots: CausalContext,
    /// The part of the fingerprint for the replicas that have not returned.
    sum: u128,
}

/// Sets are packed when more than one in this many is loose. Packing takes time for all of them.
const LOOSE: usize = 32;

impl Ended {
    /// Returns the dots, unless no replica has ever left.
    #[inline]
    pub(super) fn dots(&self) -> Option<&CausalContext> {
        self.0.as_ref().map(|all| &all.dots)
    }

    #[inline]
    pub(super) fn get(&self, id: ReplicaId) -> Option<&Intervals> {
        self.dots()?.get(id)
    }

    /// Adds replicas that leave the table, with all their dots. `key` is the key of the fingerprint.
    pub(super) fn add(&mut self, left: &CausalContext, key: &[u8; 16]) {
        if left.is_empty() {
            return;
        }
        let Replicas { dots, sum } = &mut **self.0.get_or_insert_default();
        for (id, seen) in left.iter() {
            *sum = sum.wrapping_add(hash_runs(key, id, seen));
        }
        dots.union_with(left);
        if dots.loose_replicas() > dots.replicas() / LOOSE {
            dots.pack(&|_, _| true);
        }
    }

    /// Returns the dots of a replica that enters the table. They are empty if the replica is new.
    pub(super) fn take(&mut self, id: ReplicaId, key: &[u8; 16]) -> Intervals {
        let Some(all) = &mut self.0 else { return Intervals::default() };
        let seen = all.dots.get(id).cloned().unwrap_or_default();
        all.sum = all.sum.wrapping_sub(hash_runs(key, id, &seen));
        seen
    }

    pub(super) fn fingerprint(&self) -> u128 {
        self.0.as_ref().map_or(0, |all| all.sum)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.dots().map_or(0, |dots| size_of::<Replicas>() + dots.heap_bytes())
    }
}
