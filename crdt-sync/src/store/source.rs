//! The origins of [entries](super::entry): a transaction of a database, or the file of a backup.

use std::fs::File;
use std::io::Seek;
use std::iter;

use redb::{Database, ReadTransaction, ReadableDatabase};

use super::entry::{Entries, or_fault};
use super::faults::{catch_panic, db_error};
use super::named::JournalBatches;
use super::{StoreFault, backup, incarnations, named, root, tombstones};

/// A point-in-time snapshot of a store.
pub(super) enum Source {
    Database {
        read: Box<ReadTransaction>,
        logged: JournalBatches,
        /// Keeps the database of a stopped node open. `None` if a running store owns the database.
        _owned: Option<Database>,
    },
    Backup(File),
}

impl Source {
    pub(super) fn from_database(database: &Database, logged: JournalBatches) -> Result<Self, StoreFault> {
        Ok(Self::Database { read: Box::new(database.begin_read().map_err(db_error)?), logged, _owned: None })
    }

    pub(super) fn owning(database: Database, logged: JournalBatches) -> Result<Self, StoreFault> {
        let read = Box::new(database.begin_read().map_err(db_error)?);
        Ok(Self::Database { read, logged, _owned: Some(database) })
    }

    /// Reads all live data from the beginning. The entries of a backup share the position of its file, so the caller
    /// reads one sequence at a time.
    pub(super) fn entries(&self) -> Entries<'_> {
        or_fault(match self {
            Self::Database { read, logged, .. } => catch_panic(|| {
                let documents = root::entries(read)?.chain(named::entries(read, logged));
                let mut all = documents.chain(incarnations::entries(read)?).chain(tombstones::entries(read)?);
                let next = move || catch_panic(|| all.next().transpose()).transpose();
                Ok(Box::new(iter::from_fn(next)) as Entries<'_>)
            }),
            Self::Backup(file) => {
                let mut file = file;
                file.rewind().map_err(|error| (&error).into()).and_then(|()| backup::read(file))
            }
        })
    }
}
