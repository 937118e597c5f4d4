//! Running totals: how an edit adds to a counter, and how a reset removes exactly the steps that it has observed.
//!
//! Consecutive steps of one replica form a *run*. A step is an increment or a decrement, and the *dot* (the
//! unique id) of the first step names the run. Each step writes a new entry with the *tally* of the whole
//! run, and *supersedes* the previous entry, which ends that one on every replica. So a run of any length has
//! one live entry, and the counter is the sum of the newest tallies of all runs.
//!
//! A removal must not affect steps that it has not observed. Superseding the entry of a run is not enough: a concurrent
//! step would bring the whole tally back. So a removal also records the *prefix* of each run that it saw, and reads
//! subtract the longest prefix:
//!
//! | edit | new entry | value after the merge |
//! |---|---|---|
//! | A adds 3 | run `A1`: 1 step, sum 3 | 3 |
//! | B resets | prefix of `A1`: 1 step, sum 3 | 0 |
//! | A adds 2, and has not seen the reset | run `A1`: 2 steps, sum 5 | 5 - 3 = 2 |
//!
//! The editor keeps these invariants:
//!
//! - Only the owner of a run continues it, and only from its newest tally. So of two tallies of one run, the
//!   longer includes the shorter, and they are never added.
//! - A prefix stays until no further step of its run can arrive. Otherwise that step would revive the removed
//!   ones.
//!
//! Beginning a new run is always correct, and only costs one more entry. The editor therefore begins one whenever it
//! cannot prove that continuing is safe.

use alloc::vec::Vec;
use core::cell::RefCell;

use super::records::{Kind, Lists, Record, Runs, last_of_run, records_of_run, restore_marker_test};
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
    /// A prefix of a run that a reset has removed.
    Taken {
        /// The first dot of the run.
        run: Dot,
        /// The increments in this prefix.
        tally: Tally,
    },
}

/// Increments and decrements, summed separately so that both sums only grow along a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Amounts {
    pub(super) plus: u128,
    pub(super) minus: u128,
}

/// The new entries of an edit.
#[derive(Debug, Default)]
pub struct CounterScratch(pub(super) RefCell<Runs>);

impl Tally {
    /// Returns the amounts of the steps after a removed prefix.
    pub(super) fn after_prefix(self, prefix: Self) -> Amounts {
        // A prefix can be longer than the run, if the removal arrives before the steps that it saw.
        if prefix.count >= self.count {
            return Amounts::ZERO;
        }
        // Only forged entries have a shorter prefix with larger sums. They must not cause a panic.
        Amounts {
            plus: self.plus.saturating_sub(prefix.plus),
            minus: self.minus.saturating_sub(prefix.minus),
        }
    }

    /// Returns the tally after one more step. It saturates only for tallies that no history produces.
    fn with_step(self, step: Amounts) -> Self {
        Self {
            count: self.count.saturating_add(1),
            plus: self.plus.saturating_add(step.plus),
            minus: self.minus.saturating_add(step.minus),
        }
    }
}

impl Amounts {
    pub(super) const ZERO: Self = Self { plus: 0, minus: 0 };
}

/// Edits the runs of a counter within one update. Both kinds of counter use it.
///
/// It never changes the counter (I6). A [`Record`] is an entry together with its dot.
#[derive(Clone, Copy)]
pub(super) struct RunsEditor<'a> {
    /// The records before the edit, or `None` for a counter without any. They include those that the edit
    /// supersedes.
    pub(super) base: Option<&'a Runs>,
    /// The records that the edit has written. They become the delta.
    pub(super) scratch: &'a RefCell<Runs>,
    /// Creates the new dots, and collects the superseded ones.
    pub(super) tx: &'a Tx<'a>,
}

