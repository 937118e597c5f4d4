//! The tombstones in the file of a [`RedbStore`](super::RedbStore).

use redb::{Error, ReadTransaction, ReadableTable, TableDefinition, TableError, WriteTransaction};

use super::entry::{Entries, Entry, table};
use super::faults::db_error;
use super::{StoreFault, TombstoneRow};

/// By a hash of the document's name.
const TOMBSTONES: TableDefinition<'_, [u8; 16], &[u8]> = TableDefinition::new("tombstones");

pub(super) fn list(read: &ReadTransaction) -> Result<Vec<TombstoneRow>, Error> {
    let rows = match read.open_table(TOMBSTONES) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        opened => opened?,
    };
    let rows = rows.iter()?.map(|row| row.map(|(key, bytes)| (key.value(), bytes.value().to_vec())));
    Ok(rows.collect::<Result<_, _>>()?)
}

pub(super) fn entries(read: &ReadTransaction) -> Result<Entries<'_>, StoreFault> {
    let rows =
        table(read, TOMBSTONES)?.map(|rows| rows.range::<[u8; 16]>(..)).transpose().map_err(db_error)?;
    Ok(Box::new(rows.into_iter().flatten().map(|row| {
        let (key, bytes) = row.map_err(db_error)?;
        Ok(Entry::Tombstone((key.value(), bytes.value().to_vec())))
    })))
}

/// Replaces tombstones, and removes those without bytes.
pub(super) fn write<'a>(
    write: &WriteTransaction,
    tombstones: impl IntoIterator<Item = (&'a [u8; 16], &'a Option<Vec<u8>>)>,
) -> Result<(), Error> {
    let mut rows = write.open_table(TOMBSTONES)?;
    for (key, bytes) in tombstones {
        match bytes {
            Some(bytes) => rows.insert(key, bytes.as_slice())?,
            None => rows.remove(key)?,
        };
    }
    Ok(())
}
