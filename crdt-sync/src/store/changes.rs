//! The change feed logic that all stores share.
//!
//! The feed has one row per name, keyed by the sequence number of its latest change. It is updated in the same
//! transaction as the document.

use std::collections::{BTreeMap, BTreeSet};

use super::{DeletionBatch, NamedBatch};

/// The feed retains this many removals, or as many as it has documents if that is more.
const MIN_KEPT_REMOVALS: u64 = 10_000;
/// The number of recent incarnations whose feed positions stay valid.
const MAX_INCARNATIONS: usize = 256;
/// The end marker of the running incarnation.
const RUNNING: u64 = u64::MAX;

/// The last change of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangeKind {
    /// The document is new, or its content or expiry time has changed.
    Changed,
    /// The document was deleted or has expired.
    Deleted,
    /// This host has dropped its copy of the document. Other hosts can still have it.
    Dropped,
}

/// A page of the change feed, from [`Store::changes`](super::Store::changes).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredChanges {
    /// The sequence number, name and kind of each change, in order. Sequence numbers begin at 1.
    pub rows: Vec<(u64, String, ChangeKind)>,
    /// The highest sequence number in the feed, or 0.
    pub last: u64,
    /// The highest sequence number of a removal that was purged from the feed, or 0.
    pub purged: u64,
    /// The id of each incarnation that has read the feed, with its final sequence number. The running one has
    /// `u64::MAX`. A copy of the store continues under a new incarnation, so its numbers are never mistaken for those
    /// of the original.
    #[doc(alias = "incarnations")]
    pub starts: Vec<(u64, u64)>,
}

/// A write that may add a row to the feed.
#[derive(Clone, Copy)]
pub(super) enum FeedEvent {
    Content,
    /// A batch without content. It adds a row only if it creates the document.
    Roster,
    Expiry,
    Removal(ChangeKind),
}

impl FeedEvent {
    pub(super) fn from_batches<'a>(
        batches: impl IntoIterator<Item = &'a NamedBatch>,
    ) -> impl Iterator<Item = (&'a str, Self)> {
        batches.into_iter().map(|NamedBatch { name, batch, .. }| {
            let has_content = batch.snapshot.is_some() || !batch.records.is_empty();
            (name.as_str(), if has_content { Self::Content } else { Self::Roster })
        })
    }

    pub(super) fn from_deletions(batch: &DeletionBatch) -> impl Iterator<Item = (&str, Self)> {
        let removed = batch.documents.iter().map(|name| (name.as_str(), Self::Removal(ChangeKind::Deleted)));
        removed.chain(batch.deadlines.iter().map(|name| (name.as_str(), Self::Expiry)))
    }

    /// Returns the kind of the new row of a name, or `None` if the old row stays.
    pub(super) fn kind(self, old: Option<ChangeKind>) -> Option<ChangeKind> {
        match (self, old == Some(ChangeKind::Changed)) {
            (Self::Content, _) | (Self::Roster, false) | (Self::Expiry, true) => Some(ChangeKind::Changed),
            (Self::Removal(kind), true) => Some(kind),
            _ => None,
        }
    }
}

/// Returns how many of the oldest removals to purge from a feed with this many rows.
pub(super) fn excess_removals(rows: u64, removals: u64) -> u64 {
    removals.saturating_sub(MIN_KEPT_REMOVALS.max(rows.saturating_sub(removals)))
}

/// Returns whether `id` is the running incarnation.
fn is_running(incarnations: &[(u64, u64)], id: u64) -> bool {
    incarnations.last() == Some(&(id, RUNNING))
}

/// Ends the running incarnation at the sequence number `last`.
pub(super) fn end_incarnation(incarnations: &mut [(u64, u64)], last: u64) {
    if let Some((_, end @ RUNNING)) = incarnations.last_mut() {
        *end = last;
    }
}

/// Ends the running incarnation at `last`, and begins a new one.
pub(super) fn add_incarnation(incarnations: &mut Vec<(u64, u64)>, id: u64, last: u64) {
    end_incarnation(incarnations, last);
    incarnations.drain(..incarnations.len().saturating_sub(MAX_INCARNATIONS - 1));
    incarnations.push((id, RUNNING));
}

/// The change feed of an in-memory store.
#[derive(Clone, Debug, Default)]
pub(super) struct InMemory {
    rows: BTreeMap<u64, (String, ChangeKind)>,
    numbers: BTreeMap<String, u64>,
    removals: BTreeSet<u64>,
    purged: u64,
    starts: Vec<(u64, u64)>,
}

impl InMemory {
    pub(super) fn last(&self) -> u64 {
        self.rows.last_key_value().map_or(0, |(number, _)| *number)
    }

    pub(super) fn record<'a>(&mut self, events: impl IntoIterator<Item = (&'a str, FeedEvent)>) {
        for (name, event) in events {
            let old = self.numbers.get(name).and_then(|number| self.rows.get(number));
            let Some(kind) = event.kind(old.map(|(_, kind)| *kind)) else { continue };
            let number = self.last() + 1;
            if let Some(old) = self.numbers.insert(name.to_owned(), number) {
                self.rows.remove(&old);
                self.removals.remove(&old);
            }
            self.rows.insert(number, (name.to_owned(), kind));
            if kind != ChangeKind::Changed {
                self.removals.insert(number);
            }
        }
        for _ in 0..excess_removals(self.rows.len() as u64, self.removals.len() as u64) {
            self.purged = self.removals.pop_first().unwrap_or(self.purged);
            if let Some((name, _)) = self.rows.remove(&self.purged) {
                self.numbers.remove(&name);
            }
        }
    }

    pub(super) fn read(&mut self, incarnation: u64, after: u64, limit: usize) -> StoredChanges {
        let last = self.last();
        if !is_running(&self.starts, incarnation) {
            add_incarnation(&mut self.starts, incarnation, last);
        }
        let rows = self.rows.range(after.saturating_add(1)..).take(limit);
        let rows = rows.map(|(number, (name, kind))| (*number, name.clone(), *kind)).collect();
        StoredChanges { rows, last, purged: self.purged, starts: self.starts.clone() }
    }
}
