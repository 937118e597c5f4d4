//! The seen dots, the live dots, and the slot of each live dot in the view.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::iter::from_fn;
use core::ops::RangeInclusive;

use siphasher::sip128::SipHasher24;

use super::blocks::{Block, Blocks, SlotMapper};
use super::cache::IndexCache;
use super::digest::Digest;
use super::ended::EndedReplicas;
use super::stored_block::BlockRef;
use crate::clock::{BLOCK, Bits, CausalContext, Intervals};
use crate::dot::ReplicaId;
use crate::few::Few;
use crate::growth::push_tight;
use crate::view::LocalDot;

/// A document that never had more live entries than this is not repacked, because it would free little
/// memory.
const MIN_REPACK_PEAK: usize = 1_024;
/// A document of flat sets and maps is not repacked for its holes if it has more live entries, because its readers would wait
/// for milliseconds. Its pages, blocks and hash tables shrink by themselves.
const MAX_REPACK_LIVE: usize = 2_048;
/// The minimum number of idle replicas (those without entries) that triggers a repack.
pub(super) const MIN_IDLE_REPLICAS: usize = 64;
/// A replica with more runs of seen dots stays in the id table, because each re-entry would hash all of them.
pub(super) const MAX_IDLE_RUNS: usize = 8;
/// The id table length from which the caches are used. Idle replicas alone do not reach it in a small document.
const MIN_CACHED_REPLICAS: usize = 2 * MIN_IDLE_REPLICAS;

/// The causal state of a document. It has one replica index per replica, in the order of the id table.
#[derive(Clone, Debug)]
pub(super) struct Index<S> {
    replicas: Vec<ReplicaIndex<S>>,
    ended: EndedReplicas,
    /// `None` until the id table has had [`MIN_IDLE_REPLICAS`] replicas.
    cache: Option<Box<IndexCache>>,
    /// The number of live dots.
    live: usize,
    /// The largest number of live dots since the slots were last reassigned.
    peak: usize,
    /// The hash key of the fingerprint.
    key: [u8; 16],
}

/// The replica index: the seen and the live dots of one replica.
#[derive(Clone, Debug)]
pub(super) struct ReplicaIndex<S> {
    pub(super) id: ReplicaId,
    pub(super) context: Intervals,
    /// `None` without live dots.
    live: Option<Box<LiveBlocks<S>>>,
}

/// The live dots of one replica, and their hash.
#[derive(Clone, Debug)]
struct LiveBlocks<S> {
    id: ReplicaId,
    blocks: Blocks<S>,
    /// The earlier block that changed last, if any. Its hash is not in the sum.
    pending_block: Option<u64>,
    /// The sum of the block hashes, without the pending block and the last one. Writes change the last block,
    /// and removals usually change one earlier block after another. So few blocks are hashed more than once.
    hashed_sum: u128,
}

impl<S: Copy> Index<S> {
    pub(super) fn with_key(key: [u8; 16]) -> Self {
        Self { replicas: Vec::new(), ended: EndedReplicas::default(), cache: None, live: 0, peak: 0, key }
    }

    pub(super) fn live_len(&self) -> usize {
        self.live
    }

    pub(super) fn key(&self) -> [u8; 16] {
        self.key
    }

    pub(super) fn replicas(&self) -> &[ReplicaIndex<S>] {
        &self.replicas
    }

    pub(super) fn replica(&self, position: u32) -> Option<&ReplicaIndex<S>> {
        self.replicas.get(position as usize)
    }

    pub(super) fn ended(&self) -> &EndedReplicas {
        &self.ended
    }

    /// Adds the replica index for the next position in the id table.
    #[cold]
    pub(super) fn push_replica(&mut self, id: ReplicaId) {
        self.mark_changed(self.replicas.len() as u32);
        push_tight(&mut self.replicas, ReplicaIndex::idle(id, self.ended.take(id, &self.key)));
        if self.replicas.len() >= MIN_IDLE_REPLICAS {
            self.cache.get_or_insert_default();
        }
    }

