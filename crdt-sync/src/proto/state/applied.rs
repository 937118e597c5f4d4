//! The version vector of a node, with the data that must change together with it.
//!
//! Only [`Applied::advance`] adds updates. So no caller can add one and forget that the log lacks it, that the store needs a
//! snapshot, or that the cached hash is stale.

use std::sync::Arc;

use crdt_core::Dot;
use crdt_core::clock::CausalContext;

use crate::proto::log::Log;
use crate::proto::wire::vector::{self, Packing};

/// The updates whose content is in the document.
#[derive(Default)]
pub(super) struct Applied {
    /// The version vector. Tokens for the application share it, so a change may copy it first.
    vector: Arc<CausalContext>,
    packing: Packing,
    /// The hash of `vector`, if it was computed since the last change.
    cached_hash: Option<u64>,
    /// Applied updates that the log has dropped or never had. A peer that lacks one needs a state transfer. Some
    /// may still be in the log, merged into a group.
    not_in_log: CausalContext,
    /// Grows whenever a state transfer brings data that the log lacks. The store and the peers remember the value,
    /// and so notice that the log no longer suffices for them.
    generation: u64,
    /// Updates of which the document may have only parts. Only stores of version 0.1.4 or earlier have such
    /// *fragments*, and peers pass them on.
    fragments: CausalContext,
}

/// The origin of content that was just merged into the document.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    /// An entry of the log: one update, or a group of them.
    Log { id: Dot, group: Option<&'a CausalContext> },
    /// The whole state of a peer. `has_changed` tells whether its merge has changed the document.
    Transfer { updates: &'a CausalContext, fragments: &'a CausalContext, has_changed: bool },
}

impl Applied {
    /// Records a merge.
    #[inline]
    pub(super) fn advance(&mut self, source: Source<'_>) {
        match source {
            Source::Log { id, group: None } => _ = Arc::make_mut(&mut self.vector).insert(id),
            Source::Log { group: Some(ids), .. } => _ = Arc::make_mut(&mut self.vector).union_with(ids),
            Source::Transfer { updates, fragments, has_changed } => {
                self.fragments.union_with(fragments);
                let new_updates = updates.difference(&self.vector);
                if !new_updates.is_empty() {
                    // A state has no single updates for the log. So peers can get the new ones only by a state transfer,
                    // and the store only by a snapshot.
                    Arc::make_mut(&mut self.vector).union_with(&new_updates);
                    self.not_in_log.union_with(&new_updates);
                    self.generation += 1;
                } else if has_changed && self.vector.is_superset(&self.fragments) {
                    // The repair of a divergence brings entries without new updates, and these need a snapshot too. A mere
                    // fragment causes none. If its rest never arrives, the document is whole again when it is next loaded.
                    self.generation += 1;
                }
            }
        }
        // With a stale hash, anti-entropy would take different vectors for equal ones.
        self.cached_hash = None;
        self.forget_complete_fragments();
    }

    fn forget_complete_fragments(&mut self) {
        if !self.fragments.is_empty() && self.vector.is_superset(&self.fragments) {
            self.fragments = CausalContext::default();
        }
    }

    /// Drops the oldest entry of the log, and returns its number of updates.
    pub(super) fn trim(&mut self, log: &mut Log, limit: usize) -> Option<u64> {
        log.trim(limit, &mut self.not_in_log)
    }

    /// Packs the ids of inactive replicas if that is due, and returns whether it was.
    pub(super) fn pack(&mut self) -> bool {
        if !self.packing.is_due(&self.vector) {
            return false;
        }
        // The set of ids stays the same, so its hash stays valid.
        self.packing.pack(Arc::make_mut(&mut self.vector));
        self.pack_not_in_log();
        true
    }

    fn pack_not_in_log(&mut self) {
        if Packing::is_worthwhile(&self.not_in_log) {
            self.not_in_log.pack(&|_, _| true);
        }
    }
}

/// Recovery from a store.
impl Applied {
    /// Call [`finish_recovery`](Self::finish_recovery) after the records have been replayed.
    pub(super) fn from_snapshot(updates: CausalContext, fragments: CausalContext) -> Self {
        let mut applied = Self { vector: Arc::new(updates), fragments, ..Self::default() };
        applied.forget_complete_fragments();
        applied
    }

    /// Computes which applied updates the log lacks. Without them, the node would offer no state transfer to a peer
    /// that needs one.
    pub(super) fn finish_recovery(&mut self, log: &Log) {
        let mut logged = CausalContext::default();
        // Single ids are added at once, because inserting each new replica would shift the whole sorted vector.
        let mut single_ids = Vec::new();
        for update in log.since(0) {
            match update.group {
                Some(ids) => _ = logged.union_with(ids),
                None => single_ids.push(update.id),
            }
        }
        logged.union_with(&single_ids.into_iter().collect());

        self.not_in_log = self.vector.difference(&logged);
        self.pack_not_in_log();
    }
}

/// Queries.
impl Applied {
    pub(super) fn vector(&self) -> &Arc<CausalContext> {
        &self.vector
    }

    pub(super) fn not_in_log(&self) -> &CausalContext {
        &self.not_in_log
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    pub(super) fn fragments(&self) -> &CausalContext {
        &self.fragments
    }

    pub(super) fn hash(&mut self) -> u64 {
        *self.cached_hash.get_or_insert_with(|| vector::hash(&self.vector))
    }
}

#[cfg(test)]
mod tests {
    use crdt_core::ReplicaId;

    use super::*;

    fn id(seq: u64) -> Dot {
        Dot::new(ReplicaId::from_u128(1), seq)
    }

    fn ids(seqs: &[u64]) -> CausalContext {
        seqs.iter().copied().map(id).collect()
    }

    fn transfer(applied: &mut Applied, updates: &[u64], fragments: &[u64], has_changed: bool) {
        applied.advance(Source::Transfer { updates: &ids(updates), fragments: &ids(fragments), has_changed });
    }

    #[test]
    fn only_the_new_updates_of_a_transfer_are_missing_from_the_log() {
        let mut applied = Applied::default();
        applied.advance(Source::Log { id: id(1), group: None });
        assert_eq!(applied.hash(), vector::hash(&ids(&[1])));
        assert_eq!(applied.generation(), 0);

        transfer(&mut applied, &[1, 2], &[], true);
        assert_eq!(applied.hash(), vector::hash(&ids(&[1, 2])));
        assert_eq!(applied.not_in_log(), &ids(&[2]));
        assert_eq!(applied.generation(), 1);
    }

    #[test]
    fn a_repair_needs_a_snapshot_but_a_duplicate_or_a_fragment_does_not() {
        let mut applied = Applied::from_snapshot(ids(&[1]), ids(&[]));
        transfer(&mut applied, &[1], &[], false);
        transfer(&mut applied, &[1], &[2], true);
        assert_eq!(applied.generation(), 0);

        applied.advance(Source::Log { id: id(2), group: None });
        assert!(applied.fragments().is_empty());
        transfer(&mut applied, &[1, 2], &[], true);
        assert_eq!(applied.generation(), 1);
    }
}
