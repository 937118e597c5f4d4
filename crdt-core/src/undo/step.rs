//! One step of an undo log.

use alloc::vec::Vec;
use core::cell::RefCell;
use core::{fmt, mem};

use crate::clock::CausalContext;
use crate::doc::{Delta, Doc, sort_entries};
use crate::dot::Dot;
use crate::view::{Change, Crdt, Lineage, Names, Renames, Renewal, Renewed, Standing, runs};

/// One step of an [`UndoLog`](super::UndoLog): the entries that a change added, and those that it removed.
pub struct UndoStep<T: Crdt> {
    pub(crate) added: Delta<T>,
    pub(crate) removed: Delta<T>,
    /// The added entries that [began](Standing::is_first) their container.
    pub(crate) firsts: CausalContext,
    /// The entries of others that an undo left at the places that it changed.
    pub(crate) spared: CausalContext,
    /// The removed entries, by their standing directly after the change.
    pub(crate) standings: Vec<(Standing, CausalContext)>,
}

/// A step that is ready to be taken back.
pub(super) struct Views<'a, T: Crdt> {
    step: &'a UndoStep<T>,
    lineage: &'a Lineage,
    added: Doc<T>,
    removed: Doc<T>,
    /// The removed entries whose container another writer has removed since.
    withheld: Doc<T>,
    has_emptied: bool,
}

impl<T: Crdt> UndoStep<T> {
    /// Returns the undo step of a change. `before` is the document without the change.
    ///
    /// Call [`observe`](UndoStep::observe) after the change is merged.
    #[must_use]
    pub fn new(before: &Doc<T>, change: &Delta<T>) -> Self {
        let mut firsts = CausalContext::default();
        for entry in
            change.entries.iter().filter(|(dot, entry)| T::standing(Some(before), entry, *dot).is_first)
        {
            firsts.insert_range(entry.0.replica, entry.0.seq, runs::last_seq::<T>(entry));
        }
        Self {
            added: Delta::new(change.entries.to_vec(), CausalContext::default()),
            removed: before.entries_of(change.dead()),
            firsts,
            spared: CausalContext::default(),
            standings: Vec::new(),
        }
    }

    /// Records which keys and items the change has left in the document. `after` is the document directly after it.
    ///
    /// An undo can then tell an own removal from a later one by another writer.
    pub fn observe(&mut self, after: &Doc<T>) {
        self.standings.clear();
        for entry in self.removed.entries.iter() {
            let standing = Standing { is_first: false, ..T::standing(Some(after), &entry.1, entry.0) };
            if standing != Standing::default() {
                let dots = dots_with(&mut self.standings, standing);
                dots.insert_range(entry.0.replica, entry.0.seq, runs::last_seq::<T>(entry));
            }
        }
    }

    /// Returns whether the change did nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.removed.is_empty()
    }

    /// Adds a later change. Entries that this one added and the later one removed drop out.
    pub(super) fn join(&mut self, later: Self) {
        // A typed key removes nothing, and then costs no pass over the earlier ones.
        if !later.removed.is_empty() {
            let (mine, gone) = (self.added.live(), later.removed.live());
            self.added = without(mem::take(&mut self.added), &gone);
            self.removed.merge(without(later.removed, &mine));
        }
        self.added.merge(later.added);
        self.firsts.union_with(&later.firsts);
        // The later change may have removed the containers of earlier entries.
        let least = later.standings.iter().map(|(standing, _)| *standing).reduce(Standing::least);
        let own = mem::take(&mut self.standings).into_iter();
        let own = own.map(|(standing, dots)| (least.map_or(standing, |least| standing.least(least)), dots));
        for (standing, dots) in own.chain(later.standings) {
            dots_with(&mut self.standings, standing).union_with(&dots);
        }
    }

    /// Replaces entries that an undo has written again. `made` are the entries of the undo, and `renewals` name some of them.
    pub(super) fn renew(&mut self, renewals: &[Renewal], made: &Delta<T>) {
        let (old, new) = renewed(&self.added.live(), renewals);
        if !old.is_empty() {
            self.added = without(mem::take(&mut self.added), &old);
            self.added.merge(without(made.clone(), &made.live().difference(&new)));
        }
        for dots in [&mut self.firsts, &mut self.spared].into_iter().filter(|dots| !dots.is_empty()) {
            let (old, new) = renewed(dots, renewals);
            *dots = dots.difference(&old);
            dots.union_with(&new);
        }
    }

    /// Gives list items their new ids. A later step can still use an old id, if a concurrent edit keeps that item.
    pub(super) fn rename(&mut self, items: &Renames) {
        for delta in [&mut self.added, &mut self.removed] {
            let mut entries = mem::take(delta).entries.into_vec();
            entries.iter_mut().for_each(|(dot, entry)| T::rename_items(entry, *dot, items));
            *delta = Delta::new(entries, CausalContext::default());
        }
    }

    /// Builds the views of the entries. Without the document, all removed entries can come back.
    pub(super) fn views<'a>(&'a self, doc: Option<&Doc<T>>, lineage: &'a Lineage) -> Views<'a, T> {
        let is_withheld = |(dot, entry): &(Dot, T::Entry)| {
            let then = self.standings.iter().find(|(_, dots)| dots.contains(*dot));
            doc.zip(then).is_some_and(|(doc, (then, _))| T::standing(Some(doc), entry, *dot).is_below(*then))
        };
        let (withheld, removed) = self.removed.entries.iter().cloned().partition(is_withheld);
        Views {
            step: self,
            lineage,
            added: view_of(self.added.entries.to_vec()),
            removed: view_of(removed),
            withheld: view_of(withheld),
            has_emptied: doc.is_some() && self.standings.iter().any(|(standing, _)| standing.is_cut),
        }
    }
}

