//! List reconciliation: matches the items of a new list to those of the old one, and chooses ids for new items.
//!
//! A *name* is a deterministic item id. Replicas that concurrently insert items with the same name end up with one
//! item.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec;
use alloc::vec::Vec;

use super::diff::{self, Change};
use crate::dot::Dot;
use crate::json::node::notes;
use crate::json::node::register::Atom;
use crate::json::{Error, Json, JsonEditor, Kind, Value};
use crate::list::ListEditor;
use crate::view::{Crdt, Reset};

/// The width of a name in bits. Only items that are added to one list concurrently can collide.
const NAME_BITS: u32 = 48;
/// The lower half of a name. A row inherits it from the item that it replaces.
const CELL_MASK: u64 = (1 << (NAME_BITS / 2)) - 1;

/// The source of the ids that `set` gives to new items in and below a node. Later variants take fewer bytes.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::json) enum Naming {
    /// A hash of the item's id or value, so that equal writes of two replicas give one item.
    #[default]
    Content,
    /// The index. The node is inside a new item whose name already identifies all its content.
    Index,
    /// The index, inside an item that an [idempotent request](JsonEditor::once) inserts. Its values have a timestamp in
    /// 1970, so that a duplicate execution does not overwrite edits made after the first one.
    RequestStep,
    /// A dot. The node is in a new item that no other replica can write.
    Dot,
}

/// The old item that becomes an item of the new list.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Source {
    /// The index in the old list.
    pub(super) at: usize,
    /// Whether the item moves relative to the other retained items.
    pub(super) is_moved: bool,
}

/// A list item, prepared for matching.
pub(super) struct Item<'a> {
    value: &'a Value,
    /// The hash of its id, or of its value if it has none.
    key: u64,
    has_id: bool,
    /// Whether the item must be updated in place, because a replacement would lose its kinds. This applies if it is a
    /// whole value or contains a bounded counter.
    is_pinned: bool,
}

impl<'a> Item<'a> {
    pub(super) fn new(value: &'a Value, field: &str, is_pinned: bool) -> Self {
        let id = id_of(value, field);
        Self {
            value,
            key: id.map_or_else(|| value.stable_hash(), key_of_id),
            has_id: id.is_some(),
            is_pinned,
        }
    }

    /// Returns the hash that names this item when it replaces `old`. The hash uses the old id, because an index would
    /// differ after a concurrent removal. All successive rows of one cell give the same result, because another browser
    /// client may have seen only the first one.
    fn replacement_key(&self, old: Dot) -> u64 {
        let name = if old.is_name() {
            old.seq - 1
        } else {
            notes::hash_of(&[old.replica.as_u128() as u64, old.seq])
        };
        let cell = name & CELL_MASK;
        (notes::hash_of(&[self.key, cell]) & !CELL_MASK | cell) << (64 - NAME_BITS)
    }

    fn is_container(&self) -> bool {
        matches!(self.value, Value::List(_) | Value::Map(_))
    }
}

pub(super) fn id_of<'a>(item: &'a Value, field: &str) -> Option<&'a Value> {
    item.get(field).filter(|id| matches!(id, Value::String(_) | Value::Number(_)))
}

fn key_of_id(id: &Value) -> u64 {
    !id.stable_hash()
}

