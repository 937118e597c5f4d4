//! The live data of a store as a sequence of entries. Backups and the inspection of closed files read it.

use std::iter;

use crdt_core::ReplicaId;
use redb::{Error, Key, ReadOnlyTable, ReadTransaction, TableDefinition, TableError, Value};

use super::faults::db_error;
use super::{DocumentInfo, StoreFault, TombstoneRow};
use crate::proto::Record;

/// A part of a store. Pieces, records and members belong to the last document before them.
pub(super) enum Entry {
    /// Begins a document. The first one has no name and no description.
    Document {
        name: String,
        info: DocumentInfo,
    },
    /// A piece of the last complete state.
    Piece(Vec<u8>),
    Record(Record),
    Members(Vec<u8>),
    /// A replica id of one incarnation of a document.
    Incarnation {
        document: String,
        id: ReplicaId,
    },
    Tombstone(TombstoneRow),
}

/// Entries that are read on demand. The caller stops at the first error.
pub(super) type Entries<'a> = Box<dyn Iterator<Item = Result<Entry, StoreFault>> + 'a>;

/// Flattens an error into an iterator that yields only that error.
pub(super) fn or_fault(entries: Result<Entries<'_>, StoreFault>) -> Entries<'_> {
    entries.unwrap_or_else(|fault| Box::new(iter::once(Err(fault))))
}

/// Opens a table. Returns `None` if nothing was ever written to it.
pub(super) fn table<K: Key, V: Value>(
    read: &ReadTransaction,
    table: TableDefinition<'_, K, V>,
) -> Result<Option<ReadOnlyTable<K, V>>, StoreFault> {
    match read.open_table(table) {
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        opened => opened.map(Some).map_err(|error| db_error(Error::from(error))),
    }
}
