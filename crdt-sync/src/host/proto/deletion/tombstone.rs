//! The record of the deletions and the expiry of one name.
//!
//! A deletion *buries* the writers of the document's version vector. A copy with an update of a buried writer is dropped
//! whole. The next document of the name has new writers, because the right to write ends with its copy (I7).
//!
//! A deletion has a timestamp, and references the latest deletion timestamp that its host knew. So hosts can
//! distinguish a later deletion from a concurrent one. The size of a record is limited. If it cannot list all buried
//! writers, its *floor* rises instead: a copy is then dropped unless its host knew a deletion at or after the floor.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use siphasher::sip::SipHasher24;

use crate::proto::error::FrameError;
use crate::proto::machine::named_documents::lineage::Lineage;
use crate::proto::wire::{Reader, Writer};

/// The largest number of deletions in a record, and of concurrent deadlines.
const MAX_DELETIONS: usize = 16;
/// The largest number of writers in one deletion.
const MAX_WRITERS: usize = 256;
/// The greatest time, in milliseconds since 1970. As a deadline, it means never.
pub(crate) const NEVER: u64 = (1 << 48) - 1;
/// Deadlines from this time on, such as [`NEVER`], are keyed by this offset plus the time of their write.
const FAR_FUTURE: u64 = 1 << 47;
/// The deadline of a creation is keyed by its time in these units. That key is below [`CREATION_KEYS_END`], which lies in
/// 2004, so no release has used it for another deadline.
const CREATION_KEY_MS: u64 = 4;
const CREATION_KEYS_END: u64 = 1 << 40;
/// The key of a creation without a deadline, which wins against all others.
const PERMANENT_KEY: u64 = 1;

/// The deletions and the expiry of one name. Two records merge in any order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tombstone {
    floor: u64,
    /// By timestamp, in Unix milliseconds. Each is greater than all timestamps that the deleting host knew.
    deletions: BTreeMap<u64, Deletion>,
    expiry: Option<Expiry>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Deletion {
    /// The latest deletion timestamp that the deleting host knew, or 0.
    after: u64,
    writers: BTreeSet<u64>,
}

/// The deadline of the document that was created after the deletion with the timestamp `after`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Expiry {
    after: u64,
    /// Deadlines with keys up to this value have been overwritten.
    overwritten: u64,
    /// The concurrent deadlines, of which the latest wins. Each is keyed by its own time, but at least just after
    /// `overwritten`. The deadlines of [creations](Tombstone::expire_creation) have lower keys, and a rule of their own.
    deadlines: BTreeMap<u64, u64>,
}

impl Tombstone {
    /// Adds the deletion of a copy at this time.
    pub(crate) fn delete(&mut self, copy: &Lineage, now_ms: u64) {
        let after = self.latest();
        if copy.is_partial {
            self.floor = next(after);
        }
        let stamp = now_ms.clamp(next(after), NEVER);
        self.deletions.insert(stamp, Deletion { after, writers: copy.writers.clone() });
        self.trim();
    }

    /// Adds the deletion of a document whose writers this host does not know.
    pub(crate) fn delete_unseen(&mut self, now_ms: u64) {
        self.delete(&Lineage { is_partial: true, ..Lineage::default() }, now_ms);
    }

    /// Overwrites all known deadlines. Of the deadlines that this host has not seen, it overwrites only earlier ones,
    /// because the record cannot list them.
    pub(crate) fn expire(&mut self, deadline_ms: u64, now_ms: u64) {
        let overwritten = self.last_expiry();
        let key = if deadline_ms < FAR_FUTURE { deadline_ms } else { FAR_FUTURE + now_ms % FAR_FUTURE };
        let deadlines = BTreeMap::from([(key.clamp(next(overwritten), NEVER), deadline_ms.min(NEVER))]);
        self.expiry = Some(Expiry { after: self.latest(), overwritten, deadlines });
        self.trim();
    }

    /// Adds the deadline of a creation at this time. It is void if the name has a document then: one with another
    /// deadline, or one that is [permanent](Self::void_creation_deadlines).
    pub(crate) fn expire_creation(&mut self, deadline_ms: u64, created_ms: u64) {
        let key = (created_ms / CREATION_KEY_MS).clamp(PERMANENT_KEY + 1, CREATION_KEYS_END - 1);
        self.add_deadline(key, deadline_ms.min(NEVER));
    }

    /// Records that the document has an origin without a deadline, which wins against the deadlines of all creations.
    pub(crate) fn void_creation_deadlines(&mut self) {
        self.add_deadline(PERMANENT_KEY, NEVER);
    }

    fn add_deadline(&mut self, key: u64, deadline_ms: u64) {
        let after = self.latest();
        let expiry = self.expiry.get_or_insert_with(|| Expiry { after, ..Expiry::default() });
        let deadlines = BTreeMap::from([(key, deadline_ms)]);
        expiry.merge(&Expiry { after: expiry.after, overwritten: 0, deadlines });
        self.trim();
    }

