//! The named documents in which this host and one peer may differ.
//!
//! The comparison at the start of a link has no last frame, because equal ranges get no response. A host therefore
//! sends a *fence* after its ranges: a range with a wrong hash, to which every peer responds.
//! The stream is ordered, so the comparison is complete when each fence has a response.
//!
//! A tombstone stays in the backlog until the peer has acknowledged a later *sync*, and so has stored the tombstone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::probe_results::{Freshness, ProbeResults};
use crate::host::proto::deletion::paired_key;
use crate::host::proto::digest::{Digest, FENCE, Range};
use crate::proto::names::Key;
use crate::proto::status::PeerStatus;

/// The maximum number of ranges that one comparison requests. A million documents need a sixteenth of it.
const MAX_REQUESTED: usize = 1 << 20;
/// The maximum number of deferred documents that a host tracks. It accepts no more documents than that from its peers.
const MAX_DEFERRED: usize = 1 << 20;
/// If no missing document arrives for this long, the hosts compare again. The peer may have forgotten the document.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The documents that one peer lacks, and those that this host lacks. It outlives a link.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// Documents with data that the peer has not acknowledged.
    unacked: BTreeMap<Key, Lag>,
    /// The entries of `unacked` from before the running comparison.
    earlier_unacked: BTreeMap<Key, Lag>,
    /// The lag that the previous incarnation stored, without document names. It counts until the first comparison.
    stored_lag: TotalLag,
    /// Documents of which the peer's store lacked data when their engines were last connected.
    unstored: BTreeSet<Key>,
    /// Documents of which the comparison found that the peer may have more.
    missing: BTreeSet<Key>,
    /// Documents of the peer that this host did not have at all during the comparison, until they arrive.
    new: BTreeSet<Key>,
    /// The entries of `new` from before the running comparison.
    earlier_new: BTreeSet<Key>,
    /// The number of missing documents that have arrived.
    arrived: usize,
    /// Documents whose exchange waits for memory. Until the next attempt, no substream shows that the peer may have more.
    deferred: BTreeMap<Key, Arc<str>>,
    /// Documents whose exchange ended with an error, and whether they were missing then.
    failed: BTreeMap<Key, bool>,
    tombstones: TombstoneLag,
    /// Whether the comparison found a document that this host did not have at all.
    found_new: bool,
    /// Whether the comparison repeats one of this link whose documents have all arrived, and has found no difference so far.
    is_recheck: bool,
    /// The time at which `missing` last changed, or a chunk of a new document arrived.
    last_progress: Duration,
    /// The ranges whose digests this host has received or requested.
    requested: BTreeSet<(u8, u32)>,
    /// The number of fences without a response. `None` until the first fence is sent.
    fences: Option<usize>,
    /// The time of the first fence.
    started_at: Option<Duration>,
    /// The end of the last pause of the process during this comparison.
    resumed: Option<Duration>,
    pub(crate) probes: ProbeResults,
    /// Whether the access rule has changed since the start of the comparison.
    pub(super) has_new_access: bool,
    /// Whether later changes are ignored, because the host is shutting down.
    is_final: bool,
}

/// The data of one document that a peer has not acknowledged.
#[derive(Clone, Copy, Debug)]
struct Lag {
    since: Duration,
    /// The number of unacknowledged updates, or at least one while that number is unknown.
    updates: u64,
    /// Whether the peer rejects the document, so that waiting does not help.
    is_rejected: bool,
    /// Whether the comparison at the start of the link found this lag.
    is_old: bool,
}

/// The tombstones that a peer's store may lack. Flush numbers come from
/// [`Mux::next_flush`](super::mux::Mux::next_flush).
#[derive(Debug, Default)]
struct TombstoneLag {
    /// By document key: when the lag began, and the flush number that makes the tombstone durable. The number is `None`
    /// until this link sends it.
    unstored: BTreeMap<Key, (Duration, Option<u64>)>,
    /// The flush number from which the peer has all other tombstones. `None` before the comparison, and if the peer
    /// keeps only some documents.
    others: Option<u64>,
    /// Whether the peer does not get a tombstone, although it may keep all documents.
    is_withheld: bool,
    /// The tombstones that the peer has stored, if it does not get all.
    stored: BTreeSet<Key>,
    /// The highest flush number that the peer has acknowledged.
    flushed: u64,
}

