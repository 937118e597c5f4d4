//! Notes: replicated metadata entries of a node, which are not part of its value.
//!
//! A note is stored under a [`Topic`], and has a timestamp, a flag and a number. Topics and values are tuples, whose
//! meaning depends on the subject. Only this module destructures them. Other modules use types such as [`UnitsKey`] and
//! [`Claim`].
//!
//! A *run* is one execution of an idempotent request, and a *step* is one operation in it: see `json/idempotency.rs`. A
//! *delivery* adds units to a bounded counter, and a *sale* subtracts them: see `json/stock.rs`.
//!
//! The notes of unknown subjects are preserved.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use siphasher::sip::SipHasher13;

use crate::clock::{CausalContext, Stamp};
use crate::doc::{Delta, Doc};
use crate::dot::ReplicaId;
use crate::json::{Json, JsonEditor};
use crate::map::OrMap;
use crate::register::{Latest, Stamped};
use crate::view::{Ids, LocalDot, Place, PlaceEditor};

pub(in crate::json) type Notes = OrMap<Topic, Place<Note, Latest>>;

/// The key of a note: a type tag, called the *subject*, and 128 further bits. The constants below are the subjects.
pub(in crate::json) type Topic = (u8, u64, u64);

/// A flag and a number. They are a [`Claim`], [`Units`], or else the sign and the absolute value of a [`number`].
pub(in crate::json) type Note = Stamped<(bool, u64)>;

/// At the root: enables `hide_fragments`, so that removed values stay removed.
pub(in crate::json) const MARKER: Topic = (0, 0, 0);
/// At a counter: the number that it was set to.
pub(in crate::json) const START: Topic = (1, 0, 0);
/// At a plain or bounded counter: the amount of an addition, keyed by its step id.
pub(in crate::json) const RECEIPT: u8 = 2;
/// At the root: the [`Claim`] of an executed request, keyed by the hash of its idempotency key.
pub(in crate::json) const CLAIM: u8 = 3;
/// At the root: the update number up to which session tokens omit a replica's updates, keyed by its replica id.
pub(in crate::json) const FLOOR: u8 = 4;
/// At the root: the end of a run, keyed like its claim. The value is the latest timestamp that the run has replaced.
pub(in crate::json) const RUN: u8 = 5;
/// At the root: the two halves of the stored response to a request, keyed like its claim.
pub(in crate::json) const RESPONSE: [u8; 2] = [6, 7];
/// At a bounded counter: the [`Units`] that a run has sold or delivered, keyed by their [`UnitsKey`].
pub(in crate::json) const UNITS: u8 = 8;
/// At a bounded counter: a copy of a delivery's [`UNITS`] note, which locks the units until it is causally stable.
pub(in crate::json) const HOLD: u8 = 9;
/// At a bounded counter: the sum of a concurrent plain counter at the time when a `set` resolved the conflict.
pub(in crate::json) const ACCEPTED: Topic = (10, 0, 0);
/// At the root: a copy of a [`CLAIM`] that is retained for days.
pub(in crate::json) const LASTING: u8 = 11;
/// At a bounded counter: a copy of a delivery's [`UNITS`] note, while its units are being divided.
pub(in crate::json) const OPEN: u8 = 12;
/// At a bounded counter: the units that a member has taken, keyed by their [`ShareKey`].
pub(in crate::json) const SHARE: u8 = 13;
/// At a bounded counter: a member's bid for the remainder of a delivery. The [`BidKey`] identifies both.
pub(in crate::json) const BID: u8 = 14;
/// At a text: the creation of the document has written the content with this hash.
pub(in crate::json) const ORIGINAL: u8 = 15;

pub(in crate::json) fn subject((subject, ..): Topic) -> u8 {
    subject
}

/// Returns the topic of another subject with the same key, such as the [`RUN`] of a [`CLAIM`].
pub(in crate::json) fn with_subject((_, high, low): Topic, subject: u8) -> Topic {
    (subject, high, low)
}

