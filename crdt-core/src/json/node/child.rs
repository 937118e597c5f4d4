//! A non-root JSON node.

use alloc::boxed::Box;
#[cfg(feature = "codec")]
use alloc::vec::Vec;
use core::cell::OnceCell;
use core::fmt;

use super::routes::ChildSlot;
use super::{Node, small};
use crate::clock::Stamp;
#[cfg(feature = "codec")]
use crate::codec::{self, DecodeError, EncodeError, NewText, Reader, Texts, Trace, Tree, Wire, Writer};
use crate::dot::{Dot, ReplicaId};
use crate::json::{Json, JsonEditor, JsonEntry, JsonScratch, JsonSlot};
use crate::view::runs::span;
use crate::view::{
    At, Change, Characters, Crdt, Flaw, LocalDot, Look, Positioned, Renames, Reset, Rights, Scan, Standing,
    Tx, Vetting,
};

/// A node in a map or a list of another node.
///
/// It wraps a [`Json`] to give it fixed-size slots. Otherwise the slot of an entry would contain one slot for each node
/// on its path. Instead, a node interns the paths to its descendants as numbered [routes](super::routes::Routes).
#[derive(Clone, Default)]
pub struct Child {
    pub(in crate::json) json: Json,
}

impl Child {
    /// Returns the fixed-size slot for `slot`, which has gained `dots` entries.
    fn intern_slot(&mut self, slot: JsonSlot, dots: u64) -> ChildSlot {
        match &mut self.json.0 {
            Node::Full(full) => full.routes.intern(slot, dots),
            _ => ChildSlot::BY_DOT,
        }
    }

    fn resolve_slot(&self, slot: ChildSlot) -> JsonSlot {
        self.json.full().map_or(JsonSlot::Value(()), |full| full.routes.resolve(slot))
    }

    /// Returns the current slot of an entry. It differs from `slot` if the node was promoted from small to full since.
    fn current_slot(&self, dot: LocalDot, slot: ChildSlot) -> ChildSlot {
        if slot != ChildSlot::BY_DOT {
            return slot;
        }
        self.json.full().and_then(|full| full.relocated.get(dot)).unwrap_or(slot)
    }

    fn locate(&self, dot: LocalDot, slot: ChildSlot) -> JsonSlot {
        self.resolve_slot(self.current_slot(dot, slot))
    }

    /// Returns whether the node can store this entry and stay plain or small.
    fn fits(&self, at: &At<'_>, dot: LocalDot, entry: &JsonEntry) -> bool {
        #[cfg(feature = "laws")]
        if !super::switch::has_small_forms() {
            return false;
        }
        self.json.full().is_none() && small::fits(Some(&self.json), at.ids().dot(dot), entry)
    }

    fn release(&mut self, slot: ChildSlot, dots: u32) {
        if let Node::Full(full) = &mut self.json.0 {
            full.routes.release(slot, dots);
        }
    }
}

impl fmt::Debug for Child {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.json.fmt(f)
    }
}

/// An entry below a [`Child`].
#[derive(Clone, Debug)]
pub struct ChildEntry(pub(in crate::json) Box<JsonEntry>);

/// The changes of an edit below a [`Child`].
#[derive(Default)]
pub struct ChildScratch(OnceCell<Box<JsonScratch>>);

impl fmt::Debug for ChildScratch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChildScratch").finish_non_exhaustive()
    }
}

impl Crdt for Child {
    type Entry = ChildEntry;
    type Slot = ChildSlot;
    type Scratch = ChildScratch;
    type Editor<'a> = JsonEditor<'a>;

    // Not taken from `Json`, because the two types are mutually recursive.
    const HAS_RUNS: bool = true;
    const HAS_RIGHTS: bool = true;
    const KEEPS_CONTENT: bool = true;

