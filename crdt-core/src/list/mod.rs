//! A movable list CRDT whose items can be of any replicated type.

mod changes;
mod editor;
mod entry;
mod items;
mod moves;
#[cfg(feature = "derive")]
mod simple;
mod undo;
#[cfg(feature = "codec")]
mod wire;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Index;

pub use changes::ListChange;
pub use editor::{ListEditor, ListScratch};
#[cfg(feature = "derive")]
pub(crate) use entry::Part as ListPart;
pub use entry::{ListEntry, ListSlot};

use crate::clock::Stamp;
use crate::dot::{Dot, ReplicaId};
use crate::sequence::{LocalPosition, Writer, key_of};
use crate::view::{
    At, Change, Characters, Container, Crdt, Flaw, Lifetime, LocalDot, Look, Positioned, Renames, Reset,
    Rights, Scan, Standing, Tx, Vetting, has_gained_rights,
};
use entry::{ItemRef, Kind, Part, Position};
use items::{Item, Items};

/// A list whose items are replicated types: texts, registers, structs, lists. Items can move.
///
/// | concurrent changes | result |
/// |---|---|
/// | two insertions at one index | both items, one after the other |
/// | edits of one item | both, as the item's type merges them |
/// | a move and an edit of one item | the item is moved, with the edit |
/// | two moves of one item | the item is in the list once, and the move with the later timestamp wins |
/// | `remove(at)` and a move | the item is removed |
/// | `remove(at)` and an edit | the item stays, at the end of the list, with only the content that the edit wrote |
///
/// Methods panic like those of `Vec` if an index is out of range. A panic in an update changes no document.
///
/// ```
/// use crdt_core::{Doc, List, Replica, Text};
///
/// let (mut me, mut list) = (Replica::random(), Doc::<List<Text>>::default());
/// let _ = list.update(&mut me, |list| {
///     list.push().push_str("passport");
///     list.insert(0).push_str("tickets");
///     list.move_to(0, 1);
/// });
/// let items: Vec<String> = list.iter().map(ToString::to_string).collect();
/// assert_eq!(items, ["passport", "tickets"]);
/// ```
///
/// # Indices of a screen
/// A merge can invalidate an index, so a user interface should keep the [`id`](List::id) of an item. The id stays the
/// same when the item moves. Within an update, convert it with the editor's [`index_of`](ListEditor::index_of).
#[doc(alias("sequence", "array", "vec", "movable list", "kanban"))]
#[derive(Clone)]
pub struct List<V> {
    items: Items<V>,
}

impl<V> Default for List<V> {
    fn default() -> Self {
        Self { items: Items::default() }
    }
}

impl<V> List<V> {
    /// Returns the number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        self.items.sequence.order.len()
    }

    /// Returns whether the list is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the item at an index.
    #[must_use]
    pub fn get(&self, at: usize) -> Option<&V> {
        Some(&self.items.all.get(self.items.slot(at)?).1.value)
    }

    /// Returns the first item.
    #[must_use]
    pub fn first(&self) -> Option<&V> {
        self.get(0)
    }

    /// Returns the last item.
    #[must_use]
    pub fn last(&self) -> Option<&V> {
        self.get(self.len().checked_sub(1)?)
    }

    /// Returns the id of the item at an index: it stays the same when the item moves, and is the same on
    /// every replica.
    #[must_use]
    pub fn id(&self, at: usize) -> Option<Dot> {
        Some(*self.items.all.get(self.items.slot(at)?).0)
    }

    /// Returns the index of the item with this id, if it is in the list.
    #[must_use]
    pub fn index_of(&self, item: Dot) -> Option<usize> {
        self.items.index_of(item)
    }

    /// Returns the items in their order.
    pub fn iter(&self) -> impl Iterator<Item = &V> + '_ {
        self.items.slots().map(|slot| &self.items.all.get(slot).1.value)
    }

    /// Returns the ids of the items in their order.
    pub fn ids(&self) -> impl Iterator<Item = Dot> + '_ {
        self.items.slots().map(|slot| *self.items.all.get(slot).0)
    }
}

/// Iterates over the items, as in `for card in &cards`.
impl<'a, V> IntoIterator for &'a List<V> {
    type Item = &'a V;
    type IntoIter = Box<dyn Iterator<Item = &'a V> + 'a>;

    fn into_iter(self) -> Self::IntoIter {
        Box::new(self.iter())
    }
}