impl JsonEditor<'_> {
    fn is_pinned(&self) -> bool {
        self.is_whole() || self.base.is_some_and(Crdt::has_rights)
    }

    /// Inserts an item that is new even if the list has an equal one.
    pub(in crate::json) fn insert_item(&self, at: usize) -> Self {
        let Some(step) = self.next_step() else { return self.new_item(at, None, Naming::Dot) };
        let item = self.new_item(at, Some((step, &mut 0)), Naming::RequestStep);
        item.write(Atom::Null);
        item
    }

    /// Appends an item with the name that [`assign_items`](Self::assign_items) gives to this id.
    pub(in crate::json) fn push_with_id(&self, id: &Value) -> Result<Self, Error> {
        self.check_depth()?;
        self.declare(Atom::List)?;
        Ok(self.new_item(self.size(), Some((key_of_id(id), &mut 0)), Naming::Content))
    }

    /// Inserts an item. `name` is a hash, and the number of items with this hash so far. The caller writes content into a
    /// named item.
    fn new_item(&self, at: usize, name: Option<(u64, &mut u64)>, child_naming: Naming) -> Self {
        let list = self.list.open();
        let item = match (self.context.naming.get(), name) {
            (Naming::Dot, _) | (_, None) => list.insert(at),
            // Probe until the name is unused, because a list can contain equal items.
            (naming, Some((hash, repeats))) => loop {
                let hash = if *repeats == 0 { hash } else { notes::hash_of(&[hash, 0]) };
                let first = if naming == Naming::Content { hash >> (64 - NAME_BITS) } else { at as u64 };
                let name = Dot::name(first + *repeats + 1);
                *repeats += 1;
                if list.index_of(name).is_none() {
                    let item = list.insert_named(at, name);
                    item.context.needs_content.set(true);
                    break item;
                }
            },
        };
        item.context.naming.set(child_naming);
        item.context.is_appended.set(at + 1 == list.len());
        self.child_item(item, at)
    }

    /// Sets an item in place if the value is recognisably the same item. Otherwise the item is replaced, so that concurrent
    /// edits do not land on the new one.
    pub(in crate::json) fn set_item(&self, at: usize, value: Value) -> Result<(), Error> {
        let item = self.item(at)?;
        let kinds = self.kinds();
        let before = item.value();
        let old = Item::new(&before, kinds.id_field(), item.is_pinned());
        let new = Item::new(&value, kinds.id_field(), false);
        let is_same = if old.has_id || new.has_id {
            old.key == new.key
        } else {
            is_similar(&old, &new, SIMILARITY_LEVELS - 1)
        };
        if is_same || item.is_whole() || !old.is_container() || matches!(value, Value::Null) {
            return item.set(value);
        }
        item.check(&value)?;
        let key = match self.list.open().id(at) {
            Some(replaced) if self.is_distinct_row(&new) => new.replacement_key(replaced),
            _ => new.key,
        };
        self.remove_item(at)?;
        let child_naming = if new.has_id { Naming::Content } else { Naming::Index };
        self.new_item(at, Some((key, &mut 0)), child_naming).assign(&value)
    }

    /// Returns whether the item must stay distinct from an equal new item of another writer, such as a second blank
    /// row. This applies only to browser clients, because a host cannot distinguish such an item from a retry. Equal
    /// plain values, items with equal ids and the items of new lists are always deduplicated.
    fn is_distinct_row(&self, item: &Item<'_>) -> bool {
        if !self.tx.json.is_browser.get() || !item.is_container() || item.has_id {
            return false;
        }
        self.base.and_then(Json::kind) == Some(Kind::List)
    }

    /// Makes the list equal to `new`. Matched items keep their ids, and thus their concurrent edits.
    pub(in crate::json) fn assign_items(&self, new: &[Value]) -> Result<(), Error> {
        let list = self.list.open();
        let kinds = self.kinds();
        list.drop_leftovers();
        let mut values = Vec::with_capacity(list.len());
        for at in 0..list.len() {
            values.push(match self.settled_value(list.unopened(at)) {
                Some(value) => (value, true),
                None => (list.entry(at).value(), false),
            });
        }
        let old = values.iter().enumerate().map(|(at, (value, is_settled))| {
            Item::new(value, kinds.id_field(), !is_settled && list.entry(at).is_pinned())
        });
        let old: Vec<Item<'_>> = old.collect();
        let new: Vec<Item<'_>> = new.iter().map(|value| Item::new(value, kinds.id_field(), false)).collect();
        let sources = match_items(&old, &new);
        let replaced = if self.tx.json.is_browser.get() { replaced_ids(&list, &sources) } else { Vec::new() };
        let adds_one = sources.iter().filter(|source| source.is_none()).count() == 1;
        reorder(&list, &sources);
        let mut repeats = BTreeMap::new();
        for (at, (source, item)) in sources.iter().zip(&new).enumerate() {
            let editor = match (source, self.context.naming.get()) {
                (Some(old), _) if values[old.at].1 && values[old.at].0 == *item.value => continue,
                (Some(_), _) => self.item(at)?,
                (None, Naming::Content) => {
                    // Several new items are often default content that every browser client writes, so deduplicate
                    // them.
                    let key = if adds_one && self.is_distinct_row(item) {
                        replaced[at].map(|old| item.replacement_key(old))
                    } else {
                        Some(item.key)
                    };
                    let child_naming = if item.has_id { Naming::Content } else { Naming::Index };
                    match key {
                        Some(key) => {
                            self.new_item(at, Some((key, repeats.entry(key).or_default())), child_naming)
                        }
                        None => self.insert_item(at),
                    }
                }
                (None, naming) => self.new_item(at, Some((0, &mut 0)), naming),
            };
            editor.assign(item.value)?;
        }
        Ok(())
    }
}

