//! Builds a document from decoded entries that arrive in any order.

use alloc::vec::{self, Vec};
use core::convert::Infallible;
use core::iter::Peekable;
use core::mem;
use core::ops::Range;

use super::index::{MAX_IDLE_RUNS, MIN_IDLE_REPLICAS};
use super::{Doc, ROOT};
use crate::clock::{CausalContext, Intervals};
use crate::dot::{Dot, ReplicaId};
use crate::sort;
use crate::view::{At, Crdt, LocalDot, RawEntry, runs};

/// Builds a new document whose dots are known before its entries arrive.
///
/// The index is built last and in dot order, because any other insertion order is several times slower.
pub(crate) struct DocBuilder<'a, T: Crdt> {
    doc: Doc<T>,
    live: &'a [(ReplicaId, Intervals)],
    /// The slot of each dot, by the dot's position in the order of dots.
    slots: Vec<Option<T::Slot>>,
    /// The dots of texts, and their slots.
    texts: (Vec<TextRun>, Vec<T::Slot>),
}

/// Consecutive dots of a text: the replica's position in the id table, the first sequence number, and the range in the
/// list of text slots.
type TextRun = (u32, u64, Range<usize>);

impl<'a, T: Crdt> DocBuilder<'a, T> {
    /// Creates a document for these live dots, ascending by id. `entries` is their total number. The position
    /// of a replica in the id table is its position in `live`.
    pub(crate) fn new(live: &'a [(ReplicaId, Intervals)], entries: usize) -> Self {
        let mut doc = Doc::<T>::default();
        doc.ids.reserve(live.len());
        doc.index.reserve(live.len());
        for (id, seqs) in live {
            let position = doc.intern_replica(*id);
            doc.index.mark_all_seen(position, seqs.clone());
        }
        Self { doc, live, slots: Vec::with_capacity(entries), texts: Default::default() }
    }

