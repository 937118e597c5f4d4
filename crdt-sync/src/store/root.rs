//! The document without a name in the file of a [`RedbStore`](super::RedbStore), and the version of the file.

use crdt_core::{Dot, ReplicaId};
use redb::{
    Database, Error, ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition, TableError,
    TableHandle, WriteTransaction,
};

use super::entry::{Entries, Entry, table};
use super::faults::{damaged, db_error, redb_error};
use super::{DocumentInfo, StoreFault};
use crate::proto::{Batch, Record, Snapshot, Stored};

/// By name: the version of the file format, and the number of batches written to the file.
pub(super) const META: TableDefinition<'_, &str, u64> = TableDefinition::new("crdt-sync");
/// The state, in pieces.
const STATE: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("state");
/// A newer state whose pieces are not all written. When it is complete, it replaces `STATE`.
const UNFINISHED: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("unfinished");
/// Records by index: replica id, seq, bytes of the update.
const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");

/// The list of members, under one key.
const MEMBERS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("members");

const FORMAT: &str = "form";
/// The keys for the id and the epoch of the active journal. The third repeats the id if the file has a fixed length.
/// Version 0.1.2 neither writes nor removes that key.
const JOURNAL: [&str; 3] = ["journal", "epoch", "journal of fixed length"];
pub(super) const COMMITS: &str = "commits";
const VERSION: u64 = 2;
/// The format version while a journal may hold newer data.
const WITH_JOURNAL: u64 = 3;
/// The size of a record header: replica id and sequence number.
const HEADER_LEN: usize = 24;

/// Checks that the database is a store or new. Returns the number of batches written to it.
pub(super) fn check(database: &Database) -> Result<u64, StoreFault> {
    let read = database.begin_read().map_err(db_error)?;
    if read.list_tables().map_err(db_error)?.next().is_none() {
        return Ok(0);
    }
    let foreign = |reason: String| StoreFault::NotAStore { reason };
    let meta = read.open_table(META).map_err(|error| foreign(error.to_string()))?;
    let number = |name| meta.get(name).map(|found| found.map(|value| value.value())).map_err(db_error);
    match number(FORMAT)? {
        Some(VERSION | WITH_JOURNAL) => Ok(number(COMMITS)?.unwrap_or(0)),
        Some(version) => Err(foreign(format!(
            "unsupported format version {version}; this program reads {VERSION} and {WITH_JOURNAL}"
        ))),
        None => Err(foreign("the database has no format version".to_owned())),
    }
}

/// Returns the id and the epoch of the active journal, and whether its file has a fixed length.
pub(super) fn journal(database: &Database) -> Result<Option<(u64, u64, bool)>, StoreFault> {
    let read = database.begin_read().map_err(db_error)?;
    let Some(meta) = table(&read, META)? else { return Ok(None) };
    let [id, epoch, fixed] = JOURNAL.map(|key| meta.get(key).map(|found| found.map(|value| value.value())));
    let fixed = fixed.map_err(db_error)?;
    Ok(id.map_err(db_error)?.zip(epoch.map_err(db_error)?).map(|(id, epoch)| (id, epoch, fixed == Some(id))))
}

/// Records the active journal. This raises the format version, so that releases without journal support reject the
/// file.
pub(super) fn register_journal(write: &WriteTransaction, (id, epoch): (u64, u64)) -> Result<(), Error> {
    let mut meta = write.open_table(META)?;
    for (key, value) in [(FORMAT, WITH_JOURNAL), (JOURNAL[0], id), (JOURNAL[1], epoch), (JOURNAL[2], id)] {
        meta.insert(key, value)?;
    }
    Ok(())
}

pub(super) fn load(database: &Database) -> Result<Stored, StoreFault> {
    let read = database.begin_read().map_err(db_error)?;
    if read.list_tables().map_err(db_error)?.next().is_none() {
        return Ok(Stored::default());
    }
    let mut stored = Stored { state: pieces(&read)?, ..Stored::default() };
    // Loads the records even if there is no state. The engine then reports the error.
    for record in read.open_table(LOG).map_err(db_error)?.iter().map_err(db_error)? {
        let (index, bytes) = record.map_err(db_error)?;
        stored.records.push(decode(index.value(), bytes.value())?);
    }
    Ok(stored)
}

/// Returns the list of members. It is empty if none was written.
pub(super) fn members(database: &Database) -> Result<Vec<u8>, StoreFault> {
    let read = database.begin_read().map_err(db_error)?;
    let members = match read.open_table(MEMBERS) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        opened => opened.map_err(db_error)?,
    };
    Ok(members.get(MEMBERS.name()).map_err(db_error)?.map_or_else(Vec::new, |bytes| bytes.value().to_vec()))
}

