//! The named documents in the file of a [`RedbStore`](super::RedbStore).
//!
//! Each document has a row in one table, and all its bytes in another. A new snapshot is written under the next
//! *generation*. It takes effect when the row switches to that generation, and the same transaction removes the
//! previous snapshot.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeInclusive};

use redb::{Error, ReadOnlyTable, ReadTransaction, ReadableTable, Table, TableDefinition, WriteTransaction};

use super::entry::{Entries, Entry, or_fault, table};
use super::faults::{db_error, redb_error};
use super::root::{decode, encode};
use super::{DocumentInfo, NamedBatch, StoreFault};
use crate::proto::machine::without_removed;
use crate::proto::{Batch, Record, Snapshot, Stored};

/// By name: the number of the document, the generation of its state, its state hash, and whether its
/// type is a struct.
pub(super) const DOCUMENTS: TableDefinition<'_, &str, Row> = TableDefinition::new("documents");
/// Snapshot pieces, log records and membership lists.
const PARTS: TableDefinition<'_, Key, &[u8]> = TableDefinition::new("parts");
/// The number of the next document. Numbers are never used again.
const NEXT_NUMBER: TableDefinition<'_, (), u64> = TableDefinition::new("next document");

pub(super) type Row = (u64, u64, u64, bool);
/// The document number, the kind, the generation (0 unless the kind is [`PIECE`]), and the index of the piece or
/// record.
type Key = (u64, u8, u64, u64);

/// The journal's batches, by name. They are durable, and newer than the tables. Reads overlay them instead of
/// checkpointing, so reads work on a full disk.
pub(super) type JournalBatches = BTreeMap<String, Vec<NamedBatch>>;

const PIECE: u8 = 0;
const RECORD: u8 = 1;
/// The last list of members.
const MEMBERS: u8 = 2;

/// Returns the key range of all parts with this kind and generation.
fn key_range(number: u64, kind: u8, generation: u64) -> RangeInclusive<Key> {
    (number, kind, generation, 0)..=(number, kind, generation, u64::MAX)
}

/// Returns the names of all documents, with their metadata.
pub(super) fn list(
    read: &ReadTransaction,
    logged: &JournalBatches,
) -> Result<BTreeMap<String, DocumentInfo>, StoreFault> {
    let rows =
        table(read, DOCUMENTS)?.map(|documents| documents.range::<&str>(..)).transpose().map_err(db_error)?;
    let stored = rows.into_iter().flatten().map(|row| {
        let (name, row) = row.map_err(db_error)?;
        let (_, _, state, is_struct) = row.value();
        Ok((name.value().to_owned(), DocumentInfo { state, is_struct }))
    });
    let mut all = stored.collect::<Result<BTreeMap<_, _>, StoreFault>>()?;
    all.extend(logged.values().flatten().map(|batch| (batch.name.clone(), batch.info)));
    Ok(all)
}

type Parts = ReadOnlyTable<Key, &'static [u8]>;

/// Returns the row of a document, and the table with its parts.
fn find(read: &ReadTransaction, name: &str) -> Result<Option<(Row, Parts)>, StoreFault> {
    let Some(documents) = table(read, DOCUMENTS)? else { return Ok(None) };
    let Some(row) = documents.get(name).map_err(db_error)? else { return Ok(None) };
    Ok(Some((row.value(), read.open_table(PARTS).map_err(db_error)?)))
}

/// Returns the content of a document, or empty content if it does not exist.
pub(super) fn load(
    read: &ReadTransaction,
    name: &str,
    logged: &JournalBatches,
) -> Result<Stored, StoreFault> {
    let mut stored = Stored::default();
    if let Some(((number, generation, ..), parts)) = find(read, name)? {
        let pieces = |generation| -> Result<_, Error> {
            parts
                .range(key_range(number, PIECE, generation))?
                .map(|piece| Ok(piece?.1.value().to_vec()))
                .collect()
        };
        stored.state = pieces(generation).map_err(redb_error)?;
        if logged.contains_key(name) {
            stored.unfinished = pieces(generation + 1).map_err(redb_error)?;
        }
        for record in parts.range(key_range(number, RECORD, 0)).map_err(db_error)? {
            let (key, bytes) = record.map_err(db_error)?;
            stored.records.push(decode(key.value().3, bytes.value())?);
        }
    }
    for named in logged.get(name).into_iter().flatten() {
        stored.apply(&named.batch);
    }
    Ok(Stored { unfinished: Vec::new(), ..stored })
}

