//! All tombstones of a host, and the decisions that follow from them.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeInclusive};
use std::time::Duration;

use siphasher::sip::SipHasher24;

use super::digest::{Digest, Key};
use super::tombstone::Tombstone;
use crate::proto::error::{FrameError, PeerError};
use crate::proto::machine::Lineage;
use crate::proto::wire::{Reader, Writer};

/// The key under which a store keeps the facts that belong to no document.
pub(crate) const HEAD: Key = [0; 16];
/// The largest number of members that a host lists.
pub(super) const MAX_MEMBERS: usize = 4_096;
/// The number of tombstones that one step of a purge reads.
const PURGE_STEP: usize = 4_096;

/// Returns the key of a document's tombstone in a comparison, or the reverse.
pub(super) fn twin(mut key: Key) -> Key {
    key[15] ^= 1;
    key
}

/// Names the deletions of one document name that a host knew at some time.
///
/// Put it beside a [`Token`](crate::proto::Token): the updates of a deleted document never arrive.
/// `Host::deletion_mark` returns one, and `Host::compare_deletions` reads it on any host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeletionMark {
    latest: u64,
    /// 0 if it is not known.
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
    /// Whether the store of the host keeps tombstones. Otherwise the host acts like one of version 0.1.1.
    is_enabled: bool,
    /// The least lifetime of a tombstone.
    keep_ms: u64,
    /// Encoded, by the [`twin`] of the document's key.
    records: BTreeMap<Key, Box<[u8]>>,
    /// The deadlines, each with the key of its document.
    deadlines: BTreeSet<(u64, Key)>,
    /// The members that have announced that they can delete.
    members: BTreeSet<String>,
    /// The latest stamp of a purged tombstone. A peer that still has one must not bury a newer document with it.
    purged: u64,
    /// The last time with a link to a member that keeps tombstones, or 0.
    contact_ms: u64,
}

/// The times by which two hosts notice a store that has missed purged tombstones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Horizon {
    /// The latest stamp of a tombstone that the host or one of its peers has purged.
    pub(super) purged: u64,
    /// The time of its last link, if that is longer ago than the lifetime of a tombstone. Otherwise 0.
    pub(super) lapsed_ms: u64,
}

impl Horizon {
    /// Hosts purge only tombstones that all members have. So only an old copy of a store can fail this check.
    pub(super) fn check(self, theirs: Self) -> Result<(), PeerError> {
        let has_missed = |one: Self, other: Self| one.lapsed_ms > 0 && one.lapsed_ms < other.purged;
        let is_ours = has_missed(self, theirs);
        if is_ours || has_missed(theirs, self) { Err(PeerError::OutdatedStore { is_ours }) } else { Ok(()) }
    }
}

/// A change of one tombstone.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) record: Tombstone,
    /// Whether the deletions have changed, and not only the expiry.
    pub(crate) has_deletion: bool,
    /// The latest stamp before the change.
    known: u64,
}

impl Change {
    /// Returns whether the host drops its copy. An empty one stays while a program waits for its content.
    pub(crate) fn buries(&self, copy: &Lineage, has_handles: bool) -> bool {
        self.record.buries(copy, self.known) || copy.is_empty() && !has_handles
    }
}

impl Tombstones {
    /// Continues from the rows of a store.
    pub(crate) fn recover(rows: Vec<(Key, Vec<u8>)>, keep: Duration) -> Result<Self, FrameError> {
        let keep_ms = u64::try_from(keep.as_millis()).unwrap_or(u64::MAX);
        let mut tombstones = Self { is_enabled: true, keep_ms, ..Self::default() };
        for (key, bytes) in rows {
            if key == HEAD {
                let mut from = Reader::new(&bytes);
                (tombstones.purged, tombstones.contact_ms) = (from.number()?, from.number()?);
                tombstones.members = read_members(&mut from)?.into_iter().collect();
            } else {
                tombstones.replace(key, &Tombstone::default(), &Tombstone::decode(&bytes)?);
            }
        }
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
        let known = if old.latest() == 0 { self.purged } else { old.latest() };
        Some(Change { record, has_deletion, known })
    }

    /// Notes members that can delete. Returns whether one of them is new.
    pub(crate) fn add_members(&mut self, names: impl IntoIterator<Item = String>) -> bool {
        let before = self.members.len();
        for name in names {
            if self.members.len() < MAX_MEMBERS {
                self.members.insert(name);
            }
        }
        self.members.len() > before
    }

