//! Counter CRDTs: grow-only, positive-negative, and bounded (escrow).

mod bounded;
mod grow;
mod of_runs;
mod order;
mod overflow_tree;
mod pn;
mod records;
mod runs;
mod sums;
#[cfg(test)]
mod tests;
mod undo;
mod vet;

use core::fmt;

pub use bounded::{BoundedCounter, BoundedCounterEditor, InsufficientRights, RightsEntry, RightsScratch};
#[cfg(feature = "derive")]
pub(crate) use bounded::{Correction, POOL};
pub use grow::{GCounter, GCounterEditor};
pub use pn::{PnCounter, PnCounterEditor};
pub use runs::{CounterScratch, RunEntry, Tally};

/// Implements `Display` for each counter, as its value.
macro_rules! displayed {
    ($($counter:ident),+) => {$(
        impl fmt::Display for $counter {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.value().fmt(f)
            }
        }
    )+};
}

displayed!(BoundedCounter, GCounter, PnCounter);
