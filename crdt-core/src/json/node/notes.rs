//! Entries of a node that are no part of its value.
//!
//! A note has a [`Topic`], a stamp, a flag and a number. Topics and values are stored as tuples, whose parts have another
//! meaning for each subject. Only this module takes them apart. Other modules use types such as [`UnitsKey`] and [`Claim`].
//!
//! Version 0.1.1 keeps them as entries of an unknown field. Later versions keep the notes of subjects that they do not know.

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

/// A *subject*, which is one of the constants below, and a key of 128 bits.
pub(in crate::json) type Topic = (u8, u64, u64);

/// A flag and a number. They are a [`Claim`], [`Units`], or else the sign and the absolute value of a [`number`].
pub(in crate::json) type Note = Stamped<(bool, u64)>;

/// At the root: removed values stay removed.
pub(in crate::json) const MARKER: Topic = (0, 0, 0);
/// At a counter: the number that it was set to.
pub(in crate::json) const START: Topic = (1, 0, 0);
/// At a counter or a stock: the amount of an addition, by the name of its step.
pub(in crate::json) const RECEIPT: u8 = 2;
/// At the root: the [`Claim`] of a request that has run, by the hash of its key.
pub(in crate::json) const CLAIM: u8 = 3;
/// At the root: the number of an update, by its replica id.
pub(in crate::json) const FLOOR: u8 = 4;
/// At the root: the end of a run of a request, by the hash of its key. It has the latest stamp that the run has replaced.
pub(in crate::json) const RUN: u8 = 5;
/// At the root: the two halves of the answer to a request, by the hash of its key.
pub(in crate::json) const ANSWER: [u8; 2] = [6, 7];
/// At a stock: the [`Units`] that a run has sold or delivered, by their [`UnitsKey`].
pub(in crate::json) const UNITS: u8 = 8;
/// At a stock: a copy of the note [`UNITS`] of a delivery, until all members have it.
pub(in crate::json) const HOLD: u8 = 9;
/// At a stock: the sum of a concurrent counter when a `set` ended its conflict.
pub(in crate::json) const ACCEPTED: Topic = (10, 0, 0);
/// At the root: a copy of a [`CLAIM`] that stays for days.
pub(in crate::json) const LASTING: u8 = 11;
/// At a stock: a copy of the note [`UNITS`] of a delivery, while its units are being divided.
pub(in crate::json) const OPEN: u8 = 12;
/// At a stock: the units that a member has taken, by their [`ShareKey`].
pub(in crate::json) const SHARE: u8 = 13;
/// At a stock: a member bids for the rest of a delivery. The [`BidKey`] names both.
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

/// Returns the topic of the [`RECEIPT`] of the step with this name.
pub(in crate::json) fn receipt_topic(step: u64) -> Topic {
    (RECEIPT, step, 0)
}

/// Returns the topic of the note [`ORIGINAL`] for a text with this content.
pub(in crate::json) fn original_topic(text: &str) -> Topic {
    (ORIGINAL, hash(|hasher| hasher.write(text.as_bytes())), 0)
}

/// The key of the notes [`UNITS`], [`HOLD`] and [`OPEN`]. Runs of a step that move equally many units have one key.
#[derive(Clone, Copy)]
pub(in crate::json) struct UnitsKey {
    /// The name of the step, which is equal in each run of its request.
    pub(in crate::json) step: u64,
    pub(in crate::json) units: u64,
}

impl UnitsKey {
    pub(in crate::json) fn of((_, step, units): Topic) -> Self {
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
    /// A hash of the list of keepers from which the member has computed its share.
    pub(in crate::json) list: u32,
}

impl ShareKey {
    pub(in crate::json) fn of((_, delivery, taker): Topic) -> Self {
        Self { delivery, member: (taker >> 32) as u32, list: taker as u32 }
    }

