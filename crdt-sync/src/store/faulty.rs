//! A disk that fails on demand.

use std::collections::{BTreeMap, VecDeque};
use std::io::ErrorKind;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crdt_core::ReplicaId;

use super::memory::Content;
use super::{DeletionBatch, DocumentInfo, NamedBatch, Store, StoreError, StoreFault, TombstoneRow};
use crate::proto::{Batch, Stored};

/// How a [`FaultyStore`] fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiskFault {
    /// The disk is full. Nothing is written.
    Full,
    /// The disk is read-only.
    ReadOnly,
    /// The batch is written, but the commit returns an error.
    FsyncAfterWrite,
    /// The batch is not written. The error is the same as for `FsyncAfterWrite`.
    FsyncBeforeWrite,
}

/// A simulated disk for tests. It counts as durable, keeps its earlier content, and can be made to fail.
/// Clones share one disk.
///
/// ```
/// use crdt_sync::proto::Batch;
/// use crdt_sync::store::{DiskFault, FaultyStore, Store};
///
/// let disk = FaultyStore::default();
/// disk.fail(Some(DiskFault::Full));
/// assert!(disk.clone().commit(&Batch::default()).is_err());
/// disk.fail(None);
/// assert!(disk.clone().commit(&Batch::default()).is_ok());
/// assert_eq!(disk.commits(), 1);
/// ```
#[derive(Clone, Debug, Default)]
pub struct FaultyStore(Arc<Mutex<Disk>>);

#[derive(Debug, Default)]
struct Disk {
    now: Content,
    /// The content before each of the last commits, the oldest first.
    before: VecDeque<Content>,
    commits: u64,
    fault: Option<DiskFault>,
    /// The ids of all incarnations that ran from this disk, by document. Copies do not inherit them.
    starts: BTreeMap<String, Vec<ReplicaId>>,
    is_moved: bool,
}

/// The number of earlier states that the disk keeps.
const MAX_HISTORY: usize = 64;

impl FaultyStore {
    /// Returns a new disk with the content of this one before the last `commits_ago` commits. It stands for a
    /// backup, or for a disk that lost acknowledged writes. It goes back at most 64 commits.
    #[must_use]
    pub fn as_of(&self, commits_ago: usize) -> Self {
        let disk = self.disk();
        let index = disk.before.len().saturating_sub(commits_ago);
        let now = disk.before.get(index).unwrap_or(&disk.now).clone();
        let before = disk.before.iter().take(index).cloned().collect();
        Self(Arc::new(Mutex::new(Disk { now, before, ..Disk::default() })))
    }

    /// Clones the whole disk, as a snapshot of a virtual machine does. A node cannot distinguish the clone from the
    /// original.
    #[must_use]
    pub fn cloned(&self) -> Self {
        let disk = self.disk();
        let now = disk.now.clone();
        let starts = disk.starts.clone();
        Self(Arc::new(Mutex::new(Disk { now, starts, ..Disk::default() })))
    }

    /// Declares that no other copy of this disk is in use, like
    /// [`RedbOptions::moved`](crate::store::RedbOptions::moved).
    pub fn moved(&self, moved: bool) {
        self.disk().is_moved = moved;
    }

    /// Makes every later commit fail in this way. `None` ends the failure.
    pub fn fail(&self, fault: Option<DiskFault>) {
        self.disk().fault = fault;
    }

    /// Returns the content of the document without a name.
    #[must_use]
    pub fn content(&self) -> Stored {
        self.disk().now.root.clone()
    }

    /// Returns the number of written batches.
    #[must_use]
    pub fn commits(&self) -> u64 {
        self.disk().commits
    }

    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Disk {
    /// Writes, or fails with the chosen fault.
    fn commit(&mut self, write: impl FnOnce(&mut Content)) -> Result<(), StoreFault> {
        let (kind, reason) = match self.fault {
            None => {
                self.write(write);
                return Ok(());
            }
            Some(DiskFault::Full) => (ErrorKind::StorageFull, "no space left on device"),
            Some(DiskFault::ReadOnly) => (ErrorKind::ReadOnlyFilesystem, "read-only file system"),
            Some(DiskFault::FsyncBeforeWrite) => (ErrorKind::Other, "input/output error"),
            Some(DiskFault::FsyncAfterWrite) => {
                self.write(write);
                (ErrorKind::Other, "input/output error")
            }
        };
        Err(StoreFault::Disk { kind, reason: reason.to_owned() })
    }

    fn write(&mut self, write: impl FnOnce(&mut Content)) {
        if self.before.len() == MAX_HISTORY {
            self.before.pop_front();
        }
        self.before.push_back(self.now.clone());
        write(&mut self.now);
        self.commits += 1;
    }
}

impl Store for FaultyStore {
    fn place(&self) -> String {
        "simulated disk".to_owned()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        Ok(self.content())
    }

    fn members(&mut self) -> Result<Vec<u8>, StoreError> {
        Ok(self.disk().now.members.clone())
    }

    fn begin_start(
        &mut self,
        document: &str,
        ids: &[ReplicaId],
    ) -> Result<Option<Vec<ReplicaId>>, StoreError> {
        self.commit(&Batch::default())?;
        let mut disk = self.disk();
        let starts = disk.starts.entry(document.to_owned()).or_default();
        let earlier = starts.clone();
        starts.extend_from_slice(ids);
        Ok(Some(earlier))
    }

    fn documents_with_starts(&mut self) -> Result<Vec<String>, StoreError> {
        // A copy of this disk has no incarnation lists, so return all documents.
        Ok(self.documents()?.unwrap_or_default().into_keys().collect())
    }

    fn forget_starts(&mut self, document: &str, ids: &[ReplicaId]) -> Result<(), StoreError> {
        let mut disk = self.disk();
        disk.starts.entry(document.to_owned()).or_default().retain(|id| !ids.contains(id));
        Ok(())
    }

    fn is_moved(&self) -> bool {
        self.disk().is_moved
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        let written = self.disk().commit(|content| content.commit(batch));
        written.map_err(|fault| StoreError::new(self.place(), fault))
    }

    fn documents(&mut self) -> Result<Option<BTreeMap<String, DocumentInfo>>, StoreError> {
        Ok(Some(self.disk().now.documents()))
    }

    fn load_document(&mut self, name: &str) -> Result<Stored, StoreError> {
        Ok(self.disk().now.load(name))
    }

    fn document_members(&mut self, name: &str) -> Result<Vec<u8>, StoreError> {
        Ok(self.disk().now.members_of(name))
    }

    fn commit_documents(&mut self, documents: &[NamedBatch]) -> Result<(), StoreError> {
        let written = self.disk().commit(|content| content.apply(documents));
        written.map_err(|fault| StoreError::new(self.place(), fault))
    }

    fn tombstones(&mut self) -> Result<Option<Vec<TombstoneRow>>, StoreError> {
        Ok(Some(self.disk().now.tombstones()))
    }

    fn commit_deletions(&mut self, batch: &DeletionBatch) -> Result<(), StoreError> {
        self.disk().starts.retain(|name, _| !batch.documents.contains(name));
        let written = self.disk().commit(|content| content.delete(batch));
        written.map_err(|fault| StoreError::new(self.place(), fault))
    }

    fn forget_document(&mut self, name: &str) -> Result<(), StoreError> {
        self.disk().starts.remove(name);
        let written = self.disk().commit(|content| _ = content.named.remove(name));
        written.map_err(|fault| StoreError::new(self.place(), fault))
    }
}
