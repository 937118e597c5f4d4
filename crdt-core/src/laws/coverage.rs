//! Counts how often the histories reached each hard case.

use alloc::collections::BTreeMap;
use core::fmt;

/// A scenario that often exposes merge bugs, and that random states rarely contain.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Case {
    /// An update arrived before another update that its writer had seen.
    Reordered,
    /// An update arrived twice.
    Duplicated,
    /// Several updates arrived merged into one.
    Grouped,
    /// The context of a replica had a gap.
    Gap,
    /// Entries of two replicas were live at one path.
    Siblings,
    /// Two replicas wrote to one path concurrently, with the same timestamp.
    Tie,
    /// One replica wrote to a path while another one removed its entries.
    WriteBesideRemoval,
    /// Two replicas removed one entry concurrently.
    ConcurrentRemovals,
    /// A replica wrote to a path after it had seen the removal of all entries there.
    WrittenAgain,
    /// An update removed entries and wrote none.
    RemovalOnly,
    /// A state transfer sent a whole state.
    Walk,
    /// The donor removed an entry before the state transfer had sent it.
    DeathInWalk,
    /// Two states ran range-based set reconciliation to find their differences.
    Compared,
}

impl Case {
    /// The cases that histories reach for any type with some kind of removal.
    pub const COMMON: [Self; 8] = [
        Self::Reordered,
        Self::Duplicated,
        Self::Grouped,
        Self::Gap,
        Self::Siblings,
        Self::WriteBesideRemoval,
        Self::Walk,
        Self::DeathInWalk,
    ];
}

/// Counts how often each hard case was reached.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Coverage {
    /// The number of checked histories.
    pub histories: u64,
    /// The total number of updates in these histories.
    pub updates: u64,
    cases: BTreeMap<Case, u64>,
}

impl Coverage {
    /// Returns the number of times that the case was reached.
    #[must_use]
    #[doc(alias = "count")]
    pub fn of(&self, case: Case) -> u64 {
        self.cases.get(&case).copied().unwrap_or(0)
    }

    pub(super) fn record(&mut self, case: Case) {
        self.record_many(case, 1);
    }

    pub(super) fn record_many(&mut self, case: Case, times: usize) {
        *self.cases.entry(case).or_default() += times as u64;
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.histories += other.histories;
        self.updates += other.updates;
        for (&case, times) in &other.cases {
            *self.cases.entry(case).or_default() += times;
        }
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} histories, {} updates", self.histories, self.updates)?;
        self.cases.iter().try_for_each(|(case, times)| write!(f, ", {case:?} {times}"))
    }
}