impl<V> Index<usize> for List<V> {
    type Output = V;

    /// Returns the item at an index.
    ///
    /// # Panics
    /// If the index is out of bounds. [`get`](List::get) returns `None` instead.
    #[track_caller]
    fn index(&self, at: usize) -> &V {
        let len = self.len();
        assert!(at < len, "index {at} is out of range for a list of {len} items");
        self.get(at).expect("an index below the length has an item")
    }
}

impl<V: fmt::Debug> fmt::Debug for List<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

/// Serializes as a sequence of the items.
impl<V: serde::Serialize> serde::Serialize for List<V> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl<V: Crdt> List<V> {
    /// Returns the ids and the content of the [leftovers](Crdt::is_leftover): edits of items that another replica
    /// removed concurrently. The order depends on the history of this replica.
    pub fn leftovers(&self) -> impl Iterator<Item = (Dot, &V)> + '_ {
        let hidden = self.items.all.heads().filter(|(_, _, item)| item.is_leftover());
        hidden.map(|(_, id, item)| (*id, &item.value))
    }

    /// Returns the value of an item, even if it is hidden.
    #[cfg(feature = "derive")]
    pub(crate) fn stored(&self, item: Dot) -> Option<&V> {
        Some(&self.items.all.find(&item)?.1.value)
    }

    /// Returns whether an item's insertion entry is live. The item is then visible even without content.
    #[cfg(feature = "derive")]
    pub(crate) fn is_inserted(&self, item: Dot) -> bool {
        self.items.all.find(&item).is_some_and(|(_, item)| item.inserted.is_some())
    }

    /// Changes the value of every item, including hidden ones.
    #[cfg(feature = "derive")]
    pub(crate) fn change_all(&mut self, at: &At<'_>, change: &dyn Fn(&mut V, &mut At<'_>)) {
        let slots: Vec<u32> = self.items.all.heads().map(|(slot, ..)| slot).collect();
        for slot in slots {
            self.change_item(slot, at, change);
            self.items.refresh(slot);
        }
    }

    /// Calls `change` with the value in `slot` and its context, and updates the count of items with escrow rights.
    fn change_item<R>(&mut self, slot: u32, at: &At<'_>, change: impl FnOnce(&mut V, &mut At<'_>) -> R) -> R {
        let Items { all, unknown, with_rights, .. } = &mut self.items;
        let value = &mut all.payload_mut(slot).value;
        let had_rights = has_gained_rights(value);
        let result = change(value, &mut At { unknown, holder: slot, ..*at });
        *with_rights = *with_rights + u32::from(has_gained_rights(value)) - u32::from(had_rights);
        result
    }

    fn item_context<'a>(&'a self, at: Look<'a>, slot: u32) -> Look<'a> {
        Look { unknown: &self.items.unknown, holder: slot, ..at }
    }

    /// Interns the position of an insertion or a move. Returns it with its packed branch, as in `Part::Position`. The
    /// entry keeps a reference to the branch, whether or not the item is visible there.
    fn intern_position(&mut self, at: &At<'_>, dot: LocalDot, position: &Position) -> (LocalPosition, u32) {
        let writer = Writer { index: dot.replica(), id: at.ids().id(dot.replica()) };
        let branch = self.items.sequence.intern_path(&position.path, writer);
        let pos = LocalPosition { branch, key: key_of(dot, position.is_back) };
        (pos, branch << 1 | u32::from(position.is_back))
    }

    fn unpack_position(&self, branch: u32) -> Position {
        Position { path: self.items.sequence.nodes().path(branch >> 1), is_back: branch & 1 == 1 }
    }

    /// Returns the dots of an item's concurrent moves. The last one wins.
    fn moves(&self, slot: u32) -> impl DoubleEndedIterator<Item = LocalDot> + '_ {
        self.items.all.get(slot).1.moves.values().map(|pos| self.items.sequence.dot(*pos))
    }

    /// Calls `each` with the moves of the item in `slot`, if that item is gone.
    fn orphaned_moves(&self, slot: u32, item: &Item<V>, each: &mut dyn FnMut(&[LocalDot])) {
        if item.visible_at.is_none() && !item.moves.is_empty() {
            each(&self.moves(slot).collect::<Vec<_>>());
        }
    }

    /// Returns whether the entry of this dot, on this branch, is a move.
    fn is_move(&self, dot: LocalDot, branch: u32) -> bool {
        let pos = LocalPosition { branch: branch >> 1, key: key_of(dot, branch & 1 == 1) };
        self.items.moves.contains_key(&self.items.sequence.global_dot(pos))
    }
}