    /// Adds the entry of `dot` and returns its slot. `rank` is the dot's index in dot order. Call it once per dot.
    pub(crate) fn insert_entry<E>(
        &mut self,
        (rank, dot): (usize, LocalDot),
        insert: impl FnOnce(&mut T, &mut At<'_>, LocalDot) -> Result<T::Slot, E>,
    ) -> Result<T::Slot, E> {
        let mut at = At::new(&self.doc.ids, &mut self.doc.unknown, ROOT);
        let slot = insert(&mut self.doc.root, &mut at, dot)?;
        // Grow in steps, so that only entries that exist touch memory.
        if rank == self.slots.len() {
            self.slots.push(Some(slot));
            return Ok(slot);
        }
        if rank > self.slots.len() {
            self.slots.resize(rank + 1, None);
        }
        self.slots[rank] = Some(slot);
        Ok(slot)
    }

    /// Adds a decoded entry, with its original bytes if it was read only in part.
    #[cold]
    pub(crate) fn add(&mut self, at: (usize, LocalDot), entry: T::Entry, original: Option<RawEntry>) {
        let Ok(_) = self.insert_entry::<Infallible>(at, |root, at, dot| Ok(root.take_in(at, dot, entry)));
        if let Some(original) = original {
            self.doc.source_mut().originals.insert(at.1, original);
        }
    }

    /// Stores the raw bytes of an unreadable entry. `rank` is the dot's index in dot order.
    #[cold]
    pub(crate) fn insert_unreadable(&mut self, (rank, dot): (usize, LocalDot), kept: RawEntry) {
        self.doc.insert_unreadable(dot, kept);
        if rank >= self.slots.len() {
            self.slots.resize(rank + 1, None);
        }
    }

    /// Adds a text to the view. `runs` lists its dots as `(replica position, first, last)`. `insert` must pass the slot
    /// of each dot to its last argument. If `insert` returns false, nothing is added.
    pub(crate) fn insert_text(
        &mut self,
        runs: &[(u32, u64, u64)],
        insert: impl FnOnce(&mut T, &mut At<'_>, &mut dyn FnMut(T::Slot)) -> bool,
    ) -> bool {
        let mut at = At::new(&self.doc.ids, &mut self.doc.unknown, ROOT);
        let (texts, slots) = &mut self.texts;
        let mut from = slots.len();
        if !insert(&mut self.doc.root, &mut at, &mut |slot| slots.push(slot)) {
            return false;
        }
        texts.extend(runs.iter().map(|(position, first, last)| {
            let slots = from..from + (last - first) as usize + 1;
            from = slots.end;
            (*position, *first, slots)
        }));
        true
    }

    /// Returns the document after every entry has been added.
    pub(crate) fn finish(self) -> Doc<T> {
        let Self { mut doc, live, slots, texts } = self;
        if !doc.unreadable.is_empty() || !texts.0.is_empty() {
            fill_with_gaps(&mut doc, live, &slots, texts);
            return doc;
        }
        let mut slots = slots.as_slice();
        for (position, (_, seqs)) in (0u32..).zip(live) {
            for (first, last) in seqs.iter() {
                let (run, rest) = slots.split_at((last - first) as usize + 1);
                doc.index.extend(
                    position,
                    first,
                    run.iter().map(|slot| slot.expect("every entry was added")),
                    T::is_same_slot,
                );
                slots = rest;
            }
        }
        doc
    }
}

/// Entries that are in the view, but not yet in the index, as runs of `(first dot, length, slot)`.
pub(crate) struct Unindexed<S>(Vec<(LocalDot, u64, S)>);

impl<S> Default for Unindexed<S> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Crdt> Doc<T> {
    /// Marks decoded dots as seen, without removing the entries of live ones.
    pub(crate) fn mark_seen(&mut self, mut dots: CausalContext) {
        // Many replicas without entries bypass the id table, because a repack would remove them again.
        let has_many_idle = dots.replicas() >= self.index.replicas().len() + MIN_IDLE_REPLICAS
            && self.index.ended().dots().is_none();
        let sets = &mut **dots.sets_mut();
        let mut idle = 0;
        for at in 0..sets.len() {
            let (id, seqs) = &mut sets[at];
            if has_many_idle && seqs.runs() <= MAX_IDLE_RUNS && self.ids.position(*id).is_none() {
                sets.swap(idle, at);
                idle += 1;
            } else {
                let position = self.intern_replica(*id);
                self.index.mark_all_seen(position, mem::take(seqs));
            }
        }
        if idle > 0 {
            self.has_all_causes = false;
            self.index.add_ended(&CausalContext::packed_from(&sets[..idle]));
        }
        if self.index.should_repack(T::COLLECTION_DEPTH) {
            self.repack();
        }
    }

    /// Works like [`join_owned`](Self::join_owned), but defers the index update until
    /// [`index_deferred`](Self::index_deferred). Duplicates are not detected until then, so each dot must be passed at
    /// most once.
    pub(crate) fn join_deferred(
        &mut self,
        (dot, entry): (Dot, T::Entry),
        Unindexed(deferred): &mut Unindexed<T::Slot>,
    ) {
        if runs::span::<T>(&entry) > 1 {
            self.join_owned((dot, entry));
            return;
        }
        let dot = LocalDot::new(self.intern_replica(dot.replica), dot.seq);
        if self.index.replica(dot.replica()).is_some_and(|replica| replica.context.contains(dot.seq())) {
            return;
        }
        let slot = self.root.take_in(&mut At::new(&self.ids, &mut self.unknown, ROOT), dot, entry);
        match deferred.last_mut() {
            Some((first, len, run_slot))
                if LocalDot::new(first.replica(), first.seq() + *len) == dot
                    && T::is_same_slot(*run_slot, slot) =>
            {
                *len += 1;
            }
            _ => deferred.push((dot, 1, slot)),
        }
    }

    /// Adds the deferred dots to the index, in dot order.
    pub(crate) fn index_deferred(&mut self, Unindexed(mut deferred): Unindexed<T::Slot>) {
        sort::by_key(&mut deferred, |(first, ..)| *first);
        for (first, len, slot) in deferred {
            self.index.mark_seen(first.replica(), first.seq(), first.seq() + (len - 1));
            self.index.add_run(first.replica(), (first.seq(), len), slot, T::is_same_slot);
        }
    }
}

/// The slow path of `finish`: builds the index when some entries are unreadable or belong to texts.
#[cold]
fn fill_with_gaps<T: Crdt>(
    doc: &mut Doc<T>,
    live: &[(ReplicaId, Intervals)],
    mut slots: &[Option<T::Slot>],
    (mut texts, text_slots): (Vec<TextRun>, Vec<T::Slot>),
) {
    sort::by_key(&mut texts, start_of);
    let mut texts = texts.into_iter().peekable();
    for (position, (_, seqs)) in (0u32..).zip(live) {
        for (first, last) in seqs.iter() {
            add_texts_before(doc, &mut texts, &text_slots, (position, first));
            let (run, rest) = slots.split_at((last - first) as usize + 1);
            for (seq, slot) in (first..=last).zip(run) {
                match slot {
                    Some(slot) => doc.index.add(position, seq, *slot, T::is_same_slot),
                    None => doc.index.add_unreadable(position, seq),
                }
            }
            slots = rest;
        }
    }
    add_texts_before(doc, &mut texts, &text_slots, (u32::MAX, u64::MAX));
}

/// Adds to the index the remaining runs of `texts` that start before the given `(replica position, sequence number)`.
fn add_texts_before<T: Crdt>(
    doc: &mut Doc<T>,
    texts: &mut Peekable<vec::IntoIter<TextRun>>,
    text_slots: &[T::Slot],
    before: (u32, u64),
) {
    while let Some((position, first, run)) = texts.next_if(|run| start_of(run) < before) {
        let mut next = first;
        for group in text_slots[run].chunk_by(|one, next| T::is_same_slot(*one, *next)) {
            doc.index.add_run(position, (next, group.len() as u64), group[0], T::is_same_slot);
            next += group.len() as u64;
        }
    }
}

fn start_of((position, first, _): &TextRun) -> (u32, u64) {
    (*position, *first)
}
