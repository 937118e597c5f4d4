//! Garbage collection: finds causally stable tombstones, and estimates the number of old counter entries.

use alloc::vec::{IntoIter, Vec};

use super::expiry::{EndedRecords, Quorum};
use super::{Delta, Doc};
use crate::clock::{BLOCK, CausalContext, Stamp};
use crate::dot::Dot;
use crate::few::Few;
use crate::sort;
use crate::view::{Crdt, LocalDot};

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
    /// The remaining tombstones, or `None` before the search.
    found: Option<IntoIter<Few<Dot>>>,
    /// A time that the clocks of all replicas have passed. Keys that have expired by then are garbage.
    pub horizon: Stamp,
    pub(super) ended: EndedRecords,
}

impl From<CausalContext> for Garbage {
    fn from(stable: CausalContext) -> Self {
        Self { stable, writers: None, found: None, horizon: Stamp::default(), ended: EndedRecords::default() }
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
    /// batches. It also removes the keys of a complete [`search_expired`](Doc::search_expired).
    ///
    /// Using a stale scan is safe. It is equivalent to a delayed delta from a replica that collected at the time of the
    /// scan.
    #[doc(hidden)]
    pub fn collect_next(&self, garbage: &mut Garbage, most: usize) -> Delta<T> {
        debug_assert!(garbage.quorum() == Quorum::All, "a tombstone waits for all replicas");
        let Garbage { stable, writers, found, horizon, ended } = garbage;
        let mut dots = Vec::new();
        if T::HAS_EXPIRY {
            self.take_ended(ended, (stable, *horizon), most, &mut dots);
        }
        let found = found.get_or_insert_with(|| self.stable_tombstones(stable).into_iter());
        while dots.len() < most
            && !self.is_collection_blocked()
            && let Some(group) = found.next()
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

    /// Estimates how many entries [`collect_removed_keys`](Doc::collect_removed_keys) would remove if all dots were
    /// stable.
    #[doc(hidden)]
    pub fn estimate_tombstones(&self) -> usize {
        let mut seen = 0;
        let mut sampled = 0;
        self.root.tombstones(&mut |group| {
            seen += 1;
            if seen % SAMPLING == 0
                && group.first().is_some_and(|dot| self.is_removed_key(self.ids.dot(*dot), None))
            {
                sampled += group.len();
            }
        });
        sampled * SAMPLING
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

    /// Returns each tombstone together with the writes that it hides, if all of their dots are stable.
    fn stable_tombstones(&self, stable: &CausalContext) -> Vec<Few<Dot>> {
        let mut found = Vec::new();
        self.root.tombstones(&mut |local| {
            let mut group = <Few<Dot>>::default();
            group.extend(local.iter().map(|dot| self.ids.dot(*dot)));
            if group.iter().all(|dot| stable.contains(*dot)) {
                found.push(group);
            }
        });
        found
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
