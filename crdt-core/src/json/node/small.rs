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
    pub(super) head: Box<Head>,
    below: Below,
}

#[derive(Clone)]
pub(super) struct Head {
    pub(super) held: Held,
    /// The replica that wrote all position entries of a list, and all its unnamed items.
    writer: Option<ReplicaId>,
    /// The index of the writer in the id table. Valid once the list has a position entry.
    writer_place: u32,
    entries: u8,
    pub(super) hides_fragments: bool,
}

/// The children. There is at least one, and each has an entry.
#[derive(Clone)]
enum Below {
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
    Short(u8, [u8; SHORT]),
    Long(Box<Box<str>>),
}

const SHORT: usize = 14;

impl Key {
    fn new(key: String) -> Self {
        let mut bytes = [0; SHORT];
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
    place: u64,
    stamp: Stamp,
    pub(super) json: Json,
}

const NAMED: u64 = 1 << 63;

impl Item {
    fn number(id: Dot) -> u64 {
        if id.is_name() { id.seq | NAMED } else { id.seq }
    }

    pub(super) fn is_inserted(&self) -> bool {
        self.place != 0 && self.id < NAMED
    }

    pub(super) fn shows(&self) -> bool {
        self.is_inserted() || !Crdt::is_empty(&self.json)
    }
}

impl Head {
    pub(super) fn id(&self, item: &Item) -> Dot {
        match self.writer {
            Some(writer) if item.id < NAMED => Dot::new(writer, item.id),
            _ => Dot::name(item.id & !NAMED),
        }
    }

    fn place(&self, item: &Item) -> Option<LocalDot> {
        (item.place != 0).then_some(LocalDot::new(self.writer_place, item.place))
    }

    /// Reproduces the order of a [`List`](crate::List): items without a position come last, on one branch for each
    /// replica.
    fn rank(&self, item: &Item) -> (u32, u64, Option<ReplicaId>) {
        let id = self.id(item);
        if item.place == 0 { (tag_of(id.replica), id.seq, Some(id.replica)) } else { (0, item.place, None) }
    }

