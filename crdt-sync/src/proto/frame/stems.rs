//! Path compression: a frame omits the long path of an update if an earlier frame of the connection had it.
//!
//! Updates at the same deep path have nearly the same [stem](crdt_core::codec::stem_of). Both ends cache the recent
//! stems. The receiver restores the exact frame, so logs and stores see whole updates (I12). The fields are:
//!
//! - the serial number of the new stem, from 1, times four, plus its cache slot
//! - the distance in serial numbers to the *base*, the most similar cached stem, or 0 without one
//! - the position of the stem in the frame
//! - the length of the route, which counts as the end of the stem, and the number of bytes between the two in the frame
//! - the lengths of the prefix and the suffix copied from the base, and the number of literal bytes between them
//! - the frame of updates without the copied bytes
//!
//! If the earlier frame was lost, this one is lost too. The sender then rewinds, which repairs both.

use std::ops::Range;

use super::{FrameError, Kind, UPDATES, start};
use crate::proto::wire::Reader;

const SLOTS: usize = 4;
/// A longer stem is sent whole.
const MAX_BYTES: usize = 256 << 10;
/// A stem replaces its base in the cache if at most this many of its bytes are new. Otherwise it evicts the oldest
/// stem.
const NEAR: usize = 64;

/// The stem cache for one direction of a connection.
#[derive(Debug, Default)]
pub(crate) struct Stems {
    /// Each cached stem with its serial number. Allocated on first use.
    slots: Vec<(u64, Vec<u8>)>,
    sent: u64,
}

impl Stems {
    /// Returns the frame to send for a frame of updates with a stem and a route in these ranges.
    pub(crate) fn shorten(&mut self, mut frame: Vec<u8>, [stem, route]: [Range<usize>; 2]) -> Vec<u8> {
        let range = stem.start..stem.end + route.len();
        let gap = route.start - stem.end;
        if range.len() > MAX_BYTES {
            return frame;
        }
        // Move the route next to the stem, so that both compress as one byte string.
        frame[stem.end..route.end].rotate_left(gap);
        self.slots.resize_with(SLOTS, Default::default);
        self.sent += 1;
        let stem = &frame[range.clone()];
        let mut base = 0;
        let mut head = 0;
        let mut tail = 0;
        let mut oldest = 0;
        for (slot, (serial, old)) in self.slots.iter().enumerate() {
            let first = old.iter().zip(stem).take_while(|(old, new)| old == new).count();
            let last = old[first..]
                .iter()
                .rev()
                .zip(stem[first..].iter().rev())
                .take_while(|(old, new)| old == new)
                .count();
            if first + last > head + tail {
                base = slot;
                head = first;
                tail = last;
            }
            if *serial < self.slots[oldest].0 {
                oldest = slot;
            }
        }
        let is_new = head + tail == 0;
        let between = stem.len() - head - tail;
        let slot = if is_new || between > NEAR { oldest } else { base };
        let mut to = start(Kind::Stem);
        to.number(self.sent * SLOTS as u64 + slot as u64);
        to.number(if is_new { 0 } else { self.sent - self.slots[base].0 });
        for number in [range.start, route.len(), gap, head, tail, between] {
            to.count(number);
        }
        for part in [&frame[..range.start], &stem[head..head + between], &frame[range.end..]] {
            to.raw(part);
        }
        self.slots[slot] = (self.sent, stem.to_vec());
        to.finish()
    }

    /// Forgets the stems that were sent, because the peer may lack them.
    pub(crate) fn forget(&mut self) {
        self.slots.clear();
    }

    /// Returns the frame of updates, or `None` if its base stem did not arrive. `reader` starts after the kind.
    pub(crate) fn restore(&mut self, mut from: Reader<'_>) -> Result<Option<Vec<u8>>, FrameError> {
        let id = from.number()?;
        let ago = from.number()?;
        let serial = id / SLOTS as u64;
        let slot = (id % SLOTS as u64) as usize;
        let at = from.number()?;
        let route = from.number()?;
        let gap = from.number()?;
        let head = from.number()?;
        let tail = from.number()?;
        let between = from.number()?;
        let before = from.take(at)?;
        let between = from.take(between)?;
        self.slots.resize_with(SLOTS, Default::default);
        let base = serial.checked_sub(ago).filter(|base| *base > 0).ok_or(FrameError::Number)?;
        let old = match self.slots.iter().find(|(serial, _)| *serial == base) {
            _ if ago == 0 => &[],
            Some((_, old)) => &old[..],
            None => return Ok(None),
        };
        let is_sound = head.saturating_add(tail) <= old.len() as u64
            && (head + tail) as usize + between.len() <= MAX_BYTES
            && before.first().is_some_and(|first| first & UPDATES != 0);
        if !is_sound {
            return Err(FrameError::Value);
        }
        let stem = [&old[..head as usize], between, &old[old.len() - tail as usize..]].concat();
        let route_start = (stem.len() as u64).checked_sub(route).ok_or(FrameError::Value)?;
        let (start, route) = stem.split_at(route_start as usize);
        let frame = [before, start, from.take(gap)?, route, from.rest()].concat();
        if serial > self.slots[slot].0 {
            self.slots[slot] = (serial, stem);
        }
        Ok(Some(frame))
    }
}