    fn take_in(&mut self, at: &mut At<'_>, dot: LocalDot, ChildEntry(entry): ChildEntry) -> ChildSlot {
        if self.fits(at, dot, &entry) {
            small::insert(&mut self.json, at, dot, *entry);
            return ChildSlot::BY_DOT;
        }
        let dots = span::<Json>(&entry);
        let slot = self.json.take_in(at, dot, *entry);
        self.intern_slot(slot, dots)
    }

    fn take_in_copy(&mut self, at: &mut At<'_>, dot: LocalDot, ChildEntry(entry): &ChildEntry) -> ChildSlot {
        if self.fits(at, dot, entry) {
            small::insert(&mut self.json, at, dot, JsonEntry::clone(entry));
            return ChildSlot::BY_DOT;
        }
        let slot = self.json.take_in_copy(at, dot, entry);
        self.intern_slot(slot, span::<Json>(entry))
    }

    fn take_in_from(
        &mut self,
        at: &mut At<'_>,
        dot: LocalDot,
        other: &Self,
        look: Look<'_>,
        (other_dot, slot): (LocalDot, ChildSlot),
    ) -> ChildSlot {
        if self.json.full().is_none() || slot == ChildSlot::BY_DOT {
            return self.take_in(at, dot, other.entry_at(look, other_dot, slot));
        }
        let slot = self.json.take_in_from(at, dot, &other.json, look, (other_dot, other.resolve_slot(slot)));
        self.intern_slot(slot, 1)
    }

    fn look_ahead(&self, other: &Self, slot: ChildSlot) -> u32 {
        self.json.look_ahead(&other.json, other.resolve_slot(slot))
    }

    fn take_out(&mut self, at: &mut At<'_>, dot: LocalDot, slot: ChildSlot) {
        let slot = self.current_slot(dot, slot);
        self.json.take_out(at, dot, self.resolve_slot(slot));
        self.release(slot, 1);
    }

    fn entry_at(&self, at: Look<'_>, dot: LocalDot, slot: ChildSlot) -> ChildEntry {
        ChildEntry(Box::new(self.json.entry_at(at, dot, self.locate(dot, slot))))
    }

    fn is_same_slot(one: ChildSlot, other: ChildSlot) -> bool {
        one.joins(other)
    }

    fn joins(ChildEntry(one): &ChildEntry, ChildEntry(next): &ChildEntry) -> bool {
        Json::joins(one, next)
    }

    fn take_in_run(
        &mut self,
        at: &mut At<'_>,
        first: LocalDot,
        run: &mut dyn Iterator<Item = &ChildEntry>,
    ) -> ChildSlot {
        let mut count = 0;
        let entries = run.map(|ChildEntry(entry)| &**entry).inspect(|_| count += 1);
        let slot = self.json.take_in_run(at, first, &mut { entries });
        self.intern_slot(slot, count)
    }

    fn take_out_run(&mut self, at: &mut At<'_>, first: LocalDot, count: u64, slot: ChildSlot) {
        if slot == ChildSlot::BY_DOT {
            for dot in dots(first, count).rev() {
                self.take_out(at, dot, slot);
            }
            return;
        }
        self.json.take_out_run(at, first, count, self.resolve_slot(slot));
        self.release(slot, count as u32);
    }

    fn run_at(
        &self,
        at: Look<'_>,
        first: LocalDot,
        count: u64,
        slot: ChildSlot,
        each: &mut dyn FnMut(ChildEntry),
    ) {
        if slot == ChildSlot::BY_DOT {
            for dot in dots(first, count) {
                each(self.entry_at(at, dot, slot));
            }
            return;
        }
        let each = &mut |entry| each(ChildEntry(Box::new(entry)));
        self.json.run_at(at, first, count, self.resolve_slot(slot), each);
    }

    fn run_entry(&self, at: Look<'_>, first: LocalDot, count: u64, slot: ChildSlot) -> Option<ChildEntry> {
        let entry = self.json.run_entry(at, first, count, self.resolve_slot(slot))?;
        Some(ChildEntry(Box::new(entry)))
    }