impl<T: Crdt> Clone for UndoStep<T> {
    fn clone(&self) -> Self {
        Self {
            added: self.added.clone(),
            removed: self.removed.clone(),
            firsts: self.firsts.clone(),
            spared: self.spared.clone(),
            standings: self.standings.clone(),
        }
    }
}

impl<T: Crdt> fmt::Debug for UndoStep<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("UndoStep");
        out.field("added", &self.added).field("removed", &self.removed).finish_non_exhaustive()
    }
}

impl<T: Crdt> Views<'_, T> {
    /// Takes the step back by an edit that `write` performs. Returns its result, and the new names of entries.
    pub(super) fn take_back<R>(
        &self,
        waiting: &Doc<T>,
        write: impl FnOnce(&dyn Fn(T::Editor<'_>)) -> R,
    ) -> (R, Renewed) {
        let names = Names {
            added: self.added.ids(),
            removed: self.removed.ids(),
            lineage: self.lineage,
            firsts: &self.step.firsts,
            spared: &self.step.spared,
            has_emptied: self.has_emptied,
            renewed: RefCell::default(),
        };
        let change = Change::<T>::new([&self.added, &self.removed, waiting, &self.withheld], &names);
        let result = write(&|editor| T::take_back(&editor, &change));
        (result, names.renewed.into_inner())
    }
}

fn dots_with(standings: &mut Vec<(Standing, CausalContext)>, standing: Standing) -> &mut CausalContext {
    let at = standings.iter().position(|(other, _)| *other == standing).unwrap_or_else(|| {
        standings.push((standing, CausalContext::default()));
        standings.len() - 1
    });
    &mut standings[at].1
}

/// Returns those of the dots that were renewed, and their new dots.
fn renewed(dots: &CausalContext, renewals: &[Renewal]) -> (CausalContext, CausalContext) {
    let (mut old, mut new) = (CausalContext::default(), CausalContext::default());
    for run in renewals {
        let (begin, end) = (run.old.seq, run.old.seq + run.len - 1);
        for (first, last) in
            dots.get(run.old.replica).into_iter().flat_map(|seqs| seqs.overlapping(begin, end))
        {
            let (first, last) = (first.max(begin), last.min(end));
            let from = run.new.seq + if run.is_reversed { end - last } else { first - begin };
            old.insert_range(run.old.replica, first, last);
            new.insert_range(run.new.replica, from, from + (last - first));
        }
    }
    (old, new)
}

/// Returns a document with these entries, of which each dot has one.
fn view_of<T: Crdt>(mut entries: Vec<(Dot, T::Entry)>) -> Doc<T> {
    sort_entries(&mut entries);
    let mut view = Doc::<T>::default();
    for entry in entries {
        view.join_owned(entry);
    }
    view
}

/// Returns the entries whose dots are not among these.
fn without<T: Crdt>(delta: Delta<T>, dots: &CausalContext) -> Delta<T> {
    let mut left = Vec::new();
    for entry in delta.entries {
        let seqs = dots.get(entry.0.replica);
        runs::cut_out::<T>(entry, seqs, &mut |part| left.push(part));
    }
    Delta::new(left, CausalContext::default())
}
