//! Edits of a list.

mod iter;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
#[cfg(not(crdt_client_only))]
use core::cell::OnceCell;
use core::cell::RefCell;
use core::fmt;

use self::iter::Departure;
use super::List;
use super::entry::{ItemRef, Kind, ListEntry, Position};
use super::items::Item;
use crate::clock::Stamp;
use crate::dot::{Dot, ReplicaId};
use crate::growth::push_from_one;
use crate::sequence::{Draft, EMPTY, Element, Inserted, LocalPosition, Part, Restored, Sequence};
use crate::view::{Crdt, Frozen, LocalDot, Reset, Tx};

/// The first this many new positions of an edit are found by a linear scan, so that a small edit needs no map.
const LINEAR_SCAN_LIMIT: usize = 8;

/// The changes of a [`List`] in the current edit.
pub struct ListScratch<V: Crdt> {
    pending: RefCell<PendingOrder>,
    /// The changes inside the items, by their ids.
    values: Frozen<Dot, V::Scratch>,
    /// The ids of the leftovers in the base, so that a loop of `clear` scans it only once.
    #[cfg(not(crdt_client_only))]
    leftovers: OnceCell<Vec<Dot>>,
}

/// The insertions, moves and removals of the current edit.
#[derive(Default)]
struct PendingOrder {
    draft: Draft,
    /// The new positions, in the order of their creation.
    new: Vec<NewPosition>,
    /// The index in `new` of each item's latest position, unless that is below [`LINEAR_SCAN_LIMIT`].
    last: BTreeMap<Dot, usize>,
    /// The timestamp of all named items that the edit adds. They share it, so that one of two equal concurrent edits
    /// decides the whole order.
    #[cfg(feature = "derive")]
    stamp: Option<Stamp>,
    /// The replica that makes the edit.
    writer: Option<ReplicaId>,
    /// The moves since the first iterator began, or `None` before that.
    departures: Option<Vec<Departure>>,
}

/// An insertion or a move of the current edit.
struct NewPosition {
    item: Dot,
    /// The timestamp of a move, or `None` for an insertion.
    stamp: Option<Stamp>,
    is_cancelled: bool,
    /// Whether the item has been neither moved nor removed since.
    is_last: bool,
}

impl<V: Crdt> Default for ListScratch<V> {
    fn default() -> Self {
        Self {
            pending: RefCell::default(),
            values: Frozen::default(),
            #[cfg(not(crdt_client_only))]
            leftovers: OnceCell::new(),
        }
    }
}

impl<V: Crdt> ListScratch<V> {
    pub(super) fn drain(&mut self, in_runs: bool, mut out: impl FnMut(u64, ListEntry<V::Entry>)) {
        let PendingOrder { draft, new, writer: me, .. } = self.pending.get_mut();
        let reference = |item: Dot| me.map_or(ItemRef::absolute(item), |me| ItemRef::new(item, me));
        draft.drain_all(|seq, path, is_back, number| {
            let NewPosition { item, stamp, is_cancelled: false, .. } = new[number] else { return };
            let to = Position { path, is_back };
            out(
                seq,
                ListEntry(match stamp {
                    None => Kind::Insertion(to),
                    Some(stamp) => Kind::Move { item: reference(item), stamp, to },
                }),
            );
        });
        self.values.drain(|item, scratch| {
            V::drain_as(scratch, in_runs, |seq, entry| {
                // The entry of a converted string has another writer, so it must name the item's replica.
                let item = if seq > Dot::MAX_SEQ { ItemRef::absolute(item) } else { reference(item) };
                out(seq, ListEntry(Kind::Content { item, entry }));
            });
        });
    }

    pub(super) fn each_value(&self, each: impl FnMut(&Dot, &V::Scratch)) {
        self.values.for_each(each);
    }
}

impl<V: Crdt> fmt::Debug for ListScratch<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ListScratch").finish_non_exhaustive()
    }
}

