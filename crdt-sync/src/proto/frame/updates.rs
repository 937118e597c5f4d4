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

use super::packed::{Form, Packed};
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
const WHOLE: u64 = 0;
const OWN: u64 = 1;
const EXPECTED: u64 = 2;
const ADDITION: u64 = 3;

/// Codes for the writer in an odd header.
const NEW: u64 = 0;
const SHORT: u64 = 1;
const SAME: u64 = 2;
const FIRST: u64 = 3;

/// A writer in the frame, with the values that both ends predict for its next update.
#[derive(Clone, Copy)]
struct Origin {
    id: ReplicaId,
    /// The expected sequence number of the next update.
    next: u64,
    /// The expected `prev_seq` of the next addition, see [`Prefix::Addition`]. `None` before the first one.
    before: Option<u64>,
}

impl Origin {
    fn new(id: ReplicaId) -> Self {
        Self { id, next: 1, before: None }
    }

    /// Returns the expected `prev_seq` of an addition in the update with this sequence number.
    fn expected(&self, seq: u64) -> u64 {
        self.before.unwrap_or(seq - 1)
    }

    /// Records an update, and derives the next expected values from it.
    fn pass(&mut self, seq: u64, form: Form) {
        self.next = seq + 1;
        if let Form::Addition { before } = form {
            self.before = Some(before.wrapping_add(1));
        }
    }
}

/// A frame of updates under construction.
pub(crate) struct UpdatesWriter {
    to: Writer,
    origins: Vec<Origin>,
    /// The index of the last update's writer in `origins`.
    current: Option<usize>,
    /// The offset of the last update's header and the range of its length field. `None` if the header is even.
    last: Option<(usize, Range<usize>)>,
    count: u64,
}

impl UpdatesWriter {
    pub(crate) fn new() -> Self {
        Self { to: Writer::default(), origins: Vec::new(), current: None, last: None, count: 0 }
    }

    /// Adds an update, unless the frame would exceed `budget`. Always accepts the first one. `can_shorten` returns
    /// whether a short id is unambiguous for the receiver.
    pub(crate) fn push(
        &mut self,
        update: &Update<'_>,
        budget: usize,
        is_told: impl FnOnce(ReplicaId) -> bool,
    ) -> bool {
        let Dot { replica, seq } = update.number;
        let place = self.origins.iter().position(|origin| origin.id == replica);
        if place.is_none() && self.origins.len() == MAX_ORIGINS || self.count == MAX_UPDATES {
            return false;
        }
        let mut origin = place.map_or(Origin::new(replica), |place| self.origins[place]);
        let packed = Packed::new(update.bytes, replica);
        let at = self.to.len();
        let length = self.head(place, &origin, seq, &packed, is_told);
        if self.count > 0 && self.to.len() + packed.rest.len() > budget {
            self.to.truncate(at);
            return false;
        }
        self.to.raw(packed.rest);
        origin.pass(seq, packed.form);
        match place {
            Some(place) => self.origins[place] = origin,
            None => self.origins.push(origin),
        }
        self.current = place.or(Some(self.origins.len() - 1));
        self.last = length.map(|length| (at, length));
        self.count += 1;
        true
    }