    /// Invalidates the cache for a replica. Must be called before each change to its seen or live dots.
    #[inline]
    fn mark_changed(&mut self, position: u32) {
        if let Some(cache) = &mut self.cache {
            cache.mark_changed(position, self.replicas.len(), &|place| {
                self.replicas.get(place as usize).map_or(0, |replica| replica.fingerprint(&self.key))
            });
        }
    }

    /// Removes the idle replicas from the list. The others keep their order.
    pub(super) fn end_idle_replicas(&mut self) {
        let mut removed = Vec::new();
        self.replicas.retain(|replica| {
            let is_idle = replica.is_idle();
            if is_idle {
                removed.push((replica.id, replica.context.clone()));
            }
            !is_idle
        });
        self.replicas.shrink_to_fit();
        if let Some(cache) = &mut self.cache {
            cache.recount_at = self.replicas.len() + MIN_IDLE_REPLICAS;
        }
        self.add_ended(&removed.into_iter().collect());
    }

    /// Records all dots of replicas that have no entries, and no position in the id table.
    pub(super) fn add_ended(&mut self, dots: &CausalContext) {
        self.ended.add(dots, &self.key);
        // The cached context can lack these dots, and the positions of the other replicas can be new.
        if let Some(cache) = &mut self.cache {
            cache.clear_caches();
        }
    }

    #[cfg(feature = "codec")]
    pub(super) fn reserve(&mut self, replicas: usize) {
        self.replicas.reserve_exact(replicas);
    }

    /// Marks dots as seen. The cost is proportional to the smaller of the old and the new set.
    #[cfg(feature = "codec")]
    pub(super) fn mark_all_seen(&mut self, position: u32, mut seqs: Intervals) {
        self.mark_changed(position);
        let context = &mut self.replicas[position as usize].context;
        if seqs.runs() >= context.runs() {
            core::mem::swap(context, &mut seqs);
        }
        context.union_with(&seqs);
    }

    /// Marks dots as seen and returns whether any was new.
    pub(super) fn mark_seen(&mut self, position: u32, first: u64, last: u64) -> bool {
        self.mark_changed(position);
        self.replicas[position as usize].context.insert_range(first, last)
    }

    /// Adds a live dot that is not in the index yet. `is_same` returns whether two slots are equal.
    #[inline]
    pub(super) fn add(&mut self, position: u32, seq: u64, slot: S, is_same: impl Fn(S, S) -> bool) {
        self.mark_changed(position);
        self.replicas[position as usize]
            .live_mut()
            .add_with(&self.key, seq, |block, bit| block.add(bit, slot, is_same));
        self.live += 1;
        self.peak = self.peak.max(self.live);
    }

    /// Adds consecutive live dots from `first` on, with one slot. They must not be in the index yet.
    pub(super) fn add_run(
        &mut self,
        position: u32,
        (first, count): (u64, u64),
        slot: S,
        is_same: impl Fn(S, S) -> bool,
    ) {
        self.mark_changed(position);
        let replica = &mut self.replicas[position as usize];
        let mut next = first;
        let end = first + count;
        while next < end {
            let count = (BLOCK - next % BLOCK).min(end - next);
            replica
                .live_mut()
                .add_with(&self.key, next, |block, bit| block.add_run(bit, count, slot, &is_same));
            next += count;
        }
        self.live += count as usize;
        self.peak = self.peak.max(self.live);
    }

    /// Adds consecutive live dots from `first` on, with these slots. They must come after all dots of their
    /// replica.
    #[cfg(feature = "codec")]
    pub(super) fn extend(
        &mut self,
        position: u32,
        first: u64,
        slots: impl ExactSizeIterator<Item = S>,
        is_same: impl Fn(S, S) -> bool,
    ) {
        self.live += slots.len();
        self.peak = self.peak.max(self.live);
        self.mark_changed(position);
        self.replicas[position as usize].live_mut().extend(&self.key, first, slots, is_same);
    }

