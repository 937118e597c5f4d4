//! All tombstones of a host, and the watermarks that allow purging them.
//!
//! There are three increasing watermarks. Each sync request of a host carries them, and the ack proves that the peer
//! has stored them.
//!
//! | time | meaning | advances |
//! |---|---|---|
//! | *agreed* | At least two clocks have passed it. The host extends no earlier deadline, and gives deletions later timestamps. | before a sync request |
//! | *covered* | The store has all deletions up to it. | to the agreed time that all members have stored |
//! | *purged* | Tombstones up to it can be gone. | to a covered time that all members have stored |
//!
//! A tombstone is purged when all members have stored a purged time at or after its timestamp. So the covered time of
//! an intact store is never before the purged time of another one, and each member can reject a store that has missed a
//! purged tombstone.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeInclusive};
use std::time::Duration;

use siphasher::sip::SipHasher24;

use super::clocks::{Clocks, TOLERANCE_MS};
use super::host_record::{AGREED, HostRecord, MAX_MEMBERS, MemberFlags, read_members, write_members};
use super::tombstone::{NEVER, Tombstone};
use crate::host::proto::digest::Digest;
use crate::proto::error::{FrameError, PeerError};
use crate::proto::machine::named_documents::lineage::Lineage;
use crate::proto::names::Key;
use crate::proto::readiness::status_note::Times;
use crate::proto::time::Now;
use crate::proto::wire::{Reader, Writer};

/// The key of the header record, which has the watermarks and the host record.
pub(crate) const HEADER_KEY: Key = [0; 16];
/// The number of tombstones that one step of a purge reads.
const PURGE_STEP: usize = 4_096;
/// An agreed time this far ahead of all clocks must have come from two wrong ones, and is reset.
const IMPLAUSIBLE_MS: u64 = 3_600_000;

/// Maps a document's key to the key of its tombstone in a comparison, and back. Both keys fall into the same range.
pub(crate) fn paired_key(mut key: Key) -> Key {
    key[15] ^= 1;
    key
}

/// Names the deletions of one document name that a host knew at some time.
///
/// Pass it together with a [`Token`](crate::proto::Token), because the updates of a deleted document never arrive.
/// `Host::deletion_mark` returns one, and `Host::compare_deletions` reads it on any host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeletionMark {
    latest: u64,
    /// The time at which the host issued the mark, or 0 if unknown.
    issued_ms: u64,
}

impl DeletionMark {
    /// Reads the result of [`to_bytes`](Self::to_bytes). All bytes are a valid mark.
    #[must_use]
    pub fn from_bytes(bytes: [u8; 12]) -> Self {
        let number = |bytes: &[u8]| bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
        Self { latest: number(&bytes[..6]), issued_ms: number(&bytes[6..]) }
    }

    /// Returns the mark as bytes. They include the time at which the host made it.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 12] {
        let mut bytes = [0; 12];
        bytes[..6].copy_from_slice(&self.latest.to_be_bytes()[2..]);
        bytes[6..].copy_from_slice(&self.issued_ms.to_be_bytes()[2..]);
        bytes
    }

    /// Returns whether the host knew that a document of this name was deleted.
    #[must_use]
    pub fn has_deletion(self) -> bool {
        self.latest > 0
    }
}

/// The tombstones of a host.
#[derive(Debug, Default)]
pub(crate) struct Tombstones {
    /// Whether the store of the host keeps tombstones. Otherwise the host announces none, and no member deletes.
    is_enabled: bool,
    /// The minimum lifetime of a tombstone.
    retention_ms: u64,
    /// The encoded tombstones, by the [`paired_key`] of their documents.
    records: BTreeMap<Key, Box<[u8]>>,
    /// The deadlines, each with the key of its document.
    deadlines: BTreeSet<(u64, Key)>,
    /// The time of the last [`take_expired`](Self::take_expired), and the documents whose deadline has crossed it since.
    reported_ms: Option<u64>,
    unreported: BTreeSet<Key>,

