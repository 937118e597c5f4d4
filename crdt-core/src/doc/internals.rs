//! The methods of `Doc` that only `crdt-sync`, `crdt-host`, `crdt-web` and the tests need.
//!
//! They are hidden from the rustdoc, and promise nothing: any release can change or remove them.
//! The same holds for the hidden methods that are whole algorithms, and therefore stay in the modules of those.

use alloc::vec::Vec;

use super::index::ReplicaIndex;
use super::unreadable::join_kept;
use super::{Conflict, Delta, Doc, Garbage, Observed};
use crate::clock::{BLOCK, CausalContext, Intervals};
use crate::dot::{Dot, ReplicaId};
use crate::replica::Replica;
use crate::view::{Crdt, runs};

#[doc(hidden)]
impl<T: Crdt> Doc<T> {
    /// Returns the part of a delta that would change this document.
    pub fn news_in(&self, mut delta: Delta<T>) -> Delta<T> {
        let seen = self.context();
        let kept = join_kept(delta.take_kept(), Default::default(), [&seen; 2]);
        let mut entries = Vec::new();
        runs::extend_without::<T>(&mut entries, delta.entries.into_vec(), &|id| seen.get(id));
        Delta::new(entries, self.effective_removals(&delta.dead, &seen)).with_kept(kept)
    }

    /// Returns whether the document never had an entry.
    #[must_use]
    pub fn is_new(&self) -> bool {
        // A document whose entries were all removed still has their dots. The count goes first, because it is
        // cheaper.
        self.live_len() == 0 && self.context().is_empty()
    }

    /// Works like [`observe`](Doc::observe), but omits the replicas without a live entry. The result has the same
    /// effect on an edit, and does not grow with the number of past writers.
    #[must_use]
    pub fn observe_live(&self) -> Observed {
        let mut context = CausalContext::default();
        // An edit can see or remove only live dots.
        let writers = self.index.replicas().iter().filter(|replica| replica.has_live_dots());
        context.extend(writers.map(|replica| (replica.id, replica.context.clone())));
        Observed { context }
    }

    /// Combines [`stage`](Doc::stage) and [`update_observed`](Doc::update_observed).
    ///
    /// # Errors
    /// If the closure returns an error. The replica's sequence numbers are then unchanged.
    pub fn stage_with<R, E>(
        &self,
        me: &mut Replica,
        observed: Option<&Observed>,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<(R, Delta<T>), E> {
        self.stage_watched(me, observed, edit, &mut |_, _| {})
    }

    /// Returns a delta that removes the tombstones that cannot win against a later write: removed keys of an `LwwMap`,
    /// removed records, and removed increments of counters. The delta has about `most` dots, and at least one tombstone if any exists.
    /// Call the method again for the next batch. A custom type that wraps a counter must implement [`Crdt::standing`]
    /// for this.
    ///
    /// This is safe to combine with [`update_observed`](Doc::update_observed), which can write as if it had not seen a
    /// removal. Such a write has a later timestamp than the removal, or is a new increment, so it is visible with or
    /// without the tombstone. A ban of an `RwSet` would win against the write, and must stay.
    pub fn collect_removed_keys(&self, stable: &CausalContext, most: usize) -> Delta<T> {
        self.collect(stable, most, |dot| self.is_removed_key(dot, None))
    }

    /// Returns whether [`collect_next`](Doc::collect_next) would remove anything, with these fields of [`Garbage`].
    pub fn has_garbage(&self, stable: &CausalContext, writers: Option<&CausalContext>) -> bool {
        !self.collect(stable, 1, |dot| self.is_removed_key(dot, writers)).is_empty()
    }

    /// Returns whether a delta only adds or removes tombstones that hide nothing, so that its merge changes no value. The
    /// removal of an absent key of an `LwwMap` is such a delta. Always false for a type without that map.
    pub fn is_invisible(&self, delta: &Delta<T>) -> bool {
        // Without a view, the test needs no lookup of a key, and fails for all entries except tombstones.
        let is_bare = |dot, entry: &T::Entry| {
            [None, Some(&self.root)].into_iter().all(|view| T::standing(view, entry, dot).is_bare_tombstone)
        };
        let mut is_invisible = T::HAS_LWW_MAP
            && delta.entries.iter().all(|(dot, entry)| is_bare(*dot, entry))
            && delta.unreadable_len() == 0
            && !self.has_unreadable_among(delta.dead());
        if is_invisible {
            self.for_each_block(delta.dead(), &mut |(_, replica), number, bits| {
                let mut dots = bits.iter().map(|bit| Dot::new(replica.id, number * BLOCK + bit));
                is_invisible =
                    is_invisible && dots.all(|dot| self.entry(dot).is_some_and(|entry| is_bare(dot, &entry)));
            });
        }
        is_invisible
    }

    /// Searches about `page` more dots for expired keys. Returns whether [`collect_next`](Doc::collect_next) may follow.
    /// Call it before each batch, because a search that limits its memory takes several passes.
    pub fn search_expired(&self, garbage: &mut Garbage, page: usize) -> bool {
        self.find_ended(&mut garbage.ended, &garbage.stable, garbage.horizon, page)
    }

    /// Returns the conflict that includes this live write, whether or not the write wins.
    ///
    /// The cost grows with the number of writes at that path.
    #[must_use]
    #[inline(never)]
    pub fn conflict_of(&self, dot: Dot) -> Option<Conflict<T::Entry>> {
        self.conflict(self.conflict_winner(dot)?)
    }

    /// Returns whether a live write is part of a conflict.
    #[must_use]
    pub fn is_contested(&self, dot: Dot) -> bool {
        self.conflict_winner(dot).is_some()
    }

    /// Returns the largest sequence number of this replica that the document has seen, or 0.
    #[must_use]
    pub fn last_seen(&self, replica: ReplicaId) -> u64 {
        self.seen_seqs(replica).map_or(0, Intervals::max)
    }

    /// Declares whether each edit has arrived after the value that it edits, for engines that deliver in
    /// causal order. The declaration holds until the next merge of a delta.
    pub fn assume_order(&mut self, is_ordered: bool) {
        self.has_all_causes = is_ordered;
    }

    /// Returns whether a replica has a live entry, readable or not.
    #[must_use]
    pub fn has_entries_of(&self, replica: ReplicaId) -> bool {
        self.replica_index(replica).is_some_and(ReplicaIndex::has_live_dots)
    }

    /// Returns whether more than `count` replicas have a live entry.
    #[must_use]
    pub fn has_more_writers_than(&self, count: usize) -> bool {
        self.index.replicas().iter().filter(|replica| replica.has_live_dots()).nth(count).is_some()
    }

    /// Returns whether the dot is live.
    #[must_use]
    pub fn is_live(&self, dot: Dot) -> bool {
        // A replica outside the id table has no live dots, so the ended ones need no lookup.
        self.replica_index(dot.replica).is_some_and(|replica| replica.is_live(dot.seq))
    }
}
