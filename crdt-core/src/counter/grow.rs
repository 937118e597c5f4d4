//! The grow-only counter (G-Counter).
//!
//! Each replica keeps a running total of its own additions, a *run*, and each addition replaces the entry with that
//! total. No replica adds to the run of another one, so concurrent additions never conflict. A duplicate update does
//! not count twice, because totals replace each other. The value is the sum of all runs, minus the prefixes that resets
//! have removed.
//!
//! The module `runs` implements these rules. This type exposes only increments, so the value falls only through a reset
//! or a removal.

use core::fmt;

use super::of_runs::counter_of_runs;
use super::records::Runs;
use super::runs::{CounterScratch, RunEntry, RunsEditor};
use crate::clock::Stamp;
use crate::view::{At, Change, Crdt, LocalDot, Look, Reset, Tx};

/// A counter that only grows. Its value is the sum of all additions.
///
/// | concurrent operations | result |
/// |---|---|
/// | `add(10)` and `add(5)` | 15 more |
/// | `add(5)` and the removal of the counter from a map, or `reset()` | 5, which the removal had not observed |
///
/// An increment takes a dot. Each replica has one live entry. (Shapiro et al. 2011, spec 6. This version uses
/// dots instead of a vector, so a map can remove exactly the increments that it saw.)
///
/// A rate limit that two gateways share, with one counter for each minute and client:
///
/// ```
/// use crdt_core::{Doc, GCounter, OrMap, Replica};
///
/// type Requests = OrMap<(u64, &'static str), GCounter>;
/// let (mut a, mut b) = (Replica::random(), Replica::random());
/// let (mut tokyo, mut london) = (Doc::<Requests>::new(), Doc::<Requests>::new());
/// let key = (7, "ann");
/// let _ = tokyo.update(&mut a, |requests| requests.entry(&key).add(60));
/// tokyo.merge(london.update(&mut b, |requests| requests.entry(&key).add(40)));
/// assert_eq!(tokyo[&key].value(), 100, "the limit of this minute is reached");
///
/// let _ = tokyo.update(&mut a, |requests| requests.retain(|(minute, _), _| *minute >= 8));
/// assert!(tokyo.is_empty());
/// ```
#[doc(alias = "grow-only counter")]
#[derive(Clone, Default)]
pub struct GCounter {
    /// The running totals of all writers, and the prefixes of them that resets have removed.
    runs: Runs,
}

impl GCounter {
    /// Returns the sum. The time does not grow with the number of writers.
    #[must_use]
    pub fn value(&self) -> u128 {
        // The entries have a sum of decrements too, but the editor of this type writes none.
        self.runs.totals().plus
    }

    /// Returns whether the value is empty: there was no increment, or all were removed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }
}

impl fmt::Debug for GCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("GCounter").field(&self.value()).finish()
    }
}

// This implements `Crdt` and `Reset`. An undo cannot subtract here, so it keeps the increments, unless it removes their
// key or list item.
counter_of_runs!(GCounter, GCounterEditor, can_fall: false);

/// Changes a [`GCounter`] within one update.
#[derive(Clone, Copy)]
pub struct GCounterEditor<'a> {
    runs: RunsEditor<'a>,
}

impl GCounterEditor<'_> {
    /// Adds `amount`. Zero changes and sends nothing.
    ///
    /// This counter cannot be decremented. A [`PnCounter`](crate::PnCounter) also has `sub` and `add_signed`.
    #[doc(alias("increment", "inc"))]
    pub fn add(&self, amount: u64) {
        // The delta carries the new total of the run, not `amount`, so it includes earlier additions whose
        // deltas are late.
        self.runs.increment(amount);
    }

    /// Returns the sum, including the changes of this update.
    #[must_use]
    pub fn value(&self) -> u128 {
        self.runs.totals().plus
    }

    /// Removes the increments that this replica has observed. Concurrent increments are kept in full.
    ///
    /// If deltas arrive out of order, another replica can show removed increments until the missing delta
    /// arrives.
    pub fn reset(&self) {
        // This records how much of each run the edit saw. A concurrent increment carries the whole total of
        // its run, and reads subtract the recorded part from it.
        self.runs.reset();
    }
}