// Steps.
impl RunsEditor<'_> {
    /// Adds one increment, unless `amount` is zero.
    pub(super) fn increment(self, amount: u64) {
        self.step(Amounts { plus: amount.into(), minus: 0 });
    }

    /// Adds one decrement, unless `amount` is zero.
    pub(super) fn decrement(self, amount: u64) {
        self.step(Amounts { plus: 0, minus: amount.into() });
    }

    /// Adds one step to a run of this replica, and returns the name of that run.
    ///
    /// Returns `None` and writes nothing if both amounts are zero.
    pub(super) fn step(self, amounts: Amounts) -> Option<Dot> {
        if amounts == Amounts::ZERO {
            return None;
        }

        let writer = self.tx.replica();
        // Usually the writer has one record, which needs no copies.
        let sole =
            self.base.filter(|_| self.scratch.borrow().is_bottom()).and_then(|base| base.sole_run(writer));
        if let Some(sole) = sole.filter(|sole| self.may_continue(sole)) {
            self.tx.supersede_total(sole.dot);
            return Some(self.continue_run(&sole, amounts));
        }

        // An edit can be limited to an older state of the document. `is_superseded` would then also hide the
        // newer records, and the step could drop a prefix while a record of that run is still live.
        let local = self.select(Some(writer), |dot| self.tx.has_superseded(dot));
        let open = self.open_run(&local);
        self.supersede_obsolete(&local, open);
        Some(match open {
            Some(newest) => self.continue_run(newest, amounts),
            None => self.begin_run(&local, amounts),
        })
    }

    /// Writes the next total of a run, and returns its name.
    fn continue_run(self, newest: &Record, amounts: Amounts) -> Dot {
        // The entry under a dot never changes (I2), so the new tally needs a new dot.
        let dot = self.tx.mint();
        self.write_run(Record { run: newest.run, tally: newest.tally.with_step(amounts), dot });
        newest.run
    }

    /// Writes the first step of a new run, and returns its name. None of the `known` records has that name.
    fn begin_run(self, known: &Lists, amounts: Amounts) -> Dot {
        loop {
            let dot = self.tx.mint();
            let run = Dot::new(self.tx.replica(), dot.seq());
            if last_of_run(&known.runs, run).is_none() && last_of_run(&known.taken, run).is_none() {
                self.write_run(Record { run, tally: Tally::default().with_step(amounts), dot });
                return run;
            }
            // Only a forged record names a dot before its creation. Its tally would hide the step, so the dot
            // stays without an entry. Each record can cost one dot, which bounds the loop.
            self.supersede(dot);
        }
    }

    /// Returns the newest record of the run that the next step continues, or `None` if it must begin a new
    /// run.
    ///
    /// `local` holds the records of this replica's runs. If several runs are open, the latest one continues.
    fn open_run(self, local: &Lists) -> Option<&Record> {
        local.newest().filter(|newest| self.is_open(local, newest)).last()
    }

    /// Returns whether the next step may continue the run that ends with `newest`.
    fn is_open(self, local: &Lists, newest: &Record) -> bool {
        // A reset has removed a prefix. The run ends here, so that the prefix need not be kept forever.
        let has_prefix = local.longest_prefix(newest.run).count > 0;
        !has_prefix && self.may_continue(newest) && !self.may_have_ended(local, newest.run)
    }

    /// Returns whether the next step could continue a run, if the writer had no other records.
    fn may_continue(self, newest: &Record) -> bool {
        // The edit belongs to a fork, a private copy that reuses the replica of an earlier fork. While it is open,
        // nodes can remove that fork's run and garbage-collect the prefix. A step would then revive the run.
        if newest.run.seq <= self.tx.closed {
            return false;
        }
        // The edit is limited to an older state without this record. The new tally would expose steps that the edit
        // must not see.
        if self.tx.is_superseded(newest.dot) {
            return false;
        }
        // One replica can edit several copies. If two of them continued the same tally, their merge would keep only one of
        // the two steps. So a replica that has edited a copy without some of its writes tracks the lengths of its runs. A run
        // that began in this edit is not tracked yet, but no other copy has it.
        let first = newest.run.seq;
        self.tx.run_lengths.is_none_or(|lengths| {
            self.tx.has_minted(first) || lengths.may_continue(first, newest.tally.count)
        })
    }

    /// Returns whether another copy of the document can have ended a run, for a replica that tracks no lengths. A step in a run
    /// whose prefix is gone would revive the removed steps.
    fn may_have_ended(self, local: &Lists, run: Dot) -> bool {
        if self.tx.run_lengths.is_some() {
            return false;
        }

        // The document has all dots of the writer, so the tally is the newest. But it can lack another
        // replica's removal of the run, whose prefix a step in another copy has dropped since. That step went
        // into a later run, so the last run is safe. `last_ended` alone is too strict, because it covers all
        // counters of the replica.
        let is_last_run = local.runs.last().is_some_and(|last| last.run == run);
        if !is_last_run && run.seq <= self.tx.last_ended {
            return true;
        }
        // The run may only seem to be the last, because a removal has replaced the later run by a prefix.
        local.taken.last().is_some_and(|prefix| prefix.run >= run)
    }

    /// Supersedes the records that a step makes obsolete: those of the `open` run, and those of finished
    /// runs.
    fn supersede_obsolete(self, local: &Lists, open: Option<&Record>) {
        // Usually no removal has touched the local runs. Then the records of other replicas need not be read.
        if local.taken.iter().any(|prefix| self.is_finished(local, prefix.run)) {
            self.supersede_finished_prefixes(local);
        }
        for record in &local.runs {
            // The new tally includes those of the open run. The records of a finished run must go with its
            // prefixes, or the removed steps would count again.
            let is_continued = open.is_some_and(|open| open.run == record.run);
            if is_continued || self.is_finished(local, record.run) {
                self.supersede(record.dot);
            }
        }
    }

    /// Supersedes the prefixes of finished runs. Only the owner knows that no further step is in flight. Other replicas
    /// must wait for causal stability (I35).
    fn supersede_finished_prefixes(self, local: &Lists) {
        let live = self.select(None, |dot| self.tx.has_superseded(dot));
        let is_restore_marker = restore_marker_test(&live.runs, &live.taken);
        for prefix in &local.taken {
            // A prefix that `restore` has written marks its steps as restored. Without it, another user's undo would
            // restore them a second time.
            if self.is_finished(local, prefix.run) && !is_restore_marker(prefix) {
                self.supersede(prefix.dot);
                // From now on, no copy of the document may continue the run.
                self.tx.record_run_event(prefix.run.seq, RunEvent::Ended);
            }
        }
    }

    /// Returns whether resets have removed every step that a local run has in any copy of the document.
    fn is_finished(self, local: &Lists, run: Dot) -> bool {
        let removed_steps = local.longest_prefix(run).count;
        let has_steps_left =
            last_of_run(&local.runs, run).is_some_and(|newest| newest.tally.count > removed_steps);
        if has_steps_left {
            return false;
        }
        // If another copy has continued the run, its longer tally can still arrive, and needs the prefix.
        self.tx.has_minted(run.seq)
            || self.tx.run_lengths.is_none_or(|lengths| lengths.is_complete(run.seq, removed_steps))
    }

    /// Writes the newest record of a local run.
    fn write_run(self, record: Record) {
        debug_assert!(record.run.replica == self.tx.replica(), "only its owner continues a run");
        debug_assert!(record.tally.count > 0, "a run has at least one step");
        // The replica learns the new length, so that a copy with the shorter tally does not continue it too.
        self.tx.record_run_event(record.run.seq, RunEvent::Grew(record.tally.count));
        self.scratch.borrow_mut().add(Kind::Run, record);
    }

    /// Supersedes a record of the base, or drops one that this edit has written.
    fn supersede(self, dot: LocalDot) {
        // `Tx::supersede` would spare a record that the edit may not see. But the records of a finished run
        // must go together, whether the edit sees them or not.
        self.tx.supersede_total(dot);
        self.scratch.borrow_mut().remove(dot);
    }
}

