//! The change feed tables of a [`RedbStore`](super::RedbStore).
//!
//! The first read builds the feed. It stays *current* as long as every commit maintains it. Version 0.1.1 does not, so
//! the feed is rebuilt after that version has written to the file.

use redb::{Error, ReadTransaction, ReadableTable, ReadableTableMetadata, TableDefinition, WriteTransaction};

use super::changes::{ChangeKind, Note, StoredChanges, add_start, end_start, surplus};
use super::named;
use super::root::{COMMITS, META};

/// Maps a sequence number to the name and the index of its kind in [`KINDS`].
const ROWS: TableDefinition<'_, u64, (&str, u8)> = TableDefinition::new("changes");
const NUMBERS: TableDefinition<'_, &str, u64> = TableDefinition::new("numbers of changes");
/// The sequence numbers of the rows whose document was removed.
const REMOVALS: TableDefinition<'_, u64, ()> = TableDefinition::new("removals");
/// [`StoredChanges::purged`] and [`StoredChanges::starts`].
const HEAD: TableDefinition<'_, (), Head> = TableDefinition::new("head of changes");
/// The key in [`META`] for the last commit that maintained the feed.
const MAINTAINED: &str = "changes";
const KINDS: [ChangeKind; 3] = [ChangeKind::Changed, ChangeKind::Deleted, ChangeKind::Dropped];

type Head = (u64, Vec<(u64, u64)>);

/// Marks the feed as maintained by this commit, if it is current, and returns whether it is. The first commit after
/// opening ends the previous incarnation, because the file can be an older copy.
pub(super) fn maintain(write: &WriteTransaction, commit: u64, is_first: bool) -> Result<bool, Error> {
    let mut meta = write.open_table(META)?;
    if meta.get(MAINTAINED)?.map(|last| last.value() + 1) != Some(commit) {
        return Ok(false);
    }
    meta.insert(MAINTAINED, commit)?;
    if is_first {
        let last = last(&write.open_table(ROWS)?)?;
        edit_head(write, |(_, starts)| end_start(starts, last))?;
    }
    Ok(true)
}

/// Registers an incarnation. If the feed is not current, first rebuilds it from all documents.
pub(super) fn begin(write: &WriteTransaction, start: u64) -> Result<(), Error> {
    let mut meta = write.open_table(META)?;
    let commit = meta.get(COMMITS)?.map_or(0, |commit| commit.value());
    let before = meta.insert(MAINTAINED, commit)?.map(|last| last.value());
    if before != Some(commit) {
        write.delete_table(ROWS)?;
        write.delete_table(NUMBERS)?;
        write.delete_table(REMOVALS)?;
        write.delete_table(HEAD)?;
        let mut rows = write.open_table(ROWS)?;
        let mut numbers = write.open_table(NUMBERS)?;
        for (number, document) in (1..).zip(write.open_table(named::DOCUMENTS)?.iter()?) {
            let (name, _) = document?;
            rows.insert(number, (name.value(), code(ChangeKind::Changed)))?;
            numbers.insert(name.value(), number)?;
        }
    }
    let last = last(&write.open_table(ROWS)?)?;
    edit_head(write, |(_, starts)| add_start(starts, start, last))
}

/// Applies events to a current feed. Returns its last sequence number.
pub(super) fn record<'a>(
    write: &WriteTransaction,
    notes: impl Iterator<Item = (&'a str, Note)>,
) -> Result<u64, Error> {
    let mut rows = write.open_table(ROWS)?;
    let mut numbers = write.open_table(NUMBERS)?;
    let mut removals = write.open_table(REMOVALS)?;
    let mut last = last(&rows)?;
    for (name, note) in notes {
        let old = numbers.get(name)?.map(|number| number.value());
        let old_kind = old.map(|old| rows.get(old)).transpose()?.flatten().map(|row| kind(row.value().1));
        let Some(kind) = note.kind(old_kind) else { continue };
        if let Some(old) = old {
            rows.remove(old)?;
            removals.remove(old)?;
        }
        last += 1;
        rows.insert(last, (name, code(kind)))?;
        numbers.insert(name, last)?;
        if kind != ChangeKind::Changed {
            removals.insert(last, ())?;
        }
    }
    let mut purged = None;
    for _ in 0..surplus(rows.len()?, removals.len()?) {
        let Some(oldest) = removals.pop_first()?.map(|(number, _)| number.value()) else { break };
        if let Some(row) = rows.remove(oldest)? {
            numbers.remove(row.value().0)?;
        }
        purged = Some(oldest);
    }
    if let Some(purged) = purged {
        edit_head(write, |head| head.0 = purged)?;
    }
    Ok(last)
}

/// Reads a page of the feed. Call [`begin`] first.
pub(super) fn read(read: &ReadTransaction, after: u64, limit: usize) -> Result<StoredChanges, Error> {
    let table = read.open_table(ROWS)?;
    let (purged, starts) = read.open_table(HEAD)?.get(())?.map(|head| head.value()).unwrap_or_default();
    let mut rows = Vec::new();
    for row in table.range(after.saturating_add(1)..)?.take(limit) {
        let (number, row) = row?;
        let (name, code) = row.value();
        rows.push((number.value(), name.to_owned(), kind(code)));
    }
    Ok(StoredChanges { rows, last: last(&table)?, purged, starts })
}

fn edit_head(write: &WriteTransaction, edit: impl FnOnce(&mut Head)) -> Result<(), Error> {
    let mut table = write.open_table(HEAD)?;
    let mut head = table.get(())?.map(|head| head.value()).unwrap_or_default();
    edit(&mut head);
    table.insert((), head)?;
    Ok(())
}

/// Returns the last sequence number, which is that of the newest row because that row is never purged.
fn last(rows: &impl ReadableTable<u64, (&'static str, u8)>) -> Result<u64, Error> {
    Ok(rows.last()?.map_or(0, |(number, _)| number.value()))
}

fn kind(code: u8) -> ChangeKind {
    KINDS.get(usize::from(code)).copied().unwrap_or(ChangeKind::Changed)
}

fn code(kind: ChangeKind) -> u8 {
    (0..).zip(KINDS).find(|(_, other)| *other == kind).map_or(0, |(code, _)| code)
}
