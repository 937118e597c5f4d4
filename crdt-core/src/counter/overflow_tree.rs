//! The entries of a counter with many concurrent ones, as a tree.

use alloc::collections::{BTreeMap, BTreeSet};
use core::ops::RangeInclusive;

use super::records::{Kind, Lists, Record};
use super::runs::Tally;
use super::sums::Sums;
use crate::dot::{Dot, ReplicaId};
use crate::view::LocalDot;

/// Finds, adds and removes a record in logarithmic time, and knows the sums of the counter. It can list
/// all records, or those of one replica, in order.
#[derive(Clone, Debug, Default)]
pub(super) struct OverflowTree {
    by_dot: BTreeMap<LocalDot, (Kind, Record)>,
    runs: BTreeSet<Record>,
    taken: BTreeSet<Record>,
    /// Each start of a writer leaves a run, so a read must not add them up.
    sums: Sums,
}

impl OverflowTree {
    pub(super) fn len(&self) -> usize {
        self.by_dot.len()
    }

    pub(super) fn sums(&self) -> &Sums {
        &self.sums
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
    pub(super) fn last_of_run(&self, run: Dot) -> [Option<&Record>; 2] {
        [&self.runs, &self.taken].map(|records| records.range(least(run)..=most(run)).next_back())
    }

    /// Returns the owners of the runs that the records with these dots are about.
    pub(super) fn owners(&self, dots: RangeInclusive<LocalDot>) -> impl Iterator<Item = ReplicaId> + '_ {
        self.by_dot.range(dots).map(|(_, (_, record))| record.run.replica)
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

    /// Changes the records of one run, and updates the sums.
    fn change(&mut self, kind: Kind, run: Dot, change: impl FnOnce(&mut BTreeSet<Record>)) {
        let before = (longest(&self.runs, run), longest(&self.taken, run));
        let mut after = before;
        let (records, tally) = match kind {
            Kind::Run => (&mut self.runs, &mut after.0),
            Kind::Taken => (&mut self.taken, &mut after.1),
        };
        change(records);
        *tally = longest(records, run);
        self.sums.remove(before);
        self.sums.add(after);
    }
}

/// Returns the tally of the last record of a run.
fn longest(records: &BTreeSet<Record>, run: Dot) -> Tally {
    records.range(least(run)..=most(run)).next_back().map_or_else(Tally::default, |record| record.tally)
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