// Removals, and their undo.
impl RunsEditor<'_> {
    /// Removes the steps that the edit sees.
    pub(super) fn reset(self) {
        let seen = self.visible_records();
        // If no step counts, new prefixes would only repeat the present ones.
        if seen.is_empty() {
            return;
        }
        for newest in seen.newest() {
            self.remove_run(&seen, newest.run);
        }
    }

    /// Replaces the `seen` records of a run by one prefix that removes all their steps.
    pub(super) fn remove_run(self, seen: &Lists, run: Dot) {
        self.remove_at_least(seen, run, Tally::default());
    }

    /// Works like `remove_run`, with a prefix that is no shorter than `minimum`.
    fn remove_at_least(self, seen: &Lists, run: Dot, minimum: Tally) {
        // The new prefix must cover the older prefixes too, because it supersedes them. One of them can be
        // longer than the newest record of the run here. Tallies compare by their number of steps first.
        let mut longest = minimum;
        for record in records_of_run(&seen.runs, run).iter().chain(records_of_run(&seen.taken, run)) {
            self.supersede(record.dot);
            longest = longest.max(record.tally);
        }
        let prefix = Record { run, tally: longest, dot: self.tx.mint() };
        self.scratch.borrow_mut().add(Kind::Taken, prefix);
    }

    /// Begins a run with the `amounts` of removed runs, for an undo. Returns the name of the new run.
    ///
    /// `removals` are the prefixes that removed those runs.
    pub(super) fn restore(self, seen: &Lists, amounts: Amounts, removals: &[Record]) -> Dot {
        // A prefix never shrinks, so the amounts come back as one step of a new run.
        let run = self.begin_run(seen, amounts);

        // Write the prefixes again, under the dots directly after the start of the run. `restore_marker_test`
        // recognises this pattern, so that other users' undos skip the restored steps.
        for removal in removals {
            self.remove_at_least(seen, removal.run, removal.tally);
        }
        run
    }
}

