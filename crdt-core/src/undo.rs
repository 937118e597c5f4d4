//! Undo and redo of a user's own changes.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::cell::RefCell;
use core::convert::Infallible;
use core::{fmt, mem};

use crate::clock::CausalContext;
use crate::doc::{Delta, Doc, sort_entries};
use crate::dot::Dot;
use crate::replica::Replica;
use crate::view::{Change, Crdt, Names, Renames, Renewal, Renewed, runs};

/// The number of steps that a log keeps by default.
const STEPS: usize = 100;

/// The changes of one user, to undo and redo them.
///
/// An undo is an ordinary update. It takes back the last own change, and leaves the work of all others:
///
/// | own change | undo | others have since |
/// |---|---|---|
/// | text inserted | removes it | text that others wrote into it stays |
/// | text removed | inserts it between its old neighbours | |
/// | value of a register, flag or key of an `LwwMap` replaced | the old value comes back | written or removed the value: nothing happens |
/// | element inserted into an `OrSet` | removes it | inserted it too: it stays |
/// | element, key or item removed | comes back with its content | inserted it again: theirs stays |
/// | item inserted into a `List` | removes it | written to it: it stays, with their part |
/// | item moved | moves it back | moved it: it stays there; removed it: it stays removed |
/// | counter changed | adds the opposite | removed the counter: nothing happens |
/// | stock of a `BoundedCounter` sold | adds it again | |
/// | stock of a `BoundedCounter` added | takes away the rest that this replica has the rights for | |
///
/// A [`GCounter`](crate::GCounter), [`GSet`](crate::GSet), [`Max`](crate::Max) and [`Min`](crate::Min) do not
/// change. Their writers skip a write that would change nothing, so an undo could take back the work of a
/// peer. If such a value was removed from a map, an undo brings it back. An item that comes back into a list
/// has a new [id](crate::List::id).
///
/// The log belongs to the user, not to the document. It names entries by their dots. So it works with any copy of
/// the document, and after a restart with a new [`Replica`].
///
/// ```
/// use crdt_core::{Doc, Replica, Text, UndoLog};
///
/// let (mut ann, mut bob) = (Replica::random(), Replica::random());
/// let mut note = Doc::<Text>::default();
/// let mut undo = UndoLog::default();
/// let _ = undo.update(&mut note, &mut ann, |note| note.push_str("Take the cat"));
/// let _ = undo.update(&mut note, &mut ann, |note| note.replace(9..12, "dog"));
/// let _ = note.update(&mut bob, |note| note.push_str(" and food"));
///
/// let delta = undo.undo(&mut note, &mut ann).expect("there are two steps");
/// assert_eq!(note.to_string(), "Take the cat and food");
/// assert!(!delta.is_empty(), "others get it like any other change");
/// undo.undo(&mut note, &mut ann);
/// assert_eq!(note.to_string(), " and food");
/// undo.redo(&mut note, &mut ann);
/// undo.redo(&mut note, &mut ann);
/// assert_eq!(note.to_string(), "Take the dog and food");
/// ```
#[doc(alias("history", "UndoManager", "revert", "redo"))]
pub struct UndoLog<T: Crdt> {
    /// The steps that can be undone, the last one at the end.
    past: VecDeque<UndoStep<T>>,
    /// The steps that can be done again. Each is the change that an undo made.
    future: VecDeque<UndoStep<T>>,
    renamed: Renames,
    steps: usize,
    /// Whether the next change belongs to the last step.
    joins: bool,
}

/// One step of an [`UndoLog`]: the entries that a change added, and those that it removed.
pub struct UndoStep<T: Crdt> {
    added: Delta<T>,
    removed: Delta<T>,
}

impl<T: Crdt> UndoStep<T> {
    /// Returns the undo step of a change. `before` is the document without the change.
    #[must_use]
    pub fn new(before: &Doc<T>, change: &Delta<T>) -> Self {
        let added = Delta::new(change.entries.to_vec(), CausalContext::default());
        Self { added, removed: before.entries_of(change.dead()) }
    }

