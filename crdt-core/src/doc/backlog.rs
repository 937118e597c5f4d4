//! Lets an index or a copy follow a document in short steps, while the document changes.
//!
//! The work is a set of dots. Unlike slots, dots survive a repack and a state transfer. A whole document takes only a few runs.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::{Delta, Doc};
use crate::clock::{BLOCK, CausalContext, Intervals};
use crate::dot::ReplicaId;
use crate::view::{Crdt, Field, Indexable};

/// The dots that were added or removed since a follower of a document last read them.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Backlog {
    /// No set is empty.
    dots: BTreeMap<ReplicaId, Intervals>,
}

impl Backlog {
    /// Adds dots.
    pub fn add(&mut self, dots: &CausalContext) {
        for (id, seqs) in dots.iter() {
            self.dots.entry(id).or_default().union_with(seqs);
        }
    }

    /// Returns whether the follower has read all dots.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.dots.is_empty()
    }

    /// Removes and returns dots, until they have `len` runs and live entries. It may exceed that by one block.
    pub fn take<T: Crdt>(&mut self, doc: &Doc<T>, mut len: usize) -> CausalContext {
        let mut taken = CausalContext::default();
        while len > 0
            && let Some(mut entry) = self.dots.first_entry()
        {
            let id = *entry.key();
            let (first, last) = entry.get_mut().pop_first().expect("no set is empty");
            len -= 1;
            let mut blocks =
                doc.replica_index(id).into_iter().flat_map(|replica| replica.bits_in(first, last));
            let last_block = blocks.find(|(_, live)| {
                len = len.saturating_sub(live.len());
                len == 0
            });
            let end = last_block.map_or(last, |(base, _)| last.min(base + (BLOCK - 1)));
            taken.insert_range(id, first, end);
            if end < last {
                entry.get_mut().insert_range(end + 1, last);
            } else if entry.get().is_empty() {
                entry.remove();
            }
        }
        taken
    }
}

#[doc(hidden)]
impl<T: Crdt> Doc<T> {
    /// Returns an empty document, whose fingerprints are comparable with those of this one.
    #[must_use]
    pub fn empty_copy(&self) -> Self {
        Self::with_key(self.index.key())
    }

    /// Returns the part of the state that concerns these dots, all of which the document has seen.
    pub fn restricted_to(&self, dots: &CausalContext) -> Delta<T> {
        let mut entries = Vec::new();
        self.for_each_block(dots, &mut |replica, number, live| {
            self.copy_entries(replica, number, live, &mut entries);
        });
        let mut delta = self.delta_of(entries, self.unreadable_among(dots), CausalContext::default());
        delta.dead = dots.difference(&delta.live());
        delta
    }

    /// Calls `each` with the keys of a field that have a live entry among these dots. A key can occur several times.
    pub fn for_each_key<M: Indexable>(
        &self,
        field: &Field<T, M>,
        dots: &CausalContext,
        each: &mut dyn FnMut(&M::Key),
    ) {
        let map = field.of(&self.root);
        self.for_each_block(dots, &mut |(_, replica), number, live| {
            for slot in replica.runs(number, live).filter_map(|(.., slot)| field.slot(slot)) {
                each(map.key_in_slot(slot));
            }
        });
        // An unreadable entry has no slot. A document with only such entries tells their keys.
        let unreadable = self.unreadable_among(dots);
        if !unreadable.is_empty() {
            let mut marked = Self::new();
            for (dot, kept) in unreadable {
                marked.join_unreadable(dot, kept);
            }
            field.of(&marked.root).marked_keys(each);
        }
    }
}
