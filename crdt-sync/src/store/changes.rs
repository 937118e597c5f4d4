//! The list of changed documents, as all stores keep it.
//!
//! The list has one row for each name, under the number of its last change. It changes in the transaction of the document.

use std::collections::{BTreeMap, BTreeSet};

use super::{DeletionBatch, NamedBatch};

/// A list keeps at least this many removed names, or as many as it has documents.
const REMOVALS: u64 = 10_000;
/// A list continues the positions of this many starts.
const STARTS: usize = 256;
/// The end of a start that still runs.
const OPEN: u64 = u64::MAX;

/// The last change of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangeKind {
    /// The document is new, or its content or deadline has changed.
    Changed,
    /// The document was deleted or has expired.
    Deleted,
    /// This host has forgotten the document. Other hosts can still have it.
    Dropped,
}

/// A part of the list of changed documents, from [`Store::changes`](super::Store::changes).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredChanges {
    /// The number, the name and the kind of each change, in the order of the numbers. Numbers begin at 1.
    pub rows: Vec<(u64, String, ChangeKind)>,
    /// The highest number in the whole list, or 0.
    pub last: u64,
    /// The highest number of a removed name that the list no longer has, or 0.
    pub purged: u64,
    /// The id of each start that has read the list, with the last number at its end. The running start has `u64::MAX`.
    /// A copy of the store continues under a new start, so its numbers never pass for those of the original.
    pub starts: Vec<(u64, u64)>,
}

/// A possible change of the list.
#[derive(Clone, Copy)]
pub(super) enum Note {
    Content,
    /// A batch without content. It counts if it creates the document.
    Roster,
    Deadline,
    Removal(ChangeKind),
}

impl Note {
    pub(super) fn of_batches<'a>(
        batches: impl IntoIterator<Item = &'a NamedBatch>,
    ) -> impl Iterator<Item = (&'a str, Self)> {
        batches.into_iter().map(|NamedBatch { name, batch, .. }| {
            let has_content = batch.snapshot.is_some() || !batch.records.is_empty();
            (name.as_str(), if has_content { Self::Content } else { Self::Roster })
        })
    }

    pub(super) fn of_deletions(batch: &DeletionBatch) -> impl Iterator<Item = (&str, Self)> {
        let removed = batch.documents.iter().map(|name| (name.as_str(), Self::Removal(ChangeKind::Deleted)));
        removed.chain(batch.deadlines.iter().map(|name| (name.as_str(), Self::Deadline)))
    }

    /// Returns the kind of the new row of a name, or `None` if the old row stays.
    pub(super) fn kind(self, old: Option<ChangeKind>) -> Option<ChangeKind> {
        match (self, old == Some(ChangeKind::Changed)) {
            (Self::Content, _) | (Self::Roster, false) | (Self::Deadline, true) => Some(ChangeKind::Changed),
            (Self::Removal(kind), true) => Some(kind),
            _ => None,
        }
    }
}

/// Returns how many removed names a list of this many rows purges.
pub(super) fn surplus(rows: u64, removals: u64) -> u64 {
    removals.saturating_sub(REMOVALS.max(rows.saturating_sub(removals)))
}

/// Returns whether this start is the running one.
fn is_running(starts: &[(u64, u64)], start: u64) -> bool {
    starts.last() == Some(&(start, OPEN))
}

/// Ends the running start at this number.
pub(super) fn end_start(starts: &mut [(u64, u64)], last: u64) {
    if let Some((_, end @ OPEN)) = starts.last_mut() {
        *end = last;
    }
}

/// Ends the running start at this number, and adds another one.
pub(super) fn add_start(starts: &mut Vec<(u64, u64)>, start: u64, last: u64) {
    end_start(starts, last);
    starts.drain(..starts.len().saturating_sub(STARTS - 1));
    starts.push((start, OPEN));
}

/// The list of a store in memory.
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

    pub(super) fn record<'a>(&mut self, notes: impl IntoIterator<Item = (&'a str, Note)>) {
        for (name, note) in notes {
            let old = self.numbers.get(name).and_then(|number| self.rows.get(number));
            let Some(kind) = note.kind(old.map(|(_, kind)| *kind)) else { continue };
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
        for _ in 0..surplus(self.rows.len() as u64, self.removals.len() as u64) {
            self.purged = self.removals.pop_first().unwrap_or(self.purged);
            if let Some((name, _)) = self.rows.remove(&self.purged) {
                self.numbers.remove(&name);
            }
        }
    }

    pub(super) fn read(&mut self, start: u64, after: u64, limit: usize) -> StoredChanges {
        let last = self.last();
        if !is_running(&self.starts, start) {
            add_start(&mut self.starts, start, last);
        }
        let rows = self.rows.range(after.saturating_add(1)..).take(limit);
        let rows = rows.map(|(number, (name, kind))| (*number, name.clone(), *kind)).collect();
        StoredChanges { rows, last, purged: self.purged, starts: self.starts.clone() }
    }
}