/// Returns the pieces of the last complete state.
fn pieces(read: &ReadTransaction) -> Result<Vec<Vec<u8>>, StoreFault> {
    let state = match read.open_table(STATE) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        opened => opened.map_err(db_error)?,
    };
    let pieces = state.iter().map_err(db_error)?;
    pieces.map(|piece| Ok(piece.map_err(db_error)?.1.value().to_vec())).collect()
}

/// Returns the live data. The pieces of an unfinished snapshot are omitted, because recovery ignores them.
pub(super) fn entries(read: &ReadTransaction) -> Result<Entries<'_>, StoreFault> {
    let rows = |definition| -> Result<_, StoreFault> {
        let rows =
            table(read, definition)?.map(|table| table.range::<u64>(..)).transpose().map_err(db_error)?;
        Ok(rows.into_iter().flatten().map(|row| row.map_err(db_error)))
    };
    let pieces = rows(STATE)?.map(|row| Ok(Entry::Piece(row?.1.value().to_vec())));
    let records = rows(LOG)?.map(|row| row.and_then(|(index, bytes)| decode(index.value(), bytes.value())));
    let members =
        table(read, MEMBERS)?.map(|table| table.get(MEMBERS.name())).transpose().map_err(db_error)?;
    let members = members.flatten().map(|members| Ok(Entry::Members(members.value().to_vec())));
    let document = Ok(Entry::Document { name: String::new(), info: DocumentInfo::default() });
    let records = records.map(|record| record.map(Entry::Record));
    Ok(Box::new(std::iter::once(document).chain(pieces).chain(records).chain(members)))
}

/// Writes one transaction and syncs it twice: first its pages, then the root that refers to them.
///
/// redb's quick repair stays off. It saves a scan of the file after a crash, but startup reads the whole file anyway.
/// Each batch would cost 2.7 times as many instructions.
pub(super) fn write<R>(
    database: &Database,
    batch: &Batch,
    commits: u64,
    extra_writes: impl FnOnce(&WriteTransaction) -> Result<R, Error>,
) -> Result<R, StoreFault> {
    let mut write = database.begin_write().map_err(db_error)?;
    write.set_two_phase_commit(true);
    write_batch(&write, batch, commits).map_err(redb_error)?;
    let result = extra_writes(&write).map_err(redb_error)?;
    write.commit().map_err(db_error)?;
    Ok(result)
}

pub(super) fn write_batch(write: &WriteTransaction, batch: &Batch, commits: u64) -> Result<(), Error> {
    let mut meta = write.open_table(META)?;
    meta.insert(FORMAT, VERSION)?;
    for key in JOURNAL {
        meta.remove(key)?;
    }
    meta.insert(COMMITS, commits)?;
    let mut log = write.open_table(LOG)?;
    if let Some(snapshot) = &batch.snapshot {
        add_pieces(write, snapshot)?;
        if let Some(keep_from) = snapshot.keep_from {
            log.retain_in(..keep_from, |_, _| false)?;
            write.delete_table(STATE)?;
            write.rename_table(UNFINISHED, STATE)?;
        }
    }
    for record in &batch.records {
        log.insert(record.index, encode(record).as_slice())?;
    }
    if let Some(members) = &batch.members {
        write.open_table(MEMBERS)?.insert(MEMBERS.name(), members.as_slice())?;
    }
    Ok(())
}

/// Adds pieces to the incomplete state.
fn add_pieces(write: &WriteTransaction, snapshot: &Snapshot) -> Result<(), Error> {
    if snapshot.first {
        write.delete_table(UNFINISHED)?;
    }
    let mut pieces = write.open_table(UNFINISHED)?;
    let next = pieces.last()?.map_or(0, |(index, _)| index.value() + 1);
    for (index, piece) in (next..).zip(&snapshot.pieces) {
        pieces.insert(index, piece.as_slice())?;
    }
    Ok(())
}

pub(super) fn encode(record: &Record) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_LEN + record.bytes.len());
    bytes.extend_from_slice(record.number.replica.as_bytes());
    bytes.extend_from_slice(&record.number.seq.to_le_bytes());
    bytes.extend_from_slice(&record.bytes);
    bytes
}

pub(super) fn decode(index: u64, bytes: &[u8]) -> Result<Record, StoreFault> {
    let (id, rest) = bytes.split_first_chunk::<16>().ok_or_else(|| damaged("a log record is truncated"))?;
    let (seq, update) = rest.split_first_chunk::<8>().ok_or_else(|| damaged("a log record is truncated"))?;
    let seq = u64::from_le_bytes(*seq);
    if seq == 0 || seq > Dot::MAX_SEQ {
        return Err(damaged("a log record has an invalid sequence number"));
    }
    Ok(Record { index, number: Dot::new(ReplicaId::from_bytes(*id), seq), bytes: update.into() })
}