    pub(in crate::json) fn topic(self) -> Topic {
        (SHARE, self.delivery, u64::from(self.member) << 32 | u64::from(self.list))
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
    pub(in crate::json) fn of((_, delivery, member): Topic) -> Self {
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

/// The direction in which a run has changed a stock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::json) enum Movement {
    Delivery,
    Sale,
}

impl Units {
    pub(in crate::json) fn of(note: &Note) -> Self {
        let (is_sale, counter) = note.value;
        Self { movement: if is_sale { Movement::Sale } else { Movement::Delivery }, counter }
    }

    pub(in crate::json) fn stamped(self, stamp: Stamp) -> Note {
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

/// The parts of a request that name its steps. Runs count once if these parts are equal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::json) enum Identity {
    KeyAndContent,
    /// The rule of version 0.1.4.
    Key,
}

impl Claim {
    pub(in crate::json) fn of(note: &Note) -> Self {
        let (is_by_key, content) = note.value;
        Self { identity: if is_by_key { Identity::Key } else { Identity::KeyAndContent }, content }
    }

    pub(in crate::json) fn stamped(self, stamp: Stamp) -> Note {
        Stamped { stamp, value: (self.identity == Identity::Key, self.content) }
    }
}

/// The few notes of a node that reads need. A node can have one other note for each request of the last minutes.
#[derive(Clone, Default)]
pub(in crate::json) struct Index {
    /// Floors, holds, open deliveries, and the requests and steps that ran more than once.
    topics: BTreeSet<Topic>,
    /// The ids of the replicas that have written notes about units, by their numbers in the document.
    writers: BTreeMap<u32, ReplicaId>,
    /// Counts the changes of claims with several runs.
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
        let least = match subject(topic) {
            FLOOR | HOLD | OPEN | SHARE | BID => 1,
            CLAIM | RECEIPT | UNITS => 2,
            _ => return,
        };
        if let Some((ids, dot)) = added
            && [UNITS, HOLD].contains(&subject(topic))
        {
            index.get_or_insert_default().writers.insert(dot.replica(), ids.id(dot.replica()));
        }
        if notes.and_then(|notes| notes.get(&topic)).is_some_and(|place| place.len() >= least) {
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

    /// The estimate assumes that tree nodes are half full.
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

/// Returns the number of a note without its sign. A [`FLOOR`], [`RUN`], [`ANSWER`] or [`SHARE`] is never written with one.
pub(in crate::json) fn magnitude(note: &Note) -> u64 {
    note.value.1
}

/// Returns a hash that is equal on all machines and in all releases.
pub(in crate::json) fn hash(write: impl FnOnce(&mut SipHasher13)) -> u64 {
    let mut hasher = SipHasher13::new();
    write(&mut hasher);
    hasher.finish()
}

/// Returns such a hash of numbers.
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

    pub(in crate::json) fn note_place(&self, topic: Topic) -> Option<&Place<Note, Latest>> {
        self.parts()?.notes.get()?.get(&topic)
    }

    /// Returns the notes on a topic, the latest first.
    pub(in crate::json) fn notes_on(&self, topic: Topic) -> impl Iterator<Item = &Note> {
        self.note_place(topic).into_iter().flat_map(Place::iter)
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
        topics.filter_map(|topic| Some((topic, self.note_place(topic)?)))
    }

    /// Returns whether a step has changed a stock in one run, and a counter in another one.
    pub(in crate::json) fn has_twin(&self, (subject, step, _): Topic, runs: &Place<Note, Latest>) -> bool {
        let units = runs.first().map_or(0, magnitude);
        let twin = if subject == UNITS { receipt_topic(step) } else { UnitsKey { step, units }.topic(UNITS) };
        self.note_place(twin).is_some()
    }

    /// Calls `each` for the notes that are useless when all replicas have them: holds, those of steps that ran once, and
    /// those that were written while their delivery was closed.
    pub(super) fn spare_notes(&self, each: &mut dyn FnMut(&[LocalDot])) {
        self.spare_notes_of(&[RECEIPT, UNITS, ORIGINAL], each);
    }

    /// Like `spare_notes`, here and below, without the notes of creations. A guest can bring another creation at any time.
    fn spare_receipts(&self, each: &mut dyn FnMut(&[LocalDot])) {
        if let Some(parts) = self.parts() {
            self.spare_notes_of(&[RECEIPT, UNITS], each);
            let values = parts.map.get().into_iter().flat_map(|map| map.values());
            for child in values.chain(parts.list.get().into_iter().flatten()) {
                child.json.spare_receipts(each);
            }
        } else if let Some(small) = self.small() {
            for child in small.children() {
                child.spare_receipts(each);
            }
        }
    }

    fn spare_notes_of(&self, steps: &[u8], each: &mut dyn FnMut(&[LocalDot])) {
        let has_open = self.indexed_notes(OPEN).next().is_some();
        for (topic, place) in self.notes() {
            let subject = subject(*topic);
            let ran_once = steps.contains(&subject) && place.len() == 1 && !self.has_twin(*topic, place);
            let is_of_closed_delivery = [SHARE, BID].contains(&subject) && !has_open;
            if ran_once || subject == HOLD || is_of_closed_delivery {
                each(&place.dots().collect::<Vec<_>>());
            }
        }
    }

    /// Returns the numbers of [`raise_floor`](JsonEditor::raise_floor), the highest one for each replica.
    #[doc(hidden)]
    #[must_use]
    pub fn floor(&self) -> Vec<(ReplicaId, u64)> {
        let floors = self.indexed_notes(FLOOR).map(|((_, high, low), place)| {
            let replica = ReplicaId::from_u128(u128::from(high) << 64 | u128::from(low));
            (replica, place.iter().map(magnitude).max().unwrap_or(0))
        });
        floors.collect()
    }
}

impl Doc<Json> {
    /// Returns the part of [`collect_tombstones`](Doc::collect_tombstones) that removes the receipts of requests, with about
    /// `most` dots. Only the replicas that run requests must have `stable`.
    #[doc(hidden)]
    pub fn collect_receipts(&self, stable: &CausalContext, most: usize) -> Delta<Json> {
        let mut dots = Vec::new();
        self.spare_receipts(&mut |notes| {
            let notes = notes.iter().map(|dot| self.ids().dot(*dot));
            if dots.len() < most && notes.clone().all(|dot| stable.contains(dot)) {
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
    /// New documents have this rule from their first change on. An older one shows an edit inside a value that another
    /// replica removed at the same time as a fragment, such as `{"done": true}`. After this call, all such fragments are
    /// [conflicts](Json::conflicts), also the stored ones.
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

    /// Returns a topic for a step without notes. After its key has expired, a request runs again beside its old notes.
    pub(in crate::json) fn unused_topic(&self, (subject, mut step, units): Topic) -> Topic {
        let is_used = |topic| self.base.is_some_and(|base| base.note_place(topic).is_some());
        while is_used((subject, step, units)) || subject == UNITS && is_used((OPEN, step, units)) {
            step = hash_of(&[step, 0]);
        }
        (subject, step, units)
    }

    /// Works like [`unused_topic`](Self::unused_topic) for the notes about units.
    pub(in crate::json) fn unused_units_key(&self, key: UnitsKey) -> UnitsKey {
        UnitsKey::of(self.unused_topic(key.topic(UNITS)))
    }

    pub(in crate::json) fn remove_notes(&self, is_chosen: impl Fn(&Topic) -> bool) {
        if !self.notes.is_untouched() {
            self.notes.open().retain(|topic, _| !is_chosen(topic));
        }
    }

    pub(in crate::json) fn write_note(&self, topic: Topic, stamp: Stamp, number: i128) {
        self.note(topic).write(Stamped { stamp, value: (number < 0, number.unsigned_abs() as u64) });
    }
}