    /// Removes a live dot and returns its slot.
    pub(super) fn remove(&mut self, position: u32, seq: u64) -> Option<S> {
        self.mark_changed(position);
        let slot = self.replicas[position as usize].remove_with(&self.key, seq, Block::remove)?;
        self.live -= 1;
        Some(slot)
    }

    /// Removes the readable live dots in `first..=last`, which must lie in one block. Returns them as ascending runs of
    /// `(first dot, length, slot)`.
    pub(super) fn remove_runs(&mut self, position: u32, first: u64, last: u64) -> Few<(u64, u64, S)> {
        self.mark_changed(position);
        let replica = &mut self.replicas[position as usize];
        let base = first / BLOCK * BLOCK;
        let dots = Bits::range(first % BLOCK, last % BLOCK);
        let mut runs = Few::default();
        _ = replica.remove_with(&self.key, first, |block, _| {
            runs.extend(block.runs(dots).map(|(bit, count, slot)| (base + bit, count, slot)));
            block.remove_all(dots);
            if runs.is_empty() { None } else { Some(()) }
        });
        self.live -= runs.iter().map(|(_, count, _)| *count as usize).sum::<usize>();
        runs
    }

    /// Adds a live dot whose entry has no slot. The dot must not be in the index yet.
    pub(super) fn add_unreadable(&mut self, position: u32, seq: u64) {
        self.mark_changed(position);
        self.replicas[position as usize]
            .live_mut()
            .add_with(&self.key, seq, |block, bit| block.add_unreadable(bit));
        self.live += 1;
        self.peak = self.peak.max(self.live);
    }

    /// Removes a live dot that has no slot.
    pub(super) fn remove_unreadable(&mut self, position: u32, seq: u64) {
        self.mark_changed(position);
        if self.replicas[position as usize].remove_with(&self.key, seq, Block::remove_unreadable).is_some() {
            self.live -= 1;
        }
    }

