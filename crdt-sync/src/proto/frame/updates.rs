//! The most frequent frame: one or more updates.
//!
//! Each update begins with a varint header. An even header means an addition with the expected values: it has the same
//! writer as the previous update, the next sequence number and the next dot. The header divided by two is the length of
//! the entry that follows. Most updates therefore have one byte of overhead.
//!
//! An odd header has these fields, from its second-lowest bit:
//!
//! - 1 bit: whether this update is the last of the frame
//! - 2 bits: the omitted prefix, see [`packed`](super::packed): 0 none, 1 single writer, 2 an addition with the
//!   expected dot, 3 another addition
//! - the other bits: the writer. 0 is a new id in this frame, and its 16 bytes follow. 1 is a new id of which the first
//!   two bytes follow, see [`short_ids`](super::short_ids). 2 is the writer of the previous update. From 3 on, it is an
//!   index into the ids of the frame, in their order.
//!
//! After an odd header and the id, these fields follow:
//!
//! - the sequence number, as the difference from the expected one: 1 for the first update of a writer, and
//!   then the next
//! - for prefix 3, the dot's sequence number minus one, as the difference from the expected value
//! - the length of the bytes, except in the last update
//! - the bytes
//!
//! Differences use the zigzag code. The expected dot follows the last addition of this writer in this frame.
//! Before the first addition, its sequence number is that of the update.
//!
//! The header of the first update has the top bit set. No other frame begins with this bit, so neither a version nor a
//! kind precedes it. The reader rejects an encoding if a shorter one exists. An update therefore has only one encoding,
//! except that a new id can be short or full.
//!
//! A frame does not depend on earlier frames.

use std::ops::Range;

use crdt_core::clock::CausalContext;
use crdt_core::{Dot, ReplicaId};

use super::packed::{Packed, Prefix};
use super::short_ids::{resolve, short};
use super::{FrameError, UPDATES};
use crate::proto::config::Config;
use crate::proto::error::PeerError;
use crate::proto::log::Update;
use crate::proto::wire::{Reader, Writer};

/// The maximum number of updates in a frame. It limits how long the receiver holds its lock.
const MAX_UPDATES: u64 = 256;
/// The maximum number of ids in a frame. The reader searches them one by one.
const MAX_ORIGINS: usize = 256;

/// The bit of an odd header that marks the last update.
const LAST: u8 = 2;

/// Codes for the omitted prefix in an odd header.
const NO_PREFIX: u64 = 0;
const SINGLE_WRITER: u64 = 1;
const EXPECTED_ADDITION: u64 = 2;
const OTHER_ADDITION: u64 = 3;

/// Codes for the writer in an odd header.
const FULL_ID: u64 = 0;
const SHORT_ID: u64 = 1;
const SAME_WRITER: u64 = 2;
const FIRST_INDEX: u64 = 3;

/// A writer in the frame, with the values that both ends predict for its next update.
#[derive(Clone, Copy)]
struct Origin {
    id: ReplicaId,
    /// The expected sequence number of the next update.
    next_seq: u64,
    /// The expected `prev_seq` of the next addition, see [`Prefix::Addition`]. `None` before the first one.
    prev_seq: Option<u64>,
}

impl Origin {
    fn new(id: ReplicaId) -> Self {
        Self { id, next_seq: 1, prev_seq: None }
    }

    /// Returns the expected `prev_seq` of an addition in the update with this sequence number.
    fn expected(&self, seq: u64) -> u64 {
        self.prev_seq.unwrap_or(seq - 1)
    }

    /// Records an update, and derives the next expected values from it.
    fn advance(&mut self, seq: u64, prefix: Prefix) {
        self.next_seq = seq + 1;
        if let Prefix::Addition { prev_seq: before } = prefix {
            self.prev_seq = Some(before.wrapping_add(1));
        }
    }
}

/// A frame of updates under construction.
pub(crate) struct UpdatesWriter {
    writer: Writer,
    origins: Vec<Origin>,
    /// The index of the last update's writer in `origins`.
    current: Option<usize>,
    /// The offset of the last update's header and the range of its length field. `None` if the header is even.
    last: Option<(usize, Range<usize>)>,
    count: u64,
}

impl UpdatesWriter {
    pub(crate) fn new() -> Self {
        Self { writer: Writer::default(), origins: Vec::new(), current: None, last: None, count: 0 }
    }

