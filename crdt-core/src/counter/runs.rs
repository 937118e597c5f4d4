//! Runs of increments, and the prefixes of them that removals take away.
//!
//! Consecutive increments of one replica form a *run*. Its first dot names it. Each increment is a new entry
//! with the tally of the whole run, and it supersedes the previous entry. So a run of any length has one
//! live entry. A removal must not take increments that it has not seen. It therefore records for
//! each run how much it took. Later increments of the run still count.

use alloc::vec::Vec;
use core::cell::RefCell;

use super::records::{Kind, Lists, Record, Runs, about, last_about, marks_return};
use super::sums::Sums;
use crate::dot::{Dot, ReplicaId};
use crate::replica::RunEvent;
use crate::sort;
use crate::view::{LocalDot, Tx};

/// The length of a run, and its sums. The sums cannot overflow with any history of 64-bit amounts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tally {
    /// The number of increments and decrements.
    pub count: u64,
    /// The sum of the increments.
    pub plus: u128,
    /// The sum of the decrements.
    pub minus: u128,
}

/// The entry under one dot of a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunEntry {
    /// The newest state of a run. The run belongs to the dot's replica.
    Run {
        /// The sequence number of the run's first dot.
        first: u64,
        /// All increments of the run so far.
        tally: Tally,
    },
    /// A prefix of a run that a removal took away.
    Taken {
        /// The first dot of the run.
        run: Dot,
        /// The increments in this prefix.
        tally: Tally,
    },
}

/// The new entries of an edit.
#[derive(Debug, Default)]
pub struct CounterScratch(pub(super) RefCell<Runs>);

impl Tally {
    /// Returns the sums without a prefix. They are zero if the prefix is at least as long.
    pub(super) fn without(self, taken: Self) -> (u128, u128) {
        if taken.count >= self.count {
            return (0, 0);
        }
        (self.plus.saturating_sub(taken.plus), self.minus.saturating_sub(taken.minus))
    }

    /// Adds one increment. The sums saturate only for tallies that no history produces.
    fn step(self, plus: u128, minus: u128) -> Self {
        Self {
            count: self.count.saturating_add(1),
            plus: self.plus.saturating_add(plus),
            minus: self.minus.saturating_add(minus),
        }
    }
}

/// Edits runs. Both kinds of counter use it.
#[derive(Clone, Copy)]
pub(super) struct RunsEditor<'a> {
    pub(super) base: Option<&'a Runs>,
    pub(super) scratch: &'a RefCell<Runs>,
    pub(super) tx: &'a Tx<'a>,
}

