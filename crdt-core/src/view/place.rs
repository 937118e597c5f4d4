//! The entries of one register or flag.

use alloc::vec::Vec;
use core::cell::RefCell;
use core::fmt;
use core::marker::PhantomData;

use super::siblings::Siblings;
use super::{At, Change, Crdt, Ids, LocalDot, Look, Reset, Tx};
use crate::clock::Stamp;
use crate::few::Few;

/// The order of concurrent entries in a [`Place`].
///
/// It must be a total order that depends only on the entries and their dots. So every replica has the same
/// order. Implement `codec::WireOrder` for your own orders, so that they can be encoded.
pub trait Order<E>: 'static {
    /// Whether entries carry [timestamps](PlaceEditor::stamp): see [`Crdt::HAS_STAMPS`].
    const HAS_STAMPS: bool = true;

    /// Returns whether `new` comes before `old`.
    fn precedes(ids: &Ids, new: (LocalDot, &E), old: (LocalDot, &E)) -> bool;

    /// Returns the timestamp of an entry.
    fn stamp(entry: &E) -> Option<Stamp> {
        let _ = entry;
        None
    }

    /// Lets an entry that an undo brings back win against one with the same timestamp, if the order allows that.
    #[doc(hidden)]
    fn break_tie(entry: &mut E) {
        let _ = entry;
    }
}

/// The live entries of one slot without a key. Registers and flags are built on it.
///
/// A write supersedes all entries that it saw. So there is one entry, or one for each concurrent write.
pub struct Place<E, O> {
    /// Sorted by `O`.
    siblings: Siblings<E>,
    order: PhantomData<fn() -> O>,
}

impl<E: Clone, O> Clone for Place<E, O> {
    fn clone(&self) -> Self {
        Self { siblings: self.siblings.clone(), order: PhantomData }
    }
}

impl<E, O> Default for Place<E, O> {
    fn default() -> Self {
        Self { siblings: Siblings::default(), order: PhantomData }
    }
}

impl<E: fmt::Debug, O> fmt::Debug for Place<E, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<E, O> Place<E, O> {
    /// Returns the first entry.
    #[must_use]
    pub fn first(&self) -> Option<&E> {
        self.siblings.first().map(|(_, entry)| entry)
    }

    #[cfg(feature = "derive")]
    pub(crate) fn get(&self, dot: LocalDot) -> Option<&E> {
        self.siblings.get(dot)
    }

    #[cfg(feature = "derive")]
    pub(crate) fn len(&self) -> usize {
        self.siblings.len()
    }

    /// Iterates over the entries in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &E> + ExactSizeIterator + '_ {
        self.siblings.iter().map(|(_, entry)| entry)
    }

    /// Iterates over the dots of the entries in order.
    pub fn dots(&self) -> impl ExactSizeIterator<Item = LocalDot> + '_ {
        self.siblings.iter().map(|(dot, _)| *dot)
    }

    /// Returns whether there is no entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.siblings.len() == 0
    }
}

impl<E: Clone + 'static, O: Order<E>> Crdt for Place<E, O> {
    type Entry = E;
    type Slot = ();
    type Scratch = PlaceScratch<E>;
    type Editor<'a> = PlaceEditor<'a, E, O>;

    const HAS_STAMPS: bool = O::HAS_STAMPS;

    fn take_in(&mut self, at: &mut At<'_>, dot: LocalDot, entry: E) {
        let ids = at.ids();
        self.siblings.insert((dot, entry), |(new, entry), (old, sibling)| {
            O::precedes(ids, (*new, entry), (*old, sibling))
        });
    }

    fn take_out(&mut self, _at: &mut At<'_>, dot: LocalDot, (): ()) {
        self.siblings.remove(dot);
    }

    fn entry_at(&self, _at: Look<'_>, dot: LocalDot, (): ()) -> E {
        self.siblings.get(dot).expect("a live slot has its entry").clone()
    }

    fn siblings(&self, _dot: LocalDot, (): (), each: &mut dyn FnMut(LocalDot)) {
        self.siblings.fold((), |(), (dot, _)| each(*dot));
    }

    fn is_bottom(&self) -> bool {
        self.is_empty()
    }

    fn is_empty(&self) -> bool {
        self.siblings.len() == 0
    }

    fn stamp(entry: &E) -> Option<Stamp> {
        O::stamp(entry)
    }

    fn edit<'a>(base: Option<&'a Self>, scratch: &'a Self::Scratch, tx: &'a Tx<'a>) -> Self::Editor<'a> {
        PlaceEditor { base, scratch, tx }
    }

    fn reads_empty(editor: &Self::Editor<'_>) -> bool {
        editor.is_empty()
    }

    fn heap_bytes(&self) -> usize {
        self.siblings.heap_bytes()
    }

    fn contest(&self, _dot: LocalDot, (): ()) -> Option<LocalDot> {
        if self.siblings.len() > 1 { self.siblings.first().map(|(first, _)| *first) } else { None }
    }

    fn drain(scratch: &mut Self::Scratch, mut out: impl FnMut(u64, E)) {
        scratch.entries.get_mut().drain(|(dot, entry)| out(dot.seq(), entry));
    }

    fn take_back(editor: &Self::Editor<'_>, change: &Change<'_, Self>) {
        editor.take_back(change);
    }
}