    clocks: Clocks,
    /// Whether the peers' clocks can outvote the local one for a new deadline. After the machine was suspended, the
    /// recorded clocks are behind.
    trusts_clocks: bool,
    times: Times,
    /// Whether the store had no covered time at startup. It then inherits the earliest one of its sources.
    inherits_age: bool,
    /// Shares the row at [`HEADER_KEY`] with `times`, so one lock guards both.
    host_record: HostRecord,
    /// Whether the store has a header record.
    has_header: bool,
    /// Whether the stored header lacks a change of `times`.
    are_times_changed: bool,
}

/// The times by which two hosts notice a store that has missed purged tombstones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Horizon {
    pub(crate) purged: u64,
    /// 0 if the sender's store has had no link.
    pub(crate) covered_ms: u64,
}

impl Horizon {
    /// Hosts purge only tombstones that all members have. So only an old copy of a store can fail this check.
    pub(crate) fn check(self, theirs: Self) -> Result<(), PeerError> {
        let is_ours = self.has_missed(theirs);
        if is_ours || theirs.has_missed(self) { Err(PeerError::OutdatedStore { is_ours }) } else { Ok(()) }
    }

    /// Returns whether this store can lack a tombstone that the other one has purged.
    fn has_missed(self, other: Self) -> bool {
        self.covered_ms > 0 && self.covered_ms < other.purged
    }
}

/// The permission to purge, obtained when all members have acknowledged a sync.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PurgePermit {
    /// The times that all members have stored.
    stored: Times,
    time_ms: u64,
}

/// A change of one tombstone.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) record: Tombstone,
    /// Whether the deletions have changed, and not only the expiry.
    pub(crate) has_deletion: bool,
    /// The latest deletion timestamp before the change.
    known: u64,
}

impl Change {
    /// Returns whether the host drops its copy. An empty one stays while a program waits for its content.
    pub(crate) fn buries(&self, copy: &Lineage, has_handles: bool) -> bool {
        self.record.buries(copy, self.known) || copy.is_empty() && !has_handles
    }
}

impl Tombstones {
    /// Rebuilds the table from the rows of a store.
    pub(crate) fn recover(rows: Vec<(Key, Vec<u8>)>, retention: Duration) -> Result<Self, FrameError> {
        let retention_ms = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
        let mut tombstones = Self { is_enabled: true, retention_ms, ..Self::default() };
        for (key, bytes) in rows {
            if key == HEADER_KEY {
                tombstones.read_header(&bytes)?;
            } else {
                tombstones.replace(key, &Tombstone::default(), &Tombstone::decode(&bytes)?);
            }
        }
        tombstones.inherits_age = tombstones.times.covered_ms == 0;
        Ok(tombstones)
    }

    /// Edits the tombstone of a document. Returns `None` if it is the same afterwards.
    pub(crate) fn update(&mut self, key: Key, edit: impl FnOnce(&mut Tombstone)) -> Option<Change> {
        let old = self.record(&key);
        let mut record = old.clone();
        edit(&mut record);
        if record == old {
            return None;
        }
        self.replace(key, &old, &record);
        let has_deletion = record.deletions_hash() != old.deletions_hash();
        // The host has known the deletions that it has purged.
        let known = old.latest().max(record.latest_until(self.times.purged_ms));
        Some(Change { record, has_deletion, known })
    }

    /// Returns whether the store must write the [header](HEADER_KEY). A host that has never had named documents writes
    /// none.
    pub(crate) fn take_header_change(&mut self, has_documents: bool) -> bool {
        let is_changed = self.are_times_changed || self.host_record.is_changed();
        let is_due = self.is_enabled && is_changed && (self.has_header || self.len() > 0 || has_documents);
        if is_due {
            self.has_header = true;
            self.are_times_changed = false;
            self.host_record.mark_saved();
        }
        is_due
    }