    /// Adds an update, unless the frame would exceed `budget`. Always accepts the first one. `can_shorten` returns
    /// whether a short id is unambiguous for the receiver.
    pub(crate) fn push(
        &mut self,
        update: &Update<'_>,
        budget: usize,
        can_shorten: impl FnOnce(ReplicaId) -> bool,
    ) -> bool {
        let Dot { replica, seq } = update.id;
        let index = self.origins.iter().position(|origin| origin.id == replica);
        if index.is_none() && self.origins.len() == MAX_ORIGINS || self.count == MAX_UPDATES {
            return false;
        }
        let mut origin = index.map_or(Origin::new(replica), |index| self.origins[index]);
        let packed = Packed::new(update.bytes, replica);
        let offset = self.writer.len();
        let length = self.write_header(index, &origin, seq, &packed, can_shorten);
        if self.count > 0 && self.writer.len() + packed.rest.len() > budget {
            self.writer.truncate(offset);
            return false;
        }
        self.writer.raw(packed.rest);
        origin.advance(seq, packed.prefix);
        match index {
            Some(index) => self.origins[index] = origin,
            None => self.origins.push(origin),
        }
        self.current = index.or(Some(self.origins.len() - 1));
        self.last = length.map(|length| (offset, length));
        self.count += 1;
        true
    }

    /// Writes everything before the bytes of the update. Returns the range of the length field if the header is odd.
    fn write_header(
        &mut self,
        index: Option<usize>,
        origin: &Origin,
        seq: u64,
        packed: &Packed<'_>,
        can_shorten: impl FnOnce(ReplicaId) -> bool,
    ) -> Option<Range<usize>> {
        let len = packed.rest.len() as u64;
        let seq_delta = zigzag(seq, origin.next_seq);
        let (prefix_code, dot_delta) = match packed.prefix {
            Prefix::Empty => (NO_PREFIX, 0),
            Prefix::SingleWriter => (SINGLE_WRITER, 0),
            Prefix::Addition { prev_seq: before } => match zigzag(before, origin.expected(seq)) {
                0 => (EXPECTED_ADDITION, 0),
                skipped => (OTHER_ADDITION, skipped),
            },
        };
        let writer_code = match index {
            None if can_shorten(origin.id) => SHORT_ID,
            None => FULL_ID,
            Some(_) if index == self.current => SAME_WRITER,
            Some(index) => FIRST_INDEX + index as u64,
        };
        if (writer_code, seq_delta, prefix_code) == (SAME_WRITER, 0, EXPECTED_ADDITION) {
            self.writer.number(len << 1);
            return None;
        }
        self.writer.number(1 | prefix_code << 2 | writer_code << 4);
        match writer_code {
            FULL_ID => self.writer.id(origin.id),
            SHORT_ID => self.writer.raw(&short(origin.id)),
            _ => {}
        }
        self.writer.number(seq_delta);
        if prefix_code == OTHER_ADDITION {
            self.writer.number(dot_delta);
        }
        let begin = self.writer.len();
        self.writer.number(len);
        Some(begin..self.writer.len())
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        let mut bytes = self.writer.finish();
        // The last update extends to the end of the frame, so it needs no length.
        if let Some((header, length)) = self.last {
            bytes[header] |= LAST;
            bytes.drain(length);
        }
        if let Some(first) = bytes.first_mut() {
            *first |= UPDATES;
        }
        bytes
    }
}

/// Encodes the difference between two numbers. The result is small if the difference is near zero, positive
/// or negative.
fn zigzag(number: u64, expected: u64) -> u64 {
    let difference = number.wrapping_sub(expected).cast_signed();
    (difference << 1 ^ difference >> 63).cast_unsigned()
}

/// Returns the number with this difference from the expected one.
fn unzigzag(delta: u64, expected: u64) -> u64 {
    expected.wrapping_add(delta >> 1 ^ (delta & 1).wrapping_neg())
}

/// A reader for the updates of a frame.
pub(crate) struct Updates<'a> {
    reader: Reader<'a>,
    origins: Vec<Origin>,
    current: Option<usize>,
    max_update_bytes: usize,
    unresolved: bool,
}

impl<'a> Updates<'a> {
    /// Creates a decoder. `reader` must be at the beginning of the frame.
    pub(crate) fn new(reader: Reader<'a>, config: &Config) -> Self {
        let max_update_bytes = config.max_update_bytes;
        Self { reader, origins: Vec::new(), current: None, max_update_bytes, unresolved: false }
    }

    /// Returns the next update, or `None` at the end. `ids` are the ids that this node knows.
    pub(crate) fn next(&mut self, ids: &CausalContext) -> Option<Result<(Dot, Packed<'a>), PeerError>> {
        let is_done = self.unresolved || self.reader.is_empty();
        if is_done { None } else { self.read(ids).transpose() }
    }

    /// Returns whether a short id matched no known id, or several. The rest of the frame is then lost.
    pub(crate) fn is_unresolved(&self) -> bool {
        self.unresolved
    }

