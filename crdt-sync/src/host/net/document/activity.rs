//! Tracks which loaded documents periodic tasks must visit, and which they can skip.
//!
//! A *dormant* document has no pending work, and its peers have stored the same updates. Its metrics are cached here
//! until an access, a frame or its deadline wakes it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::net::status::totals::IdleStats;
use crate::proto::names::Key;

/// The keys of the documents whose trigger has fired. No other lock is taken under this one.
type FiredKeys = Arc<Mutex<BTreeSet<Key>>>;

/// A one-shot trigger that wakes a dormant document on its next use.
#[derive(Default)]
pub(crate) struct WakeTrigger {
    is_armed: AtomicBool,
    target: OnceLock<(Key, FiredKeys)>,
}

impl WakeTrigger {
    /// Arms the trigger. Call it before examining the document, so that no later change is missed.
    pub(crate) fn arm(&self) {
        self.is_armed.swap(true, Ordering::AcqRel);
    }

    /// Fires the trigger if it is armed. Call it after a change, or under the lock that protects the change.
    pub(crate) fn fire(&self) {
        if self.is_armed.swap(false, Ordering::AcqRel)
            && let Some((key, fired)) = self.target.get()
        {
            fired.lock().insert(*key);
        }
    }
}

/// A document that periodic tasks skip.
pub(crate) struct Dormant {
    pub(crate) stats: IdleStats,
    pub(crate) wake_at: Option<Instant>,
}

/// The dormant documents whose keys share a first byte. The metrics include maxima, which cannot be subtracted, so a
/// change recomputes the bucket's aggregate.
#[derive(Default)]
struct Bucket {
    documents: BTreeMap<Key, Dormant>,
    sum: Option<IdleStats>,
}

/// The loaded documents. Each one is active or dormant.
#[derive(Default)]
pub(super) struct Activity {
    fired: FiredKeys,
    active: BTreeSet<Key>,
    dormant: BTreeMap<u8, Bucket>,
    deadlines: BTreeSet<(Instant, Key)>,
    /// The cached aggregate over all dormant documents. Cleared whenever that set changes.
    sum: Option<IdleStats>,
}

impl Activity {
    pub(super) fn insert(&mut self, key: Key, trigger: &WakeTrigger) {
        trigger.target.get_or_init(|| (key, self.fired.clone()));
        self.remove(&key);
        self.active.insert(key);
    }

    /// Stops tracking a document. Returns whether it was tracked.
    pub(super) fn remove(&mut self, key: &Key) -> bool {
        let Some(bucket) = self.dormant.get_mut(&key[0]) else { return self.active.remove(key) };
        let Some(dormant) = bucket.documents.remove(key) else { return self.active.remove(key) };
        bucket.sum = None;
        self.sum = None;
        if let Some(until) = dormant.wake_at {
            self.deadlines.remove(&(until, *key));
        }
        true
    }

    /// Makes a document dormant, unless its trigger has fired since it was armed.
    pub(super) fn suspend(&mut self, trigger: &WakeTrigger, dormant: Dormant) {
        let Some((key, _)) = trigger.target.get() else { return };
        if !trigger.is_armed.load(Ordering::Acquire) || !self.active.remove(key) {
            return;
        }
        self.deadlines.extend(dormant.wake_at.map(|until| (until, *key)));
        let bucket = self.dormant.entry(key[0]).or_default();
        bucket.sum = None;
        self.sum = None;
        bucket.documents.insert(*key, dormant);
    }

    /// Wakes the documents that were used, or whose deadline has come.
    pub(super) fn wake_due(&mut self, now: Instant) {
        let mut keys = std::mem::take(&mut *self.fired.lock());
        keys.extend(self.deadlines.iter().take_while(|(until, _)| *until <= now).map(|(_, key)| *key));
        for key in keys {
            if self.remove(&key) {
                self.active.insert(key);
            }
        }
    }

    pub(super) fn wake_all(&mut self) {
        let buckets = std::mem::take(&mut self.dormant).into_values();
        self.active.extend(buckets.flat_map(|bucket| bucket.documents.into_keys()));
        self.deadlines.clear();
        self.sum = None;
    }

    /// Returns the aggregated metrics of the dormant documents.
    pub(super) fn dormant_stats(&mut self) -> &IdleStats {
        self.sum.get_or_insert_with(|| {
            IdleStats::sum(self.dormant.values_mut().map(|Bucket { documents, sum }| {
                &*sum.get_or_insert_with(|| IdleStats::sum(documents.values().map(|dormant| &dormant.stats)))
            }))
        })
    }

    pub(super) fn active(&self) -> impl Iterator<Item = &Key> {
        self.active.iter()
    }
}