    pub(crate) fn host_record_mut(&mut self) -> &mut HostRecord {
        &mut self.host_record
    }

    /// Checks and records a peer's horizon. Returns this host's new horizon if its store has inherited the age of the
    /// peer's.
    pub(crate) fn record_horizon(
        &mut self,
        peer: &str,
        theirs: Horizon,
    ) -> Result<Option<Horizon>, PeerError> {
        self.horizon().check(theirs)?;
        self.host_record.add_member(peer, MemberFlags::DELETES);
        let mut times = self.times;
        if self.inherits_age && theirs.covered_ms > 0 {
            // The documents of this peer can arrive, so this store is as old as that one.
            let is_older = times.covered_ms == 0 || theirs.covered_ms < times.covered_ms;
            if is_older {
                times.covered_ms = theirs.covered_ms;
            }
        }
        times.purged_ms = times.purged_ms.max(theirs.purged);
        let has_aged = times.covered_ms != self.times.covered_ms;
        self.set_times(times);
        Ok(has_aged.then(|| self.horizon()))
    }

    /// Adopts the watermarks of a peer's sync request. The peer has sent all its tombstones before the request.
    pub(crate) fn adopt(&mut self, theirs: Times) {
        let Times { agreed_ms, covered_ms, purged_ms } = self.times;
        self.set_times(Times {
            agreed_ms: agreed_ms.max(theirs.agreed_ms),
            covered_ms: covered_ms.max(theirs.covered_ms),
            purged_ms: purged_ms.max(theirs.purged_ms),
        });
    }

    /// Advances the covered time to now, assuming that the store has all deletions so far.
    pub(crate) fn record_contact(&mut self, now: Now) {
        self.adopt(Times { covered_ms: self.earliest_now(now), ..Times::default() });
    }

    /// Records the current clocks of linked members, and drops the clocks of names that fail `is_member`.
    pub(crate) fn record_clocks<'a>(
        &mut self,
        linked: impl Iterator<Item = (&'a String, i64)>,
        is_member: impl Fn(&str) -> bool,
        is_server: bool,
        now: Now,
    ) {
        self.trusts_clocks = false;
        for (name, clock) in linked {
            self.clocks.record(name, clock);
            self.trusts_clocks = is_server;
        }
        self.clocks.retain(is_member);
        let latest = self.clocks.latest(now);
        if !self.clocks.is_empty() && self.times.agreed_ms > latest.saturating_add(IMPLAUSIBLE_MS) {
            self.set_times(Times { agreed_ms: latest, ..self.times });
        }
    }

    /// Gives a store its first covered time before a backup. A copy without one would be mistaken for a new store,
    /// however old it is.
    pub(crate) fn ensure_covered_time(&mut self, now: Now) {
        if self.times.covered_ms == 0 {
            // The members have not sent acks, so a recent deletion can be missing.
            let covered_ms =
                self.earliest_now(now).saturating_sub(self.retention_ms / 2).max(self.times.purged_ms).max(1);
            self.adopt(Times { covered_ms, ..Times::default() });
        }
    }

    /// Gives a store its first covered time once its host is complete, so that each backup has one.
    pub(crate) fn start_coverage(&mut self, now: Now) {
        self.ensure_covered_time(now);
        self.inherits_age = false;
    }

    /// Advances the agreed time by the linked clocks. Returns the watermarks for a sync request, and the time to
    /// compare deadlines with. Without another clock, that is the local time, and it is not sent to peers.
    pub(crate) fn agree_on_time(&mut self, linked: &Clocks, is_complete: bool, now: Now) -> (Times, u64) {
        let time_ms = linked.lower_median(now).max(self.times.agreed_ms);
        if !linked.is_empty() {
            self.adopt(Times { agreed_ms: time_ms, ..Times::default() });
        }
        // A possibly incomplete host can lack the deletions that its sources have covered.
        let times = if is_complete {
            self.times
        } else {
            Times { agreed_ms: self.times.agreed_ms, ..Times::default() }
        };
        (times, time_ms)
    }