/// The total of the data that a peer has not acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TotalLag {
    pub(crate) documents: usize,
    pub(crate) updates: u64,
    /// The age of the oldest change.
    pub(crate) age: Option<Duration>,
}

impl Backlog {
    /// Returns the backlog of a peer that had this lag when the host started.
    pub(crate) fn from_stored_lag(lag: TotalLag) -> Self {
        Self { stored_lag: lag, ..Self::default() }
    }

    /// Continues on a new link.
    pub(crate) fn restart(&mut self) {
        let mut unstored = std::mem::take(&mut self.tombstones.unstored);
        for (_, flush) in unstored.values_mut() {
            *flush = None;
        }
        self.tombstones = TombstoneLag { unstored, ..TombstoneLag::default() };
        self.deferred.clear();
        self.compare_again();
        self.is_recheck = false;
    }

    /// Forgets the last comparison. The ages of unacknowledged changes stay.
    pub(super) fn compare_again(&mut self) {
        let mut earlier = std::mem::take(&mut self.earlier_unacked);
        earlier.append(&mut self.unacked);
        let unstored = std::mem::take(&mut self.unstored);
        let mut earlier_new = std::mem::take(&mut self.earlier_new);
        earlier_new.append(&mut self.new);
        *self = Self {
            earlier_unacked: earlier,
            earlier_new,
            unstored,
            deferred: std::mem::take(&mut self.deferred),
            tombstones: std::mem::take(&mut self.tombstones),
            stored_lag: self.stored_lag,
            found_new: self.found_new,
            is_recheck: self.is_compared() && self.missing.is_empty() && !self.has_failed(),
            is_final: self.is_final,
            ..Self::default()
        };
    }

    /// Returns whether to request the peer's digests of a range. Returns `true` at most once for each range.
    pub(super) fn try_request(&mut self, range: Range) -> bool {
        let has_capacity = self.requested.len() < MAX_REQUESTED;
        !self.is_compared()
            && range != FENCE
            && has_capacity
            && self.requested.insert((range.depth, range.prefix))
    }

    pub(super) fn fence_sent(&mut self, now: Duration) {
        self.started_at.get_or_insert(now);
        *self.fences.get_or_insert(0) += 1;
    }

    pub(super) fn fence_acked(&mut self) {
        self.fences = self.fences.map(|fences| fences.saturating_sub(1));
        if self.is_compared() {
            self.earlier_unacked.clear();
            self.earlier_new.clear();
            self.requested.clear();
            self.stored_lag = TotalLag::default();
        }
    }

    /// Records that the peer may lack data of a document.
    pub(super) fn mark_peer_behind(&mut self, key: Key, now: Duration) {
        let is_comparing = !self.is_compared();
        let lag = self.lag_of(key, now);
        lag.is_rejected = false;
        lag.is_old |= is_comparing;
    }

    /// Returns whether the peer may lack data of a document from before the link.
    pub(super) fn lacks_old(&self, key: &Key) -> bool {
        !self.is_compared() || self.unacked.get(key).is_some_and(|lag| lag.is_old)
    }

    /// Records that this host may lack some or all data of a document.
    pub(super) fn mark_missing(&mut self, key: Key, now: Duration) {
        if !self.is_compared() {
            self.missing.insert(key);
            self.is_recheck = false;
            self.last_progress = now;
        }
    }

    /// Records documents that this host lacks entirely. Returns whether they are the first such documents from this
    /// peer.
    pub(super) fn record_new(&mut self, keys: &[Key]) -> bool {
        if self.is_compared() || keys.is_empty() {
            return false;
        }
        if self.new.len() < MAX_DEFERRED {
            self.new.extend(keys);
        }
        !std::mem::replace(&mut self.found_new, true)
    }

