//! Document creation. Initial values lose against edits, and one of several concurrent creations wins.
//!
//! A replica that lacks a document cannot know whether another one has it. So the values of a creation get a *weak*
//! timestamp, which lies in 1970 and decreases with time. It is lower still if the document expires, so that a temporary
//! document never replaces a permanent one. The ordinary last-writer-wins merge of every version then gives the right
//! order. `rival_creations.rs` removes the rest of a losing creation.
//!
//! A creation ends with three notes under consecutive dots: [`CREATION`], [`EXTENT`] and [`SUMMARY`].

use core::hash::Hasher;

use super::node::notes::{self, CLAIM, RESPONSE, RUN, Topic};
use super::{Json, JsonEditor, Kind, Step};
use crate::clock::Stamp;
use crate::doc::Doc;
use crate::dot::ReplicaId;

/// Weak timestamps are in `WEAK_END / 2..WEAK_END`.
const WEAK_END: u64 = 1 << 48;
/// The lower half of the weak timestamps has this size, and is for documents that expire.
const WEAK_HALF: u64 = WEAK_END / 4;
/// The lowest weak timestamp, which loses against every creation.
pub(super) const WEAKEST: Stamp = Stamp::from_bits(WEAK_END / 2);

/// The idempotency claim that all creations share. Without the other two notes, it marks an
/// [unconditional](JsonEditor::claim_document) first value.
pub(super) const CREATION: Topic = notes::request_topic(CLAIM, (0, 0));
/// The sequence number of a creation's first dot.
pub(super) const EXTENT: Topic = notes::request_topic(RUN, (0, 0));
/// The hash of a creation's content. It is negative if the document expires.
pub(super) const SUMMARY: Topic = notes::request_topic(RESPONSE[0], (0, 0));

/// The kind of write that a timestamp in the register of the root comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    InitialContent,
    ExpiringCreation,
    PermanentCreation,
    Edit,
}

impl Origin {
    pub(super) fn of(stamp: Stamp) -> Self {
        match stamp.to_bits() {
            WEAK_END.. => Self::Edit,
            bits if bits >= WEAK_END - WEAK_HALF => Self::PermanentCreation,
            bits if bits >= WEAK_END / 2 => Self::ExpiringCreation,
            _ => Self::InitialContent,
        }
    }
}

/// Returns the weak timestamp for a time.
pub(super) fn weak_stamp(time: Stamp) -> Stamp {
    Stamp::from_bits(WEAK_END - 1 - time.millis().min(WEAK_HALF - 2))
}

/// Replaces a weak timestamp with one that wins against all creations. Other timestamps are unchanged.
pub(super) fn strong_stamp(stamp: Stamp) -> Stamp {
    if (WEAK_END / 2..WEAK_END).contains(&stamp.to_bits()) { Stamp::from_bits(WEAK_END) } else { stamp }
}

impl Json {
    /// Returns the time of the latest creation with an expiry, or else of the first write, in Unix milliseconds.
    #[doc(hidden)]
    #[must_use]
    pub fn created_ms(&self) -> Option<u64> {
        self.expiring_creations().next().or_else(|| self.first_writes().next())
    }

    /// Returns whether the expiry of a creation at this time is void, because the document has another origin that wins
    /// against such a creation.
    #[doc(hidden)]
    #[must_use]
    pub fn outlives_creation(&self, created_ms: u64) -> bool {
        let expiring = self.expiring_creations().count();
        let has_permanent_claim = self.notes_on(CREATION).count() > expiring;
        let is_permanent = |origin| match origin {
            // Without the notes of a creation, the expiry can be that of the initial content itself.
            Origin::InitialContent => expiring > 0,
            Origin::ExpiringCreation => false,
            Origin::PermanentCreation => true,
            Origin::Edit => has_permanent_claim,
        };
        // A later first write is an edit that has overtaken the creation, and edits keep the expiry.
        self.register().inner.iter().any(|root| is_permanent(Origin::of(root.stamp)))
            || self.first_writes().any(|written_ms| written_ms < created_ms)
    }

    /// Returns the times of the creations with an expiry, the latest first.
    fn expiring_creations(&self) -> impl Iterator<Item = u64> {
        self.notes_on(SUMMARY).filter(|note| notes::number(note) < 0).map(|note| note.stamp.millis())
    }

