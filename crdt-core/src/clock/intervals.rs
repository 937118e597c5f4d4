//! An interval set: integers stored as maximal ranges.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;

use super::{BLOCK, Bits};
use crate::sort;

/// A set of positive integers, stored as maximal runs of consecutive numbers.
///
/// If a replica received everything in order, it has one run of any length. Only missing numbers create more
/// runs. The first run is stored inline, so this common case allocates nothing. The cost of an operation is
/// the number of runs that it touches, times the logarithm of the others. The length of a run does not
/// matter.
///
/// ```
/// use crdt_core::clock::Intervals;
///
/// let mut seen = Intervals::default();
/// seen.insert_range(1, 5);
/// seen.insert(7);
/// assert!(!seen.contains(6));
/// seen.insert(6);
/// assert_eq!(seen.iter().collect::<Vec<_>>(), [(1, 7)]);
/// ```
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Intervals {
    /// The first and last number of the lowest run, or (0, 0) if the set is empty.
    head: (u64, u64),
    /// The remaining runs, as a map from first to last number. They are disjoint, non-adjacent, and above `head`.
    /// `None` if there are no other runs.
    #[expect(
        clippy::box_collection,
        reason = "few have others: one word to be moved, and nothing to be dropped"
    )]
    rest: Option<Box<BTreeMap<u64, u64>>>,
}

impl Intervals {
    /// Creates the set `first..=last`. Requires `0 < first <= last`.
    pub(crate) fn from_run(first: u64, last: u64) -> Self {
        Self { head: (first, last), rest: None }
    }

