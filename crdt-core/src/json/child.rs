//! A node below another one.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cell::OnceCell;
use core::fmt;

use super::{Json, JsonEditor, JsonEntry, JsonScratch, JsonSlot};
use crate::clock::Stamp;
#[cfg(feature = "codec")]
use crate::codec::{self, DecodeError, EncodeError, NewText, Reader, Texts, Trace, Tree, Wire, Writer};
use crate::dot::Dot;
use crate::list::{ListPart, ListSlot};
use crate::text::TextSlot;
use crate::view::runs::span;
use crate::view::{At, Change, Characters, Crdt, LocalDot, Look, Positioned, Renames, Reset, Tx};

/// A node in a map or a list of another node.
///
/// It is a [`Json`] with slots of a fixed size. The slot of an entry would otherwise contain the slot in each
/// node on its path. A node keeps the paths to the nodes below it as numbered [routes](Routes) instead.
#[derive(Clone, Default)]
pub struct Child {
    pub(super) json: Json,
    routes: Routes,
}

impl fmt::Debug for Child {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.json.fmt(f)
    }
}

/// The position of an entry below a [`Child`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChildSlot {
    /// The route to the node of the entry, or [`HERE`].
    route: u32,
    leaf: Leaf,
}

/// The route of a node to itself.
const HERE: u32 = u32::MAX;

/// The position of an entry in its node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Leaf {
    Value,
    Count,
    Unknown,
    Text(TextSlot),
    /// A character whose path contains a list item.
    TextInList(TextSlot),
    /// The place of a list item.
    Place {
        item: u32,
        branch: u32,
    },
}

/// The routes to the nodes below one, by their numbers.
///
/// Each route is used by at least one entry. Entries that come in a row from one node share a route, so a
/// text has a few routes and not one for each character.
#[derive(Clone, Default)]
struct Routes(Option<Box<Table>>);

#[derive(Clone, Default)]
struct Table {
    routes: Vec<Route>,
    /// The numbers without a route.
    free: Vec<u32>,
    /// The number of the route that was used last.
    last: u32,
}

#[derive(Clone, Copy)]
struct Route {
    step: Step,
    /// The route from there.
    next: u32,
    /// The number of dots that use it.
    uses: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Key(u32),
    Item(u32),
}

impl Routes {
    /// Returns the number of a route for this many more dots.
    fn add(&mut self, step: Step, next: u32, dots: u32) -> u32 {
        let Table { routes, free, last } = &mut **self.0.get_or_insert_default();
        if let Some(route) = routes.get_mut(*last as usize)
            && (route.step, route.next) == (step, next)
            && route.uses > 0
        {
            route.uses += dots;
            return *last;
        }
        let route = Route { step, next, uses: dots };
        *last = match free.pop() {
            Some(number) => {
                routes[number as usize] = route;
                number
            }
            None => {
                routes.push(route);
                routes.len() as u32 - 1
            }
        };
        *last
    }

    fn get(&self, number: u32) -> Route {
        let table = self.0.as_deref().expect("an entry has a route");
        table.routes[number as usize]
    }

    /// Forgets that this many dots use a route.
    fn release(&mut self, number: u32, dots: u32) {
        let table = self.0.as_deref_mut().expect("an entry has a route");
        let route = &mut table.routes[number as usize];
        route.uses -= dots;
        if route.uses == 0 {
            table.free.push(number);
            if table.free.len() == table.routes.len() {
                self.0 = None;
            }
        }
    }

    fn heap_bytes(&self) -> usize {
        let size = |table: &Table| {
            size_of::<Table>()
                + table.routes.capacity() * size_of::<Route>()
                + table.free.capacity() * size_of::<u32>()
        };
        self.0.as_deref().map_or(0, size)
    }
}

