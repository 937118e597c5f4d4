//! The table of summaries of named documents. A store of a release before 0.1.3 lacks it.

use std::collections::BTreeMap;

use redb::{Error, ReadTransaction, ReadableTable, TableDefinition, TableError, WriteTransaction};

const SUMMARIES: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("summaries");

pub(super) fn list(read: &ReadTransaction) -> Result<Vec<(String, Vec<u8>)>, Error> {
    let table = match read.open_table(SUMMARIES) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        opened => opened?,
    };
    let rows =
        table.iter()?.map(|row| row.map(|(name, row)| (name.value().to_owned(), row.value().to_vec())));
    Ok(rows.collect::<Result<_, _>>()?)
}

/// Returns whether the table has all these rows.
pub(super) fn contains_all(read: &ReadTransaction, rows: &BTreeMap<String, Vec<u8>>) -> Result<bool, Error> {
    let table = match read.open_table(SUMMARIES) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(rows.is_empty()),
        opened => opened?,
    };
    for (name, row) in rows {
        if table.get(name.as_str())?.is_none_or(|stored| stored.value() != row.as_slice()) {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) fn write(write: &WriteTransaction, rows: &BTreeMap<String, Vec<u8>>) -> Result<(), Error> {
    let mut table = write.open_table(SUMMARIES)?;
    for (name, row) in rows {
        table.insert(name.as_str(), row.as_slice())?;
    }
    Ok(())
}

pub(super) fn remove(write: &WriteTransaction, name: &str) -> Result<(), Error> {
    write.open_table(SUMMARIES)?.remove(name)?;
    Ok(())
}