impl<V: Crdt> Crdt for List<V> {
    type Entry = ListEntry<V::Entry>;
    type Slot = ListSlot<V::Slot>;
    type Scratch = ListScratch<V>;
    type Editor<'a> = ListEditor<'a, V>;

    const HAS_RIGHTS: bool = V::HAS_RIGHTS;
    const HAS_COUNTER: bool = V::HAS_COUNTER;
    const HAS_LWW_MAP: bool = V::HAS_LWW_MAP;
    const GAINS_RIGHTS: bool = V::GAINS_RIGHTS;
    const NEEDS_ORDER: bool = V::NEEDS_ORDER;
    const HAS_GROW_ONLY: bool = V::HAS_GROW_ONLY;
    const HAS_RUNS: bool = V::HAS_RUNS;
    const HAS_EXPIRY: bool = V::HAS_EXPIRY;

    fn take_in(&mut self, at: &mut At<'_>, dot: LocalDot, ListEntry(entry): Self::Entry) -> Self::Slot {
        let global_dot = at.ids().dot(dot);
        let (item, part) = match entry {
            Kind::Insertion(position) => {
                let (pos, branch) = self.intern_position(at, dot, &position);
                let item = self.items.all.head_or_default(global_dot);
                self.items.all.payload_mut(item).inserted = Some(pos);
                (item, Part::Position(branch))
            }
            Kind::Move { item, stamp, to } => {
                let (pos, branch) = self.intern_position(at, dot, &to);
                let item = self.items.all.head_or_default(item.resolve(global_dot.replica));
                self.items.all.payload_mut(item).moves.insert((stamp, global_dot), pos);
                self.items.moves.insert(global_dot, (item, stamp));
                (item, Part::Position(branch))
            }
            Kind::Content { item, entry } => {
                let item = self.items.all.head_or_default(item.resolve(global_dot.replica));
                (item, Part::Content(self.change_item(item, at, |value, at| value.take_in(at, dot, entry))))
            }
        };
        self.items.refresh(item);
        ListSlot { item, part }
    }

    fn take_out(&mut self, at: &mut At<'_>, dot: LocalDot, ListSlot { item, part }: Self::Slot) {
        match part {
            Part::Position(branch) => {
                let global_dot = at.ids().dot(dot);
                let stored = self.items.all.payload_mut(item);
                match self.items.moves.remove(&global_dot) {
                    Some((_, stamp)) => stored.moves.remove((stamp, global_dot)),
                    None => stored.inserted = None,
                }
                self.items.refresh(item);
                self.items.sequence.branches.release(branch >> 1);
            }
            Part::Content(slot) => {
                self.change_item(item, at, |value, at| value.take_out(at, dot, slot));
                self.items.refresh(item);
            }
        }
    }

    fn entry_at(
        &self,
        at: Look<'_>,
        dot: LocalDot,
        ListSlot { item: slot, part }: Self::Slot,
    ) -> Self::Entry {
        let global_dot = at.ids().dot(dot);
        let (item, Item { value, .. }) = self.items.all.get(slot);
        let item = ItemRef::new(*item, global_dot.replica);
        ListEntry(match part {
            Part::Content(inner) => {
                Kind::Content { item, entry: value.entry_at(self.item_context(at, slot), dot, inner) }
            }
            Part::Position(branch) => match self.items.moves.get(&global_dot) {
                Some((_, stamp)) => Kind::Move { item, stamp: *stamp, to: self.unpack_position(branch) },
                None => Kind::Insertion(self.unpack_position(branch)),
            },
        })
    }

    fn is_same_slot(one: Self::Slot, other: Self::Slot) -> bool {
        let (Part::Content(inner), Part::Content(next)) = (one.part, other.part) else { return false };
        one.item == other.item && V::is_same_slot(inner, next)
    }

    fn joins(ListEntry(one): &Self::Entry, ListEntry(next): &Self::Entry) -> bool {
        match (one, next) {
            (Kind::Content { item, entry }, Kind::Content { item: other, entry: next }) => {
                item == other && V::joins(entry, next)
            }
            _ => false,
        }
    }