impl Routes {
    /// Returns the slot for this many new dots at this position.
    fn fold(&mut self, slot: JsonSlot, dots: u64) -> ChildSlot {
        let here = |leaf| ChildSlot { route: HERE, leaf };
        let (step, ChildSlot { route, leaf }) = match slot {
            JsonSlot::Value(()) => return here(Leaf::Value),
            JsonSlot::Count(()) => return here(Leaf::Count),
            JsonSlot::Text(slot) => return here(Leaf::Text(slot)),
            JsonSlot::Unknown => return here(Leaf::Unknown),
            JsonSlot::List(ListSlot { item, part: ListPart::Place(branch) }) => {
                return here(Leaf::Place { item, branch });
            }
            JsonSlot::List(ListSlot { item, part: ListPart::Content(slot) }) => (Step::Item(item), slot),
            JsonSlot::Map((key, slot)) => (Step::Key(key), slot),
        };
        let leaf = match (step, leaf) {
            (Step::Item(_), Leaf::Text(slot)) => Leaf::TextInList(slot),
            (_, leaf) => leaf,
        };
        // A text has less than 2^32 characters.
        ChildSlot { route: self.add(step, route, dots as u32), leaf }
    }

    /// Returns the position of a slot.
    fn unfold(&self, ChildSlot { route, leaf }: ChildSlot) -> JsonSlot {
        if route == HERE {
            return match leaf {
                Leaf::Value => JsonSlot::Value(()),
                Leaf::Count => JsonSlot::Count(()),
                Leaf::Unknown => JsonSlot::Unknown,
                Leaf::Text(slot) | Leaf::TextInList(slot) => JsonSlot::Text(slot),
                Leaf::Place { item, branch } => {
                    JsonSlot::List(ListSlot { item, part: ListPart::Place(branch) })
                }
            };
        }
        let Route { step, next, .. } = self.get(route);
        let slot = ChildSlot { route: next, leaf };
        match step {
            Step::Key(key) => JsonSlot::Map((key, slot)),
            Step::Item(item) => JsonSlot::List(ListSlot { item, part: ListPart::Content(slot) }),
        }
    }
}