/// Returns the topic of a note about a request, from the two halves of the hash of its idempotency key.
pub(in crate::json) const fn request_topic(subject: u8, (high, low): (u64, u64)) -> Topic {
    (subject, high, low)
}

/// Returns the topic of the [`RECEIPT`] of the step with this id.
pub(in crate::json) fn receipt_topic(step: u64) -> Topic {
    (RECEIPT, step, 0)
}

/// Returns the topic of the note [`ORIGINAL`] for a text with this content. Creations that expire have their own topic, because
/// the earliest of equal texts stays, and a permanent creation wins even if it is later.
pub(in crate::json) fn original_topic(text: &str, expires: bool) -> Topic {
    (ORIGINAL, hash(|hasher| hasher.write(text.as_bytes())), expires.into())
}

/// The key of the notes [`UNITS`], [`HOLD`] and [`OPEN`]. Runs of a step that move the same number of units share a
/// key.
#[derive(Clone, Copy)]
pub(in crate::json) struct UnitsKey {
    /// The id of the step, which is the same in each run of its request.
    pub(in crate::json) step: u64,
    pub(in crate::json) units: u64,
}

impl UnitsKey {
    pub(in crate::json) fn from_topic((_, step, units): Topic) -> Self {
        Self { step, units }
    }

    pub(in crate::json) fn topic(self, subject: u8) -> Topic {
        (subject, self.step, self.units)
    }
}

/// The key of a note [`SHARE`].
#[derive(Clone, Copy)]
pub(in crate::json) struct ShareKey {
    pub(in crate::json) delivery: u64,
    /// The lower half of the hash of the member's name.
    pub(in crate::json) member: u32,
    /// A hash of the list of replica hosts from which the member computed its share.
    pub(in crate::json) list_hash: u32,
}

impl ShareKey {
    pub(in crate::json) fn from_topic((_, delivery, packed): Topic) -> Self {
        Self { delivery, member: (packed >> 32) as u32, list_hash: packed as u32 }
    }

    pub(in crate::json) fn topic(self) -> Topic {
        (SHARE, self.delivery, u64::from(self.member) << 32 | u64::from(self.list_hash))
    }
}

/// The key of a note [`BID`]. The topics of the bids for one delivery ascend with `member`.
#[derive(Clone, Copy)]
pub(in crate::json) struct BidKey {
    pub(in crate::json) delivery: u64,
    /// The hash of the member's name.
    pub(in crate::json) member: u64,
}

impl BidKey {
    pub(in crate::json) fn from_topic((_, delivery, member): Topic) -> Self {
        Self { delivery, member }
    }

    pub(in crate::json) fn topic(self) -> Topic {
        (BID, self.delivery, self.member)
    }
}

/// The value of the notes [`UNITS`], [`HOLD`] and [`OPEN`]. The number of units is in the [`UnitsKey`].
#[derive(Clone, Copy)]
pub(in crate::json) struct Units {
    pub(in crate::json) movement: Movement,
    /// The id of the counter that the run has changed.
    pub(in crate::json) counter: u64,
}

/// The direction in which a run has changed a bounded counter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::json) enum Movement {
    Delivery,
    Sale,
}

impl Units {
    pub(in crate::json) fn from_note(note: &Note) -> Self {
        let (is_sale, counter) = note.value;
        Self { movement: if is_sale { Movement::Sale } else { Movement::Delivery }, counter }
    }

    pub(in crate::json) fn to_note(self, stamp: Stamp) -> Note {
        Stamped { stamp, value: (self.movement == Movement::Sale, self.counter) }
    }
}

/// The value of the notes [`CLAIM`] and [`LASTING`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::json) struct Claim {
    pub(in crate::json) identity: Identity,
    /// The hash of the content of the request.
    pub(in crate::json) content: u64,
}

/// The parts of a request from which its step ids are derived. Runs are deduplicated if these parts are equal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::json) enum Identity {
    KeyAndContent,
    /// The rule on hosts whose members all take escrow shares.
    Key,
}

