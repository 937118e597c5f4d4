//! The origins of [entries](super::entry): a transaction of a database, or the file of a backup.

use std::fs::File;
use std::io::Seek;
use std::iter;

use redb::{Database, ReadTransaction};

use super::entry::{Entries, or_fault};
use super::faults::catch_panic;
use super::journal::Journal;
use super::named::JournalBatches;
use super::{backup, incarnations, named, root, tombstones};
use crate::proto::Batch;

/// A point-in-time snapshot of a store.
pub(super) enum Source {
    Database {
        read: Box<ReadTransaction>,
        /// The newer data in the journal, of the unnamed document and of the named ones.
        logged: (Batch, JournalBatches),
        /// Keeps the database of a stopped node open. `None` if a running store owns the database.
        _owned: Option<Database>,
    },
    Backup(File),
}

impl Source {
    pub(super) fn new(read: ReadTransaction, journal: &Journal, owned: Option<Database>) -> Self {
        let logged = (journal.unnamed().clone(), journal.batches_by_name().clone());
        Self::Database { read: Box::new(read), logged, _owned: owned }
    }

    /// Reads all live data from the beginning. The entries of a backup share the position of its file, so the caller
    /// reads one sequence at a time.
    pub(super) fn entries(&self) -> Entries<'_> {
        or_fault(match self {
            Self::Database { read, logged: (unnamed, logged), .. } => catch_panic(|| {
                let documents = root::entries(read, unnamed)?.chain(named::entries(read, logged));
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
