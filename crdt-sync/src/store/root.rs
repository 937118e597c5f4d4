//! The document without a name in the file of a [`RedbStore`](super::RedbStore), and the version of the file.

use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

use crdt_core::{Dot, ReplicaId};
use redb::{
    Database, Error, ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition, TableHandle,
    WriteTransaction,
};

use super::entry::{Entries, Entry, table};
use super::faults::{damaged, db_error, redb_error};
use super::{DocumentInfo, StoreFault};
use crate::proto::machine::{records_struct, without_removed};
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
/// The format version while a journal may hold newer data of named documents.
const WITH_NAMED_JOURNAL: u64 = 3;
/// The format version while it may also hold records of the unnamed document.
const WITH_FULL_JOURNAL: u64 = 4;
/// The size of a record header: replica id and sequence number.
const HEADER_LEN: usize = 24;

/// The documents that a journal may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JournalScope {
    /// Versions 0.1.2 to 0.1.8 can replay it.
    Named,
    /// These versions would take the unnamed document for a named one, and lose its writes.
    All,
}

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
        Some(VERSION..=WITH_FULL_JOURNAL) => Ok(number(COMMITS)?.unwrap_or(0)),
        Some(version) => Err(foreign(format!(
            "unsupported format version {version}; this program reads {VERSION} to {WITH_FULL_JOURNAL}"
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

/// Records the active journal. This raises the format version, so that releases that cannot replay it reject the file.
pub(super) fn register_journal(
    write: &WriteTransaction,
    (id, epoch): (u64, u64),
    scope: JournalScope,
) -> Result<(), Error> {
    let version = match scope {
        JournalScope::Named => WITH_NAMED_JOURNAL,
        JournalScope::All => WITH_FULL_JOURNAL,
    };
    let mut meta = write.open_table(META)?;
    for (key, value) in [(FORMAT, version), (JOURNAL[0], id), (JOURNAL[1], epoch), (JOURNAL[2], id)] {
        meta.insert(key, value)?;
    }
    Ok(())
}

/// Returns the content of the document. Here and below, `logged` has its newer data in the journal.
pub(super) fn load(read: &ReadTransaction, logged: &Batch) -> Result<Stored, StoreFault> {
    // Loads the records even if there is no state. The engine then reports the error.
    let records = records(read, logged)?.collect::<Result<_, _>>()?;
    Ok(Stored { state: pieces(read)?.collect::<Result<_, _>>()?, records, ..Stored::default() })
}

/// Returns the list of members, if one was written.
pub(super) fn members(read: &ReadTransaction, logged: &Batch) -> Result<Option<Vec<u8>>, StoreFault> {
    if logged.members.is_some() {
        return Ok(logged.members.clone());
    }
    let Some(members) = table(read, MEMBERS)? else { return Ok(None) };
    Ok(members.get(MEMBERS.name()).map_err(db_error)?.map(|bytes| bytes.value().to_vec()))
}

/// Returns the pieces of the last complete state.
fn pieces(
    read: &ReadTransaction,
) -> Result<impl Iterator<Item = Result<Vec<u8>, StoreFault>> + use<>, StoreFault> {
    let rows = table(read, STATE)?.map(|state| state.range::<u64>(..)).transpose().map_err(db_error)?;
    Ok(rows.into_iter().flatten().map(|row| Ok(row.map_err(db_error)?.1.value().to_vec())))
}

/// Returns the records in the order of their indices.
fn records(
    read: &ReadTransaction,
    logged: &Batch,
) -> Result<impl Iterator<Item = Result<Record, StoreFault>> + use<>, StoreFault> {
    let log = table(read, LOG)?;
    let rows = |indices: (Bound<u64>, Bound<u64>)| -> Result<_, StoreFault> {
        let rows = log.as_ref().map(|log| log.range(indices)).transpose().map_err(db_error)?;
        Ok(rows.into_iter().flatten().map(|row| {
            let (index, bytes) = row.map_err(db_error)?;
            decode(index.value(), bytes.value())
        }))
    };
    // The journal repeats records of the table if a transaction has reported a failure, but was written (I20).
    let first_logged = logged.records.first().map_or(u64::MAX, |record| record.index);
    let mut newest = BTreeMap::new();
    for record in rows((Included(first_logged), Unbounded))?.chain(logged.records.iter().cloned().map(Ok)) {
        let record = record?;
        newest.insert(record.index, record);
    }
    Ok(rows((Unbounded, Excluded(first_logged)))?.chain(newest.into_values().map(Ok)))
}

/// Returns the live data. The pieces of an unfinished snapshot are omitted, because recovery ignores them.
pub(super) fn entries(read: &ReadTransaction, logged: &Batch) -> Result<Entries<'static>, StoreFault> {
    let document = Ok(Entry::Document { name: String::new(), info: DocumentInfo::default() });
    let pieces = pieces(read)?.map(|piece| piece.map(Entry::Piece));
    let records = records(read, logged)?.map(|record| record.map(Entry::Record));
    let members = members(read, logged)?.map(|members| Ok(Entry::Members(members)));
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
    write_document(write, batch)
}

/// Writes a batch, and leaves the version of the file unchanged.
pub(super) fn write_document(write: &WriteTransaction, batch: &Batch) -> Result<(), Error> {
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

/// Writes the document to new pages, without its removed values if its type allows that. Returns whether its log can still
/// have such values. If `is_in_use`, an engine may complete an unfinished snapshot, which needs the log.
pub(super) fn rewrite(
    read: &ReadTransaction,
    write: &WriteTransaction,
    is_in_use: bool,
) -> Result<bool, StoreFault> {
    // A new file must stay without tables until a commit has recorded its version.
    if table(read, LOG)?.is_none() {
        return Ok(false);
    }
    if is_in_use && table(read, UNFINISHED)?.is_some() {
        return Ok(true);
    }
    let no_journal = Batch::default();
    let roster = members(read, &no_journal)?.unwrap_or_default();
    let mut stored = load(read, &no_journal)?;
    let is_struct = records_struct(&roster);
    if is_struct {
        // Only a document without a recorded type needs the state hash.
        stored = without_removed(stored, &roster, is_struct, 0);
    }
    let has_history = !is_struct && !stored.records.is_empty();
    let snapshot = Snapshot { first: true, pieces: stored.state, keep_from: Some(0) };
    write.delete_table(LOG).map_err(db_error)?;
    let batch = Batch { snapshot: Some(snapshot), records: stored.records, members: None };
    write_document(write, &batch).map_err(redb_error)?;
    Ok(has_history)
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