// Reads, which include the changes of the edit.
impl RunsEditor<'_> {
    /// Returns the sums of the increments and decrements that the edit sees.
    pub(super) fn totals(self) -> Amounts {
        match self.corrected_sums() {
            Some(sums) => sums.into(),
            None => self.visible_records().totals(),
        }
    }

    /// Returns whether the edit sees no step that counts.
    pub(super) fn is_empty(self) -> bool {
        match self.corrected_sums() {
            Some(sums) => sums.is_empty(),
            None => self.visible_records().is_empty(),
        }
    }

    /// Returns the records that the edit sees: its own, and those of the base that it has not superseded.
    pub(super) fn visible_records(self) -> Lists {
        self.select(None, |dot| self.tx.is_superseded(dot))
    }

    /// Returns whether the edit is limited to an older state, and a run of that state has changed since.
    ///
    /// The edit then cannot tell the older sum, because the older tally of the run is gone.
    #[cfg(feature = "derive")]
    pub(super) fn is_stale(self) -> bool {
        let Some(observed) = self.tx.observed else { return false };
        let Some(base) = self.base else { return false };
        let mut is_stale = false;
        base.each(|record| is_stale |= observed.contains(record.run) && !self.tx.observes(record.dot));
        is_stale
    }

    /// Returns the stored sums of a large base, corrected by the runs that the edit has changed.
    ///
    /// This spares a read the copy of all records. Returns `None` if the caller must read them all.
    fn corrected_sums(self) -> Option<Sums> {
        // Only a base with many records stores its sums.
        let Some(Runs::Many(tree)) = self.base else { return None };
        // The sums include records that an edit of an older state may not see.
        if !self.tx.sees_all() {
            return None;
        }
        // The search below visits every range of superseded dots, also those of other values in the document.
        if self.tx.superseded_runs() > tree.len() {
            return None;
        }

        // Find the owners of the runs whose records the edit has superseded or written.
        let mut owners = Vec::new();
        self.tx.each_superseded(|dots| owners.extend(tree.owners(dots)));
        self.scratch.borrow().read(None, |runs, taken| {
            owners.extend(runs.iter().chain(taken).map(|record| record.run.replica));
        });
        // An owner that occurred twice would be corrected twice.
        sort::ascending(&mut owners);
        owners.dedup();

        // Replace the contribution of each such owner: subtract its runs in the base, and add those that the edit sees.
        let mut sums = *tree.sums();
        for owner in owners {
            for tallies in tree.to_lists(Some(owner)).tallies() {
                sums.remove(tallies);
            }
            for tallies in self.select(Some(owner), |dot| self.tx.has_superseded(dot)).tallies() {
                sums.add(tallies);
            }
        }
        Some(sums)
    }

    /// Returns a sorted copy of the records in the base and the scratch, except those for which `is_excluded` holds.
    ///
    /// With an `owner`, it copies only the records about that replica's runs, including prefixes that other replicas
    /// wrote.
    fn select(self, owner: Option<ReplicaId>, is_excluded: impl Fn(LocalDot) -> bool) -> Lists {
        let mut selected = Lists::default();
        let scratch = self.scratch.borrow();
        for records in self.base.into_iter().chain([&*scratch]) {
            records.read(owner, |runs, taken| {
                for record in runs {
                    if !is_excluded(record.dot) {
                        selected.runs.push(*record);
                    }
                }
                for prefix in taken {
                    if !is_excluded(prefix.dot) {
                        selected.taken.push(*prefix);
                    }
                }
            });
        }
        // Callers search the lists, and take the last record of a run as its newest. The base is sorted
        // already, so only records of the scratch can be out of place.
        if !scratch.is_bottom() {
            selected.sort();
        }
        selected
    }
}
