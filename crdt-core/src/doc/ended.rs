//! Replicas without live entries. They need no position in the id table, and no index.

use alloc::boxed::Box;

use once_cell::race::OnceBox;

use super::index::hash_runs;
use crate::clock::{CausalContext, Intervals};
use crate::dot::ReplicaId;

/// The dots of replicas that left the id table. All of these dots are dead.
///
/// A replica re-enters the table with its next dot. Its old dots also stay here, which is harmless.
#[derive(Clone, Debug, Default)]
pub(super) struct EndedReplicas(Option<Box<Inner>>);

#[derive(Clone, Debug, Default)]
struct Inner {
    dots: CausalContext,
    /// The hash of the first replicas that left. It is computed on demand, because a document that is only loaded,
    /// edited and saved needs no fingerprint. It is set before `dots` changes.
    initial_sum: OnceBox<u128>,
    /// The correction to `initial_sum`: later departures add their hash, and replicas that re-enter the table subtract
    /// theirs.
    correction: u128,
}

/// The context is repacked when more than one replica in this many is unpacked. Packing visits every replica, so it is
/// batched.
const REPACK_RATIO: usize = 32;

impl EndedReplicas {
    /// Returns the dots, unless no replica has ever left.
    #[inline]
    pub(super) fn dots(&self) -> Option<&CausalContext> {
        self.0.as_ref().map(|inner| &inner.dots)
    }

    #[inline]
    pub(super) fn get(&self, id: ReplicaId) -> Option<&Intervals> {
        self.dots()?.get(id)
    }

    /// Adds replicas that leave the table, with all their dots. `key` is the key of the fingerprint.
    pub(super) fn add(&mut self, removed: &CausalContext, key: &[u8; 16]) {
        if removed.is_empty() {
            return;
        }
        if let Some(inner) = &mut self.0 {
            // `initial_sum` must cover only the first batch, so compute it before `dots` grows.
            inner.initial_sum.get_or_init(|| hash_all(key, &inner.dots).into());
            inner.correction = inner.correction.wrapping_add(hash_all(key, removed));
        }
        let dots = &mut self.0.get_or_insert_default().dots;
        dots.union_with(removed);
        if dots.loose_replicas() > dots.replicas() / REPACK_RATIO {
            dots.pack(&|_, _| true);
        }
    }

    /// Returns the dots of a replica that enters the table. They are empty if the replica is new.
    pub(super) fn take(&mut self, id: ReplicaId, key: &[u8; 16]) -> Intervals {
        let Some(inner) = &mut self.0 else { return Intervals::default() };
        let seen = inner.dots.get(id).cloned().unwrap_or_default();
        inner.correction = inner.correction.wrapping_sub(hash_runs(key, id, &seen));
        seen
    }

    pub(super) fn fingerprint(&self, key: &[u8; 16]) -> u128 {
        let Some(inner) = &self.0 else { return 0 };
        inner.correction.wrapping_add(*inner.initial_sum.get_or_init(|| hash_all(key, &inner.dots).into()))
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.dots().map_or(0, |dots| size_of::<Inner>() + dots.heap_bytes())
    }
}

fn hash_all(key: &[u8; 16], dots: &CausalContext) -> u128 {
    dots.iter().map(|(id, seen)| hash_runs(key, id, seen)).fold(0, u128::wrapping_add)
}