    fn take_in_run(
        &mut self,
        at: &mut At<'_>,
        first: LocalDot,
        run: &mut dyn Iterator<Item = &Self::Entry>,
    ) -> Self::Slot {
        let mut run = run.peekable();
        let item = run.peek().expect("a run has an entry").item(at.ids().dot(first));
        let item = self.items.all.head_or_default(item);
        let entries = &mut run.filter_map(ListEntry::content);
        let slot = self.change_item(item, at, |value, at| value.take_in_run(at, first, entries));
        self.items.refresh(item);
        ListSlot { item, part: Part::Content(slot) }
    }

    fn take_out_run(&mut self, at: &mut At<'_>, first: LocalDot, count: u64, slot: Self::Slot) {
        let Part::Content(inner) = slot.part else { return self.take_out(at, first, slot) };
        self.change_item(slot.item, at, |value, at| value.take_out_run(at, first, count, inner));
        self.items.refresh(slot.item);
    }

    fn run_entry(&self, at: Look<'_>, first: LocalDot, count: u64, slot: Self::Slot) -> Option<Self::Entry> {
        let Part::Content(inner) = slot.part else { return None };
        let (item, Item { value, .. }) = self.items.all.get(slot.item);
        let entry = value.run_entry(self.item_context(at, slot.item), first, count, inner)?;
        Some(ListEntry(Kind::Content { item: ItemRef::new(*item, at.ids().id(first.replica())), entry }))
    }

