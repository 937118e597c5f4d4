//! Entries of a node that are no part of its value.
//!
//! Version 0.1.1 keeps them as entries of an unknown field.

use alloc::vec::Vec;
use core::hash::Hash;

use siphasher::sip::SipHasher13;

use crate::clock::Stamp;
use crate::dot::ReplicaId;
use crate::json::{Json, JsonEditor};
use crate::map::OrMap;
use crate::register::{Latest, Stamped};
use crate::view::{LocalDot, Place, PlaceEditor};

pub(in crate::json) type Notes = OrMap<Topic, Place<Note, Latest>>;

/// One of the constants below, and a key of 128 bits.
pub(in crate::json) type Topic = (u8, u64, u64);

/// A number: whether it is negative, and its absolute value.
pub(in crate::json) type Note = Stamped<(bool, u64)>;

/// At the root: removed values stay removed.
pub(in crate::json) const MARKER: Topic = (0, 0, 0);
/// At a counter: the number that it was set to.
pub(in crate::json) const START: Topic = (1, 0, 0);
/// At a counter or a stock: the amount of an addition, by the name of its step.
pub(in crate::json) const RECEIPT: u8 = 2;
/// At the root: the hash of a request that has run, by the hash of its key.
pub(in crate::json) const CLAIM: u8 = 3;
/// At the root: the number of an update, by its replica id.
pub(in crate::json) const FLOOR: u8 = 4;

pub(in crate::json) fn has_marker(notes: &Notes) -> bool {
    notes.contains_key(&MARKER)
}

pub(in crate::json) fn number(note: &Note) -> i128 {
    let (is_negative, amount) = note.value;
    if is_negative { -i128::from(amount) } else { amount.into() }
}

/// Calls `each` for the receipts of additions that ran once. They are useless when all replicas have them.
pub(in crate::json) fn single_receipts(notes: &Notes, each: &mut dyn FnMut(&[LocalDot])) {
    let single = notes.iter().filter(|(topic, place)| topic.0 == RECEIPT && place.dots().len() == 1);
    single.flat_map(|(_, place)| place.dots()).for_each(|dot| each(&[dot]));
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

    pub(in crate::json) fn notes_on(&self, topic: Topic) -> impl Iterator<Item = &Note> {
        self.parts().and_then(|parts| parts.notes.get()?.get(&topic)).into_iter().flat_map(Place::iter)
    }

    /// Returns the numbers of [`raise_floor`](JsonEditor::raise_floor), the highest one for each replica.
    #[doc(hidden)]
    #[must_use]
    pub fn floor(&self) -> Vec<(ReplicaId, u64)> {
        let floors = self.notes().filter(|(topic, _)| topic.0 == FLOOR);
        let id = |topic: &Topic| ReplicaId::from_u128(u128::from(topic.1) << 64 | u128::from(topic.2));
        floors
            .map(|(topic, place)| (id(topic), place.iter().map(|note| note.value.1).max().unwrap_or(0)))
            .collect()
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

    pub(in crate::json) fn write_note(&self, topic: Topic, stamp: Stamp, number: i128) {
        self.note(topic).write(Stamped { stamp, value: (number < 0, number.unsigned_abs() as u64) });
    }
}