    /// Moves the item at `at` to its sorted index, after it was added or has gained or lost its position.
    fn settle(&self, items: &mut [Item], mut at: usize) {
        while at > 0 && self.rank(&items[at]) < self.rank(&items[at - 1]) {
            items.swap(at - 1, at);
            at -= 1;
        }
        while at + 1 < items.len() && self.rank(&items[at + 1]) < self.rank(&items[at]) {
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
        Some(Node::Plain(held)) if held.inner.len() >= MAX_ENTRIES => return false,
        Some(Node::Small(small)) if usize::from(small.head.entries) >= MAX_ENTRIES => return false,
        Some(Node::Small(small)) => Some(small),
        _ => None,
    };
    match (entry, small.map(|small| &small.below)) {
        (JsonEntry::Value(_), _) => true,
        (JsonEntry::Map((key, ChildEntry(entry))), None | Some(Below::Map(_))) => {
            fits(small.and_then(|small| small.field(key)), dot, entry)
        }
        (JsonEntry::List(entry), None | Some(Below::List(_))) => {
            let id = entry.item(dot);
            let writer = small.and_then(|small| small.head.writer);
            let is_writer = |replica| writer.is_none_or(|writer| writer == replica);
            if id.seq >= NAMED || !id.is_name() && !is_writer(id.replica) {
                return false;
            }
            let item = small.and_then(|small| small.item(id));
            match entry.content() {
                Some(ChildEntry(entry)) => fits(item.map(|item| &item.json), dot, entry),
                None => {
                    let is_free = item.is_none_or(|item| item.place == 0);
                    is_free && is_writer(dot.replica) && entry.simple_place(dot).is_some()
                }
            }
        }
        _ => false,
    }
}

/// Adds an entry that [fits].
pub(super) fn put(node: &mut Json, at: &mut At<'_>, dot: LocalDot, entry: JsonEntry) {
    if let Node::Plain(held) = &mut node.0 {
        let below = match entry {
            JsonEntry::Value(entry) => return held.take_in(at, dot, entry),
            JsonEntry::Map(_) => Below::Map(Box::default()),
            _ => Below::List(Box::default()),
        };
        let entries = held.inner.len() as u8;
        let hides_fragments = at.hides_fragments;
        let head = Head { held: mem::take(held), writer: None, writer_place: 0, entries, hides_fragments };
        node.0 = Node::Small(Small { head: Box::new(head), below });
    }
    let Node::Small(Small { head, below }) = &mut node.0 else { unreachable!("the entry fits") };
    head.entries += 1;
    match (entry, below) {
        (JsonEntry::Value(entry), _) => head.held.take_in(at, dot, entry),
        (JsonEntry::Map((key, ChildEntry(entry))), Below::Map(fields)) => {
            let index = search(fields, &key).unwrap_or_else(|index| {
                splice(fields, index, Some(Field { key: Key::new(key), json: Json::default() }));
                index
            });
            put(&mut fields[index].json, at, dot, *entry);
        }
        (JsonEntry::List(entry), Below::List(items)) => {
            let own = at.ids().dot(dot);
            let id = entry.item(own);
            if !id.is_name() {
                head.writer = Some(id.replica);
            }
            let id = Item::number(id);
            let index = items.iter().rposition(|item| item.id == id).unwrap_or_else(|| {
                splice(items, items.len(), Some(Item { id, ..Item::default() }));
                items.len() - 1
            });
            let item = &mut items[index];
            if let Some(stamp) = entry.simple_place(own) {
                head.writer = Some(own.replica);
                head.writer_place = dot.replica();
                item.place = own.seq;
                item.stamp = stamp;
            } else if let Some(ChildEntry(entry)) = entry.into_content() {
                put(&mut item.json, at, dot, *entry);
            }
            head.settle(items, index);
        }
        _ => unreachable!("the entry fits"),
    }
}

/// Removes the entry of a dot from a plain or small node, and returns whether it was there.
pub(super) fn take(node: &mut Json, at: &mut At<'_>, dot: LocalDot) -> bool {
    let is_own = node.held().inner.get(dot).is_some();
    let Small { head, below } = match &mut node.0 {
        Node::Small(small) => small,
        Node::Plain(held) if is_own => {
            held.take_out(at, dot, ());
            return true;
        }
        _ => return false,
    };
    match below {
        _ if is_own => head.held.take_out(at, dot, ()),
        Below::Map(fields) => {
            let Some(index) = fields.iter_mut().position(|field| take(&mut field.json, at, dot)) else {
                return false;
            };
            if fields[index].json.is_bottom() {
                splice(fields, index, None);
            }
        }
        Below::List(items) => {
            let has_dot = |item: &mut Item| head.place(item) == Some(dot) || take(&mut item.json, at, dot);
            let Some(index) = items.iter_mut().rposition(has_dot) else { return false };
            let item = &mut items[index];
            if head.place(item) == Some(dot) {
                item.place = 0;
            }
            if item.place == 0 && item.json.is_bottom() {
                splice(items, index, None);
            } else {
                head.settle(items, index);
            }
        }
    }
    head.entries -= 1;
    // If only register entries remain, the node becomes plain again.
    if usize::from(head.entries) == head.held.inner.len() {
        node.0 = Node::Plain(mem::take(&mut head.held));
    }
    true
}

/// Returns a copy of the entry of a dot, if a plain or small node has it.
pub(super) fn entry(node: &Json, at: Look<'_>, dot: LocalDot) -> Option<JsonEntry> {
    if let Some(written) = node.held().inner.get(dot) {
        return Some(JsonEntry::Value(written.clone()));
    }
    let below = |json| entry(json, at, dot).map(|entry| ChildEntry(Box::new(entry)));
    let Small { head, below: children } = node.small()?;
    match children {
        Below::Map(fields) => fields.iter().find_map(|field| {
            below(&field.json).map(|entry| JsonEntry::Map((field.key.as_str().to_owned(), entry)))
        }),
        Below::List(items) => items.iter().find_map(|item| {
            Some(JsonEntry::List(if head.place(item) == Some(dot) {
                ListEntry::of_simple_place(head.id(item), item.stamp)
            } else {
                let entry = below(&item.json)?;
                ListEntry::of_content(head.id(item), at.ids().dot(dot), entry)
            }))
        }),
    }
}

/// Returns the register that has `dot`, in or below a plain or small node. Returns `None` for the dot of a position
/// entry.
pub(super) fn register(node: &Json, dot: LocalDot) -> Option<&Held> {
    let own = Some(node.held()).filter(|held| held.inner.get(dot).is_some());
    own.or_else(|| node.small()?.children().find_map(|child| register(child, dot)))
}

/// Calls `each` with all dots of a plain or small node.
fn dots(node: &Json, each: &mut dyn FnMut(LocalDot)) {
    for dot in node.held().inner.dots() {
        each(dot);
    }
    let Some(small) = node.small() else { return };
    for dot in small.items().iter().filter_map(|item| small.head.place(item)) {
        each(dot);
    }
    for child in small.children() {
        dots(child, each);
    }
}

/// Propagates `hides_fragments` to a child of a small node. A plain child has no content to hide.
fn set_rule(child: &mut Json, hides_fragments: bool) {
    if let Node::Small(small) = &mut child.0 {
        small.set_rule(hides_fragments);
    }
}

impl Json {
    /// Returns whether this node and all its descendants are plain or small, with one value each and no leftovers.
    /// Setting such a node to its current value writes nothing. `is_hidden` selects the dots that the edit does not
    /// see.
    pub(in crate::json) fn is_settled(&self, is_gone: &dyn Fn(LocalDot) -> bool) -> bool {
        let held = &self.held().inner;
        if held.len() != 1 {
            return false;
        }
        let Some(written) = held.iter().next() else { return false };
        let fits = match (&self.0, &written.value) {
            (Node::Plain(_), Atom::Text | Atom::Counter | Atom::Stock(_) | Atom::Whole(_)) => false,
            (Node::Plain(_), _) => true,
            (Node::Small(small @ Small { below: Below::Map(_), .. }), Atom::Map)
            | (Node::Small(small @ Small { below: Below::List(_), .. }), Atom::List) => {
                small.items().iter().all(|item| small.head.place(item).is_some_and(|dot| !is_gone(dot)))
                    && small.children().all(|child| child.is_settled(is_gone))
            }
            _ => false,
        };
        fits && !held.dots().any(is_gone)
    }
}

impl Small {
    pub(super) fn fields(&self) -> &[Field] {
        if let Below::Map(fields) = &self.below { fields } else { &[] }
    }

