//! Computes the difference between the dots of two states, one replica at a time.

use alloc::vec::Vec;
use core::iter::from_fn;

use super::digest::ReplicaDigest;
use super::index::ReplicaIndex;
use crate::clock::{BLOCK, Bits, CausalContext, Intervals};
use crate::dot::Dot;

/// Dots and entries that one state has and another lacks.
#[derive(Default)]
pub(super) struct DotDiff {
    /// The live dots that the other state has not seen, in dot order, as
    /// `(position in the local id table, block number, dots)`.
    pub(super) live: Vec<(u32, u64, Bits)>,
    /// Dots that are dead locally, and live or unseen in the other state.
    pub(super) dead: CausalContext,
}

impl DotDiff {
    /// Adds the differences for one replica. Its dots must come after those already added.
    pub(super) fn add_replica<S: Copy>(
        &mut self,
        position: u32,
        replica: &ReplicaIndex<S>,
        remote: &impl ReplicaDots,
    ) {
        for (number, local_live, remote_live) in differing_blocks(replica, remote) {
            let unseen = local_live & !remote.seen().mask(number);
            if !unseen.is_empty() {
                self.live.push((position, number, unseen));
            }
            // Entries that the other state still has, but that were removed locally.
            for bit in (remote_live & !local_live & replica.context.mask(number)).iter() {
                self.dead.insert(Dot::new(replica.id, number * BLOCK + bit));
            }
        }
        // Entries that were removed before the other state saw them. Its context needs these dots too.
        for (first, last) in replica.context.iter() {
            remote.seen().for_each_gap(first, last, |from, to| {
                replica.for_each_dead(from, to, |first, last| {
                    self.dead.insert_range(replica.id, first, last);
                });
            });
        }
    }
}

/// The seen and the live dots of one replica.
pub(super) trait ReplicaDots {
    /// Returns the seen dots.
    fn seen(&self) -> &Intervals;

    /// Returns the live dots by block, ascending.
    fn live(&self) -> impl Iterator<Item = (u64, Bits)> + '_;
}

impl<S: Copy> ReplicaDots for ReplicaIndex<S> {
    fn seen(&self) -> &Intervals {
        &self.context
    }

    fn live(&self) -> impl Iterator<Item = (u64, Bits)> + '_ {
        self.blocks()
    }
}

impl ReplicaDots for ReplicaDigest {
    fn seen(&self) -> &Intervals {
        &self.context
    }

    fn live(&self) -> impl Iterator<Item = (u64, Bits)> + '_ {
        self.live.iter().map(|(&number, &bits)| (number, bits))
    }
}

/// Returns the blocks whose live dots differ, ascending, as `(block number, local dots, remote dots)`.
pub(super) fn differing_blocks(
    local: &impl ReplicaDots,
    remote: &impl ReplicaDots,
) -> impl Iterator<Item = (u64, Bits, Bits)> {
    let mut local = local.live().peekable();
    let mut remote = remote.live().peekable();
    let mut pairs = from_fn(move || {
        let number = local.peek().into_iter().chain(remote.peek()).map(|(number, _)| *number).min()?;
        let local = local.next_if(|(at, _)| *at == number).map_or_else(Bits::default, |(_, bits)| bits);
        let remote = remote.next_if(|(at, _)| *at == number).map_or_else(Bits::default, |(_, bits)| bits);
        Some((number, local, remote))
    });
    from_fn(move || pairs.find(|(_, local, remote)| local != remote))
}
