//! Entries that this build cannot read. They are kept, merged and forwarded as bytes.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem;

use super::source::Source;
use super::{Delta, Doc, ROOT};
use crate::clock::{BLOCK, Bits, CausalContext, Stamp};
use crate::cold_box::ColdBox;
use crate::dot::Dot;
use crate::few::{Carrier, Few};
use crate::sort;
use crate::view::{At, Crdt, Ids, LocalDot, RawEntry};

/// The unreadable entries of a document, stored outside its view.
#[derive(Clone, Default)]
pub(super) struct UnreadableStore {
    entries: BTreeMap<LocalDot, RawEntry>,
    /// The largest timestamp of any entry since the map was last empty.
    latest: Option<Stamp>,
    /// The number of entries that the view does not [track](At::is_tracked).
    untracked: usize,
    pub(super) source: Option<Box<Source>>,
}

/// Entries as raw bytes, ascending by dot.
pub(crate) type RawEntries = Vec<(Dot, RawEntry)>;

/// The entries of a delta in which some are unreadable or only partly readable. Such deltas are rare, so this struct is
/// boxed and costs other deltas nothing.
pub(crate) struct MixedEntries<T: Crdt> {
    readable: Vec<(Dot, T::Entry)>,
    unreadable: RawEntries,
    /// The original bytes of the entries in `readable` whose key or value was only partly decoded.
    originals: RawEntries,
}

impl<T: Crdt> Carrier<(Dot, T::Entry)> for ColdBox<MixedEntries<T>> {
    fn items(&self) -> &[(Dot, T::Entry)] {
        &self.readable
    }

    fn items_mut(&mut self) -> &mut Vec<(Dot, T::Entry)> {
        &mut self.readable
    }

    fn into_items(self) -> Vec<(Dot, T::Entry)> {
        self.into_inner().readable
    }
}

impl<T: Crdt> Clone for MixedEntries<T> {
    fn clone(&self) -> Self {
        Self {
            readable: self.readable.clone(),
            unreadable: self.unreadable.clone(),
            originals: self.originals.clone(),
        }
    }
}

impl UnreadableStore {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn latest(&self) -> Option<Stamp> {
        self.latest
    }

    pub(super) fn get_cloned(&self, ids: &Ids, dot: Dot) -> Option<(Dot, RawEntry)> {
        Some((dot, self.entries.get(&LocalDot::new(ids.position(dot.replica)?, dot.seq))?.clone()))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (LocalDot, &RawEntry)> + '_ {
        self.entries.iter().map(|(dot, kept)| (*dot, kept))
    }

    /// Returns copies of the entries in `live`, whose items are `(position in the id table, block number, dots)`.
    pub(super) fn entries_in(&self, ids: &Ids, live: &[(u32, u64, Bits)]) -> RawEntries {
        let mut found = Vec::new();
        if self.is_empty() {
            return found;
        }
        for &(position, number, dots) in live {
            let base = number * BLOCK;
            let block = self
                .entries
                .range(LocalDot::new(position, base)..=LocalDot::new(position, base + (BLOCK - 1)));
            let selected = block.filter(|(dot, _)| dots.contains(dot.seq() - base));
            found.extend(selected.map(|(dot, kept)| (ids.dot(*dot), kept.clone())));
        }
        found
    }

    /// Replaces each dot with the result of `remap`.
    pub(super) fn remap_dots(&mut self, remap: &dyn Fn(LocalDot) -> LocalDot) {
        for (dot, kept) in mem::take(&mut self.entries) {
            self.entries.insert(remap(dot), kept);
        }
        if let Some(source) = &mut self.source {
            source.remap_dots(remap);
        }
    }

    fn insert(&mut self, dot: LocalDot, kept: RawEntry) {
        self.latest = self.latest.max(kept.stamp);
        self.entries.insert(dot, kept);
    }

    fn remove(&mut self, dot: LocalDot) -> Option<RawEntry> {
        let kept = self.entries.remove(&dot);
        if self.entries.is_empty() {
            self.latest = None;
        }
        kept
    }

    /// Returns the heap memory in bytes. It assumes that the nodes of the tree are half full.
    pub(super) fn heap_bytes(&self) -> usize {
        let nodes = 2 * self.entries.len() * size_of::<(LocalDot, RawEntry)>();
        let source = self.source.as_ref().map_or(0, |source| source.heap_bytes());
        nodes + source + self.entries.values().map(|kept| kept.bytes.len()).sum::<usize>()
    }
}

/// # Counting unreadable entries
impl<T: Crdt> Doc<T> {
    /// Returns whether one of these dots has a live entry that this build cannot read.
    #[inline(never)]
    pub(crate) fn has_unreadable_among(&self, dots: &CausalContext) -> bool {
        self.unreadable.iter().any(|(dot, _)| dots.contains(self.ids.dot(dot)))
    }

    /// Returns the number of live entries with a key or value that this build cannot read.
    ///
    /// Such an entry comes from a newer build, for example one whose enum has another variant. The document
    /// keeps, merges and forwards the entry. Reads skip it and show the other entries of the same path. The
    /// entry becomes readable when a build that knows the value loads the document. `Doc::unreadable` returns
    /// the path of each one.
    #[must_use]
    pub fn unreadable_len(&self) -> usize {
        self.unreadable.len()
    }