impl RunsEditor<'_> {
    /// Returns the entries that the edit sees: the base without superseded entries, and its own entries.
    pub(super) fn seen(self) -> Lists {
        self.select(None, |dot| self.tx.is_superseded(dot))
    }

    /// Returns the sums of the increments and decrements that the edit sees.
    pub(super) fn totals(self) -> (u128, u128) {
        self.sums_of_many().map_or_else(|| self.seen().totals(), |sums| sums.totals())
    }

    /// Returns whether the edit sees no increment that counts.
    pub(super) fn is_empty(self) -> bool {
        self.sums_of_many().map_or_else(|| self.seen().is_empty(), |sums| sums.is_empty())
    }

    /// Corrects the sums of a large base by the runs that the edit has changed. Returns `None` if all entries must be read.
    fn sums_of_many(self) -> Option<Sums> {
        let Some(Runs::Many(tree)) = self.base else { return None };
        if !self.tx.sees_all() || self.tx.superseded_runs() > tree.len() {
            return None;
        }
        let mut changed = Vec::new();
        self.tx.each_superseded(|dots| changed.extend(tree.owners(dots)));
        self.scratch.borrow().read(None, |runs, taken| {
            changed.extend(runs.iter().chain(taken).map(|record| record.run.replica));
        });
        sort::ascending(&mut changed);
        changed.dedup();
        let mut sums = *tree.sums();
        for owner in changed {
            for run in tree.lists(Some(owner)).tallies() {
                sums.remove(run);
            }
            for run in self.select(Some(owner), |dot| self.tx.has_superseded(dot)).tallies() {
                sums.add(run);
            }
        }
        Some(sums)
    }

    /// Returns whether an observed run has changed since the observation. The edit then cannot tell the observed sum.
    #[cfg(feature = "derive")]
    pub(super) fn is_stale(self) -> bool {
        let Some(observed) = self.tx.observed else { return false };
        let has_changed = |record: &Record| observed.contains(record.run) && !self.tx.observes(record.dot);
        self.base.is_some_and(|base| base.read(None, |runs, taken| runs.iter().chain(taken).any(has_changed)))
    }

    /// Adds one increment or decrement. Does nothing if both amounts are zero.
    pub(super) fn step(self, plus: u64, minus: u64) {
        self.step_by(plus.into(), minus.into());
    }

    /// Does the same for large amounts. Returns the first dot of the run.
    pub(super) fn step_by(self, plus: u128, minus: u128) -> Option<Dot> {
        if plus == 0 && minus == 0 {
            return None;
        }
        let me = self.tx.replica();
        // This reads all entries, even if the edit may see only an older screen. A prefix entry must not
        // disappear before its run.
        let own = self.select(Some(me), |dot| self.tx.has_superseded(dot));
        let open = self.open_run(&own);
        self.supersede_old(&own, open);

        let dot = self.tx.mint();
        let run = open.map_or(Dot::new(me, dot.seq()), |record| record.run);
        let tally = open.map_or_else(Tally::default, |record| record.tally).step(plus, minus);
        self.write(Record { run, tally, dot });
        Some(run)
    }

    fn write(self, record: Record) {
        self.tx.note_run(record.run.seq, RunEvent::Grew(record.tally.count));
        self.scratch.borrow_mut().add(Kind::Run, record);
    }

    /// Returns the newest record of the run that the next increment continues.
    fn open_run(self, own: &Lists) -> Option<&Record> {
        let is_open = |record: &&Record| {
            record.run.seq > self.tx.closed
                && !self.tx.is_superseded(record.dot)
                && own.longest_taken(record.run).count == 0
                && self.may_continue(own, record)
        };
        own.newest().filter(is_open).last()
    }

    /// Returns whether no other copy of the document can have continued or ended the run of this record.
    fn may_continue(self, own: &Lists, Record { run, tally, .. }: &Record) -> bool {
        match self.tx.run_lengths {
            Some(lengths) => self.tx.has_minted(run.seq) || lengths.may_continue(run.seq, tally.count),
            // The document has all dots of the writer. But it can lack the removal of a run that a later one has replaced.
            None => {
                let is_last = own.runs.last().is_some_and(|last| last.run == *run);
                (is_last || run.seq > self.tx.last_ended)
                    && own.taken.last().is_none_or(|taken| taken.run < *run)
            }
        }
    }

    /// Supersedes the records of the open run, and all records about finished runs. The owner of a run knows all
    /// of it, so no replica needs these records. Only those that [mark a return](marks_return) stay, for the undos of others.
    fn supersede_old(self, own: &Lists, open: Option<&Record>) {
        let is_finished = |run: Dot| {
            let taken = own.longest_taken(run).count;
            // If another copy has continued the run, the record of the removal must stay.
            last_about(&own.runs, run).is_none_or(|newest| newest.tally.count <= taken)
                && (self.tx.has_minted(run.seq)
                    || self.tx.run_lengths.is_none_or(|lengths| lengths.is_whole(run.seq, taken)))
        };
        if own.taken.iter().any(|record| is_finished(record.run)) {
            let all = self.select(None, |dot| self.tx.has_superseded(dot));
            let is_mark = marks_return(&all.runs, &all.taken);
            for record in own.taken.iter().filter(|record| is_finished(record.run) && !is_mark(record)) {
                self.supersede(record.dot);
                self.tx.note_run(record.run.seq, RunEvent::Ended);
            }
        }
        for record in &own.runs {
            if open.is_some_and(|open| open.run == record.run) || is_finished(record.run) {
                self.supersede(record.dot);
            }
        }
    }

    /// Takes away the increments that the edit sees.
    pub(super) fn reset(self) {
        let seen = self.seen();
        if seen.is_empty() {
            return;
        }
        seen.newest().for_each(|record| self.take(&seen, record.run));
    }

    /// Replaces the `seen` records of a run by one that takes all their increments away.
    pub(super) fn take(self, seen: &Lists, run: Dot) {
        self.take_at_least(seen, run, Tally::default());
    }

    fn take_at_least(self, seen: &Lists, run: Dot, least: Tally) {
        let all = about(&seen.runs, run).iter().chain(about(&seen.taken, run));
        all.clone().for_each(|record| self.supersede(record.dot));
        let tally = all.map(|record| record.tally).fold(least, Tally::max);
        let record = Record { run, tally, dot: self.tx.mint() };
        self.scratch.borrow_mut().add(Kind::Taken, record);
    }

    /// Begins a run in place of removed ones, and returns its first dot. The next dots repeat the records of their removal,
    /// which tells other undos that they are back.
    pub(super) fn restore(self, seen: &Lists, (plus, minus): (u128, u128), removals: &[Record]) -> Dot {
        let dot = self.tx.mint();
        let run = Dot::new(self.tx.replica(), dot.seq());
        self.write(Record { run, tally: Tally::default().step(plus, minus), dot });
        removals.iter().for_each(|removal| self.take_at_least(seen, removal.run, removal.tally));
        run
    }

    /// Supersedes a record. The edit sees it, or only the writing replica still needed it.
    fn supersede(self, dot: LocalDot) {
        self.tx.supersede_total(dot);
        self.scratch.borrow_mut().remove(dot);
    }

    /// Returns the records of the base and the edit that are not `gone`: all of them, or those for the runs
    /// of one replica.
    fn select(self, replica: Option<ReplicaId>, gone: impl Fn(LocalDot) -> bool) -> Lists {
        let mut left = Lists::default();
        let own = self.scratch.borrow();
        let is_left = |record: &&Record| !gone(record.dot);
        for records in self.base.into_iter().chain([&*own]) {
            records.read(replica, |runs, taken| {
                runs.iter().filter(is_left).for_each(|record| left.runs.push(*record));
                taken.iter().filter(is_left).for_each(|record| left.taken.push(*record));
            });
        }
        if !own.is_bottom() {
            left.sort();
        }
        left
    }
}