    /// Writes everything before the bytes of the update. Returns the range of the length field if the header is odd.
    fn head(
        &mut self,
        place: Option<usize>,
        origin: &Origin,
        seq: u64,
        packed: &Packed<'_>,
        is_told: impl FnOnce(ReplicaId) -> bool,
    ) -> Option<Range<usize>> {
        let len = packed.rest.len() as u64;
        let step = zigzag(seq, origin.next);
        let (form, skipped) = match packed.form {
            Form::Whole => (WHOLE, 0),
            Form::Own => (OWN, 0),
            Form::Addition { before } => match zigzag(before, origin.expected(seq)) {
                0 => (EXPECTED, 0),
                skipped => (ADDITION, skipped),
            },
        };
        let name = match place {
            None if is_told(origin.id) => SHORT,
            None => NEW,
            Some(_) if place == self.current => SAME,
            Some(place) => FIRST + place as u64,
        };
        if (name, step, form) == (SAME, 0, EXPECTED) {
            self.to.number(len << 1);
            return None;
        }
        self.to.number(1 | form << 2 | name << 4);
        match name {
            NEW => self.to.id(origin.id),
            SHORT => self.to.raw(&short(origin.id)),
            _ => {}
        }
        self.to.number(step);
        if form == ADDITION {
            self.to.number(skipped);
        }
        let begin = self.to.len();
        self.to.number(len);
        Some(begin..self.to.len())
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        let mut bytes = self.to.finish();
        // The last update extends to the end of the frame, so it needs no length.
        if let Some((head, length)) = self.last {
            bytes[head] |= LAST;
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
fn unzigzag(step: u64, expected: u64) -> u64 {
    expected.wrapping_add(step >> 1 ^ (step & 1).wrapping_neg())
}

/// A reader for the updates of a frame.
pub(crate) struct Updates<'a> {
    from: Reader<'a>,
    origins: Vec<Origin>,
    current: Option<usize>,
    max_update_bytes: usize,
    unresolved: bool,
}

impl<'a> Updates<'a> {
    /// Creates a decoder. `reader` must be at the beginning of the frame.
    pub(crate) fn new(from: Reader<'a>, config: &Config) -> Self {
        let max_update_bytes = config.max_update_bytes;
        Self { from, origins: Vec::new(), current: None, max_update_bytes, unresolved: false }
    }

    /// Returns the next update, or `None` at the end. `ids` are the ids that this node knows.
    pub(crate) fn next(&mut self, ids: &CausalContext) -> Option<Result<(Dot, Packed<'a>), PeerError>> {
        let over = self.unresolved || self.from.is_empty();
        if over { None } else { self.read(ids).transpose() }
    }

    /// Returns whether a short id matched no known id, or several. The rest of the frame is then lost.
    pub(crate) fn is_unresolved(&self) -> bool {
        self.unresolved
    }

    fn read(&mut self, ids: &CausalContext) -> Result<Option<(Dot, Packed<'a>)>, PeerError> {
        let head = match self.current {
            None => u64::from(self.from.u8()? & !UPDATES),
            Some(_) => self.from.number()?,
        };
        if head & 1 == 0 {
            let place = self.current.ok_or(FrameError::Number)?;
            let next = self.origins[place].next;
            let rest = self.from.take(head >> 1)?;
            let before = self.origins[place].expected(next);
            return self.passed(place, next, Form::Addition { before }, rest).map(Some);
        }
        let last = head & u64::from(LAST) != 0;
        let form = head >> 2 & 3;
        let name = head >> 4;
        let Some(place) = self.place(name, ids)? else { return Ok(None) };
        let (seq, form) = self.number(place, name, form)?;
        let rest = if last { self.from.rest() } else { self.from.bytes()? };
        if !last && self.from.is_empty() {
            return Err(FrameError::Value.into());
        }
        self.passed(place, seq, form, rest).map(Some)
    }

    /// Reads the sequence number and the prefix of an update with an odd header.
    fn number(&mut self, place: usize, name: u64, form: u64) -> Result<(u64, Form), PeerError> {
        let origin = self.origins[place];
        let step = self.from.number()?;
        let seq = unzigzag(step, origin.next);
        if seq == 0 {
            return Err(FrameError::Number.into());
        }
        let expected = origin.expected(seq);
        let form = match form {
            WHOLE => Form::Whole,
            OWN => Form::Own,
            // Not canonical: the encoder uses an even header for this case.
            EXPECTED if (name, step) == (SAME, 0) => return Err(FrameError::Value.into()),
            EXPECTED => Form::Addition { before: expected },
            _ => match self.from.number()? {
                0 => return Err(FrameError::Value.into()),
                skipped => Form::Addition { before: unzigzag(skipped, expected) },
            },
        };
        Ok((seq, form))
    }

    /// Validates an update, advances its writer's expected values, and returns the update.
    fn passed(
        &mut self,
        place: usize,
        seq: u64,
        form: Form,
        rest: &'a [u8],
    ) -> Result<(Dot, Packed<'a>), PeerError> {
        let id = self.origins[place].id;
        let packed = Packed { origin: id, form, rest };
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
        self.origins[place].pass(seq, form);
        self.current = Some(place);
        Ok((Dot::new(id, seq), packed))
    }

    /// Returns the index of the writer in `origins`, or `None` if its short id is not unique or unknown.
    fn place(&mut self, name: u64, ids: &CausalContext) -> Result<Option<usize>, PeerError> {
        let id = match name {
            NEW => Some(self.from.id()?),
            SHORT => resolve(self.from.array()?, ids),
            _ => return self.named_before(name).map(Some),
        };
        self.unresolved = id.is_none();
        id.map(|id| self.new_origin(id)).transpose()
    }

    fn named_before(&self, name: u64) -> Result<usize, PeerError> {
        let current = self.current.ok_or(FrameError::Number)?;
        if name == SAME {
            return Ok(current);
        }
        let place = usize::try_from(name - FIRST).map_err(|_| FrameError::Number)?;
        if place >= self.origins.len() {
            return Err(FrameError::Number.into());
        }
        if place == current {
            return Err(FrameError::Value.into());
        }
        Ok(place)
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
