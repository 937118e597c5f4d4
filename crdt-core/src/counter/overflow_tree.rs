//! The entries of a counter with many concurrent ones, as a tree.

use alloc::collections::{BTreeMap, BTreeSet};

use super::runs::{Kind, Lists, Record, Tally, sum};
use crate::dot::{Dot, ReplicaId};
use crate::view::LocalDot;

/// Finds, adds and removes a record in logarithmic time, and knows whether any increment counts. It can list
/// all records, or those of one replica, in order.
#[derive(Clone, Debug, Default)]
pub(super) struct OverflowTree {
    by_dot: BTreeMap<LocalDot, (Kind, Record)>,
    runs: BTreeSet<Record>,
    taken: BTreeSet<Record>,
    /// The number of runs with increments that count.
    shown: usize,
}

impl OverflowTree {
    pub(super) fn len(&self) -> usize {
        self.by_dot.len()
    }

    pub(super) fn is_shown(&self) -> bool {
        self.shown > 0
    }

    /// The estimate assumes that tree nodes are half full.
    pub(super) fn heap_bytes(&self) -> usize {
        let nodes = size_of::<(LocalDot, (Kind, Record))>() + size_of::<Record>();
        size_of::<Self>() + 2 * self.len() * nodes
    }

    #[cold]
    pub(super) fn get(&self, dot: LocalDot) -> Option<&(Kind, Record)> {
        self.by_dot.get(&dot)
    }

    /// Returns the last record of a run, and that of its prefixes.
    #[cold]
    pub(super) fn last_about(&self, run: Dot) -> [Option<&Record>; 2] {
        [&self.runs, &self.taken].map(|records| records.range(least(run)..=most(run)).next_back())
    }

    /// Returns the sums of all increments and decrements that count.
    #[cold]
    pub(super) fn totals(&self) -> (u128, u128) {
        let mut taken = newest(&self.taken).peekable();
        sum(newest(&self.runs).map(|run| {
            while taken.next_if(|taken| taken.run < run.run).is_some() {}
            let gone = taken.peek().filter(|taken| taken.run == run.run);
            run.tally.without(gone.map_or_else(Tally::default, |taken| taken.tally))
        }))
    }

    /// Copies all records, or those for the runs of one replica.
    #[cold]
    pub(super) fn lists(&self, replica: Option<ReplicaId>) -> Lists {
        let copy = |records: &BTreeSet<Record>| match replica {
            None => records.iter().copied().collect(),
            Some(id) => {
                records.range(least(Dot::new(id, 0))..=most(Dot::new(id, u64::MAX))).copied().collect()
            }
        };
        Lists { runs: copy(&self.runs), taken: copy(&self.taken) }
    }

    #[cold]
    pub(super) fn add(&mut self, kind: Kind, record: Record) {
        self.by_dot.insert(record.dot, (kind, record));
        self.change(kind, record.run, |records| _ = records.insert(record));
    }

    #[cold]
    pub(super) fn remove(&mut self, dot: LocalDot) {
        if let Some((kind, record)) = self.by_dot.remove(&dot) {
            self.change(kind, record.run, |records| _ = records.remove(&record));
        }
    }

    /// Changes the records of one run, and updates the number of runs that count.
    fn change(&mut self, kind: Kind, run: Dot, change: impl FnOnce(&mut BTreeSet<Record>)) {
        let before = self.shows(run);
        change(match kind {
            Kind::Run => &mut self.runs,
            Kind::Taken => &mut self.taken,
        });
        self.shown = self.shown + usize::from(self.shows(run)) - usize::from(before);
    }

    fn shows(&self, run: Dot) -> bool {
        let longest = |records: &BTreeSet<Record>| {
            let last = records.range(least(run)..=most(run)).next_back();
            last.map_or(0, |record| record.tally.count)
        };
        longest(&self.taken) < longest(&self.runs)
    }
}

/// Returns the last record of each run.
fn newest(records: &BTreeSet<Record>) -> impl Iterator<Item = &Record> + '_ {
    let mut records = records.iter().peekable();
    core::iter::from_fn(move || {
        let mut last = records.next()?;
        while let Some(next) = records.next_if(|next| next.run == last.run) {
            last = next;
        }
        Some(last)
    })
}

/// Returns a bound below every record of a run.
fn least(run: Dot) -> Record {
    Record { run, tally: Tally::default(), dot: LocalDot::new(0, 0) }
}

/// Returns a bound above every record of a run.
fn most(run: Dot) -> Record {
    let tally = Tally { count: u64::MAX, plus: u128::MAX, minus: u128::MAX };
    Record { run, tally, dot: LocalDot::new(u32::MAX, u64::MAX) }
}