    fn positioned(ListEntry(entry): &Self::Entry) -> Option<Positioned<'_>> {
        let (position, shows) = match entry {
            Kind::Insertion(position) => (position, true),
            Kind::Move { to, .. } => (to, false),
            Kind::Content { entry, .. } => return V::positioned(entry),
        };
        Some(Positioned {
            characters: None,
            shows,
            depth: position.path.depth(),
            is_copy: position.path.is_copy(),
        })
    }

    fn characters_mut(ListEntry(entry): &mut Self::Entry) -> Option<&mut Characters> {
        if let Kind::Content { entry, .. } = entry { V::characters_mut(entry) } else { None }
    }

    fn siblings(&self, dot: LocalDot, ListSlot { item, part }: Self::Slot, each: &mut dyn FnMut(LocalDot)) {
        match part {
            Part::Content(slot) => self.items.all.get(item).1.value.siblings(dot, slot, each),
            Part::Position(branch) if self.is_move(dot, branch) => self.moves(item).for_each(each),
            Part::Position(_) => each(dot),
        }
    }

    fn is_bottom(&self) -> bool {
        self.items.all.is_empty()
    }

    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn is_leftover(&self) -> bool {
        self.is_empty() && self.leftovers().next().is_some()
    }

    fn heap_bytes(&self) -> usize {
        let Items { all, unknown, moves, sequence, .. } = &self.items;
        let in_items: usize =
            all.heads().map(|(_, _, item)| item.value.heap_bytes() + item.moves.heap_bytes()).sum();
        all.heap_bytes() + unknown.heap_bytes() + moves.allocation_size() + sequence.heap_bytes() + in_items
    }

    fn stamp(ListEntry(entry): &Self::Entry) -> Option<Stamp> {
        match entry {
            Kind::Insertion(_) => None,
            Kind::Move { stamp, .. } => Some(*stamp),
            Kind::Content { entry, .. } => V::stamp(entry),
        }
    }

    fn edit<'a>(base: Option<&'a Self>, scratch: &'a Self::Scratch, tx: &'a Tx<'a>) -> Self::Editor<'a> {
        ListEditor::new(base, scratch, tx)
    }

    fn discard(editor: &Self::Editor<'_>) {
        editor.discard();
    }

    fn reads_empty(editor: &Self::Editor<'_>) -> bool {
        editor.is_empty()
    }

    fn contest(&self, dot: LocalDot, ListSlot { item, part }: Self::Slot) -> Option<LocalDot> {
        match part {
            Part::Content(slot) => self.items.all.get(item).1.value.contest(dot, slot),
            Part::Position(branch) => {
                // Equal concurrent writes give a named item two positions, which is not a conflict.
                let (id, Item { moves, .. }) = self.items.all.get(item);
                let is_contested = moves.len() > 1 && !id.is_name() && self.is_move(dot, branch);
                if is_contested { self.moves(item).next_back() } else { None }
            }
        }
    }

    fn drop_expired_value(editor: &Self::Editor<'_>, ListEntry(entry): &Self::Entry, dot: Dot) {
        if let Kind::Content { item, entry } = entry {
            V::drop_expired_value(&editor.item(item.resolve(dot.replica)), entry, dot);
        }
    }

    fn lifetimes<'a>(&'a self, ListSlot { item, part }: Self::Slot, each: &mut dyn FnMut(&'a Lifetime)) {
        if let Part::Content(slot) = part {
            self.items.all.get(item).1.value.lifetimes(slot, each);
        }
    }

    fn tombstones(&self, each: &mut dyn FnMut(&[LocalDot])) {
        for (slot, _, item) in self.items.all.heads() {
            item.value.tombstones(each);
            self.orphaned_moves(slot, item, each);
        }
    }

    fn scan_tombstones(&self, scan: &mut Scan, each: &mut dyn FnMut(&[LocalDot])) {
        scan.keys(&self.items.all, |slot, item, scan| {
            item.value.scan_tombstones(scan, each);
            if !scan.is_paused() {
                self.orphaned_moves(slot, item, each);
            }
        });
    }

    fn drain(scratch: &mut Self::Scratch, out: impl FnMut(u64, Self::Entry)) {
        Self::drain_as(scratch, false, out);
    }

    fn drain_as(scratch: &mut Self::Scratch, in_runs: bool, out: impl FnMut(u64, Self::Entry)) {
        scratch.drain(in_runs, out);
    }

    fn take_back(editor: &Self::Editor<'_>, change: &Change<'_, Self>) {
        editor.undo(change);
    }

    fn standing(view: Option<&Self>, entry: &Self::Entry, dot: Dot) -> Standing {
        undo::standing(view, entry, dot)
    }

    fn containers(&self, entry: &Self::Entry, dot: Dot, each: &mut dyn FnMut(Container)) {
        let Some((_, item)) = self.items.all.find(&entry.item(dot)) else { return };
        each(Container::of(&item.value));
        if let Kind::Content { entry, .. } = &entry.0 {
            item.value.containers(entry, dot, each);
        }
    }

    fn vet(view: Option<&Self>, entry: &Self::Entry, dot: Dot, vetting: Vetting<'_>) -> Result<(), Flaw> {
        let items = view.map(|list| &list.items);
        let item = entry.item(dot);
        match &entry.0 {
            Kind::Insertion(place) | Kind::Move { to: place, .. } => {
                vetting.check_depth(
                    place.path.depth(),
                    items.map_or(0, |items| items.sequence.branches.deepest()),
                )?;
            }
            Kind::Content { entry, .. } => {
                V::vet(
                    items.and_then(|items| Some(&items.all.find(&item)?.1.value)),
                    entry,
                    dot,
                    vetting.nested(),
                )?;
            }
        }
        // A name is not the dot of any replica. All writers share it, like the key of a map.
        if item.is_name() { Ok(()) } else { vetting.names(item) }
    }

    fn rename_items(ListEntry(entry): &mut Self::Entry, dot: Dot, names: &Renames) {
        let (Kind::Content { item, .. } | Kind::Move { item, .. }) = entry else { return };
        *item = ItemRef::new(names.of(item.resolve(dot.replica)), dot.replica);
        if let Kind::Content { entry, .. } = entry {
            V::rename_items(entry, dot, names);
        }
    }

    fn rights(editor: &Self::Editor<'_>, ListEntry(at): &Self::Entry, with: &mut dyn FnMut(&dyn Rights)) {
        if let Kind::Content { item, entry } = at {
            V::rights(&editor.item(item.resolve(editor.replica())), entry, with);
        }
    }

    fn has_rights(&self) -> bool {
        V::HAS_RIGHTS || self.items.with_rights > 0
    }

    fn rights_of(&self, holder: ReplicaId, each: &mut dyn FnMut(Self::Entry)) {
        self.items.all.heads().for_each(|(_, id, item)| {
            item.value.rights_of(holder, &mut |entry| {
                each(ListEntry(Kind::Content { item: ItemRef::absolute(*id), entry }));
            });
        });
    }

    fn rights_drawn(scratch: &Self::Scratch, each: &mut dyn FnMut(Self::Entry, u64)) {
        scratch.each_value(|id, scratch| {
            V::rights_drawn(scratch, &mut |entry, shortfall| {
                each(ListEntry(Kind::Content { item: ItemRef::absolute(*id), entry }), shortfall);
            });
        });
    }
}

impl<V: Reset> Reset for List<V> {
    fn reset(editor: &Self::Editor<'_>) {
        editor.clear();
    }
}
