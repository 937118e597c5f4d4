//! An outgoing state transfer.

use std::time::Duration;

use crdt_core::Span;
use crdt_core::clock::CausalContext;

use super::receiver::PROGRESS;
use crate::proto::config::Config;
use crate::proto::document::{Document, MaxChunk, TransferId};
use crate::proto::frame::{Frame, max_spans};
use crate::proto::log::Position;

/// One state transfer to one peer.
pub(in crate::proto) struct OutgoingTransfer {
    transfer: TransferId,
    pub(in crate::proto) id: u64,
    /// The updates applied at the start. The receiver adds them to its version vector at the end.
    pub(in crate::proto) updates: CausalContext,
    /// Updates of which the document may have had only a part at the start.
    parts: CausalContext,
    /// Dots that the receiver had seen and the document had not.
    unseen: CausalContext,
    /// Ranges for the next question to the receiver.
    questions: Vec<Span>,
    /// The log keeps all updates from this position on. They are newer than the start and are sent after the
    /// transfer.
    pub(in crate::proto) pin: Position,
    /// The transfer counts as stalled at this time, unless it makes progress before.
    pub(in crate::proto) deadline: Duration,
    most: MaxChunk,
    /// The size in bytes of a chunk that exceeds the receiver's limit.
    too_large: Option<usize>,
    /// Whether the last chunk had no entries. The rest is then mostly dots of removed entries.
    is_bare: bool,
    /// The size in bytes of the largest chunk so far.
    pub(in crate::proto) largest: usize,
    stage: Stage,
    /// The chunk that is being sent, and how many bytes of it have been sent.
    chunk: Vec<u8>,
    out: usize,
    /// The number of frames with chunks and questions sent so far.
    frames: u64,
    /// The index of the open question.
    asked: Option<u64>,
}

/// The state of the donor at the start, and the receiver's limits.
pub(in crate::proto) struct Start {
    pub(in crate::proto) updates: CausalContext,
    pub(in crate::proto) parts: CausalContext,
    pub(in crate::proto) unseen: CausalContext,
    pub(in crate::proto) most: MaxChunk,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Begin,
    Chunks,
    Ended,
}

/// A chunk without entries has this many times as many dots.
const BARE: usize = 64;
/// Bytes of a chunk frame, except the content.
const HEAD: usize = 2 + 10 + 10 + 1;

impl OutgoingTransfer {
    pub(in crate::proto) fn begin(
        doc: &mut dyn Document,
        receiver: &CausalContext,
        id: u64,
        start: Start,
        pin: Position,
        deadline: Duration,
        config: &Config,
    ) -> Self {
        let transfer = doc.begin_transfer(receiver, config.walk_stash, start.most);
        Self {
            transfer,
            id,
            updates: start.updates,
            parts: start.parts,
            unseen: start.unseen,
            questions: doc.compare(transfer, id, config.walk_ranges.min(max_spans(config))),
            pin,
            deadline,
            most: start.most,
            too_large: None,
            is_bare: false,
            largest: 0,
            stage: Stage::Begin,
            chunk: Vec::new(),
            out: 0,
            frames: 0,
            asked: None,
        }
    }

    /// Ends the transfer in the document, which then frees its data.
    pub(in crate::proto) fn end(&self, doc: &mut dyn Document) {
        doc.end_transfer(self.transfer);
    }

    /// Returns whether the transfer has failed: too many entries were removed, or a chunk is larger than the
    /// receiver accepts.
    pub(in crate::proto) fn is_overflown(&self, doc: &dyn Document) -> bool {
        self.too_large.is_some() || doc.is_overflown(self.transfer)
    }

    /// Returns the size in bytes of a chunk that is larger than the receiver accepts.
    pub(in crate::proto) fn too_large(&self) -> Option<usize> {
        self.too_large
    }

    /// Returns whether the transfer sent enough data for the next one to have less to do.
    pub(in crate::proto) fn made_progress(&self) -> bool {
        self.frames >= PROGRESS
    }

