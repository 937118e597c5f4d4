//! The positive-negative counter (PN-Counter).
//!
//! Each replica keeps a running total of its own changes, a *run*, and each change replaces the entry with
//! that total. No replica changes the run of another one, so concurrent changes never conflict. A run has one
//! sum for its increments and one for its decrements. Both only grow, so a reset can record how much of each
//! it saw.
//!
//! The module `runs` implements these rules. This file turns the two unsigned sums of all runs into one signed value.

use core::fmt;

use super::of_runs::counter_of_runs;
use super::records::Runs;
use super::runs::{Amounts, CounterScratch, RunEntry, RunsEditor};
use crate::clock::Stamp;
use crate::view::{At, Change, Crdt, LocalDot, Look, Reset, Tx};

/// A counter that goes up and down. Its value is the sum of all additions minus all subtractions.
///
/// | concurrent operations | result |
/// |---|---|
/// | `add(10)` and `sub(5)` | 5 more |
/// | `add(5)` and the removal of the counter from a map, or `reset()` | 5, which the removal had not observed |
///
/// The counter has no lower limit, because two replicas can each subtract the last unit. For stock, use a
/// [`BoundedCounter`](crate::BoundedCounter). An increment takes a dot. Each replica has one live entry.
/// (Shapiro et al. 2011, spec 7.)
///
/// The quantities of a cart on two devices:
///
/// ```
/// use crdt_core::{Doc, OrMap, PnCounter, Replica};
///
/// type Cart = OrMap<String, PnCounter>;
/// let (mut a, mut b) = (Replica::random(), Replica::random());
/// let (mut phone, mut laptop) = (Doc::<Cart>::new(), Doc::<Cart>::new());
/// laptop.merge(phone.update(&mut a, |cart| cart.entry("pens").add(3)));
///
/// // One device takes a pen out, while the other adds two.
/// let fewer = phone.update(&mut a, |cart| cart.entry("pens").sub(1));
/// phone.merge(laptop.update(&mut b, |cart| cart.entry("pens").add(2)));
/// laptop.merge(fewer);
/// assert_eq!((phone["pens"].value(), laptop["pens"].value()), (4, 4));
/// ```
#[doc(alias = "positive-negative counter")]
#[derive(Clone, Default)]
pub struct PnCounter {
    /// The running totals of all writers, and the prefixes of them that resets have removed.
    runs: Runs,
}

impl PnCounter {
    /// Returns the sum. It saturates at the limits of `i128`, which no history reaches. The time does not
    /// grow with the number of writers.
    #[must_use]
    pub fn value(&self) -> i128 {
        net(self.runs.totals())
    }

    /// Returns whether the value is empty: there was no increment, or all were removed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        // This differs from a value of zero. After `add(1)` and `sub(1)`, the counter still keeps its key in
        // a map.
        self.runs.is_empty()
    }
}

impl fmt::Debug for PnCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PnCounter").field(&self.value()).finish()
    }
}

// This implements `Crdt` and `Reset`. An undo reverts a change by adding its inverse.
counter_of_runs!(PnCounter, PnCounterEditor, can_fall: true);

/// Changes a [`PnCounter`] within one update.
#[derive(Clone, Copy)]
pub struct PnCounterEditor<'a> {
    pub(super) runs: RunsEditor<'a>,
}

impl PnCounterEditor<'_> {
    /// Adds `amount`. Zero changes and sends nothing.
    ///
    /// To decrement, call [`sub`](Self::sub). For an `i64`, call [`add_signed`](Self::add_signed), because a conversion to
    /// `u64` fails or wraps for a negative amount.
    #[doc(alias("increment", "inc"))]
    pub fn add(&self, amount: u64) {
        self.runs.increment(amount);
    }

    /// Subtracts `amount`. Zero changes and sends nothing.
    #[doc(alias("decrement", "dec"))]
    pub fn sub(&self, amount: u64) {
        self.runs.decrement(amount);
    }

    /// Adds a positive `amount`, or subtracts a negative one. Zero changes and sends nothing.
    ///
    /// A counter has no `set`, because concurrent changes add up. Add the difference, or use an
    /// [`LwwRegister`](crate::LwwRegister).
    #[doc(alias = "set")]
    pub fn add_signed(&self, amount: i64) {
        // A negation would overflow for `i64::MIN`.
        let magnitude = amount.unsigned_abs();
        if amount < 0 {
            self.sub(magnitude);
        } else {
            self.add(magnitude);
        }
    }

    /// Returns the sum, including the changes of this update.
    #[must_use]
    pub fn value(&self) -> i128 {
        net(self.runs.totals())
    }

    /// Removes the increments that this replica has observed. Concurrent increments are kept in full.
    ///
    /// If deltas arrive out of order, another replica can show removed increments until the missing delta
    /// arrives.
    pub fn reset(&self) {
        // Subtracting the value would not do: two concurrent resets would subtract it twice. This records how
        // much of each run the edit saw, and of several such records only the longest counts.
        self.runs.reset();
    }
}

/// Returns the increments minus the decrements, limited to `-i128::MAX..=i128::MAX`.
pub(super) fn net(Amounts { plus, minus }: Amounts) -> i128 {
    // Subtract before the conversion, because each sum alone may exceed `i128` while their difference fits.
    // Only forged entries reach the limit, and a read of them must not panic.
    let magnitude = i128::try_from(plus.abs_diff(minus)).unwrap_or(i128::MAX);
    if plus >= minus { magnitude } else { -magnitude }
}
