//! A sorted list of slot numbers, whose sort keys are stored elsewhere.
//!
//! A `BTreeSet` cannot compare through another table, so it would need a second copy of each key.

/// An insertion moves at most one chunk of this many slots, and a split moves the ids of the later chunks.
const MAX_CHUNK_LEN: usize = 256;

/// The caller defines the order. Each `is_before` must hold for a prefix of the list, and for no later slot.
#[derive(Default)]
pub(super) struct SortedSlots {
    /// The ids of the chunks that are not empty, in their order.
    order: Vec<u32>,
    /// The chunks by id.
    chunks: Vec<Vec<u32>>,
    /// The ids of the empty chunks.
    free: Vec<u32>,
    /// The id of each slot's chunk. It saves a removal the search, whose comparisons are mostly cache misses.
    chunk_ids: Vec<u32>,
}

impl SortedSlots {
    pub(super) fn insert(&mut self, slot: u32, is_before: impl Fn(u32) -> bool) {
        if self.chunk_ids.len() <= slot as usize {
            self.chunk_ids.resize(slot as usize + 1, 0);
        }
        let (rank, offset) = self.partition_point(is_before);
        let Some(&id) = self.order.get(rank) else { return self.add_chunk(0, vec![slot]) };
        self.chunk_ids[slot as usize] = id;
        let chunk = &mut self.chunks[id as usize];
        chunk.insert(offset, slot);
        if chunk.len() == MAX_CHUNK_LEN {
            let upper = chunk.split_off(MAX_CHUNK_LEN / 2);
            self.add_chunk(rank + 1, upper);
        }
    }

    pub(super) fn remove(&mut self, slot: u32) {
        let id = self.chunk_ids[slot as usize];
        let chunk = &mut self.chunks[id as usize];
        chunk.remove(chunk.iter().position(|other| *other == slot).expect("a slot is in its chunk"));
        if chunk.len() <= chunk.capacity() / 4 {
            chunk.shrink_to(2 * chunk.len());
        }
        if chunk.is_empty() {
            self.order.retain(|other| *other != id);
            self.free.push(id);
        }
        if self.order.is_empty() {
            *self = Self::default();
        }
    }

    pub(super) fn first(&self) -> Option<u32> {
        self.order.first().map(|id| self.chunk(id)[0])
    }

    /// Returns the slots for which `is_before` does not hold, ascending, in slices.
    pub(super) fn after(&self, is_before: impl Fn(u32) -> bool) -> impl Iterator<Item = &[u32]> {
        let (rank, offset) = self.partition_point(is_before);
        let first = self.order.get(rank).map(|id| &self.chunk(id)[offset..]);
        first.into_iter().chain(self.order.iter().skip(rank + 1).map(|id| self.chunk(id)))
    }

    /// Returns the slots for which `is_before` holds, descending.
    pub(super) fn before(&self, is_before: impl Fn(u32) -> bool) -> impl Iterator<Item = u32> {
        let (rank, offset) = self.partition_point(is_before);
        let last = self.order.get(rank).map_or(&[][..], |id| &self.chunk(id)[..offset]);
        self.order[..rank].iter().flat_map(|id| self.chunk(id)).chain(last).rev().copied()
    }

    fn add_chunk(&mut self, rank: usize, slots: Vec<u32>) {
        let id = self.free.pop().unwrap_or_else(|| {
            self.chunks.push(Vec::new());
            self.chunks.len() as u32 - 1
        });
        for slot in &slots {
            self.chunk_ids[*slot as usize] = id;
        }
        self.chunks[id as usize] = slots;
        self.order.insert(rank, id);
    }

    fn chunk(&self, id: &u32) -> &[u32] {
        &self.chunks[*id as usize]
    }

    /// Returns the rank of the chunk and the offset of the first slot for which `is_before` does not hold. Without such a
    /// slot, it returns the end of the last chunk.
    fn partition_point(&self, is_before: impl Fn(u32) -> bool) -> (usize, usize) {
        let Some((_, others)) = self.order.split_last() else { return (0, 0) };
        let rank = others.partition_point(|id| self.chunk(id).last().is_some_and(|slot| is_before(*slot)));
        (rank, self.chunk(&self.order[rank]).partition_point(|slot| is_before(*slot)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_list_equals_a_tree_while_it_grows_and_shrinks() {
        // Neighbouring slots are far apart in the order.
        let key = |slot: u32| slot * 7_919 % 3_001;
        let (mut list, mut tree) = (SortedSlots::default(), BTreeSet::new());
        for removed in [0..0, 500..2_500, 0..900, 0..3_001, 7..8] {
            for slot in (0..3_001).filter(|slot| tree.insert((key(*slot), *slot))) {
                list.insert(slot, |other| key(other) < key(slot));
            }
            for (_, slot) in tree.clone().into_iter().filter(|(key, _)| removed.contains(key)) {
                list.remove(slot);
                tree.remove(&(key(slot), slot));
            }
            assert_eq!(list.first(), tree.first().map(|(_, slot)| *slot));
            for bound in [0, 1, 700, 2_700, 3_001] {
                let is_before = |slot| key(slot) < bound;
                assert!(list.after(is_before).flatten().eq(tree.range((bound, 0)..).map(|(_, slot)| slot)));
                assert!(list.before(is_before).eq(tree.range(..(bound, 0)).rev().map(|(_, slot)| *slot)));
            }
        }
    }
}