    /// Returns the times at which ordinary edits have made the root a map or a list, the latest first.
    fn first_writes(&self) -> impl Iterator<Item = u64> {
        let roots = self.register().inner.iter();
        roots
            .filter(|root| Origin::of(root.stamp) == Origin::Edit)
            .filter(|root| matches!(root.value.kind(), Kind::Map | Kind::List))
            .map(|root| root.stamp.millis())
    }
}

impl Doc<Json> {
    /// Returns whether a creation earlier than `writer`'s wrote this text at `path`. The text may have been edited
    /// since.
    pub(super) fn has_original(&self, path: &[Step<'_>], text: &str, writer: ReplicaId) -> bool {
        let node = self.stored_descendant(path);
        [false, true].into_iter().any(|expires| {
            let notes = node.and_then(|node| node.note_cell(notes::original_topic(text, expires)));
            let writers =
                notes.into_iter().flat_map(|notes| notes.dots()).map(|dot| self.ids().dot(dot).replica);
            writers.skip_while(|other| *other != writer).nth(1).is_some()
        })
    }
}

impl JsonEditor<'_> {
    /// Makes the following changes a creation. Call it at the root of a document without a value, and
    /// [`end_creation`](Self::end_creation) after the changes.
    #[doc(hidden)]
    pub fn begin_creation(&self) {
        self.tx.json.creation.set(Some((weak_stamp(self.tx.stamp(None)), self.tx.next_seq())));
    }

    /// Works like [`begin_creation`](Self::begin_creation) for a document that gets an expiry time.
    #[doc(hidden)]
    pub fn begin_expiring_creation(&self) {
        let weak = Stamp::from_bits(weak_stamp(self.tx.stamp(None)).to_bits() - WEAK_HALF);
        self.tx.json.creation.set(Some((weak, self.tx.next_seq())));
    }

    /// Records that this edit has set the whole value of a new document without a condition. That value wins against
    /// every concurrent creation, as it would in either order on one replica.
    #[doc(hidden)]
    pub fn claim_document(&self) {
        self.write_note(CREATION, self.tx.stamp(None), 0);
    }

    /// Records the initial content of a text during a creation, so that duplicates can be detected.
    pub(super) fn record_original(&self, text: &str) {
        if let Some((weak, _)) = self.tx.json.creation.get().filter(|_| !text.is_empty()) {
            let expires = Origin::of(weak) == Origin::ExpiringCreation;
            // Use the timestamp of an idempotent request, because its deduplication must keep the same copy.
            let stamp = self.tx.run.get().map_or_else(|| self.tx.stamp(None), |run| run.stamp);
            self.write_note(notes::original_topic(text, expires), stamp, 0);
        }
    }

    /// Ends a creation. All creations count as executions of one request, so that
    /// [`repair_repeats`](crate::Doc::repair_repeats) finds them. Does nothing outside a creation, or without a value.
    #[doc(hidden)]
    pub fn end_creation(&self) {
        let Some((weak, first)) = self.tx.json.creation.take().filter(|_| self.kind().is_some()) else {
            return;
        };
        let stamp = self.tx.stamp(None);
        // Zero has no sign.
        let hash = i128::from(self.content_hash() | 1);
        self.write_note(CREATION, stamp, 0);
        self.write_note(EXTENT, stamp, first.into());
        self.write_note(
            SUMMARY,
            stamp,
            if Origin::of(weak) == Origin::ExpiringCreation { -hash } else { hash },
        );
    }

    /// Hashes the value with its kinds and item ids. So creations with one hash have written the same paths.
    fn content_hash(&self) -> u64 {
        let Some(kind) = self.kind() else { return 0 };
        let content = match kind {
            Kind::Map => {
                let map = self.map.open();
                let fields = map.keys().into_iter().map(|key| {
                    let name = notes::hash(|hasher| hasher.write(key.as_bytes()));
                    notes::hash_of(&[name, map.entry(&key).content_hash()])
                });
                fields.fold(0, u64::wrapping_add)
            }
            Kind::List => {
                let list = self.list.open();
                (0..list.len()).fold(0, |before, at| {
                    let (writer, seq) =
                        list.id(at).map_or((0, 0), |id| (id.replica.as_u128() as u64, id.seq));
                    notes::hash_of(&[before, writer, seq, list.entry(at).content_hash()])
                })
            }
            _ => self.value().stable_hash(),
        };
        content.wrapping_add(kind as u64)
    }
}