    fn positioned(ChildEntry(entry): &ChildEntry) -> Option<Positioned<'_>> {
        Json::positioned(entry)
    }

    fn characters_mut(ChildEntry(entry): &mut ChildEntry) -> Option<&mut Characters> {
        Json::characters_mut(entry)
    }

    fn siblings(&self, dot: LocalDot, slot: ChildSlot, each: &mut dyn FnMut(LocalDot)) {
        self.json.siblings(dot, self.locate(dot, slot), each);
    }

    fn is_bottom(&self) -> bool {
        self.json.is_bottom()
    }

    fn is_empty(&self) -> bool {
        Crdt::is_empty(&self.json)
    }

    fn is_leftover(&self) -> bool {
        self.json.is_leftover()
    }

    fn stamp(ChildEntry(entry): &ChildEntry) -> Option<Stamp> {
        Json::stamp(entry)
    }

    fn edit<'a>(base: Option<&'a Self>, scratch: &'a ChildScratch, tx: &'a Tx<'a>) -> JsonEditor<'a> {
        Json::edit(
            base.map(|base| &base.json),
            scratch.0.get_or_init(|| Box::new(JsonScratch::for_child())),
            tx,
        )
    }

    fn reads_empty(editor: &JsonEditor<'_>) -> bool {
        Json::reads_empty(editor)
    }

    fn heap_bytes(&self) -> usize {
        self.json.heap_bytes()
    }

    fn contest(&self, dot: LocalDot, slot: ChildSlot) -> Option<LocalDot> {
        self.json.contest(dot, self.locate(dot, slot))
    }

    fn tombstones(&self, each: &mut dyn FnMut(&[LocalDot])) {
        self.json.tombstones(each);
    }

    fn scan_tombstones(&self, scan: &mut Scan, each: &mut dyn FnMut(&[LocalDot])) {
        self.json.scan_tombstones(scan, each);
    }

    fn drain(scratch: &mut Self::Scratch, out: impl FnMut(u64, Self::Entry)) {
        Self::drain_as(scratch, false, out);
    }

    fn drain_as(scratch: &mut ChildScratch, in_runs: bool, mut out: impl FnMut(u64, ChildEntry)) {
        if let Some(mut scratch) = scratch.0.take() {
            drain(&mut scratch, in_runs, &mut |seq, entry| out(seq, ChildEntry(Box::new(entry))));
        }
    }

    fn take_back(editor: &JsonEditor<'_>, change: &Change<'_, Self>) {
        let content = change.part(|child| Some(&child.json));
        Json::take_back(editor, &content.as_item(change.is_new_item(), change.is_restored_item()));
    }

    fn standing(view: Option<&Self>, ChildEntry(entry): &ChildEntry, dot: Dot) -> Standing {
        Json::standing(view.map(|child| &child.json), entry, dot)
    }

    fn vet(
        view: Option<&Self>,
        ChildEntry(entry): &ChildEntry,
        dot: Dot,
        vetting: Vetting<'_>,
    ) -> Result<(), Flaw> {
        Json::vet(view.map(|child| &child.json), entry, dot, vetting)
    }

    fn rename_items(ChildEntry(entry): &mut ChildEntry, dot: Dot, names: &Renames) {
        Json::rename_items(entry, dot, names);
    }

    fn rights(editor: &JsonEditor<'_>, ChildEntry(at): &ChildEntry, with: &mut dyn FnMut(&dyn Rights)) {
        Json::rights(editor, at, with);
    }

    fn rights_of(&self, holder: ReplicaId, each: &mut dyn FnMut(ChildEntry)) {
        self.json.rights_of(holder, &mut |at| each(ChildEntry(Box::new(at))));
    }

    fn rights_drawn(scratch: &ChildScratch, each: &mut dyn FnMut(ChildEntry, u64)) {
        if let Some(scratch) = scratch.0.get() {
            Json::rights_drawn(scratch, &mut |at, shortfall| each(ChildEntry(Box::new(at)), shortfall));
        }
    }
}

