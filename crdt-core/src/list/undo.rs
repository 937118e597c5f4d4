//! Undo for lists.
//!
//! The id of an inserted item is the dot of its insertion, and a removed dot never becomes live again. So an undo
//! restores a removed item as a move plus content under the old id, to which concurrent edits still apply. Such an item
//! disappears if its content does. So if ordinary edits can empty it, as with a text, it gets a new insertion and a new
//! id instead.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::entry::Kind;
use super::items::{Item, Items};
use super::{List, ListEditor, ListEntry};
use crate::dot::Dot;
use crate::sequence::{Element, LocalPosition};
use crate::sort;
use crate::view::{Change, Crdt, Presence, Standing};

/// The effect of a change on one item, in the order of [`Change::views`].
type ItemChange<'a, V> = [Option<&'a Item<V>>; 4];
/// The indices of the added and the removed entries in an [`ItemChange`].
const ADDED: usize = 0;
const REMOVED: usize = 1;

/// A planned move of an item back to a former position.
struct MoveBack {
    item: Dot,
    target: LocalPosition,
    /// The dots of the superseded moves that this one replaces.
    moves: Vec<Dot>,
    /// Whether the target is at the end of the list, where items without a position are.
    is_at_end: bool,
}

impl MoveBack {
    fn to(item: Dot, target: LocalPosition) -> Self {
        Self { item, target, moves: Vec::new(), is_at_end: false }
    }
}

