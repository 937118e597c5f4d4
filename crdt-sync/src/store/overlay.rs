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

const PAGE_SIZE: u64 = 4096;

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
    valid_len: u64,
    /// Written pages by their number.
    pages: BTreeMap<u64, Vec<u8>>,
}

impl Overlay {
    pub(super) fn new(file: File) -> Result<Self, DatabaseError> {
        let file = FileBackend::new(file)?;
        let len = file.len()?;
        Ok(Self { file, changes: Mutex::new(Changes { len, valid_len: len, pages: BTreeMap::new() }) })
    }

    fn changes(&self) -> MutexGuard<'_, Changes> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the unchanged bytes.
    fn read_file(&self, valid_len: u64, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let (valid, truncated) =
            out.split_at_mut(valid_len.saturating_sub(offset).min(out.len() as u64) as usize);
        truncated.fill(0);
        self.file.read(offset, valid)
    }
}

/// Splits `len` bytes at `offset` into pages. Yields each page number, the range within the page, and the range within
/// the buffer.
fn pages(offset: u64, len: usize) -> impl Iterator<Item = (u64, Range<usize>, Range<usize>)> {
    let end = offset + len as u64;
    (offset / PAGE_SIZE..end.div_ceil(PAGE_SIZE)).map(move |page| {
        let from = offset.max(page * PAGE_SIZE);
        let to = end.min((page + 1) * PAGE_SIZE);
        let relative_to = |start: u64| (from - start) as usize..(to - start) as usize;
        (page, relative_to(page * PAGE_SIZE), relative_to(offset))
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
        self.read_file(changes.valid_len, offset, out)?;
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
        changes.valid_len = changes.valid_len.min(len);
        changes.pages.retain(|page, _| page * PAGE_SIZE < len);
        if let Some(last) = changes.pages.get_mut(&(len / PAGE_SIZE)) {
            last[(len % PAGE_SIZE) as usize..].fill(0);
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut changes = self.changes();
        let valid_len = changes.valid_len;
        changes.len = changes.len.max(offset + data.len() as u64);
        for (number, within, bytes) in pages(offset, data.len()) {
            let page = match changes.pages.entry(number) {
                Entry::Occupied(page) => page.into_mut(),
                Entry::Vacant(slot) => {
                    let mut page = vec![0; PAGE_SIZE as usize];
                    self.read_file(valid_len, number * PAGE_SIZE, &mut page)?;
                    slot.insert(page)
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