/// Returns the id of the old item that each new one replaces: the next removed item after the same unmoved neighbour.
fn replaced_ids<V: Reset>(list: &ListEditor<'_, V>, sources: &[Option<Source>]) -> Vec<Option<Dot>> {
    let mut is_removed = vec![true; list.len()];
    for source in sources.iter().flatten() {
        is_removed[source.at] = false;
    }
    let mut replaced = vec![None; sources.len()];
    let mut next = 0;
    for (at, source) in sources.iter().enumerate() {
        match source {
            Some(source) if !source.is_moved => next = source.at + 1,
            None if is_removed.get(next) == Some(&true) => {
                replaced[at] = list.id(next);
                next += 1;
            }
            _ => {}
        }
    }
    replaced
}

/// Removes the unmatched items, and moves the others into their new order.
pub(super) fn reorder<V: Reset>(list: &ListEditor<'_, V>, sources: &[Option<Source>]) {
    let ids: Vec<_> = (0..list.len()).filter_map(|at| list.id(at)).collect();
    let mut is_used = vec![false; ids.len()];
    for source in sources.iter().flatten() {
        is_used[source.at] = true;
    }
    for at in (0..ids.len()).rev().filter(|at| !is_used[*at]) {
        list.remove(at);
    }
    let mut next = 0;
    for source in sources.iter().flatten() {
        let Some(from) = list.index_of(ids[source.at]) else { continue };
        if source.is_moved {
            // Taking the item out of its old position shifts the later items.
            next -= usize::from(from < next);
            list.move_to(from, next);
            next += 1;
        } else {
            next = from + 1;
        }
    }
}