impl<V: Crdt> ListEditor<'_, V> {
    /// Undoes insertions, removals and moves of items, and changes of their content.
    ///
    /// An item stays if other users have written to it. A move is not undone if other users have moved the item since.
    pub(super) fn undo(&self, change: &Change<'_, List<V>>) {
        let mut to_reinsert = Vec::new();
        let mut moves_back = Vec::new();
        for (item, part) in self.items_to_undo(change) {
            let content = change.with_views(part.map(value)).as_item_container();
            let was_removed = removed_insertion(part).is_some();
            if let Some(at) = self.index_of(item) {
                let is_restored = self.is_restored(item);
                let is_created = is_created(item.is_name() || is_restored, part, change);
                V::take_back(&self.item(item), &content.as_item(is_created, is_restored));
                let is_placed_by_change = is_created || (has_moves(part[ADDED]) && self.has_only_moves(item));
                if is_placed_by_change && V::reads_empty(&self.item(item)) {
                    self.remove_position(at);
                } else if !is_created {
                    moves_back.extend(self.plan_move_back(item, part, change));
                }
            } else if was_removed
                && self
                    .stored(item)
                    .is_none_or(|(_, stored)| stored.value.is_empty() && !stored.value.is_leftover())
            {
                if V::KEEPS_CONTENT && value(part[REMOVED]).is_some_and(|old| !old.is_empty()) {
                    V::take_back(&self.item(item), &content);
                }
                if V::KEEPS_CONTENT && !V::reads_empty(&self.item(item)) {
                    moves_back.extend(self.to_last_position(item, part, change));
                } else {
                    to_reinsert.push((item, part));
                }
            } else if was_removed || change.has_emptied() || is_position_removed(part) {
                // The item has no insertion. Its content makes it visible again, under the same id.
                V::take_back(&self.item(item), &content);
                if part[REMOVED].is_some() && !V::reads_empty(&self.item(item)) {
                    moves_back.extend(self.to_last_position(item, part, change));
                }
            } else {
                // The item stays removed, so only undo the additions.
                V::take_back(&self.item(item), &content.without_removed());
            }
        }
        if !to_reinsert.is_empty() {
            let old = self.restorable_positions(change, &[]);
            moves_back.extend(to_reinsert.into_iter().filter_map(|lost| self.reinsert(lost, change, &old)));
        }
        if !moves_back.is_empty() {
            self.move_back(moves_back, change);
        }
    }

    /// Returns whether the list has the item without its insertion.
    fn has_only_moves(&self, item: Dot) -> bool {
        self.stored(item).is_some_and(|(_, stored)| stored.inserted.is_none())
    }

    /// Returns the changes per item, except for removed items that another undo has restored under a new id.
    fn items_to_undo<'a>(
        &self,
        change: &Change<'a, List<V>>,
    ) -> impl Iterator<Item = (Dot, ItemChange<'a, V>)> {
        let parts = changes_by_item(change);
        let positions: Vec<LocalPosition> = parts
            .values()
            .filter_map(|part| Some(self.translate(removed_insertion(*part)?, &change.removed()?.items)))
            .collect();
        let restored = if positions.is_empty() {
            Vec::new()
        } else {
            self.already_restored(&positions, &|id| change.knows(id))
        };
        let mut restored = restored.into_iter();
        parts
            .into_iter()
            .filter(move |(_, part)| removed_insertion(*part).is_none() || restored.next() == Some(false))
    }

    fn move_back(&self, moves_back: Vec<MoveBack>, change: &Change<'_, List<V>>) {
        let old = self.restorable_positions(change, &moves_back);
        for back in &moves_back {
            self.detach(back.item);
        }
        for MoveBack { item, target, moves, .. } in moves_back {
            let new = self.reattach(item, (target, &old));
            let removed = change.removed().and_then(|list| list.items.all.find(&item));
            for old in moves {
                change.remap_dot(old, new);
                if V::KEEPS_CONTENT && removed.is_some_and(|(_, removed)| removed.inserted.is_some()) {
                    change.pass_insertion(old, item);
                }
            }
        }
    }

    /// Returns all positions to which this undo and later ones can restore items, sorted.
    fn restorable_positions(
        &self,
        change: &Change<'_, List<V>>,
        moves_back: &[MoveBack],
    ) -> Vec<LocalPosition> {
        let lists = [change.removed(), change.restorable()].into_iter().flatten();
        let removed = lists.flat_map(|list| {
            let items = list.items.all.heads().map(|(_, _, item)| item);
            let positions = items.flat_map(|item| item.inserted.iter().chain(item.moves.values()));
            positions.map(|pos| Element::new(list.items.sequence.nodes(), *pos))
        });
        let mut others = self.insertions();
        // The next key can be the position of another item at the end.
        let at_end = moves_back.iter().filter(|back| back.is_at_end);
        others.extend(at_end.map(|back| LocalPosition { key: back.target.key + 1, ..back.target }));
        self.locate(removed, others)
    }

    /// Reinserts a removed item at its original position, with a new id. If it had been moved, returns the move to
    /// repeat.
    fn reinsert(
        &self,
        (old, part): (Dot, ItemChange<'_, V>),
        change: &Change<'_, List<V>>,
        positions: &[LocalPosition],
    ) -> Option<MoveBack> {
        let target = self.translate(part[REMOVED]?.inserted?, &change.removed()?.items);
        let item = self.insert_at((target, positions));
        change.remap_dot(old, item);
        change.rename_item(old, item);
        V::take_back(&self.item(item), &change.with_views(part.map(value)));
        self.to_superseded_move(item, part, change)
    }

    /// Plans the move of a visible item to its former position, if the change moved or removed it and no replica has
    /// moved it since.
    fn plan_move_back(
        &self,
        item: Dot,
        part: ItemChange<'_, V>,
        change: &Change<'_, List<V>>,
    ) -> Option<MoveBack> {
        let (_, stored) = self.stored(item)?;
        let added_moves = || part[ADDED].into_iter().flat_map(|added| added.moves.keys());
        if removed_insertion(part).is_some() && !self.is_restored(item) {
            // Another replica has kept the item.
            return self.to_last_position(item, part, change);
        }
        let Some(last) = stored.moves.keys().next_back() else {
            let is_kept = added_moves().next().is_none() && stored.inserted.is_none();
            return if is_kept { self.to_superseded_move(item, part, change) } else { None };
        };
        if !added_moves().any(|(_, dot)| *dot == last.1) {
            return None;
        }
        // Without an insertion, use the concurrent move of the undo that restored the item.
        let first = stored.inserted.or(stored.moves.values().nth_back(1).copied());
        if let Some(back) = self.to_last_position(item, part, change) {
            return Some(back);
        }
        Some(first.map_or_else(|| self.to_end(item), |target| MoveBack::to(item, target)))
    }

    /// Plans the move of a removed item to its last position. Returns `None` if the item still has that position.
    fn to_last_position(
        &self,
        item: Dot,
        part: ItemChange<'_, V>,
        change: &Change<'_, List<V>>,
    ) -> Option<MoveBack> {
        if let Some(moved) = self.to_superseded_move(item, part, change) {
            return Some(moved);
        }
        if let Some(inserted) = part[REMOVED]?.inserted {
            return Some(MoveBack::to(item, self.translate(inserted, &change.removed()?.items)));
        }
        let stored = self.stored(item);
        let has_position =
            stored.is_some_and(|(_, stored)| stored.inserted.is_some() || !stored.moves.is_empty());
        if has_position { None } else { Some(self.to_end(item)) }
    }

    fn to_end(&self, item: Dot) -> MoveBack {
        let target = self.locate([Element::at_end(item)].into_iter(), Vec::new())[0];
        MoveBack { is_at_end: true, ..MoveBack::to(item, target) }
    }

    /// Plans the move of an item to the target of the last move that the change superseded.
    fn to_superseded_move(
        &self,
        item: Dot,
        part: ItemChange<'_, V>,
        change: &Change<'_, List<V>>,
    ) -> Option<MoveBack> {
        let moves = &part[REMOVED]?.moves;
        let target = self.translate(*moves.values().next_back()?, &change.removed()?.items);
        Some(MoveBack { moves: moves.keys().map(|(_, dot)| *dot).collect(), ..MoveBack::to(item, target) })
    }

    /// Translates a position of another list into the branch numbers of this one.
    fn translate(&self, pos: LocalPosition, items: &Items<V>) -> LocalPosition {
        self.locate([Element::new(items.sequence.nodes(), pos)].into_iter(), Vec::new())[0]
    }
}

