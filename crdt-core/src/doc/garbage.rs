//! Garbage collection: finds causally stable tombstones, and estimates the number of old counter entries.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::expiry::{EndedRecords, Quorum};
use super::{Delta, Doc};
use crate::clock::{BLOCK, CausalContext, Stamp};
use crate::dot::Dot;
use crate::few::Few;
use crate::sort;
use crate::view::{Crdt, LocalDot, Scan};

/// Estimates use sampling, because each read copies a key. This is the sample size for counter entries, and the
/// sampling interval for tombstones.
const SAMPLING: usize = 61;

/// The progress of one garbage collection, for [`Doc::collect_next`].
#[derive(Debug)]
pub struct Garbage {
    /// The dots that all replicas have seen.
    pub stable: CausalContext,
    /// If set, a removed increment stays unless its replica occurs here. Any other replica may still continue its total.
    pub writers: Option<CausalContext>,
    /// The tombstones that the scan has found and no batch has taken, or `None` before the scan.
    found: Option<VecDeque<Few<Dot>>>,
    scan: Scan,
    /// A time that the clocks of all replicas have passed. Keys that have expired by then are garbage.
    pub horizon: Stamp,
    pub(super) ended: EndedRecords,
}

/// A count of the tombstones, from [`Doc::continue_tombstone_count`]. It can miss those that change meanwhile.
#[derive(Debug, Default)]
pub struct TombstoneCount {
    scan: Scan,
    seen: usize,
    /// The result of [`Doc::estimate_tombstones`].
    pub estimate: usize,
    /// The result of [`Doc::has_garbage`] if all dots were stable.
    pub has_garbage: bool,
    /// The same for the watched dots.
    pub has_watched_garbage: bool,
}

impl TombstoneCount {
    /// Returns whether the count has visited the whole document.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.scan.is_complete()
    }
}

impl From<CausalContext> for Garbage {
    fn from(stable: CausalContext) -> Self {
        Self {
            stable,
            writers: None,
            found: None,
            scan: Scan::default(),
            horizon: Stamp::default(),
            ended: EndedRecords::default(),
        }
    }
}

impl Garbage {
    /// Begins a collection of the dots that this quorum has seen.
    #[must_use]
    pub fn new(stable: CausalContext, quorum: Quorum) -> Self {
        let mut garbage = Self::from(stable);
        garbage.ended.quorum = quorum;
        garbage
    }

    /// Returns the replicas that have seen the stable dots.
    #[must_use]
    pub fn quorum(&self) -> Quorum {
        self.ended.quorum
    }
}

/// # Incremental garbage collection
impl<T: Crdt> Doc<T> {
    /// Works like [`collect_removed_keys`](Doc::collect_removed_keys), but scans the document only once for all
    /// batches, or uses the pages of [`search_tombstones`](Doc::search_tombstones). It also removes the keys of a complete
    /// [`search_expired`](Doc::search_expired).
    ///
    /// Using a stale scan is safe. It is equivalent to a delayed delta from a replica that collected at the time of the
    /// scan.
    #[doc(hidden)]
    pub fn collect_next(&self, garbage: &mut Garbage, most: usize) -> Delta<T> {
        debug_assert!(garbage.quorum() == Quorum::All, "a tombstone waits for all replicas");
        let Garbage { stable, writers, found, scan, horizon, ended } = garbage;
        let mut dots = Vec::new();
        if T::HAS_EXPIRY {
            self.take_ended(ended, (stable, *horizon), most, &mut dots);
        }
        let found = found.get_or_insert_with(|| {
            let mut all = VecDeque::new();
            self.find_stable_tombstones(scan, usize::MAX, stable, &mut |group| all.push_back(group));
            all
        });
        while dots.len() < most
            && !self.is_collection_blocked()
            && let Some(group) = found.pop_front()
        {
            // A merge since the scan may have removed part of the group.
            let is_unchanged = group.iter().all(|dot| self.is_live(*dot));
            if is_unchanged && group.first().is_some_and(|dot| self.is_removed_key(*dot, writers.as_ref())) {
                dots.extend(group);
            }
        }
        sort::ascending(&mut dots);
        Delta::new(Vec::new(), dots.into_iter().collect())
    }

    /// Searches about `page` more keys for tombstones. Returns whether [`collect_next`](Doc::collect_next) may follow. Call it
    /// before each batch. It leaves a document of up to two pages to that method.
    #[doc(hidden)]
    pub fn search_tombstones(&self, garbage: &mut Garbage, page: usize) -> bool {
        if garbage.quorum() != Quorum::All || garbage.found.is_none() && self.live_len() / 2 <= page {
            return true;
        }
        let Garbage { stable, writers, found, scan, .. } = garbage;
        let found = found.get_or_insert_default();
        // Smaller batches would cost more updates.
        if found.len() >= page.div_ceil(4) || scan.is_complete() {
            return true;
        }
        self.find_stable_tombstones(scan, page, stable, &mut |group| {
            // An empty batch ends the collection, so tombstones that must stay may not fill one.
            if group.first().is_some_and(|dot| self.is_removed_key(*dot, writers.as_ref())) {
                found.push_back(group);
            }
        });
        // A page and a batch in one step would double the pause.
        false
    }