    /// Records that the peer has closed a substream as absent. A peer also does that for a copy that survives a
    /// deletion, so the first close is inconclusive. The second is final, so that a copy which the peer cannot load
    /// does not block the name forever.
    pub(super) fn closed_as_absent(&mut self, key: Key) {
        if !self.probes.end_interruption(&key) && self.freshness(&key, None, None) == Freshness::Stale {
            self.probes.interrupt(key);
        }
    }

    /// Records the end of a process pause, which invalidates all probe results.
    pub(super) fn record_pause(&mut self, resumed: Option<Duration>) {
        self.resumed = resumed;
        self.probes.invalidate();
    }

    /// Returns whether a pause that ended at this time is new to this link.
    pub(super) fn predates(&self, resumed: Option<Duration>) -> bool {
        self.started_at.max(self.resumed) < resumed
    }

    /// Compares a name with its state on the peer at `since`, or else at the start of the link. Knowledge from before the end
    /// of a pause (`resumed`) does not count.
    pub(crate) fn freshness(
        &self,
        key: &Key,
        resumed: Option<Duration>,
        since: Option<Duration>,
    ) -> Freshness {
        if self.predates(resumed) {
            return Freshness::Unknown;
        }
        let keys = [*key, paired_key(*key)];
        let is_missing = keys.iter().any(|key| self.is_missing(key)) || self.probes.is_interrupted(key);
        if since.is_none() && self.is_compared() && self.started_at >= resumed && !is_missing {
            return Freshness::Current;
        }
        match self.probes.freshness(&keys, since.max(resumed)) {
            Some(freshness) => freshness,
            None if is_missing => Freshness::Stale,
            None => Freshness::Unknown,
        }
    }

    pub(super) fn chunk_arrived(&mut self, at: Duration) {
        self.last_progress = self.last_progress.max(at);
    }

    /// Records that one of the hosts had no memory for a document.
    pub(super) fn defer(&mut self, key: Key, name: Arc<str>) {
        if self.deferred.len() < MAX_DEFERRED {
            self.deferred.insert(key, name);
        }
    }

    /// Forgets the deferred documents of a range that are not among the peer's digests. It will not offer them again.
    pub(super) fn prune_deferred(&mut self, range: Range, theirs: &[Digest]) {
        let deferred = self.deferred.range(range.keys()).map(|(key, _)| *key);
        let gone: Vec<Key> = deferred.filter(|key| theirs.iter().all(|(other, _)| other != key)).collect();
        for key in &gone {
            self.deferred.remove(key);
        }
    }

    pub(crate) fn deferred(&self) -> &BTreeMap<Key, Arc<str>> {
        &self.deferred
    }

    /// Records new updates of a document whose engine is not connected to the peer.
    pub(crate) fn record_updates(&mut self, key: Key, updates: u64, now: Duration) {
        if !self.is_final {
            let known =
                self.unacked.get(&key).or(self.earlier_unacked.get(&key)).map_or(0, |lag| lag.updates);
            self.lag_of(key, now).updates = known + updates;
        }
    }

    /// Updates the lag of a document from its engine's status of the peer.
    pub(super) fn update_lag(&mut self, key: Key, peer: &PeerStatus, has_all: bool, now: Duration) {
        if has_all {
            self.probes.end_interruption(&key);
            self.mark_received(&key, now);
        }
        let updates = peer.lag_updates.unwrap_or(1);
        if updates == 0 {
            self.mark_delivered(&key);
        } else if !self.is_final || self.lacks(&key) {
            let lag = self.lag_of(key, now);
            lag.updates = updates;
            // Only a peer that is served from the log has an exact age.
            if peer.lag_bytes.is_some()
                && let Some(age) = peer.lag
            {
                lag.since = now.saturating_sub(age);
            }
        }
    }

