//! The compact representation of a small map or list, which stores its children in one slice.
//!
//! It has the same entries and the same value as the full representation. All its entries share one slot, and a linear
//! search finds them by dot. All its descendants are plain or small.

use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem;

use super::Node;
use super::child::{Child, ChildEntry};
use super::parts::Json as Parts;
use super::register::{Atom, Held};
use super::routes::ChildSlot;
use crate::clock::Stamp;
use crate::dot::{Dot, ReplicaId};
use crate::json::{Json, JsonEntry, JsonSlot};
use crate::list::{ListEntry, ListPart, ListSlot};
use crate::sequence::{Writer, tag_of};
use crate::view::{At, Crdt, LocalDot, Look};

/// The maximum number of entries in a small node and its descendants. It bounds the cost of searches and copies.
const MAX_ENTRIES: usize = 64;

#[derive(Clone)]
pub(in crate::json) struct Small {
    pub(super) header: Box<Header>,
    children: Children,
}

#[derive(Clone)]
pub(super) struct Header {
    pub(super) register: Held,
    /// The replica that wrote all position entries of a list, and all its unnamed items.
    writer: Option<ReplicaId>,
    /// The index of the writer in the id table. Valid once the list has a position entry.
    writer_index: u32,
    entry_count: u8,
    pub(super) hides_fragments: bool,
}

/// The children. There is at least one, and each has an entry.
#[derive(Clone)]
enum Children {
    /// Sorted by key.
    Map(Box<[Field]>),
    /// Sorted by [`Header::sort_key`].
    List(Box<[Item]>),
}

#[derive(Clone)]
pub(super) struct Field {
    pub(super) key: Key,
    pub(super) json: Json,
}

/// A map key. Most keys are short, and are stored inline without an allocation.
#[derive(Clone)]
pub(super) enum Key {
    Short(u8, [u8; MAX_INLINE_LEN]),
    Long(Box<Box<str>>),
}

const MAX_INLINE_LEN: usize = 14;

impl Key {
    fn new(key: String) -> Self {
        let mut bytes = [0; MAX_INLINE_LEN];
        let Some(part) = bytes.get_mut(..key.len()) else { return Self::Long(Box::new(key.into())) };
        part.copy_from_slice(key.as_bytes());
        Self::Short(key.len() as u8, bytes)
    }

    fn bytes(&self) -> &[u8] {
        match self {
            Self::Short(len, bytes) => &bytes[..usize::from(*len)],
            Self::Long(key) => key.as_bytes(),
        }
    }

    pub(super) fn as_str(&self) -> &str {
        str::from_utf8(self.bytes()).expect("a key comes from a string")
    }
}

#[derive(Clone, Default)]
pub(super) struct Item {
    /// The sequence number of the item's id, with the [`NAMED`] bit set if the id is a name.
    id: u64,
    /// The sequence number of the item's position entry, or 0 if it has none.
    position_seq: u64,
    stamp: Stamp,
    pub(super) json: Json,
}

const NAMED: u64 = 1 << 63;

impl Item {
    fn pack_id(id: Dot) -> u64 {
        if id.is_name() { id.seq | NAMED } else { id.seq }
    }

    pub(super) fn is_inserted(&self) -> bool {
        self.position_seq != 0 && self.id < NAMED
    }

    pub(super) fn is_visible(&self) -> bool {
        self.is_inserted() || !Crdt::is_empty(&self.json)
    }
}

impl Header {
    pub(super) fn id(&self, item: &Item) -> Dot {
        match self.writer {
            Some(writer) if item.id < NAMED => Dot::new(writer, item.id),
            _ => Dot::name(item.id & !NAMED),
        }
    }

    fn position_dot(&self, item: &Item) -> Option<LocalDot> {
        (item.position_seq != 0).then_some(LocalDot::new(self.writer_index, item.position_seq))
    }

    /// Reproduces the order of a [`List`](crate::List): items without a position come last, on one branch for each
    /// replica.
    fn sort_key(&self, item: &Item) -> (u32, u64, Option<ReplicaId>) {
        let id = self.id(item);
        if item.position_seq == 0 {
            (tag_of(id.replica), id.seq, Some(id.replica))
        } else {
            (0, item.position_seq, None)
        }
    }

