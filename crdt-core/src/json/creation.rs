//! Document creation. Initial values lose against edits and against earlier creations.
//!
//! A replica that lacks a document cannot know whether another one has it. So the values of a creation get a *weak*
//! timestamp, which lies in 1970 and decreases with time. The ordinary last-writer-wins merge of every version then
//! gives the right order.

use super::node::notes::{self, CLAIM, RUN, Topic};
use super::{Json, JsonEditor, Step};
use crate::clock::Stamp;
use crate::doc::Doc;
use crate::dot::ReplicaId;

/// Weak timestamps are in `WEAK_END / 2..WEAK_END`.
const WEAK_END: u64 = 1 << 48;
/// The idempotency claim that all creations with a text share. Its [`RUN`] note has the sequence number of the first
/// dot.
pub(super) const CREATION: Topic = notes::request_topic(CLAIM, (0, 0));

/// Returns the weak timestamp for a time.
pub(super) fn weak_stamp(time: Stamp) -> Stamp {
    Stamp::from_bits(WEAK_END - 1 - time.millis().min(WEAK_END / 2 - 1))
}

/// Replaces a weak timestamp with one that wins against all creations. Other timestamps are unchanged.
pub(super) fn strong_stamp(stamp: Stamp) -> Stamp {
    if (WEAK_END / 2..WEAK_END).contains(&stamp.to_bits()) { Stamp::from_bits(WEAK_END) } else { stamp }
}

impl Doc<Json> {
    /// Returns whether a creation earlier than `writer`'s wrote this text at `path`. The text may have been edited
    /// since.
    pub(super) fn has_original(&self, path: &[Step<'_>], text: &str, writer: ReplicaId) -> bool {
        let node = self.stored_descendant(path);
        let notes = node.and_then(|node| node.note_cell(notes::original_topic(text)));
        let writers = notes.into_iter().flat_map(|notes| notes.dots()).map(|dot| self.ids().dot(dot).replica);
        writers.skip_while(|other| *other != writer).nth(1).is_some()
    }
}

impl JsonEditor<'_> {
    /// Makes the following changes a creation. Call it at the root of a document without a value, and
    /// [`end_creation`](Self::end_creation) after the changes.
    #[doc(hidden)]
    pub fn begin_creation(&self) {
        self.tx.json.creation.set(Some((weak_stamp(self.tx.stamp(None)), self.tx.next_seq())));
    }

    /// Records the initial content of a text during a creation, so that duplicates can be detected.
    pub(super) fn record_original(&self, text: &str) {
        if self.tx.json.creation.get().is_some() && !text.is_empty() {
            self.tx.json.has_text.set(true);
            // Use the timestamp of an idempotent request, because its deduplication must keep the same copy.
            let stamp = self.tx.run.get().map_or_else(|| self.tx.stamp(None), |run| run.stamp);
            self.write_note(notes::original_topic(text), stamp, 0);
        }
    }

    /// Ends a creation. All creations with a text count as executions of one request, so that
    /// [`repair_repeats`](crate::Doc::repair_repeats) removes duplicate texts. Does nothing outside a creation.
    #[doc(hidden)]
    pub fn end_creation(&self) {
        if let Some((_, first)) = self.tx.json.creation.take()
            && self.tx.json.has_text.get()
        {
            let stamp = self.tx.stamp(None);
            self.write_note(CREATION, stamp, 0);
            self.write_note(notes::with_subject(CREATION, RUN), stamp, first.into());
        }
    }
}
