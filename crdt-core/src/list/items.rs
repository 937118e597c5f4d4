//! The items of a list, and their visible positions.

use foldhash::fast::RandomState;
use hashbrown::HashMap;

use super::moves::Moves;
use crate::clock::Stamp;
use crate::dot::Dot;
use crate::sequence::{LocalPosition, Sequence};
use crate::view::{Crdt, Keyed, UnknownFields};

/// An item, or the remaining content of a removed one.
#[derive(Clone, Default)]
pub(super) struct Item<V> {
    pub(super) value: V,
    /// The position of its insertion. `None` if it was removed, even if other replicas still write to it.
    pub(super) inserted: Option<LocalPosition>,
    /// The positions of concurrent moves. The last one wins.
    pub(super) moves: Moves,
    /// Its visible position, if it is visible.
    pub(super) visible_at: Option<LocalPosition>,
    /// Whether the item is placed after all others, because one replica wrote to it while another one removed its
    /// position.
    pub(super) is_at_end: bool,
}

impl<V: Crdt> Item<V> {
    pub(super) fn is_leftover(&self) -> bool {
        self.visible_at.is_none() && self.value.is_leftover()
    }
}

#[derive(Clone)]
pub(super) struct Items<V> {
    pub(super) all: Keyed<Dot, Item<V>>,
    /// Entries of unknown fields, by the slot of their item.
    pub(super) unknown: UnknownFields,
    /// The item slot and the timestamp of each live move, by its dot.
    pub(super) moves: HashMap<Dot, (u32, Stamp), RandomState>,
    /// The positions of the visible items, in order.
    pub(super) sequence: Sequence,
    /// The number of items that have [gained](Crdt::GAINS_RIGHTS) escrow rights.
    pub(super) with_rights: u32,
}

impl<V> Default for Items<V> {
    fn default() -> Self {
        Self {
            all: Keyed::default(),
            unknown: UnknownFields::default(),
            moves: HashMap::default(),
            sequence: Sequence::EMPTY,
            with_rights: 0,
        }
    }
}

impl<V> Items<V> {
    /// Returns the slot of the item at a position.
    pub(super) fn slot_at(&self, pos: LocalPosition) -> u32 {
        let dot = self.sequence.global_dot(pos);
        // Forged content can name the dot of a move as its item. Such an item has another position than the move.
        if let Some(&(slot, _)) = self.moves.get(&dot)
            && self.all.get(slot).1.visible_at == Some(pos)
        {
            return slot;
        }
        self.all.head(&dot).expect("a place belongs to an item")
    }

    /// Returns the slots of the items in their order.
    pub(super) fn slots(&self) -> impl Iterator<Item = u32> + '_ {
        let pieces = self.sequence.order.pieces();
        let positions = pieces.flat_map(|piece| (0..piece.len).map(move |offset| piece.at(offset)));
        positions.map(|pos| self.slot_at(pos))
    }

    /// Returns the slot of the item at an index.
    pub(super) fn slot(&self, at: usize) -> Option<u32> {
        if at >= self.sequence.order.len() {
            return None;
        }
        Some(self.slot_at(self.sequence.order.at(at)))
    }

    pub(super) fn index_of(&self, item: Dot) -> Option<usize> {
        Some(self.sequence.index_of(self.all.find(&item)?.1.visible_at?))
    }
}

impl<V: Crdt> Items<V> {
    /// Updates the visible position of an item after one of its entries was added or removed. Removes the
    /// item with its last entry.
    pub(super) fn refresh(&mut self, slot: u32) {
        let (&id, item) = self.all.get(slot);
        let has_content = !item.value.is_empty() || self.unknown.makes_visible(slot, V::HAS_REQUIRED, None);
        let target = item.moves.values().next_back().copied().or(item.inserted);
        let is_unused = target.is_none() && item.value.is_bottom() && !self.unknown.has_entries(slot);
        // A move alone does not keep a removed item visible.
        let is_visible = item.inserted.is_some() || has_content;
        let is_at_end = is_visible && target.is_none();
        let target = if is_visible { target } else { None };
        if is_at_end != item.is_at_end || (!is_at_end && target != item.visible_at) {
            if let Some(pos) = item.visible_at {
                self.sequence.remove(pos);
            }
            let visible_at = if is_at_end { Some(self.sequence.insert_at_end(id)) } else { target };
            if let Some(pos) = target {
                self.sequence.insert(pos, &[]);
            }
            let item = self.all.payload_mut(slot);
            item.visible_at = visible_at;
            item.is_at_end = is_at_end;
        }
        if is_unused {
            self.all.take(slot);
        }
    }
}
