//! The net effect of several merges.

use alloc::vec::Vec;
use core::convert::Infallible;
use core::fmt;

use super::{Delta, Doc, NotAResult};
use crate::clock::CausalContext;
use crate::dot::Dot;
use crate::replica::Replica;
use crate::view::{Crdt, runs};

/// The entries that a series of merges has added and removed. A user interface updates its copy of a value from these
/// [changes](Journal::changes), at a cost proportional to their size.
///
/// An entry that is both added and removed within the series is omitted. A journal therefore holds at most the entries
/// that the document had when the series began.
///
/// ```
/// use crdt_core::{Doc, Journal, OrSet, Replica};
///
/// let (mut here, mut there) = (Doc::<OrSet<String>>::new(), Doc::<OrSet<String>>::new());
/// let mut peer = Replica::random();
/// here.merge(there.update(&mut peer, |online| online.extend(["ann".to_owned(), "bob".to_owned()])));
///
/// let mut journal = Journal::default();
/// journal.merge(&mut here, there.update(&mut peer, |online| online.remove("bob")));
/// assert_eq!(journal.changes(&here).keys(|_, name| Some(name)), ["bob"]);
/// assert!(!here.contains("bob"));
/// ```
#[doc(alias("observer", "events", "diff", "on_change"))]
pub struct Journal<T: Crdt> {
    /// The dots of added entries, plus the dead dots of the recorded deltas.
    pub(crate) added: CausalContext,
    /// Removed entries that were live when the series began.
    pub(crate) removed: Vec<(Dot, T::Entry)>,
    /// Whether entries that this build cannot read were added or removed.
    pub(crate) has_unreadable: bool,
}

impl<T: Crdt> Journal<T> {
    /// Returns the journal of a reader that has seen nothing of a document. All its entries count as added.
    #[doc(hidden)]
    #[must_use]
    pub fn of_all(doc: &Doc<T>) -> Self {
        Self { added: doc.context(), removed: Vec::new(), has_unreadable: doc.unreadable_len() > 0 }
    }

    /// Records a delta. Call this immediately before merging the delta into `doc`.
    #[doc(alias = "record")]
    pub fn note(&mut self, doc: &Doc<T>, delta: &Delta<T>) {
        let removed = doc.entries_of(delta.dead()).entries.into_vec();
        runs::extend_without::<T>(&mut self.removed, removed, &|id| self.added.get(id));
        let live = delta.live();
        let known = doc.entries_of(&live);
        self.added.union_with(&if known.is_empty() { live } else { live.difference(&known.live()) });
        // Without the dead dots, each edit that supersedes its own entry would leave a gap.
        self.added.union_with(delta.dead());
        self.has_unreadable =
            self.has_unreadable || delta.unreadable_len() > 0 || doc.has_unreadable_among(delta.dead());
    }

    /// Records the entries of a state transfer. Call this immediately before moving them into `doc`.
    #[doc(hidden)]
    pub fn note_entries(&mut self, doc: &Doc<T>, entries: &Doc<T>) {
        self.added.union_with(&entries.context().difference(&doc.context()));
        self.has_unreadable |= entries.unreadable_len() > 0;
    }

    /// Records all merges of a journal that began where this one ends.
    #[doc(hidden)]
    pub fn append(&mut self, later: &Self) {
        runs::extend_without::<T>(&mut self.removed, later.removed.clone(), &|id| self.added.get(id));
        self.added.union_with(&later.added);
        self.has_unreadable |= later.has_unreadable;
    }

    /// Returns whether nothing was recorded.
    #[doc(hidden)]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        // The dots of removed entries are in `added` too.
        self.added.is_empty() && !self.has_unreadable
    }

    /// Merges a delta as [`Doc::merge`] does, and records it.
    pub fn merge(&mut self, doc: &mut Doc<T>, delta: Delta<T>) -> bool {
        self.note(doc, &delta);
        doc.merge(delta)
    }

    /// Edits a document as [`Doc::update`] does, and records the change.
    pub fn update<R, M>(
        &mut self,
        doc: &mut Doc<T>,
        me: &mut Replica,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Delta<T>
    where
        R: NotAResult<M>, // A closure that returns a `Result` needs `try_update`.
    {
        let Ok((_, delta)) = self.try_update(doc, me, |editor| Ok::<_, Infallible>(edit(editor)));
        delta
    }

    /// Edits a document as [`Doc::try_update`] does, and records the change.
    ///
    /// # Errors
    /// If the closure returns an error. The document and the journal are then unchanged.
    pub fn try_update<R, E>(
        &mut self,
        doc: &mut Doc<T>,
        me: &mut Replica,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
    ) -> Result<(R, Delta<T>), E> {
        let (result, delta) = doc.stage(me, edit)?;
        self.merge(doc, delta.clone());
        Ok((result, delta))
    }
}

impl<T: Crdt> Default for Journal<T> {
    fn default() -> Self {
        Self { added: CausalContext::default(), removed: Vec::new(), has_unreadable: false }
    }
}

impl<T: Crdt> fmt::Debug for Journal<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Journal").field("added", &self.added).finish_non_exhaustive()
    }
}
