//! Undo and redo of a user's own changes.

mod stack;
mod step;

use alloc::collections::VecDeque;
use core::convert::Infallible;
use core::{fmt, mem};

pub(crate) use stack::Stack;
pub use step::UndoStep;

use crate::clock::{CausalContext, Clock};
use crate::doc::{Delta, Doc};
use crate::dot::{Dot, ReplicaId};
use crate::replica::Replica;
use crate::view::{Crdt, Lineage, Renames, Renewed};

/// The number of steps that a log keeps by default.
const STEPS: usize = 100;

/// The changes of one user, to undo and redo them.
///
/// An undo is an ordinary update. It takes back the last own change, and leaves the work of all others:
///
/// | own change | undo | others have since |
/// |---|---|---|
/// | text inserted | removes it | text that others wrote into it stays |
/// | text removed | inserts it between its old neighbours | brought it back by an undo: nothing happens |
/// | value of a register, flag or key of an `LwwMap` replaced | the old value comes back | written or removed the value: nothing happens |
/// | element inserted into an `OrSet` | removes it | inserted it too: it stays |
/// | element, key or item removed | comes back with its content | inserted it again, or brought it back by an undo: theirs stays |
/// | part of a key or item removed or replaced | comes back | removed the key or item: it stays removed |
/// | map, list, text or counter of a `Json` created | the old value comes back | written to it: it stays, with their part |
/// | map of a `Json` inserted into a list, or written with several keys | removes it | edited it: all of it stays |
/// | such a list item removed, and an equal one inserted elsewhere | moves it back | edited or removed the copy: nothing happens |
/// | item inserted into a `List` | removes it | written to it: it stays, with their part |
/// | item moved | moves it back | moved it: it stays there; removed it: it stays removed |
/// | counter changed | adds the opposite | removed the counter: nothing happens |
/// | stock of a `BoundedCounter` sold | adds it again | |
/// | stock of a `BoundedCounter` added | takes away the rest that this replica has the rights for | |
/// | stock of a `Json` added | the same; a node fails instead, until it has got the rights for the whole rest | |
///
/// A [`GCounter`](crate::GCounter), [`GSet`](crate::GSet), [`Max`](crate::Max) and [`Min`](crate::Min) do not
/// change. Their writers skip a write that would change nothing, so an undo could take back the work of a
/// peer. If such a value was removed from a map, an undo brings it back. The undo of a step that created or restored a
/// key or an item removes the writes to these types that the log has recorded there. A count or a value that includes
/// the work of others can keep the user's later part.
///
/// A list item comes back under its
/// [id](crate::List::id) if it is a value in a `Json`, or a struct with a required field. Other items can get a new id.
/// An [`Anchor`](crate::Anchor) follows its character when that comes back.
///
/// The log belongs to the user, not to the document. It names entries by their dots. So it works with any copy of
/// the document, and after a restart with a new [`Replica`]. With the feature `codec`, serde saves and loads it.
/// It also works after tombstones were [freed](Doc::collect_tombstones). An older build cannot bring back the content of a
/// newer one: see [`undoes_all`](UndoLog::undoes_all).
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
    /// The steps that can be undone.
    pub(crate) past: Stack<T>,
    /// The steps that can be done again. Each is the change that an undo made.
    pub(crate) future: Stack<T>,
    pub(crate) lineage: Lineage,
    pub(crate) steps: usize,
    /// Whether the next change belongs to the last step.
    joins: bool,
    restored: CausalContext,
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
            past: Stack::new(VecDeque::new()),
            future: Stack::new(VecDeque::new()),
            lineage: Lineage::default(),
            steps,
            joins: false,
            restored: CausalContext::default(),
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
        self.record(commit(doc, &delta));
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
        self.joins = self.future.steps.is_empty();
    }

    /// Makes the last two steps one, for changes that turn out to belong together. With fewer steps, nothing happens.
    pub fn join_last(&mut self) {
        if let Some(last) = self.past.steps.pop_back() {
            self.past.drop_index();
            self.past.join(last);
        }
    }

    /// Reports that entries with the same value have replaced an entry, outside of any step. The step that wrote the old entry
    /// then takes back the new ones.
    #[doc(hidden)]
    pub fn substitute(&mut self, old: Dot, new: &Delta<T>) {
        for step in &mut self.past.steps {
            step.substitute(old, new);
        }
    }

    /// Forgets all steps.
    pub fn clear(&mut self) {
        *self = Self::with_steps(self.steps);
    }

    /// Returns whether the log has a step to undo.
    ///
    /// The step may have nothing left to take back. Only the document can tell: see [`would_undo`](UndoLog::would_undo).
    #[must_use]
    pub fn can_undo(&self) -> bool {
        !self.past.steps.is_empty()
    }

    /// Returns whether the log has a step to do again. [`would_redo`](UndoLog::would_redo) checks the document too.
    #[must_use]
    pub fn can_redo(&self) -> bool {
        !self.future.steps.is_empty()
    }

    /// Returns whether [`undo`](UndoLog::undo) by this replica would return an update, for example to enable a button.
    ///
    /// It takes about as long as the undo.
    #[must_use]
    pub fn would_undo(&self, doc: &Doc<T>, me: ReplicaId) -> bool {
        self.would_write(&self.past, doc, me)
    }

    /// Returns whether [`redo`](UndoLog::redo) by this replica would return an update.
    #[must_use]
    pub fn would_redo(&self, doc: &Doc<T>, me: ReplicaId) -> bool {
        self.would_write(&self.future, doc, me)
    }

    /// Returns whether this build can take back all of the last step. Ask before an [`undo`](UndoLog::undo), and warn the user.
    ///
    /// It is false if the step has entries of a newer build: fields that this build does not know, or values that it
    /// [cannot read](Doc::unreadable_len). An undo brings back only the rest, and then forgets the step. A saved log
    /// keeps these entries, so the newer build can load it and take back all.
    #[must_use]
    pub fn undoes_all(&self) -> bool {
        self.past.steps.back().is_none_or(UndoStep::is_readable)
    }

    /// Returns the old dots of the entries that the last undo or redo may have written again.
    #[must_use]
    #[doc(hidden)]
    pub fn restored(&self) -> &CausalContext {
        &self.restored
    }

    /// Keeps all steps from restoring these entries.
    #[cfg(feature = "codec")]
    pub(crate) fn forget_removed(&mut self, dots: &CausalContext) {
        for stack in [&mut self.past, &mut self.future] {
            if stack.steps.iter_mut().fold(false, |is_changed, step| step.forget_removed(dots) | is_changed) {
                stack.drop_index();
            }
        }
    }

    fn would_write(&self, stack: &Stack<T>, doc: &Doc<T>, me: ReplicaId) -> bool {
        // The deltas are dropped, so their dots and positions do not matter.
        let mut me = Replica::with_clock(me, Stopped);
        let waiting = Doc::default();
        stack.steps.iter().rev().any(|step| {
            let views = step.views(Some(doc), &self.lineage);
            !views.take_back(&waiting, |edit| stage(doc, &mut me, edit)).0.is_empty()
        })
    }

    fn write_to(&mut self, doc: &mut Doc<T>, me: &mut Replica, is_undo: bool) -> Option<Delta<T>> {
        let mut sent = Delta::default();
        let Ok(_) = self.turn(is_undo, doc, Some(|doc| doc), |doc, edit| {
            let delta = stage(doc, me, edit);
            let step = commit(doc, &delta);
            sent.merge(delta);
            Ok::<_, Infallible>(step)
        });
        (!sent.is_empty()).then_some(sent)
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
        self.future = Stack::new(VecDeque::new());
        self.note_writer(&step);
        if joins {
            self.past.join(step);
        } else {
            self.past.steps.push_back(step);
        }
        if self.past.steps.len() > self.steps {
            self.past.shorten();
        }
    }

    /// Takes back the last change in the document of an engine. Returns whether there was something to take back.
    ///
    /// `doc` returns the document. `write` performs an edit, and returns its [observed](UndoStep::observe) change.
    ///
    /// # Errors
    /// If `write` returns an error. The step then stays.
    pub fn undo_in<W, E>(
        &mut self,
        engine: &mut W,
        doc: fn(&W) -> &Doc<T>,
        write: impl FnMut(&mut W, &dyn Fn(T::Editor<'_>)) -> Result<UndoStep<T>, E>,
    ) -> Result<bool, E> {
        self.turn(true, engine, Some(doc), write)
    }

    /// Makes the last undone change again, as [`undo_in`](UndoLog::undo_in) takes it back.
    ///
    /// # Errors
    /// If `write` returns an error. The step then stays.
    pub fn redo_in<W, E>(
        &mut self,
        engine: &mut W,
        doc: fn(&W) -> &Doc<T>,
        write: impl FnMut(&mut W, &dyn Fn(T::Editor<'_>)) -> Result<UndoStep<T>, E>,
    ) -> Result<bool, E> {
        self.turn(false, engine, Some(doc), write)
    }

    /// Works like [`undo_in`](UndoLog::undo_in) without the document. It cannot tell which keys and items other writers
    /// have removed, so prefer that method.
    ///
    /// # Errors
    /// If `write` returns an error. The step then stays.
    pub fn undo_by<E>(
        &mut self,
        mut write: impl FnMut(&dyn Fn(T::Editor<'_>)) -> Result<UndoStep<T>, E>,
    ) -> Result<bool, E> {
        self.turn(true, &mut (), None, |(), edit| write(edit))
    }

    /// Makes the last undone change again, as [`undo_by`](UndoLog::undo_by) takes it back.
    ///
    /// # Errors
    /// If `write` returns an error. The step then stays.
    pub fn redo_by<E>(
        &mut self,
        mut write: impl FnMut(&dyn Fn(T::Editor<'_>)) -> Result<UndoStep<T>, E>,
    ) -> Result<bool, E> {
        self.turn(false, &mut (), None, |(), edit| write(edit))
    }

    fn turn<W, E>(
        &mut self,
        is_undo: bool,
        engine: &mut W,
        doc: Option<fn(&W) -> &Doc<T>>,
        mut write: impl FnMut(&mut W, &dyn Fn(T::Editor<'_>)) -> Result<UndoStep<T>, E>,
    ) -> Result<bool, E> {
        let from = if is_undo { &mut self.past } else { &mut self.future };
        while let Some((step, waiting)) = from.next() {
            let views = step.views(doc.map(|doc| doc(engine)), &self.lineage);
            let (made, renewed) = views.take_back(waiting, |edit| write(engine, edit));
            let mut made = made.inspect_err(|_| from.drop_index())?;
            self.restored = from.pop(&renewed.insertions);
            if !made.is_empty() {
                made.spare(&renewed.spared, is_undo);
                self.note_writer(&made);
                self.lineage.disown(&renewed.shared);
                self.rename(renewed, &made.added);
                (if is_undo { &mut self.future } else { &mut self.past }).steps.push_back(made);
                return Ok(true);
            }
            self.lineage.disown(&renewed.shared);
        }
        Ok(false)
    }

    fn note_writer(&mut self, step: &UndoStep<T>) {
        self.lineage.writers.extend(step.added.first_dots().next().map(|dot| dot.replica));
        self.lineage.recorded.union_with(&step.minted);
    }

    /// Uses the new names of an undo with these entries in all steps.
    fn rename(&mut self, Renewed { mut entries, items, runs, .. }: Renewed, made: &Delta<T>) {
        self.lineage.runs.extend(&runs);
        let mut ids = Renames::default();
        ids.extend(&items);
        let live = made.live();
        entries.retain(|run| live.contains(run.new));
        for stack in [&mut self.past, &mut self.future] {
            if !items.is_empty() {
                for step in &mut stack.steps {
                    step.rename(&ids);
                }
                stack.drop_index();
            }
            if !entries.is_empty() {
                for step in &mut stack.steps {
                    step.renew(&entries, made);
                }
            }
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
        let past = self.past.steps.len();
        let future = self.future.steps.len();
        f.debug_struct("UndoLog").field("past", &past).field("future", &future).finish_non_exhaustive()
    }
}

/// The clock of an edit that is dropped.
struct Stopped;

impl Clock for Stopped {
    fn now_millis(&mut self) -> u64 {
        0
    }
}

fn stage<T: Crdt>(doc: &Doc<T>, me: &mut Replica, edit: &dyn Fn(T::Editor<'_>)) -> Delta<T> {
    let Ok(((), delta)) = doc.stage(me, |editor| {
        edit(editor);
        Ok::<_, Infallible>(())
    });
    delta
}

/// Merges a change, and returns its step.
fn commit<T: Crdt>(doc: &mut Doc<T>, change: &Delta<T>) -> UndoStep<T> {
    let mut step = UndoStep::new(doc, change);
    doc.merge_ref(change);
    step.observe(doc);
    step
}
