//! Storage of a JSON node, and its `Crdt` implementation.
//!
//! A node has one of three representations: plain, small or full. It inherits the `hides_fragments` flag, which keeps
//! removed values removed, from its ancestors.

pub(super) mod child;
mod children;
pub(super) mod lazy;
pub(super) mod notes;
pub(super) mod parts;
pub(super) mod register;
mod routes;
mod small;
#[cfg(feature = "laws")]
pub(crate) mod switch;
#[cfg(feature = "codec")]
mod wire;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;

use super::edit::JsonScratch;
use super::edit::undo;
use super::offers::vet;
use super::{Json, JsonEditor, JsonEntry, JsonSlot, Kind};
use crate::clock::Stamp;
use crate::dot::{Dot, ReplicaId};
use crate::view::{
    At, Change, Characters, Crdt, Flaw, Ids, LocalDot, Look, Opaque, Positioned, Renames, Reset, Rights,
    Scan, Standing, Tx, Vetting,
};
use child::Child;
use lazy::Lazy;
use notes::Notes;
use parts::Json as Parts;
use register::Held;
use routes::{RelocatedSlots, Routes};
use small::Small;

/// The representation of a node. Most nodes are plain values, and use no memory for other parts.
#[derive(Clone)]
pub(super) enum Node {
    Plain(Held),
    /// A compact map or list. Only a [`Child`] uses it, because the slots of the root are public.
    Small(Small),
    Full(Box<Full>),
}

#[derive(Clone, Default)]
pub(super) struct Full {
    pub(super) parts: Parts,
    /// The routes to descendants. Empty for the root, because the document stores its slots.
    routes: Routes,
    relocated: RelocatedSlots,
    /// The number of bounded counter entries in this subtree.
    stock_entries: u32,
    note_index: Option<Box<notes::Index>>,
    /// Whether this node or an ancestor has the marker of [`JsonEditor::hide_fragments`].
    hides_fragments: bool,
}

impl Default for Json {
    fn default() -> Self {
        Self(Node::Plain(Held::default()))
    }
}

impl Json {
    pub(super) fn register(&self) -> &Held {
        match &self.0 {
            Node::Plain(register) => register,
            Node::Small(small) => &small.header.register,
            Node::Full(full) => &full.parts.value,
        }
    }

    pub(super) fn full(&self) -> Option<&Full> {
        if let Node::Full(full) = &self.0 { Some(full) } else { None }
    }

    fn small(&self) -> Option<&Small> {
        if let Node::Small(small) = &self.0 { Some(small) } else { None }
    }

    /// Returns whether the node has nothing but its register.
    pub(super) fn is_plain(&self) -> bool {
        matches!(self.0, Node::Plain(_))
    }

    /// Returns the parts of a full node. The `children` module reads the maps and lists of small nodes too.
    pub(super) fn parts(&self) -> Option<&Parts> {
        Some(&self.full()?.parts)
    }

    /// Returns the parts of a node that has an entry outside its register.
    fn expect_parts(&self) -> &Parts {
        self.parts().expect("a node with such an entry has all parts")
    }

    /// Returns whether removed values stay removed in this document: see [`JsonEditor::hide_fragments`].
    #[must_use]
    pub fn hides_fragments(&self) -> bool {
        match &self.0 {
            Node::Plain(_) => false,
            Node::Small(small) => small.header.hides_fragments,
            Node::Full(full) => full.hides_fragments,
        }
    }

    /// Converts the node to the full representation. The slots of its entries stay valid.
    fn promote(&mut self, hides_fragments: bool) {
        let mut full = Box::new(Full { hides_fragments, ..Full::default() });
        match mem::take(self).0 {
            Node::Plain(register) => full.parts.value = register,
            Node::Small(small) => {
                let routes = &mut full.routes;
                let mut slots = Vec::new();
                full.parts =
                    small.into_parts(Some(&mut |dot, slot| slots.push((dot, routes.intern(slot, 1)))));
                full.relocated = RelocatedSlots::new(slots);
            }
            Node::Full(same) => full = same,
        }
        self.0 = Node::Full(full);
    }

