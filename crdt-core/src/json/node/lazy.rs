//! A lazily allocated part of a node, which uses heap memory only while it has entries.

use alloc::boxed::Box;
use core::cell::OnceCell;
use core::fmt;

use crate::clock::Stamp;
#[cfg(feature = "codec")]
use crate::codec::{
    DecodeError, EncodeError, Group, NewText, Reader, Route, Texts, Trace, Tree, Wire, Writer,
};
use crate::dot::{Dot, ReplicaId};
use crate::view::{
    At, Change, Characters, Crdt, Flaw, LocalDot, Look, Positioned, Renames, Reset, Rights, Scan, Standing,
    Tx, Vetting,
};

/// A boxed CRDT. The box is allocated for the first entry, and freed with the last one.
#[derive(Clone)]
pub struct Lazy<T>(Option<Box<T>>);

impl<T: fmt::Debug> fmt::Debug for Lazy<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<T> Default for Lazy<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> Lazy<T> {
    /// Returns the value, if it has entries.
    pub(in crate::json) fn get(&self) -> Option<&T> {
        self.0.as_deref()
    }

    /// Returns the value for a change that adds and removes no entry.
    pub(in crate::json) fn get_mut(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }

    fn expect_inner(&self) -> &T {
        self.get().expect("a value with an entry has a box")
    }
}

impl<T: Crdt + Default> Lazy<T> {
    pub(super) fn get_or_init(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }

    fn free_if_bottom(&mut self) {
        if self.get().is_some_and(T::is_bottom) {
            self.0 = None;
        }
    }
}

impl<T: Crdt + Default> Crdt for Lazy<T> {
    type Entry = T::Entry;
    type Slot = T::Slot;
    type Scratch = LazyScratch<T>;
    type Editor<'a>
        = LazyEditor<'a, T>
    where
        T: 'a;

    const HAS_STAMPS: bool = T::HAS_STAMPS;
    const HAS_RUNS: bool = T::HAS_RUNS;
    const HAS_RIGHTS: bool = T::HAS_RIGHTS;

    fn take_in(&mut self, at: &mut At<'_>, dot: LocalDot, entry: T::Entry) -> T::Slot {
        self.get_or_init().take_in(at, dot, entry)
    }

    fn take_in_copy(&mut self, at: &mut At<'_>, dot: LocalDot, entry: &T::Entry) -> T::Slot {
        self.get_or_init().take_in_copy(at, dot, entry)
    }

    fn take_in_from(
        &mut self,
        at: &mut At<'_>,
        dot: LocalDot,
        other: &Self,
        look: Look<'_>,
        from: (LocalDot, T::Slot),
    ) -> T::Slot {
        self.get_or_init().take_in_from(at, dot, other.expect_inner(), look, from)
    }

    fn look_ahead(&self, other: &Self, slot: T::Slot) -> u32 {
        self.get().map_or(0, |inner| inner.look_ahead(other.expect_inner(), slot))
    }

    fn take_out(&mut self, at: &mut At<'_>, dot: LocalDot, slot: T::Slot) {
        self.get_or_init().take_out(at, dot, slot);
        self.free_if_bottom();
    }

    fn entry_at(&self, at: Look<'_>, dot: LocalDot, slot: T::Slot) -> T::Entry {
        self.expect_inner().entry_at(at, dot, slot)
    }

    fn is_same_slot(one: T::Slot, other: T::Slot) -> bool {
        T::is_same_slot(one, other)
    }

    fn joins(one: &T::Entry, next: &T::Entry) -> bool {
        T::joins(one, next)
    }

    fn take_in_run(
        &mut self,
        at: &mut At<'_>,
        first: LocalDot,
        run: &mut dyn Iterator<Item = &T::Entry>,
    ) -> T::Slot {
        self.get_or_init().take_in_run(at, first, run)
    }

    fn take_out_run(&mut self, at: &mut At<'_>, first: LocalDot, count: u64, slot: T::Slot) {
        self.get_or_init().take_out_run(at, first, count, slot);
        self.free_if_bottom();
    }

