//! The database of a store, and its recovery after an error of the disk.
//!
//! After a failed `fsync`, the page cache can show data that is not on disk. So every failed write closes the database,
//! and the next call reopens and verifies it. Each transaction increments a commit counter in the file, which shows
//! whether the file still has all acknowledged data.

use std::fs::File;
use std::path::{Path, PathBuf};

use redb::{Database, DatabaseError, Error, WriteTransaction};

use super::StoreFault;
use super::faults::{catch_panic, open_error};
use super::file::{FileId, Lock, file_at, guard_database};
use super::root;
use super::watched_file::WatchedFile;
use crate::proto::Batch;

/// Opens the file at a path, or the simulated disk of a test.
pub(super) type OpenFn = Box<dyn Fn(&Path) -> Result<OpenDatabase, DatabaseError> + Send>;

/// An open database.
pub(super) struct OpenDatabase {
    pub(super) database: Database,
    /// `None` on a simulated disk.
    pub(super) file: Option<WatchedFile>,
}

impl OpenDatabase {
    fn is_overwritten(&self) -> bool {
        self.file.as_ref().is_some_and(WatchedFile::is_overwritten)
    }
}

enum State {
    Open(OpenDatabase),
    /// An error has closed the database. Its file should still have all acknowledged data.
    Failed,
    /// The database is closed, and its path had no file with the acknowledged data at the last attempt. Only
    /// [`DatabaseFile::reopen`] notices that the file is back.
    Replaced,
}

/// A database that is opened again after each failed read or write.
pub(super) struct DatabaseFile {
    path: PathBuf,
    state: State,
    /// Holds the lock of the file on a system where the database cannot. It is dropped after the database.
    _lock: Option<File>,
    /// Identifies the open file. If another file is at the path, data written to this one is lost when the process ends.
    id: Option<FileId>,
    /// The number of acknowledged transactions, across all incarnations.
    commits: u64,
    open: OpenFn,
}

/// The outcome of the transaction whose error closed the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailedCommit {
    /// The transaction is not in the file, or none has failed.
    Absent,
    /// The transaction was written completely, although the disk reported an error.
    Written,
}

impl DatabaseFile {
    pub(super) fn open(path: &Path, open: OpenFn) -> Result<Self, StoreFault> {
        let lock = guard_database(path, Lock::Exclusive)?;
        let (opened, commits) = open_verified(path, &open)?;
        let id = file_at(path);
        Ok(Self { path: path.to_owned(), state: State::Open(opened), _lock: lock, id, commits, open })
    }

    /// Reopens the database after an error. Rejects a file that lacks acknowledged data.
    pub(super) fn reopen(&mut self) -> Result<FailedCommit, StoreFault> {
        // After a failed read, redb rejects each access to the file until it is opened again.
        if let State::Open(OpenDatabase { file: Some(file), .. }) = &self.state
            && file.has_failed_read()
        {
            self.close();
        }
        if let State::Open(_) = self.state {
            return Ok(FailedCommit::Absent);
        }
        let (opened, commits) = open_verified(&self.path, &self.open)?;
        let failed = match commits.checked_sub(self.commits) {
            Some(0) => FailedCommit::Absent,
            Some(1) => FailedCommit::Written,
            // The file is an older copy, or another process has written it. The next batch would leave a gap in it.
            _ => {
                self.state = State::Replaced;
                return Err(StoreFault::Replaced);
            }
        };
        self.state = State::Open(opened);
        self.commits = commits;
        self.id = file_at(&self.path);
        Ok(failed)
    }

    /// Writes a batch and runs `extra_writes` in one transaction. An error closes the database.
    pub(super) fn commit<R>(
        &mut self,
        batch: &Batch,
        extra_writes: impl FnOnce(&WriteTransaction) -> Result<R, Error>,
    ) -> Result<R, StoreFault> {
        let commits = self.next_commit();
        let mut written = self.read(|database| root::write(database, batch, commits, extra_writes));
        // The system lets a process write to a removed file. This check follows the write, so that a removal during the
        // write is noticed too.
        if !self.is_in_place() {
            written = Err(StoreFault::Replaced);
        }
        match written {
            Ok(_) => self.commits = commits,
            Err(_) => self.close(),
        }
        written
    }

    /// Runs work that needs exclusive access, such as a compaction. An error closes the database.
    pub(super) fn maintain<R>(
        &mut self,
        work: impl FnOnce(&mut Database) -> Result<R, StoreFault>,
    ) -> Result<R, StoreFault> {
        let State::Open(opened) = &mut self.state else { return Err(StoreFault::Replaced) };
        let result = catch_panic(|| work(&mut opened.database));
        if result.is_err() {
            self.close();
        }
        result
    }

    /// Runs work on the open database, and converts a panic into an error. Errors leave the database open.
    pub(super) fn read<R>(
        &self,
        work: impl FnOnce(&Database) -> Result<R, StoreFault>,
    ) -> Result<R, StoreFault> {
        let State::Open(opened) = &self.state else { return Err(StoreFault::Replaced) };
        // A removed file can still be read. In an overwritten one, the known pages have other content.
        if opened.is_overwritten() {
            return Err(StoreFault::Replaced);
        }
        catch_panic(|| work(&opened.database))
    }

    /// Returns whether the database is open, and a restart would open this same file.
    pub(super) fn is_in_place(&self) -> bool {
        matches!(self.state, State::Open(_)) && !self.is_lost()
    }

    /// Returns whether the file with the acknowledged data is gone from its path. A path that cannot be examined, for
    /// example without the permission, counts as gone.
    pub(super) fn is_lost(&self) -> bool {
        let has_other_content = match &self.state {
            State::Open(opened) => opened.is_overwritten(),
            State::Failed => false,
            State::Replaced => true,
        };
        has_other_content || file_at(&self.path) != self.id
    }

    /// Returns the number of the next transaction.
    pub(super) fn next_commit(&self) -> u64 {
        self.commits + 1
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    fn close(&mut self) {
        let closed = if self.is_lost() { State::Replaced } else { State::Failed };
        let database = std::mem::replace(&mut self.state, closed);
        // Closing writes, so it can find damage and panic. That loses nothing, because all acknowledged data is committed.
        let _ = catch_panic(|| {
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
fn open_verified(path: &Path, open: &OpenFn) -> Result<(OpenDatabase, u64), StoreFault> {
    catch_panic(|| {
        let opened = open(path).map_err(open_error)?;
        let commits = root::check(&opened.database)?;
        Ok((opened, commits))
    })
}