/// Returns the list of members of a document. It is empty if there is none.
pub(super) fn members(
    read: &ReadTransaction,
    name: &str,
    logged: &JournalBatches,
) -> Result<Vec<u8>, StoreFault> {
    if let Some(members) =
        logged.get(name).into_iter().flatten().rev().find_map(|named| named.batch.members.clone())
    {
        return Ok(members);
    }
    let Some(((number, ..), parts)) = find(read, name)? else { return Ok(Vec::new()) };
    let members = parts.get((number, MEMBERS, 0, 0)).map_err(db_error)?;
    Ok(members.map_or_else(Vec::new, |members| members.value().to_vec()))
}

/// Returns the live data of all documents, sorted by name.
pub(super) fn entries<'a>(read: &'a ReadTransaction, logged: &'a JournalBatches) -> Entries<'a> {
    let mut after = Bound::Unbounded;
    Box::new(logged.keys().map(Some).chain([None]).flat_map(move |name| {
        let before = name.map_or(Bound::Unbounded, |name| Bound::Excluded(name.as_str()));
        let stored = or_fault(entries_between(read, (std::mem::replace(&mut after, before), before)));
        stored.chain(name.into_iter().flat_map(|name| or_fault(logged_entries(read, name, logged))))
    }))
}

fn entries_between(
    read: &ReadTransaction,
    names: (Bound<&str>, Bound<&str>),
) -> Result<Entries<'static>, StoreFault> {
    let (Some(documents), Some(parts)) = (table(read, DOCUMENTS)?, table(read, PARTS)?) else {
        return Ok(Box::new(std::iter::empty()));
    };
    let rows = documents.range::<&str>(names).map_err(db_error)?;
    Ok(Box::new(rows.flat_map(move |row| {
        or_fault(
            row.map_err(db_error).and_then(|(name, row)| stored_entries(&parts, name.value(), row.value())),
        )
    })))
}

fn logged_entries(
    read: &ReadTransaction,
    name: &str,
    logged: &JournalBatches,
) -> Result<Entries<'static>, StoreFault> {
    let Stored { state, records, .. } = load(read, name, logged)?;
    let members = members(read, name, logged)?;
    let info = logged[name].last().map(|batch| batch.info).unwrap_or_default();
    let parts = state.into_iter().map(Entry::Piece).chain(records.into_iter().map(Entry::Record));
    let parts = parts.chain((!members.is_empty()).then_some(Entry::Members(members)));
    Ok(Box::new(std::iter::once(Entry::Document { name: name.to_owned(), info }).chain(parts).map(Ok)))
}

fn stored_entries(
    parts: &Parts,
    name: &str,
    (number, generation, state, is_struct): Row,
) -> Result<Entries<'static>, StoreFault> {
    let range = |kind, generation| parts.range(key_range(number, kind, generation)).map_err(db_error);
    let live = range(PIECE, generation)?.chain(range(RECORD, 0)?).chain(range(MEMBERS, 0)?).map(|part| {
        let (key, bytes) = part.map_err(db_error)?;
        match key.value() {
            (_, PIECE, ..) => Ok(Entry::Piece(bytes.value().to_vec())),
            (_, RECORD, _, index) => decode(index, bytes.value()).map(Entry::Record),
            _ => Ok(Entry::Members(bytes.value().to_vec())),
        }
    });
    let document = Entry::Document { name: name.to_owned(), info: DocumentInfo { state, is_struct } };
    Ok(Box::new(std::iter::once(Ok(document)).chain(live)))
}