/// Implements `Crdt::standing`. An item counts as the container of its entries.
pub(super) fn standing<V: Crdt>(list: Option<&List<V>>, entry: &ListEntry<V::Entry>, dot: Dot) -> Standing {
    let item = list.and_then(|list| list.items.all.find(&entry.item(dot))).map(|(_, item)| item);
    let presence = match item.filter(|item| item.visible_at.is_some()) {
        None => Presence::Absent,
        Some(item) if item.is_at_end => Presence::Revived,
        Some(_) => Presence::Present,
    };
    let inner = match &entry.0 {
        Kind::Insertion(_) => Standing::default(),
        Kind::Move { .. } => Standing::first(matches!(presence, Presence::Absent)),
        Kind::Content { entry, .. } => V::standing(value(item), entry, dot),
    };
    inner.inside(presence)
}

/// Returns whether the change brought an item into the list: by an insertion, or by a move and content.
fn is_created<V>(needs_move: bool, part: ItemChange<'_, V>, change: &Change<'_, List<V>>) -> bool {
    let Some((added, list)) = part[ADDED].zip(change.added()) else { return false };
    let had_no_position =
        needs_move && part[REMOVED].is_none_or(|old| old.moves.is_empty() && old.inserted.is_none());
    added.inserted.is_some()
        || added.moves.values().any(|pos| change.is_first(list.items.sequence.dot(*pos), had_no_position))
}

/// Returns whether the change removed an item that has no insertion, such as a [named](Dot::is_name) one, by removing
/// its move. This needs no [observed](crate::inspect::UndoStep::observe) step.
fn is_position_removed<V>([added, removed, ..]: ItemChange<'_, V>) -> bool {
    has_moves(removed) && !has_moves(added)
}

/// Returns the insertion that the change removed. If the change also added a move, the insertion was only [passed
/// on](Change::pass_insertion).
fn removed_insertion<V>([added, removed, ..]: ItemChange<'_, V>) -> Option<LocalPosition> {
    if has_moves(added) { None } else { removed?.inserted }
}

fn has_moves<V>(item: Option<&Item<V>>) -> bool {
    item.is_some_and(|item| !item.moves.is_empty())
}

fn value<V>(item: Option<&Item<V>>) -> Option<&V> {
    item.map(|item| &item.value)
}

/// Splits a change by item id.
fn changes_by_item<'a, V: Crdt>(change: &Change<'a, List<V>>) -> BTreeMap<Dot, ItemChange<'a, V>> {
    let lists = [change.added(), change.removed()].into_iter().flatten();
    let ids = lists.flat_map(|list| list.items.all.heads()).map(|(_, id, _)| *id);
    let part = |id: Dot| change.views().map(|list| Some(list?.items.all.find(&id)?.1));
    sort::collect_map(ids.map(|id| (id, part(id))))
}
