//! Both rules of the merge for runs of characters.
//!
//! A *run* is a series of characters with consecutive dots. It is added or removed at once, with the result
//! of single characters (I43). Only types with [`Crdt::HAS_RUNS`] have runs.

use crate::clock::BLOCK;
use crate::doc::{Doc, ROOT};
use crate::dot::Dot;
use crate::few::Few;
use crate::view::{At, Crdt, LocalDot, runs};

impl<T: Crdt> Doc<T> {
    /// Adds copies of single characters with consecutive dots at once, if they come after all seen dots of
    /// their replica. Otherwise it adds nothing and returns false, and the caller must check each dot.
    pub(super) fn try_append_run(&mut self, run: &[(Dot, T::Entry)]) -> bool {
        let first = run[0].0;
        let count = run.len() as u64;
        let position = self.intern_replica(first.replica);
        if self.index.replica(position).is_some_and(|replica| replica.context.max() >= first.seq) {
            // Some of the characters may be live or removed already.
            return false;
        }
        let is_new = self.index.mark_seen(position, first.seq, first.seq + (count - 1));
        debug_assert!(is_new, "dots above the largest seen one are new");

        let mut at = At::new(&self.ids, &mut self.unknown, ROOT);
        let entries = &mut run.iter().map(|(_, entry)| entry);
        let slot = self.root.take_in_run(&mut at, LocalDot::new(position, first.seq), entries);
        self.index.add_run(position, (first.seq, count), slot, T::is_same_slot);
        true
    }

    /// Adds the new parts of one entry that stands for several characters, each with its own dot.
    pub(super) fn join_characters(&mut self, run: &(Dot, T::Entry)) -> bool {
        let Dot { replica: id, seq: first } = run.0;
        let position = self.intern_replica(id);
        let last = runs::last_seq::<T>(run);

        // Find the new ranges before the context gets the dots, because all of them count as seen afterwards.
        let mut unseen = <Few<_>>::default();
        if let Some(replica) = self.index.replica(position) {
            replica.context.for_each_gap(first, last, |from, to| unseen.push((from, to)));
        }
        self.index.mark_seen(position, first, last);

        if *unseen == [(first, last)] {
            self.insert_characters(position, run);
        } else {
            // Rule 1 holds for each character. The whole run would repeat the live ones, and revive the
            // removed ones.
            runs::split::<T>(run, &mut unseen.iter().copied(), &mut |part| {
                self.insert_characters(position, &part)
            });
        }
        !unseen.is_empty()
    }

    /// Puts a copy of characters into the view and the index. The caller has just added their dots to the
    /// context.
    #[inline]
    fn insert_characters(&mut self, position: u32, (first, entry): &(Dot, T::Entry)) {
        let mut at = At::new(&self.ids, &mut self.unknown, ROOT);
        let slot = self.root.take_in_copy(&mut at, LocalDot::new(position, first.seq), entry);
        self.index.add_run(position, (first.seq, runs::span::<T>(entry)), slot, T::is_same_slot);
    }

    /// Removes those live dots of `first..=last` that are in the block of `last`. Returns the start of that
    /// part.
    #[inline]
    pub(super) fn remove_runs_in_block(&mut self, position: u32, first: u64, last: u64) -> u64 {
        // The index removes runs from one block at a time. The caller comes back for the lower blocks.
        let block_start = last / BLOCK * BLOCK;
        let from = first.max(block_start);
        let mut at = At::new(&self.ids, &mut self.unknown, ROOT);
        for &(seq, count, slot) in self.index.remove_runs(position, from, last).iter().rev() {
            let dot = LocalDot::new(position, seq);
            if count == 1 {
                self.root.take_out(&mut at, dot, slot);
            } else {
                self.root.take_out_run(&mut at, dot, count, slot);
            }
        }
        from
    }
}

/// Returns whether the second entry has the next dot of the same replica, and the view can take both as one
/// run. Entries that [join](Crdt::joins) have one dot each, so such a series has as many dots as entries.
pub(super) fn continues_run<T: Crdt>(
    (dot, entry): &(Dot, T::Entry),
    (next_dot, next_entry): &(Dot, T::Entry),
) -> bool {
    T::HAS_RUNS
        && (dot.replica, dot.seq + 1) == (next_dot.replica, next_dot.seq)
        && T::joins(entry, next_entry)
}
