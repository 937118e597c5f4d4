//! Reads live entries by their dots: the index gives the slot, and the view gives a copy of the entry.

use alloc::vec::Vec;

use super::index::ReplicaIndex;
use super::{Delta, Doc};
#[cfg(feature = "codec")]
use crate::clock::IntervalsBuilder;
use crate::clock::{BLOCK, Bits, CausalContext};
use crate::dot::Dot;
use crate::few::Few;
use crate::sort;
#[cfg(feature = "codec")]
use crate::view::Look;
use crate::view::{Crdt, LocalDot};

/// A callback that receives a replica with its position in the id table, a block number, and dots in that block.
type BlockVisitor<'a, S> = dyn FnMut((u32, &ReplicaIndex<S>), u64, Bits) + 'a;

impl<T: Crdt> Doc<T> {
    /// Returns a copy of a live entry, unless this build cannot read it.
    #[inline(never)]
    pub(super) fn entry(&self, dot: Dot) -> Option<T::Entry> {
        let position = self.ids.position(dot.replica)?;
        let slot = self.index.replica(position)?.slot(dot.seq)?;
        Some(self.root.entry_at(self.look(), LocalDot::new(position, dot.seq), slot))
    }

    /// Returns the run of characters that starts at `dot`, limited to the `allowed` dots of its block. Returns `None`
    /// if the run would have fewer than two characters.
    pub(super) fn run_from(&self, dot: Dot, allowed: Bits) -> Option<T::Entry> {
        let position = self.ids.position(dot.replica)?;
        let dots = allowed & Bits::range(dot.seq % BLOCK, BLOCK - 1);
        let (first, count, slot) = self.index.replica(position)?.runs(dot.seq / BLOCK, dots).next()?;
        if first != dot.seq || count <= 1 {
            return None;
        }
        self.root.run_entry(self.look(), LocalDot::new(position, first), count, slot)
    }

    /// Returns the readable live entries among these dots as a delta.
    #[inline(never)]
    pub(crate) fn entries_of(&self, dots: &CausalContext) -> Delta<T> {
        let mut entries = Vec::new();
        self.for_each_block(dots, &mut |replica, number, dots| {
            self.copy_entries(replica, number, dots, &mut entries)
        });
        self.delta_of(entries, Vec::new(), CausalContext::default())
    }

    /// Calls `visit` with the live subset of `dots`, block by block, ascending.
    #[inline(never)]
    pub(super) fn for_each_block(&self, dots: &CausalContext, visit: &mut BlockVisitor<'_, T::Slot>) {
        for (id, runs) in dots.iter() {
            let Some(position) = self.ids.position(id) else { continue };
            let Some(replica) = self.index.replica(position) else { continue };
            for (first, last) in runs.iter() {
                replica.for_each_block(first, last, &mut |base, dots| {
                    visit((position, replica), base / BLOCK, dots)
                });
            }
        }
    }

    /// Returns the live dots with the same path as `dot`, ascending. The list is empty if `dot` is not live.
    #[inline(never)]
    pub(crate) fn siblings(&self, dot: Dot) -> Few<Dot> {
        let Some((position, slot)) = self.ids.position(dot.replica).zip(self.slot(dot)) else {
            return Few::default();
        };
        let mut dots = Few::default();
        let local = LocalDot::new(position, dot.seq);
        self.root.siblings(local, slot, &mut |sibling| dots.push(self.ids.dot(sibling)));
        sort::ascending(&mut dots);
        dots
    }

    pub(super) fn slot(&self, dot: Dot) -> Option<T::Slot> {
        self.replica_index(dot.replica)?.slot(dot.seq)
    }

    /// Appends copies of the readable live entries among some dots of one block.
    #[inline(never)]
    pub(super) fn copy_entries(
        &self,
        (position, replica): (u32, &ReplicaIndex<T::Slot>),
        number: u64,
        dots: Bits,
        out: &mut Vec<(Dot, T::Entry)>,
    ) {
        if !T::HAS_RUNS {
            for (seq, slot) in replica.slots(number, dots) {
                let entry = self.root.entry_at(self.look(), LocalDot::new(position, seq), slot);
                out.push((Dot::new(replica.id, seq), entry));
            }
            return;
        }
        for (first, count, slot) in replica.runs(number, dots) {
            let dot = LocalDot::new(position, first);
            let whole_run = match count {
                1 => Some(self.root.entry_at(self.look(), dot, slot)),
                _ => self.root.run_entry(self.look(), dot, count, slot),
            };
            if let Some(entry) = whole_run {
                out.push((Dot::new(replica.id, first), entry));
                continue;
            }
            let mut seqs = first..;
            self.root.run_at(self.look(), dot, count, slot, &mut |entry| {
                out.extend(seqs.next().map(|seq| (Dot::new(replica.id, seq), entry)));
            });
        }
    }

    /// Returns the live dots and the dead dots.
    #[cfg(feature = "codec")]
    pub(crate) fn dots(&self) -> (CausalContext, CausalContext) {
        let mut live = CausalContext::default();
        let mut dead = CausalContext::default();
        for (_, replica) in self.sorted_replicas() {
            let mut alive = IntervalsBuilder::default();
            let mut next = 1;
            // The range ends above all live dots, so each live run is followed by a gap and gets pushed.
            replica.for_each_dead(1, u64::MAX, |from, to| {
                if next < from {
                    alive.push(next, from - 1);
                }
                next = to.saturating_add(1);
            });
            let alive = alive.finish();
            if alive != replica.context {
                dead.sets_mut().push((replica.id, replica.context.difference(&alive)));
            }
            if !alive.is_empty() {
                live.sets_mut().push((replica.id, alive));
            }
        }
        if let Some(ended) = self.index.ended().dots() {
            dead.union_with(ended);
        }
        (live, dead)
    }

    /// Calls `visit` for every readable live entry, in dot order, until a call fails.
    #[cfg(feature = "codec")]
    pub(crate) fn try_for_each_slot<E>(
        &self,
        mut visit: impl FnMut(Look<'_>, LocalDot, T::Slot) -> Result<(), E>,
    ) -> Result<(), E> {
        for (position, replica) in self.sorted_replicas() {
            replica.try_for_each_slot(|seq, slot| visit(self.look(), LocalDot::new(position, seq), slot))?;
        }
        Ok(())
    }

    /// Returns whether the slots of all readable live entries satisfy `predicate`.
    #[cfg(feature = "codec")]
    pub(crate) fn all_slots(&self, predicate: impl Fn(T::Slot) -> bool) -> bool {
        self.index.replicas().iter().all(|replica| {
            replica
                .blocks()
                .all(|(number, dots)| replica.runs(number, dots).all(|(.., slot)| predicate(slot)))
        })
    }

    /// Calls `visit` with copies of all readable live entries, as runs, in dot order, until a call fails.
    #[cfg(feature = "codec")]
    pub(crate) fn try_for_each_run<E>(
        &self,
        mut visit: impl FnMut(&(Dot, T::Entry)) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut copies = Vec::new();
        for (position, replica) in self.sorted_replicas() {
            for (number, dots) in replica.blocks() {
                copies.clear();
                self.copy_entries((position, replica), number, dots, &mut copies);
                copies.iter().try_for_each(&mut visit)?;
            }
        }
        Ok(())
    }

    /// Returns the index of each replica with its position in the id table, in the order of ids.
    #[cfg(feature = "codec")]
    fn sorted_replicas(&self) -> impl Iterator<Item = (u32, &ReplicaIndex<T::Slot>)> + '_ {
        self.ids.sorted().into_iter().filter_map(|position| Some((position, self.index.replica(position)?)))
    }
}
