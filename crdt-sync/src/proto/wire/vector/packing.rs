//! Decides when a node packs the inactive replicas of its version vector, so that copies can share them.
//!
//! Every incarnation of a writing node adds a replica id, and most of these replicas never write again. The node packs
//! their updates. Tokens, the record of the store and the vectors of all peers then share them, and cost memory and
//! time only for the replicas that still write.

use crdt_core::clock::CausalContext;

/// A shorter vector is not packed, because that costs more than it saves.
const MIN_REPLICAS: usize = 256;

/// Decides when a vector is packed, and which of its replicas.
#[derive(Debug, Default)]
pub(in crate::proto) struct Packing {
    /// The vector after the last packing.
    previous: CausalContext,
}

impl Packing {
    /// Returns whether enough replicas are new since the last packing, whose cost grows with the number of all
    /// replicas.
    pub(in crate::proto) fn is_due(&self, vector: &CausalContext) -> bool {
        let new = vector.replicas().saturating_sub(self.previous.replicas());
        new >= MIN_REPLICAS && new >= self.step()
    }

    /// Packs the replicas that wrote nothing since the last packing. Peers probably have all their updates.
    pub(in crate::proto) fn pack(&mut self, vector: &mut CausalContext) {
        // Many new ids at once come from a store or a state transfer, so their writers have probably ended.
        let are_old = vector.replicas() > self.previous.replicas() + 2 * self.step();
        vector.pack(&|id, seen| are_old || self.previous.get(id) == Some(seen));
        self.previous = vector.clone();
    }

    /// Returns whether a vector has enough loose replicas to be packed.
    pub(in crate::proto) fn is_worthwhile(vector: &CausalContext) -> bool {
        vector.loose_replicas() >= MIN_REPLICAS
    }

    fn step(&self) -> usize {
        self.previous.replicas().isqrt().max(MIN_REPLICAS)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use crdt_core::{Dot, ReplicaId};

    use super::*;

    fn dot(start: u64, seq: u64) -> Dot {
        // The ids are spread, so that new ones are not always last.
        Dot::new(ReplicaId::from_u128(u128::from(start.wrapping_mul(0x9e37_79b9_7f4a_7c15)) << 64), seq)
    }

    /// Adds an update to a node's vector. After a packing, lets the peer's vector share the result.
    fn grow(own: &mut CausalContext, update: Dot, packing: &mut Packing, theirs: &mut CausalContext) -> bool {
        own.insert(update);
        let is_due = packing.is_due(own);
        if is_due {
            packing.pack(own);
            theirs.share(own);
        }
        is_due
    }

    /// A node that has often restarted, and a peer that has all its updates except the last few.
    #[test]
    fn the_vector_of_a_peer_costs_only_active_writers() {
        let (mut own, mut packing) = (CausalContext::default(), Packing::default());
        let (mut theirs, mut behind, mut turns) = (CausalContext::default(), VecDeque::new(), 0);
        for start in 0..5_000 {
            // One replica writes all the time, and each restart adds another one.
            for update in [dot(u64::MAX, start + 1), dot(start, 1)] {
                turns += usize::from(grow(&mut own, update, &mut packing, &mut theirs));
                behind.push_back(update);
                if behind.len() > 10 {
                    theirs.insert(behind.pop_front().expect("it is not empty"));
                }
            }
            if start % 499 == 0 {
                assert_eq!(own.difference(&theirs), behind.iter().copied().collect());
                assert!(own.is_superset(&theirs) && !theirs.is_superset(&own));
            }
        }
        assert_eq!(turns, 5_000 / MIN_REPLICAS);
        assert!(theirs.loose_replicas() <= 2 * MIN_REPLICAS, "{} ids for itself", theirs.loose_replicas());
    }

    #[test]
    fn a_peer_that_lacks_packed_updates_keeps_its_own_vector_until_it_has_all() {
        let (mut own, mut packing) = (CausalContext::default(), Packing::default());
        let mut late = CausalContext::from_iter([dot(7, 1)]);
        for start in 0..2_000 {
            grow(&mut own, dot(start, 1), &mut packing, &mut late);
        }
        assert_eq!(own.difference(&late).replicas(), 1_999);
        late.union_with(&own);
        for start in 2_000..3_000 {
            grow(&mut own, dot(start, 1), &mut packing, &mut late);
        }
        assert!(late.loose_replicas() <= 2 * MIN_REPLICAS, "it shares the older ones");
        assert_eq!(own.difference(&late).replicas(), 1_000);
    }
}