    /// Records whether the peer's store has a document. A peer receives data before it stores it.
    pub(crate) fn set_stored(&mut self, key: Key, is_stored: bool) {
        if is_stored {
            self.unstored.remove(&key);
        } else if !self.is_final || self.lacks(&key) {
            self.unstored.insert(key);
        }
    }

    /// Records that both hosts have the same state of a document.
    pub(crate) fn mark_equal(&mut self, key: &Key, now: Duration) {
        self.mark_delivered(key);
        self.mark_received(key, now);
    }

    /// Records that one of the hosts no longer has a document.
    pub(crate) fn forget(&mut self, key: &Key, now: Duration) {
        self.mark_equal(key, now);
        self.unstored.remove(key);
    }

    /// Records that both hosts have deleted a document. The key stays deferred, because a re-created document of that
    /// name can be waiting.
    pub(super) fn mark_deleted(&mut self, key: &Key, now: Duration) {
        self.probes.end_interruption(key);
        let deferred = self.deferred.remove_entry(key);
        self.forget(key, now);
        self.deferred.extend(deferred);
    }

    /// Records that this host has dropped its copy of a document. The peer can have a re-created document of that name.
    pub(super) fn mark_dropped(&mut self, key: &Key) {
        self.mark_delivered(key);
        self.unstored.remove(key);
    }

    /// Records that the hosts do not exchange a document, or only in one direction.
    pub(super) fn mark_rejected(&mut self, key: &Key, now: Duration) {
        self.mark_received(key, now);
        if self.unstored.remove(key) {
            self.lag_of(*key, now);
        }
        if let Some(lag) = self.unacked.get_mut(key) {
            lag.is_rejected = true;
        }
    }

    /// Records that the exchange of a document has failed. The hosts retry later.
    pub(super) fn mark_failed(&mut self, key: &Key, now: Duration) {
        let is_missing = self.missing.contains(key) || self.failed.get(key) == Some(&true);
        self.mark_rejected(key, now);
        self.failed.insert(*key, is_missing);
    }

    /// Records a change to a tombstone. `flush` is `None` if no link has sent it.
    pub(crate) fn tombstone_changed(&mut self, key: Key, flush: Option<u64>, now: Duration) {
        if !self.is_final {
            self.tombstones.stored.remove(&key);
            self.tombstones.unstored.entry(key).or_insert((now, None)).1 = flush;
        }
    }

    /// Records a change to a tombstone that is not sent to this peer.
    pub(super) fn tombstone_withheld(&mut self, key: &Key) {
        if !self.is_final {
            self.tombstones.stored.remove(key);
            self.tombstones.is_withheld = true;
        }
    }

    /// Records that the peer has an unchanged tombstone in memory, or is about to receive it.
    pub(super) fn tombstone_sent(&mut self, key: Key, flush: u64, now: Duration) {
        if !self.has_tombstone(&key) {
            self.tombstones.unstored.entry(key).or_insert((now, None)).1.get_or_insert(flush);
        }
    }

    /// Records that the peer has all tombstones outside the backlog once it reaches this flush number.
    pub(super) fn tombstones_compared(&mut self, flush: u64) {
        self.tombstones.others.get_or_insert(flush);
    }

    /// Returns the tombstones in the backlog that this link has not sent.
    pub(super) fn unsent(&self) -> Vec<Key> {
        let unsent = self.tombstones.unstored.iter().filter(|(_, (_, flush))| flush.is_none());
        unsent.map(|(key, _)| *key).collect()
    }

    /// Records that the peer keeps no tombstones.
    pub(super) fn disable_tombstones(&mut self) {
        self.tombstones = TombstoneLag::default();
    }

    /// Records that the peer has stored the tombstones up to this flush number.
    pub(super) fn record_flush(&mut self, number: u64) {
        let lag = &mut self.tombstones;
        if number > lag.flushed {
            lag.flushed = number;
            let gets_all = lag.others.is_some() && !lag.is_withheld;
            lag.unstored.retain(|key, (_, flush)| {
                let is_stored = flush.is_some_and(|flush| flush <= number);
                if is_stored && !gets_all {
                    lag.stored.insert(*key);
                }
                !is_stored
            });
        }
    }