/// An entry below a [`Child`].
#[derive(Clone, Debug)]
pub struct ChildEntry(pub(super) Box<JsonEntry>);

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

    // Not that of `Json`, which has children.
    const HAS_RUNS: bool = true;

    fn take_in(&mut self, at: &mut At<'_>, dot: LocalDot, ChildEntry(entry): ChildEntry) -> ChildSlot {
        let dots = span::<Json>(&entry);
        let slot = self.json.take_in(at, dot, *entry);
        self.routes.fold(slot, dots)
    }

    fn take_in_copy(&mut self, at: &mut At<'_>, dot: LocalDot, ChildEntry(entry): &ChildEntry) -> ChildSlot {
        let slot = self.json.take_in_copy(at, dot, entry);
        self.routes.fold(slot, span::<Json>(entry))
    }

    fn take_in_from(
        &mut self,
        at: &mut At<'_>,
        dot: LocalDot,
        other: &Self,
        look: Look<'_>,
        (there, slot): (LocalDot, ChildSlot),
    ) -> ChildSlot {
        let slot = self.json.take_in_from(at, dot, &other.json, look, (there, other.routes.unfold(slot)));
        self.routes.fold(slot, 1)
    }

    fn look_ahead(&self, other: &Self, slot: ChildSlot) -> u32 {
        self.json.look_ahead(&other.json, other.routes.unfold(slot))
    }

    fn take_out(&mut self, at: &mut At<'_>, dot: LocalDot, slot: ChildSlot) {
        self.json.take_out(at, dot, self.routes.unfold(slot));
        if slot.route != HERE {
            self.routes.release(slot.route, 1);
        }
    }

    fn entry_at(&self, at: Look<'_>, dot: LocalDot, slot: ChildSlot) -> ChildEntry {
        ChildEntry(Box::new(self.json.entry_at(at, dot, self.routes.unfold(slot))))
    }

    fn is_same_slot(one: ChildSlot, other: ChildSlot) -> bool {
        // Entries of unknown fields have one slot and different content, so they are no run.
        one == other && one.leaf != Leaf::Unknown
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
        self.routes.fold(slot, count)
    }

    fn take_out_run(&mut self, at: &mut At<'_>, first: LocalDot, count: u64, slot: ChildSlot) {
        self.json.take_out_run(at, first, count, self.routes.unfold(slot));
        if slot.route != HERE {
            self.routes.release(slot.route, count as u32);
        }
    }

    fn run_at(
        &self,
        at: Look<'_>,
        first: LocalDot,
        count: u64,
        slot: ChildSlot,
        each: &mut dyn FnMut(ChildEntry),
    ) {
        let each = &mut |entry| each(ChildEntry(Box::new(entry)));
        self.json.run_at(at, first, count, self.routes.unfold(slot), each);
    }

    fn run_entry(&self, at: Look<'_>, first: LocalDot, count: u64, slot: ChildSlot) -> Option<ChildEntry> {
        let entry = self.json.run_entry(at, first, count, self.routes.unfold(slot))?;
        Some(ChildEntry(Box::new(entry)))
    }

    fn positioned(ChildEntry(entry): &ChildEntry) -> Option<Positioned<'_>> {
        Json::positioned(entry)
    }

    fn characters_mut(ChildEntry(entry): &mut ChildEntry) -> Option<&mut Characters> {
        Json::characters_mut(entry)
    }

    fn siblings(&self, dot: LocalDot, slot: ChildSlot, each: &mut dyn FnMut(LocalDot)) {
        self.json.siblings(dot, self.routes.unfold(slot), each);
    }

    fn is_bottom(&self) -> bool {
        self.json.is_bottom()
    }

    fn is_empty(&self) -> bool {
        Crdt::is_empty(&self.json)
    }

    fn stamp(ChildEntry(entry): &ChildEntry) -> Option<Stamp> {
        Json::stamp(entry)
    }

    fn edit<'a>(base: Option<&'a Self>, scratch: &'a ChildScratch, tx: &'a Tx<'a>) -> JsonEditor<'a> {
        Json::edit(base.map(|base| &base.json), scratch.0.get_or_init(Box::default), tx)
    }

    fn reads_empty(editor: &JsonEditor<'_>) -> bool {
        Json::reads_empty(editor)
    }

    fn heap_bytes(&self) -> usize {
        self.json.heap_bytes() + self.routes.heap_bytes()
    }

    fn contest(&self, dot: LocalDot, slot: ChildSlot) -> Option<LocalDot> {
        self.json.contest(dot, self.routes.unfold(slot))
    }

    fn tombstones(&self, each: &mut dyn FnMut(&[LocalDot])) {
        self.json.tombstones(each);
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
        Json::take_back(editor, &change.part(|of| Some(&of.json)));
    }

    fn rename_items(ChildEntry(entry): &mut ChildEntry, dot: Dot, names: &Renames) {
        Json::rename_items(entry, dot, names);
    }
}

/// Drains a node. The callback is a trait object, because the compiler would otherwise generate this function
/// for each depth.
fn drain(scratch: &mut JsonScratch, in_runs: bool, out: &mut dyn FnMut(u64, JsonEntry)) {
    Json::drain_as(scratch, in_runs, out);
}

impl Reset for Child {
    fn reset(editor: &JsonEditor<'_>) {
        Json::reset(editor);
    }
}

/// The bytes of a [`Json`]. The limit `max_depth` of the decoder applies to nodes too.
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
        self.json.encode_slot(at, dot, self.routes.unfold(slot), out)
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
        let before = before.map(|slot| self.routes.unfold(slot));
        let slot = input.nested(|input| self.json.decode_slot(at, dot, before, input))?;
        Ok(self.routes.fold(slot, 1))
    }

    fn trace(input: &mut Reader<'_>, trace: &mut Trace) -> Result<(), DecodeError> {
        input.nested(|input| Json::trace(input, trace))
    }

    fn mark(&mut self, at: &mut At<'_>, dot: LocalDot, entry: &mut Reader<'_>, is_in: bool) {
        let marked = entry.nested(|entry| {
            self.json.mark(at, dot, entry, is_in);
            Ok(())
        });
        if marked.is_err() {
            at.mark(dot, is_in);
        }
    }

    const HAS_TEXTS: bool = true;

    fn is_character(slot: ChildSlot) -> bool {
        matches!(slot.leaf, Leaf::Text(_))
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
        let Self { json, routes } = self;
        text.nest() && json.put_text(at, text, &mut |slot| each(routes.fold(slot, 1)))
    }
}