    /// Returns the heap memory in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        let replicas = self.replicas.iter().map(|replica| {
            let live =
                replica.live.as_ref().map_or(0, |live| size_of::<LiveBlocks<S>>() + live.blocks.heap_bytes());
            replica.context.heap_bytes() + live
        });
        self.replicas.capacity() * size_of::<ReplicaIndex<S>>()
            + replicas.sum::<usize>()
            + self.ended.heap_bytes()
            + self.cache.as_ref().map_or(0, |crowd| crowd.heap_bytes())
    }

    /// Returns whether a repack is worth its cost: fewer than a quarter of the entries are left, or many replicas
    /// have none. See [`Crdt::COLLECTION_DEPTH`](crate::view::Crdt::COLLECTION_DEPTH) for `depth`.
    ///
    /// A repack visits every entry, but the cost is amortized: at most one entry per three preceding removals, or two
    /// entries per replica that leaves the id table.
    #[inline]
    pub(super) fn should_repack(&mut self, depth: u32) -> bool {
        let is_needed = depth > 1 || self.live < MAX_REPACK_LIVE;
        let is_sparse = is_needed && self.peak > MIN_REPACK_PEAK && self.live < self.peak / 4;
        is_sparse || (self.replicas.len() >= MIN_IDLE_REPLICAS && self.has_many_idle())
    }

    fn has_many_idle(&mut self) -> bool {
        let len = self.replicas.len();
        let Some(crowd) = self.cache.as_mut().filter(|cache| len >= cache.recount_at) else { return false };
        let threshold = MIN_IDLE_REPLICAS.max(self.live / 2);
        // Counting visits every replica, so count again only after the table has grown by an eighth.
        crowd.recount_at = len + 1 + len / 8;
        self.replicas.iter().filter(|replica| replica.is_idle()).count() >= threshold
    }

    /// Replaces the slots of all live dots. See [`Blocks::reassign_slots`].
    pub(super) fn reassign_slots(
        &mut self,
        map_run: &mut SlotMapper<'_, LocalDot, S>,
        is_same: impl Fn(S, S) -> bool,
    ) {
        for (position, replica) in (0u32..).zip(&mut self.replicas) {
            let Some(live) = &mut replica.live else { continue };
            live.blocks.reassign_slots(
                &mut |first, count, old, new| map_run(LocalDot::new(position, first), count, old, new),
                &is_same,
            );
        }
        self.peak = self.live;
    }

    /// Returns the sum of the keyed hashes of every block of live dots and every run of seen dots.
    pub(super) fn fingerprint(&self) -> u128 {
        let hash = |position: u32| self.replicas[position as usize].fingerprint(&self.key);
        let compute = || (0..self.replicas.len() as u32).map(hash).fold(0, u128::wrapping_add);
        let in_table = self.caches().map_or_else(compute, |cache| cache.fingerprint(&compute, &hash));
        in_table.wrapping_add(self.ended.fingerprint(&self.key))
    }

    /// Returns every seen dot.
    #[inline(never)]
    pub(super) fn context(&self) -> CausalContext {
        let Some(cache) = self.caches() else { return self.compute_context() };
        let (mut context, changed) = cache.context(&|| self.compute_context());
        let changed = changed.iter().map(|position| &self.replicas[*position as usize]);
        let mut sets = changed.map(|replica| (replica.id, replica.context.clone()));
        context.extend(&mut sets as &mut dyn Iterator<Item = _>);
        context
    }

    fn caches(&self) -> Option<&IndexCache> {
        if self.replicas.len() < MIN_CACHED_REPLICAS { None } else { self.cache.as_deref() }
    }

    fn compute_context(&self) -> CausalContext {
        let mut context = self.ended.dots().cloned().unwrap_or_default();
        let mut sets = self.replicas.iter().map(|replica| (replica.id, replica.context.clone()));
        context.extend(&mut sets as &mut dyn Iterator<Item = _>);
        context
    }

    /// Returns the same data without slots, in the order of ids.
    pub(super) fn digest(&self) -> Digest {
        let mut live = Vec::new();
        for replica in self.replicas.iter().filter(|replica| replica.live.is_some()) {
            let mut blocks = Vec::new();
            replica.for_each_block(0, u64::MAX, &mut |base, bits| blocks.push((base / BLOCK, bits)));
            live.push((replica.id, blocks));
        }
        Digest::new(&self.context(), live)
    }
}

impl<S: Copy> LiveBlocks<S> {
    #[cold]
    fn new(id: ReplicaId) -> Box<Self> {
        Box::new(Self { id, blocks: Blocks::new(), pending_block: None, hashed_sum: 0 })
    }

    /// Appends an empty block with this number, if it is larger than all existing ones.
    #[inline]
    fn grow_to(&mut self, key: &[u8; 16], number: u64) {
        if self.blocks.are_before(number) {
            self.add_hash(key, self.blocks.last());
            self.blocks.push(number);
        }
    }

    #[cfg(feature = "codec")]
    fn extend(
        &mut self,
        key: &[u8; 16],
        first: u64,
        mut slots: impl ExactSizeIterator<Item = S>,
        is_same: impl Fn(S, S) -> bool,
    ) {
        let mut next = first;
        while slots.len() > 0 {
            let count = (BLOCK - next % BLOCK).min(slots.len() as u64);
            // This is the last block, whose hash is not in the sum.
            self.grow_to(key, next / BLOCK);
            let block = self.blocks.get_or_insert(next / BLOCK, &hasher(key, self.id, next / BLOCK));
            block.extend(next % BLOCK, count, &mut slots, &is_same);
            next += count;
        }
    }