    /// Returns whether the set is empty.
    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.head.0 == 0
    }

    /// Returns the number of elements, at most `u64::MAX`.
    #[must_use]
    #[inline]
    pub fn len(&self) -> u64 {
        if self.rest.is_none() {
            return self.head.1 - self.head.0.saturating_sub(1);
        }
        self.iter().fold(0, |sum, (first, last)| sum.saturating_add((last - first).saturating_add(1)))
    }

    /// Returns the number of runs.
    #[must_use]
    #[inline]
    pub fn runs(&self) -> usize {
        usize::from(!self.is_empty()) + self.rest().len()
    }

    /// Returns the heap memory in bytes. It assumes that the nodes of the tree are half full.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.rest.as_deref().map_or(0, |rest| size_of_val(rest) + 2 * rest.len() * size_of::<(u64, u64)>())
    }

    /// Returns the largest number, or 0.
    #[must_use]
    pub fn max(&self) -> u64 {
        self.rest().last_key_value().map_or(self.head.1, |(_, &last)| last)
    }

    /// Returns the largest `n` such that 1 to `n` are all in the set.
    #[must_use]
    pub fn prefix(&self) -> u64 {
        if self.head.0 == 1 { self.head.1 } else { 0 }
    }

    /// Returns whether `number` is in the set.
    #[must_use]
    #[inline]
    pub fn contains(&self, number: u64) -> bool {
        self.covers(number, number)
    }

    /// Returns whether every number from `first` to `last` is in the set.
    #[must_use]
    #[inline]
    pub fn covers(&self, first: u64, last: u64) -> bool {
        let (from, to) = self.run_at_or_below(first);
        from != 0 && from <= first && last <= to
    }

    /// Adds one number and returns whether it was new. Zero is ignored.
    pub fn insert(&mut self, number: u64) -> bool {
        self.insert_range(number, number)
    }

    /// Adds the numbers from `first` to `last` and returns whether any was new.
    ///
    /// An empty range (`first > last`) adds nothing. A range from 0 starts at 1.
    #[inline]
    pub fn insert_range(&mut self, first: u64, last: u64) -> bool {
        // Fast path: numbers that arrive in order extend the only run.
        if self.rest.is_none() && first > 1 && first - 1 == self.head.1 && first <= last {
            self.head.1 = last;
            return true;
        }
        self.insert_slow(first, last)
    }

    fn insert_slow(&mut self, first: u64, last: u64) -> bool {
        let first = first.max(1);
        if first > last || self.covers(first, last) {
            return false;
        }
        if self.is_empty() {
            self.head = (first, last);
        } else if first <= self.head.1.saturating_add(1) {
            self.insert_low(first, last);
        } else {
            self.insert_high(first, last);
        }
        true
    }

    /// Adds a range that begins before, in or right after the first run.
    fn insert_low(&mut self, first: u64, last: u64) {
        if last.saturating_add(1) < self.head.0 {
            self.rest.get_or_insert_default().insert(self.head.0, self.head.1);
            self.head = (first, last);
        } else {
            let last = self.coalesce_head(self.head.1.max(last));
            self.head = (self.head.0.min(first), last);
        }
    }

    /// Adds a range that begins after the first run and does not touch it.
    fn insert_high(&mut self, mut first: u64, mut last: u64) {
        if let Some((&from, &to)) = self.rest().range(..first).next_back()
            && to.saturating_add(1) >= first
        {
            first = from;
            last = last.max(to);
        }
        let rest = self.rest.get_or_insert_default();
        while let Some((&from, &to)) = rest.range(first..).next()
            && from <= last.saturating_add(1)
        {
            rest.remove(&from);
            last = last.max(to);
        }
        rest.insert(first, last);
    }

    /// Removes the later runs that overlap or adjoin a first run ending at `last`. Returns the end of the merged run.
    fn coalesce_head(&mut self, mut last: u64) -> u64 {
        let Some(rest) = &mut self.rest else { return last };
        while let Some(run) = rest.first_entry()
            && *run.key() <= last.saturating_add(1)
        {
            last = last.max(run.remove());
        }
        // The derived `Eq` and `Hash` need a single representation of "no other runs".
        if rest.is_empty() {
            self.rest = None;
        }
        last
    }

    /// Returns the runs above the first one.
    #[inline]
    fn rest(&self) -> &BTreeMap<u64, u64> {
        static NONE: BTreeMap<u64, u64> = BTreeMap::new();
        self.rest.as_deref().unwrap_or(&NONE)
    }

    /// Adds every number of `other` and returns whether any was new.
    pub fn union_with(&mut self, other: &Self) -> bool {
        !other.is_empty()
            && other.iter().fold(false, |grew, (first, last)| self.insert_range(first, last) | grew)
    }

    /// Removes and returns the lowest run.
    pub(crate) fn pop_first(&mut self) -> Option<(u64, u64)> {
        let first = self.iter().next()?;
        self.head = self.rest.as_mut().and_then(|rest| rest.pop_first()).unwrap_or_default();
        self.rest.take_if(|rest| rest.is_empty());
        Some(first)
    }

    /// Returns the numbers of `self` that are not in `other`.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        let mut remaining = IntervalsBuilder::with_capacity(self.runs());
        // `other` has no number between the current run and this bound, so runs up to it need no lookup.
        let mut disjoint_until = 0;
        for (first, last) in self.iter() {
            if last <= disjoint_until {
                remaining.push(first, last);
                continue;
            }
            other.for_each_gap(first, last, |from, to| remaining.push(from, to));
            if self.runs() > other.runs() {
                disjoint_until =
                    other.overlapping(last, u64::MAX).next().map_or(u64::MAX, |(from, _)| from - 1);
            }
        }
        remaining.finish()
    }

    /// Returns the numbers that are in both sets.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let mut both = Self::default();
        for (first, last) in self.iter() {
            for (from, to) in other.overlapping(first, last) {
                both.insert_range(from.max(first), to.min(last));
            }
        }
        both
    }

    /// Returns whether every number of `other` is in `self`.
    #[must_use]
    pub fn is_superset(&self, other: &Self) -> bool {
        other.iter().all(|(first, last)| self.covers(first, last))
    }

    /// Returns the runs, ascending, as first and last number.
    #[inline]
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, u64)> + '_ {
        let head = (!self.is_empty()).then_some(self.head);
        head.into_iter().chain(self.rest().iter().map(|(&first, &last)| (first, last)))
    }

    /// Returns the runs that have a number in `first..=last`.
    #[inline]
    pub(crate) fn overlapping(&self, first: u64, last: u64) -> impl Iterator<Item = (u64, u64)> + '_ {
        let head_overlaps = !self.is_empty() && self.head.1 >= first && self.head.0 <= last;
        let head = head_overlaps.then_some(self.head);
        let candidates = self.rest.as_deref().and_then(|rest| {
            let start = rest.range(..=first).next_back().map_or(first, |(&from, _)| from);
            (start <= last).then(|| rest.range(start..=last))
        });
        let rest = candidates.unwrap_or_default().map(|(&from, &to)| (from, to));
        head.into_iter().chain(rest.filter(move |&(_, to)| to >= first))
    }

    /// Calls `gap` for each maximal range of `first..=last` that is not in the set.
    pub(crate) fn for_each_gap(&self, first: u64, last: u64, mut gap: impl FnMut(u64, u64)) {
        let mut next = first;
        for (from, to) in self.overlapping(first, last) {
            if from > next {
                gap(next, from - 1);
            }
            if to >= last {
                return;
            }
            next = to + 1;
        }
        gap(next, last);
    }

    /// Returns the numbers of a block that are in the set.
    pub(crate) fn mask(&self, block: u64) -> Bits {
        let base = block * BLOCK;
        let end = base + (BLOCK - 1);
        let mut mask = Bits::default();
        for (from, to) in self.overlapping(base, end) {
            mask.set_range(from.max(base) - base, to.min(end) - base);
        }
        mask
    }

    /// Returns the last run that starts at or below `number`. Falls back to `head`, which is (0, 0) in an empty set.
    #[inline]
    fn run_at_or_below(&self, number: u64) -> (u64, u64) {
        if number <= self.head.1 || self.rest.is_none() {
            self.head
        } else {
            self.later_run_at_or_below(number)
        }
    }

    fn later_run_at_or_below(&self, number: u64) -> (u64, u64) {
        self.rest().range(..=number).next_back().map_or(self.head, |(&from, &to)| (from, to))
    }
}

