//! Leaves the removed values of named documents out of a backup.

use std::iter::{self, Peekable};

use crate::proto::Stored;
use crate::proto::machine::without_removed;
use crate::store::DocumentInfo;
use crate::store::entry::{Entries, Entry};

/// Returns the same documents without their removed values. It buffers one named document at a time.
pub(super) fn current_values(entries: Entries<'_>) -> Entries<'_> {
    let mut entries = entries.peekable();
    let mut parts = Vec::new().into_iter();
    Box::new(iter::from_fn(move || {
        if let Some(part) = parts.next() {
            return Some(Ok(part));
        }
        let entry = entries.next()?;
        if let Ok(Entry::Document { name, info }) = &entry
            && !name.is_empty()
        {
            parts = take_parts(&mut entries, *info).into_iter();
        }
        Some(entry)
    }))
}

/// Takes the entries of the current document. An error stays in `entries`, and later fails the backup.
fn take_parts(entries: &mut Peekable<Entries<'_>>, info: DocumentInfo) -> Vec<Entry> {
    let is_part = |entry: &_| matches!(entry, Ok(Entry::Piece(_) | Entry::Record(_) | Entry::Members(_)));
    let mut stored = Stored::default();
    let mut members = None;
    while let Some(Ok(part)) = entries.next_if(is_part) {
        match part {
            Entry::Piece(piece) => stored.state.push(piece),
            Entry::Record(record) => stored.records.push(record),
            Entry::Members(roster) => members = Some(roster),
            _ => {}
        }
    }
    let Stored { state, records, .. } =
        without_removed(stored, members.as_deref().unwrap_or_default(), info.is_struct, info.state);
    let parts = state.into_iter().map(Entry::Piece).chain(records.into_iter().map(Entry::Record));
    parts.chain(members.map(Entry::Members)).collect()
}