impl Claim {
    pub(in crate::json) fn from_note(note: &Note) -> Self {
        let (is_by_key, content) = note.value;
        Self { identity: if is_by_key { Identity::Key } else { Identity::KeyAndContent }, content }
    }

    pub(in crate::json) fn to_note(self, stamp: Stamp) -> Note {
        Stamped { stamp, value: (self.identity == Identity::Key, self.content) }
    }
}

/// An index of the few notes that reads need. It avoids a scan, because a node can have one other note for each recent
/// request.
#[derive(Clone, Default)]
pub(in crate::json) struct Index {
    /// Floors, holds, open deliveries, and the requests and steps that ran more than once.
    topics: BTreeSet<Topic>,
    /// The ids of the replicas that have written notes about units, by their indices in the document's id table.
    writers: BTreeMap<u32, ReplicaId>,
    /// A version number that increases whenever a claim with several runs changes.
    repeats: u64,
}

impl Index {
    /// Brings an index up to date after a change of the notes on a topic. `added` is the dot of a new note.
    pub(super) fn update(
        index: &mut Option<Box<Self>>,
        notes: Option<&Notes>,
        topic: Topic,
        added: Option<(&Ids, LocalDot)>,
    ) {
        let min_notes = match subject(topic) {
            FLOOR | HOLD | OPEN | SHARE | BID => 1,
            CLAIM | RECEIPT | UNITS => 2,
            _ => return,
        };
        if let Some((ids, dot)) = added
            && [UNITS, HOLD].contains(&subject(topic))
        {
            index.get_or_insert_default().writers.insert(dot.replica(), ids.id(dot.replica()));
        }
        if notes.and_then(|notes| notes.get(&topic)).is_some_and(|cell| cell.len() >= min_notes) {
            let index = index.get_or_insert_default();
            index.topics.insert(topic);
            index.repeats += u64::from(subject(topic) == CLAIM);
        } else if let Some(index) = index {
            index.topics.remove(&topic);
        }
    }

    fn topics(&self, subject: u8) -> impl Iterator<Item = Topic> + '_ {
        self.topics.range((subject, 0, 0)..=(subject, u64::MAX, u64::MAX)).copied()
    }

    /// Returns the topics of a subject with this first half of the key, sorted.
    pub(in crate::json) fn topics_of(&self, subject: u8, key: u64) -> impl Iterator<Item = Topic> + '_ {
        self.topics.range((subject, key, 0)..=(subject, key, u64::MAX)).copied()
    }

    /// Returns the writer of a note about units.
    pub(in crate::json) fn writer(&self, dot: LocalDot) -> ReplicaId {
        self.writers[&dot.replica()]
    }

    pub(in crate::json) fn repeats(&self) -> u64 {
        if self.topics(CLAIM).next().is_some() { self.repeats } else { 0 }
    }

    /// Estimates the heap usage, assuming that B-tree nodes are half full.
    pub(super) fn heap_bytes(&self) -> usize {
        size_of::<Self>()
            + 2 * (self.topics.len() * size_of::<Topic>()
                + self.writers.len() * size_of::<(u32, ReplicaId)>())
    }
}

pub(in crate::json) fn has_marker(notes: &Notes) -> bool {
    notes.contains_key(&MARKER)
}

/// Returns the signed number of a note such as [`START`] or [`RECEIPT`].
pub(in crate::json) fn number(note: &Note) -> i128 {
    let (is_negative, amount) = note.value;
    if is_negative { -i128::from(amount) } else { amount.into() }
}

/// Returns the absolute value of a note's number. A [`FLOOR`], [`RUN`], [`RESPONSE`] or [`SHARE`] is never negative.
pub(in crate::json) fn magnitude(note: &Note) -> u64 {
    note.value.1
}

