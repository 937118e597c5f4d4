//! Decides how an index or a copy shares the document's lock with the writers while it catches up.
//!
//! A step normally reads under the lock, and does the larger part of its work afterwards. A writer can be faster than that
//! work, so the backlog would never end. Writers may therefore add only half as much as the steps take. Beyond that, the
//! follower *throttles* them: it keeps the lock for its whole step, and each writer gets one update between two steps.

use std::mem;

/// A step grows by this fraction of the debt, so that it also overtakes writers with large updates.
const DEBT_PER_EXTRA_ITEM: usize = 8;
/// The arrivals between two steps count up to this multiple of the last step. So one huge update causes no long step, but a
/// series of them does.
const MAX_ARRIVALS_PER_ITEM: usize = 8;

/// An *item* is a dot or a key.
pub(super) struct Pace {
    min_step_len: usize,
    last_step_len: usize,
    /// The items that updates have added since the last step.
    arrived: usize,
    /// Twice the items that have arrived since the backlog was last empty, less those that the steps have taken.
    debt: usize,
}

impl Pace {
    pub(super) fn new(min_step_len: usize) -> Self {
        Self { min_step_len, last_step_len: min_step_len, arrived: 0, debt: 0 }
    }

    pub(super) fn count_arrivals(&mut self, items: u64) {
        self.arrived = self.arrived.saturating_add(usize::try_from(items).unwrap_or(usize::MAX));
    }

    /// Returns the number of items that the next step takes.
    pub(super) fn begin_step(&mut self) -> usize {
        self.debt += 2 * mem::take(&mut self.arrived).min(MAX_ARRIVALS_PER_ITEM * self.last_step_len);
        self.last_step_len = self.min_step_len + self.debt / DEBT_PER_EXTRA_ITEM;
        self.debt = self.debt.saturating_sub(self.last_step_len);
        self.last_step_len
    }

    /// Records that the step has emptied the backlog.
    pub(super) fn finish(&mut self) {
        self.debt = 0;
    }

    /// Returns whether the current step must throttle the writers, if the follower tolerates this debt.
    pub(super) fn must_throttle(&self, tolerance: usize) -> bool {
        self.debt > tolerance
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the items that all steps took, and the longest step. `writes` is the arrivals per item of a step without the lock.
    fn catch_up(mut backlog: usize, writes: usize, update_len: usize) -> (usize, usize) {
        let mut pace = Pace::new(128);
        let mut lens = Vec::new();
        while lens.len() < 100_000 {
            let len = pace.begin_step();
            lens.push(len);
            if backlog <= len {
                break;
            }
            let arrived = if pace.must_throttle(0) { update_len } else { update_len.max(writes * len) };
            pace.count_arrivals(arrived as u64);
            backlog = backlog - len + arrived;
        }
        (lens.iter().sum(), lens.into_iter().max().unwrap())
    }

    #[test]
    fn a_faster_writer_about_doubles_the_work_and_causes_no_long_step() {
        for writes in [1, 3, 8] {
            let (items, longest) = catch_up(200_000, writes, 1);
            assert!(items < 410_000 && longest < 512, "{writes}: {items} items, up to {longest} in a step");
        }
    }

    #[test]
    fn a_series_of_large_updates_is_overtaken() {
        let (items, longest) = catch_up(200_000, 0, 5_000);
        assert!(items < 600_000 && longest <= 10_200, "{items} items, up to {longest} in a step");
    }

    #[test]
    fn one_huge_update_causes_no_long_step() {
        let mut pace = Pace::new(128);
        pace.count_arrivals(u64::MAX);
        assert!((0..100).all(|_| pace.begin_step() < 512) && !pace.must_throttle(0));
    }
}
