//! The live dots of one replica and their slots, stored in fixed-size blocks of sequence numbers.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::iter::from_fn;
use core::ops::RangeInclusive;

use super::stored_block::{BlockRef, StoredBlock};
use crate::clock::{BLOCK, Bits};

/// The callback of [`Blocks::reassign_slots`], for dots of the type `D`.
pub(super) type SlotMapper<'a, D, S> = dyn FnMut(D, u64, S, &mut dyn FnMut(u64, S)) + 'a;

/// Blocks by number. Empty blocks are removed.
///
/// Sequence numbers of writes ascend, so nearly all writes go to the last block. It is stored outside the
/// map, and most writes need no search.
#[derive(Clone, Debug)]
pub(super) struct Blocks<S> {
    /// All blocks except the last one.
    earlier: BTreeMap<u64, StoredBlock<S>>,
    /// The block with the largest number, or `None` while that block is in the map.
    last: Option<(u64, Block<S>)>,
}

/// The live dots of one block, with their slots packed in order.
///
/// Consecutive characters of a text usually have the same slot, so slots are run-length encoded.
#[derive(Clone, Debug)]
pub(super) struct Block<S> {
    /// The live dots.
    pub(super) bits: Bits,
    /// One slot per run. A run extends from a dot in `run_starts` up to the next one.
    slots: Vec<S>,
    /// The first dot of each run.
    run_starts: Bits,
    /// The dots without a slot, because this build cannot read their entries. Usually `None`.
    unreadable: Option<Box<Bits>>,
    /// The hash of the bits when it was last computed, and 0 before that.
    pub(super) hash: u128,
}

impl<S: Copy> Blocks<S> {
    pub(super) fn new() -> Self {
        Self { earlier: BTreeMap::new(), last: None }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.last.is_none() && self.earlier.is_empty()
    }

    pub(super) fn get(&self, number: u64) -> Option<BlockRef<'_, S>> {
        match &self.last {
            Some((last, block)) if *last == number => Some(BlockRef::Dense(block)),
            _ => self.earlier.get(&number).map(StoredBlock::as_ref),
        }
    }

    /// Returns a block for a change. `hash` computes the hash of its bits.
    pub(super) fn get_mut(&mut self, number: u64, hash: &dyn Fn(Bits) -> u128) -> Option<&mut Block<S>> {
        match &mut self.last {
            Some((last, block)) if *last == number => Some(block),
            _ => Some(self.earlier.get_mut(&number)?.unpack(hash)),
        }
    }

    /// Returns the block with this number. If it is missing, adds it to the earlier blocks.
    #[inline]
    pub(super) fn get_or_insert(&mut self, number: u64, hash: &dyn Fn(Bits) -> u128) -> &mut Block<S> {
        match &mut self.last {
            Some((last, block)) if *last == number => block,
            _ => {
                let empty = || StoredBlock::Dense(Box::new(Block::with_capacity(0)));
                self.earlier.entry(number).or_insert_with(empty).unpack(hash)
            }
        }
    }

    /// Computes the hash of a block, which then counts as unchanged. Returns 0 if there is no such block.
    pub(super) fn seal(&mut self, number: u64, hash: &dyn Fn(Bits) -> u128) -> u128 {
        let rehash = |block: &mut Block<S>| {
            block.hash = hash(block.bits);
            block.hash
        };
        match &mut self.last {
            Some((last, block)) if *last == number => rehash(block),
            _ => self.earlier.get_mut(&number).map_or(0, |stored| {
                let hash = rehash(stored.unpack(hash));
                stored.pack();
                hash
            }),
        }
    }

    /// Returns the number of the block outside the map.
    #[inline]
    pub(super) fn last(&self) -> Option<u64> {
        self.last.as_ref().map(|(number, _)| *number)
    }

    /// Returns whether every block has a smaller number.
    #[inline]
    pub(super) fn are_before(&self, number: u64) -> bool {
        let last = self.last().or_else(|| self.earlier.last_key_value().map(|(last, _)| *last));
        last.is_none_or(|last| last < number)
    }

    /// Adds an empty block. Its number must be larger than all others, and the last one must be [sealed](Self::seal).
    pub(super) fn push(&mut self, number: u64) {
        // The block after a full block usually fills up too.
        let is_last_full = self.last.as_ref().is_some_and(|(_, last)| last.slots.len() == BLOCK as usize);
        let capacity = if is_last_full { BLOCK as usize } else { 0 };
        let previous = self.last.replace((number, Block::with_capacity(capacity)));
        self.earlier.extend(previous.map(|(number, block)| (number, StoredBlock::new(block))));
    }

    pub(super) fn remove(&mut self, number: u64) {
        if self.last.as_ref().is_some_and(|(last, _)| *last == number) {
            self.last = None;
        } else {
            self.earlier.remove(&number);
        }
    }

    /// Replaces all slots. Calls `map_run` with the first dot, length and old slot of each run. `map_run` passes the
    /// new slots to its last argument, in order, each with its number of dots.
    pub(super) fn reassign_slots(
        &mut self,
        map_run: &mut SlotMapper<'_, u64, S>,
        is_same: impl Fn(S, S) -> bool,
    ) {
        for (number, stored) in &mut self.earlier {
            match stored {
                StoredBlock::Dense(block) => block.reassign_slots(number * BLOCK, map_run, &is_same),
                StoredBlock::Sparse(dots) => {
                    for (bit, slot) in dots {
                        map_run(number * BLOCK + u64::from(*bit), 1, *slot, &mut |_, new| *slot = new);
                    }
                }
            }
        }
        if let Some((number, block)) = &mut self.last {
            block.reassign_slots(*number * BLOCK, map_run, &is_same);
        }
    }

    /// Returns the heap memory in bytes. It assumes that the nodes of the tree are half full.
    pub(super) fn heap_bytes(&self) -> usize {
        let earlier: usize = self.earlier.values().map(StoredBlock::heap_bytes).sum();
        let last = self.last.as_ref().map_or(0, |(_, block)| block.heap_bytes());
        2 * self.earlier.len() * size_of::<(u64, StoredBlock<S>)>() + earlier + last
    }

    /// Returns the blocks in this range of numbers, ascending.
    #[inline]
    pub(super) fn range(
        blocks: Option<&Self>,
        numbers: RangeInclusive<u64>,
    ) -> impl DoubleEndedIterator<Item = (u64, BlockRef<'_, S>)> {
        let last = blocks.and_then(|blocks| blocks.last.as_ref()).filter(|(last, _)| numbers.contains(last));
        let last = last.map(|(number, block)| (*number, BlockRef::Dense(block)));
        let earlier = blocks.map(|blocks| &blocks.earlier).filter(|earlier| !earlier.is_empty());
        let earlier = earlier.map(|earlier| earlier.range(numbers)).unwrap_or_default();
        earlier.map(|(&number, block)| (number, block.as_ref())).chain(last)
    }
}