/// Changes a [`List`] within one update. It reads the list with the changes so far.
pub struct ListEditor<'a, V: Crdt> {
    base: Option<&'a List<V>>,
    scratch: &'a ListScratch<V>,
    tx: &'a Tx<'a>,
}

impl<'a, V: Crdt> ListEditor<'a, V> {
    pub(super) fn new(base: Option<&'a List<V>>, scratch: &'a ListScratch<V>, tx: &'a Tx<'a>) -> Self {
        Self { base, scratch, tx }
    }

    /// Inserts an item before the one at this index, and returns its editor.
    ///
    /// The item is in the list even if nothing is written to it.
    ///
    /// # Panics
    /// If the index exceeds the length.
    #[track_caller]
    pub fn insert(&self, at: usize) -> V::Editor<'a> {
        self.check_index(at, 1);
        let item = self.with_pending(|pending| {
            let seq = pending.draft.insert(self.sequence(), self.tx, (at, 1), &[]).seq;
            let item = Dot::new(self.tx.replica(), seq);
            pending.add(item, None);
            item
        });
        self.item(item)
    }

    /// Adds a [named](Dot::name) item that is not in the list. The caller must write content into it.
    #[cfg(feature = "derive")]
    pub(crate) fn insert_named(&self, at: usize, item: Dot) -> V::Editor<'a> {
        self.with_pending(|pending| {
            let stamp = *pending.stamp.get_or_insert_with(|| self.tx.stamp(None));
            self.supersede_moves(pending, item);
            pending.draft.insert(self.sequence(), self.tx, (at, 1), &[]);
            pending.add(item, Some(stamp));
        });
        self.item(item)
    }

    /// Returns whether the item at an index has no insertion entry, and so disappears when its content is removed.
    #[cfg(feature = "derive")]
    pub(crate) fn needs_content(&self, at: usize) -> bool {
        self.id(at).is_some_and(|item| item.is_name() || self.is_restored(item))
    }

    /// Returns whether a move replaces the removed insertion of an item, as after an undo that kept its id.
    pub(super) fn is_restored(&self, item: Dot) -> bool {
        V::KEEPS_CONTENT
            && !item.is_name()
            && self.stored(item).is_some_and(|(_, item)| item.inserted.is_none() && !item.moves.is_empty())
    }

    /// Appends an item, and returns its editor. It takes no value: write `list.push().set(value)`.
    pub fn push(&self) -> V::Editor<'a> {
        self.insert(self.len())
    }

    /// Returns the editor of the item at this index.
    ///
    /// # Panics
    /// If the index is not below the length.
    #[must_use]
    #[track_caller]
    pub fn entry(&self, at: usize) -> V::Editor<'a> {
        self.check_index(at, 0);
        self.item(self.with_pending(|pending| self.item_at(pending, at)))
    }

    /// Returns the editor of the item at this index, if the index is below the length.
    #[must_use]
    #[doc(alias = "get_mut")]
    pub fn get(&self, at: usize) -> Option<V::Editor<'a>> {
        self.id(at).map(|item| self.item(item))
    }

    /// Iterates over the editors of the items, with the changes so far. You can edit the list during the loop.
    ///
    /// ```
    /// use crdt_core::{Doc, EwFlag, List, Replica};
    ///
    /// let (mut me, mut tasks) = (Replica::random(), Doc::<List<EwFlag>>::default());
    /// let _ = tasks.update(&mut me, |tasks| {
    ///     tasks.push();
    ///     tasks.push();
    ///     tasks.iter().for_each(|done| done.enable());
    /// });
    /// assert!(tasks.len() == 2 && tasks.iter().all(EwFlag::is_enabled));
    /// ```
    #[doc(alias("iter_mut"))]
    pub fn iter(&self) -> impl Iterator<Item = V::Editor<'a>> + '_ {
        self.ids().map(|item| self.item(item))
    }

    /// Moves an item: it has the index `to` afterwards.
    ///
    /// # Panics
    /// If an index is not below the length.
    #[track_caller]
    #[doc(alias("sort", "sort_by", "sort_by_key", "swap", "reverse"))]
    pub fn move_to(&self, from: usize, to: usize) {
        self.check_index(to, 0);
        self.check_index(from, 0);
        self.with_pending(|pending| {
            let item = self.item_at(pending, from);
            if from == to {
                return;
            }
            pending.record_departure(self.sequence(), item, from);
            pending.draft.remove(self.sequence(), from, from + 1, |_, _| ());
            self.write_move(pending, item, |draft| draft.insert(self.sequence(), self.tx, (to, 1), &[]));
        });
    }

    /// Removes an item, with all content that this replica has seen. Content that other replicas write concurrently
    /// stays, at the end of the list.
    ///
    /// # Panics
    /// If the index is not below the length.
    #[track_caller]
    #[doc(alias("pop", "drain", "take"))]
    pub fn remove(&self, at: usize)
    where
        V: Reset,
    {
        self.check_index(at, 0);
        self.remove_with(at, V::reset);
    }

    /// Implements [`Crdt::discard`]. The leftovers can stay, because no new item gets their ids.
    pub(super) fn discard(&self) {
        for at in (0..self.len()).rev() {
            self.remove_with(at, V::discard);
        }
    }

    /// Works like `remove`, with a function that resets the value.
    fn remove_with(&self, at: usize, reset: impl FnOnce(&V::Editor<'a>)) {
        let item = self.remove_position(at);
        let value = self.item(item);
        let may_have_writes = V::CAN_HIDE_WRITES || !V::reads_empty(&value);
        if may_have_writes || self.stored(item).is_some_and(|(_, item)| item.value.is_leftover()) {
            reset(&value);
        }
        if let Some((base, (slot, _))) = self.base.zip(self.stored(item)) {
            for dot in base.items.unknown.dots(slot) {
                self.tx.supersede(dot);
            }
        }
    }

    /// Removes the position entries of the item at an index, but keeps its content. Returns its id.
    pub(super) fn remove_position(&self, at: usize) -> Dot {
        let item = self.with_pending(|pending| {
            let item = self.item_at(pending, at);
            pending.draft.remove(self.sequence(), at, at + 1, |_, _| ());
            self.supersede_moves(pending, item);
            // If this edit inserted the item, cancel that insertion. Its dot is the item's id.
            if item.replica == self.tx.replica()
                && let Some(number) = pending.draft.number(item.seq)
            {
                pending.new[number].is_cancelled = true;
                self.tx.supersede(LocalDot::new(self.tx.me(), item.seq));
            }
            item
        });
        if let Some((_, Item { inserted: Some(pos), .. })) = self.stored(item) {
            self.tx.supersede(self.sequence().dot(*pos));
        }
        item
    }

    /// Temporarily takes an item out of the order. The caller must then call [`reattach`](Self::reattach).
    pub(super) fn detach(&self, item: Dot) {
        if let Some(at) = self.index_of(item) {
            self.with_pending(|pending| pending.draft.remove(self.sequence(), at, at + 1, |_, _| ()));
        }
    }

    /// Moves a [detached](Self::detach) item to its former position `target`. Returns the dot of the move.
    pub(super) fn reattach(&self, item: Dot, (target, old): (LocalPosition, &[LocalPosition])) -> Dot {
        let base = self.sequence();
        let tx = self.tx;
        let seq = self.with_pending(|pending| {
            self.write_move(pending, item, |draft| draft.reinsert(base, tx, (target, old), false))
        });
        Dot::new(self.tx.replica(), seq)
    }

    /// Inserts a new item at the former position `target`. Returns its id.
    pub(super) fn insert_at(&self, (target, old): (LocalPosition, &[LocalPosition])) -> Dot {
        self.with_pending(|pending| {
            let seq = pending.draft.reinsert(self.sequence(), self.tx, (target, old), true).seq;
            let item = Dot::new(self.tx.replica(), seq);
            pending.add(item, None);
            item
        })
    }

    /// Finds the positions of elements that may have been removed. Returns them merged with `others`, sorted.
    pub(super) fn locate(
        &self,
        elements: impl Iterator<Item = Element>,
        mut others: Vec<LocalPosition>,
    ) -> Vec<LocalPosition> {
        self.with_pending(|pending| {
            others.extend(pending.draft.locate(self.sequence(), elements));
            pending.draft.sort(self.sequence(), &mut others);
            others
        })
    }

    /// Returns, for each removed insertion, whether another undo has restored its item. Ignores the items that satisfy
    /// `is_known`.
    pub(super) fn already_restored(
        &self,
        removed: &[LocalPosition],
        is_known: &dyn Fn(Dot) -> bool,
    ) -> Vec<bool> {
        let items = self.base.into_iter().flat_map(|base| base.items.all.heads());
        let unseen = items.filter(|(_, id, _)| !is_known(**id));
        let present: Vec<LocalPosition> = unseen.filter_map(|(_, _, item)| item.inserted).collect();
        self.with_pending(|pending| {
            let nodes = pending.draft.nodes(self.sequence());
            let restored = Restored::new(nodes, &present, removed);
            removed.iter().map(|pos| restored.contains(nodes, *pos)).collect()
        })
    }

    /// Returns the insertion positions of the items that have since moved, and of those that this edit has inserted.
    pub(super) fn insertions(&self) -> Vec<LocalPosition> {
        let items = self.base.into_iter().flat_map(|base| base.items.all.heads());
        let moved = items.filter(|(_, _, item)| item.inserted != item.visible_at);
        let mut positions: Vec<LocalPosition> = moved.filter_map(|(_, _, item)| item.inserted).collect();
        self.with_pending(|pending| {
            let new =
                pending.new.iter().enumerate().filter(|(_, new)| new.stamp.is_none() && !new.is_cancelled);
            positions.extend(new.map(|(number, _)| pending.draft.position(number)));
        });
        positions
    }

    /// Removes the items for which `keep` returns false. `keep` gets the editor of each item.
    ///
    /// On a node, an update above `max_update_bytes` fails and removes nothing. For a large removal, find the
    /// ids in `read`, and remove them with `Node::update_each`.
    ///
    /// ```
    /// use crdt_core::{Doc, List, Replica, Text};
    ///
    /// let (mut me, mut list) = (Replica::random(), Doc::<List<Text>>::default());
    /// let _ = list.update(&mut me, |list| ["tea", "", "milk"].map(|name| list.push().push_str(name)));
    /// let _ = list.update(&mut me, |list| list.retain(|item| !item.is_empty()));
    /// assert_eq!(list[1].to_string(), "milk");
    /// ```
    pub fn retain(&self, mut keep: impl FnMut(V::Editor<'a>) -> bool)
    where
        V: Reset,
    {
        let mut at = 0;
        while at < self.len() {
            if keep(self.entry(at)) {
                at += 1;
            } else {
                self.remove(at);
            }
        }
    }

    /// Removes all items after the first `len`. Concurrent insertions stay, so a merged list can be longer.
    pub fn truncate(&self, len: usize)
    where
        V: Reset,
    {
        for at in (len..self.len()).rev() {
            self.remove(at);
        }
    }

    /// Removes every item, and [drops the leftovers](Self::drop_leftovers).
    ///
    /// On a node, an update above `max_update_bytes` fails and removes nothing. For a large removal, find the
    /// ids in `read`, and remove them with `Node::update_each`.
    pub fn clear(&self)
    where
        V: Reset,
    {
        for at in (0..self.len()).rev() {
            self.remove(at);
        }
        self.drop_leftovers();
    }

    /// Removes the [leftovers](List::leftovers) that this replica has seen. If deltas arrive out of order, they include
    /// the edits of records that have not arrived yet.
    pub fn drop_leftovers(&self)
    where
        V: Reset,
    {
        let leftovers = self.base.into_iter().flat_map(List::leftovers).map(|(item, _)| item);
        // A browser client has no loops in its edits, and its module is smaller without the list.
        #[cfg(not(crdt_client_only))]
        let leftovers = self.scratch.leftovers.get_or_init(|| leftovers.collect()).iter().copied();
        for item in leftovers {
            if self.index_of(item).is_none() {
                V::reset(&self.item(item));
                self.with_pending(|pending| self.supersede_moves(pending, item));
            }
        }
    }

    /// Returns the number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        let is_untouched = self.scratch.pending.borrow().draft.is_untouched(self.sequence(), self.tx);
        if is_untouched {
            self.sequence().order.len()
        } else {
            self.with_pending(|pending| pending.draft.len())
        }
    }

    /// Returns whether the list is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the [id](List::id) of the item at an index.
    #[must_use]
    pub fn id(&self, at: usize) -> Option<Dot> {
        if at >= self.len() {
            return None;
        }
        Some(self.with_pending(|pending| self.item_at(pending, at)))
    }

    /// Returns the index of the item with this id, if it is in the list.
    #[must_use]
    pub fn index_of(&self, item: Dot) -> Option<usize> {
        self.with_pending(|pending| {
            let pos = match pending.last_of(item) {
                Some(number) => pending.draft.position(number),
                None => self.stored(item)?.1.visible_at?,
            };
            let (index, exists) = pending.draft.search(self.sequence(), pos);
            exists.then_some(index)
        })
    }

    /// Returns the first index that satisfies `matches`. It skips each item that the edit has not opened, and whose
    /// stored value fails `prefilter`.
    #[cfg(feature = "derive")]
    pub(crate) fn position(
        &self,
        prefilter: &dyn Fn(&V) -> bool,
        matches: &dyn Fn(usize) -> bool,
    ) -> Option<usize> {
        let is_open = |id: Dot| self.scratch.values.get(&id).is_some();
        let len = self.len();
        if let Some(base) =
            self.base.filter(|base| base.len() == len && self.scratch.pending.borrow().new.is_empty())
        {
            return base
                .pairs()
                .enumerate()
                .position(|(at, (id, value))| (prefilter(value) || is_open(id)) && matches(at));
        }
        let is_candidate = |id| is_open(id) || self.stored(id).is_none_or(|(_, item)| prefilter(&item.value));
        (0..len).find(|at| self.id(*at).is_some_and(is_candidate) && matches(*at))
    }

    /// Returns the stored value of an item, unless the edit has opened it.
    #[cfg(feature = "derive")]
    pub(crate) fn unopened(&self, at: usize) -> Option<&'a V> {
        let id = self.id(at).filter(|id| self.scratch.values.get(id).is_none())?;
        self.stored(id).map(|(_, item)| &item.value)
    }

    pub(super) fn replica(&self) -> ReplicaId {
        self.tx.replica()
    }

    /// Returns the editor of an item's content.
    pub(super) fn item(&self, item: Dot) -> V::Editor<'a> {
        self.scratch.pending.borrow_mut().writer = Some(self.tx.replica());
        let value = self.stored(item).map(|(_, item)| &item.value);
        V::edit(value, self.scratch.values.get_or_default(&item), self.tx)
    }

    pub(super) fn sequence(&self) -> &'a Sequence {
        self.base.map_or(&EMPTY, |base| &base.items.sequence)
    }

    /// Returns the slot and the state of an item from before the edit.
    pub(super) fn stored(&self, item: Dot) -> Option<(u32, &'a Item<V>)> {
        self.base?.items.all.find(&item)
    }

    /// Moves a detached item to the position that `insert` creates. Returns the sequence number of the move.
    fn write_move(
        &self,
        pending: &mut PendingOrder,
        item: Dot,
        insert: impl FnOnce(&mut Draft) -> Inserted,
    ) -> u64 {
        // The new timestamp must exceed those of all known moves, so that this move wins.
        let stored = self.stored(item).and_then(|(_, item)| item.moves.keys().next_back());
        let pending_stamp = pending.last_of(item).and_then(|number| pending.new[number].stamp);
        let stamp = self.tx.stamp(stored.map(|(stamp, _)| *stamp).max(pending_stamp));
        self.supersede_moves(pending, item);
        let seq = insert(&mut pending.draft).seq;
        pending.add(item, Some(stamp));
        seq
    }

    /// Removes the observed moves of an item. Its insertion stays, because that entry keeps the item in the list.
    fn supersede_moves(&self, pending: &mut PendingOrder, item: Dot) {
        if let Some((_, item)) = self.stored(item) {
            for pos in item.moves.values() {
                self.tx.supersede(self.sequence().dot(*pos));
            }
        }
        let Some(number) = pending.last_of(item) else { return };
        pending.last.remove(&item);
        pending.new[number].is_last = false;
        if pending.new[number].stamp.is_some() {
            pending.new[number].is_cancelled = true;
            let seq = pending.draft.position(number).key.unsigned_abs();
            self.tx.supersede(LocalDot::new(self.tx.me(), seq));
        }
    }

    /// Panics unless an index is below the length plus `extra`. Call it outside closures, because `track_caller` does
    /// not pass through them.
    #[track_caller]
    fn check_index(&self, at: usize, extra: usize) {
        let len = self.len();
        assert!(at < len + extra, "index {at} is out of range for a list of {len} items");
    }

    fn item_at(&self, pending: &PendingOrder, at: usize) -> Dot {
        match (pending.draft.parts(at, at + 1).next(), self.base) {
            (Some(Part::New { number, .. }), _) => pending.new[number].item,
            (Some(Part::Base { from, .. }), Some(base)) => base.id(from).expect("the document has this item"),
            _ => unreachable!("an index below the length has an item"),
        }
    }

    /// Opens the draft if necessary, and calls `change` with the pending order.
    fn with_pending<R>(&self, change: impl FnOnce(&mut PendingOrder) -> R) -> R {
        let mut pending = self.scratch.pending.borrow_mut();
        if !pending.draft.is_open() {
            pending.writer = Some(self.tx.replica());
            pending.draft.open(self.sequence(), self.tx, |pos| {
                self.base.is_some_and(|base| self.is_observed(base.items.slot_at(pos)))
            });
        }
        change(&mut pending)
    }

    /// Returns whether an item is visible to the edit: the edit has observed its insertion or, if it has none, some of
    /// its content.
    fn is_observed(&self, slot: u32) -> bool {
        let Some(base) = self.base else { return false };
        if self.tx.sees_all() {
            return true;
        }
        let item = base.items.all.get(slot).1;
        match item.inserted {
            Some(pos) => !self.tx.is_superseded(self.sequence().dot(pos)),
            None => !V::reads_empty(&V::edit(Some(&item.value), &V::Scratch::default(), self.tx)),
        }
    }
}

impl PendingOrder {
    fn add(&mut self, item: Dot, stamp: Option<Stamp>) {
        if self.new.len() >= LINEAR_SCAN_LIMIT {
            self.last.insert(item, self.new.len());
        }
        push_from_one(&mut self.new, NewPosition { item, stamp, is_cancelled: false, is_last: true });
    }

    /// Returns the index in `new` of an item's latest position.
    fn last_of(&self, item: Dot) -> Option<usize> {
        if let Some(number) = self.last.get(&item) {
            return Some(*number);
        }
        self.new.iter().take(LINEAR_SCAN_LIMIT).rposition(|new| new.is_last && new.item == item)
    }
}

impl<'a, V: Crdt> fmt::Debug for ListEditor<'a, V>
where
    V::Editor<'a>: fmt::Debug,
{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries((0..self.len()).map(|at| self.entry(at))).finish()
    }
}
