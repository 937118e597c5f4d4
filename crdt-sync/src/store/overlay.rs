//! A copy-on-write backend that reads a file and keeps all writes in memory.
//!
//! redb writes when it verifies a file, repairs it after a crash, and closes it. Its read-only mode does none of this,
//! so it trusts corrupt pages and rejects the file of a killed node.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::{Bound, Range};
use std::sync::{Mutex, MutexGuard, PoisonError};

use redb::backends::FileBackend;
use redb::{BackendError, DatabaseError, StorageBackend};

const PAGE: u64 = 4096;

/// A file that looks writable. Its locks are shared: they exclude a node, but not other readers.
#[derive(Debug)]
pub(super) struct Overlay {
    file: FileBackend,
    changes: Mutex<Changes>,
}

#[derive(Debug)]
struct Changes {
    len: u64,
    /// The length of the file's prefix that was never truncated. Later bytes of the file read as zero.
    kept: u64,
    /// Written pages by their number.
    pages: BTreeMap<u64, Vec<u8>>,
}

impl Overlay {
    pub(super) fn new(file: File) -> Result<Self, DatabaseError> {
        let file = FileBackend::new(file)?;
        let len = file.len()?;
        Ok(Self { file, changes: Mutex::new(Changes { len, kept: len, pages: BTreeMap::new() }) })
    }

    fn changes(&self) -> MutexGuard<'_, Changes> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the unchanged bytes.
    fn read_file(&self, kept: u64, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let (found, cut) = out.split_at_mut(kept.saturating_sub(offset).min(out.len() as u64) as usize);
        cut.fill(0);
        self.file.read(offset, found)
    }
}

/// Splits `len` bytes at `offset` into pages. Yields each page number, the range within the page, and the range within
/// the buffer.
fn pages(offset: u64, len: usize) -> impl Iterator<Item = (u64, Range<usize>, Range<usize>)> {
    let end = offset + len as u64;
    (offset / PAGE..end.div_ceil(PAGE)).map(move |page| {
        let from = offset.max(page * PAGE);
        let to = end.min((page + 1) * PAGE);
        let after = |start: u64| (from - start) as usize..(to - start) as usize;
        (page, after(page * PAGE), after(offset))
    })
}

impl StorageBackend for Overlay {
    fn len(&self) -> io::Result<u64> {
        Ok(self.changes().len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let changes = self.changes();
        if offset.saturating_add(out.len() as u64) > changes.len {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        self.read_file(changes.kept, offset, out)?;
        for (page, within, bytes) in pages(offset, out.len()) {
            if let Some(page) = changes.pages.get(&page) {
                out[bytes].copy_from_slice(&page[within]);
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut changes = self.changes();
        changes.len = len;
        changes.kept = changes.kept.min(len);
        changes.pages.retain(|page, _| page * PAGE < len);
        if let Some(last) = changes.pages.get_mut(&(len / PAGE)) {
            last[(len % PAGE) as usize..].fill(0);
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut changes = self.changes();
        let kept = changes.kept;
        changes.len = changes.len.max(offset + data.len() as u64);
        for (number, within, bytes) in pages(offset, data.len()) {
            let page = match changes.pages.entry(number) {
                Entry::Occupied(page) => page.into_mut(),
                Entry::Vacant(place) => {
                    let mut page = vec![0; PAGE as usize];
                    self.read_file(kept, number * PAGE, &mut page)?;
                    place.insert(page)
                }
            };
            page[within].copy_from_slice(&data[bytes]);
        }
        Ok(())
    }

    fn close(&self) -> io::Result<()> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_shared_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }
}
