//! A sorted list of slot numbers, whose sort keys are stored elsewhere.
//!
//! A `BTreeSet` cannot compare through another table, so it would need a second copy of each key.

/// An insertion moves at most one chunk of this many slots, and a split moves the headers of the later chunks.
const MAX_CHUNK_LEN: usize = 256;

/// The caller defines the order. Each `is_before` must hold for a prefix of the list, and for no later slot.
#[derive(Default)]
pub(super) struct SortedSlots {
    /// No chunk is empty.
    chunks: Vec<Vec<u32>>,
}

impl SortedSlots {
    pub(super) fn insert(&mut self, slot: u32, is_before: impl Fn(u32) -> bool) {
        let (index, offset) = self.partition_point(is_before);
        let Some(chunk) = self.chunks.get_mut(index) else { return self.chunks.push(vec![slot]) };
        chunk.insert(offset, slot);
        if chunk.len() == MAX_CHUNK_LEN {
            let upper = chunk.split_off(MAX_CHUNK_LEN / 2);
            self.chunks.insert(index + 1, upper);
        }
    }

    pub(super) fn remove(&mut self, slot: u32, is_before: impl Fn(u32) -> bool) {
        let (index, offset) = self.partition_point(is_before);
        let chunk = self.chunks.get_mut(index).filter(|chunk| chunk.get(offset) == Some(&slot));
        let chunk = chunk.expect("the keys and sort keys of an index have a total order");
        chunk.remove(offset);
        if chunk.is_empty() {
            self.chunks.remove(index);
        } else if chunk.len() < chunk.capacity() / 4 {
            chunk.shrink_to(2 * chunk.len());
        }
    }

    pub(super) fn first(&self) -> Option<u32> {
        self.chunks.first().map(|chunk| chunk[0])
    }

    /// Returns the slots for which `is_before` does not hold, ascending, in slices.
    pub(super) fn after(&self, is_before: impl Fn(u32) -> bool) -> impl Iterator<Item = &[u32]> {
        let (index, offset) = self.partition_point(is_before);
        let first = self.chunks.get(index).map(|chunk| &chunk[offset..]);
        first.into_iter().chain(self.chunks.iter().skip(index + 1).map(Vec::as_slice))
    }

    /// Returns the slots for which `is_before` holds, descending.
    pub(super) fn before(&self, is_before: impl Fn(u32) -> bool) -> impl Iterator<Item = u32> {
        let (index, offset) = self.partition_point(is_before);
        let last = self.chunks.get(index).map_or(&[][..], |chunk| &chunk[..offset]);
        self.chunks[..index].iter().flatten().chain(last).rev().copied()
    }

    /// Returns the chunk and the offset of the first slot for which `is_before` does not hold. Without such a slot, it
    /// returns the end of the last chunk.
    fn partition_point(&self, is_before: impl Fn(u32) -> bool) -> (usize, usize) {
        let Some((_, others)) = self.chunks.split_last() else { return (0, 0) };
        let index = others.partition_point(|chunk| is_before(chunk[chunk.len() - 1]));
        (index, self.chunks[index].partition_point(|slot| is_before(*slot)))
    }
}