    #[inline]
    fn add_with(&mut self, key: &[u8; 16], seq: u64, add: impl FnOnce(&mut Block<S>, u64)) {
        let number = seq / BLOCK;
        self.grow_to(key, number);
        let block = self.blocks.get_or_insert(number, &hasher(key, self.id, number));
        add(block, seq % BLOCK);
        let old_hash = block.hash;
        self.subtract_hash(key, number, old_hash);
    }

    #[inline]
    fn remove_with<R>(
        &mut self,
        key: &[u8; 16],
        seq: u64,
        remove: impl FnOnce(&mut Block<S>, u64) -> Option<R>,
    ) -> Option<R> {
        let number = seq / BLOCK;
        let block = self.blocks.get_mut(number, &hasher(key, self.id, number))?;
        let removed = remove(block, seq % BLOCK)?;
        let old_hash = block.hash;
        let is_empty = block.bits.is_empty();
        self.subtract_hash(key, number, old_hash);
        if is_empty {
            self.blocks.remove(number);
            self.pending_block = self.pending_block.filter(|pending| *pending != number);
        }
        Some(removed)
    }

    /// Removes the hash of a changed block from the sum, if the sum includes it.
    fn subtract_hash(&mut self, key: &[u8; 16], number: u64, old_hash: u128) {
        if self.blocks.last() != Some(number) && self.pending_block != Some(number) {
            self.add_hash(key, self.pending_block);
            self.hashed_sum = self.hashed_sum.wrapping_sub(old_hash);
            self.pending_block = Some(number);
        }
    }

    /// Adds the hash of a block to the sum. The block was the last one or the pending one.
    #[inline(never)]
    fn add_hash(&mut self, key: &[u8; 16], number: Option<u64>) {
        let Some(number) = number else { return };
        let hash = self.blocks.seal(number, &hasher(key, self.id, number));
        self.hashed_sum = self.hashed_sum.wrapping_add(hash);
    }

    /// Returns the blocks whose hashes are not in the sum.
    fn unhashed(&self) -> impl Iterator<Item = u64> {
        self.blocks.last().into_iter().chain(self.pending_block)
    }

    /// Returns the live dots of a block, if it has any.
    fn bits(&self, number: u64) -> Option<Bits> {
        self.blocks.get(number).map(BlockRef::bits)
    }

    /// Returns the live dots of a block and its part of the sum.
    fn bits_and_hash(&self, key: &[u8; 16], number: u64) -> (Bits, u128) {
        let Some(block) = self.blocks.get(number) else { return (Bits::default(), 0) };
        let is_hashed = self.unhashed().all(|other| other != number);
        (block.bits(), if is_hashed { block.hash(hasher(key, self.id, number)) } else { 0 })
    }

    /// Returns whether both have the same dots, except by chance. Blocks outside the sums are compared by their
    /// bits.
    fn agrees_with(&self, other: &Self, key: &[u8; 16]) -> bool {
        if (self.blocks.last(), self.pending_block) == (other.blocks.last(), other.pending_block) {
            let is_same = |number| self.bits(number) == other.bits(number);
            let are_same = self.blocks.last().is_none_or(is_same) && self.pending_block.is_none_or(is_same);
            return are_same && self.hashed_sum == other.hashed_sum;
        }
        let mut self_sum = self.hashed_sum;
        let mut other_sum = other.hashed_sum;
        let mut same_bits = true;
        for number in self.unhashed().chain(other.unhashed()) {
            let ours = self.bits_and_hash(key, number);
            let theirs = other.bits_and_hash(key, number);
            same_bits &= ours.0 == theirs.0;
            self_sum = self_sum.wrapping_sub(ours.1);
            other_sum = other_sum.wrapping_sub(theirs.1);
        }
        same_bits && self_sum == other_sum
    }

