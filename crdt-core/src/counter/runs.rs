//! Runs of increments, and the prefixes of them that removals take away.
//!
//! Consecutive increments of one replica form a *run*. Its first dot names it. Each increment is a new entry
//! with the tally of the whole run, and it supersedes the previous entry. So a run of any length has one
//! live entry. A removal must not take increments that it has not seen. It therefore records for
//! each run how much it took. Later increments of the run still count.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cell::RefCell;

use super::overflow_tree::OverflowTree;
use super::sums::Sums;
use crate::dot::{Dot, ReplicaId};
use crate::few::MANY;
use crate::replica::RunEvent;
use crate::sort;
use crate::view::{At, LocalDot, Tx};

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

/// The live entries of a counter, or the new entries of an edit.
#[derive(Clone, Debug)]
pub(super) enum Runs {
    Few(Lists),
    Many(Box<OverflowTree>),
}

/// The entries in sorted lists.
#[derive(Clone, Debug, Default)]
pub(super) struct Lists {
    /// Sorted by run, then by tally. The last entry of a run is the newest.
    pub(super) runs: Vec<Record>,
    /// Sorted by run, then by tally. The last entry of a run has the longest prefix.
    pub(super) taken: Vec<Record>,
}

/// The kind of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Run,
    Taken,
}

/// The new entries of an edit.
#[derive(Debug, Default)]
pub struct CounterScratch(pub(super) RefCell<Runs>);

/// One entry: its run and its tally.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Record {
    pub(super) run: Dot,
    pub(super) tally: Tally,
    pub(super) dot: LocalDot,
}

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

impl Record {
    fn entry(&self, kind: Kind) -> RunEntry {
        let Self { run, tally, .. } = *self;
        match kind {
            Kind::Run => RunEntry::Run { first: run.seq, tally },
            Kind::Taken => RunEntry::Taken { run, tally },
        }
    }
}

impl Default for Runs {
    fn default() -> Self {
        Self::Few(Lists::default())
    }
}

impl Runs {
    pub(super) fn is_bottom(&self) -> bool {
        match self {
            Self::Few(lists) => lists.runs.is_empty() && lists.taken.is_empty(),
            Self::Many(tree) => tree.len() == 0,
        }
    }

    pub(super) fn insert(&mut self, at: &At<'_>, dot: LocalDot, entry: RunEntry) {
        match entry {
            RunEntry::Run { first, tally } => {
                let run = Dot::new(at.ids().id(dot.replica()), first);
                self.add(Kind::Run, Record { run, tally, dot });
            }
            RunEntry::Taken { run, tally } => self.add(Kind::Taken, Record { run, tally, dot }),
        }
    }

    fn add(&mut self, kind: Kind, record: Record) {
        match self {
            Self::Few(lists) if lists.len() < MANY => {
                let records = lists.of_mut(kind);
                let rank = records.partition_point(|other| *other < record);
                // Most counters have one record. They have two while the new one is already there and the old
                // one is not yet removed.
                records.reserve_exact(1);
                records.insert(rank, record);
            }
            _ => self.add_to_many(kind, record),
        }
    }

    /// Adds a record to the tree. Creates the tree from the lists if necessary.
    #[cold]
    fn add_to_many(&mut self, kind: Kind, record: Record) {
        if let Self::Few(lists) = self {
            let mut tree = Box::<OverflowTree>::default();
            lists.iter().for_each(|(kind, record)| tree.add(kind, *record));
            *self = Self::Many(tree);
        }
        if let Self::Many(tree) = self {
            tree.add(kind, record);
        }
    }

    pub(super) fn remove(&mut self, dot: LocalDot) {
        match self {
            Self::Few(lists) => lists.remove(dot),
            Self::Many(_) => self.remove_one_of_many(dot),
        }
    }

    #[cold]
    fn remove_one_of_many(&mut self, dot: LocalDot) {
        let Self::Many(tree) = self else { return };
        tree.remove(dot);
        // This limit is well below `MANY`, so a few changes do not convert the entries back and forth.
        if tree.len() <= MANY / 2 {
            *self = Self::Few(tree.lists(None));
        }
    }

