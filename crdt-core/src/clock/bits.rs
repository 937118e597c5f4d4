//! A bitmap for one block of consecutive numbers.

use core::ops::{BitAnd, BitOr, Not};

/// The size of a block. Block `b` contains the numbers from `b * BLOCK` to `b * BLOCK + BLOCK - 1`.
///
/// With 256 numbers, the hash, bitmap and bookkeeping of a full block take less than half a byte per number.
/// Its packed list of slots is short enough to shift.
pub(crate) const BLOCK: u64 = 256;

/// A subset of one block.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct Bits([u64; 4]);

impl Bits {
    pub(crate) fn is_empty(self) -> bool {
        self.0 == [0; 4]
    }

    pub(crate) fn len(self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    pub(crate) fn contains(&self, bit: u64) -> bool {
        self.0[(bit / 64) as usize] >> (bit % 64) & 1 == 1
    }

    pub(crate) fn set(&mut self, bit: u64) {
        self.0[(bit / 64) as usize] |= 1 << (bit % 64);
    }

    pub(crate) fn clear(&mut self, bit: u64) {
        self.0[(bit / 64) as usize] &= !(1 << (bit % 64));
    }

    /// Creates a bitmap with the bits `first..=last` set.
    pub(crate) fn range(first: u64, last: u64) -> Self {
        let mut bits = Self::default();
        bits.set_range(first, last);
        bits
    }

    /// Sets the bits `first..=last`.
    pub(crate) fn set_range(&mut self, first: u64, last: u64) {
        for (word, bits) in (0u64..).zip(&mut self.0) {
            let low = word * 64;
            let high = word * 64 + 63;
            if first <= high && last >= low {
                let from = first.max(low) - low;
                let to = last.min(high) - low;
                *bits |= (u64::MAX << from) & (u64::MAX >> (63 - to));
            }
        }
    }

    /// Returns whether all set bits are below `bit`.
    #[inline]
    pub(crate) fn ends_before(&self, bit: u64) -> bool {
        let word = (bit / 64) as usize;
        self.0[word] >> (bit % 64) == 0 && (1..4).all(|later| later <= word || self.0[later] == 0)
    }

    /// Returns the number of set bits below `bit`.
    pub(crate) fn rank(&self, bit: u64) -> usize {
        let word = (bit / 64) as usize;
        let below: u32 = self.0[..word].iter().map(|word| word.count_ones()).sum();
        (below + (self.0[word] & !(u64::MAX << (bit % 64))).count_ones()) as usize
    }

    /// Returns the last set bit.
    pub(crate) fn last(self) -> Option<u64> {
        let (word, bits) = self.0.iter().enumerate().rfind(|(_, bits)| **bits != 0)?;
        Some(word as u64 * 64 + u64::from(bits.ilog2()))
    }

    /// Returns the first set bit that is not below `bit`.
    pub(crate) fn first_from(self, bit: u64) -> Option<u64> {
        let start = (bit / 64) as usize;
        (start..4).find_map(|word| {
            let skip = if word == start { bit % 64 } else { 0 };
            let bits = self.0[word] >> skip << skip;
            if bits == 0 {
                return None;
            }
            Some(word as u64 * 64 + u64::from(bits.trailing_zeros()))
        })
    }

    /// Iterates over the set bits in ascending order.
    #[inline]
    pub(crate) fn iter(self) -> impl Iterator<Item = u64> {
        let mut word = 0;
        let mut bits = self.0[0];
        core::iter::from_fn(move || {
            while bits == 0 {
                word += 1;
                bits = *self.0.get(word)?;
            }
            let bit = u64::from(bits.trailing_zeros());
            bits &= bits - 1;
            Some(word as u64 * 64 + bit)
        })
    }

    /// Iterates over the maximal runs of set bits in ascending order, each with its first and its last bit.
    pub(crate) fn runs(self) -> impl Iterator<Item = (u64, u64)> {
        let mut end = 0;
        core::iter::from_fn(move || {
            let first = self.first_from(end)?;
            end = (!self).first_from(first).unwrap_or(BLOCK);
            Some((first, end - 1))
        })
    }

    pub(crate) fn words(self) -> [u64; 4] {
        self.0
    }
}

impl BitAnd for Bits {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(core::array::from_fn(|word| self.0[word] & other.0[word]))
    }
}

impl BitOr for Bits {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(core::array::from_fn(|word| self.0[word] | other.0[word]))
    }
}

impl Not for Bits {
    type Output = Self;

    fn not(self) -> Self {
        Self(self.0.map(|word| !word))
    }
}