    /// Returns the sum of the hashes of all blocks.
    fn fingerprint(&self, key: &[u8; 16]) -> u128 {
        let unhashed = self.unhashed().filter_map(|number| Some((number, self.bits(number)?)));
        let blocks = unhashed.map(|(number, bits)| hash_block(key, self.id, number, bits));
        blocks.fold(self.hashed_sum, u128::wrapping_add)
    }
}

impl<S: Copy> ReplicaIndex<S> {
    /// Returns the index of a replica without live dots.
    pub(super) fn idle(id: ReplicaId, context: Intervals) -> Self {
        Self { id, context, live: None }
    }

    /// Returns whether the replica leaves the id table at the next repack.
    pub(super) fn is_idle(&self) -> bool {
        self.live.is_none() && self.context.runs() <= MAX_IDLE_RUNS
    }

    pub(super) fn has_live_dots(&self) -> bool {
        self.live.as_ref().is_some_and(|live| !live.blocks.is_empty())
    }

    #[inline]
    fn live_mut(&mut self) -> &mut LiveBlocks<S> {
        self.live.get_or_insert_with(|| LiveBlocks::new(self.id))
    }

    #[inline]
    fn remove_with<R>(
        &mut self,
        key: &[u8; 16],
        seq: u64,
        remove: impl FnOnce(&mut Block<S>, u64) -> Option<R>,
    ) -> Option<R> {
        let live = self.live.as_mut()?;
        let removed = live.remove_with(key, seq, remove);
        if live.blocks.is_empty() {
            self.live = None;
        }
        removed
    }

    /// Returns whether two indexes of one replica have the same seen and live dots, except by chance. Both
    /// must use the hash key `key`.
    pub(super) fn agrees_with(&self, other: &Self, key: &[u8; 16]) -> bool {
        self.context == other.context
            && match (&self.live, &other.live) {
                (Some(ours), Some(theirs)) => ours.agrees_with(theirs, key),
                (ours, theirs) => ours.is_none() && theirs.is_none(),
            }
    }

    /// Returns the sum of the hashes of every block and every run of seen dots.
    fn fingerprint(&self, key: &[u8; 16]) -> u128 {
        let blocks = self.live.as_ref().map_or(0, |live| live.fingerprint(key));
        blocks.wrapping_add(hash_runs(key, self.id, &self.context))
    }

