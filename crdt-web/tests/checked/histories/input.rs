//! The choices of a history, read from bytes.

/// The remaining fuzz input. Once it is exhausted, each choice is 0.
pub(super) struct Input<'a>(pub(super) &'a [u8]);

impl Input<'_> {
    pub(super) fn byte(&mut self) -> u8 {
        self.0.split_off_first().copied().unwrap_or(0)
    }

    /// Returns a number below `count`, which must be at most 256 to reach all numbers.
    pub(super) fn below(&mut self, count: usize) -> usize {
        usize::from(self.byte()) % count.max(1)
    }

    /// Returns true for one in `count` bytes, but not for 0.
    pub(super) fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == count - 1
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    pub(super) fn bytes(&mut self) -> Vec<u8> {
        (0..self.below(32)).map(|_| self.byte()).collect()
    }

    /// Corrupts one or two bytes. A delta ends with its entries, so half of the offsets count from the end.
    pub(super) fn corrupt(&mut self, bytes: &mut Vec<u8>) {
        for _ in 0..=self.below(2) {
            let Some(last) = bytes.len().checked_sub(1) else { return };
            let at = self.below(bytes.len());
            let at = if self.one_in(2) { at } else { last - at };
            match self.below(8) {
                0..=2 => bytes[at] = bytes[at].wrapping_add(self.pick(&[1, 2, 255, 254])),
                3 | 4 => bytes[at] ^= 1 << self.below(8),
                5 => bytes[at] = self.byte(),
                6 => bytes.insert(at, self.byte()),
                _ => drop(bytes.remove(at)),
            }
        }
    }
}
