//! A text without positions, for conversions between indices and UTF-16 units.

use super::branches::Piece;
use super::order::{MAX_INSERT, Order};
use crate::view::runs::byte_offset;

/// Characters in an order index. Each operation takes logarithmic time, plus that of its own characters.
#[derive(Default)]
pub(crate) struct PlainText {
    order: Order,
}

impl PlainText {
    pub(crate) fn insert(&mut self, mut at: usize, mut text: &str) {
        while !text.is_empty() {
            let (part, rest) = text.split_at(byte_offset(text, MAX_INSERT.into()));
            let len = part.chars().count();
            // Nothing searches this index by position, so the pieces need only their lengths.
            let piece = Piece { key: 1, branch: 0, len: len as u32 };
            self.order.insert(self.order.gap(at), piece, part.as_bytes());
            at += len;
            text = rest;
        }
    }

    pub(crate) fn remove(&mut self, from: usize, to: usize) {
        let mut remaining = (to - from) as u32;
        while remaining > 0 {
            remaining -= self.order.remove(self.order.gap(from), remaining).len;
        }
    }

    /// Returns how many UTF-16 units the first `index` characters take.
    pub(crate) fn char_to_utf16(&self, index: usize) -> usize {
        self.order.utf16_before(index)
    }

    /// Returns how many characters take this many UTF-16 units, if a character ends there.
    pub(crate) fn utf16_to_char(&self, units: usize) -> Option<usize> {
        self.order.chars_in_utf16(units)
    }
}
