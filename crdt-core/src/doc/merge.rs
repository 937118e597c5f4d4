//! The merge.

use alloc::vec::Vec;
use core::hint::black_box;

use super::news::News;
use super::{Delta, Doc, ROOT};
use crate::clock::{BLOCK, CausalContext};
use crate::dot::{Dot, ReplicaId};
use crate::few::Few;
use crate::view::{At, Crdt, LocalDot, runs};

/// # Merging
impl<T: Crdt> Doc<T> {
    /// Merges a delta into the document and returns whether anything changed. Use
    /// [`merge_from`](Doc::merge_from) to merge a document.
    ///
    /// The merge cannot fail or block, and it reads no clock. It panics only if a trait of your keys or values does, such
    /// as `Hash`. Its cost grows with the entries and runs of the delta and the entries that these remove, each times the
    /// logarithm of the document's size.
    #[doc(alias("apply", "join"))]
    pub fn merge(&mut self, mut delta: Delta<T>) -> bool {
        let mut changed = delta.entries.carrier().is_some() && self.join_unread_of(&mut delta);
        if T::HAS_RUNS && delta.entries.windows(2).any(|pair| is_run::<T>(&pair[0], &pair[1])) {
            return self.join_entries(&delta.entries) | self.join_dead(&delta.dead) | changed;
        }
        delta.entries.drain(|entry| changed |= self.join_owned(entry));
        self.join_dead(&delta.dead) | changed
    }

    /// Merges the delta of an edit, which is sent afterwards. It therefore copies the new entries.
    pub(crate) fn merge_ref(&mut self, delta: &Delta<T>) {
        let has_all_causes = self.has_all_causes;
        // An edit writes no entry that its own build cannot read.
        self.join_entries(&delta.entries);
        self.join_dead(&delta.dead);
        self.has_all_causes = has_all_causes;
    }

    /// Adds copies of the entries whose dots have not been seen.
    fn join_entries(&mut self, entries: &[(Dot, T::Entry)]) -> bool {
        let mut changed = false;
        for run in entries.chunk_by(is_run::<T>) {
            if T::HAS_RUNS && run.len() > 1 && self.join_run(run) {
                changed = true;
                continue;
            }
            for entry in run {
                changed |= if T::HAS_RUNS && runs::span::<T>(&entry.1) > 1 {
                    self.join_characters(entry)
                } else {
                    self.join_entry(entry.0, |root, at, dot| root.take_in_copy(at, dot, &entry.1))
                };
            }
        }
        changed
    }

    /// Adds an entry, as far as its dots have not been seen.
    #[inline]
    pub(crate) fn join_owned(&mut self, entry: (Dot, T::Entry)) -> bool {
        if T::HAS_RUNS && runs::span::<T>(&entry.1) > 1 {
            return self.join_characters(&entry);
        }
        self.join_entry(entry.0, |root, at, dot| root.take_in(at, dot, entry.1))
    }

    /// Adds the parts of a run of characters whose dots have not been seen.
    fn join_characters(&mut self, run: &(Dot, T::Entry)) -> bool {
        let (place, mut unseen) = (self.place(run.0.replica), <Few<_>>::default());
        let (first, last) = (run.0.seq, runs::last_seq::<T>(run));
        if let Some(replica) = self.index.replica(place) {
            replica.context.for_each_gap(first, last, |first, last| unseen.push((first, last)));
        }
        self.index.see(place, first, last);
        let mut add = |(dot, entry): &(Dot, T::Entry)| {
            let mut at = At::new(&self.ids, &mut self.unknown, ROOT);
            let slot = self.root.take_in_copy(&mut at, LocalDot::new(place, dot.seq), entry);
            self.index.add_run(place, (dot.seq, runs::span::<T>(entry)), slot, T::is_same_slot);
        };
        if *unseen == [(first, last)] {
            add(run);
        } else {
            runs::cut::<T>(run, &mut unseen.iter().copied(), &mut |part| add(&part));
        }
        !unseen.is_empty()
    }

    /// Adds entries at once, if their dots come after all others of their replica.
    fn join_run(&mut self, run: &[(Dot, T::Entry)]) -> bool {
        let (first, count) = (run[0].0, run.len() as u64);
        let place = self.place(first.replica);
        if self.index.replica(place).is_some_and(|replica| replica.context.max() >= first.seq) {
            return false;
        }
        self.index.see(place, first.seq, first.seq + (count - 1));
        let mut at = At::new(&self.ids, &mut self.unknown, ROOT);
        let entries = &mut run.iter().map(|(_, entry)| entry);
        let slot = self.root.take_in_run(&mut at, LocalDot::new(place, first.seq), entries);
        self.index.add_run(place, (first.seq, count), slot, T::is_same_slot);
        true
    }