    /// Moves the item at `at` to its sorted index, after it was added or has gained or lost its position.
    fn restore_order(&self, items: &mut [Item], mut at: usize) {
        while at > 0 && self.sort_key(&items[at]) < self.sort_key(&items[at - 1]) {
            items.swap(at - 1, at);
            at -= 1;
        }
        while at + 1 < items.len() && self.sort_key(&items[at + 1]) < self.sort_key(&items[at]) {
            items.swap(at, at + 1);
            at += 1;
        }
    }
}

/// Inserts an element into a slice, or removes one.
fn splice<T>(slice: &mut Box<[T]>, at: usize, new: Option<T>) {
    let mut all = Vec::from(mem::take(slice));
    match new {
        Some(new) => {
            all.reserve_exact(1);
            all.insert(at, new);
        }
        None => drop(all.remove(at)),
    }
    *slice = all.into();
}

fn search(fields: &[Field], key: &str) -> Result<usize, usize> {
    fields.binary_search_by(|field| field.key.bytes().cmp(key.as_bytes()))
}

/// Returns whether a node can store this entry and stay plain or small. `None` is a new node.
pub(super) fn fits(node: Option<&Json>, dot: Dot, entry: &JsonEntry) -> bool {
    let small = match node.map(|node| &node.0) {
        Some(Node::Full(_)) => return false,
        Some(Node::Plain(register)) if register.inner.len() >= MAX_ENTRIES => return false,
        Some(Node::Small(small)) if usize::from(small.header.entry_count) >= MAX_ENTRIES => return false,
        Some(Node::Small(small)) => Some(small),
        _ => None,
    };
    match (entry, small.map(|small| &small.children)) {
        (JsonEntry::Value(_), _) => true,
        (JsonEntry::Map((key, ChildEntry(entry))), None | Some(Children::Map(_))) => {
            fits(small.and_then(|small| small.field(key)), dot, entry)
        }
        (JsonEntry::List(entry), None | Some(Children::List(_))) => {
            let id = entry.item(dot);
            let writer = small.and_then(|small| small.header.writer);
            let is_writer = |replica| writer.is_none_or(|writer| writer == replica);
            if id.seq >= NAMED || !id.is_name() && !is_writer(id.replica) {
                return false;
            }
            let item = small.and_then(|small| small.item(id));
            match entry.content() {
                Some(ChildEntry(entry)) => fits(item.map(|item| &item.json), dot, entry),
                None => {
                    let is_free = item.is_none_or(|item| item.position_seq == 0);
                    is_free && is_writer(dot.replica) && entry.simple_position_stamp(dot).is_some()
                }
            }
        }
        _ => false,
    }
}

/// Adds an entry that [fits].
pub(super) fn insert(node: &mut Json, at: &mut At<'_>, dot: LocalDot, entry: JsonEntry) {
    if let Node::Plain(register) = &mut node.0 {
        let children = match entry {
            JsonEntry::Value(entry) => return register.take_in(at, dot, entry),
            JsonEntry::Map(_) => Children::Map(Box::default()),
            _ => Children::List(Box::default()),
        };
        let entry_count = register.inner.len() as u8;
        let hides_fragments = at.hides_fragments;
        let header = Header {
            register: mem::take(register),
            writer: None,
            writer_index: 0,
            entry_count,
            hides_fragments,
        };
        node.0 = Node::Small(Small { header: Box::new(header), children });
    }
    let Node::Small(Small { header, children }) = &mut node.0 else { unreachable!("the entry fits") };
    header.entry_count += 1;
    match (entry, children) {
        (JsonEntry::Value(entry), _) => header.register.take_in(at, dot, entry),
        (JsonEntry::Map((key, ChildEntry(entry))), Children::Map(fields)) => {
            let index = search(fields, &key).unwrap_or_else(|index| {
                splice(fields, index, Some(Field { key: Key::new(key), json: Json::default() }));
                index
            });
            insert(&mut fields[index].json, at, dot, *entry);
        }
        (JsonEntry::List(entry), Children::List(items)) => {
            let global_dot = at.ids().dot(dot);
            let id = entry.item(global_dot);
            if !id.is_name() {
                header.writer = Some(id.replica);
            }
            let id = Item::pack_id(id);
            let index = items.iter().rposition(|item| item.id == id).unwrap_or_else(|| {
                splice(items, items.len(), Some(Item { id, ..Item::default() }));
                items.len() - 1
            });
            let item = &mut items[index];
            if let Some(stamp) = entry.simple_position_stamp(global_dot) {
                header.writer = Some(global_dot.replica);
                header.writer_index = dot.replica();
                item.position_seq = global_dot.seq;
                item.stamp = stamp;
            } else if let Some(ChildEntry(entry)) = entry.into_content() {
                insert(&mut item.json, at, dot, *entry);
            }
            header.restore_order(items, index);
        }
        _ => unreachable!("the entry fits"),
    }
}