    #[inline]
    fn block(&self, number: u64) -> Option<BlockRef<'_, S>> {
        self.live.as_ref()?.blocks.get(number)
    }

    /// Returns the blocks in this range of numbers, ascending.
    fn range(&self, numbers: RangeInclusive<u64>) -> impl DoubleEndedIterator<Item = (u64, BlockRef<'_, S>)> {
        Blocks::range(self.live.as_ref().map(|live| &live.blocks), numbers)
    }

    /// Returns whether a dot is live.
    pub(super) fn is_live(&self, seq: u64) -> bool {
        self.block(seq / BLOCK).is_some_and(|block| block.bits().contains(seq % BLOCK))
    }

    /// Returns the slot of a live dot, if its entry is readable.
    #[inline(never)]
    pub(super) fn slot(&self, seq: u64) -> Option<S> {
        self.block(seq / BLOCK)?.get(seq % BLOCK)
    }

    /// Returns the live dots among some dots of one block, ascending, with their slots.
    pub(super) fn slots(&self, number: u64, dots: Bits) -> impl Iterator<Item = (u64, S)> + '_ {
        let mut slots = self.block(number).map(|block| block.slots(dots));
        from_fn(move || slots.as_mut()?.next()).map(move |(bit, slot)| (number * BLOCK + bit, slot))
    }

    /// Returns the live subset of `dots` in one block, as runs of `(first dot, length, slot)`.
    pub(super) fn runs(&self, number: u64, dots: Bits) -> impl Iterator<Item = (u64, u64, S)> + '_ {
        let mut runs = self.block(number).map(|block| block.runs(dots));
        from_fn(move || runs.as_mut()?.next())
            .map(move |(bit, count, slot)| (number * BLOCK + bit, count, slot))
    }

    /// Calls `visit` for the live dots with slots, ascending, until a call fails. This function is monomorphized per
    /// caller, and a loop generates much less code than a `flat_map`.
    #[cfg(feature = "codec")]
    pub(super) fn try_for_each_slot<E>(
        &self,
        mut visit: impl FnMut(u64, S) -> Result<(), E>,
    ) -> Result<(), E> {
        for (number, block) in self.range(0..=u64::MAX) {
            // A `for` loop within a block would move every slot out of the iterator.
            block.slots(block.bits()).try_for_each(|(bit, slot)| visit(number * BLOCK + bit, slot))?;
        }
        Ok(())
    }

    /// Returns the live dots by block.
    pub(super) fn blocks(&self) -> impl Iterator<Item = (u64, Bits)> + '_ {
        self.range(0..=u64::MAX).map(|(number, block)| (number, block.bits()))
    }

    /// Calls `visit` for the items of [`bits_in`](Self::bits_in). All callers share one copy of the loop.
    #[inline(never)]
    pub(super) fn for_each_block(&self, first: u64, last: u64, visit: &mut dyn FnMut(u64, Bits)) {
        for (base, bits) in self.bits_in(first, last) {
            visit(base, bits);
        }
    }

    /// Returns the highest live dot from `first` to `last`.
    pub(super) fn last_live_in(&self, first: u64, last: u64) -> Option<u64> {
        self.bits_in(first, last).rev().find_map(|(base, bits)| Some(base + bits.last()?))
    }

    /// Returns the live dots from `first` to `last` by block, each with the first sequence number of the
    /// block.
    pub(super) fn bits_in(&self, first: u64, last: u64) -> impl DoubleEndedIterator<Item = (u64, Bits)> + '_ {
        let blocks = self.range(first / BLOCK..=last / BLOCK);
        blocks.map(move |(number, block)| {
            let base = number * BLOCK;
            let range = Bits::range(first.max(base) - base, last.min(base + (BLOCK - 1)) - base);
            (base, block.bits() & range)
        })
    }

    /// Calls `dead` for each maximal range of `first..=last` without a live dot.
    pub(super) fn for_each_dead(&self, first: u64, last: u64, mut dead: impl FnMut(u64, u64)) {
        let mut next = first;
        for (base, live) in self.bits_in(first, last) {
            for (from, to) in live.runs() {
                if base + from > next {
                    dead(next, base + from - 1);
                }
                next = base + to + 1;
            }
        }
        if next <= last {
            dead(next, last);
        }
    }
}

/// Returns the sum of the hashes of every run of seen dots of one replica.
pub(super) fn hash_runs(key: &[u8; 16], id: ReplicaId, seen: &Intervals) -> u128 {
    seen.iter().map(|(first, last)| hash(key, id, &[first, last])).fold(0, u128::wrapping_add)
}

pub(super) fn hash_block(key: &[u8; 16], id: ReplicaId, number: u64, bits: Bits) -> u128 {
    let [a, b, c, d] = bits.words();
    hash(key, id, &[number, a, b, c, d])
}

/// Returns [`hash_block`] as a function of the bits.
fn hasher(key: &[u8; 16], id: ReplicaId, number: u64) -> impl Fn(Bits) -> u128 {
    move |bits| hash_block(key, id, number, bits)
}

/// Computes a keyed hash of data about one replica. Blocks and runs have different numbers of words, so a block
/// and a run never have the same input.
fn hash(key: &[u8; 16], id: ReplicaId, words: &[u64]) -> u128 {
    let mut bytes = [0; 56];
    bytes[..16].copy_from_slice(id.as_bytes());
    for (to, word) in bytes[16..].chunks_exact_mut(8).zip(words) {
        to.copy_from_slice(&word.to_le_bytes());
    }
    SipHasher24::new_with_key(key).hash(&bytes[..16 + 8 * words.len()]).into()
}
