//! Computes the difference between the dots of two states, one replica at a time.

use alloc::vec::Vec;
use core::iter::from_fn;

use super::digest::Known;
use super::index::ReplicaIndex;
use crate::clock::{BLOCK, Bits, CausalContext, Intervals};
use crate::dot::Dot;

/// Dots and entries that one state has and another lacks.
#[derive(Default)]
pub(super) struct News {
    /// The live dots that the other state has not seen, in dot order, as
    /// `(position in the local id table, block number, dots)`.
    pub(super) live: Vec<(u32, u64, Bits)>,
    /// Dots that are dead locally, and live or unseen in the other state.
    pub(super) dead: CausalContext,
}

impl News {
    /// Adds the differences for one replica. Its dots must come after those already added.
    pub(super) fn gather<S: Copy>(&mut self, place: u32, replica: &ReplicaIndex<S>, known: &impl Knows) {
        for (number, here, there) in differing(replica, known) {
            let unseen = here & !known.seen().mask(number);
            if !unseen.is_empty() {
                self.live.push((place, number, unseen));
            }
            // Entries that the other state still has, but that were removed locally.
            for bit in (there & !here & replica.context.mask(number)).iter() {
                self.dead.insert(Dot::new(replica.id, number * BLOCK + bit));
            }
        }
        // Entries that were removed before the other state saw them. Its context needs these dots too.
        for (first, last) in replica.context.iter() {
            known.seen().for_each_gap(first, last, |from, to| {
                replica.for_each_dead(from, to, |first, last| {
                    self.dead.insert_range(replica.id, first, last);
                });
            });
        }
    }
}

/// The seen and the live dots of one replica.
pub(super) trait Knows {
    /// Returns the seen dots.
    fn seen(&self) -> &Intervals;

    /// Returns the live dots by block, ascending.
    fn live(&self) -> impl Iterator<Item = (u64, Bits)> + '_;
}

impl<S: Copy> Knows for ReplicaIndex<S> {
    fn seen(&self) -> &Intervals {
        &self.context
    }

    fn live(&self) -> impl Iterator<Item = (u64, Bits)> + '_ {
        self.blocks()
    }
}

impl Knows for Known {
    fn seen(&self) -> &Intervals {
        &self.context
    }

    fn live(&self) -> impl Iterator<Item = (u64, Bits)> + '_ {
        self.live.iter().map(|(&number, &bits)| (number, bits))
    }
}

/// Returns the blocks whose live dots differ, ascending, as `(block number, local dots, remote dots)`.
pub(super) fn differing(here: &impl Knows, there: &impl Knows) -> impl Iterator<Item = (u64, Bits, Bits)> {
    let mut here = here.live().peekable();
    let mut there = there.live().peekable();
    let mut pairs = from_fn(move || {
        let number = here.peek().into_iter().chain(there.peek()).map(|(number, _)| *number).min()?;
        let here = here.next_if(|(at, _)| *at == number).map_or_else(Bits::default, |(_, bits)| bits);
        let there = there.next_if(|(at, _)| *at == number).map_or_else(Bits::default, |(_, bits)| bits);
        Some((number, here, there))
    });
    from_fn(move || pairs.find(|(_, here, there)| here != there))
}