impl<E: Clone + 'static, O: Order<E>> Reset for Place<E, O> {
    fn reset(editor: &Self::Editor<'_>) {
        editor.clear();
    }
}

/// The new entries of a [`Place`]: one, or several that an undo has brought back.
#[derive(Clone, Debug)]
pub struct PlaceScratch<E> {
    entries: RefCell<Few<(LocalDot, E)>>,
}

impl<E> Default for PlaceScratch<E> {
    fn default() -> Self {
        Self { entries: RefCell::default() }
    }
}

/// Changes a [`Place`] within one update.
pub struct PlaceEditor<'a, E, O> {
    base: Option<&'a Place<E, O>>,
    scratch: &'a PlaceScratch<E>,
    tx: &'a Tx<'a>,
}

impl<E, O> PlaceEditor<'_, E, O> {
    /// Writes an entry. It replaces all entries that this replica has seen.
    pub fn write(&self, entry: E) {
        self.clear();
        self.scratch.entries.borrow_mut().push((self.tx.mint(), entry));
    }

    /// Removes the entries that this replica has seen. A concurrent write stays.
    pub fn clear(&self) {
        self.fold_seen((), |(), (dot, _)| self.tx.supersede(*dot));
        self.scratch.entries.borrow_mut().drain(|(dot, _)| self.tx.supersede(dot));
    }

    /// Removes the entries of earlier updates for which `keep` returns false.
    #[cfg(feature = "derive")]
    pub(crate) fn retain(&self, keep: impl Fn(&E) -> bool) {
        self.fold_seen((), |(), (dot, entry)| {
            if !keep(entry) {
                self.tx.supersede(*dot);
            }
        });
    }

    /// Passes the entries to `read`, including the changes of this update. The edit's own entry comes first,
    /// then the others in order.
    pub fn read<R>(&self, read: impl FnOnce(&[&E]) -> R) -> R {
        let own = self.scratch.entries.borrow();
        let mut entries: Vec<&E> = own.iter().map(|(_, entry)| entry).collect();
        self.fold_seen((), |(), (_, entry)| entries.push(entry));
        read(&entries)
    }

    /// Returns a copy of the first entry, including the changes of this update.
    #[must_use]
    pub fn first(&self) -> Option<E>
    where
        E: Clone,
    {
        let own = self.scratch.entries.borrow();
        let written = own.first().map(|(_, entry)| entry);
        self.fold_seen(written, |first, (_, entry)| first.or(Some(entry))).cloned()
    }

    /// Returns whether there is no entry, including the changes of this update.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.fold_seen(self.scratch.entries.borrow().is_empty(), |_, _| false)
    }

    /// Folds the entries of the base that the edit has not superseded, in order.
    fn fold_seen<'a, B>(&'a self, start: B, mut each: impl FnMut(B, &'a (LocalDot, E)) -> B) -> B {
        let (Some(base), tx) = (self.base, self.tx) else { return start };
        base.siblings.fold(
            start,
            |folded, entry| {
                if tx.is_superseded(entry.0) { folded } else { each(folded, entry) }
            },
        )
    }
}

impl<E: Clone, O: Order<E>> PlaceEditor<'_, E, O> {
    /// Takes back the change of a register that [only grows](Change::take_back_growth).
    pub(crate) fn take_back_growth(&self, change: &Change<'_, Place<E, O>>)
    where
        E: 'static,
    {
        let there = || self.base.into_iter().flat_map(Place::dots);
        change.take_back_growth(self, self.tx, there());
        // A value that has replaced that of another user stands for it.
        if change.removed().into_iter().flat_map(Place::dots).any(|dot| change.was_shared(dot)) {
            there()
                .filter(|dot| !self.tx.is_superseded(*dot))
                .for_each(|dot| change.share(self.tx.ids().dot(dot)));
        }
    }

    /// Removes the entries that the change wrote. The replaced entries come back with their old stamps.
    fn take_back(&self, change: &Change<'_, Place<E, O>>) {
        let added = change.added().into_iter().flat_map(Place::dots);
        let room = change.clear(self.tx, added, self.base.into_iter().flat_map(Place::dots));
        let latest = self.fold_seen(None, |latest, (_, entry)| O::stamp(entry).max(latest));
        let removed = change.removed().into_iter().flat_map(|place| place.siblings.iter().rev());
        // The first one gets the largest dot, so that they keep their order.
        for (old, mut entry) in removed.cloned() {
            if room.is_tie(O::stamp(&entry), latest) {
                O::break_tie(&mut entry);
            }
            if room.admits(O::stamp(&entry), latest) {
                let new = self.tx.mint();
                change.renew(self.tx, old, new.seq());
                self.scratch.entries.borrow_mut().insert(0, (new, entry));
            }
        }
    }
}

impl<E, O: Order<E>> PlaceEditor<'_, E, O> {
    /// Returns a timestamp for a write. It is larger than the timestamps of all entries here.
    #[must_use]
    pub fn stamp(&self) -> Stamp {
        let latest =
            |base: &Place<E, O>| base.siblings.fold(None, |last, (_, entry)| O::stamp(entry).max(last));
        self.tx.stamp(self.base.and_then(latest))
    }
}

impl<E: fmt::Debug, O> fmt::Debug for PlaceEditor<'_, E, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.read(|entries| f.debug_list().entries(entries).finish())
    }
}