/// Returns a hash that is equal on all machines and in all releases.
pub(in crate::json) fn hash(write: impl FnOnce(&mut SipHasher13)) -> u64 {
    let mut hasher = SipHasher13::new();
    write(&mut hasher);
    hasher.finish()
}

/// Returns a stable hash of a list of numbers.
pub(in crate::json) fn hash_of(numbers: &[u64]) -> u64 {
    hash(|hasher| {
        for number in numbers {
            for byte in number.to_le_bytes() {
                byte.hash(hasher);
            }
        }
    })
}

impl Json {
    pub(in crate::json) fn notes(&self) -> impl Iterator<Item = (&Topic, &Place<Note, Latest>)> {
        self.parts().and_then(|parts| parts.notes.get()).into_iter().flat_map(OrMap::iter)
    }

    pub(in crate::json) fn notes_len(&self) -> usize {
        self.parts().and_then(|parts| parts.notes.get()).map_or(0, OrMap::len)
    }

    /// Returns the register cell with the concurrent notes on a topic.
    pub(in crate::json) fn note_cell(&self, topic: Topic) -> Option<&Place<Note, Latest>> {
        self.parts()?.notes.get()?.get(&topic)
    }

    /// Returns the notes on a topic, the latest first.
    pub(in crate::json) fn notes_on(&self, topic: Topic) -> impl Iterator<Item = &Note> {
        self.note_cell(topic).into_iter().flat_map(Place::iter)
    }

    pub(in crate::json) fn note_index(&self) -> Option<&Index> {
        self.full()?.note_index.as_deref()
    }

    /// Returns the notes of a subject that are in the [`Index`], sorted by their topics.
    pub(in crate::json) fn indexed_notes(
        &self,
        subject: u8,
    ) -> impl Iterator<Item = (Topic, &Place<Note, Latest>)> {
        let topics = self.note_index().into_iter().flat_map(move |index| index.topics(subject));
        topics.filter_map(|topic| Some((topic, self.note_cell(topic)?)))
    }

    /// Returns whether a step has changed a bounded counter in one run, and a plain counter in another one.
    pub(in crate::json) fn has_counterpart(
        &self,
        (subject, step, _): Topic,
        runs: &Place<Note, Latest>,
    ) -> bool {
        let units = runs.first().map_or(0, magnitude);
        let counterpart =
            if subject == UNITS { receipt_topic(step) } else { UnitsKey { step, units }.topic(UNITS) };
        self.note_cell(counterpart).is_some()
    }

    /// Calls `each` for the notes that can be garbage-collected once they are causally stable: holds, notes of steps
    /// that ran once, and notes that were written concurrently with the closing of their delivery.
    pub(super) fn collectable_notes(&self, each: &mut dyn FnMut(&[LocalDot])) {
        self.collectable_notes_of(&[RECEIPT, UNITS, ORIGINAL], each);
    }

    /// Like `collectable_notes`, but for the whole subtree. It skips the notes of creations, because a client replica
    /// can send another creation at any time.
    fn collectable_receipts(&self, each: &mut dyn FnMut(&[LocalDot])) {
        if let Some(parts) = self.parts() {
            self.collectable_notes_of(&[RECEIPT, UNITS], each);
            let values = parts.map.get().into_iter().flat_map(|map| map.values());
            for child in values.chain(parts.list.get().into_iter().flatten()) {
                child.json.collectable_receipts(each);
            }
        } else if let Some(small) = self.small() {
            for child in small.children() {
                child.collectable_receipts(each);
            }
        }
    }

    fn collectable_notes_of(&self, subjects: &[u8], each: &mut dyn FnMut(&[LocalDot])) {
        let has_open = self.indexed_notes(OPEN).next().is_some();
        for (topic, cell) in self.notes() {
            let subject = subject(*topic);
            let ran_once =
                subjects.contains(&subject) && cell.len() == 1 && !self.has_counterpart(*topic, cell);
            let is_of_closed_delivery = [SHARE, BID].contains(&subject) && !has_open;
            if ran_once || subject == HOLD || is_of_closed_delivery {
                each(&cell.dots().collect::<Vec<_>>());
            }
        }
    }

