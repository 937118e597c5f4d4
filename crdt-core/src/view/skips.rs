//! Lets the iterators of one edit share the gaps that they have found.
//!
//! An edit never changes the base (I6), so its removed keys stay there. A loop that takes the first key and removes it would
//! pass all earlier ones again each time.

use alloc::collections::BTreeMap;
use core::ops::Range;

/// The *position* of a stored key is its slot. The keys that an edit adds are numbered from here on, above all slots.
pub(crate) const FIRST_NEW: u32 = 1 << 31;

/// A shorter gap is cheaper to pass than to store.
const MIN_GAP: u32 = 8;

/// The result of looking at one position.
pub(crate) enum Probe<T> {
    Found(T),
    /// There is no item before this later position.
    Next(u32),
    End,
}

/// Ranges of positions without an item.
#[derive(Debug, Default)]
pub(crate) struct Skips {
    /// The end of each gap, by its start. Gaps do not overlap.
    gaps: BTreeMap<u32, u32>,
    /// The gaps hold from this [version](super::Tx::version) of the edit on. An older iterator must not use them.
    version: u64,
}

impl Skips {
    /// Returns the next item of an iterator that shows the edit at `version`, and advances its position.
    pub(crate) fn next<T>(
        &mut self,
        version: u64,
        position: &mut u32,
        mut probe: impl FnMut(u32) -> Probe<T>,
    ) -> Option<T> {
        let is_current = version >= self.version;
        let start = *position;
        let item = loop {
            if is_current && let Some(gap) = self.gap_around(*position) {
                *position = gap.end;
            }
            match probe(*position) {
                Probe::Found(item) => break Some(item),
                Probe::Next(next) => *position = next,
                Probe::End => break None,
            }
        };
        if is_current && *position - start >= MIN_GAP {
            self.add(start..*position);
            self.version = version;
        }
        *position += u32::from(item.is_some());
        item
    }

    /// Records that a position has an item again.
    pub(crate) fn reopen(&mut self, position: u32, version: u64) {
        self.version = version;
        let Some(gap) = self.gap_around(position) else { return };
        self.gaps.remove(&gap.start);
        for part in [gap.start..position, position + 1..gap.end] {
            if !part.is_empty() {
                self.gaps.insert(part.start, part.end);
            }
        }
    }

    /// Adds a gap. No other gap may cross its end.
    fn add(&mut self, gap: Range<u32>) {
        let start = self.gap_around(gap.start).map_or(gap.start, |earlier| earlier.start);
        while let Some((&inner, _)) = self.gaps.range(start + 1..gap.end).next() {
            self.gaps.remove(&inner);
        }
        self.gaps.insert(start, gap.end);
    }

    fn gap_around(&self, position: u32) -> Option<Range<u32>> {
        let (&start, &end) = self.gaps.range(..=position).next_back()?;
        (position < end).then_some(start..end)
    }
}