    /// Promotes the node if necessary, and calls `change` with its parts.
    pub(super) fn with_parts_mut<R>(
        &mut self,
        at: &mut At<'_>,
        change: impl FnOnce(&mut Parts, &mut At<'_>) -> R,
    ) -> R {
        if self.full().is_none() {
            self.promote(at.hides_fragments);
        }
        let Node::Full(full) = &mut self.0 else { unreachable!("the node has just been given this form") };
        let hides_fragments = full.hides_fragments;
        let result = change(&mut full.parts, &mut At { unknown: &mut *at.unknown, hides_fragments, ..*at });
        self.propagate_hiding(at);
        result
    }

    /// Propagates `hides_fragments` to the descendants if a marker was added or removed. This happens about once in the
    /// life of a document.
    fn propagate_hiding(&mut self, at: &mut At<'_>) {
        let full = match &mut self.0 {
            Node::Plain(_) => return,
            Node::Small(small) => return small.set_hides_fragments(at.hides_fragments),
            Node::Full(full) => full,
        };
        let hides_fragments = at.hides_fragments || full.parts.notes.get().is_some_and(notes::has_marker);
        if mem::replace(&mut full.hides_fragments, hides_fragments) != hides_fragments {
            let at = At { unknown: &mut *at.unknown, hides_fragments, ..*at };
            let propagate = |child: &mut Child, at: &mut At<'_>| child.json.propagate_hiding(at);
            if let Some(map) = full.parts.map.get_mut() {
                map.change_all(&at, &propagate);
            }
            if let Some(list) = full.parts.list.get_mut() {
                list.change_all(&at, &propagate);
            }
        }
    }

    /// Returns whether the node has content, leftovers, notes or a bounded counter. Counter tombstones do not count.
    fn has_edits(&self) -> bool {
        let mut has_field = false;
        self.each_field(&mut |_, _, _| has_field = true);
        has_field
            || Kind::CONTAINERS.into_iter().any(|kind| self.has_content(kind))
            || self.leftover_items().next().is_some()
            || self.parts().is_some_and(|parts| !(parts.notes.is_bottom() && parts.stocks.is_bottom()))
    }

    /// Returns the topic of the note in a slot of this node.
    fn topic_at(&self, slot: JsonSlot) -> Option<notes::Topic> {
        let JsonSlot::Notes((slot, ())) = slot else { return None };
        Some(*self.parts()?.notes.get()?.key_at(slot))
    }

    /// Records that `count` entries, starting at `dot`, were added to a slot.
    fn record_added(&mut self, at: &At<'_>, dot: LocalDot, slot: JsonSlot, count: i32) -> JsonSlot {
        self.update_indexes(slot, count, self.topic_at(slot), Some((at.ids(), dot)));
        slot
    }

    /// Updates the count of bounded counter entries and the note index after entries were added or removed.
    fn update_indexes(
        &mut self,
        slot: JsonSlot,
        change: i32,
        topic: Option<notes::Topic>,
        added: Option<(&Ids, LocalDot)>,
    ) {
        let Node::Full(full) = &mut self.0 else { return };
        if Routes::is_stock(slot) {
            full.stock_entries = full.stock_entries.wrapping_add_signed(change);
        }
        if let Some(topic) = topic {
            notes::Index::update(&mut full.note_index, full.parts.notes.get(), topic, added);
        }
    }
}

impl Crdt for Json {
    type Entry = JsonEntry;
    type Slot = JsonSlot;
    type Scratch = JsonScratch;
    type Editor<'a> = JsonEditor<'a>;

    const GAINS_RIGHTS: bool = true;
    const NEEDS_ORDER: bool = true;
    const HAS_RUNS: bool = true;

    fn take_in(&mut self, at: &mut At<'_>, dot: LocalDot, entry: JsonEntry) -> JsonSlot {
        let slot = match (&mut self.0, entry) {
            (Node::Plain(register), JsonEntry::Value(entry)) => {
                register.take_in(at, dot, entry);
                JsonSlot::Value(())
            }
            (_, entry) => self.with_parts_mut(at, |parts, at| parts.take_in(at, dot, entry)),
        };
        self.record_added(at, dot, slot, 1)
    }

    fn take_in_copy(&mut self, at: &mut At<'_>, dot: LocalDot, entry: &JsonEntry) -> JsonSlot {
        if let JsonEntry::Value(_) = entry {
            return self.take_in(at, dot, entry.clone());
        }
        let slot = self.with_parts_mut(at, |parts, at| parts.take_in_copy(at, dot, entry));
        self.record_added(at, dot, slot, 1)
    }

    fn take_in_from(
        &mut self,
        at: &mut At<'_>,
        dot: LocalDot,
        other: &Self,
        look: Look<'_>,
        (other_dot, slot): (LocalDot, JsonSlot),
    ) -> JsonSlot {
        if let JsonSlot::Value(()) = slot {
            return self.take_in(at, dot, other.entry_at(look, other_dot, slot));
        }
        let slot = self.with_parts_mut(at, |parts, at| {
            parts.take_in_from(at, dot, other.expect_parts(), look, (other_dot, slot))
        });
        self.record_added(at, dot, slot, 1)
    }

