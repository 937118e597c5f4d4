//! The merge, and its inverse, the difference.

use alloc::vec::Vec;
use core::hint::black_box;

use super::digest::{Digest, Known};
use super::index::ReplicaIndex;
use super::news::{Knows, News};
use super::unread::join_kept;
use super::{Delta, Doc, ROOT};
use crate::clock::{BLOCK, Bits, CausalContext};
use crate::dot::{Dot, ReplicaId};
use crate::few::Few;
use crate::sort;
#[cfg(feature = "codec")]
use crate::view::Look;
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

    /// Marks dots as seen, and leaves the live ones among them.
    #[cfg(feature = "codec")]
    pub(crate) fn see(&mut self, dots: &CausalContext) {
        for (id, seqs) in dots.iter() {
            let place = self.place(id);
            seqs.iter().for_each(|(first, last)| _ = self.index.see(place, first, last));
        }
        if self.index.wants_repack() {
            self.repack();
        }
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

    /// Returns the smallest delta that brings `other` up to date with `self`, removals included: other ⊔ d =
    /// other ⊔ self.
    pub fn difference(&self, other: &Self) -> Delta<T> {
        self.copy_of(self.news_since(other))
    }

    /// Returns the part of a delta that would change this document.
    pub fn news_in(&self, mut delta: Delta<T>) -> Delta<T> {
        let seen = self.context();
        let kept = join_kept(delta.take_kept(), Default::default(), [&seen; 2]);
        let mut entries = Vec::new();
        runs::extend_without::<T>(&mut entries, delta.entries.into_vec(), &|id| seen.get(id));
        Delta::new(entries, self.news_among(&delta.dead, &seen)).with_kept(kept)
    }

    /// Returns those dead dots that can change this document. `seen` is its context.
    pub(crate) fn news_among(&self, dead: &CausalContext, seen: &CausalContext) -> CausalContext {
        if !self.unread.is_empty() {
            return dead.clone();
        }
        let mut news = dead.difference(seen);
        news.union_with(&self.entries_of(dead).live());
        news
    }

    /// Returns the smallest delta that brings a state with this digest up to date with the document.
    pub fn delta_since(&self, since: &Digest) -> Delta<T> {
        self.copy_of(self.news_for(|id| since.get(id), None, |_, _| false))
    }

    /// Returns the whole document as a delta.
    pub fn to_delta(&self) -> Delta<T> {
        self.delta_since(&Digest::default())
    }

    /// Returns the live dots, and the dots that were seen and are gone.
    #[cfg(feature = "codec")]
    pub(crate) fn dots(&self) -> (CausalContext, CausalContext) {
        let (mut live, mut dead) = (CausalContext::default(), CausalContext::default());
        for (_, replica) in self.sorted_replicas() {
            for (first, last) in replica.context.iter() {
                let mut next = first;
                replica.for_each_dead(first, last, |from, to| {
                    live.insert_range(replica.id, next, from - 1);
                    dead.insert_range(replica.id, from, to);
                    next = to + 1;
                });
                live.insert_range(replica.id, next, last);
            }
        }
        if let Some(ended) = self.index.ended().dots() {
            dead.union_with(ended);
        }
        (live, dead)
    }

    /// Calls `each` for every readable live entry, in the order of dots, until a call fails.
    #[cfg(feature = "codec")]
    pub(crate) fn try_for_each_slot<E>(
        &self,
        mut each: impl FnMut(Look<'_>, LocalDot, T::Slot) -> Result<(), E>,
    ) -> Result<(), E> {
        for (place, replica) in self.sorted_replicas() {
            replica.try_for_each_slot(|seq, slot| each(self.look(), LocalDot::new(place, seq), slot))?;
        }
        Ok(())
    }

    /// Returns whether this holds for the slots of all readable live entries.
    #[cfg(feature = "codec")]
    pub(crate) fn all_slots(&self, holds: impl Fn(T::Slot) -> bool) -> bool {
        self.index.replicas().iter().all(|replica| {
            replica.blocks().all(|(number, dots)| replica.runs(number, dots).all(|(.., slot)| holds(slot)))
        })
    }

    /// Calls `each` with copies of all readable live entries, as runs, in the order of dots, until a call fails.
    #[cfg(feature = "codec")]
    pub(crate) fn try_for_each_run<E>(
        &self,
        mut each: impl FnMut(&(Dot, T::Entry)) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut copies = Vec::new();
        for (place, replica) in self.sorted_replicas() {
            for (number, dots) in replica.blocks() {
                copies.clear();
                self.copy_entries((place, replica), number, dots, &mut copies);
                copies.iter().try_for_each(&mut each)?;
            }
        }
        Ok(())
    }

    /// Returns the index of each replica with its position in the id table, in the order of ids.
    #[cfg(feature = "codec")]
    fn sorted_replicas(&self) -> impl Iterator<Item = (u32, &ReplicaIndex<T::Slot>)> + '_ {
        self.ids.sorted().into_iter().filter_map(|place| Some((place, self.index.replica(place)?)))
    }

    /// Returns the dots and entries that another document lacks. If both know the same about a replica, this
    /// costs a comparison of two sums, without a look at the dots.
    fn news_since(&self, other: &Self) -> News {
        let is_comparable = self.index.key() == other.index.key();
        self.news_for(
            |id| other.replica_index(id),
            other.index.ended().dots(),
            |replica, known| is_comparable && replica.agrees_with(known),
        )
    }

    /// Returns the dots and entries that another state lacks. `known` returns that state's knowledge of a
    /// replica. If it has none, `ended` can have dots of that replica. Replicas for which `is_all` returns true are skipped.
    fn news_for<'a, K: Knows + 'a>(
        &self,
        known: impl Fn(ReplicaId) -> Option<&'a K>,
        ended: Option<&CausalContext>,
        is_all: impl Fn(&ReplicaIndex<T::Slot>, &K) -> bool,
    ) -> News {
        let replicas =
            (0..).zip(self.index.replicas()).map(|(place, replica)| (place, replica, known(replica.id)));
        let is_news =
            |replica: &ReplicaIndex<_>, known: Option<&K>| known.is_none_or(|known| !is_all(replica, known));
        let mut replicas: Vec<_> = replicas.filter(|(_, replica, known)| is_news(replica, *known)).collect();
        sort::by_key(&mut replicas, |(_, replica, _)| replica.id);
        let gather = |news: &mut News, place, replica: &ReplicaIndex<T::Slot>, known: Option<&K>| match known
        {
            Some(known) => news.gather(place, replica, known),
            None => {
                let gone = ended.and_then(|ended| ended.get(replica.id)).cloned().unwrap_or_default();
                news.gather(place, replica, &Known { context: gone, ..Known::default() });
            }
        };
        let mut news = News::default();
        for (place, replica, known) in replicas {
            gather(&mut news, place, replica, known);
        }
        if let Some(own) = self.index.ended().dots() {
            // These replicas have no live dots, so they need no position.
            let mut gone = News::default();
            for (id, seen) in own.iter() {
                gather(&mut gone, u32::MAX, &ReplicaIndex::idle(id, seen.clone()), known(id));
            }
            news.dead.union_with(&gone.dead);
        }
        news
    }

    /// Builds the delta with these differences.
    fn copy_of(&self, News { live, dead }: News) -> Delta<T> {
        let unread = self.unread.among(&self.ids, &live);
        let room = if T::HAS_RUNS { 0 } else { live.iter().map(|(.., dots)| dots.len()).sum() };
        let mut entries = Vec::with_capacity(room);
        for (place, number, dots) in live {
            let Some(replica) = self.index.replica(place) else { continue };
            self.copy_entries((place, replica), number, dots, &mut entries);
        }
        self.delta_of(entries, unread, dead)
    }

    /// Appends copies of the readable live entries among some dots of one block.
    #[inline(never)]
    pub(super) fn copy_entries(
        &self,
        (place, replica): (u32, &ReplicaIndex<T::Slot>),
        number: u64,
        dots: Bits,
        to: &mut Vec<(Dot, T::Entry)>,
    ) {
        if !T::HAS_RUNS {
            for (seq, slot) in replica.slots(number, dots) {
                let entry = self.root.entry_at(self.look(), LocalDot::new(place, seq), slot);
                to.push((Dot::new(replica.id, seq), entry));
            }
            return;
        }
        for (first, count, slot) in replica.runs(number, dots) {
            let dot = LocalDot::new(place, first);
            let one = match count {
                1 => Some(self.root.entry_at(self.look(), dot, slot)),
                _ => self.root.run_entry(self.look(), dot, count, slot),
            };
            if let Some(entry) = one {
                to.push((Dot::new(replica.id, first), entry));
                continue;
            }
            let mut seqs = first..;
            self.root.run_at(self.look(), dot, count, slot, &mut |entry| {
                to.extend(seqs.next().map(|seq| (Dot::new(replica.id, seq), entry)));
            });
        }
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