impl fmt::Debug for Intervals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (index, (first, last)) in self.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            if first == last {
                write!(f, "{comma}{first}")?;
            } else {
                write!(f, "{comma}{first}-{last}")?;
            }
        }
        f.write_str("}")
    }
}

/// Builds a set from ascending, non-adjacent runs, without a tree lookup for each run.
#[derive(Default)]
pub(crate) struct IntervalsBuilder {
    /// The first `DIRECT_RUNS` runs. For this few, buffering would cost more than it saves.
    set: Intervals,
    /// The remaining runs, which `finish` loads into the tree in bulk.
    buffered: Vec<(u64, u64)>,
}

impl IntervalsBuilder {
    const DIRECT_RUNS: usize = 12;

    /// Reserves memory for this many runs, because a growing list would allocate up to four times as much.
    #[inline]
    pub(crate) fn with_capacity(runs: usize) -> Self {
        Self {
            set: Intervals::default(),
            buffered: Vec::with_capacity(runs.saturating_sub(Self::DIRECT_RUNS)),
        }
    }

    #[inline]
    pub(crate) fn push(&mut self, first: u64, last: u64) {
        match self.set.runs() {
            0 => self.set.head = (first, last),
            1..Self::DIRECT_RUNS => _ = self.set.rest.get_or_insert_default().insert(first, last),
            _ => self.buffered.push((first, last)),
        }
    }

    #[inline]
    pub(crate) fn finish(mut self) -> Intervals {
        if !self.buffered.is_empty() {
            let mut rest = sort::collect_map(self.buffered.into_iter());
            rest.extend(self.set.rest());
            self.set.rest = Some(Box::new(rest));
        }
        self.set
    }
}