    pub(super) fn entry(&self, dot: LocalDot) -> RunEntry {
        let found = match self {
            Self::Few(lists) => lists.entry(dot),
            Self::Many(tree) => tree.get(dot).map(|(kind, record)| record.entry(*kind)),
        };
        found.expect("a live slot has its entry")
    }

    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Few(lists) => (lists.runs.capacity() + lists.taken.capacity()) * size_of::<Record>(),
            Self::Many(tree) => tree.heap_bytes(),
        }
    }

    pub(super) fn each_dot(&self, each: &mut dyn FnMut(LocalDot)) {
        self.read(None, |runs, taken| runs.iter().chain(taken).for_each(|record| each(record.dot)));
    }

    /// Returns the sums of all increments and decrements that count.
    pub(super) fn totals(&self) -> (u128, u128) {
        match self {
            Self::Few(lists) => lists.totals(),
            Self::Many(tree) => tree.sums().totals(),
        }
    }

    /// Calls `each` with the records of every run that no longer counts. Those of a run that was
    /// [restored](RunsEditor::restore) stay as long as the new run.
    pub(super) fn tombstones(&self, each: &mut dyn FnMut(&[LocalDot])) {
        self.read(None, |runs, taken| {
            if taken.is_empty() {
                return;
            }
            let is_restored = marks_return(runs, taken);
            for taken in taken.chunk_by(|a, b| a.run == b.run) {
                let runs = about(runs, taken[0].run);
                let longest = taken[taken.len() - 1].tally;
                if runs.last().is_none_or(|newest| newest.tally.count <= longest.count)
                    && !taken.iter().any(&is_restored)
                {
                    each(&runs.iter().chain(taken).map(|record| record.dot).collect::<Vec<_>>());
                }
            }
        });
    }

    /// Returns whether no increment counts.
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Few(lists) => lists.is_empty(),
            Self::Many(tree) => tree.sums().is_empty(),
        }
    }

    /// Calls `read` with the run entries and the prefix entries: all of them, or those for the runs of one
    /// replica.
    pub(super) fn read<R>(
        &self,
        replica: Option<ReplicaId>,
        read: impl FnOnce(&[Record], &[Record]) -> R,
    ) -> R {
        match (self, replica) {
            (Self::Few(lists), None) => read(&lists.runs, &lists.taken),
            (Self::Few(lists), Some(id)) => read(of(&lists.runs, id), of(&lists.taken, id)),
            (Self::Many(tree), _) => {
                let lists = tree.lists(replica);
                read(&lists.runs, &lists.taken)
            }
        }
    }

    /// Passes each entry to `out`, with the sequence number of its dot.
    pub(super) fn drain(&mut self, mut out: impl FnMut(u64, RunEntry)) {
        self.read(None, |runs, taken| {
            runs.iter().for_each(|record| out(record.dot.seq(), record.entry(Kind::Run)));
            taken.iter().for_each(|record| out(record.dot.seq(), record.entry(Kind::Taken)));
        });
    }
}

impl Lists {
    pub(super) fn new(runs: &[Record], taken: &[Record]) -> Self {
        Self { runs: runs.to_vec(), taken: taken.to_vec() }
    }

    fn len(&self) -> usize {
        self.runs.len() + self.taken.len()
    }

    /// Sorts the lists. Most entries are in order already.
    fn sort(&mut self) {
        sort::stable_by(&mut self.runs, Record::cmp);
        sort::stable_by(&mut self.taken, Record::cmp);
    }

    fn of_mut(&mut self, kind: Kind) -> &mut Vec<Record> {
        match kind {
            Kind::Run => &mut self.runs,
            Kind::Taken => &mut self.taken,
        }
    }

    fn iter(&self) -> impl Iterator<Item = (Kind, &Record)> + '_ {
        let runs = self.runs.iter().map(|record| (Kind::Run, record));
        runs.chain(self.taken.iter().map(|record| (Kind::Taken, record)))
    }

    fn entry(&self, dot: LocalDot) -> Option<RunEntry> {
        let find = |records: &[Record], kind| {
            records.iter().find(|record| record.dot == dot).map(|record| record.entry(kind))
        };
        find(&self.runs, Kind::Run).or_else(|| find(&self.taken, Kind::Taken))
    }

    fn remove(&mut self, dot: LocalDot) {
        for records in [&mut self.runs, &mut self.taken] {
            if let Some(at) = records.iter().rposition(|record| record.dot == dot) {
                records.remove(at);
            }
        }
    }

    /// Returns the sums of all increments and decrements that count.
    pub(super) fn totals(&self) -> (u128, u128) {
        sum(self.tallies().map(|(newest, taken)| newest.without(taken)))
    }

    /// Returns the newest tally and the longest removed prefix of every run.
    fn tallies(&self) -> impl Iterator<Item = (Tally, Tally)> + '_ {
        self.newest().map(|record| (record.tally, self.longest_taken(record.run)))
    }

    /// Returns whether no increment counts.
    pub(super) fn is_empty(&self) -> bool {
        let shows = |record: &Record| self.longest_taken(record.run).count < record.tally.count;
        // One run is enough, and the last one usually counts. Maps ask this before and after each change.
        !self.runs.last().is_some_and(shows) && !self.newest().any(shows)
    }

    /// Returns the newest entry of every run. During a state transfer, two entries of one run can be live.
    /// The newer one includes the older one, so their tallies are never added.
    pub(super) fn newest(&self) -> impl Iterator<Item = &Record> + '_ {
        self.runs.chunk_by(|a, b| a.run == b.run).filter_map(<[Record]>::last)
    }

    pub(super) fn longest_taken(&self, run: Dot) -> Tally {
        last_about(&self.taken, run).map_or_else(Tally::default, |record| record.tally)
    }
}