    /// Notes a link to a member that keeps tombstones. `theirs` is from the start of a link, or the default.
    pub(crate) fn note_contact(&mut self, theirs: Horizon, now_ms: u64) {
        (self.purged, self.contact_ms) = (self.purged.max(theirs.purged.min(now_ms)), now_ms);
    }

    /// Removes the tombstone of a document. Call it only for an [old](Self::old) one that all members have, and only if
    /// this host has no document of the name.
    pub(crate) fn purge(&mut self, key: Key) {
        let old = self.record(&key);
        self.purged = self.purged.max(old.latest());
        self.replace(key, &old, &Tombstone::default());
    }

    /// Reads some tombstones from this position on. Returns the documents of the old ones, and the next position.
    pub(crate) fn old(&self, from: Bound<Key>, now_ms: u64) -> (Vec<Key>, Option<Bound<Key>>) {
        let step = || self.records.range((from, Bound::Unbounded)).take(PURGE_STEP).map(|(key, _)| *key);
        let old = step().map(twin).filter(|key| self.is_old(self.record(key).changed_ms(), now_ms));
        (old.collect(), step().last().map(Bound::Excluded))
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    pub(crate) fn horizon(&self, now_ms: u64) -> Horizon {
        let lapsed_ms = if self.is_old(self.contact_ms, now_ms) { self.contact_ms } else { 0 };
        Horizon { purged: self.purged, lapsed_ms }
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.records.contains_key(&twin(*key))
    }

    /// Returns the tombstone of a document. It is empty if there is none.
    pub(crate) fn record(&self, key: &Key) -> Tombstone {
        let bytes = self.records.get(&twin(*key));
        bytes.map(|bytes| Tombstone::decode(bytes).expect("this host has encoded it")).unwrap_or_default()
    }

    /// Returns the row of a document, or of [`HEAD`], for the store.
    pub(crate) fn row(&self, key: &Key) -> Option<Vec<u8>> {
        if *key != HEAD {
            return self.records.get(&twin(*key)).map(|bytes| bytes.to_vec());
        }
        let mut to = Writer::default();
        to.number(self.purged);
        to.number(self.contact_ms);
        write_members(&self.members(), &mut to);
        Some(to.finish())
    }

    pub(crate) fn members(&self) -> Vec<String> {
        self.members.iter().cloned().collect()
    }

    pub(crate) fn has_member(&self, name: &str) -> bool {
        self.members.contains(name)
    }

    /// Returns the digests of the tombstones in a range of a comparison, sorted.
    pub(crate) fn digests(&self, keys: RangeInclusive<Key>) -> Vec<Digest> {
        self.records.range(keys).map(|(key, bytes)| (*key, SipHasher24::new().hash(bytes))).collect()
    }

    pub(crate) fn is_expired(&self, key: &Key, now_ms: u64) -> bool {
        self.expired(now_ms).next().is_some()
            && self.record(key).deadline().is_some_and(|deadline| deadline <= now_ms)
    }

    /// Returns the documents whose deadline has passed.
    pub(crate) fn expired(&self, now_ms: u64) -> impl Iterator<Item = Key> {
        self.deadlines.range(..=(now_ms, [u8::MAX; 16])).map(|(_, key)| *key)
    }

    pub(crate) fn mark(&self, key: &Key, now_ms: u64) -> DeletionMark {
        DeletionMark { latest: self.record(key).latest(), issued_ms: now_ms }
    }

    /// Returns whether this host knows fewer deletions than a mark, the same, or one of the mark's document.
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
    pub(crate) fn refuses(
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
        time_ms.saturating_add(self.keep_ms) < now_ms
    }

    fn replace(&mut self, key: Key, old: &Tombstone, new: &Tombstone) {
        if let Some(deadline) = old.deadline() {
            self.deadlines.remove(&(deadline, key));
        }
        self.deadlines.extend(new.deadline().map(|deadline| (deadline, key)));
        if *new == Tombstone::default() {
            self.records.remove(&twin(key));
        } else {
            self.records.insert(twin(key), new.encode().into());
        }
    }
}

pub(super) fn write_members(names: &[String], to: &mut Writer) {
    for name in names {
        to.bytes(name.as_bytes());
    }
}

/// Reads names to the end of the input.
pub(super) fn read_members(from: &mut Reader<'_>) -> Result<Vec<String>, FrameError> {
    let mut names = Vec::new();
    while !from.is_empty() {
        let name = from.str()?;
        if name.len() > usize::from(u8::MAX) || names.len() == MAX_MEMBERS {
            return Err(FrameError::Value);
        }
        names.push(name.to_owned());
    }
    Ok(names)
}