    /// Returns the tombstones that are individually known to be in the peer's store.
    pub(super) fn stored_tombstones(&mut self) -> &mut BTreeSet<Key> {
        &mut self.tombstones.stored
    }

    /// Ignores all later changes. A host that shuts down hands over only its current data.
    pub(crate) fn finish(&mut self) {
        self.is_final = true;
    }

    /// Returns the missing documents if none has arrived for a long time.
    pub(super) fn overdue(&self, now: Duration) -> Option<&BTreeSet<Key>> {
        let is_overdue =
            self.is_compared() && !self.missing.is_empty() && now >= self.last_progress + STALL_TIMEOUT;
        is_overdue.then_some(&self.missing)
    }

    /// Gives up the [overdue](Self::overdue) documents, and returns them.
    pub(super) fn take_overdue(&mut self, now: Duration) -> Option<BTreeSet<Key>> {
        self.overdue(now)?;
        Some(std::mem::take(&mut self.missing))
    }

    /// Returns whether all differences from the start of the link are known.
    pub(crate) fn is_compared(&self) -> bool {
        self.fences == Some(0)
    }

    /// Returns whether either side can still lack data from before the link.
    #[cfg(feature = "quic")]
    pub(crate) fn is_catching_up(&self) -> bool {
        !self.is_compared() || !self.missing.is_empty() || self.unacked.values().any(|lag| lag.is_old)
    }

    /// Returns the number of documents that the comparison found, and that have not arrived yet.
    pub(crate) fn missing(&self) -> usize {
        self.missing.len()
    }

    /// Returns whether this host entirely lacks one of the missing documents.
    pub(crate) fn lacks_new(&self) -> bool {
        !self.new.is_disjoint(&self.missing)
    }

    /// Returns whether documents are missing, or new ones were before the running comparison.
    pub(crate) fn is_receiving(&self) -> bool {
        !self.missing.is_empty() || !self.earlier_new.is_empty()
    }

    /// Returns a document of the peer that this host lacked entirely, and that the peer has not delivered yet.
    pub(crate) fn first_new(&self) -> Option<Key> {
        self.new.first().or(self.earlier_new.first()).copied()
    }

    /// Records that a new document has arrived. If another peer delivered it, this peer can still have more of it.
    pub(crate) fn new_arrived(&mut self, key: &Key) {
        self.new.remove(key);
        self.earlier_new.remove(key);
    }

    pub(super) fn is_new(&self, key: &Key) -> bool {
        self.new.contains(key)
    }

    pub(crate) fn started_at(&self) -> Option<Duration> {
        self.started_at
    }

    pub(crate) fn last_progress(&self) -> Duration {
        self.last_progress
    }

    pub(crate) fn missing_keys(&self) -> impl Iterator<Item = Key> {
        self.missing.iter().copied()
    }

    /// Returns the number of missing documents plus the number that have arrived.
    pub(crate) fn expected(&self) -> usize {
        self.missing.len() + self.arrived
    }

    /// Returns whether this is one of the [missing](Self::missing) documents.
    pub(crate) fn is_missing(&self, key: &Key) -> bool {
        self.missing.contains(key)
    }

    /// Returns whether a document is missing, or was when its exchange failed.
    pub(crate) fn is_expected(&self, key: &Key) -> bool {
        self.is_missing(key) || self.is_failed(key)
    }

    /// Returns whether a document was missing when its exchange failed.
    pub(crate) fn is_failed(&self, key: &Key) -> bool {
        self.failed.get(key) == Some(&true)
    }