/// Removes the entry of a dot from a plain or small node, and returns whether it was there.
pub(super) fn remove(node: &mut Json, at: &mut At<'_>, dot: LocalDot) -> bool {
    let in_register = node.register().inner.get(dot).is_some();
    let Small { header, children } = match &mut node.0 {
        Node::Small(small) => small,
        Node::Plain(register) if in_register => {
            register.take_out(at, dot, ());
            return true;
        }
        _ => return false,
    };
    match children {
        _ if in_register => header.register.take_out(at, dot, ()),
        Children::Map(fields) => {
            let Some(index) = fields.iter_mut().position(|field| remove(&mut field.json, at, dot)) else {
                return false;
            };
            if fields[index].json.is_bottom() {
                splice(fields, index, None);
            }
        }
        Children::List(items) => {
            let has_dot =
                |item: &mut Item| header.position_dot(item) == Some(dot) || remove(&mut item.json, at, dot);
            let Some(index) = items.iter_mut().rposition(has_dot) else { return false };
            let item = &mut items[index];
            if header.position_dot(item) == Some(dot) {
                item.position_seq = 0;
            }
            if item.position_seq == 0 && item.json.is_bottom() {
                splice(items, index, None);
            } else {
                header.restore_order(items, index);
            }
        }
    }
    header.entry_count -= 1;
    // If only register entries remain, the node becomes plain again.
    if usize::from(header.entry_count) == header.register.inner.len() {
        node.0 = Node::Plain(mem::take(&mut header.register));
    }
    true
}

/// Returns a copy of the entry of a dot, if a plain or small node has it.
pub(super) fn entry(node: &Json, at: Look<'_>, dot: LocalDot) -> Option<JsonEntry> {
    if let Some(written) = node.register().inner.get(dot) {
        return Some(JsonEntry::Value(written.clone()));
    }
    let child_entry = |json| entry(json, at, dot).map(|entry| ChildEntry(Box::new(entry)));
    let Small { header, children } = node.small()?;
    match children {
        Children::Map(fields) => fields.iter().find_map(|field| {
            child_entry(&field.json).map(|entry| JsonEntry::Map((field.key.as_str().to_owned(), entry)))
        }),
        Children::List(items) => items.iter().find_map(|item| {
            Some(JsonEntry::List(if header.position_dot(item) == Some(dot) {
                ListEntry::from_simple_position(header.id(item), item.stamp)
            } else {
                let entry = child_entry(&item.json)?;
                ListEntry::from_content(header.id(item), at.ids().dot(dot), entry)
            }))
        }),
    }
}

/// Returns the register that has `dot`, in or below a plain or small node. Returns `None` for the dot of a position
/// entry.
pub(super) fn register(node: &Json, dot: LocalDot) -> Option<&Held> {
    let own = Some(node.register()).filter(|held| held.inner.get(dot).is_some());
    own.or_else(|| node.small()?.children().find_map(|child| register(child, dot)))
}

/// Calls `each` with all dots of a plain or small node.
fn dots(node: &Json, each: &mut dyn FnMut(LocalDot)) {
    for dot in node.register().inner.dots() {
        each(dot);
    }
    let Some(small) = node.small() else { return };
    for dot in small.items().iter().filter_map(|item| small.header.position_dot(item)) {
        each(dot);
    }
    for child in small.children() {
        dots(child, each);
    }
}

/// Propagates `hides_fragments` to a child of a small node. A plain child has no content to hide.
fn propagate_hiding(child: &mut Json, hides_fragments: bool) {
    if let Node::Small(small) = &mut child.0 {
        small.set_hides_fragments(hides_fragments);
    }
}