fn dots(first: LocalDot, count: u64) -> impl DoubleEndedIterator<Item = LocalDot> {
    (first.seq()..first.seq() + count).map(move |seq| LocalDot::new(first.replica(), seq))
}

/// Drains a node. The callback is a trait object, because the compiler would otherwise instantiate this function for
/// each depth.
fn drain(scratch: &mut JsonScratch, in_runs: bool, out: &mut dyn FnMut(u64, JsonEntry)) {
    Json::drain_as(scratch, in_runs, out);
}

impl Reset for Child {
    fn reset(editor: &JsonEditor<'_>) {
        Json::reset(editor);
    }
}

/// Uses the encoding of [`Json`]. Each node counts towards the decoder's `max_depth`.
#[cfg(feature = "codec")]
impl Wire for Child {
    const ENDS_WITH_FIELD: bool = true;
    const SHARES_PATHS: bool = true;

    fn encode_entry(ChildEntry(entry): &ChildEntry, out: &mut Writer) -> Result<(), EncodeError> {
        Json::encode_entry(entry, out)
    }

    fn encode_slot(
        &self,
        at: Look<'_>,
        dot: LocalDot,
        slot: ChildSlot,
        out: &mut Writer,
    ) -> Result<(), EncodeError> {
        self.json.encode_slot(at, dot, self.locate(dot, slot), out)
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<ChildEntry, DecodeError> {
        let entry = input.nested(Json::decode_entry)?;
        Ok(ChildEntry(Box::new(entry)))
    }

    fn encode_part(ChildEntry(entry): &ChildEntry, to: &mut Tree) -> Result<(), EncodeError> {
        Json::encode_part(entry, to)
    }

    fn decode_part(from: &mut codec::Route<'_>) -> Result<ChildEntry, DecodeError> {
        from.nest()?;
        Ok(ChildEntry(Box::new(Json::decode_part(from)?)))
    }

    fn decode_slot(
        &mut self,
        at: &mut At<'_>,
        dot: LocalDot,
        before: Option<ChildSlot>,
        input: &mut Reader<'_>,
    ) -> Result<ChildSlot, DecodeError> {
        if self.json.full().is_none() {
            return Ok(self.take_in(at, dot, Self::decode_entry(input)?));
        }
        let before = before.map(|slot| self.resolve_slot(slot));
        let slot = input.nested(|input| self.json.decode_slot(at, dot, before, input))?;
        Ok(self.intern_slot(slot, 1))
    }

    fn trace(input: &mut Reader<'_>, trace: &mut Trace) -> Result<(), DecodeError> {
        input.nested(|input| Json::trace(input, trace))
    }

    fn mark(&mut self, at: &mut At<'_>, dot: LocalDot, entry: &mut Reader<'_>, is_present: bool) {
        let marked = entry.nested(|entry| {
            self.json.mark(at, dot, entry, is_present);
            Ok(())
        });
        if marked.is_err() {
            at.mark(dot, is_present);
        }
    }

    const HAS_TEXTS: bool = true;

    fn is_character(slot: ChildSlot) -> bool {
        slot.is_character()
    }

    fn texts<'a>(&'a self, to: &mut Texts<'a>) -> Result<(), EncodeError> {
        self.json.texts(to)
    }

    fn put_text(
        &mut self,
        at: &mut At<'_>,
        text: &mut NewText<'_, '_>,
        each: &mut dyn FnMut(ChildSlot),
    ) -> bool {
        let mut slots = Vec::new();
        let is_stored = text.nest() && self.json.put_text(at, text, &mut |slot| slots.push(slot));
        for slot in slots {
            each(self.intern_slot(slot, 1));
        }
        is_stored
    }
}
