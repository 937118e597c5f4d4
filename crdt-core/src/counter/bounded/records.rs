//! The live entries of a bounded counter, and the balances that follow from them.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::RightsEntry;
use crate::dot::ReplicaId;
use crate::growth::MANY;
use crate::view::LocalDot;

/// The live entries, or the new entries of an edit.
#[derive(Clone, Debug)]
pub(super) enum Records {
    Few(Lines),
    Many(Box<OverflowTree>),
}

/// The entries in a sorted list.
#[derive(Clone, Debug, Default)]
pub(super) struct Lines {
    /// Sorted by line, then by totals. The last record of a line is the newest.
    pub(super) records: Vec<Record>,
}

/// The representation for many entries, with logarithmic lookup, insertion and removal.
#[derive(Clone, Debug, Default)]
pub(super) struct OverflowTree {
    by_dot: BTreeMap<LocalDot, Record>,
    ordered: BTreeSet<Record>,
}

/// One live entry, with its key and its dot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Record {
    pub(super) line: Line,
    pub(super) totals: Totals,
    pub(super) dot: LocalDot,
}

/// The key of a record, like a line in a ledger: the account of a replica, or its transfers to one other replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Line {
    /// The replica that writes this line.
    pub(super) of: ReplicaId,
    /// The receiver of the transfers, or `None` for the account.
    pub(super) to: Option<ReplicaId>,
}

impl Default for Records {
    fn default() -> Self {
        Self::Few(Lines::default())
    }
}

impl Records {
    pub(super) fn add(&mut self, record: Record) {
        match self {
            Self::Few(Lines { records }) if records.len() < MANY => {
                let rank = records.partition_point(|other| *other < record);
                records.reserve_exact(1);
                records.insert(rank, record);
            }
            _ => self.add_to_tree(record),
        }
    }

    /// Adds a record to the tree. Creates the tree from the list if necessary.
    #[cold]
    fn add_to_tree(&mut self, record: Record) {
        if let Self::Few(Lines { records }) = self {
            let mut tree = Box::<OverflowTree>::default();
            for record in records {
                tree.add(*record);
            }
            *self = Self::Many(tree);
        }
        if let Self::Many(tree) = self {
            tree.add(record);
        }
    }

    pub(super) fn remove(&mut self, dot: LocalDot) {
        match self {
            Self::Few(Lines { records }) => {
                if let Some(index) = records.iter().rposition(|record| record.dot == dot) {
                    records.remove(index);
                }
            }
            Self::Many(_) => self.remove_from_tree(dot),
        }
    }

    #[cold]
    fn remove_from_tree(&mut self, dot: LocalDot) {
        let Self::Many(tree) = self else { return };
        if let Some(record) = tree.by_dot.remove(&dot) {
            tree.ordered.remove(&record);
        }
        // This limit is well below `MANY`, so a few changes do not convert the entries back and forth.
        if tree.by_dot.len() <= MANY / 2 {
            *self = Self::Few(tree.lines());
        }
    }

    pub(super) fn get(&self, dot: LocalDot) -> Option<&Record> {
        match self {
            Self::Few(Lines { records }) => records.iter().find(|record| record.dot == dot),
            Self::Many(tree) => tree.get(dot),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Few(Lines { records }) => records.is_empty(),
            Self::Many(tree) => tree.by_dot.is_empty(),
        }
    }

    pub(super) fn read<R>(&self, read: impl FnOnce(&Lines) -> R) -> R {
        match self {
            Self::Few(lines) => read(lines),
            Self::Many(tree) => read(&tree.lines()),
        }
    }

    /// Estimates the heap memory in bytes, assuming that tree nodes are half full.
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Few(Lines { records }) => records.capacity() * size_of::<Record>(),
            Self::Many(tree) => {
                let nodes = size_of::<(LocalDot, Record)>() + size_of::<Record>();
                size_of::<OverflowTree>() + 2 * tree.by_dot.len() * nodes
            }
        }
    }
}

impl OverflowTree {
    #[cold]
    fn get(&self, dot: LocalDot) -> Option<&Record> {
        self.by_dot.get(&dot)
    }

    #[cold]
    fn lines(&self) -> Lines {
        Lines { records: self.ordered.iter().copied().collect() }
    }

    fn add(&mut self, record: Record) {
        self.by_dot.insert(record.dot, record);
        self.ordered.insert(record);
    }
}

