//! A compact set for the dots that a state transfer has yet to send.

use alloc::collections::BTreeMap;

use crate::clock::{BLOCK, Bits};
use crate::dot::{Dot, ReplicaId};
use crate::sort;

/// Dots, as a bitmap per block of each replica, without empty blocks.
#[derive(Clone, Debug, Default)]
pub(super) struct DotBitmap(BTreeMap<ReplicaId, BTreeMap<u64, Bits>>);

impl DotBitmap {
    pub(super) fn contains(&self, dot: Dot) -> bool {
        self.block(dot).contains(dot.seq % BLOCK)
    }

    /// Returns the bitmap of the block that contains `dot`.
    pub(super) fn block(&self, dot: Dot) -> Bits {
        self.0
            .get(&dot.replica)
            .and_then(|blocks| blocks.get(&(dot.seq / BLOCK)))
            .copied()
            .unwrap_or_default()
    }

    pub(super) fn first(&self) -> Option<Dot> {
        let (id, blocks) = self.0.first_key_value()?;
        let (number, bits) = blocks.first_key_value()?;
        Some(Dot::new(*id, number * BLOCK + bits.iter().next()?))
    }

    pub(super) fn insert(&mut self, dot: Dot) {
        self.0.entry(dot.replica).or_default().entry(dot.seq / BLOCK).or_default().set(dot.seq % BLOCK);
    }

    /// Removes a dot and returns whether it was in the set.
    pub(super) fn remove(&mut self, dot: Dot) -> bool {
        self.remove_run(dot, 1)
    }

    /// Removes `count` dots of one block, and returns whether the first one was in the set.
    pub(super) fn remove_run(&mut self, dot: Dot, count: u64) -> bool {
        let Some(blocks) = self.0.get_mut(&dot.replica) else { return false };
        let Some(bits) = blocks.get_mut(&(dot.seq / BLOCK)) else { return false };
        let was_present = bits.contains(dot.seq % BLOCK);
        *bits = *bits & !Bits::range(dot.seq % BLOCK, dot.seq % BLOCK + count - 1);
        if bits.is_empty() {
            blocks.remove(&(dot.seq / BLOCK));
        }
        if blocks.is_empty() {
            self.0.remove(&dot.replica);
        }
        was_present
    }

    pub(super) fn len(&self) -> usize {
        self.0.values().flat_map(BTreeMap::values).map(|bits| bits.len()).sum()
    }
}

/// Collects blocks by replica. Replicas without blocks are skipped.
impl FromIterator<(ReplicaId, BTreeMap<u64, Bits>)> for DotBitmap {
    fn from_iter<I: IntoIterator<Item = (ReplicaId, BTreeMap<u64, Bits>)>>(replicas: I) -> Self {
        Self(sort::collect_map(replicas.into_iter().filter(|(_, blocks)| !blocks.is_empty())))
    }
}
