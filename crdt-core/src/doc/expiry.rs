//! Garbage collection of expired and removed keys (I59).
//!
//! A *record* is all that is stored under one key of an expiring map. It is garbage if all its dots
//! are stable, and its lifetime has ended on the slowest clock. No replica can then extend or edit it.
//!
//! The searches visit the dots of the document, and ask the view for the lifetime of each. So they find all entries of
//! any type of value, including those of unknown fields. They run in pages, and the document may change in between.

use alloc::vec::Vec;
use core::iter;

use super::found_records::FoundRecords;
use super::{Delta, Doc};
use crate::clock::{BLOCK, CausalContext, Stamp};
use crate::dot::{Dot, ReplicaId};
use crate::sort;
use crate::view::{Crdt, Lifetime};

/// A search holds one dot for this many entries of the document. A held dot takes up to 50 bytes, and an entry at least 60.
const ENTRIES_PER_FOUND_DOT: usize = 6;
/// A search always holds this many dots, so that a small document needs one pass.
const MIN_FOUND_DOTS: usize = 8_192;

/// The position of a search in pages.
#[derive(Clone, Copy, Debug)]
enum Cursor {
    /// The next page begins at this dot.
    At(Dot),
    Done,
}

impl Default for Cursor {
    fn default() -> Self {
        Self::At(Dot::new(ReplicaId::from_u128(0), 0))
    }
}

/// A count of the records that are no longer live, from [`Doc::continue_census`].
#[derive(Debug, Default)]
pub struct Census {
    cursor: Cursor,
    /// The number of records that have expired or were removed.
    pub records: usize,
    /// The number of those that have expired.
    pub expired: usize,
    /// The number of the entries of all those records.
    pub entries: usize,
    /// The earliest end of any lifetime, even in the future.
    pub first_end: Option<Stamp>,
    /// The same among the watched dots.
    pub first_watched_end: Option<Stamp>,
    /// The latest deadline that has passed.
    pub last_deadline: Option<Stamp>,
    /// The earliest deadline that has not passed.
    pub next_deadline: Option<Stamp>,
}

impl Census {
    /// Returns whether the count has visited the whole document.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        matches!(self.cursor, Cursor::Done)
    }
}

/// The replicas that the stable dots and the horizon of a collection cover.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Quorum {
    /// All replicas.
    #[default]
    All,
    /// Some replicas are absent, so only [`Doc::collect_partially`] may run.
    Present,
}

/// The progress of one collection of records.
#[derive(Debug, Default)]
pub(super) struct EndedRecords {
    pub(super) quorum: Quorum,
    cursor: Cursor,
    /// By the [name](Doc::record_name) of each record.
    found: FoundRecords,
    /// The most entries that the document has had. A limit that shrank with the document would cost many passes.
    peak_entries: usize,
}

/// # Expiry
impl<T: Crdt> Doc<T> {
    /// Returns a delta that frees the expired and removed keys of each [`ExpiringMap`](crate::ExpiringMap) and
    /// [`ExpiringLwwMap`](crate::ExpiringLwwMap). A `Node` does this by itself.
    ///
    /// - The clocks of all copies must have passed `horizon`, and this copy must have all their writes up to then.
    /// - `stable` are the dots that all copies have merged, as for [`collect_tombstones`](Doc::collect_tombstones). This
    ///   copy must also have all their writes up to that merge, or a concurrent write could undo a removal.
    ///
    /// A document without other copies passes its own context and the current time:
    ///
    /// ```
    /// use crdt_core::{Doc, ExpiringMap, LwwRegister, Replica};
    /// use std::time::Duration;
    ///
    /// let (mut me, mut cache) = (Replica::random(), Doc::<ExpiringMap<u32, LwwRegister<u32>>>::new());
    /// let _ = cache.update(&mut me, |cache| cache.insert(1, Duration::from_secs(60)).set(5));
    /// cache.merge(cache.collect_expired(&cache.context(), me.now()));
    /// assert!(cache.at(me.now()).contains_key(&1));
    ///
    /// let an_hour_later = me.now().after(Duration::from_secs(3600));
    /// cache.merge(cache.collect_expired(&cache.context(), an_hour_later));
    /// assert_eq!(cache.live_len(), 0);
    /// ```
    #[doc(alias("sweep", "purge", "remove_expired"))]
    pub fn collect_expired(&self, stable: &CausalContext, horizon: Stamp) -> Delta<T> {
        let (mut ended, mut dots, mut dead) = (EndedRecords::default(), Vec::new(), CausalContext::default());
        loop {
            while !self.find_ended(&mut ended, stable, horizon, usize::MAX) {}
            self.take_ended(&mut ended, (stable, horizon), MIN_FOUND_DOTS, &mut dots);
            if dots.is_empty() {
                return Delta::new(Vec::new(), dead);
            }
            sort::ascending(&mut dots);
            dead.union_with(&dots.drain(..).collect());
        }
    }

    /// Adds about `page` dots to the count of the records that have ended at `now`.
    #[doc(hidden)]
    pub fn continue_census(
        &self,
        census: &mut Census,
        now: Stamp,
        watched: Option<&CausalContext>,
        page: usize,
    ) {
        let earlier = |first: Option<Stamp>, end: Stamp| Some(first.map_or(end, |first| first.min(end)));
        census.cursor = self.visit_page(census.cursor, page, &mut |dot, slot| {
            let mut has_ended = false;
            self.root.lifetimes(slot, &mut |lifetime| {
                let end = lifetime.end();
                has_ended |= end <= now;
                if self.record_name(dot, lifetime) != dot {
                    return;
                }
                census.records += usize::from(end <= now);
                census.first_end = earlier(census.first_end, end);
                if now < end {
                    census.next_deadline = earlier(census.next_deadline, end);
                } else if lifetime.deadline().is_some() {
                    census.expired += 1;
                    census.last_deadline = census.last_deadline.max(Some(end));
                }
                if census.first_watched_end.is_none_or(|first| end < first)
                    && watched.is_some_and(|watched| watched.contains(dot))
                {
                    census.first_watched_end = Some(end);
                }
            });
            census.entries += usize::from(has_ended);
        });
    }