    fn look_ahead(&self, other: &Self, slot: JsonSlot) -> u32 {
        self.parts().zip(other.parts()).map_or(0, |(parts, other)| parts.look_ahead(other, slot))
    }

    fn take_out(&mut self, at: &mut At<'_>, dot: LocalDot, slot: JsonSlot) {
        let topic = self.topic_at(slot);
        match &mut self.0 {
            Node::Plain(register) => register.take_out(at, dot, ()),
            Node::Small(_) => _ = small::remove(self, at, dot),
            Node::Full(_) => self.with_parts_mut(at, |parts, at| parts.take_out(at, dot, slot)),
        }
        self.update_indexes(slot, -1, topic, None);
    }

    fn entry_at(&self, at: Look<'_>, dot: LocalDot, slot: JsonSlot) -> JsonEntry {
        match &self.0 {
            Node::Plain(_) | Node::Small(_) => {
                small::entry(self, at, dot).expect("a live slot has its entry")
            }
            Node::Full(full) => full.parts.entry_at(at, dot, slot),
        }
    }

    fn is_same_slot(one: JsonSlot, other: JsonSlot) -> bool {
        Parts::is_same_slot(one, other)
    }

    fn joins(one: &JsonEntry, next: &JsonEntry) -> bool {
        Parts::joins(one, next)
    }

    fn take_in_run(
        &mut self,
        at: &mut At<'_>,
        first: LocalDot,
        run: &mut dyn Iterator<Item = &JsonEntry>,
    ) -> JsonSlot {
        let mut run = run.peekable();
        if let Some(JsonEntry::Value(_)) = run.peek() {
            let dots = (first.seq()..).map(|seq| LocalDot::new(first.replica(), seq));
            for (dot, entry) in dots.zip(run) {
                _ = self.take_in_copy(at, dot, entry);
            }
            return JsonSlot::Value(());
        }
        let mut count = 0i32;
        let slot = self.with_parts_mut(at, |parts, at| {
            parts.take_in_run(at, first, &mut run.inspect(|_| count = count.wrapping_add(1)))
        });
        self.record_added(at, first, slot, count)
    }

    fn take_out_run(&mut self, at: &mut At<'_>, first: LocalDot, count: u64, slot: JsonSlot) {
        let topic = self.topic_at(slot);
        match &mut self.0 {
            Node::Plain(register) => register.take_out_run(at, first, count, ()),
            _ => self.with_parts_mut(at, |parts, at| parts.take_out_run(at, first, count, slot)),
        }
        self.update_indexes(slot, (count as i32).wrapping_neg(), topic, None);
    }

    fn run_at(
        &self,
        at: Look<'_>,
        first: LocalDot,
        count: u64,
        slot: JsonSlot,
        each: &mut dyn FnMut(JsonEntry),
    ) {
        match self.parts() {
            Some(parts) => parts.run_at(at, first, count, slot, each),
            None => self.register().run_at(at, first, count, (), &mut |entry| each(JsonEntry::Value(entry))),
        }
    }

    fn run_entry(&self, at: Look<'_>, first: LocalDot, count: u64, slot: JsonSlot) -> Option<JsonEntry> {
        self.parts()?.run_entry(at, first, count, slot)
    }

    fn positioned(entry: &JsonEntry) -> Option<Positioned<'_>> {
        Parts::positioned(entry)
    }

    fn characters_mut(entry: &mut JsonEntry) -> Option<&mut Characters> {
        Parts::characters_mut(entry)
    }

    fn siblings(&self, dot: LocalDot, slot: JsonSlot, each: &mut dyn FnMut(LocalDot)) {
        match &self.0 {
            Node::Plain(register) => register.siblings(dot, (), each),
            Node::Small(_) => match small::register(self, dot) {
                Some(register) => register.siblings(dot, (), each),
                None => each(dot),
            },
            Node::Full(full) => full.parts.siblings(dot, slot, each),
        }
    }

    fn is_bottom(&self) -> bool {
        self.register().is_bottom() && self.small().is_none() && self.parts().is_none_or(Parts::is_bottom)
    }

    fn is_empty(&self) -> bool {
        self.register().inner.is_empty() && self.kind().is_none()
    }

    fn is_leftover(&self) -> bool {
        Crdt::is_empty(self) && (self.has_content(Kind::Map) || self.has_edits())
    }