    /// Advances the covered time and permits a purge. Call this after all members have stored these times.
    pub(crate) fn begin_purge(&mut self, stored: Times, time_ms: u64, is_alone: bool) -> PurgePermit {
        if !is_alone || self.times.covered_ms > 0 {
            self.adopt(Times { covered_ms: time_ms, ..Times::default() });
        }
        let all = Times { agreed_ms: time_ms, covered_ms: time_ms, purged_ms: time_ms };
        PurgePermit { stored: if is_alone { all } else { stored }, time_ms }
    }

    /// Removes a [purge candidate](Self::purge_candidates), or advances the purged time so that the next purge can.
    /// Returns whether the tombstone is gone. Call this only if the host has no document of the name, not even in its
    /// store.
    pub(crate) fn purge(&mut self, key: Key, purge: PurgePermit) -> bool {
        let old = self.record(&key);
        if old.latest() <= purge.stored.covered_ms {
            self.adopt(Times { purged_ms: old.latest(), ..Times::default() });
        }
        let is_known = old.latest() <= purge.stored.purged_ms;
        if is_known {
            self.replace(key, &old, &Tombstone::default());
        }
        is_known
    }

    /// Scans one batch of tombstones. Returns the document keys of those past their retention, and the start of the
    /// next batch.
    pub(crate) fn purge_candidates(
        &self,
        from: Bound<Key>,
        purge: PurgePermit,
    ) -> (Vec<Key>, Option<Bound<Key>>) {
        let step = || self.records.range((from, Bound::Unbounded)).take(PURGE_STEP).map(|(key, _)| *key);
        let old =
            step().map(paired_key).filter(|key| self.is_old(self.record(key).changed_ms(), purge.time_ms));
        (old.collect(), step().last().map(Bound::Excluded))
    }

    /// Sets or clears the deadline of a document. Returns `None` if this host has agreed that the old one has passed,
    /// because another host can then delete the document. Also rejects a new deadline while the [clock is
    /// behind](Self::is_behind).
    pub(crate) fn expire(&mut self, key: Key, after: Option<Duration>, now: Now) -> Option<Change> {
        let deadline = self.new_deadline(&key, after, now)?;
        let now_ms = self.next_timestamp(now);
        self.update(key, |record| record.expire(deadline, now_ms))
    }

    /// Returns the deadline for a TTL, unless [`expire`](Self::expire) would reject it.
    pub(crate) fn new_deadline(&self, key: &Key, after: Option<Duration>, now: Now) -> Option<u64> {
        if self.is_due(key, self.times.agreed_ms) || after.is_some() && self.is_behind(now) {
            return None;
        }
        let after_ms = after.and_then(|after| u64::try_from(after.as_millis()).ok());
        Some(after_ms.map_or(NEVER, |after_ms| self.next_timestamp(now).saturating_add(after_ms)))
    }

    /// Returns whether the only known clock is before the agreed time. A deadline computed from that clock could
    /// already have passed.
    pub(crate) fn is_behind(&self, now: Now) -> bool {
        self.clocks.is_empty() && now.wall_ms.saturating_add(TOLERANCE_MS) < self.times.agreed_ms
    }

    /// Returns the time for a new deletion or deadline. It is not in the past, and after all covered times.
    pub(crate) fn next_timestamp(&self, now: Now) -> u64 {
        let local = if self.trusts_clocks { 0 } else { now.wall_ms };
        self.clocks.upper_median(now).max(local).max(self.times.agreed_ms.saturating_add(1))
    }