impl Json {
    /// Returns whether this node and all its descendants are plain or small, with one value each and no leftovers.
    /// Setting such a node to its current value writes nothing. `is_hidden` selects the dots that the edit does not
    /// see.
    pub(in crate::json) fn is_settled(&self, is_hidden: &dyn Fn(LocalDot) -> bool) -> bool {
        let register = &self.register().inner;
        if register.len() != 1 {
            return false;
        }
        let Some(written) = register.iter().next() else { return false };
        let fits = match (&self.0, &written.value) {
            (Node::Plain(_), Atom::Text | Atom::Counter | Atom::Stock(_) | Atom::Whole(_)) => false,
            (Node::Plain(_), _) => true,
            (Node::Small(small @ Small { children: Children::Map(_), .. }), Atom::Map)
            | (Node::Small(small @ Small { children: Children::List(_), .. }), Atom::List) => {
                small
                    .items()
                    .iter()
                    .all(|item| small.header.position_dot(item).is_some_and(|dot| !is_hidden(dot)))
                    && small.children().all(|child| child.is_settled(is_hidden))
            }
            _ => false,
        };
        fits && !register.dots().any(is_hidden)
    }
}

impl Small {
    pub(super) fn fields(&self) -> &[Field] {
        if let Children::Map(fields) = &self.children { fields } else { &[] }
    }

    pub(super) fn items(&self) -> &[Item] {
        if let Children::List(items) = &self.children { items } else { &[] }
    }

    pub(super) fn field(&self, key: &str) -> Option<&Json> {
        Some(&self.fields().iter().find(|field| field.key.bytes() == key.as_bytes())?.json)
    }

    pub(super) fn item(&self, id: Dot) -> Option<&Item> {
        self.items().iter().rfind(|item| self.header.id(item) == id)
    }

    pub(super) fn children(&self) -> impl Iterator<Item = &Json> {
        self.fields().iter().map(|field| &field.json).chain(self.items().iter().map(|item| &item.json))
    }

    pub(super) fn set_hides_fragments(&mut self, hides_fragments: bool) {
        self.header.hides_fragments = hides_fragments;
        match &mut self.children {
            Children::Map(fields) => {
                for field in fields {
                    propagate_hiding(&mut field.json, hides_fragments);
                }
            }
            Children::List(items) => {
                for item in items {
                    propagate_hiding(&mut item.json, hides_fragments);
                }
            }
        }
    }

    /// Visits the tombstones of this subtree. The position entry of an invisible named item is one.
    pub(super) fn tombstones(&self, each: &mut dyn FnMut(&[LocalDot])) {
        for child in self.children() {
            child.tombstones(each);
        }
        let hidden = self.items().iter().filter(|item| !item.is_visible());
        for dot in hidden.filter_map(|item| self.header.position_dot(item)) {
            each(&[dot]);
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let shallow = size_of::<Header>() + size_of_val(self.fields()) + size_of_val(self.items());
        shallow + self.header.register.heap_bytes() + self.children().map(Json::heap_bytes).sum::<usize>()
    }

    /// Converts this node to the full representation. Its children keep theirs. If given, `on_move` receives each dot
    /// outside the register with its new slot.
    pub(super) fn into_parts(self, mut on_move: Option<&mut dyn FnMut(LocalDot, JsonSlot)>) -> Parts {
        let Self { mut header, children } = self;
        let mut parts = Parts::default();
        let mut report = |json: &Json, slot| {
            if let Some(on_move) = &mut on_move {
                dots(json, &mut |dot| on_move(dot, slot));
            }
        };
        let mut positions = Vec::new();
        // A new map or list assigns its slots in ascending order.
        match children {
            Children::Map(fields) => {
                for (slot, Field { key, json }) in (0..).zip(fields) {
                    report(&json, JsonSlot::Map((slot, ChildSlot::BY_DOT)));
                    let assigned =
                        parts.map.get_or_init().insert_value(key.as_str().to_owned(), Child { json });
                    debug_assert_eq!(assigned, slot);
                }
            }
            Children::List(items) => {
                for (slot, item) in (0..).zip(items) {
                    let part = ListPart::Content(ChildSlot::BY_DOT);
                    report(&item.json, JsonSlot::List(ListSlot { item: slot, part }));
                    let id = header.id(&item);
                    let dot = header.position_dot(&item);
                    let writer = header.writer.map(|id| Writer { index: header.writer_index, id });
                    let position = dot.and(writer).map(|writer| (writer, item.position_seq, item.stamp));
                    let assigned = parts.list.get_or_init().adopt(id, Child { json: item.json }, position);
                    debug_assert_eq!(assigned.item, slot);
                    if let Some(dot) = dot {
                        positions.push((dot, JsonSlot::List(assigned)));
                    }
                }
            }
        }
        if let Some(on_move) = on_move {
            for (dot, slot) in positions {
                on_move(dot, slot);
            }
        }
        parts.value = mem::take(&mut header.register);
        parts
    }
}
