//! A hash table of slots.

use alloc::boxed::Box;
use core::hash::{BuildHasher, Hash};

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use hashbrown::hash_table::{Entry, VacantEntry};

use super::Markers;
use super::overflow_trees::OverflowTrees;

/// A hash index from keys to slots. The keys are stored elsewhere.
///
/// The table has a fixed capacity. To grow it, the caller builds a new table, because only the caller can rehash the
/// keys. Keys come from peers, so each table hashes them with its own random seed.
#[derive(Clone)]
pub(super) struct Table {
    /// Each cell holds a slot, plus a tag of hash bits in the unused high bits. With the tag, a probe almost never
    /// reads a wrong key, which would cost three cache misses.
    cells: HashTable<u32>,
    hasher: RandomState,
    /// The mask of the bits that a slot uses.
    slot_mask: u32,
    /// The search trees of long chains.
    pub(super) trees: Option<Box<OverflowTrees>>,
    /// The unreadable entries of the table's owner. They are rare, so a value without a table pays nothing for them.
    pub(super) markers: Option<Box<Markers>>,
}

/// A free position in the table.
pub(super) struct Vacancy<'a> {
    cell: VacantEntry<'a, u32>,
    tag: u32,
}

impl Table {
    /// Creates a table for `keys` keys in slots below `slot_bound`, with some spare capacity. Reuses the hasher of the
    /// `previous` table.
    pub(super) fn new(previous: Option<&Self>, keys: usize, slot_bound: u32) -> Self {
        let hasher = previous.map_or_else(RandomState::default, |before| before.hasher.clone());
        let cells = HashTable::with_capacity(keys + keys / 8 + 1);
        let slot_bound = slot_bound.max(u32::try_from(cells.capacity()).unwrap_or(slot_bound));
        Self { cells, hasher, slot_mask: slot_bound.next_power_of_two() - 1, trees: None, markers: None }
    }

    /// Returns whether the table cannot hold another key, or cannot represent all slots below `slot_bound`.
    pub(super) fn must_grow(&self, slot_bound: u32) -> bool {
        self.cells.len() == self.cells.capacity() || slot_bound - 1 > self.slot_mask
    }

    /// Returns the number of keys that the table can hold.
    pub(super) fn capacity(&self) -> usize {
        self.cells.capacity()
    }

    /// Returns the number of keys.
    pub(super) fn len(&self) -> usize {
        self.cells.len()
    }

    /// Returns the heap size in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        let trees = self.trees.as_ref();
        let trees = trees.map_or(0, |trees| size_of::<OverflowTrees>() + trees.heap_bytes());
        self.cells.allocation_size() + trees + self.markers.as_deref().map_or(0, Markers::heap_bytes)
    }

    pub(super) fn hash<Q: Hash + ?Sized>(&self, key: &Q) -> u64 {
        self.hasher.hash_one(key)
    }

    /// Returns the slot with this hash that satisfies `is_match`.
    #[inline]
    pub(super) fn find(&self, hash: u64, mut is_match: impl FnMut(u32) -> bool) -> Option<u32> {
        let tag = self.tag(hash);
        let slot_mask = self.slot_mask;
        let cell = self.cells.find(hash, |cell| has_tag(*cell, tag, slot_mask) && is_match(cell ^ tag))?;
        Some(cell ^ tag)
    }

    /// Returns the slot with this hash that satisfies `is_match`, or a vacant position. The table must have spare
    /// capacity.
    #[inline]
    pub(super) fn find_or_vacancy(
        &mut self,
        hash: u64,
        is_match: impl Fn(u32) -> bool,
    ) -> Result<u32, Vacancy<'_>> {
        let tag = self.tag(hash);
        let slot_mask = self.slot_mask;
        let is_cell = |cell: &u32| has_tag(*cell, tag, slot_mask) && is_match(cell ^ tag);
        match self.cells.entry(hash, is_cell, never_rehash) {
            Entry::Occupied(cell) => Ok(cell.get() ^ tag),
            Entry::Vacant(cell) => Err(Vacancy { cell, tag }),
        }
    }

    /// Inserts the slot of a missing key. The table must have spare capacity.
    #[inline]
    pub(super) fn insert(&mut self, hash: u64, slot: u32) {
        self.cells.insert_unique(hash, slot | self.tag(hash), never_rehash);
    }

    /// Removes a slot.
    pub(super) fn remove(&mut self, hash: u64, slot: u32) {
        let cell = slot | self.tag(hash);
        if let Ok(found) = self.cells.find_entry(hash, |&at| at == cell) {
            found.remove();
        }
    }

    /// Replaces a slot by another slot of the same key.
    pub(super) fn replace(&mut self, hash: u64, old: u32, new: u32) {
        let tag = self.tag(hash);
        if let Some(cell) = self.cells.find_mut(hash, |&at| at == old | tag) {
            *cell = new | tag;
        }
    }

    /// Returns the tag of a hash. It uses bits that the hash table does not use itself.
    #[inline]
    fn tag(&self, hash: u64) -> u32 {
        (hash >> 25) as u32 & !self.slot_mask
    }
}

/// Returns whether a cell has this tag. If so, the XOR cancels the tag and leaves only bits within `slot_mask`.
#[inline]
fn has_tag(cell: u32, tag: u32, slot_mask: u32) -> bool {
    cell ^ tag <= slot_mask
}

impl Vacancy<'_> {
    #[inline]
    pub(super) fn insert(self, slot: u32) {
        self.cell.insert(slot | self.tag);
    }
}

/// The rehash callback that `hashbrown` requires. It is never called, because the table never grows in place.
fn never_rehash(_: &u32) -> u64 {
    unreachable!("the table grows before a key is added")
}
