//! A backend that detects when another program overwrites the file in place, or when a read fails.
//!
//! `cp old store` keeps the inode and ignores locks. The database would go on with its cached pages, and mix its writes
//! into the copy. Each commit changes the header of the file, so a copy from another time has another header.

use std::fs::File;
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use redb::backends::FileBackend;
use redb::{BackendError, DatabaseError, StorageBackend};

/// The header of the database, with the checksums of its last two commits, is within these first bytes.
const HEADER_BYTES: usize = 512;

type Header = [u8; HEADER_BYTES];

/// A file that rejects writes while its header differs from the one that this process last wrote. Clones share the
/// file.
#[derive(Clone, Debug)]
pub(super) struct WatchedFile {
    file: Arc<FileBackend>,
    /// `None` before the first write of the header, and after a failed one.
    header: Arc<Mutex<Option<Header>>>,
    has_failed_read: Arc<AtomicBool>,
}

impl WatchedFile {
    /// Opens an existing database.
    pub(super) fn open(path: &Path) -> Result<Self, DatabaseError> {
        let file = FileBackend::new(File::options().read(true).write(true).open(path)?)?;
        // redb would create a database in an empty file, for example while `cp` has only truncated it.
        if file.len()? == 0 {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the file is empty").into());
        }
        Ok(Self { file: Arc::new(file), header: Arc::default(), has_failed_read: Arc::default() })
    }

    /// Returns whether a read of the database has failed. Only the file sees all reads, because a backup runs on another thread.
    pub(super) fn has_failed_read(&self) -> bool {
        self.has_failed_read.load(Ordering::Relaxed)
    }

    /// Returns whether another program has changed or truncated the header.
    pub(super) fn is_overwritten(&self) -> bool {
        let Some(expected) = *self.header() else { return false };
        match self.read_header() {
            Ok(found) => found != expected,
            // Any other error is a fault of the disk, which the next call of the database reports.
            Err(error) => error.kind() == io::ErrorKind::UnexpectedEof,
        }
    }

    fn check(&self) -> io::Result<()> {
        if self.is_overwritten() {
            return Err(io::Error::other("another program has overwritten the file"));
        }
        Ok(())
    }

    fn read_header(&self) -> io::Result<Header> {
        let mut header = [0; HEADER_BYTES];
        self.file.read(0, &mut header)?;
        Ok(header)
    }

    fn header(&self) -> MutexGuard<'_, Option<Header>> {
        self.header.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StorageBackend for WatchedFile {
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.check()?;
        if offset >= HEADER_BYTES as u64 {
            return self.file.write(offset, data);
        }
        *self.header() = None;
        self.file.write(offset, data)?;
        *self.header() = self.read_header().ok();
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check()?;
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read(offset, out).inspect_err(|_| self.has_failed_read.store(true, Ordering::Relaxed))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn close(&self) -> io::Result<()> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.query_lock_range(start, end)
    }
}