/// Returns the source of each new item. Each old item is the source of at most one.
pub(super) fn match_items(old: &[Item<'_>], new: &[Item<'_>]) -> Vec<Option<Source>> {
    let mut sources = vec![None; new.len()];
    if old.is_empty() {
        return sources;
    }
    // Pass 1: match the items that the diff leaves unchanged.
    let keys = |items: &[Item<'_>]| items.iter().map(|item| item.key).collect::<Vec<_>>();
    let gaps = diff::changes(&keys(old), &keys(new));
    let end = Change { old: old.len()..old.len(), new: new.len()..new.len() };
    let mut at = 0;
    let mut to = 0;
    for gap in gaps.iter().chain([&end]) {
        for (at, to) in (at..gap.old.start).zip(to..gap.new.start) {
            sources[to] = Some(Source { at, is_moved: false });
        }
        at = gap.old.end;
        to = gap.new.end;
    }
    // Pass 2: a key that is removed in one gap and added in another is a move.
    let mut removed: BTreeMap<u64, VecDeque<usize>> = BTreeMap::new();
    for at in gaps.iter().flat_map(|gap| gap.old.clone()) {
        removed.entry(old[at].key).or_default().push_back(at);
    }
    let mut is_moved = vec![false; old.len()];
    for to in gaps.iter().flat_map(|gap| gap.new.clone()) {
        if let Some(at) = removed.get_mut(&new[to].key).and_then(VecDeque::pop_front) {
            sources[to] = Some(Source { at, is_moved: true });
            is_moved[at] = true;
        }
    }
    // Pass 3: within each gap, match the remaining items without ids by similarity.
    for gap in gaps {
        let unmatched_old: Vec<usize> = gap.old.filter(|at| !is_moved[*at] && !old[*at].has_id).collect();
        let unmatched_new: Vec<usize> =
            gap.new.filter(|to| sources[*to].is_none() && !new[*to].has_id).collect();
        let similar = |at: &usize, to: &usize, level| is_similar(&old[*at], &new[*to], level);
        pair_up((&unmatched_old, &unmatched_new), 0, &similar, &mut |at, to| {
            sources[to] = Some(Source { at, is_moved: false })
        });
    }
    sources
}

/// The number of similarity levels of [`is_similar`].
const SIMILARITY_LEVELS: u8 = 3;

/// Returns whether a new item changes an old one in place. Each level accepts less similar items than the one before.
fn is_similar(old: &Item<'_>, new: &Item<'_>, level: u8) -> bool {
    // `null` frees a slot. As a new item, it would be the same one for all slots.
    let frees_slot = matches!(new.value, Value::Null);
    let are_plain = !old.is_container() && !new.is_container();
    if level == SIMILARITY_LEVELS - 1 && (old.is_pinned || frees_slot || are_plain) {
        return true;
    }
    if !old.is_container() || core::mem::discriminant(old.value) != core::mem::discriminant(new.value) {
        return false;
    }
    let kept = unchanged_weight(old.value, new.value);
    let weight = weight(old.value);
    [kept == weight, 2 * kept > weight, 2 * kept >= weight][usize::from(level)]
}

/// Pairs indices in their order: first the most similar items, then others between them.
fn pair_up(
    (old, new): (&[usize], &[usize]),
    level: u8,
    similar: &dyn Fn(&usize, &usize, u8) -> bool,
    pair: &mut dyn FnMut(usize, usize),
) {
    if level == SIMILARITY_LEVELS || old.is_empty() || new.is_empty() {
        return;
    }
    let matches = |at: &usize, to: &usize| similar(at, to, level);
    let pairs = diff::bounded_matches(old, new, &matches).unwrap_or_else(|| {
        let in_order = (0..old.len().min(new.len())).filter(|at| matches(&old[*at], &new[*at]));
        in_order.map(|at| (at, at)).collect()
    });
    let mut x = 0;
    let mut y = 0;
    for (at, to) in pairs {
        pair_up((&old[x..at], &new[y..to]), level + 1, similar, pair);
        pair(old[at], new[to]);
        x = at + 1;
        y = to + 1;
    }
    pair_up((&old[x..], &new[y..]), level + 1, similar, pair);
}

/// The weight of a string relative to other plain values. It is higher because strings usually identify items.
pub(super) const STRING_WEIGHT: usize = 3;

/// Returns the weight of the plain values in an item.
pub(super) fn weight(value: &Value) -> usize {
    match value {
        Value::Map(map) => map.values().map(weight).sum(),
        Value::List(items) => items.iter().map(weight).sum(),
        Value::String(_) => STRING_WEIGHT,
        _ => 1,
    }
}

/// Returns the weight of the plain values that are unchanged at their paths. A string counts as unchanged if it only
/// grows or shrinks at one end.
pub(super) fn unchanged_weight(old: &Value, new: &Value) -> usize {
    match (old, new) {
        (Value::Map(old), Value::Map(new)) => {
            old.iter().filter_map(|(key, old)| Some(unchanged_weight(old, new.get(key)?))).sum()
        }
        (Value::List(old), Value::List(new)) => {
            // An insertion or a removal shifts the later items, so also compare from the end.
            let forward = old.iter().zip(new).map(|(old, new)| unchanged_weight(old, new)).sum::<usize>();
            let equal = old.iter().rev().zip(new.iter().rev()).take_while(|(old, new)| old == new);
            forward.max(equal.map(|(old, _)| weight(old)).sum())
        }
        (Value::String(old), Value::String(new)) => {
            let (short, long) = if old.len() < new.len() { (old, new) } else { (new, old) };
            let is_part = long.starts_with(short.as_str()) || long.ends_with(short.as_str());
            if is_part && (!short.is_empty() || old.is_empty()) { STRING_WEIGHT } else { 0 }
        }
        _ => usize::from(old == new),
    }
}