    /// Returns a lower bound of the cluster time. The host hides documents that have expired by then.
    pub(crate) fn earliest_now(&self, now: Now) -> u64 {
        self.clocks.lower_median(now).max(self.times.agreed_ms)
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Returns whether [`adopt`](Self::adopt) would change nothing.
    pub(crate) fn has_times(&self, theirs: Times) -> bool {
        let Times { agreed_ms, covered_ms, purged_ms } = self.times;
        theirs.agreed_ms <= agreed_ms && theirs.covered_ms <= covered_ms && theirs.purged_ms <= purged_ms
    }

    pub(crate) fn host_record(&self) -> &HostRecord {
        &self.host_record
    }

    pub(crate) fn retention(&self) -> Duration {
        Duration::from_millis(self.retention_ms)
    }

    pub(crate) fn purged_ms(&self) -> u64 {
        self.times.purged_ms
    }

    pub(crate) fn horizon(&self) -> Horizon {
        Horizon { purged: self.times.purged_ms, covered_ms: self.times.covered_ms }
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.records.contains_key(&paired_key(*key))
    }

    /// Returns the tombstone of a document. It is empty if there is none.
    pub(crate) fn record(&self, key: &Key) -> Tombstone {
        let bytes = self.records.get(&paired_key(*key));
        bytes.map(|bytes| Tombstone::decode(bytes).expect("this host has encoded it")).unwrap_or_default()
    }

    /// Returns the row of a document, or of [`HEADER_KEY`], for the store.
    pub(crate) fn row(&self, key: &Key) -> Option<Vec<u8>> {
        if *key != HEADER_KEY {
            return self.records.get(&paired_key(*key)).map(|bytes| bytes.to_vec());
        }
        let mut writer = Writer::default();
        writer.number(self.times.purged_ms);
        writer.number(self.times.covered_ms);
        let mut entries = vec![format!("{AGREED}{}", self.times.agreed_ms)];
        entries.extend(self.host_record.stored_entries());
        entries.truncate(MAX_MEMBERS);
        write_members(&entries, &mut writer);
        Some(writer.finish())
    }

    /// Returns the digests of the tombstones in a range of a comparison, sorted.
    pub(crate) fn digests(&self, keys: RangeInclusive<Key>) -> Vec<Digest> {
        self.records.range(keys).map(|(key, bytes)| (*key, SipHasher24::new().hash(bytes))).collect()
    }

    /// Returns whether the deadline of a document has passed at this time.
    pub(crate) fn is_due(&self, key: &Key, time_ms: u64) -> bool {
        self.due(time_ms).next().is_some()
            && self.record(key).deadline().is_some_and(|deadline| deadline <= time_ms)
    }

    /// Returns the deadlines that have passed at this time, each with the key of its document.
    pub(crate) fn due(&self, time_ms: u64) -> impl Iterator<Item = (u64, Key)> {
        self.deadlines.range(..=(time_ms, [u8::MAX; 16])).copied()
    }

    /// Returns the documents that may have expired or come back since the last call, and whether each is expired now.
    #[cfg(any(test, feature = "quic"))]
    pub(crate) fn take_expired(&mut self, time_ms: u64) -> Vec<(Key, bool)> {
        let last_ms = self.reported_ms.replace(time_ms);
        let mut keys = std::mem::take(&mut self.unreported);
        // A clock can step back.
        let from = last_ms
            .map_or(Bound::Unbounded, |last_ms| Bound::Excluded((last_ms.min(time_ms), [u8::MAX; 16])));
        let to = Bound::Included((time_ms.max(last_ms.unwrap_or(0)), [u8::MAX; 16]));
        keys.extend(self.deadlines.range((from, to)).map(|(_, key)| *key));
        keys.into_iter().map(|key| (key, self.is_due(&key, time_ms))).collect()
    }

    pub(crate) fn mark(&self, key: &Key, now_ms: u64) -> DeletionMark {
        DeletionMark { latest: self.record(key).latest(), issued_ms: now_ms }
    }

    /// Compares this host's deletions with a mark. `Less` means that the host lacks a deletion, and `Greater` that the
    /// mark's document was deleted or the mark is stale.
    pub(crate) fn compare(&self, key: &Key, mark: DeletionMark, now_ms: u64) -> Ordering {
        if self.is_stale(mark, now_ms) {
            return Ordering::Greater;
        }
        match self.record(key).compare(mark.latest) {
            // This host may have purged the tombstone first.
            Ordering::Less if self.is_old(mark.latest, now_ms) => Ordering::Equal,
            order => order,
        }
    }

    /// Returns whether a replica that gets no tombstones has a deleted copy. `mark` is from its last link. `present` is
    /// the lineage of this host's copy.
    pub(crate) fn is_deleted_copy(
        &self,
        key: &Key,
        (copy, mark): (&Lineage, DeletionMark),
        present: &Lineage,
        now_ms: u64,
    ) -> bool {
        let record = self.record(key);
        let is_suspect = record.buries(copy, mark.latest) || !copy.is_empty() && self.is_stale(mark, now_ms);
        record.lists_a_writer(copy) || is_suspect && !copy.shares_a_writer(present)
    }

    /// Returns whether a deletion after this mark may be purged already.
    pub(crate) fn is_stale(&self, mark: DeletionMark, now_ms: u64) -> bool {
        mark.issued_ms > 0 && self.is_old(mark.issued_ms, now_ms)
    }

    fn is_old(&self, time_ms: u64, now_ms: u64) -> bool {
        time_ms.saturating_add(self.retention_ms) < now_ms
    }

    fn set_times(&mut self, times: Times) {
        self.are_times_changed |= std::mem::replace(&mut self.times, times) != times;
    }

    fn read_header(&mut self, bytes: &[u8]) -> Result<(), FrameError> {
        let mut reader = Reader::new(bytes);
        self.times.purged_ms = reader.number()?;
        self.times.covered_ms = reader.number()?;
        let entries = read_members(&mut reader)?;
        let agreed = entries.iter().filter_map(|entry| entry.strip_prefix(AGREED)?.parse().ok());
        self.times.agreed_ms = agreed.max().unwrap_or(0);
        self.host_record.restore(entries);
        self.has_header = true;
        Ok(())
    }

    fn replace(&mut self, key: Key, old: &Tombstone, new: &Tombstone) {
        let was_due = |record: &Tombstone| record.deadline().is_some_and(|at| Some(at) <= self.reported_ms);
        if was_due(old) != was_due(new) {
            self.unreported.insert(key);
        }
        if let Some(deadline) = old.deadline() {
            self.deadlines.remove(&(deadline, key));
        }
        if let Some(deadline) = new.deadline() {
            self.deadlines.insert((deadline, key));
        }
        if *new == Tombstone::default() {
            self.records.remove(&paired_key(key));
        } else {
            self.records.insert(paired_key(key), new.encode().into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::proto::deletion::host_record::FLAGS;

    #[test]
    fn each_expiry_is_reported_once_and_again_if_it_is_undone() {
        let mut table = Tombstones::default();
        for number in 1..=3 {
            table.update([number; 16], |record| record.expire(u64::from(number) * 10, 1));
        }
        assert_eq!(table.take_expired(20), [([1; 16], true), ([2; 16], true)]);
        assert_eq!(table.take_expired(20), []);
        table.update([1; 16], |record| record.expire(99, 2));
        assert_eq!(table.take_expired(30), [([1; 16], false), ([3; 16], true)]);
        assert_eq!(table.take_expired(20), [([3; 16], false)]);
    }

    #[test]
    fn a_member_with_a_mark_as_its_name_cannot_set_the_agreed_time() {
        let mut table = Tombstones::default();
        table.host_record.add_members([format!("{FLAGS}A{AGREED}99"), format!("{FLAGS}Aoslo")]);
        let again =
            Tombstones::recover(vec![(HEADER_KEY, table.row(&HEADER_KEY).unwrap())], Duration::ZERO).unwrap();
        assert_eq!((again.times.agreed_ms, again.host_record.members()), (0, vec!["oslo".to_owned()]));
    }
}
