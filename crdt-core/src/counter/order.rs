//! A sorted index that stores no keys.

use alloc::vec::Vec;

use crate::growth::push_tight;

/// The length at which a leaf splits, which bounds the slots that an insertion or a removal moves. Unit tests use a
/// small value, to get many leaves from few records.
const LEAF_CAPACITY: usize = if cfg!(test) { 4 } else { 512 };

/// Slots (indices into the caller's list) in the order of their items, as a tree of two levels.
///
/// A `BTreeMap` would need a copy of each key, and leaves half of its memory unused. No leaf is empty.
#[derive(Clone, Debug, Default)]
pub(super) struct SortedIndex(Vec<Vec<u32>>);

/// A position between two slots: a leaf, and an offset in it. Only the very first position has the offset 0.
pub(super) type Gap = (usize, usize);

impl SortedIndex {
    #[inline]
    pub(super) fn insert(&mut self, (leaf, offset): Gap, slot: u32) {
        if self.0.is_empty() {
            push_tight(&mut self.0, Vec::new());
        }
        let slots = &mut self.0[leaf];
        reserve_one(slots);
        slots.insert(offset, slot);
        if slots.len() == LEAF_CAPACITY {
            let upper = slots.split_off(LEAF_CAPACITY / 2);
            slots.shrink_to_fit();
            self.0.insert(leaf + 1, upper);
        }
    }

    pub(super) fn remove_before(&mut self, (leaf, offset): Gap) {
        let slots = &mut self.0[leaf];
        slots.remove(offset - 1);
        if slots.is_empty() {
            self.0.remove(leaf);
            self.0.shrink_to(2 * self.0.len());
        } else if slots.len() < slots.capacity() / 2 {
            slots.shrink_to_fit();
        }
    }

    pub(super) fn replace_before(&mut self, (leaf, offset): Gap, slot: u32) {
        self.0[leaf][offset - 1] = slot;
    }

    /// Returns the gap after the slots for which `is_before` holds. Those slots must come first.
    #[inline]
    pub(super) fn seek(&self, is_before: impl Fn(u32) -> bool) -> Gap {
        let Some(last) = self.0.last() else { return (0, 0) };
        // Fast path for decoders, which add records in ascending order.
        if is_before(last[last.len() - 1]) {
            return (self.0.len() - 1, last.len());
        }
        let leaf = self.0[1..].partition_point(|slots| is_before(slots[0]));
        (leaf, self.0[leaf].partition_point(|slot| is_before(*slot)))
    }

    pub(super) fn before(&self, (leaf, offset): Gap) -> Option<u32> {
        offset.checked_sub(1).map(|at| self.0[leaf][at])
    }

    pub(super) fn after(&self, (leaf, offset): Gap) -> impl Iterator<Item = u32> + '_ {
        self.0[leaf..].iter().flatten().skip(offset).copied()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let slots: usize = self.0.iter().map(Vec::capacity).sum();
        self.0.capacity() * size_of::<Vec<u32>>() + slots * size_of::<u32>()
    }
}

/// Reserves capacity for one more item. A long list grows by an eighth. A short one grows by less, because its
/// counter's fixed overhead is already spread over few records.
pub(super) fn reserve_one<T>(list: &mut Vec<T>) {
    if list.len() == list.capacity() {
        list.reserve_exact((list.len() / 8).max(4) - 2);
    }
}