/// Returns a test whether a prefix entry follows the start of a run that has [restored](RunsEditor::restore) its increments.
pub(super) fn marks_return(runs: &[Record], taken: &[Record]) -> impl Fn(&Record) -> bool + use<> {
    let whole = runs.iter().filter(|record| last_about(taken, record.run).is_none());
    let mut starts: Vec<_> = whole.map(|record| (record.dot.replica(), record.run.seq)).collect();
    sort::ascending(&mut starts);
    let most = taken.len() as u64;
    move |Record { dot, .. }| {
        let before = starts[..starts.partition_point(|start| *start < (dot.replica(), dot.seq()))].last();
        before.is_some_and(|(writer, first)| *writer == dot.replica() && dot.seq() - first <= most)
    }
}

/// Adds up increments and decrements separately.
pub(super) fn sum(shown: impl Iterator<Item = (u128, u128)>) -> (u128, u128) {
    shown.fold((0, 0), |(plus, minus), (more, less)| (plus.saturating_add(more), minus.saturating_add(less)))
}

/// Returns the last record of a run.
pub(super) fn last_about(records: &[Record], run: Dot) -> Option<&Record> {
    let end = records.partition_point(|record| record.run <= run);
    records[..end].last().filter(|record| record.run == run)
}

/// Returns the records of a run.
pub(super) fn about(records: &[Record], run: Dot) -> &[Record] {
    let first = records.partition_point(|record| record.run < run);
    let last = records.partition_point(|record| record.run <= run);
    &records[first..last]
}

/// Returns the records of all runs of a replica.
fn of(records: &[Record], replica: ReplicaId) -> &[Record] {
    let first = records.partition_point(|record| record.run.replica < replica);
    let last = records.partition_point(|record| record.run.replica <= replica);
    &records[first..last]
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

/// Implements `Crdt` for both counters. They differ only in the methods of their editors, and one can fall.
macro_rules! counter_of_runs {
    ($counter:ident, $editor:ident, $can_fall:literal) => {
        impl Crdt for $counter {
            type Entry = RunEntry;
            type Slot = ();
            type Scratch = CounterScratch;
            type Editor<'a> = $editor<'a>;

            const HAS_STAMPS: bool = false;
            const HAS_GROW_ONLY: bool = !$can_fall;

            fn take_in(&mut self, at: &mut At<'_>, dot: LocalDot, entry: RunEntry) {
                self.runs.insert(at, dot, entry);
            }

            fn take_out(&mut self, _at: &mut At<'_>, dot: LocalDot, (): ()) {
                self.runs.remove(dot);
            }

            fn entry_at(&self, _at: Look<'_>, dot: LocalDot, (): ()) -> RunEntry {
                self.runs.entry(dot)
            }

            fn siblings(&self, _dot: LocalDot, (): (), each: &mut dyn FnMut(LocalDot)) {
                self.runs.each_dot(each);
            }

            fn is_bottom(&self) -> bool {
                self.runs.is_bottom()
            }

            fn is_empty(&self) -> bool {
                self.runs.is_empty()
            }

            fn heap_bytes(&self) -> usize {
                self.runs.heap_bytes()
            }

            fn tombstones(&self, each: &mut dyn FnMut(&[LocalDot])) {
                self.runs.tombstones(each);
            }

            fn stamp(_entry: &RunEntry) -> Option<Stamp> {
                None
            }

            fn edit<'a>(
                base: Option<&'a Self>,
                scratch: &'a Self::Scratch,
                tx: &'a Tx<'a>,
            ) -> Self::Editor<'a> {
                $editor { runs: RunsEditor { base: base.map(|base| &base.runs), scratch: &scratch.0, tx } }
            }

            fn reads_empty(editor: &Self::Editor<'_>) -> bool {
                editor.runs.is_empty()
            }

            fn drain(scratch: &mut Self::Scratch, out: impl FnMut(u64, RunEntry)) {
                scratch.0.get_mut().drain(out);
            }

            fn take_back(editor: &Self::Editor<'_>, change: &Change<'_, Self>) {
                editor.runs.take_back(&change.part(|counter| Some(&counter.runs)), $can_fall);
            }

            fn vet(
                view: Option<&Self>,
                entry: &RunEntry,
                dot: $crate::dot::Dot,
                of: $crate::view::Vetting<'_>,
            ) -> Result<(), $crate::view::Flaw> {
                super::vet::vet(view.map(|counter| &counter.runs), entry, dot, of)
            }

            fn standing(
                view: Option<&Self>,
                _entry: &RunEntry,
                _dot: $crate::dot::Dot,
            ) -> $crate::view::Standing {
                let is_first = view.is_none_or(|counter| counter.runs.is_empty());
                $crate::view::Standing { is_count: true, ..$crate::view::Standing::first(is_first) }
            }
        }

        #[cfg(feature = "derive")]
        impl $editor<'_> {
            pub(crate) fn is_stale(&self) -> bool {
                self.runs.is_stale()
            }
        }

        impl Reset for $counter {
            fn reset(editor: &Self::Editor<'_>) {
                editor.reset();
            }
        }
    };
}

pub(super) use counter_of_runs;