impl<S: Copy> Block<S> {
    pub(super) fn with_capacity(dots: usize) -> Self {
        let bits = Bits::default();
        let starts = Bits::default();
        Self { bits, slots: Vec::with_capacity(dots), run_starts: starts, unreadable: None, hash: 0 }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.slots.capacity() * size_of::<S>()
    }

    /// Works like [`Blocks::reassign_slots`]. The block begins at the sequence number `base`.
    fn reassign_slots(
        &mut self,
        base: u64,
        map_run: &mut SlotMapper<'_, u64, S>,
        is_same: impl Fn(S, S) -> bool,
    ) {
        let mut new = Self::with_capacity(0);
        for (mut bit, count, old) in self.runs(self.bits) {
            map_run(base + bit, count, old, &mut |count, slot| {
                new.add_run(bit, count, slot, &is_same);
                bit += count;
            });
        }
        new.slots.shrink_to_fit();
        self.slots = new.slots;
        self.run_starts = new.run_starts;
    }

    /// Adds a dot that is not in the block yet. `is_same` returns whether two slots are equal.
    #[inline]
    pub(super) fn add(&mut self, bit: u64, slot: S, is_same: impl Fn(S, S) -> bool) {
        if !self.bits.ends_before(bit) {
            self.add_within(bit, slot, &is_same);
        } else if !self.slots.last().is_some_and(|last| is_same(*last, slot)) {
            self.slots.push(slot);
            self.run_starts.set(bit);
        }
        self.bits.set(bit);
    }

    /// The slow path of `add`, for a dot that precedes an existing one.
    #[inline(never)]
    fn add_within(&mut self, bit: u64, slot: S, is_same: &dyn Fn(S, S) -> bool) {
        let index = self.run_starts.rank(bit);
        let before = index.checked_sub(1).map(|before| self.slots[before]);
        let next = self.readable().first_from(bit);
        let joins_before = before.is_some_and(|before| is_same(before, slot));
        if let Some(next) =
            next.filter(|next| self.run_starts.contains(*next) && is_same(slot, self.slots[index]))
        {
            // The dot becomes the start of the next run, and may join that run to the previous one.
            self.run_starts.clear(next);
            if joins_before {
                self.slots.remove(index);
            } else {
                self.run_starts.set(bit);
            }
            return;
        }
        if joins_before {
            return;
        }
        if let Some((next, before)) = next.zip(before)
            && !self.run_starts.contains(next)
        {
            // The dot splits a run.
            self.run_starts.set(next);
            self.slots.insert(index, before);
        }
        self.run_starts.set(bit);
        self.slots.insert(index, slot);
    }

    /// Adds a dot without a slot. The dot must not be in the block yet.
    pub(super) fn add_unreadable(&mut self, bit: u64) {
        self.bits.set(bit);
        self.unreadable.get_or_insert_default().set(bit);
    }