    /// Searches about `page` dots for records that have ended at `horizon`. Returns `true` if a record can be taken, or if
    /// none is left. Call it again before each batch, because one pass may not find all records.
    pub(super) fn find_ended(
        &self,
        ended: &mut EndedRecords,
        stable: &CausalContext,
        horizon: Stamp,
        page: usize,
    ) -> bool {
        let EndedRecords { quorum, cursor, found, peak_entries } = ended;
        *peak_entries = self.live_len().max(*peak_entries);
        let limit = MIN_FOUND_DOTS.max(*peak_entries / ENTRIES_PER_FOUND_DOT);
        *cursor = self.visit_page(*cursor, page, &mut |dot, slot| {
            let Some(lifetime) = self.ended_lifetime(slot, horizon) else { return };
            // Some replica may lack an unstable dot. Its insertion of the key would not replace that entry, but would
            // lose the entries that hide it.
            let must_stay =
                !stable.contains(dot) || *quorum == Quorum::Present && self.waits_for_absent(dot, lifetime);
            found.add(self.record_name(dot, lifetime), (!must_stay).then_some(dot), limit);
        });
        // A blocked search ends early, so it can lack some dots of a record.
        if self.is_collection_blocked() {
            *found = FoundRecords::default();
        }
        if matches!(cursor, Cursor::Done)
            && found.first_garbage(|name| self.is_still_garbage(name, stable, horizon)).is_none()
            && found.begin_next_pass()
        {
            *cursor = Cursor::default();
        }
        matches!(cursor, Cursor::Done)
    }

    /// Moves the dots of found records to `out`, until it has about `most`. A record goes as a whole, unless it is larger.
    pub(super) fn take_ended(
        &self,
        ended: &mut EndedRecords,
        (stable, horizon): (&CausalContext, Stamp),
        most: usize,
        out: &mut Vec<Dot>,
    ) {
        let EndedRecords { cursor, found, .. } = ended;
        debug_assert!(matches!(cursor, Cursor::Done), "only a complete pass knows all dots of a record");
        while out.len() < most
            && let Some(name) = found.first_garbage(|name| self.is_still_garbage(name, stable, horizon))
        {
            if !found.is_first_larger_than(most.saturating_add(1)) {
                out.extend(iter::from_fn(|| found.pop_dot(name)));
                continue;
            }
            // The name goes last, so the record stays hidden in between: it is the removal or the latest deadline.
            // Siblings go together. Otherwise a concurrent insertion could keep an entry whose tombstone is gone.
            while out.len() < most
                && let Some(dot) = found.pop_dot(name)
            {
                let siblings = self.siblings(dot).into_iter();
                out.extend(siblings.filter(|sibling| *sibling != name && stable.contains(*sibling)));
            }
            found.add(name, Some(name), usize::MAX);
        }
    }

    /// Returns whether a found record has still ended. Its key may have been inserted again since the search.
    fn is_still_garbage(&self, name: Dot, stable: &CausalContext, horizon: Stamp) -> bool {
        let lifetime = self.slot(name).and_then(|slot| self.ended_lifetime(slot, horizon));
        lifetime.is_some_and(|lifetime| {
            self.siblings(self.record_name(name, lifetime)).iter().all(|dot| stable.contains(*dot))
        })
    }

    /// Returns the outermost lifetime above an entry that has ended at `horizon`.
    pub(super) fn ended_lifetime(&self, slot: T::Slot, horizon: Stamp) -> Option<&Lifetime> {
        let mut outermost = None;
        self.root.lifetimes(slot, &mut |lifetime| {
            if lifetime.end() <= horizon {
                outermost.get_or_insert(lifetime);
            }
        });
        outermost
    }

    /// Returns the dot that identifies the record of an entry: the winner of its lifetime. An entry without a lifetime
    /// is a record of its own.
    fn record_name(&self, dot: Dot, lifetime: &Lifetime) -> Dot {
        lifetime.winner().map_or(dot, |(winner, _)| self.ids.dot(winner))
    }

    /// Visits about `page` readable entries in the order of their dots, which no repack changes.
    fn visit_page(&self, cursor: Cursor, page: usize, visit: &mut dyn FnMut(Dot, T::Slot)) -> Cursor {
        let Cursor::At(start) = cursor else { return Cursor::Done };
        if !T::HAS_EXPIRY || self.is_collection_blocked() {
            return Cursor::Done;
        }
        let remaining = self.index.replicas().iter().filter(|replica| replica.id >= start.replica);
        let mut replicas: Vec<_> = remaining.filter(|replica| replica.has_live_dots()).collect();
        sort::by_key(&mut replicas, |replica| replica.id);

        let mut visited = 0;
        for replica in replicas {
            let first = if replica.id == start.replica { start.seq } else { 0 };
            for (base, bits) in replica.bits_in(first, u64::MAX) {
                if visited >= page {
                    return Cursor::At(Dot::new(replica.id, base));
                }
                visited += bits.len();
                replica
                    .slots(base / BLOCK, bits)
                    .for_each(|(seq, slot)| visit(Dot::new(replica.id, seq), slot));
            }
        }
        Cursor::Done
    }
}