    fn run_at(
        &self,
        at: Look<'_>,
        first: LocalDot,
        count: u64,
        slot: T::Slot,
        each: &mut dyn FnMut(T::Entry),
    ) {
        self.expect_inner().run_at(at, first, count, slot, each);
    }

    fn run_entry(&self, at: Look<'_>, first: LocalDot, count: u64, slot: T::Slot) -> Option<T::Entry> {
        self.expect_inner().run_entry(at, first, count, slot)
    }

    fn positioned(entry: &T::Entry) -> Option<Positioned<'_>> {
        T::positioned(entry)
    }

    fn characters_mut(entry: &mut T::Entry) -> Option<&mut Characters> {
        T::characters_mut(entry)
    }

    fn siblings(&self, dot: LocalDot, slot: T::Slot, each: &mut dyn FnMut(LocalDot)) {
        self.expect_inner().siblings(dot, slot, each);
    }

    fn is_bottom(&self) -> bool {
        self.0.is_none()
    }

    fn is_empty(&self) -> bool {
        self.get().is_none_or(T::is_empty)
    }

    fn stamp(entry: &T::Entry) -> Option<Stamp> {
        T::stamp(entry)
    }

    fn edit<'a>(base: Option<&'a Self>, scratch: &'a LazyScratch<T>, tx: &'a Tx<'a>) -> LazyEditor<'a, T> {
        LazyEditor { base: base.and_then(Self::get), scratch, tx }
    }

    fn reads_empty(editor: &LazyEditor<'_, T>) -> bool {
        editor.is_empty()
    }

    fn heap_bytes(&self) -> usize {
        self.get().map_or(0, |value| size_of::<T>() + value.heap_bytes())
    }

    fn contest(&self, dot: LocalDot, slot: T::Slot) -> Option<LocalDot> {
        self.expect_inner().contest(dot, slot)
    }

    fn tombstones(&self, each: &mut dyn FnMut(&[LocalDot])) {
        if let Some(value) = self.get() {
            value.tombstones(each);
        }
    }

    fn scan_tombstones(&self, scan: &mut Scan, each: &mut dyn FnMut(&[LocalDot])) {
        if let Some(value) = self.get() {
            value.scan_tombstones(scan, each);
        }
    }

    fn drain(scratch: &mut Self::Scratch, out: impl FnMut(u64, Self::Entry)) {
        Self::drain_as(scratch, false, out);
    }

    fn drain_as(scratch: &mut LazyScratch<T>, in_runs: bool, out: impl FnMut(u64, T::Entry)) {
        if let Some(mut scratch) = scratch.inner.take() {
            T::drain_as(&mut scratch, in_runs, out);
        }
    }

    fn take_back(editor: &LazyEditor<'_, T>, change: &Change<'_, Self>) {
        let change = change.part(Self::get);
        if !change.is_empty() {
            T::take_back(&editor.open(), &change);
        }
    }

    fn standing(view: Option<&Self>, entry: &T::Entry, dot: Dot) -> Standing {
        T::standing(view.and_then(Self::get), entry, dot)
    }

    fn vet(view: Option<&Self>, entry: &T::Entry, dot: Dot, vetting: Vetting<'_>) -> Result<(), Flaw> {
        T::vet(view.and_then(Self::get), entry, dot, vetting)
    }

    fn rename_items(entry: &mut T::Entry, dot: Dot, names: &Renames) {
        T::rename_items(entry, dot, names);
    }

    fn rights(editor: &LazyEditor<'_, T>, at: &T::Entry, with: &mut dyn FnMut(&dyn Rights)) {
        T::rights(&editor.open(), at, with);
    }

    fn rights_of(&self, holder: ReplicaId, each: &mut dyn FnMut(T::Entry)) {
        if let Some(value) = self.get() {
            value.rights_of(holder, each);
        }
    }

    fn rights_drawn(scratch: &LazyScratch<T>, each: &mut dyn FnMut(T::Entry, u64)) {
        if let Some(scratch) = scratch.inner.get() {
            T::rights_drawn(scratch, each);
        }
    }
}

impl<T: Reset + Default> Reset for Lazy<T> {
    fn reset(editor: &LazyEditor<'_, T>) {
        if !editor.is_untouched() {
            T::reset(&editor.open());
        }
    }
}