    pub(super) fn items(&self) -> &[Item] {
        if let Below::List(items) = &self.below { items } else { &[] }
    }

    pub(super) fn field(&self, key: &str) -> Option<&Json> {
        Some(&self.fields().iter().find(|field| field.key.bytes() == key.as_bytes())?.json)
    }

    pub(super) fn item(&self, id: Dot) -> Option<&Item> {
        self.items().iter().rfind(|item| self.head.id(item) == id)
    }

    pub(super) fn children(&self) -> impl Iterator<Item = &Json> {
        self.fields().iter().map(|field| &field.json).chain(self.items().iter().map(|item| &item.json))
    }

    pub(super) fn set_rule(&mut self, hides_fragments: bool) {
        self.head.hides_fragments = hides_fragments;
        match &mut self.below {
            Below::Map(fields) => {
                for field in fields {
                    set_rule(&mut field.json, hides_fragments);
                }
            }
            Below::List(items) => {
                for item in items {
                    set_rule(&mut item.json, hides_fragments);
                }
            }
        }
    }

    /// Visits the tombstones of this subtree. The position entry of an invisible named item is one.
    pub(super) fn tombstones(&self, each: &mut dyn FnMut(&[LocalDot])) {
        for child in self.children() {
            child.tombstones(each);
        }
        let hidden = self.items().iter().filter(|item| !item.shows());
        for dot in hidden.filter_map(|item| self.head.place(item)) {
            each(&[dot]);
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let own = size_of::<Head>() + size_of_val(self.fields()) + size_of_val(self.items());
        own + self.head.held.heap_bytes() + self.children().map(Json::heap_bytes).sum::<usize>()
    }

    /// Converts this node to the full representation. Its children keep theirs. If given, `on_move` receives each dot
    /// outside the register with its new slot.
    pub(super) fn into_parts(self, mut moved: Option<&mut dyn FnMut(LocalDot, JsonSlot)>) -> Parts {
        let Self { mut head, below } = self;
        let mut parts = Parts::default();
        let mut report = |json: &Json, slot| {
            if let Some(moved) = &mut moved {
                dots(json, &mut |dot| moved(dot, slot));
            }
        };
        let mut places = Vec::new();
        // A new map or list assigns its slots in ascending order.
        match below {
            Below::Map(fields) => {
                for (slot, Field { key, json }) in (0..).zip(fields) {
                    report(&json, JsonSlot::Map((slot, ChildSlot::BY_DOT)));
                    let taken = parts.map.open().adopt(key.as_str().to_owned(), Child { json });
                    debug_assert_eq!(taken, slot);
                }
            }
            Below::List(items) => {
                for (slot, item) in (0..).zip(items) {
                    let part = ListPart::Content(ChildSlot::BY_DOT);
                    report(&item.json, JsonSlot::List(ListSlot { item: slot, part }));
                    let id = head.id(&item);
                    let dot = head.place(&item);
                    let writer = head.writer.map(|id| Writer { place: head.writer_place, id });
                    let place = dot.and(writer).map(|writer| (writer, item.place, item.stamp));
                    let taken = parts.list.open().adopt(id, Child { json: item.json }, place);
                    debug_assert_eq!(taken.item, slot);
                    if let Some(dot) = dot {
                        places.push((dot, JsonSlot::List(taken)));
                    }
                }
            }
        }
        if let Some(moved) = moved {
            for (dot, slot) in places {
                moved(dot, slot);
            }
        }
        parts.value = mem::take(&mut head.held);
        parts
    }
}
