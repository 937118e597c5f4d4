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
const REPLACE_THRESHOLD: usize = 64;

/// The stem cache for one direction of a connection.
#[derive(Debug, Default)]
pub(crate) struct Stems {
    /// Each cached stem with its serial number. Allocated on first use.
    slots: Vec<(u64, Vec<u8>)>,
    last_serial: u64,
}

impl Stems {
    /// Returns the frame to send for a frame of updates with a stem and a route in these ranges.
    pub(crate) fn compress(&mut self, mut frame: Vec<u8>, [stem, route]: [Range<usize>; 2]) -> Vec<u8> {
        let range = stem.start..stem.end + route.len();
        let gap = route.start - stem.end;
        if range.len() > MAX_BYTES {
            return frame;
        }
        // Move the route next to the stem, so that both compress as one byte string.
        frame[stem.end..route.end].rotate_left(gap);
        self.slots.resize_with(SLOTS, Default::default);
        self.last_serial += 1;
        let stem = &frame[range.clone()];
        let mut base = 0;
        let mut prefix_len = 0;
        let mut suffix_len = 0;
        let mut oldest = 0;
        for (slot, (serial, old)) in self.slots.iter().enumerate() {
            let common_prefix = old.iter().zip(stem).take_while(|(old, new)| old == new).count();
            let common_suffix = old[common_prefix..]
                .iter()
                .rev()
                .zip(stem[common_prefix..].iter().rev())
                .take_while(|(old, new)| old == new)
                .count();
            if common_prefix + common_suffix > prefix_len + suffix_len {
                base = slot;
                prefix_len = common_prefix;
                suffix_len = common_suffix;
            }
            if *serial < self.slots[oldest].0 {
                oldest = slot;
            }
        }
        let is_new = prefix_len + suffix_len == 0;
        let literal_len = stem.len() - prefix_len - suffix_len;
        let slot = if is_new || literal_len > REPLACE_THRESHOLD { oldest } else { base };
        let mut writer = start(Kind::Stem);
        writer.number(self.last_serial * SLOTS as u64 + slot as u64);
        writer.number(if is_new { 0 } else { self.last_serial - self.slots[base].0 });
        for number in [range.start, route.len(), gap, prefix_len, suffix_len, literal_len] {
            writer.count(number);
        }
        for part in [&frame[..range.start], &stem[prefix_len..prefix_len + literal_len], &frame[range.end..]]
        {
            writer.raw(part);
        }
        self.slots[slot] = (self.last_serial, stem.to_vec());
        writer.finish()
    }

    /// Forgets the stems that were sent, because the peer may lack them.
    pub(crate) fn forget(&mut self) {
        self.slots.clear();
    }

    /// Returns the frame of updates, or `None` if its base stem did not arrive. `reader` starts after the kind.
    pub(crate) fn decompress(&mut self, mut reader: Reader<'_>) -> Result<Option<Vec<u8>>, FrameError> {
        let id = reader.number()?;
        let base_distance = reader.number()?;
        let serial = id / SLOTS as u64;
        let slot = (id % SLOTS as u64) as usize;
        let stem_offset = reader.number()?;
        let route_len = reader.number()?;
        let gap = reader.number()?;
        let prefix_len = reader.number()?;
        let suffix_len = reader.number()?;
        let literal_len = reader.number()?;
        let before = reader.take(stem_offset)?;
        let literal = reader.take(literal_len)?;
        self.slots.resize_with(SLOTS, Default::default);
        let base = serial.checked_sub(base_distance).filter(|base| *base > 0).ok_or(FrameError::Number)?;
        let old = match self.slots.iter().find(|(serial, _)| *serial == base) {
            _ if base_distance == 0 => &[],
            Some((_, old)) => &old[..],
            None => return Ok(None),
        };
        let is_valid = prefix_len.saturating_add(suffix_len) <= old.len() as u64
            && (prefix_len + suffix_len) as usize + literal.len() <= MAX_BYTES
            && before.first().is_some_and(|first| first & UPDATES != 0);
        if !is_valid {
            return Err(FrameError::Value);
        }
        let stem = [&old[..prefix_len as usize], literal, &old[old.len() - suffix_len as usize..]].concat();
        let route_start = (stem.len() as u64).checked_sub(route_len).ok_or(FrameError::Value)?;
        let (start, route) = stem.split_at(route_start as usize);
        let frame = [before, start, reader.take(gap)?, route, reader.rest()].concat();
        if serial > self.slots[slot].0 {
            self.slots[slot] = (serial, stem);
        }
        Ok(Some(frame))
    }
}