/// Uses the encoding of the inner value.
#[cfg(feature = "codec")]
impl<T: Wire + Default> Wire for Lazy<T> {
    const ENDS_WITH_FIELD: bool = T::ENDS_WITH_FIELD;
    const SHARES_PATHS: bool = T::SHARES_PATHS;

    fn encode_entry(entry: &T::Entry, out: &mut Writer) -> Result<(), EncodeError> {
        T::encode_entry(entry, out)
    }

    fn encode_slot(
        &self,
        at: Look<'_>,
        dot: LocalDot,
        slot: T::Slot,
        out: &mut Writer,
    ) -> Result<(), EncodeError> {
        self.expect_inner().encode_slot(at, dot, slot, out)
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<T::Entry, DecodeError> {
        T::decode_entry(input)
    }

    fn encode_part(entry: &T::Entry, to: &mut Tree) -> Result<(), EncodeError> {
        T::encode_part(entry, to)
    }

    fn decode_part(from: &mut Route<'_>) -> Result<T::Entry, DecodeError> {
        T::decode_part(from)
    }

    fn decode_slot(
        &mut self,
        at: &mut At<'_>,
        dot: LocalDot,
        before: Option<T::Slot>,
        input: &mut Reader<'_>,
    ) -> Result<T::Slot, DecodeError> {
        self.get_or_init().decode_slot(at, dot, before, input)
    }

    fn trace(input: &mut Reader<'_>, trace: &mut Trace) -> Result<(), DecodeError> {
        T::trace(input, trace)
    }

    fn mark(&mut self, at: &mut At<'_>, dot: LocalDot, entry: &mut Reader<'_>, is_present: bool) {
        self.get_or_init().mark(at, dot, entry, is_present);
        self.free_if_bottom();
    }

    fn group(slot: T::Slot) -> Option<Group> {
        T::group(slot)
    }

    const HAS_TEXTS: bool = T::HAS_TEXTS;

    fn is_character(slot: T::Slot) -> bool {
        T::is_character(slot)
    }

    fn texts<'a>(&'a self, to: &mut Texts<'a>) -> Result<(), EncodeError> {
        self.get().map_or(Ok(()), |value| value.texts(to))
    }

    fn put_text(
        &mut self,
        at: &mut At<'_>,
        text: &mut NewText<'_, '_>,
        each: &mut dyn FnMut(T::Slot),
    ) -> bool {
        let is_stored = self.get_or_init().put_text(at, text, each);
        self.free_if_bottom();
        is_stored
    }
}

/// The changes of an edit to a [`Lazy`] value.
pub struct LazyScratch<T: Crdt> {
    inner: OnceCell<Box<T::Scratch>>,
}

impl<T: Crdt> Default for LazyScratch<T> {
    fn default() -> Self {
        Self { inner: OnceCell::new() }
    }
}

impl<T: Crdt> fmt::Debug for LazyScratch<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LazyScratch").finish_non_exhaustive()
    }
}

/// A handle that creates the editor of a [`Lazy`] value on demand.
pub struct LazyEditor<'a, T: Crdt> {
    base: Option<&'a T>,
    scratch: &'a LazyScratch<T>,
    tx: &'a Tx<'a>,
}

impl<T: Crdt> Clone for LazyEditor<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T: Crdt> Copy for LazyEditor<'_, T> {}

impl<T: Crdt> fmt::Debug for LazyEditor<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LazyEditor").finish_non_exhaustive()
    }
}

impl<'a, T: Crdt> LazyEditor<'a, T> {
    pub(in crate::json) fn open(&self) -> T::Editor<'a> {
        T::edit(self.base, self.scratch.inner.get_or_init(Box::default), self.tx)
    }

    pub(in crate::json) fn is_empty(&self) -> bool {
        self.is_untouched() || T::reads_empty(&self.open())
    }

    /// Returns whether neither the document nor this edit has entries here.
    pub(in crate::json) fn is_untouched(&self) -> bool {
        self.base.is_none() && self.scratch.inner.get().is_none()
    }
}
