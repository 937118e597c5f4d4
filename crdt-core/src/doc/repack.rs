//! Frees the memory of removed entries, and of replicas without entries.

use alloc::vec::Vec;

use super::{Doc, ROOT};
use crate::view::{At, Crdt, Ids, LocalDot, Look, UnknownFields};

impl<T: Crdt> Doc<T> {
    /// Rebuilds the view from its entries, in slots without holes. Replicas without entries leave the id table, and
    /// the others get new positions in it.
    #[cold]
    pub(super) fn repack(&mut self) {
        let mut ids = Ids::default();
        let mut new_positions = Vec::with_capacity(self.index.replicas().len());
        for replica in self.index.replicas() {
            new_positions.push(if replica.is_idle() { None } else { Some(ids.intern(replica.id)) });
        }
        let remap = |dot: LocalDot| {
            let position = new_positions[dot.replica() as usize].expect("the replica of a live dot stays");
            LocalDot::new(position, dot.seq())
        };

        let mut copy = ViewCopy {
            old_root: &self.root,
            old_look: Look { ids: &self.ids, unknown: &self.unknown, holder: ROOT },
            ids: &ids,
            root: T::default(),
            unknown: UnknownFields::default(),
            run: Vec::new(),
        };
        self.index.reassign_slots(
            &mut |first, count, slot, emit| copy.add_slot(first, remap(first), count, slot, emit),
            T::is_same_slot,
        );
        let ViewCopy { mut root, mut unknown, .. } = copy;

        self.unreadable.remap_dots(&remap);
        for (dot, kept) in self.unreadable.iter() {
            let mut at = At::new(&ids, &mut unknown, ROOT);
            (kept.mark)(&mut root, &mut at, dot, &kept.bytes, true);
        }
        self.index.end_idle_replicas();
        self.root = root;
        self.unknown = unknown;
        self.ids = ids;
    }
}

/// A new view that is being filled with the entries of an old one.
struct ViewCopy<'a, T: Crdt> {
    old_root: &'a T,
    old_look: Look<'a>,
    ids: &'a Ids,
    root: T,
    unknown: UnknownFields,
    /// A buffer for the entries of one old slot.
    run: Vec<T::Entry>,
}

impl<T: Crdt> ViewCopy<'_, T> {
    /// Copies the entries of `count` consecutive dots that share an old slot. `old_first` and `new_first` are the first
    /// of these dots in the two id tables. `emit` receives each new slot with its number of dots, in dot order.
    fn add_slot(
        &mut self,
        old_first: LocalDot,
        new_first: LocalDot,
        count: u64,
        old_slot: T::Slot,
        emit: &mut dyn FnMut(u64, T::Slot),
    ) {
        let mut at = At::new(self.ids, &mut self.unknown, ROOT);
        if !T::HAS_RUNS || count == 1 {
            for seq in old_first.seq()..old_first.seq() + count {
                let old_dot = LocalDot::new(old_first.replica(), seq);
                let new_dot = LocalDot::new(new_first.replica(), seq);
                let entry = self.old_root.entry_at(self.old_look, old_dot, old_slot);
                emit(1, self.root.take_in(&mut at, new_dot, entry));
            }
            return;
        }
        if let Some(entry) = self.old_root.run_entry(self.old_look, old_first, count, old_slot) {
            emit(count, self.root.take_in(&mut at, new_first, entry));
            return;
        }

        self.run.clear();
        self.old_root.run_at(self.old_look, old_first, count, old_slot, &mut |entry| self.run.push(entry));
        // Entries that shared a slot can get different ones.
        let mut dot = new_first;
        for part in self.run.chunk_by(T::joins) {
            let slot = match part {
                [entry] => self.root.take_in_copy(&mut at, dot, entry),
                _ => self.root.take_in_run(&mut at, dot, &mut part.iter()),
            };
            emit(part.len() as u64, slot);
            dot = LocalDot::new(dot.replica(), dot.seq() + part.len() as u64);
        }
    }
}