    /// Returns whether a document is missing because its exchange failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.failed_keys().next().is_some()
    }

    pub(crate) fn failed_keys(&self) -> impl Iterator<Item = Key> {
        self.failed.iter().filter(|(_, was_missing)| **was_missing).map(|(key, _)| *key)
    }

    /// Returns whether the peer had a document that this host did not have at all.
    pub(crate) fn found_new(&self) -> bool {
        self.found_new
    }

    /// Returns whether the peer has delivered its documents on this link, and a later comparison has found no more so far.
    pub(crate) fn is_recheck(&self) -> bool {
        self.is_recheck
    }

    /// Returns whether the peer has all documents that it accepts, and has stored the tombstones.
    pub(crate) fn is_delivered(&self) -> bool {
        self.is_compared() && self.awaited().next().is_none() && !self.needs_flush()
    }

    /// Returns the documents that the peer lacks and accepts.
    pub(super) fn awaited(&self) -> impl Iterator<Item = Key> {
        self.unacked.iter().filter(|(_, lag)| !lag.is_rejected).map(|(key, _)| *key)
    }

    /// Returns whether the peer may have a tombstone in memory only.
    pub(super) fn needs_flush(&self) -> bool {
        let lag = &self.tombstones;
        !lag.unstored.is_empty() || lag.others.is_some_and(|others| others > lag.flushed)
    }

    /// Returns whether the peer has stored a document, provided that it accepts the document.
    pub(crate) fn has_document(&self, key: &Key) -> bool {
        self.is_compared() && !self.lacks(key) && !self.unstored.contains(key)
    }

    /// Returns whether the peer has stored the tombstone of a document.
    pub(crate) fn has_tombstone(&self, key: &Key) -> bool {
        let lag = &self.tombstones;
        let has_others = !lag.is_withheld && lag.others.is_some_and(|others| others <= lag.flushed);
        !lag.unstored.contains_key(key) && (has_others || lag.stored.contains(key))
    }

    /// Returns whether the peer is known to lack data of a document.
    pub(crate) fn lacks(&self, key: &Key) -> bool {
        self.unacked.contains_key(key) || self.earlier_unacked.contains_key(key)
    }

    /// Returns the documents that the peer may have in memory only.
    pub(crate) fn unstored(&self) -> &BTreeSet<Key> {
        &self.unstored
    }

    pub(crate) fn total(&self, now: Duration) -> TotalLag {
        let lags = || self.unacked.values().chain(self.earlier_unacked.values());
        // A document in the stored lag may have changed again, so the number of documents is a lower bound.
        let stored_age = self.stored_lag.age.map(|age| age.saturating_add(now));
        let tombstones = &self.tombstones.unstored;
        let documents = lags().count() + tombstones.keys().filter(|key| !self.lacks(key)).count();
        let updates = lags().map(|lag| lag.updates).chain([tombstones.len() as u64]);
        let oldest = lags().map(|lag| lag.since).chain(tombstones.values().map(|(since, _)| *since)).min();
        TotalLag {
            documents: documents.max(self.stored_lag.documents),
            updates: updates.fold(self.stored_lag.updates, u64::saturating_add),
            age: oldest.map(|since| now.saturating_sub(since)).max(stored_age),
        }
    }

    fn lag_of(&mut self, key: Key, now: Duration) -> &mut Lag {
        let is_rejected = self.failed.contains_key(&key);
        let new = self.earlier_unacked.remove(&key).unwrap_or(Lag {
            since: now,
            updates: 1,
            is_rejected,
            is_old: false,
        });
        self.unacked.entry(key).or_insert(new)
    }

    /// Records that the peer has all local data of a document.
    pub(super) fn mark_delivered(&mut self, key: &Key) {
        self.unacked.remove(key);
        self.earlier_unacked.remove(key);
    }

    fn mark_received(&mut self, key: &Key, now: Duration) {
        self.failed.remove(key);
        self.deferred.remove(key);
        self.new_arrived(key);
        self.probes.mark_received(key);
        if self.missing.remove(key) {
            self.arrived += 1;
            self.last_progress = now;
        }
    }
}