/// Writes the batches of some documents.
pub(super) fn write<'a>(
    write: &WriteTransaction,
    documents: impl IntoIterator<Item = &'a NamedBatch>,
    encode: impl Fn(&Record) -> Vec<u8>,
) -> Result<(), Error> {
    let mut rows = write.open_table(DOCUMENTS)?;
    let mut parts = write.open_table(PARTS)?;
    for document in documents {
        let row = rows.get(document.name.as_str())?.map(|row| row.value());
        let (number, mut generation, ..) = match row {
            Some(row) => row,
            None => (next_number(write)?, 0, 0, false),
        };
        let Batch { snapshot, records, members, .. } = &document.batch;
        if let Some(snapshot) = snapshot {
            add_pieces(&mut parts, (number, generation + 1), snapshot)?;
            if let Some(keep_from) = snapshot.keep_from {
                parts.retain_in((number, RECORD, 0, 0)..(number, RECORD, 0, keep_from), |_, _| false)?;
                parts.retain_in(key_range(number, PIECE, generation), |_, _| false)?;
                generation += 1;
            }
        }
        for record in records {
            parts.insert((number, RECORD, 0, record.index), encode(record).as_slice())?;
        }
        if let Some(members) = members {
            parts.insert((number, MEMBERS, 0, 0), members.as_slice())?;
        }
        let DocumentInfo { state, is_struct } = document.info;
        rows.insert(document.name.as_str(), (number, generation, state, is_struct))?;
    }
    Ok(())
}

/// Writes the parts of all documents again, without their removed values. `read` must show the state at the start of
/// `write`. The table is a new one, because a page that has lost a row can keep its bytes. Unless the store `is_in_use`,
/// unfinished snapshots are the remains of a crash, and are dropped.
pub(super) fn rewrite(
    read: &ReadTransaction,
    write: &WriteTransaction,
    is_in_use: bool,
) -> Result<(), StoreFault> {
    let (Some(documents), Some(old)) = (table(read, DOCUMENTS)?, table(read, PARTS)?) else { return Ok(()) };
    write.delete_table(PARTS).map_err(db_error)?;
    let mut parts = write.open_table(PARTS).map_err(db_error)?;
    let mut insert = |key: Key, bytes: &[u8]| parts.insert(key, bytes).map(drop).map_err(db_error);
    let no_journal = JournalBatches::new();
    for row in documents.iter().map_err(db_error)? {
        let (name, row) = row.map_err(db_error)?;
        let (number, generation, state_hash, is_struct) = row.value();
        let members = members(read, name.value(), &no_journal)?;
        let mut stored = load(read, name.value(), &no_journal)?;
        let mut is_saving = false;
        let unfinished = old.range(key_range(number, PIECE, generation + 1)).map_err(db_error)?;
        for piece in unfinished.take_while(|_| is_in_use) {
            let (key, bytes) = piece.map_err(db_error)?;
            insert(key.value(), bytes.value())?;
            is_saving = true;
        }
        // An engine may still complete that snapshot, which needs the records since its start.
        if !is_saving {
            stored = without_removed(stored, &members, is_struct, state_hash);
        }
        for (index, piece) in (0..).zip(&stored.state) {
            insert((number, PIECE, generation, index), piece)?;
        }
        for record in &stored.records {
            insert((number, RECORD, 0, record.index), &encode(record))?;
        }
        if !members.is_empty() {
            insert((number, MEMBERS, 0, 0), &members)?;
        }
    }
    Ok(())
}

fn next_number(write: &WriteTransaction) -> Result<u64, Error> {
    let mut next = write.open_table(NEXT_NUMBER)?;
    let number = next.get(())?.map_or(0, |number| number.value());
    next.insert((), number + 1)?;
    Ok(number)
}

/// Appends pieces to an unfinished snapshot.
fn add_pieces(
    parts: &mut Table<'_, Key, &'static [u8]>,
    (number, generation): (u64, u64),
    snapshot: &Snapshot,
) -> Result<(), Error> {
    let pieces = key_range(number, PIECE, generation);
    if snapshot.first {
        parts.retain_in(pieces.clone(), |_, _| false)?;
    }
    let next = parts.range(pieces)?.next_back().transpose()?.map_or(0, |(key, _)| key.value().3 + 1);
    for (index, piece) in (next..).zip(&snapshot.pieces) {
        parts.insert((number, PIECE, generation, index), piece.as_slice())?;
    }
    Ok(())
}

/// Removes a document. Returns the size of its parts in bytes.
pub(super) fn remove(write: &WriteTransaction, name: &str) -> Result<u64, Error> {
    let mut freed = 0;
    let row = write.open_table(DOCUMENTS)?.remove(name)?.map(|row| row.value());
    if let Some((number, ..)) = row {
        let keys = (number, PIECE, 0, 0)..=(number, MEMBERS, u64::MAX, u64::MAX);
        write.open_table(PARTS)?.retain_in(keys, |_, bytes| {
            freed += (size_of::<Key>() + bytes.len()) as u64;
            false
        })?;
    }
    Ok(freed)
}
