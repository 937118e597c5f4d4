//! The part of a causal context that many contexts share.
//!
//! Every incarnation of a writer adds a replica id, and almost all of these replicas never write again. Their sets are
//! *packed*: stored once, in about 20 bytes each. The other sets of a context are *loose*. Two contexts with the same
//! packed part can differ only in their loose sets, so the cost of a clone or a comparison depends on those alone.

use alloc::boxed::Box;
use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use core::hash::BuildHasher;
use core::ops::Range;

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use super::Intervals;
use crate::dot::ReplicaId;
use crate::few::Carrier;

/// The sequence numbers of one replica.
pub(super) type Set = (ReplicaId, Intervals);

/// An immutable, deduplicated table of the sets of many replicas.
pub(super) struct Packed {
    /// The replica ids, sorted for binary search.
    ids: Box<[ReplicaId]>,
    /// For each id, the index of its set in `sets`. Equal sets are interned, because many replicas have the same write
    /// count.
    set_indices: Box<[u32]>,
    sets: Box<[Intervals]>,
    pub(super) dots: u128,
    pub(super) runs: usize,
    /// The part from which this one was derived. This part includes all dots of its parent.
    parent: Weak<Packed>,
    /// The indices of the ids that have more dots than in `parent`.
    grown: Box<[u32]>,
}

/// The loose sets of a context, on top of its packed part.
#[derive(Clone)]
pub(super) struct Layers {
    /// Ascending by id. A loose set replaces the packed set of its replica, and includes it.
    loose: Vec<Set>,
    pub(super) packed: Arc<Packed>,
    /// The number of replicas in both parts together.
    pub(super) replicas: usize,
}

/// An iterator that merges the loose and packed sets of a context, in ascending id order.
#[derive(Clone)]
pub(super) struct Sets<'a> {
    loose: &'a [Set],
    /// The packed part, and the indices in it that have not been yielded yet.
    packed: Option<(&'a Packed, Range<usize>)>,
}

impl Packed {
    /// Packs the sets of `parent` and `added`. If a replica is in both, its set in `added` wins.
    pub(super) fn new(parent: Option<&Arc<Self>>, added: &[Set]) -> Self {
        let all = Sets::new(added, parent.map(Arc::as_ref));
        let len = all.len();
        let mut ids = Vec::with_capacity(len);
        let mut set_indices = Vec::with_capacity(len);
        let mut sets = Vec::<Intervals>::new();
        let mut grown = Vec::new();
        let mut interned = HashTable::<u32>::new();
        let mut recent = [0u32; 256];
        let hasher = RandomState::default();
        let mut dots = 0;
        let mut runs = 0;
        let mut added = added.iter().peekable();
        for (index, (id, seen)) in (0u32..).zip(all) {
            // Most sets are one short run that starts at 1. A cache keyed by the end of that run avoids hashing them.
            let cached = &mut recent[seen.prefix() as usize % recent.len()];
            if sets.get(*cached as usize) != Some(seen) {
                let hash = hasher.hash_one(seen);
                *cached =
                    interned.find(hash, |slot| sets[*slot as usize] == *seen).copied().unwrap_or_else(|| {
                        let set_index = sets.len() as u32;
                        sets.push(seen.clone());
                        interned
                            .insert_unique(hash, set_index, |kind| hasher.hash_one(&sets[*kind as usize]));
                        set_index
                    });
            }
            ids.push(id);
            set_indices.push(*cached);
            dots += u128::from(seen.len());
            runs += seen.runs();
            if parent.is_some() && added.next_if(|(other, _)| *other == id).is_some() {
                grown.push(index);
            }
        }
        let parent = parent.map_or_else(Weak::new, Arc::downgrade);
        Self {
            ids: ids.into(),
            set_indices: set_indices.into(),
            sets: sets.into(),
            dots,
            runs,
            parent,
            grown: grown.into(),
        }
    }

    pub(super) fn replicas(&self) -> usize {
        self.ids.len()
    }

    pub(super) fn get(&self, id: ReplicaId) -> Option<&Intervals> {
        let index = self.ids.binary_search_by_key(&id.as_u128(), |id| id.as_u128()).ok()?;
        Some(self.entry_at(index).1)
    }