    /// Returns whether the receiver has not answered the last question.
    pub(in crate::proto) fn awaits_answer(&self) -> bool {
        self.asked.is_some()
    }

    /// Returns whether the first frame was sent.
    pub(in crate::proto) fn has_begun(&self) -> bool {
        self.stage != Stage::Begin
    }

    /// Returns whether the last frame was sent.
    pub(in crate::proto) fn is_ended(&self) -> bool {
        self.stage == Stage::Ended
    }

    /// Returns the next frame, of about `budget` bytes. Returns `None` while it waits for the receiver's
    /// answer, or if the transfer has failed. Chunks begin with `first_chunk` bytes, and double up to `batch_bytes`.
    pub(in crate::proto) fn next_frame(
        &mut self,
        doc: &mut dyn Document,
        budget: usize,
        first_chunk: usize,
        config: &Config,
    ) -> Option<Vec<u8>> {
        let id = self.id;
        if self.stage == Stage::Begin {
            self.stage = Stage::Chunks;
            let (updates, parts) = (self.updates.clone(), self.parts.clone());
            let unseen = std::mem::take(&mut self.unseen);
            return Some(Frame::Begin { id, updates, parts, unseen }.encode());
        }
        if !self.questions.is_empty() {
            return Some(self.ask());
        }
        if self.out == self.chunk.len() && !self.next_chunk(doc, first_chunk, config) {
            if doc.is_comparing(self.transfer) {
                return None;
            }
            self.stage = Stage::Ended;
            return Some(Frame::End { id, chunks: self.frames }.encode());
        }
        if self.is_overflown(doc) {
            return None;
        }
        let room = budget.min(config.max_frame).saturating_sub(HEAD).max(1);
        let left = &self.chunk[self.out..];
        let bytes = &left[..left.len().min(room)];
        let last = bytes.len() == left.len();
        let frame = Frame::Chunk { id, index: self.frames, last, bytes }.encode();
        self.out += bytes.len();
        self.frames += 1;
        Some(frame)
    }

    /// Asks the receiver for differences in ranges. Chunks continue until it answers.
    fn ask(&mut self) -> Vec<u8> {
        let (id, index, spans) = (self.id, self.frames, std::mem::take(&mut self.questions));
        self.frames += 1;
        self.asked = Some(index);
        Frame::Compare { id, index, spans }.encode()
    }

    /// Processes the receiver's answer to the question with this index.
    pub(in crate::proto) fn answered(
        &mut self,
        doc: &mut dyn Document,
        (index, spans): (u64, &[Span]),
        config: &Config,
    ) {
        if self.asked.take_if(|asked| *asked == index).is_some() {
            self.questions = doc.narrow(self.transfer, spans, config.transfer_pieces(), max_spans(config));
        }
    }

    /// Reads the next chunk from the document. Returns false if there is no more data.
    fn next_chunk(&mut self, doc: &mut dyn Document, first_chunk: usize, config: &Config) -> bool {
        // The dot of a removed entry takes one or two bytes. Frames with only a few of them would be slow.
        let is_bare = self.is_bare && !self.most.is_compact;
        let most = if is_bare { config.walk_entries.saturating_mul(BARE) } else { config.walk_entries };
        let bytes = first_chunk.max(self.largest.saturating_mul(2)).min(config.batch_bytes);
        let next = doc.next_chunk(self.transfer, most, bytes);
        let Some(chunk) = next else { return false };
        self.is_bare = chunk.as_ref().is_ok_and(|chunk| chunk.entries == 0);
        if !chunk.as_ref().is_ok_and(|chunk| self.most.fits(chunk)) {
            self.too_large = Some(chunk.as_ref().map_or(usize::MAX, |chunk| chunk.bytes.len()));
        }
        (self.chunk, self.out) = (chunk.map_or_else(|_| Vec::new(), |chunk| chunk.bytes), 0);
        self.largest = self.largest.max(self.chunk.len());
        true
    }
}