    /// Returns whether the change did nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.removed.is_empty()
    }

    /// Adds a later change. Entries that this one added and the later one removed drop out.
    fn join(&mut self, later: Self) {
        let (mine, gone) = (self.added.live(), later.removed.live());
        self.added = without(mem::take(&mut self.added), &gone);
        self.added.merge(later.added);
        self.removed.merge(without(later.removed, &mine));
    }

    /// Takes the change back by an edit that `write` performs. Returns the change that the edit made, and the new
    /// names of entries.
    fn take_back<E>(
        &self,
        waiting: &Doc<T>,
        renamed: &Renames,
        write: impl FnOnce(&dyn Fn(T::Editor<'_>)) -> Result<Self, E>,
    ) -> Result<(Self, Renewed), E> {
        let [added, removed] =
            [&self.added, &self.removed].map(|part| view_of::<T>(part.entries.iter(), renamed));
        let renewed = RefCell::default();
        let names = Names { added: added.ids(), removed: removed.ids(), renamed, renewed };
        let made = write(&|editor| T::take_back(&editor, &Change::new([&added, &removed, waiting], &names)))?;
        Ok((made, names.renewed.into_inner()))
    }

    /// Replaces entries that an undo has written again. `made` are the entries of the undo, and `renewals` name some of them.
    fn renew(&mut self, renewals: &[Renewal], made: &Delta<T>) {
        let live = self.added.live();
        let (mut old, mut new) = (CausalContext::default(), CausalContext::default());
        for run in renewals {
            let (begin, end) = (run.old.seq, run.old.seq + run.len - 1);
            for (first, last) in
                live.get(run.old.replica).into_iter().flat_map(|seqs| seqs.overlapping(begin, end))
            {
                let (first, last) = (first.max(begin), last.min(end));
                let from = run.new.seq + if run.is_reversed { end - last } else { first - begin };
                old.insert_range(run.old.replica, first, last);
                new.insert_range(run.new.replica, from, from + (last - first));
            }
        }
        if !old.is_empty() {
            self.added = without(mem::take(&mut self.added), &old);
            self.added.merge(without(made.clone(), &made.live().difference(&new)));
        }
    }
}

/// Returns a document with these entries, of which each dot has one.
fn view_of<'a, T: Crdt>(entries: impl Iterator<Item = &'a (Dot, T::Entry)>, renamed: &Renames) -> Doc<T> {
    let mut entries: Vec<_> = entries.cloned().collect();
    sort_entries(&mut entries);
    let mut view = Doc::<T>::default();
    for (dot, mut entry) in entries {
        if !renamed.is_empty() {
            T::rename_items(&mut entry, dot, renamed);
        }
        view.join_owned((dot, entry));
    }
    view
}