    /// Returns whether any tombstone could hide an unreadable entry, because the view does not know its key.
    pub(super) fn is_collection_blocked(&self) -> bool {
        self.unreadable.untracked > 0
    }

    /// Adds an unreadable entry, unless its dot has been seen.
    #[inline(never)]
    pub(crate) fn join_unreadable(&mut self, dot: Dot, kept: RawEntry) -> bool {
        let position = self.intern_replica(dot.replica);
        if !self.index.mark_seen(position, dot.seq, dot.seq) {
            return false;
        }
        self.index.add_unreadable(position, dot.seq);
        self.insert_unreadable(LocalDot::new(position, dot.seq), kept);
        true
    }

    /// Moves a delta's unreadable entries and original bytes into the document. The readable entries stay in the delta.
    #[cold]
    #[inline(never)]
    pub(super) fn join_kept_bytes(&mut self, delta: &mut Delta<T>) -> bool {
        let [unread, originals] = delta.take_kept();
        for (dot, original) in originals {
            self.join_original(dot, original);
        }
        let mut changed = false;
        for (dot, kept) in unread {
            changed |= self.join_unreadable(dot, kept);
        }
        changed
    }

    /// Stores an unreadable entry. The caller adds its dot to the index.
    pub(super) fn insert_unreadable(&mut self, dot: LocalDot, kept: RawEntry) {
        let mut at = At::new(&self.ids, &mut self.unknown, ROOT);
        (kept.mark)(&mut self.root, &mut at, dot, &kept.bytes, true);
        self.unreadable.untracked += usize::from(!at.is_tracked);
        self.unreadable.insert(dot, kept);
    }

    /// Removes an unreadable entry and returns whether there was one.
    #[cold]
    #[inline(never)]
    pub(super) fn remove_unreadable(&mut self, dot: LocalDot) -> bool {
        let Some(kept) = self.unreadable.remove(dot) else { return false };
        self.index.remove_unreadable(dot.replica(), dot.seq());
        let mut at = At::new(&self.ids, &mut self.unknown, ROOT);
        (kept.mark)(&mut self.root, &mut at, dot, &kept.bytes, false);
        self.unreadable.untracked = self.unreadable.untracked.saturating_sub(usize::from(!at.is_tracked));
        true
    }

    /// Returns the unreadable entries.
    #[cfg(feature = "codec")]
    pub(crate) fn unread_entries(&self) -> impl Iterator<Item = (Dot, &RawEntry)> + '_ {
        self.unreadable.iter().map(|(dot, kept)| (self.ids.dot(dot), kept))
    }
}

impl<T: Crdt> Delta<T> {
    /// Returns the number of entries with a key or value that this build cannot read: see
    /// [`Doc::unreadable_len`]. They are not among the [`entries`](Delta::entries).
    #[must_use]
    pub fn unreadable_len(&self) -> usize {
        self.unread().len()
    }

    /// Returns the unreadable entries, ascending by dot.
    #[inline]
    pub(crate) fn unread(&self) -> &[(Dot, RawEntry)] {
        self.entries.carrier().map_or(&[], |mixed| &mixed.unreadable)
    }

    /// Returns the bytes of the entries whose key or value was read only in part, ascending by dot.
    #[inline]
    pub(crate) fn originals(&self) -> &[(Dot, RawEntry)] {
        self.entries.carrier().map_or(&[], |mixed| &mixed.originals)
    }

    /// Adds unreadable entries and original bytes, ascending by dot, to a delta that has none.
    #[inline(never)]
    pub(crate) fn put_kept(&mut self, [unread, originals]: [RawEntries; 2]) {
        if !unread.is_empty() || !originals.is_empty() {
            let read = mem::take(&mut self.entries).into_vec();
            self.entries =
                Few::Carried(ColdBox::new(MixedEntries { readable: read, unreadable: unread, originals }));
        }
    }

    pub(crate) fn with_kept(mut self, kept: [RawEntries; 2]) -> Self {
        self.put_kept(kept);
        self
    }

    /// Removes and returns the unreadable entries and the original bytes.
    #[inline(never)]
    pub(super) fn take_kept(&mut self) -> [RawEntries; 2] {
        let Some(mixed) = self.entries.take_carrier() else { return Default::default() };
        let MixedEntries { readable: read, unreadable: unread, originals } = mixed.into_inner();
        self.entries = read.into();
        [unread, originals]
    }
}

/// Merges the unreadable entries and the original bytes of two deltas, and leaves out the dead dots of both.
pub(super) fn join_kept(
    mut one: [RawEntries; 2],
    other: [RawEntries; 2],
    dead: [&CausalContext; 2],
) -> [RawEntries; 2] {
    for (kept, more) in one.iter_mut().zip(other) {
        kept.extend(more);
        kept.retain(|(dot, _)| !dead.iter().any(|dead| dead.contains(*dot)));
        sort::by_dot(kept);
        kept.dedup_by_key(|(dot, _)| *dot);
    }
    one
}
