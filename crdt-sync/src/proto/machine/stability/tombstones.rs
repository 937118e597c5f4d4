//! Tells whether the document has tombstones that a stability round could free.
//!
//! A small document is scanned on demand. For a large one, each check begins with a count in pages, so that readers never
//! wait for a whole scan. A tombstone that the count misses waits for the next check.

use crdt_core::TombstoneCount;
use crdt_core::clock::CausalContext;

use super::expiry::PAGE_DOTS;
use crate::proto::machine::Machine;
use crate::proto::membership::stability::Failover;
use crate::proto::time::Now;

/// The latest count of a large document.
#[derive(Debug)]
pub(super) struct PagedCount {
    count: TombstoneCount,
    has_ended: bool,
    /// The version of the document at the start of the count.
    doc_version: (u64, u64),
}

impl Machine {
    /// Continues the count that this check needs. Returns whether the check can go on.
    pub(super) fn count_tombstones(&mut self, now: Now) -> bool {
        if self.state.doc().live_len() / 2 <= PAGE_DOTS {
            self.stability.tombstones = None;
            return true;
        }
        // A round polls often, and only the estimate of bloat uses the count meanwhile.
        if self.stability.round.is_some() && !self.is_bloat_check_due(now) {
            return true;
        }
        let running = self.stability.tombstones.take().filter(|paged| !paged.has_ended);
        let mut paged = running.unwrap_or_else(|| {
            Box::new(PagedCount {
                count: TombstoneCount::default(),
                has_ended: false,
                doc_version: self.doc_version(),
            })
        });
        let watched = match &self.stability.failover {
            Failover::Watching(watched, _) => Some(&watched.dots),
            Failover::Idle | Failover::Acting => None,
        };
        let doc = self.state.doc();
        paged.has_ended =
            doc.continue_tombstone_count(&mut paged.count, watched, self.known_writers(), PAGE_DOTS);
        self.stability.tombstones.insert(paged).has_ended
    }

    pub(super) fn is_counting_tombstones(&self) -> bool {
        self.stability.tombstones.as_ref().is_some_and(|paged| !paged.has_ended)
    }

    /// Returns whether a round could free tombstones: any, or some of those that the failover watches.
    pub(super) fn has_tombstones(&self, watched: Option<&CausalContext>) -> bool {
        let doc = self.state.doc();
        match (&self.stability.tombstones, watched) {
            (Some(paged), Some(_)) => paged.count.has_watched_garbage,
            (Some(paged), None) => paged.count.has_garbage,
            (None, _) => doc.has_tombstones(watched.unwrap_or(&doc.context()), self.known_writers()),
        }
    }

    /// Returns whether the document certainly has no such tombstone, so that only a change needs another check.
    pub(super) fn is_free_of_tombstones(&self) -> bool {
        let is_exact =
            self.stability.tombstones.as_ref().is_none_or(|paged| paged.doc_version == self.doc_version());
        is_exact && !self.has_tombstones(None)
    }

    /// Estimates the number of entries in tombstones.
    pub(super) fn estimate_tombstones(&self) -> usize {
        let paged = self.stability.tombstones.as_ref();
        paged.map_or_else(|| self.state.doc().estimate_tombstones(), |paged| paged.count.estimate)
    }

    /// Returns the writers whose removed increments may go, or `None` for all.
    fn known_writers(&self) -> Option<&CausalContext> {
        self.waits_for_imports().then(|| self.vector())
    }
}
