//! Preserves the parts of decoded input that re-encoding a document's entries would lose.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem;

use super::unreadable::RawEntries;
use super::{Delta, Doc};
use crate::clock::{BLOCK, Bits, CausalContext};
use crate::dot::Dot;
use crate::view::{Crdt, Ids, LocalDot, RawEntry, runs};

/// Original bytes from builds with a different schema. Most documents have none.
#[derive(Clone, Default)]
pub(crate) struct Source {
    /// The bytes of the live entries whose key or value was read only in part. Encoders write these (I2).
    pub(super) originals: BTreeMap<LocalDot, RawEntry>,
    /// The shape of the loaded data, if its records are hidden because they lack a required field.
    pub(crate) shape: Option<Box<[u8]>>,
    /// The loaded bytes, if they have texts in unknown fields. Nothing else records where these texts are.
    pub(crate) v6_bytes: Option<Box<[u8]>>,
}

impl Source {
    /// Replaces each dot with the result of `remap`.
    pub(super) fn remap_dots(&mut self, remap: &dyn Fn(LocalDot) -> LocalDot) {
        for (dot, kept) in mem::take(&mut self.originals) {
            self.originals.insert(remap(dot), kept);
        }
    }

    /// Drops the original bytes for the dots `first..=last` of one replica.
    #[cold]
    pub(super) fn remove(&mut self, position: u32, first: u64, last: u64) {
        let range = LocalDot::new(position, first)..=LocalDot::new(position, last);
        while let Some((&dot, _)) = self.originals.range(range.clone()).next() {
            self.originals.remove(&dot);
        }
    }

    /// Returns copies of the original bytes in `runs`, each given as `(first dot, last sequence number)`.
    fn originals_in(&self, ids: &Ids, runs: &mut dyn Iterator<Item = (Dot, u64)>) -> RawEntries {
        let ranges = runs.filter_map(|(first, last)| {
            let position = ids.position(first.replica)?;
            Some(LocalDot::new(position, first.seq)..=LocalDot::new(position, last))
        });
        let found = ranges.flat_map(|range| self.originals.range(range));
        found.map(|(dot, kept)| (ids.dot(*dot), kept.clone())).collect()
    }

    /// Returns the heap memory in bytes. It assumes that the nodes of the tree are half full.
    pub(super) fn heap_bytes(&self) -> usize {
        let originals =
            self.originals.values().map(|kept| 2 * size_of::<(LocalDot, RawEntry)>() + kept.bytes.len());
        originals.chain([&self.shape, &self.v6_bytes].into_iter().flatten().map(|bytes| bytes.len())).sum()
    }
}

impl<T: Crdt> Doc<T> {
    pub(crate) fn source(&self) -> Option<&Source> {
        self.unreadable.source.as_deref()
    }

    pub(crate) fn source_mut(&mut self) -> &mut Source {
        self.unreadable.source.get_or_insert_default()
    }

    /// Returns whether an encoder must write some entries as their original bytes.
    pub(crate) fn has_kept_bytes(&self) -> bool {
        !self.unreadable.is_empty() || self.source().is_some_and(|source| !source.originals.is_empty())
    }

    /// Stores the original bytes of an entry, unless its dot has been seen. Must be called before the entry is added.
    #[cold]
    pub(crate) fn join_original(&mut self, dot: Dot, original: RawEntry) {
        if !self.seen_seqs(dot.replica).is_some_and(|seen| seen.contains(dot.seq)) {
            let dot = LocalDot::new(self.intern_replica(dot.replica), dot.seq);
            self.source_mut().originals.insert(dot, original);
        }
    }

    /// Copies the shape and the original bytes for `live` from `other`, before its entries are merged. Each item of
    /// `live` is `(position in the other id table, block number, dots)`.
    #[cold]
    pub(super) fn join_source(&mut self, other: &Self, source: &Source, live: &[(u32, u64, Bits)]) {
        for &(position, number, dots) in live {
            let base = number * BLOCK;
            let block = source
                .originals
                .range(LocalDot::new(position, base)..=LocalDot::new(position, base + (BLOCK - 1)));
            for (dot, kept) in block.filter(|(dot, _)| dots.contains(dot.seq() - base)) {
                self.join_original(other.ids.dot(*dot), kept.clone());
            }
        }
        if let Some(shape) = &source.shape {
            self.source_mut().shape.get_or_insert_with(|| shape.clone());
        }
    }

    /// Returns copies of the original bytes of some live entries, in their order.
    #[inline(never)]
    pub(super) fn originals_among(&self, entries: &[(Dot, T::Entry)]) -> RawEntries {
        let mut runs = entries.iter().map(|entry| (entry.0, runs::last_seq::<T>(entry)));
        self.source().map_or_else(Vec::new, |source| source.originals_in(&self.ids, &mut runs))
    }

    /// Returns a delta of live entries, with their original bytes.
    pub(crate) fn delta_of(
        &self,
        entries: Vec<(Dot, T::Entry)>,
        unread: RawEntries,
        dead: CausalContext,
    ) -> Delta<T> {
        let mut delta = Delta::new(entries, dead);
        if self.source().is_some() || !unread.is_empty() {
            delta.put_kept([unread, self.originals_among(&delta.entries)]);
        }
        delta
    }
}
