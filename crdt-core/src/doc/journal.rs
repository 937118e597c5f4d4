//! The net effect of several merges.

use alloc::vec::Vec;
use core::convert::Infallible;
use core::fmt;

use super::{Delta, Doc};
use crate::clock::CausalContext;
use crate::dot::Dot;
use crate::replica::Replica;
use crate::view::{Crdt, runs};

/// The entries that a series of merges has added and removed. A user interface updates its copy of a value from these
/// [changes](Journal::changes), at a cost that follows their size.
///
/// An entry that came and went within the series does not count. So a journal holds at most the document of its start.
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
    /// The new dots, and those that are gone.
    pub(crate) added: CausalContext,
    /// Entries that were live at the start.
    pub(crate) removed: Vec<(Dot, T::Entry)>,
    /// Whether entries that this build cannot read have come or gone.
    pub(crate) has_unreadable: bool,
}

impl<T: Crdt> Journal<T> {
    /// Returns the journal of a reader that has seen nothing of a document. All its entries count as added.
    #[must_use]
    pub fn of_all(doc: &Doc<T>) -> Self {
        Self { added: doc.context(), removed: Vec::new(), has_unreadable: doc.unreadable_len() > 0 }
    }

    /// Adds a delta. Call it directly before the delta is merged into this document.
    pub fn note(&mut self, doc: &Doc<T>, delta: &Delta<T>) {
        let removed = doc.entries_of(delta.dead()).entries.into_vec();
        runs::extend_without::<T>(&mut self.removed, removed, &|id| self.added.get(id));
        let live = delta.live();
        let known = doc.entries_of(&live);
        self.added.union_with(&if known.is_empty() { live } else { live.difference(&known.live()) });
        // Without the dead dots, each edit that supersedes its own entry would leave a gap.
        self.added.union_with(delta.dead());
        self.has_unreadable =
            self.has_unreadable || delta.unreadable_len() > 0 || doc.has_unread_among(delta.dead());
    }

    /// Adds the entries of a state transfer. Call it directly before they move into this document.
    #[doc(hidden)]
    pub fn note_entries(&mut self, doc: &Doc<T>, entries: &Doc<T>) {
        self.added.union_with(&entries.context().difference(&doc.context()));
        self.has_unreadable |= entries.unreadable_len() > 0;
    }

    /// Merges a delta as [`Doc::merge`] does, and notes it.
    pub fn merge(&mut self, doc: &mut Doc<T>, delta: Delta<T>) -> bool {
        self.note(doc, &delta);
        doc.merge(delta)
    }

    /// Edits a document as [`Doc::update`] does, and notes the change.
    pub fn update<R>(
        &mut self,
        doc: &mut Doc<T>,
        me: &mut Replica,
        edit: impl FnOnce(T::Editor<'_>) -> R,
    ) -> Delta<T> {
        let Ok((_, delta)) = doc.stage(me, |editor| Ok::<_, Infallible>(edit(editor)));
        self.merge(doc, delta.clone());
        delta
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