impl Lines {
    /// Returns the newest record of every line.
    ///
    /// A line can have several live records if deltas arrive out of order. Totals are cumulative, so the largest record
    /// includes the others, and their sum would count units twice.
    pub(super) fn newest(&self) -> impl Iterator<Item = &Record> + '_ {
        self.records.chunk_by(|a, b| a.line == b.line).filter_map(<[Record]>::last)
    }

    pub(super) fn totals(&self, line: Line) -> Totals {
        self.newest().find(|record| record.line == line).map_or(Totals::ZERO, |record| record.totals)
    }

    pub(super) fn value(&self) -> u128 {
        let (made, used) = self.account_totals();
        made.saturating_sub(used)
    }

    /// Returns the sum of all additions and the sum of all subtractions.
    pub(super) fn account_totals(&self) -> (u128, u128) {
        let accounts = self.newest().filter(|record| record.line.to.is_none());
        accounts.fold((0, 0), |(made, used), Record { totals, .. }| {
            (made.saturating_add(totals.added), used.saturating_add(totals.subtracted))
        })
    }

    /// Returns the balance of a replica, or zero if it is negative. Ignores the marks of takeovers.
    pub(super) fn rights(&self, replica: ReplicaId) -> u128 {
        let Totals { added: mut credits, subtracted: mut debits } =
            self.totals(Line { of: replica, to: None });
        for Record { line, totals, .. } in self.newest() {
            if line.to == Some(replica) {
                credits = credits.saturating_add(totals.added);
            }
            if line.of == replica && line.to.is_some() {
                debits = debits.saturating_add(totals.added);
            }
        }
        credits.saturating_sub(debits)
    }

    /// Returns the sum of the balances of these replicas, or zero if it is negative. `replica_ids` must be sorted.
    ///
    /// Only the sum is clamped. Clamping each balance would drop the debt of a transfer id, and count its takeover twice.
    pub(super) fn combined_balance(&self, replica_ids: &[ReplicaId]) -> u128 {
        debug_assert!(replica_ids.is_sorted(), "the binary search needs sorted ids");
        let is_included = |id: ReplicaId| replica_ids.binary_search(&id).is_ok();
        let mut credits = 0u128;
        let mut debits = 0u128;
        for Record { line, totals, .. } in self.newest() {
            if is_included(line.of) {
                let (made, used) =
                    if line.to.is_some() { (0, totals.added) } else { (totals.added, totals.subtracted) };
                credits = credits.saturating_add(made);
                debits = debits.saturating_add(used);
            }
            if line.to.is_some_and(is_included) {
                credits = credits.saturating_add(totals.added);
            }
        }
        credits.saturating_sub(debits)
    }

    /// Returns the credits and the debits of each replica.
    pub(super) fn balances(&self) -> BTreeMap<ReplicaId, (u128, u128)> {
        let mut sums = BTreeMap::<ReplicaId, (u128, u128)>::new();
        for Record { line, totals, .. } in self.newest() {
            let (credits, debits) = sums.entry(line.of).or_default();
            if let Some(receiver) = line.to {
                *debits = debits.saturating_add(totals.added);
                let (received, _) = sums.entry(receiver).or_default();
                *received = received.saturating_add(totals.added);
            } else {
                *credits = credits.saturating_add(totals.added);
                *debits = debits.saturating_add(totals.subtracted);
            }
        }
        sums
    }

    pub(super) fn holders(&self) -> Vec<(ReplicaId, u128)> {
        let held =
            self.balances().into_iter().map(|(id, (credits, debits))| (id, credits.saturating_sub(debits)));
        held.filter(|(_, held)| *held > 0).collect()
    }
}

/// The cumulative amounts of a line. Both only grow, so a newer record compares as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Totals {
    /// The units added to an account, or transferred to the line's receiver.
    pub(super) added: u128,
    /// Zero on a line with a receiver.
    pub(super) subtracted: u128,
}

impl Totals {
    pub(super) const ZERO: Self = Self::added(0);

    pub(super) const fn added(added: u128) -> Self {
        Self { added, subtracted: 0 }
    }

    pub(super) const fn subtracted(subtracted: u128) -> Self {
        Self { added: 0, subtracted }
    }

    pub(super) fn saturating_add(self, other: Self) -> Self {
        Self {
            added: self.added.saturating_add(other.added),
            subtracted: self.subtracted.saturating_add(other.subtracted),
        }
    }
}

impl Record {
    pub(super) fn new(of: ReplicaId, dot: LocalDot, entry: RightsEntry) -> Self {
        match entry {
            RightsEntry::Account { made, used } => {
                Self { line: Line { of, to: None }, totals: Totals { added: made, subtracted: used }, dot }
            }
            RightsEntry::Transfers { to, amount } => {
                Self { line: Line { of, to: Some(to) }, totals: Totals::added(amount), dot }
            }
        }
    }

    pub(super) fn entry(&self) -> RightsEntry {
        match self.line.to {
            None => RightsEntry::Account { made: self.totals.added, used: self.totals.subtracted },
            Some(to) => RightsEntry::Transfers { to, amount: self.totals.added },
        }
    }
}