/// Returns the entries that further undos will bring back, after the last step.
fn waiting<T: Crdt>(steps: &VecDeque<UndoStep<T>>, renamed: &Renames) -> Doc<T> {
    view_of(steps.iter().rev().skip(1).flat_map(|step| step.removed.entries.iter()), renamed)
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

impl<T: Crdt> UndoLog<T> {
    /// Creates an empty log, like [`UndoLog::default`].
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a log that keeps this many steps. It forgets the oldest ones.
    #[must_use]
    pub fn with_steps(steps: usize) -> Self {
        Self {
            past: VecDeque::new(),
            future: VecDeque::new(),
            renamed: Renames::default(),
            steps,
            joins: false,
        }
    }

    /// Edits a document as [`Doc::update`] does, and keeps the change as a step.
    pub fn update<R>(
        &mut self,
        doc: &mut Doc<T>,
        me: &mut Replica,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Delta<T> {
        match self.try_update(doc, me, |editor| Ok::<_, Infallible>(edit(editor))) {
            Ok((_, delta)) => delta,
            Err(never) => match never {},
        }
    }

    /// Edits a document as [`Doc::try_update`] does, and keeps the change as a step.
    ///
    /// # Errors
    /// If the closure returns an error. The document and the log are then unchanged.
    pub fn try_update<R, E>(
        &mut self,
        doc: &mut Doc<T>,
        me: &mut Replica,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<(R, Delta<T>), E> {
        let (result, delta) = doc.stage(me, edit)?;
        self.record(UndoStep::new(doc, &delta));
        doc.merge(delta.clone());
        Ok((result, delta))
    }

    /// Takes back the last change that is not undone yet. Returns the update for the other replicas.
    ///
    /// Steps that have nothing left to take back are skipped. Returns `None` if there is no other step.
    pub fn undo(&mut self, doc: &mut Doc<T>, me: &mut Replica) -> Option<Delta<T>> {
        self.write_to(doc, me, true)
    }

    /// Makes the last undone change again. A new change drops the steps that could be redone.
    pub fn redo(&mut self, doc: &mut Doc<T>, me: &mut Replica) -> Option<Delta<T>> {
        self.write_to(doc, me, false)
    }

    /// Makes the next change a part of the last step, so that one undo takes back both.
    ///
    /// Call it before the update of a key press that follows shortly after another one.
    pub fn join(&mut self) {
        self.joins = self.future.is_empty();
    }

    /// Returns whether there is a step to undo.
    #[must_use]
    pub fn can_undo(&self) -> bool {
        !self.past.is_empty()
    }

    /// Returns whether there is a step to do again.
    #[must_use]
    pub fn can_redo(&self) -> bool {
        !self.future.is_empty()
    }

    /// Forgets all steps.
    pub fn clear(&mut self) {
        *self = Self::with_steps(self.steps);
    }
}

/// For engines that write to a document in their own way.
impl<T: Crdt> UndoLog<T> {
    /// Keeps a change as a step.
    pub fn record(&mut self, step: UndoStep<T>) {
        let joins = mem::take(&mut self.joins);
        if step.is_empty() {
            return;
        }
        self.future.clear();
        match self.past.back_mut() {
            Some(last) if joins => last.join(step),
            _ => self.past.push_back(step),
        }
        if self.past.len() > self.steps {
            self.past.pop_front();
        }
    }

    /// Takes back the last change by an edit that `write` performs. `write` returns the change that the edit made.
    /// Returns whether there was something to take back.
    ///
    /// # Errors
    /// If `write` returns an error. The step then stays.
    pub fn undo_by<E>(
        &mut self,
        write: impl FnMut(&dyn Fn(T::Editor<'_>)) -> Result<UndoStep<T>, E>,
    ) -> Result<bool, E> {
        self.turn(true, write)
    }

    /// Makes the last undone change again, as [`undo_by`](UndoLog::undo_by) takes it back.
    ///
    /// # Errors
    /// If `write` returns an error. The step then stays.
    pub fn redo_by<E>(
        &mut self,
        write: impl FnMut(&dyn Fn(T::Editor<'_>)) -> Result<UndoStep<T>, E>,
    ) -> Result<bool, E> {
        self.turn(false, write)
    }

    fn turn<E>(
        &mut self,
        is_undo: bool,
        mut write: impl FnMut(&dyn Fn(T::Editor<'_>)) -> Result<UndoStep<T>, E>,
    ) -> Result<bool, E> {
        while let Some(step) = if is_undo { self.past.back() } else { self.future.back() } {
            let steps = if is_undo { &self.past } else { &self.future };
            let (made, renewed) =
                step.take_back(&waiting(steps, &self.renamed), &self.renamed, &mut write)?;
            (if is_undo { &mut self.past } else { &mut self.future }).pop_back();
            if !made.is_empty() {
                self.rename(renewed, &made.added);
                (if is_undo { &mut self.future } else { &mut self.past }).push_back(made);
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn write_to(&mut self, doc: &mut Doc<T>, me: &mut Replica, is_undo: bool) -> Option<Delta<T>> {
        let mut sent = Delta::default();
        let Ok(_) = self.turn(is_undo, |edit| {
            let ((), delta) = doc.stage(me, |editor| {
                edit(editor);
                Ok::<_, Infallible>(())
            })?;
            let step = UndoStep::new(doc, &delta);
            doc.merge(delta.clone());
            sent.merge(delta);
            Ok::<_, Infallible>(step)
        });
        (!sent.is_empty()).then_some(sent)
    }

    /// Uses the new names of an undo with these entries in all steps.
    fn rename(&mut self, Renewed { mut entries, names }: Renewed, made: &Delta<T>) {
        self.renamed.extend(&names);
        let live = made.live();
        entries.retain(|run| live.contains(run.new));
        if !entries.is_empty() {
            self.past.iter_mut().chain(&mut self.future).for_each(|step| step.renew(&entries, made));
        }
    }
}

impl<T: Crdt> Default for UndoLog<T> {
    fn default() -> Self {
        Self::with_steps(STEPS)
    }
}

impl<T: Crdt> fmt::Debug for UndoLog<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (past, future) = (self.past.len(), self.future.len());
        f.debug_struct("UndoLog").field("past", &past).field("future", &future).finish_non_exhaustive()
    }
}

impl<T: Crdt> fmt::Debug for UndoStep<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UndoStep").field("added", &self.added).field("removed", &self.removed).finish()
    }
}
