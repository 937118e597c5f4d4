//! The database of a store, and its recovery after an error of the disk.
//!
//! After a failed `fsync`, the cache of the operating system can show data that the disk lacks. So every error closes the
//! database, and the next call opens and verifies it again. Each transaction counts itself in the file. This count shows
//! whether the file still has all acknowledged data.

use std::fs::File;
use std::path::{Path, PathBuf};

use redb::{Database, DatabaseError, Error, WriteTransaction};

use super::StoreFault;
use super::faults::{guarded, opening};
use super::file::{FileId, Lock, file_at, guard_database};
use super::root;
use crate::proto::Batch;

/// Opens the file at a path, or the simulated disk of a test.
pub(super) type Open = Box<dyn Fn(&Path) -> Result<Database, DatabaseError> + Send>;

/// A database that is opened again after each error.
pub(super) struct DatabaseFile {
    path: PathBuf,
    /// `None` from an error until the next successful [`reopen`](Self::reopen).
    database: Option<Database>,
    /// Holds the lock of the file on a system where the database cannot. It is dropped after the database.
    _lock: Option<File>,
    /// Identifies the open file. If another file is at the path, data written to this one is lost when the process ends.
    id: Option<FileId>,
    /// The number of transactions that all starts have acknowledged.
    commits: u64,
    open: Open,
}

/// The fate of the transaction whose error closed the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailedCommit {
    /// The file lacks it, or no transaction has failed.
    Absent,
    /// The disk has written it completely, although it reported an error.
    Written,
}

impl DatabaseFile {
    pub(super) fn open(path: &Path, open: Open) -> Result<Self, StoreFault> {
        let lock = guard_database(path, Lock::Exclusive)?;
        let (database, commits) = open_verified(path, &open)?;
        let id = file_at(path);
        Ok(Self { path: path.to_owned(), database: Some(database), _lock: lock, id, commits, open })
    }

    /// Opens the database again if an error has closed it. Refuses a file that lacks acknowledged data.
    pub(super) fn reopen(&mut self) -> Result<FailedCommit, StoreFault> {
        if self.database.is_some() {
            return Ok(FailedCommit::Absent);
        }
        let (database, commits) = open_verified(&self.path, &self.open)?;
        let failed = match commits.checked_sub(self.commits) {
            Some(0) => FailedCommit::Absent,
            Some(1) => FailedCommit::Written,
            // The file is an older copy, or another process has written it. The next batch would leave a gap in it.
            _ => return Err(StoreFault::Replaced),
        };
        self.database = Some(database);
        self.commits = commits;
        self.id = file_at(&self.path);
        Ok(failed)
    }

    /// Writes a batch and the additions of `also` in one transaction. An error closes the database.
    pub(super) fn commit<R>(
        &mut self,
        batch: &Batch,
        also: impl FnOnce(&WriteTransaction) -> Result<R, Error>,
    ) -> Result<R, StoreFault> {
        let commits = self.next_commit();
        let mut written = self.read(|database| root::write(database, batch, commits, also));
        // The system lets a process write to a removed file. This check follows the write, so that a removal during the
        // write is noticed too.
        if written.is_ok() && !self.is_in_place() {
            written = Err(StoreFault::Replaced);
        }
        match written {
            Ok(_) => self.commits = commits,
            Err(_) => self.close(),
        }
        written
    }

    /// Runs work that needs the database alone, such as a compaction. An error closes the database.
    pub(super) fn maintain<R>(
        &mut self,
        work: impl FnOnce(&mut Database) -> Result<R, StoreFault>,
    ) -> Result<R, StoreFault> {
        let database = self.database.as_mut().ok_or(StoreFault::Replaced)?;
        let done = guarded(|| work(database));
        if done.is_err() {
            self.close();
        }
        done
    }

    /// Runs work on the open database. A panic of the database becomes an error.
    pub(super) fn read<R>(
        &self,
        work: impl FnOnce(&Database) -> Result<R, StoreFault>,
    ) -> Result<R, StoreFault> {
        let database = self.database.as_ref().ok_or(StoreFault::Replaced)?;
        guarded(|| work(database))
    }

    /// Returns whether the database is open, and a new start would find this very file.
    pub(super) fn is_in_place(&self) -> bool {
        self.database.is_some() && file_at(&self.path) == self.id
    }

    /// Returns the number of the next transaction.
    pub(super) fn next_commit(&self) -> u64 {
        self.commits + 1
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    fn close(&mut self) {
        let database = self.database.take();
        // Closing writes, so it can find damage and panic. That loses nothing, because all acknowledged data is committed.
        let _ = guarded(|| {
            drop(database);
            Ok(())
        });
    }
}

impl Drop for DatabaseFile {
    fn drop(&mut self) {
        self.close();
    }
}

/// Opens a database, checks that it is a store, and returns it with its number of transactions.
fn open_verified(path: &Path, open: &Open) -> Result<(Database, u64), StoreFault> {
    guarded(|| {
        let database = open(path).map_err(opening)?;
        let commits = root::check(&database)?;
        Ok((database, commits))
    })
}
