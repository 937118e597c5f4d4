//! The change feed tables of a [`RedbStore`](super::RedbStore).
//!
//! The first read builds the feed. It stays *current* as long as every commit maintains it. Version 0.1.1 does not, so
//! the feed is rebuilt after that version has written to the file.

use redb::{Error, ReadTransaction, ReadableTable, ReadableTableMetadata, TableDefinition, WriteTransaction};

use super::changes::{
    ChangeKind, FeedEvent, StoredChanges, add_incarnation, end_incarnation, excess_removals,
};
use super::named;
use super::root::{COMMITS, META};

/// Maps a sequence number to the name and the index of its kind in [`KINDS`].
const ROWS: TableDefinition<'_, u64, (&str, u8)> = TableDefinition::new("changes");
const NUMBERS: TableDefinition<'_, &str, u64> = TableDefinition::new("numbers of changes");
/// The sequence numbers of the rows whose document was removed.
const REMOVALS: TableDefinition<'_, u64, ()> = TableDefinition::new("removals");
/// [`StoredChanges::purged`] and [`StoredChanges::starts`].
const HEADER: TableDefinition<'_, (), Header> = TableDefinition::new("head of changes");
/// The key in [`META`] for the last commit that maintained the feed.
const MAINTAINED: &str = "changes";
const KINDS: [ChangeKind; 3] = [ChangeKind::Changed, ChangeKind::Deleted, ChangeKind::Dropped];

type Header = (u64, Vec<(u64, u64)>);

/// Marks the feed as maintained by this commit, if it is current, and returns whether it is. The first commit after
/// opening ends the previous incarnation, because the file can be an older copy.
pub(super) fn maintain(write: &WriteTransaction, commit: u64, is_first: bool) -> Result<bool, Error> {
    let mut meta = write.open_table(META)?;
    if meta.get(MAINTAINED)?.map(|last| last.value() + 1) != Some(commit) {
        return Ok(false);
    }
    meta.insert(MAINTAINED, commit)?;
    if is_first {
        let last = last_number(&write.open_table(ROWS)?)?;
        edit_header(write, |(_, starts)| end_incarnation(starts, last))?;
    }
    Ok(true)
}

/// Registers an incarnation. If the feed is not current, first rebuilds it from all documents.
pub(super) fn begin(write: &WriteTransaction, incarnation: u64) -> Result<(), Error> {
    let mut meta = write.open_table(META)?;
    let commit = meta.get(COMMITS)?.map_or(0, |commit| commit.value());
    let before = meta.insert(MAINTAINED, commit)?.map(|last| last.value());
    if before != Some(commit) {
        write.delete_table(ROWS)?;
        write.delete_table(NUMBERS)?;
        write.delete_table(REMOVALS)?;
        write.delete_table(HEADER)?;
        let mut rows = write.open_table(ROWS)?;
        let mut numbers = write.open_table(NUMBERS)?;
        for (number, document) in (1..).zip(write.open_table(named::DOCUMENTS)?.iter()?) {
            let (name, _) = document?;
            rows.insert(number, (name.value(), encode_kind(ChangeKind::Changed)))?;
            numbers.insert(name.value(), number)?;
        }
    }
    let last = last_number(&write.open_table(ROWS)?)?;
    edit_header(write, |(_, starts)| add_incarnation(starts, incarnation, last))
}

/// Applies events to a current feed. Returns its last sequence number.
pub(super) fn record<'a>(
    write: &WriteTransaction,
    events: impl Iterator<Item = (&'a str, FeedEvent)>,
) -> Result<u64, Error> {
    let mut rows = write.open_table(ROWS)?;
    let mut numbers = write.open_table(NUMBERS)?;
    let mut removals = write.open_table(REMOVALS)?;
    let mut last = last_number(&rows)?;
    for (name, event) in events {
        let old = numbers.get(name)?.map(|number| number.value());
        let old_kind =
            old.map(|old| rows.get(old)).transpose()?.flatten().map(|row| decode_kind(row.value().1));
        let Some(kind) = event.kind(old_kind) else { continue };
        if let Some(old) = old {
            rows.remove(old)?;
            removals.remove(old)?;
        }
        last += 1;
        rows.insert(last, (name, encode_kind(kind)))?;
        numbers.insert(name, last)?;
        if kind != ChangeKind::Changed {
            removals.insert(last, ())?;
        }
    }
    let mut purged = None;
    for _ in 0..excess_removals(rows.len()?, removals.len()?) {
        let Some(oldest) = removals.pop_first()?.map(|(number, _)| number.value()) else { break };
        if let Some(row) = rows.remove(oldest)? {
            numbers.remove(row.value().0)?;
        }
        purged = Some(oldest);
    }
    if let Some(purged) = purged {
        edit_header(write, |head| head.0 = purged)?;
    }
    Ok(last)
}

/// Reads a page of the feed. Call [`begin`] first.
pub(super) fn read(read: &ReadTransaction, after: u64, limit: usize) -> Result<StoredChanges, Error> {
    let table = read.open_table(ROWS)?;
    let (purged, starts) = read.open_table(HEADER)?.get(())?.map(|head| head.value()).unwrap_or_default();
    let mut rows = Vec::new();
    for row in table.range(after.saturating_add(1)..)?.take(limit) {
        let (number, row) = row?;
        let (name, code) = row.value();
        rows.push((number.value(), name.to_owned(), decode_kind(code)));
    }
    Ok(StoredChanges { rows, last: last_number(&table)?, purged, starts })
}

fn edit_header(write: &WriteTransaction, edit: impl FnOnce(&mut Header)) -> Result<(), Error> {
    let mut table = write.open_table(HEADER)?;
    let mut header = table.get(())?.map(|head| head.value()).unwrap_or_default();
    edit(&mut header);
    table.insert((), header)?;
    Ok(())
}

/// Returns the last sequence number, which is that of the newest row because that row is never purged.
fn last_number(rows: &impl ReadableTable<u64, (&'static str, u8)>) -> Result<u64, Error> {
    Ok(rows.last()?.map_or(0, |(number, _)| number.value()))
}

fn decode_kind(code: u8) -> ChangeKind {
    KINDS.get(usize::from(code)).copied().unwrap_or(ChangeKind::Changed)
}

fn encode_kind(kind: ChangeKind) -> u8 {
    (0..).zip(KINDS).find(|(_, other)| *other == kind).map_or(0, |(code, _)| code)
}