    /// Removes a dot without a slot. Returns `None` if there was none.
    pub(super) fn remove_unreadable(&mut self, bit: u64) -> Option<()> {
        let unread = self.unreadable.as_mut().filter(|unread| unread.contains(bit))?;
        unread.clear(bit);
        if unread.is_empty() {
            self.unreadable = None;
        }
        self.bits.clear(bit);
        Some(())
    }

    /// Returns the dots with a slot.
    fn readable(&self) -> Bits {
        self.unreadable.as_ref().map_or(self.bits, |unread| self.bits & !**unread)
    }

    /// Returns the index in `slots` for a readable dot.
    #[inline]
    fn slot_index(&self, bit: u64) -> usize {
        self.run_starts.rank(bit) + usize::from(self.run_starts.contains(bit)) - 1
    }

    /// Adds `count` dots from `bit` on. They must come after all others.
    #[cfg(feature = "codec")]
    pub(super) fn extend(
        &mut self,
        bit: u64,
        count: u64,
        slots: impl Iterator<Item = S>,
        is_same: impl Fn(S, S) -> bool,
    ) {
        self.bits.set_range(bit, bit + (count - 1));
        self.run_starts.set_range(bit, bit + (count - 1));
        self.slots.reserve(count as usize);
        for (bit, slot) in (bit..bit + count).zip(slots) {
            if self.slots.last().is_some_and(|last| is_same(*last, slot)) {
                self.run_starts.clear(bit);
            } else {
                self.slots.push(slot);
            }
        }
        if self.slots.len() < self.slots.capacity() / 2 {
            self.slots.shrink_to_fit();
        }
    }

    /// Adds `count` dots from `bit` on, with one slot. They must come after all others.
    pub(super) fn add_run(&mut self, bit: u64, count: u64, slot: S, is_same: impl Fn(S, S) -> bool) {
        self.add(bit, slot, is_same);
        self.bits.set_range(bit, bit + (count - 1));
    }

    pub(super) fn get(&self, bit: u64) -> Option<S> {
        let has_slot = self.bits.contains(bit) && !self.is_unreadable(bit);
        if has_slot { Some(self.slots[self.slot_index(bit)]) } else { None }
    }

    #[inline]
    fn is_unreadable(&self, bit: u64) -> bool {
        self.unreadable.as_ref().is_some_and(|unread| unread.contains(bit))
    }

    /// Returns the slots, if `dots` is the whole block and each dot has its own one.
    pub(super) fn all_slots(&self, dots: Bits) -> Option<&[S]> {
        (dots == self.bits && self.run_starts == dots).then_some(&self.slots)
    }

    /// Returns the readable dots among `dots` as ascending runs of `(first dot, length, slot)`.
    pub(super) fn runs(&self, dots: Bits) -> impl Iterator<Item = (u64, u64, S)> + '_ {
        let mut remaining = dots & self.readable();
        from_fn(move || {
            let first = remaining.first_from(0)?;
            let end = (!remaining | self.run_starts).first_from(first + 1).unwrap_or(BLOCK);
            remaining = remaining & !Bits::range(first, end - 1);
            Some((first, end - first, self.slots[self.slot_index(first)]))
        })
    }

    pub(super) fn remove(&mut self, bit: u64) -> Option<S> {
        if !self.bits.contains(bit) || self.is_unreadable(bit) {
            return None;
        }
        let index = self.slot_index(bit);
        let slot = self.slots[index];
        self.bits.clear(bit);
        if self.run_starts.contains(bit) {
            self.run_starts.clear(bit);
            match self.readable().first_from(bit) {
                // The run now starts at its next dot.
                Some(next) if !self.run_starts.contains(next) => self.run_starts.set(next),
                _ => self.remove_slot(index),
            }
        }
        Some(slot)
    }

    fn remove_slot(&mut self, index: usize) {
        self.slots.remove(index);
        if self.slots.len() < self.slots.capacity() / 4 * 3 {
            self.slots.shrink_to_fit();
        }
    }

    /// Removes the readable dots among `dots`.
    pub(super) fn remove_all(&mut self, dots: Bits) {
        let remaining = self.readable() & !dots;
        let mut starts = Bits::default();
        let mut old_starts = self.run_starts.iter().chain([BLOCK]).peekable();
        self.slots.retain(|_| {
            let run =
                old_starts.next().zip(old_starts.peek()).map(|(first, next)| Bits::range(first, next - 1));
            let Some(first) = run.and_then(|run| (remaining & run).first_from(0)) else { return false };
            starts.set(first);
            true
        });
        self.bits = self.bits & !(dots & self.readable());
        self.run_starts = starts;
        if self.slots.len() < self.slots.capacity() / 4 * 3 {
            self.slots.shrink_to_fit();
        }
    }
}