    fn stamp(entry: &JsonEntry) -> Option<Stamp> {
        Parts::stamp(entry)
    }

    fn edit<'a>(base: Option<&'a Self>, scratch: &'a JsonScratch, tx: &'a Tx<'a>) -> JsonEditor<'a> {
        JsonEditor::new(base, scratch, tx)
    }

    fn discard(editor: &Self::Editor<'_>) {
        <Self as Reset>::reset(editor);
    }

    fn reads_empty(editor: &JsonEditor<'_>) -> bool {
        editor.kind().is_none()
    }

    fn heap_bytes(&self) -> usize {
        match &self.0 {
            Node::Plain(register) => register.heap_bytes(),
            Node::Small(small) => small.heap_bytes(),
            Node::Full(full) => {
                let index = full.note_index.as_deref().map_or(0, notes::Index::heap_bytes);
                size_of::<Full>()
                    + full.parts.heap_bytes()
                    + full.routes.heap_bytes()
                    + full.relocated.heap_bytes()
                    + index
            }
        }
    }

    fn contest(&self, dot: LocalDot, slot: JsonSlot) -> Option<LocalDot> {
        match slot {
            JsonSlot::Value(()) if self.small().is_some() => small::register(self, dot)?.contest(dot, ()),
            JsonSlot::Value(()) => self.register().contest(dot, ()),
            JsonSlot::Notes(_) => None,
            _ => self.expect_parts().contest(dot, slot),
        }
    }

    fn tombstones(&self, each: &mut dyn FnMut(&[LocalDot])) {
        if let Some(parts) = self.parts() {
            parts.tombstones(each);
            self.collectable_notes(each);
        } else if let Some(small) = self.small() {
            small.tombstones(each);
        }
    }

    fn scan_tombstones(&self, scan: &mut Scan, each: &mut dyn FnMut(&[LocalDot])) {
        let Some(parts) = self.parts() else { return self.tombstones(each) };
        parts.scan_tombstones(scan, each);
        if !scan.is_paused() {
            self.collectable_notes(each);
        }
    }

    fn drain(scratch: &mut JsonScratch, out: impl FnMut(u64, JsonEntry)) {
        Self::drain_as(scratch, false, out);
    }

    fn drain_as(scratch: &mut JsonScratch, in_runs: bool, mut out: impl FnMut(u64, JsonEntry)) {
        scratch.drain_conversion(in_runs, &mut out);
        Parts::drain_as(&mut scratch.parts, in_runs, out);
    }

    fn take_back(editor: &JsonEditor<'_>, change: &Change<'_, Self>) {
        undo::undo(editor, change);
    }

    fn standing(view: Option<&Self>, entry: &JsonEntry, dot: Dot) -> Standing {
        undo::standing(view, entry, dot)
    }

    fn vet(view: Option<&Self>, entry: &JsonEntry, dot: Dot, vetting: Vetting<'_>) -> Result<(), Flaw> {
        vet::vet(view, entry, dot, vetting)
    }

    fn opaque(entry: &JsonEntry) -> Option<&Opaque> {
        Parts::opaque(entry)
    }

    fn rename_items(entry: &mut JsonEntry, dot: Dot, names: &Renames) {
        Parts::rename_items(entry, dot, names);
    }

    fn has_rights(&self) -> bool {
        self.full().is_some_and(|full| full.stock_entries > 0)
    }

    fn rights(editor: &JsonEditor<'_>, at: &JsonEntry, with: &mut dyn FnMut(&dyn Rights)) {
        match at {
            JsonEntry::Stocks((id, _)) => with(&editor.counter(*id).edit()),
            _ => Parts::rights(&editor.parts(), at, with),
        }
    }

    fn rights_of(&self, holder: ReplicaId, each: &mut dyn FnMut(JsonEntry)) {
        if self.has_rights() {
            let parts = self.expect_parts();
            parts.map.rights_of(holder, &mut |at| each(JsonEntry::Map(at)));
            parts.list.rights_of(holder, &mut |at| each(JsonEntry::List(at)));
            self.stocks_of(holder, each);
        }
    }

    fn rights_drawn(scratch: &JsonScratch, each: &mut dyn FnMut(JsonEntry, u64)) {
        Parts::rights_drawn(&scratch.parts, each);
    }
}

/// Unlike [`JsonEditor::clear`], this also removes the document's metadata, so that an enclosing map can drop it.
impl Reset for Json {
    fn reset(editor: &JsonEditor<'_>) {
        editor.remove_content();
        Lazy::<Notes>::reset(&editor.notes);
    }
}
