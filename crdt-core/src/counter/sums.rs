//! The incrementally maintained sums of a counter, which support adding and removing single runs.

use super::runs::{Amounts, Tally};

/// The sums over all runs, without their removed prefixes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sums {
    /// The number of runs that still have steps after their removed prefix.
    runs: usize,
    plus: Wide,
    minus: Wide,
}

/// A sum that does not saturate. Otherwise the value after a removal would depend on the order of the entries.
#[derive(Clone, Copy, Debug, Default)]
struct Wide {
    low: u128,
    carries: usize,
}

impl Sums {
    /// Adds a run, given as its newest tally and its longest removed prefix.
    pub(super) fn add(&mut self, (newest, prefix): (Tally, Tally)) {
        let Amounts { plus, minus } = newest.after_prefix(prefix);
        self.runs += usize::from(prefix.count < newest.count);
        self.plus.add(plus);
        self.minus.add(minus);
    }

    /// Subtracts a run that was added with the same tallies.
    pub(super) fn remove(&mut self, (newest, prefix): (Tally, Tally)) {
        let Amounts { plus, minus } = newest.after_prefix(prefix);
        self.runs -= usize::from(prefix.count < newest.count);
        self.plus.remove(plus);
        self.minus.remove(minus);
    }

    /// Returns the sum of the increments and that of the decrements. Both saturate.
    fn totals(&self) -> (u128, u128) {
        (self.plus.saturated(), self.minus.saturated())
    }

    /// Returns whether no step remains after resets.
    pub(super) fn is_empty(&self) -> bool {
        self.runs == 0
    }
}

impl From<Sums> for Amounts {
    fn from(sums: Sums) -> Self {
        let (plus, minus) = sums.totals();
        Self { plus, minus }
    }
}

impl Wide {
    fn add(&mut self, amount: u128) {
        let (low, carries) = self.low.overflowing_add(amount);
        self.low = low;
        self.carries += usize::from(carries);
    }

    fn remove(&mut self, amount: u128) {
        let (low, borrows) = self.low.overflowing_sub(amount);
        self.low = low;
        self.carries -= usize::from(borrows);
    }

    fn saturated(self) -> u128 {
        if self.carries == 0 { self.low } else { u128::MAX }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only forged bytes have such tallies, but all replicas must still show the same value.
    #[test]
    fn a_sum_that_has_saturated_is_exact_again_after_a_removal() {
        let run = |plus| (Tally { count: 1, plus, minus: 1 }, Tally::default());
        let mut sums = Sums::default();
        for plus in [5, u128::MAX, u128::MAX] {
            sums.add(run(plus));
        }
        sums.remove(run(u128::MAX));
        assert_eq!(sums.totals(), (u128::MAX, 2));
        sums.remove(run(u128::MAX));
        assert_eq!(sums.totals(), (5, 1));
    }
}
