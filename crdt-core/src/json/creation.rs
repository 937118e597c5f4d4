//! Document creation. Initial values lose against edits, and the expiry time of a creation applies to no older document.
//!
//! A replica that lacks a document cannot know whether another one has written to it. So the values of a creation get a
//! *weak* timestamp, which lies in 1970 and decreases with time. It is lower still if the document expires, so that a
//! temporary document never replaces a permanent one. The ordinary last-writer-wins merge then gives the right order.
//!
//! A stored creation of release 0.2.0 or earlier ends with three notes under consecutive dots: [`CREATION`], [`EXTENT`] and
//! [`SUMMARY`]. `rival_creations.rs` reads them.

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

/// The idempotency claim that all creations share. Without the other two notes, it marks a
/// [permanent](JsonEditor::claim_document) first value.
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
        self.expiring_creations().max().or_else(|| self.first_writes().next())
    }

    /// Returns whether the expiry times of this many first writes are void, because the document has another origin that
    /// wins against them. The earliest one was made at `created_ms`.
    #[doc(hidden)]
    #[must_use]
    pub fn outlives_creations(&self, count: usize, created_ms: u64) -> bool {
        let expiring_claims = self.notes_on(SUMMARY).filter(|note| notes::number(note) < 0).count();
        let is_permanent = |origin| match origin {
            // An expiry time that belongs to no creation is that of the initial content itself.
            Origin::InitialContent => self.expiring_creations().count().max(expiring_claims) >= count,
            Origin::ExpiringCreation => false,
            Origin::PermanentCreation => true,
            Origin::Edit => self.notes_on(CREATION).count() > expiring_claims,
        };
        // A later first write is an edit that has overtaken the creation, and edits keep the expiry.
        self.register().inner.iter().any(|root| is_permanent(Origin::of(root.stamp)))
            || self.first_writes().any(|written_ms| written_ms < created_ms)
    }

    /// Returns the times of the creations with an expiry.
    fn expiring_creations(&self) -> impl Iterator<Item = u64> {
        let stamps = self.register().inner.iter().map(|root| root.stamp);
        let expiring =
            stamps.filter(|stamp| Origin::of(*stamp) == Origin::ExpiringCreation && *stamp != WEAKEST);
        expiring.map(|stamp| WEAK_END - WEAK_HALF - 1 - stamp.to_bits())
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
    /// Makes the rest of this edit a creation. Call it at the root of a document without a value.
    #[doc(hidden)]
    pub fn begin_creation(&self) {
        self.tx.json.creation.set(Some(weak_stamp(self.tx.stamp(None))));
    }

    /// Works like [`begin_creation`](Self::begin_creation) for a document that gets an expiry time.
    #[doc(hidden)]
    pub fn begin_expiring_creation(&self) {
        let weak = Stamp::from_bits(weak_stamp(self.tx.stamp(None)).to_bits() - WEAK_HALF);
        self.tx.json.creation.set(Some(weak));
    }

    /// Records that this edit has set the whole value of a new document. The expiry time of a concurrent creation is then
    /// void.
    #[doc(hidden)]
    pub fn claim_document(&self) {
        self.write_note(CREATION, self.tx.stamp(None), 0);
    }
}
