//! The inverse of the merge: the part of a document that another state lacks.

use alloc::vec::Vec;

use super::digest::{Digest, ReplicaDigest};
use super::dot_diff::{DotDiff, ReplicaDots};
use super::index::ReplicaIndex;
use super::{Delta, Doc};
use crate::clock::CausalContext;
use crate::dot::ReplicaId;
use crate::sort;
use crate::view::Crdt;

/// # Differences
impl<T: Crdt> Doc<T> {
    /// Returns the smallest delta that brings `other` up to date with `self`, removals included: other ⊔ d =
    /// other ⊔ self.
    pub fn difference(&self, other: &Self) -> Delta<T> {
        self.build_delta(self.diff_since(other))
    }

    /// Returns the dots of `dead` that can change this document. `seen` is the document's context.
    pub(crate) fn effective_removals(&self, dead: &CausalContext, seen: &CausalContext) -> CausalContext {
        if !self.unreadable.is_empty() {
            return dead.clone();
        }
        let mut removals = dead.difference(seen);
        removals.union_with(&self.entries_of(dead).live());
        removals
    }

    /// Returns the smallest delta that brings a state with this digest up to date with the document.
    pub fn delta_since(&self, since: &Digest) -> Delta<T> {
        self.build_delta(self.diff_against(|id| since.get(id), None, |_, _| false))
    }

    /// Returns the whole document as a delta.
    pub fn to_delta(&self) -> Delta<T> {
        self.delta_since(&Digest::default())
    }

    /// Returns the dots and entries that another document lacks. A replica on which both documents agree costs only a
    /// comparison of two hashes, and its dots are not visited.
    pub(super) fn diff_since(&self, other: &Self) -> DotDiff {
        let is_comparable = self.index.key() == other.index.key();
        self.diff_against(
            |id| other.replica_index(id),
            other.index.ended().dots(),
            |replica, known| is_comparable && replica.agrees_with(known, &self.index.key()),
        )
    }

    /// Returns the dots and entries that another state lacks. `known` returns that state's dots for a replica, and
    /// `ended` is the fallback for replicas outside its id table. Skips the replicas for which `is_up_to_date` returns
    /// true.
    fn diff_against<'a, K: ReplicaDots + 'a>(
        &self,
        known: impl Fn(ReplicaId) -> Option<&'a K>,
        ended: Option<&CausalContext>,
        is_up_to_date: impl Fn(&ReplicaIndex<T::Slot>, &K) -> bool,
    ) -> DotDiff {
        let mut replicas = Vec::new();
        for (position, replica) in (0..).zip(self.index.replicas()) {
            let known = known(replica.id);
            if known.is_none_or(|known| !is_up_to_date(replica, known)) {
                replicas.push((position, replica, known));
            }
        }
        sort::by_key(&mut replicas, |(_, replica, _)| replica.id);
        let mut diff = DotDiff::default();
        for (position, replica, known) in replicas {
            diff_replica(&mut diff, position, replica, known, ended);
        }
        if let Some(local_ended) = self.index.ended().dots() {
            // These replicas have no live dots, so they need no position.
            let mut ended_diff = DotDiff::default();
            for (id, seen) in local_ended.iter() {
                let replica = ReplicaIndex::<T::Slot>::idle(id, seen.clone());
                diff_replica(&mut ended_diff, u32::MAX, &replica, known(id), ended);
            }
            diff.dead.union_with(&ended_diff.dead);
        }
        diff
    }

    /// Builds the delta with these differences.
    fn build_delta(&self, DotDiff { live, dead }: DotDiff) -> Delta<T> {
        let unread = self.unreadable.entries_in(&self.ids, &live);
        let capacity = if T::HAS_RUNS { 0 } else { live.iter().map(|(.., dots)| dots.len()).sum() };
        let mut entries = Vec::with_capacity(capacity);
        for (position, number, dots) in live {
            let Some(replica) = self.index.replica(position) else { continue };
            self.copy_entries((position, replica), number, dots, &mut entries);
        }
        self.delta_of(entries, unread, dead)
    }
}

/// Adds to `diff` the dots of one replica that another state lacks. `known` has that state's dots for the replica, and
/// `ended` is the fallback.
fn diff_replica<S: Copy>(
    diff: &mut DotDiff,
    position: u32,
    replica: &ReplicaIndex<S>,
    known: Option<&impl ReplicaDots>,
    ended: Option<&CausalContext>,
) {
    match known {
        Some(known) => diff.add_replica(position, replica, known),
        None => {
            let dead = ended.and_then(|ended| ended.get(replica.id)).cloned().unwrap_or_default();
            diff.add_replica(position, replica, &ReplicaDigest { context: dead, ..ReplicaDigest::default() });
        }
    }
}
