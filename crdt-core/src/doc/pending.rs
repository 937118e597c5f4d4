//! The receiver's side of a state transfer: buffers chunks until the transfer is complete.

use alloc::vec::Vec;
use core::{fmt, mem};

use super::reconciliation::Union;
use super::{Delta, Doc, Past, Span};
use crate::clock::CausalContext;
use crate::few::Few;
use crate::view::Crdt;

/// The estimated memory of an entry, excluding its content.
const ENTRY_BYTES: usize = 128;
/// The estimated memory of a run of dots.
const RUN_BYTES: usize = 32;
/// The number of entries copied per batch. Batching bounds memory, because entries are larger in a delta than in a
/// document.
const COPY_BATCH_LEN: usize = 1024;

/// Buffers the received chunks of a state transfer ([`Walk`](super::Walk)), which are not yet visible in the document.
///
/// The chunks form a second document. At the end, the smaller document is merged into the larger one. A joining node
/// therefore does most of the work while chunks arrive, and the final step is short.
pub struct Pending<T: Crdt> {
    /// The entries that the current donor has seen. Neither this document nor `deferred` has a dead dot.
    entries: Doc<T>,
    /// Entries from earlier donors that the current donor has never seen. They are held back, because it cannot send
    /// the rest of their updates.
    deferred: Doc<T>,
    /// The dots that are dead at the current donor.
    dead: CausalContext,
    entry_bytes: usize,
    dead_bytes: usize,
}

impl<T: Crdt> Pending<T> {
    /// Creates an empty chunk buffer for `doc`.
    #[must_use]
    #[doc(alias = "new")]
    pub fn beside(doc: &Doc<T>) -> Self {
        Self {
            entries: empty_like(doc),
            deferred: empty_like(doc),
            dead: CausalContext::default(),
            entry_bytes: 0,
            dead_bytes: 0,
        }
    }

    /// Begins a state transfer. `common` has the dots that both sides have seen, whose entries the donor does not send.
    pub fn begin(&mut self, common: &CausalContext) {
        // An earlier donor's removals may cover only part of an update. The new donor sends all of its removals anyway.
        drop(self.take_removals());
        absorb(&mut self.entries, &mut self.deferred);
        let unseen = self.entries.context().difference(common);
        if unseen.is_empty() {
            return;
        }
        mem::swap(&mut self.entries, &mut self.deferred);
        self.entries = copy_without(&self.deferred, &unseen);
        if self.entries.live_len() > 0 {
            self.deferred = copy_without(&self.deferred, common);
        }
    }

    /// Buffers a chunk whose wire size was `encoded_len`. Returns whether it had new entries or removals.
    pub fn add(&mut self, doc: &Doc<T>, mut chunk: Delta<T>, encoded_len: usize) -> bool {
        let dead = mem::take(&mut chunk.dead);
        let has_removals = self.dead.union_with(&dead);
        if has_removals {
            self.dead_bytes = self.dead_bytes.saturating_add(dead.runs().saturating_mul(RUN_BYTES));
        }
        // Drop the dots that `doc` has seen. The entry under a dot must never change (I2), even if the buffer later
        // replaces `doc`.
        let live = chunk.live();
        let seen: CausalContext =
            live.iter().filter_map(|(id, seqs)| Some((id, seqs.intersection(doc.seen_seqs(id)?)))).collect();
        if !seen.is_empty() {
            chunk = chunk.without(&seen);
        }
        let bytes = (chunk.entries.len() + chunk.unreadable_len()).saturating_mul(ENTRY_BYTES);
        let has_entries = self.entries.merge(chunk);
        if has_entries {
            self.entry_bytes = self.entry_bytes.saturating_add(bytes).saturating_add(encoded_len);
        }
        has_entries || has_removals
    }

    /// Moves the [entries](Self::entries) of a completed transfer into `doc`, without removing any. Returns whether
    /// `doc` has changed. Merge the [removals](Self::take_removals) next.
    pub fn move_entries(&mut self, doc: &mut Doc<T>) -> bool {
        let old_len = doc.live_len();
        let buffered = self.entries.live_len() + self.deferred.live_len();
        // Only the deferred entries stay buffered, so scale the estimate down to their share.
        self.entry_bytes =
            self.entry_bytes.div_ceil(buffered.max(1)).saturating_mul(self.deferred.live_len());
        absorb(doc, &mut self.entries);
        debug_assert!(doc.live_len() >= old_len, "pending entries come without dead dots");
        doc.live_len() > old_len
    }

    /// Takes the removals of the current transfer.
    pub fn take_removals(&mut self) -> Delta<T> {
        self.dead_bytes = 0;
        Delta::new(Few::default(), mem::take(&mut self.dead))
    }

    /// Returns the entries of the current transfer.
    #[must_use]
    pub fn entries(&self) -> &Doc<T> {
        &self.entries
    }

    /// Returns the dots that the next donor need not send.
    #[must_use]
    pub fn dots(&self) -> CausalContext {
        let mut dots = self.entries.context();
        dots.union_with(&self.deferred.context());
        dots
    }

    /// Returns the estimated memory use in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.entry_bytes.saturating_add(self.dead_bytes)
    }

    /// Works like [`Past::answer`], but counts the buffered entries as live. Otherwise the donor would not send the
    /// removal of an entry that an earlier transfer delivered.
    #[must_use]
    pub fn answer(
        &self,
        doc: &Doc<T>,
        past: &Past,
        questions: &[Span],
        pieces: usize,
        most: usize,
    ) -> Vec<Span> {
        past.respond(&Union([doc, &self.entries]), questions, pieces, most)
    }
}

impl<T: Crdt> fmt::Debug for Pending<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pending").field("bytes", &self.bytes()).finish_non_exhaustive()
    }
}

#[inline(never)]
fn empty_like<T: Crdt>(doc: &Doc<T>) -> Doc<T> {
    Doc::with_key(doc.index.key())
}

/// Merges `other` into `doc`, and empties it. The cost is the size of the smaller one.
#[inline(never)]
fn absorb<T: Crdt>(doc: &mut Doc<T>, other: &mut Doc<T>) {
    if other.live_len() > doc.live_len() {
        mem::swap(doc, other);
    }
    doc.merge_from(other);
    *other = empty_like(doc);
}

/// Returns a copy of `doc` that has never seen `dots`.
#[inline(never)]
fn copy_without<T: Crdt>(doc: &Doc<T>, dots: &CausalContext) -> Doc<T> {
    let mut copy = empty_like(doc);
    let mut transfer = doc.walk(dots, 0).in_runs();
    while let Some(chunk) = transfer.next_chunk(doc, COPY_BATCH_LEN, usize::MAX, |_| 0) {
        copy.merge(chunk);
    }
    copy
}
