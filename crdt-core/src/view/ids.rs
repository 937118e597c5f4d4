//! Interns replica ids, so that dots can refer to them by a short local number.

use alloc::vec::Vec;
use core::hash::BuildHasher;

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use crate::dot::{Dot, ReplicaId};
use crate::growth::push_tight;
use crate::sort;

/// A dot with a local number instead of a replica id. It takes 12 bytes instead of 24.
///
/// Two documents can give one id different numbers, so the order of local dots is not canonical. Use
/// [`Ids::dot`] to compare.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct LocalDot {
    replica: u32,
    // Two halves give the type an alignment of 4. So it needs no padding next to a key.
    seq: [u32; 2],
}

impl LocalDot {
    #[expect(clippy::cast_possible_truncation, reason = "the two halves of one number")]
    pub(crate) const fn new(replica: u32, seq: u64) -> Self {
        Self { replica, seq: [(seq >> 32) as u32, seq as u32] }
    }

    /// Returns the local number of the replica.
    #[must_use]
    pub const fn replica(self) -> u32 {
        self.replica
    }

    /// Returns the sequence number.
    #[must_use]
    pub const fn seq(self) -> u64 {
        (self.seq[0] as u64) << 32 | self.seq[1] as u64
    }
}

/// The id table of a document. A replica's position in the table is its local number.
#[derive(Clone, Default, Debug)]
pub struct Ids {
    list: Vec<ReplicaId>,
    /// The positions in the list, by the hashes of their ids.
    places: HashTable<u32>,
    hasher: RandomState,
}

impl Ids {
    /// Returns the id with this local number.
    ///
    /// # Panics
    /// If no dot of this document has that number.
    #[must_use]
    pub fn id(&self, place: u32) -> ReplicaId {
        self.list[place as usize]
    }

    /// Returns the dot with its full replica id.
    #[must_use]
    pub fn dot(&self, dot: LocalDot) -> Dot {
        Dot::new(self.id(dot.replica()), dot.seq())
    }

    /// Returns the heap size in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.list.capacity() * size_of::<ReplicaId>() + self.places.allocation_size()
    }

    /// Returns the local number for the next new id.
    pub(crate) fn next_position(&self) -> u32 {
        u32::try_from(self.list.len()).expect("four billion ids do not fit into memory")
    }

    /// Returns the local number of `id`, if it is in the table.
    #[inline]
    pub(crate) fn position(&self, id: ReplicaId) -> Option<u32> {
        match self.list.as_slice() {
            // Most documents have few ids. Then a comparison is cheaper than a hash.
            [only] => (*only == id).then_some(0),
            _ => self.places.find(self.hasher.hash_one(id), |position| self.id(*position) == id).copied(),
        }
    }

    /// Returns the local number of `id`. Adds the id if necessary.
    #[inline]
    pub(crate) fn intern(&mut self, id: ReplicaId) -> u32 {
        self.position(id).unwrap_or_else(|| self.add(id))
    }

    /// Reserves memory for this many new ids.
    #[cfg(feature = "codec")]
    pub(crate) fn reserve(&mut self, ids: usize) {
        self.list.reserve_exact(ids);
        self.places.reserve(ids, |position| self.hasher.hash_one(self.list[*position as usize]));
    }

    #[cold]
    fn add(&mut self, id: ReplicaId) -> u32 {
        let position = self.next_position();
        push_tight(&mut self.list, id);
        let hash = |position: &u32| self.hasher.hash_one(self.list[*position as usize]);
        self.places.insert_unique(hash(&position), position, hash);
        position
    }

    /// Returns all local numbers in the order of their ids.
    pub(crate) fn sorted(&self) -> Vec<u32> {
        let mut positions: Vec<u32> = (0u32..).take(self.list.len()).collect();
        sort::by_key(&mut positions, |&position| self.id(position));
        positions
    }
}