    /// Returns whether this part is `other`, or was derived directly from it.
    pub(super) fn includes(&self, other: &Self) -> bool {
        core::ptr::eq(self, other) || core::ptr::eq(self.parent.as_ptr(), other)
    }

    /// Returns the sets that have more dots than in the parent part.
    pub(super) fn grown(&self) -> impl Iterator<Item = (ReplicaId, &Intervals)> {
        self.grown.iter().map(|index| self.entry_at(*index as usize))
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let lists = size_of_val(&*self.ids) + size_of_val(&*self.set_indices) + size_of_val(&*self.grown);
        let sets = size_of_val(&*self.sets) + self.sets.iter().map(Intervals::heap_bytes).sum::<usize>();
        size_of::<Self>() + lists + sets
    }

    fn entry_at(&self, index: usize) -> (ReplicaId, &Intervals) {
        (self.ids[index], &self.sets[self.set_indices[index] as usize])
    }
}

impl Layers {
    /// Each loose set must include the packed set of its replica.
    pub(super) fn new(loose: Vec<Set>, packed: Arc<Packed>) -> Box<Self> {
        let replicas = Sets::new(&loose, Some(&packed)).len();
        Box::new(Self { loose, packed, replicas })
    }
}

impl Carrier<Set> for Box<Layers> {
    fn items(&self) -> &[Set] {
        &self.loose
    }

    fn items_mut(&mut self) -> &mut Vec<Set> {
        &mut self.loose
    }

    fn into_items(self) -> Vec<Set> {
        self.loose
    }
}

impl<'a> Sets<'a> {
    #[inline]
    pub(super) fn new(loose: &'a [Set], packed: Option<&'a Packed>) -> Self {
        Self { loose, packed: packed.map(|packed| (packed, 0..packed.replicas())) }
    }

    /// Restricts the iterator to the replicas in `first..=last`.
    pub(super) fn within(self, first: ReplicaId, last: ReplicaId) -> Self {
        let begin = self.loose.partition_point(|(id, _)| *id < first);
        let end = self.loose.partition_point(|(id, _)| *id <= last);
        let packed = self.packed.map(|(packed, _)| {
            let begin = packed.ids.partition_point(|id| *id < first);
            (packed, begin..packed.ids.partition_point(|id| *id <= last).max(begin))
        });
        Self { loose: self.loose.get(begin..end).unwrap_or_default(), packed }
    }

    /// Takes the first packed set, unless a loose one comes before it or replaces it.
    #[inline]
    fn first_packed(&mut self) -> Option<(ReplicaId, &'a Intervals)> {
        let (packed, indices) = self.packed.as_mut()?;
        let (id, seen) = packed.entry_at(indices.clone().next()?);
        let loose = self.loose.first().map(|(id, _)| *id);
        if loose.is_none_or(|loose| id <= loose) {
            indices.next();
        }
        loose.is_none_or(|loose| id < loose).then_some((id, seen))
    }

    /// Takes the last packed set, unless a loose one comes after it or replaces it.
    fn last_packed(&mut self) -> Option<(ReplicaId, &'a Intervals)> {
        let (packed, indices) = self.packed.as_mut()?;
        let (id, seen) = packed.entry_at(indices.clone().next_back()?);
        let loose = self.loose.last().map(|(id, _)| *id);
        if loose.is_none_or(|loose| id >= loose) {
            indices.next_back();
        }
        loose.is_none_or(|loose| id > loose).then_some((id, seen))
    }
}

impl<'a> Iterator for Sets<'a> {
    type Item = (ReplicaId, &'a Intervals);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.packed.is_some()
            && let Some(set) = self.first_packed()
        {
            return Some(set);
        }
        self.loose.split_off_first().map(|(id, seen)| (*id, seen))
    }

    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        let Some((packed, indices)) = &self.packed else { return (self.loose.len(), Some(self.loose.len())) };
        let ids = &packed.ids[indices.clone()];
        let len = ids.len() + self.loose.iter().filter(|(id, _)| ids.binary_search(id).is_err()).count();
        (len, Some(len))
    }
}

impl DoubleEndedIterator for Sets<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.packed.is_some()
            && let Some(set) = self.last_packed()
        {
            return Some(set);
        }
        self.loose.split_off_last().map(|(id, seen)| (*id, seen))
    }
}

impl ExactSizeIterator for Sets<'_> {}