    /// Merges the record of a peer. After two concurrent deletions, the deadlines of both next documents count.
    ///
    /// All members have stored the deletions up to `purged_ms`. So if one side lacks such a deletion, it has purged it, and
    /// its deadline and its later deletions belong to later documents.
    pub(crate) fn merge_remote(&mut self, other: &Self, purged_ms: u64) {
        let mut other = other.clone();
        self.follow_purged(&other, purged_ms);
        other.follow_purged(self, purged_ms);
        let ours = self.expiry.clone();
        self.merge(&other);
        for lost in ours.iter().chain(&other.expiry) {
            let is_current = !self.is_deleted_after(lost.after);
            if is_current
                && let Some(kept) = &mut self.expiry
                && lost.after < kept.after
            {
                kept.merge(&Expiry { after: kept.after, ..lost.clone() });
            }
        }
    }

    /// Orders this record's later deletions and its deadline after a deletion that `other` still has, and that this
    /// side has purged.
    fn follow_purged(&mut self, other: &Self, purged_ms: u64) {
        let purged = other.latest_until(purged_ms);
        if purged == 0 || self.deletions.contains_key(&purged) {
            return;
        }
        if self.floor > 0 && self.latest() > purged {
            self.floor = self.floor.max(next(purged));
        }
        let later = self.deletions.range_mut(purged..).map(|(_, deletion)| &mut deletion.after);
        for after in later.chain(self.expiry.as_mut().map(|expiry| &mut expiry.after)) {
            *after = purged.max(*after);
        }
    }

    /// Joins two records. [`merge_remote`](Self::merge_remote) adds the rules for the record of a peer.
    fn merge(&mut self, other: &Self) {
        self.floor = self.floor.max(other.floor);
        for (stamp, theirs) in &other.deletions {
            let ours = self.deletions.entry(*stamp).or_default();
            ours.after = ours.after.max(theirs.after);
            ours.writers.extend(&theirs.writers);
        }
        if let Some(theirs) = &other.expiry {
            self.expiry.get_or_insert_default().merge(theirs);
        }
        self.trim();
    }

    /// Returns whether a copy is deleted. `known` is the latest deletion timestamp that its host knew before.
    pub(crate) fn buries(&self, copy: &Lineage, known: u64) -> bool {
        let may_hide_writers = known < self.floor || copy.is_partial && self.is_deleted_after(known);
        self.lists_a_writer(copy) || !copy.is_empty() && may_hide_writers
    }

    pub(crate) fn lists_a_writer(&self, copy: &Lineage) -> bool {
        self.deletions.values().any(|deletion| !deletion.writers.is_disjoint(&copy.writers))
    }

    /// Returns the latest deletion timestamp, or 0 if the name was never deleted.
    pub(crate) fn latest(&self) -> u64 {
        self.latest_until(NEVER)
    }

    /// Returns the latest deletion timestamp up to this time, or 0.
    pub(super) fn latest_until(&self, time_ms: u64) -> u64 {
        self.deletions.range(..=time_ms).next_back().map_or(0, |(stamp, _)| *stamp)
    }

    #[cfg(feature = "sim")]
    pub(crate) fn stamps(&self) -> impl Iterator<Item = u64> {
        self.deletions.keys().copied()
    }

    /// Compares this record with one whose latest timestamp is `known`. Returns `Greater` if the other record's
    /// document has been deleted since.
    pub(crate) fn compare(&self, known: u64) -> Ordering {
        if self.is_deleted_after(known) {
            Ordering::Greater
        } else if known == 0 || self.deletions.contains_key(&known) {
            Ordering::Equal
        } else {
            Ordering::Less
        }
    }

    pub(crate) fn deadline(&self) -> Option<u64> {
        let deadlines = || self.expiry.iter().flat_map(|expiry| &expiry.deadlines);
        let mut current = deadlines().filter(|entry| !is_of_creation(*entry)).map(|(_, at)| *at).max();
        // As on a single host, a creation succeeds only if the document before it has expired.
        for (key, deadline) in deadlines().filter(|entry| is_of_creation(*entry)) {
            if current.is_none_or(|current| current <= key * CREATION_KEY_MS) {
                current = Some(*deadline);
            }
        }
        current.filter(|deadline| *deadline < NEVER)
    }

    /// Returns the number of creations and the time of the earliest, if only they have set deadlines, and these are not void.
    pub(crate) fn expiring_creations(&self) -> Option<(usize, u64)> {
        let deadlines = &self.expiry.as_ref()?.deadlines;
        let (first, _) = deadlines.first_key_value()?;
        (*first != PERMANENT_KEY && deadlines.iter().all(is_of_creation))
            .then(|| (deadlines.len(), first * CREATION_KEY_MS))
    }

    pub(crate) fn has_expiry(&self) -> bool {
        self.expiry.is_some()
    }