    /// Adds about `page` keys to a count of the tombstones. See [`Garbage`] for `writers`.
    #[doc(hidden)]
    pub fn continue_tombstone_count(
        &self,
        count: &mut TombstoneCount,
        watched: Option<&CausalContext>,
        writers: Option<&CausalContext>,
        page: usize,
    ) {
        let TombstoneCount { scan, seen, estimate, has_garbage, has_watched_garbage } = count;
        let may_collect = !self.is_collection_blocked();
        let mut each = |group: &[LocalDot]| {
            let is_removed =
                |writers| group.first().is_some_and(|dot| self.is_removed_key(self.ids.dot(*dot), writers));
            *seen += 1;
            if *seen % SAMPLING == 0 && is_removed(None) {
                *estimate += group.len() * SAMPLING;
            }
            let is_watched =
                |watched: &CausalContext| group.iter().all(|dot| watched.contains(self.ids.dot(*dot)));
            let is_first_watched = !*has_watched_garbage && watched.is_some_and(is_watched);
            if may_collect && (is_first_watched || !*has_garbage) && is_removed(writers) {
                *has_garbage = true;
                *has_watched_garbage |= is_first_watched;
            }
        };
        scan.continue_with(page, |scan| self.root.scan_tombstones(scan, &mut each));
    }

    /// Estimates how many entries [`collect_removed_keys`](Doc::collect_removed_keys) would remove if all dots were
    /// stable.
    #[doc(hidden)]
    pub fn estimate_tombstones(&self) -> usize {
        let mut count = TombstoneCount::default();
        self.continue_tombstone_count(&mut count, None, None, usize::MAX);
        count.estimate
    }

    /// Estimates how many entries belong to counters with more than `usual` entries.
    #[doc(hidden)]
    pub fn estimate_counter_entries(&self, usual: usize) -> usize {
        let step = self.live_len().div_ceil(SAMPLING).max(1);
        let mut skip = step / 2;
        let mut sampled = 0;
        for replica in self.index.replicas() {
            for (number, bits) in replica.blocks() {
                while skip < bits.len() {
                    let dot = bits.iter().nth(skip).map(|bit| Dot::new(replica.id, number * BLOCK + bit));
                    sampled += usize::from(dot.and_then(|dot| self.counter_len(dot)) > Some(usual));
                    skip += step;
                }
                skip -= bits.len();
            }
        }
        self.live_len().min(sampled * step)
    }

    /// Returns the number of entries of the counter that has this dot.
    fn counter_len(&self, dot: Dot) -> Option<usize> {
        T::standing(None, &self.entry(dot)?, dot).run_owner?;
        let local = LocalDot::new(self.ids.position(dot.replica)?, dot.seq);
        let mut len = 0;
        self.root.siblings(local, self.slot(dot)?, &mut |_| len += 1);
        Some(len)
    }

    /// Passes on each tombstone of the next page together with the writes that it hides, if all of their dots are stable.
    fn find_stable_tombstones(
        &self,
        scan: &mut Scan,
        page: usize,
        stable: &CausalContext,
        found: &mut dyn FnMut(Few<Dot>),
    ) {
        let mut each = |local: &[LocalDot]| {
            let mut group = <Few<Dot>>::default();
            group.extend(local.iter().map(|dot| self.ids.dot(*dot)));
            if group.iter().all(|dot| stable.contains(*dot)) {
                found(group);
            }
        };
        scan.continue_with(page, |scan| self.root.scan_tombstones(scan, &mut each));
    }

    pub(super) fn is_removed_key(&self, dot: Dot, writers: Option<&CausalContext>) -> bool {
        let Some(entry) = self.entry(dot) else { return false };
        let is_listed = |owner| writers.is_none_or(|writers| writers.get(owner).is_some());
        let standing = T::standing(None, &entry, dot);
        T::stamp(&entry).is_some() || standing.is_bare_tombstone || standing.run_owner.is_some_and(is_listed)
    }

    /// Returns a delta that removes about `max_dots` dots of stable tombstones. `filter` selects tombstones by their
    /// first dot.
    pub(super) fn collect(
        &self,
        stable: &CausalContext,
        max_dots: usize,
        filter: impl Fn(Dot) -> bool,
    ) -> Delta<T> {
        let mut dots = Vec::new();
        if self.is_collection_blocked() {
            return Delta::default();
        }
        self.root.tombstones(&mut |group| {
            let group = group.iter().map(|dot| self.ids.dot(*dot));
            if dots.len() >= max_dots || !group.clone().all(|dot| stable.contains(dot)) {
                return;
            }
            if group.clone().next().is_some_and(&filter) {
                dots.extend(group);
            }
        });
        sort::ascending(&mut dots);
        Delta::new(Vec::new(), dots.into_iter().collect())
    }
}
