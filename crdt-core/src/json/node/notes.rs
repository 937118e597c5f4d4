//! Entries of a node that are no part of its value.
//!
//! Version 0.1.1 keeps them as entries of an unknown field. Later versions keep the notes of subjects that they do not know.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::hash::Hash;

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

/// A number: whether it is negative, and its absolute value.
pub(in crate::json) type Note = Stamped<(bool, u64)>;

/// At the root: removed values stay removed.
pub(in crate::json) const MARKER: Topic = (0, 0, 0);
/// At a counter: the number that it was set to.
pub(in crate::json) const START: Topic = (1, 0, 0);
/// At a counter or a stock: the amount of an addition, by the name of its step.
pub(in crate::json) const RECEIPT: u8 = 2;
/// At the root: the hash of a request that has run, by the hash of its key. The sign says that only the key names its steps.
pub(in crate::json) const CLAIM: u8 = 3;
/// At the root: the number of an update, by its replica id.
pub(in crate::json) const FLOOR: u8 = 4;
/// At the root: the end of a run of a request, by the hash of its key. It has the latest stamp that the run has replaced.
pub(in crate::json) const RUN: u8 = 5;
/// At the root: the two halves of the answer to a request, by the hash of its key.
pub(in crate::json) const ANSWER: [u8; 2] = [6, 7];
/// At a stock: whether a run has sold or delivered, and the id of the counter. The key is the name of the step and the units.
pub(in crate::json) const UNITS: u8 = 8;
/// At a stock: a copy of the note [`UNITS`] of a delivery, until all members have it.
pub(in crate::json) const HOLD: u8 = 9;
/// At a stock: the sum of a concurrent counter when a `set` ended its conflict.
pub(in crate::json) const ACCEPTED: Topic = (10, 0, 0);
/// At the root: a copy of a [`CLAIM`] that stays for days.
pub(in crate::json) const LASTING: u8 = 11;
/// At a stock: a copy of the note [`UNITS`] of a delivery, while its units are being divided.
pub(in crate::json) const OPEN: u8 = 12;
/// At a stock: the units that a member has taken. The key is the delivery, and hashes of the member and of its list of keepers.
pub(in crate::json) const SHARE: u8 = 13;
/// At a stock: a member bids for the rest of a delivery. The key is the delivery, and a hash of the member.
pub(in crate::json) const BID: u8 = 14;
/// At a text: the creation of the document has written the content with this hash.
pub(in crate::json) const ORIGINAL: u8 = 15;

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
        let least = match topic.0 {
            FLOOR | HOLD | OPEN | SHARE | BID => 1,
            CLAIM | RECEIPT | UNITS => 2,
            _ => return,
        };
        if let Some((ids, dot)) = added.filter(|_| [UNITS, HOLD].contains(&topic.0)) {
            index.get_or_insert_default().writers.insert(dot.replica(), ids.id(dot.replica()));
        }
        if notes.and_then(|notes| notes.get(&topic)).is_some_and(|place| place.len() >= least) {
            let index = index.get_or_insert_default();
            index.topics.insert(topic);
            index.repeats += u64::from(topic.0 == CLAIM);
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
        self.topics(CLAIM).next().map_or(0, |_| self.repeats)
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

pub(in crate::json) fn number(note: &Note) -> i128 {
    let (is_negative, amount) = note.value;
    if is_negative { -i128::from(amount) } else { amount.into() }
}

/// Returns a hash that is equal on all machines and in all releases.
pub(in crate::json) fn hash(write: impl FnOnce(&mut SipHasher13)) -> u64 {
    let mut hasher = SipHasher13::new();
    write(&mut hasher);
    core::hash::Hasher::finish(&hasher)
}

/// Returns such a hash of numbers.
pub(in crate::json) fn hash_of(numbers: &[u64]) -> u64 {
    hash(|hasher| numbers.iter().flat_map(|number| number.to_le_bytes()).for_each(|byte| byte.hash(hasher)))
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
        let units = runs.first().map_or(0, |run| run.value.1);
        self.note_place(if subject == UNITS { (RECEIPT, step, 0) } else { (UNITS, step, units) }).is_some()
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
            small.children().for_each(|child| child.spare_receipts(each));
        }
    }

    fn spare_notes_of(&self, steps: &[u8], each: &mut dyn FnMut(&[LocalDot])) {
        let has_open = self.indexed_notes(OPEN).next().is_some();
        for (topic, place) in self.notes() {
            let ran_once = steps.contains(&topic.0) && place.len() == 1 && !self.has_twin(*topic, place);
            if ran_once || topic.0 == HOLD || [SHARE, BID].contains(&topic.0) && !has_open {
                each(&place.dots().collect::<Vec<_>>());
            }
        }
    }

    /// Returns the numbers of [`raise_floor`](JsonEditor::raise_floor), the highest one for each replica.
    #[doc(hidden)]
    #[must_use]
    pub fn floor(&self) -> Vec<(ReplicaId, u64)> {
        let floors = self.indexed_notes(FLOOR);
        let id = |topic: Topic| ReplicaId::from_u128(u128::from(topic.1) << 64 | u128::from(topic.2));
        floors
            .map(|(topic, place)| (id(topic), place.iter().map(|note| note.value.1).max().unwrap_or(0)))
            .collect()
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
        if self.note(topic).read(|notes| notes.iter().all(|note| note.value.1 < number)) {
            self.write_note(topic, Stamp::default(), number.into());
        }
    }

    pub(in crate::json) fn note(&self, topic: Topic) -> PlaceEditor<'a, Note, Latest> {
        self.notes.open().entry(&topic)
    }

    /// Returns a topic for a step without notes. After its key has expired, a request runs again beside its old notes.
    pub(in crate::json) fn unused_topic(&self, mut topic: Topic) -> Topic {
        let is_used = |topic| self.base.is_some_and(|base| base.note_place(topic).is_some());
        while is_used(topic) || topic.0 == UNITS && is_used((OPEN, topic.1, topic.2)) {
            topic.1 = hash_of(&[topic.1, 0]);
        }
        topic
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