    /// Returns the time of the last change, or the deadline if that is later.
    pub(crate) fn changed_ms(&self) -> u64 {
        let deadlines = self.expiry.iter().flat_map(|expiry| &expiry.deadlines);
        let of_creations = deadlines.filter(|entry| is_of_creation(*entry) && *entry.1 < FAR_FUTURE);
        of_creations.map(|(_, at)| *at).fold(self.latest().max(self.last_expiry() % FAR_FUTURE), u64::max)
    }

    /// Returns a hash of the deletions, or 0 if there are none. The expiry has no effect on it.
    pub(crate) fn deletions_hash(&self) -> u64 {
        if self.deletions.is_empty() {
            return 0;
        }
        let mut writer = Writer::default();
        self.write_deletions(&mut writer);
        SipHasher24::new().hash(&writer.finish()).max(1)
    }

    /// Returns the canonical bytes. `docs/internals/store-format.md` has the layout.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        self.write_deletions(&mut writer);
        if let Some(expiry) = &self.expiry {
            writer.number(expiry.after);
            writer.number(expiry.overwritten);
            writer.count(expiry.deadlines.len());
            for (key, deadline) in &expiry.deadlines {
                writer.number(*key);
                writer.number(*deadline);
            }
        }
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, FrameError> {
        let mut reader = Reader::new(bytes);
        let mut record = Self { floor: read_max(&mut reader, NEVER)?, ..Self::default() };
        for _ in 0..read_max(&mut reader, MAX_DELETIONS as u64)? {
            let stamp = read_max(&mut reader, NEVER)?;
            let after = read_max(&mut reader, NEVER)?;
            let count = read_max(&mut reader, MAX_WRITERS as u64)?;
            let writers = (0..count).map(|_| reader.array().map(u64::from_le_bytes));
            record.deletions.insert(stamp, Deletion { after, writers: writers.collect::<Result<_, _>>()? });
        }
        if !reader.is_empty() {
            let after = read_max(&mut reader, NEVER)?;
            let overwritten = read_max(&mut reader, NEVER)?;
            let count = read_max(&mut reader, MAX_DELETIONS as u64)?;
            let deadlines =
                (0..count).map(|_| Ok((read_max(&mut reader, NEVER)?, read_max(&mut reader, NEVER)?)));
            record.expiry =
                Some(Expiry { after, overwritten, deadlines: deadlines.collect::<Result<_, _>>()? });
        }
        reader.finish()?;
        record.trim();
        Ok(record)
    }

    fn write_deletions(&self, to: &mut Writer) {
        to.number(self.floor);
        to.count(self.deletions.len());
        for (stamp, deletion) in &self.deletions {
            to.number(*stamp);
            to.number(deletion.after);
            to.count(deletion.writers.len());
            for writer in &deletion.writers {
                to.raw(&writer.to_le_bytes());
            }
        }
    }

    /// Returns whether a host that knew this timestamp has deleted the name again.
    fn is_deleted_after(&self, known: u64) -> bool {
        known < self.floor || self.deletions.values().any(|deletion| deletion.after >= known)
    }

    fn last_expiry(&self) -> u64 {
        self.expiry.as_ref().and_then(|expiry| expiry.deadlines.keys().copied().max()).unwrap_or(0)
    }

    /// Enforces the size limits, and drops the expiry of a deleted document.
    fn trim(&mut self) {
        while self.deletions.len() > MAX_DELETIONS
            && let Some((_, oldest)) = self.deletions.pop_first()
        {
            self.floor = self.floor.max(next(oldest.after));
        }
        for deletion in self.deletions.values_mut() {
            if let Some(first_dropped) = deletion.writers.iter().nth(MAX_WRITERS).copied() {
                deletion.writers.retain(|writer| *writer < first_dropped);
                self.floor = self.floor.max(next(deletion.after));
            }
        }
        if self.expiry.as_ref().is_some_and(|expiry| self.is_deleted_after(expiry.after)) {
            self.expiry = None;
        }
    }
}

impl Expiry {
    fn merge(&mut self, other: &Self) {
        match self.after.cmp(&other.after) {
            Ordering::Less => self.clone_from(other),
            Ordering::Greater => {}
            Ordering::Equal => {
                self.overwritten = self.overwritten.max(other.overwritten);
                for (key, theirs) in &other.deadlines {
                    let ours = self.deadlines.entry(*key).or_default();
                    *ours = (*theirs).max(*ours);
                }
                self.deadlines.retain(|key, _| *key > self.overwritten);
                while self.deadlines.len() > MAX_DELETIONS {
                    self.deadlines.pop_first();
                }
            }
        }
    }
}

/// Returns whether a creation has set the deadline with this key.
fn is_of_creation((key, deadline): (&u64, &u64)) -> bool {
    *key < CREATION_KEYS_END.min(*deadline)
}

fn next(time_ms: u64) -> u64 {
    (time_ms + 1).min(NEVER)
}

fn read_max(reader: &mut Reader<'_>, max: u64) -> Result<u64, FrameError> {
    let number = reader.number()?;
    if number <= max { Ok(number) } else { Err(FrameError::Value) }
}

#[cfg(test)]
mod tests;