    fn read(&mut self, ids: &CausalContext) -> Result<Option<(Dot, Packed<'a>)>, PeerError> {
        let header = match self.current {
            None => u64::from(self.reader.u8()? & !UPDATES),
            Some(_) => self.reader.number()?,
        };
        if header & 1 == 0 {
            let index = self.current.ok_or(FrameError::Number)?;
            let next = self.origins[index].next_seq;
            let rest = self.reader.take(header >> 1)?;
            let prev_seq = self.origins[index].expected(next);
            return self.finish_update(index, next, Prefix::Addition { prev_seq }, rest).map(Some);
        }
        let last = header & u64::from(LAST) != 0;
        let prefix_code = header >> 2 & 3;
        let writer_code = header >> 4;
        let Some(index) = self.read_origin(writer_code, ids)? else { return Ok(None) };
        let (seq, prefix) = self.read_seq_and_prefix(index, writer_code, prefix_code)?;
        let rest = if last { self.reader.rest() } else { self.reader.bytes()? };
        if !last && self.reader.is_empty() {
            return Err(FrameError::Value.into());
        }
        self.finish_update(index, seq, prefix, rest).map(Some)
    }

    /// Reads the sequence number and the prefix of an update with an odd header.
    fn read_seq_and_prefix(
        &mut self,
        index: usize,
        writer_code: u64,
        prefix_code: u64,
    ) -> Result<(u64, Prefix), PeerError> {
        let origin = self.origins[index];
        let seq_delta = self.reader.number()?;
        let seq = unzigzag(seq_delta, origin.next_seq);
        if seq == 0 {
            return Err(FrameError::Number.into());
        }
        let expected = origin.expected(seq);
        let prefix = match prefix_code {
            NO_PREFIX => Prefix::Empty,
            SINGLE_WRITER => Prefix::SingleWriter,
            // Not canonical: the encoder uses an even header for this case.
            EXPECTED_ADDITION if (writer_code, seq_delta) == (SAME_WRITER, 0) => {
                return Err(FrameError::Value.into());
            }
            EXPECTED_ADDITION => Prefix::Addition { prev_seq: expected },
            _ => match self.reader.number()? {
                0 => return Err(FrameError::Value.into()),
                skipped => Prefix::Addition { prev_seq: unzigzag(skipped, expected) },
            },
        };
        Ok((seq, prefix))
    }

    /// Validates an update, advances its writer's expected values, and returns the update.
    fn finish_update(
        &mut self,
        index: usize,
        seq: u64,
        prefix: Prefix,
        rest: &'a [u8],
    ) -> Result<(Dot, Packed<'a>), PeerError> {
        let id = self.origins[index].id;
        let packed = Packed { origin: id, prefix, rest };
        if packed.len() > self.max_update_bytes {
            let found = packed.len() as u64;
            let allowed = self.max_update_bytes as u64;
            return Err(PeerError::LimitExceeded { limit: "max_update_bytes", found, allowed });
        }
        if seq > Dot::MAX_SEQ {
            return Err(FrameError::Number.into());
        }
        if !packed.is_shortest() {
            return Err(FrameError::Value.into());
        }
        self.origins[index].advance(seq, prefix);
        self.current = Some(index);
        Ok((Dot::new(id, seq), packed))
    }

    /// Returns the index of the writer in `origins`, or `None` if its short id is not unique or unknown.
    fn read_origin(&mut self, writer_code: u64, ids: &CausalContext) -> Result<Option<usize>, PeerError> {
        let id = match writer_code {
            FULL_ID => Some(self.reader.id()?),
            SHORT_ID => resolve(self.reader.array()?, ids),
            _ => return self.known_origin(writer_code).map(Some),
        };
        self.unresolved = id.is_none();
        id.map(|id| self.new_origin(id)).transpose()
    }

    fn known_origin(&self, writer_code: u64) -> Result<usize, PeerError> {
        let current = self.current.ok_or(FrameError::Number)?;
        if writer_code == SAME_WRITER {
            return Ok(current);
        }
        let index = usize::try_from(writer_code - FIRST_INDEX).map_err(|_| FrameError::Number)?;
        if index >= self.origins.len() {
            return Err(FrameError::Number.into());
        }
        if index == current {
            return Err(FrameError::Value.into());
        }
        Ok(index)
    }

    fn new_origin(&mut self, id: ReplicaId) -> Result<usize, PeerError> {
        if self.origins.iter().any(|origin| origin.id == id) || self.origins.len() == MAX_ORIGINS {
            return Err(FrameError::Order.into());
        }
        self.origins.push(Origin::new(id));
        Ok(self.origins.len() - 1)
    }
}

#[cfg(test)]
mod tests;