    /// Returns the numbers of [`raise_floor`](JsonEditor::raise_floor), the highest one for each replica.
    #[doc(hidden)]
    #[must_use]
    pub fn floor(&self) -> Vec<(ReplicaId, u64)> {
        let floors = self.indexed_notes(FLOOR).map(|((_, high, low), cell)| {
            let replica = ReplicaId::from_u128(u128::from(high) << 64 | u128::from(low));
            (replica, cell.iter().map(magnitude).max().unwrap_or(0))
        });
        floors.collect()
    }
}

impl Doc<Json> {
    /// Returns the part of [`collect_tombstones`](Doc::collect_tombstones) that removes the receipts of requests, with
    /// about `limit` dots. Only the replicas that run requests must have `stable`.
    #[doc(hidden)]
    pub fn collect_receipts(&self, stable: &CausalContext, limit: usize) -> Delta<Json> {
        let mut dots = Vec::new();
        self.collectable_receipts(&mut |notes| {
            let notes = notes.iter().map(|dot| self.ids().dot(*dot));
            if dots.len() < limit && notes.clone().all(|dot| stable.contains(dot)) {
                dots.extend(notes);
            }
        });
        crate::sort::ascending(&mut dots);
        Delta::new(Vec::new(), dots.into_iter().collect())
    }
}

impl<'a> JsonEditor<'a> {
    /// Makes removed values stay removed in a document of version 0.1.1 or older. Call it at the root.
    ///
    /// New documents have this rule from their first change on. An older one shows an edit inside a concurrently
    /// removed value as a fragment, such as `{"done": true}`. After this call, all such fragments are
    /// [conflicts](Json::conflicts), including existing ones.
    #[doc(alias = "upgrade")]
    pub fn hide_fragments(&self) {
        if !self.notes.open().contains_key(&MARKER) {
            self.write_note(MARKER, Stamp::default(), 0);
        }
    }

    /// Records that the document has the updates of a replica up to a number. Session tokens leave out these updates,
    /// and so stay short.
    #[doc(hidden)]
    pub fn raise_floor(&self, replica: ReplicaId, number: u64) {
        let topic = (FLOOR, (replica.as_u128() >> 64) as u64, replica.as_u128() as u64);
        if self.note(topic).read(|notes| notes.iter().all(|note| magnitude(note) < number)) {
            self.write_note(topic, Stamp::default(), number.into());
        }
    }

    pub(in crate::json) fn note(&self, topic: Topic) -> PlaceEditor<'a, Note, Latest> {
        self.notes.open().entry(&topic)
    }

    /// Rehashes the step id until its topic has no notes. A request whose key has expired runs again, and must not
    /// collide with its old notes.
    pub(in crate::json) fn unused_topic(&self, (subject, mut step, units): Topic) -> Topic {
        let is_used = |topic| self.base.is_some_and(|base| base.note_cell(topic).is_some());
        while is_used((subject, step, units)) || subject == UNITS && is_used((OPEN, step, units)) {
            step = hash_of(&[step, 0]);
        }
        (subject, step, units)
    }

    /// Works like [`unused_topic`](Self::unused_topic) for the notes about units.
    pub(in crate::json) fn unused_units_key(&self, key: UnitsKey) -> UnitsKey {
        UnitsKey::from_topic(self.unused_topic(key.topic(UNITS)))
    }

    pub(in crate::json) fn remove_notes(&self, should_remove: impl Fn(&Topic) -> bool) {
        if !self.notes.is_untouched() {
            self.notes.open().retain(|topic, _| !should_remove(topic));
        }
    }

    pub(in crate::json) fn write_note(&self, topic: Topic, stamp: Stamp, number: i128) {
        self.note(topic).write(Stamped { stamp, value: (number < 0, number.unsigned_abs() as u64) });
    }
}
