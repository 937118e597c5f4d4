//! Frees the memory of removed entries, and of replicas without entries.

use alloc::vec::Vec;

use super::{Doc, ROOT};
use crate::view::{At, Crdt, Ids, LocalDot, Look, Unknown};

impl<T: Crdt> Doc<T> {
    /// Rebuilds the view from its entries, in slots without holes. Replicas without entries leave the id table, and
    /// the others get new positions in it.
    #[cold]
    pub(super) fn repack(&mut self) {
        let mut ids = Ids::default();
        let mut places = Vec::with_capacity(self.index.replicas().len());
        for replica in self.index.replicas() {
            places.push(if replica.is_idle() { None } else { Some(ids.intern(replica.id)) });
        }
        let moved = |dot: LocalDot| {
            let place = places[dot.replica() as usize].expect("the replica of a live dot stays");
            LocalDot::new(place, dot.seq())
        };

        let look = Look { ids: &self.ids, unknown: &self.unknown, holder: ROOT };
        let mut root = T::default();
        let mut unknown = Unknown::default();
        let mut run = Vec::new();
        let mut slots = |first: LocalDot, count, slot, new: &mut dyn FnMut(u64, T::Slot)| {
            let mut at = At::new(&ids, &mut unknown, ROOT);
            if !T::HAS_RUNS || count == 1 {
                for dot in (first.seq()..first.seq() + count).map(|seq| LocalDot::new(first.replica(), seq)) {
                    new(1, root.take_in(&mut at, moved(dot), self.root.entry_at(look, dot, slot)));
                }
                return;
            }
            if let Some(entry) = self.root.run_entry(look, first, count, slot) {
                return new(count, root.take_in(&mut at, moved(first), entry));
            }
            run.clear();
            self.root.run_at(look, first, count, slot, &mut |entry| run.push(entry));
            // Entries that shared a slot can get different ones.
            let mut dot = moved(first);
            for part in run.chunk_by(T::joins) {
                let slot = match part {
                    [entry] => root.take_in_copy(&mut at, dot, entry),
                    _ => root.take_in_run(&mut at, dot, &mut part.iter()),
                };
                new(part.len() as u64, slot);
                dot = LocalDot::new(dot.replica(), dot.seq() + part.len() as u64);
            }
        };
        self.index.give_out(&mut slots, T::is_same_slot);
        self.unread.move_dots(&moved);
        for (dot, kept) in self.unread.iter() {
            let mut at = At::new(&ids, &mut unknown, ROOT);
            (kept.mark)(&mut root, &mut at, dot, &kept.bytes, true);
        }
        self.index.end_idle_replicas();
        self.root = root;
        self.unknown = unknown;
        self.ids = ids;
    }
}
