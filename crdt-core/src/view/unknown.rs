//! Entries of fields that this build does not know.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use super::{Ids, LocalDot};

/// An entry of a field from a newer build: its tag and its original bytes.
///
/// It is merged, forwarded and included in fingerprints like any other entry. So nothing is lost between an
/// old and a new build. The entry shows as soon as a build knows the field.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Opaque {
    /// The tag of the field.
    pub tag: u32,
    /// The rest of the entry, undecoded.
    pub bytes: Box<[u8]>,
}

/// The opaque entries, stored outside the view, by the holder of their struct.
///
/// A struct has no memory for them, so its holder stores them. The document does it for the root. A map does
/// it for its values, each under the slot number of its key. So a map that removes a key can remove them too.
#[derive(Clone, Default, Debug)]
pub(crate) struct Unknown(BTreeMap<(u32, LocalDot), Opaque>);

impl Unknown {
    /// Returns whether there are entries for the value at `holder`.
    pub(crate) fn holds(&self, holder: u32) -> bool {
        !self.0.is_empty() && self.dots(holder).next().is_some()
    }

    /// Returns the heap memory in bytes. It assumes that the nodes of the tree are half full.
    pub(crate) fn heap_bytes(&self) -> usize {
        let nodes = 2 * self.0.len() * size_of::<((u32, LocalDot), Opaque)>();
        nodes + self.0.values().map(|entry| entry.bytes.len()).sum::<usize>()
    }

    /// Returns the dots of the entries for the value at `holder`.
    pub(crate) fn dots(&self, holder: u32) -> impl Iterator<Item = LocalDot> + '_ {
        self.entries(holder).map(|(dot, _)| dot)
    }

    /// Returns the entries for the value at `holder`.
    pub(crate) fn entries(&self, holder: u32) -> impl Iterator<Item = (LocalDot, &Opaque)> + '_ {
        let first = (holder, LocalDot::new(0, 0));
        let last = (holder, LocalDot::new(u32::MAX, u64::MAX));
        self.0.range(first..=last).map(|(&(_, dot), entry)| (dot, entry))
    }
}

/// The context of a view during a change: the replica ids, and the store for unknown fields.
#[derive(Debug)]
pub struct At<'a> {
    pub(crate) ids: &'a Ids,
    pub(crate) unknown: &'a mut Unknown,
    pub(crate) holder: u32,
    /// Whether a `Json` above has the rule that removed values stay removed.
    #[cfg_attr(not(feature = "derive"), expect(dead_code, reason = "only `Json` reads it"))]
    pub(crate) hides_fragments: bool,
}

impl<'a> At<'a> {
    pub(crate) fn new(ids: &'a Ids, unknown: &'a mut Unknown, holder: u32) -> Self {
        Self { ids, unknown, holder, hides_fragments: false }
    }

    /// Returns the document's replica ids.
    #[must_use]
    pub fn ids(&self) -> &Ids {
        self.ids
    }

    /// Keeps an entry of an unknown field.
    pub fn keep(&mut self, dot: LocalDot, entry: Opaque) {
        self.unknown.0.insert((self.holder, dot), entry);
    }

    /// Adds or removes a marker for an entry that the view cannot hold. The marker counts as an entry of the
    /// holder.
    #[cfg(feature = "codec")]
    pub(crate) fn mark(&mut self, dot: LocalDot, is_in: bool) {
        if is_in {
            self.keep(dot, Opaque { tag: 0, bytes: Box::default() });
        } else {
            self.release(dot);
        }
    }

    /// Drops an entry of an unknown field.
    pub fn release(&mut self, dot: LocalDot) {
        self.unknown.0.remove(&(self.holder, dot));
    }
}

/// The context of a view during a read: the replica ids, and the store for unknown fields.
#[derive(Clone, Copy, Debug)]
pub struct Look<'a> {
    pub(crate) ids: &'a Ids,
    pub(crate) unknown: &'a Unknown,
    pub(crate) holder: u32,
}

impl Look<'_> {
    /// Returns the document's replica ids.
    #[must_use]
    pub fn ids(&self) -> &Ids {
        self.ids
    }

    /// Returns the entry of an unknown field under `dot`.
    ///
    /// # Panics
    /// If there is no such entry. Then a slot was used after the removal of its entry.
    #[must_use]
    pub fn kept(&self, dot: LocalDot) -> Opaque {
        self.unknown.0.get(&(self.holder, dot)).cloned().expect("a live slot has its entry")
    }
}