    /// Adds an entry, unless its dot has been seen.
    pub(crate) fn join_entry(
        &mut self,
        dot: Dot,
        insert: impl FnOnce(&mut T, &mut At<'_>, LocalDot) -> T::Slot,
    ) -> bool {
        let place = self.place(dot.replica);
        self.insert_entry(place, dot.seq, insert)
    }

    /// Marks dots as seen and removes the live ones. If many entries are gone, it also frees their memory.
    #[inline]
    pub(crate) fn join_dead(&mut self, dead: &CausalContext) -> bool {
        !dead.is_empty() && self.join_some_dead(dead)
    }

    fn join_some_dead(&mut self, dead: &CausalContext) -> bool {
        let mut changed = false;
        // Go backwards, because views find the newest entries fastest.
        for (id, dead) in dead.iter().rev() {
            if self.index.ended().get(id).is_some_and(|gone| gone.is_superset(dead)) {
                continue;
            }
            let place = self.place(id);
            for (first, last) in dead.iter().rev() {
                changed |= self.remove_dots(place, first, last);
            }
        }
        if self.index.wants_repack() {
            self.repack();
        }
        changed
    }

    /// Merges another document into this one and returns whether anything changed.
    ///
    /// If both documents know the same about a replica, that replica costs one step per run. Otherwise it
    /// costs a bitmap per 256 dots, plus the difference.
    pub fn merge_from(&mut self, other: &Self) -> bool {
        let has_all_causes = self.has_all_causes && other.has_all_causes;
        let News { live, dead } = other.news_since(self);
        let mut changed = false;
        for (dot, kept) in other.unread.among(&other.ids, &live) {
            changed |= self.join_unread(dot, kept);
        }
        if let Some(source) = other.source() {
            self.join_source(other, source, &live);
        }
        let mut copies = Vec::new();
        for (there, number, dots) in live {
            let Some(replica) = other.index.replica(there) else { continue };
            let here = self.place(replica.id);
            let near = replica.slots(number, dots).map(|(_, slot)| self.root.look_ahead(&other.root, slot));
            black_box(near.fold(0, |all, one| all ^ one));
            if T::HAS_RUNS && replica.runs(number, dots).any(|(_, count, _)| count > 1) {
                copies.clear();
                other.copy_entries((there, replica), number, dots, &mut copies);
                changed |= self.join_entries(&copies);
                continue;
            }
            for (seq, slot) in replica.slots(number, dots) {
                let from = (LocalDot::new(there, seq), slot);
                changed |= self.insert_entry(here, seq, |root, at, dot| {
                    root.take_in_from(at, dot, &other.root, other.look(), from)
                });
            }
        }
        changed |= self.join_dead(&dead);
        self.has_all_causes = has_all_causes;
        changed
    }

    /// Merges two documents into each other, so that they are equal. Returns whether either one changed.
    ///
    /// Call it as `Doc::sync(&mut laptop, &mut phone)`. A method could hide one of your struct.
    pub fn sync(one: &mut Self, other: &mut Self) -> bool {
        one.merge_from(other) | other.merge_from(one)
    }

    /// Returns the position of `id` in the id table, and adds the id if necessary.
    pub(super) fn place(&mut self, id: ReplicaId) -> u32 {
        // Each new dot passes here. A caller that knows its origin sets the flag again.
        self.has_all_causes = false;
        let place = self.ids.intern(id);
        if self.index.replica(place).is_none() {
            self.index.push_replica(id);
        }
        place
    }

    /// Adds an entry, unless its dot has been seen. A seen dot is already live, or gone.
    fn insert_entry(
        &mut self,
        place: u32,
        seq: u64,
        insert: impl FnOnce(&mut T, &mut At<'_>, LocalDot) -> T::Slot,
    ) -> bool {
        if !self.index.see(place, seq, seq) {
            return false;
        }
        let mut at = At::new(&self.ids, &mut self.unknown, ROOT);
        let slot = insert(&mut self.root, &mut at, LocalDot::new(place, seq));
        self.index.add(place, seq, slot, T::is_same_slot);
        true
    }

    /// Marks dots as seen and removes the live ones.
    fn remove_dots(&mut self, place: u32, first: u64, mut last: u64) -> bool {
        let mut changed = self.index.see(place, first, last);
        if let Some(source) = &mut self.unread.source {
            source.remove(place, first, last);
        }
        while let Some(seq) = self.last_live(place, first, last) {
            changed = true;
            let from = self.remove_last(place, first, seq);
            if from == first {
                break;
            }
            last = from - 1;
        }
        changed
    }

    /// Removes a live dot, and if the view can do this at once, others of its block from `first` on. Returns the number
    /// of the first dot that is certainly gone.
    fn remove_last(&mut self, place: u32, first: u64, seq: u64) -> u64 {
        let dot = LocalDot::new(place, seq);
        if !self.unread.is_empty() && self.remove_unread(dot) {
            return seq;
        }
        let mut at = At::new(&self.ids, &mut self.unknown, ROOT);
        if !T::HAS_RUNS || seq == first || !self.unread.is_empty() {
            if let Some(slot) = self.index.remove(place, seq) {
                self.root.take_out(&mut at, dot, slot);
            }
            return seq;
        }
        let first = first.max(seq / BLOCK * BLOCK);
        for (first, count, slot) in self.index.remove_runs(place, first, seq).iter().rev() {
            let first = LocalDot::new(place, *first);
            if *count == 1 {
                self.root.take_out(&mut at, first, *slot);
            } else {
                self.root.take_out_run(&mut at, first, *count, *slot);
            }
        }
        first
    }

    /// Returns the highest live dot of a replica from `first` to `last`.
    fn last_live(&self, place: u32, first: u64, last: u64) -> Option<u64> {
        let replica = self.index.replica(place)?;
        if first == last {
            replica.is_live(first).then_some(first)
        } else {
            replica.last_live_in(first, last)
        }
    }
}

/// Returns whether two entries are a part of one run.
fn is_run<T: Crdt>((one, entry): &(Dot, T::Entry), (next, other): &(Dot, T::Entry)) -> bool {
    T::HAS_RUNS && (one.replica, one.seq + 1) == (next.replica, next.seq) && T::joins(entry, other)
}
