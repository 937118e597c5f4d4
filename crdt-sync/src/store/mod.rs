//! Durable storage for the data of a node.
//!
//! A [`Store`] holds one state and the numbered updates after it. Only the engine can read these bytes. The
//! store has no access to documents, peers or time, and the engine has none to files. The driver passes
//! [`Batch`]es from the engine to the store, on a thread that may block.
//!
//! The state is a *snapshot*, which the engine writes in pieces over several batches. The updates are *records* of its log.
//! The last batch of a snapshot replaces the old state, and removes the records that the new one covers. So a crash at any
//! time leaves one whole state, with all acknowledged updates after it.
//!
//! A store gives these guarantees:
//! - After a power failure, the store contains a batch completely or not at all.
//! - If `commit` has returned `Ok`, the batch survives every crash. If it has returned an error, the store
//!   may contain the batch or not. The node then writes it again with the same indices.
//! - A store never overwrites a file of another program. It returns an error instead.

// The files, from the general ones to those that build on them.
// - `error`: the errors of a store
// - `inherit`: the takeover of escrow rights from earlier incarnations, for any store
// - `changes`: the list of changed documents, for any store
// - `memory`: a store in memory
// - `faulty`: a disk that fails on demand
// - `faults`: converts errors and panics of the database
// - `entry`: the live data as a sequence of entries
// - `root`: the tables of the document without a name
// - `named`: the tables of named documents
// - `tombstones`: the table of deleted names
// - `summaries`: the table of cached per-document summaries
// - `feed`: the tables of changed documents
// - `incarnations`: the incarnations that ran from one file, and whether the file is a copy
// - `erase`: erases removed values from the file
// - `source`: reads entries from a database or a backup
// - `backup`: writes and restores backups
// - `file`: creates and replaces the file of a store
// - `part_file`: a file that appears only when it is complete
// - `journal`: the write-ahead log for frequent commits
// - `watched_file`: detects a file that is overwritten in place
// - `database_file`: the open database, and its recovery after an error
// - `options`: the settings of a store in a file
// - `redb`: a store in one file
// - `overlay`: reads a file and keeps all changes in memory
// - `closed`: reads the file of a stopped node, or a backup
// - `report`: the results of a check or a comparison
// - `check`: checks and compares the documents of closed files

#[cfg(feature = "redb")]
mod backup;
mod changes;
#[cfg(all(feature = "quic", feature = "redb"))]
mod check;
#[cfg(feature = "redb")]
mod closed;
#[cfg(feature = "redb")]
mod database_file;
#[cfg(feature = "redb")]
mod entry;
#[cfg(feature = "redb")]
mod erase;
mod error;
#[cfg(feature = "redb")]
mod faults;
#[cfg(feature = "sim")]
mod faulty;
#[cfg(feature = "redb")]
mod feed;
#[cfg(feature = "redb")]
mod file;
#[cfg(feature = "redb")]
mod incarnations;
#[cfg(any(feature = "quic", feature = "sim"))]
mod inherit;
#[cfg(feature = "redb")]
mod journal;
mod memory;
#[cfg(feature = "redb")]
mod named;
#[cfg(feature = "redb")]
mod options;
#[cfg(feature = "redb")]
mod overlay;
#[cfg(feature = "redb")]
mod part_file;
#[cfg(feature = "redb")]
mod redb;
#[cfg(all(feature = "quic", feature = "redb"))]
mod report;
#[cfg(feature = "redb")]
mod root;
#[cfg(feature = "redb")]
mod source;
#[cfg(feature = "redb")]
mod summaries;
#[cfg(feature = "redb")]
mod tombstones;
#[cfg(feature = "redb")]
mod watched_file;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use crdt_core::ReplicaId;

#[cfg(feature = "redb")]
pub use self::backup::Backup;
pub use self::changes::{ChangeKind, StoredChanges};
#[cfg(feature = "redb")]
pub use self::closed::StoreFile;
pub use self::error::{StoreError, StoreFault};
#[cfg(feature = "sim")]
pub use self::faulty::{DiskFault, FaultyStore};
#[cfg(any(feature = "quic", feature = "sim"))]
pub(crate) use self::inherit::inherit;
#[cfg(all(fuzzing, feature = "redb"))]
pub use self::journal::fuzzing;
pub use self::memory::MemoryStore;
#[cfg(feature = "redb")]
pub use self::options::RedbOptions;
#[cfg(feature = "redb")]
pub use self::part_file::PartFile;
#[cfg(feature = "redb")]
pub use self::redb::{Compacted, RedbStore};
#[cfg(all(feature = "quic", feature = "redb"))]
pub use self::report::{Difference, DifferenceKind, DocumentCheck};
use crate::proto::{Batch, Stored};

/// A summary of a named document, which a store returns without reading the document.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DocumentInfo {
    /// A hash of its state after the last batch, or 0 if that batch was incomplete.
    pub state: u64,
    /// Whether its type is a derived struct. A program without the type can keep such a document.
    pub is_struct: bool,
}

impl DocumentInfo {
    /// Describes a document.
    #[must_use]
    pub fn new(state: u64, is_struct: bool) -> Self {
        Self { state, is_struct }
    }
}

/// A batch of one named document, for [`Store::commit_documents`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NamedBatch {
    /// The name of the document.
    pub name: String,
    /// The document after this batch.
    pub info: DocumentInfo,
    /// The content of the batch.
    pub batch: Batch,
}

impl NamedBatch {
    /// Returns a batch of the document with this name.
    #[must_use]
    pub fn new(name: impl Into<String>, info: DocumentInfo, batch: Batch) -> Self {
        Self { name: name.into(), info, batch }
    }
}

/// A stored tombstone: the hash of a document's name, and bytes that are opaque to the store.
pub type TombstoneRow = ([u8; 16], Vec<u8>);

/// Deletions of named documents, for [`Store::commit_deletions`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeletionBatch {
    /// The documents to remove, together with their incarnation lists.
    pub documents: BTreeSet<String>,
    /// The tombstones to replace. `None` removes one.
    pub tombstones: BTreeMap<[u8; 16], Option<Vec<u8>>>,
    /// The documents whose expiry time has changed or passed, for [`Store::changes`].
    pub deadlines: BTreeSet<String>,
}

/// Stores the state and the updates of one node. All calls come from one thread and may block it.
///
/// Only [`place`](Store::place), [`load`](Store::load) and [`commit`](Store::commit) are required. The other methods
/// add the membership list, escrow takeover, named documents, deletions, the change feed and backups, in this order.
/// Each documents its default.
///
/// ```
/// use crdt_sync::proto::Stored;
/// use crdt_sync::store::{MemoryStore, Store};
///
/// let mut store = MemoryStore::default();
/// assert_eq!(store.load()?, Stored::default());
/// assert!(store.is_volatile());
/// # Ok::<(), crdt_sync::store::StoreError>(())
/// ```
pub trait Store: Send {
    /// Returns the location of the store for error messages, such as the path of its file.
    fn place(&self) -> String;

    /// Reads all data. A node calls this once, before the first commit.
    ///
    /// # Errors
    ///
    /// If the data cannot be read or is not a store. It is unchanged.
    fn load(&mut self) -> Result<Stored, StoreError>;

    /// Writes a batch atomically, and returns once it is durable. After an error, the node retries, and the store must
    /// recover if the disk works again.
    ///
    /// # Errors
    ///
    /// The store may contain the batch or not, but never a part of it.
    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError>;

    /// Returns the last [`Batch::members`] that was written. Called once, after [`load`](Store::load).
    ///
    /// Default: empty, for a store that does not keep the list. Retired members are then forgotten on restart, and
    /// nodes garbage-collect removed keys only after a call to
    /// [`retire_unlisted`](crate::proto::Engine::retire_unlisted).
    ///
    /// # Errors
    ///
    /// See [`load`](Store::load).
    fn members(&mut self) -> Result<Vec<u8>, StoreError> {
        Ok(Vec::new())
    }

    /// Registers the replica ids of a document's new incarnation, before the node uses them. The document of
    /// [`load`](Store::load) has an empty name.
    ///
    /// Returns the ids of earlier incarnations that ran from this same store, whose escrow rights the new one takes
    /// over. A copy of a store returns none, because the original may still spend these rights.
    ///
    /// The ids of a named document may become durable later, with the next
    /// [`commit_documents`](Store::commit_documents). The host does not show them to peers before that call.
    ///
    /// Default: `None`. The store keeps no list, and an incarnation's rights are stranded when it ends.
    ///
    /// # Errors
    ///
    /// Nothing was registered. The node starts without the rights of earlier incarnations.
    fn begin_start(
        &mut self,
        document: &str,
        ids: &[ReplicaId],
    ) -> Result<Option<Vec<ReplicaId>>, StoreError> {
        let _ = (document, ids);
        Ok(None)
    }

    /// Returns the documents that have an incarnation list, even in a copy. A host uses this to find bounded counters
    /// in evicted documents.
    ///
    /// Default: none. The host then hands over, counts and reclaims escrow rights only for loaded documents.
    ///
    /// # Errors
    ///
    /// If the store cannot be read.
    fn documents_with_starts(&mut self) -> Result<Vec<String>, StoreError> {
        Ok(Vec::new())
    }

    /// Unregisters incarnations whose escrow rights sum to zero. Default: does nothing.
    ///
    /// # Errors
    ///
    /// The ids may still be listed. This does no harm.
    fn forget_starts(&mut self, document: &str, ids: &[ReplicaId]) -> Result<(), StoreError> {
        let _ = (document, ids);
        Ok(())
    }

    /// Returns whether an operator has declared that no other copy of this store is running. The node then takes over
    /// the escrow rights of incarnations that ran from other copies.
    ///
    /// Default: `false`.
    fn is_moved(&self) -> bool {
        false
    }

    /// Returns whether [`confirm`](Store::confirm) was called on this store. A copy does not inherit the flag. Without
    /// it, a node accepts changes from validated clients only after it has synced with its peers.
    ///
    /// Default: `true`. A node with an empty store always needs that sync.
    fn is_confirmed(&mut self) -> bool {
        true
    }

    /// Records that the store has lost no data of its node. Default: nothing happens.
    ///
    /// # Errors
    ///
    /// If the store cannot be written. The node tries again.
    fn confirm(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Checks that a restart would still find the committed data. A node calls this every five seconds and at shutdown,
    /// so it must be fast.
    ///
    /// Default: the data is there. A store that wraps another one forwards this call.
    ///
    /// # Errors
    ///
    /// [`StoreFault::Replaced`] if the data is gone, for example because the file was deleted. Until it is back, the
    /// node acknowledges no update as durable.
    fn check_presence(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Returns the group commit delay: how long a node may batch updates that no caller waits for, before it calls
    /// [`commit`](Store::commit). Default: zero, so the node commits as soon as the previous commit has returned.
    fn longest_wait(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns whether the data is lost when the process ends. A node with such a store does not acknowledge updates as
    /// durable, and announces that to its peers. Default: `false`.
    fn is_volatile(&self) -> bool {
        false
    }

    /// Returns the names of all named documents, with the description from the last batch of each.
    ///
    /// Default `None`: the store holds only the document without a name. A [`Host`](crate::Host) cannot open
    /// others with it.
    ///
    /// # Errors
    ///
    /// If the data cannot be read.
    fn documents(&mut self) -> Result<Option<BTreeMap<String, DocumentInfo>>, StoreError> {
        Ok(None)
    }

    /// Reads a named document. Returns empty data if the document does not exist. Default: no named document
    /// exists.
    ///
    /// # Errors
    ///
    /// If the data cannot be read. It is unchanged.
    fn load_document(&mut self, name: &str) -> Result<Stored, StoreError> {
        let _ = name;
        Ok(Stored::default())
    }

    /// Returns the last [`Batch::members`] of a named document, as [`members`](Store::members) does for the document
    /// without a name. Default empty.
    ///
    /// # Errors
    ///
    /// As [`load_document`](Store::load_document).
    fn document_members(&mut self, name: &str) -> Result<Vec<u8>, StoreError> {
        let _ = name;
        Ok(Vec::new())
    }

    /// Writes batches of named documents atomically, and returns once they are durable.
    ///
    /// # Errors
    ///
    /// See [`commit`](Store::commit). Default: the store does not support named documents.
    fn commit_documents(&mut self, documents: &[NamedBatch]) -> Result<(), StoreError> {
        let reason =
            format!("cannot write {} named documents: the store does not support them", documents.len());
        Err(StoreError::new(self.place(), StoreFault::NotAStore { reason }))
    }

    /// Removes a named document and its incarnation list. Default: does nothing.
    ///
    /// # Errors
    ///
    /// The store may still contain the document.
    fn forget_document(&mut self, name: &str) -> Result<(), StoreError> {
        let _ = name;
        Ok(())
    }

    /// Returns the rows of [`commit_summaries`](Store::commit_summaries), by the names of their documents.
    ///
    /// Default: none. A host that [counts conflicts](crate::HostBuilder::count_conflicts) then reads every document at
    /// startup.
    ///
    /// # Errors
    ///
    /// If the data cannot be read.
    fn summaries(&mut self) -> Result<Vec<(String, Vec<u8>)>, StoreError> {
        Ok(Vec::new())
    }

    /// Stores a small opaque summary for each of these documents, until the document is removed. Summaries are a cache,
    /// so lost or stale rows are harmless. Default: does nothing.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    fn commit_summaries(&mut self, rows: &BTreeMap<String, Vec<u8>>) -> Result<(), StoreError> {
        let _ = rows;
        Ok(())
    }

    /// Returns all tombstones. A host calls this once, at startup.
    ///
    /// Default `None`: the store keeps none. No member of the cluster can delete documents then.
    ///
    /// # Errors
    ///
    /// If the data cannot be read.
    fn tombstones(&mut self) -> Result<Option<Vec<TombstoneRow>>, StoreError> {
        Ok(None)
    }

    /// Removes documents and writes tombstones atomically, and returns once that is durable.
    ///
    /// # Errors
    ///
    /// See [`commit`](Store::commit). Default: the store keeps no tombstones.
    fn commit_deletions(&mut self, batch: &DeletionBatch) -> Result<(), StoreError> {
        let reason =
            format!("cannot write {} tombstones: the store does not support them", batch.tombstones.len());
        Err(StoreError::new(self.place(), StoreFault::NotAStore { reason }))
    }

    /// Returns up to `limit` rows of the change feed after the sequence number `after`. `start` is the random id of the
    /// host's incarnation. A store may build the feed on the first call, and then updates it in the same transaction as
    /// each named document.
    ///
    /// Default `None`: the store keeps no list, and the host has no [feed](crate::Host::feed). A store that wraps another one
    /// forwards this call and [`last_change`](Store::last_change).
    ///
    /// # Errors
    ///
    /// If the data cannot be read, or the incarnation cannot be recorded.
    fn changes(&mut self, start: u64, after: u64, limit: usize) -> Result<Option<StoredChanges>, StoreError> {
        let _ = (start, after, limit);
        Ok(None)
    }

    /// Returns [`StoredChanges::last`] without reading the disk. It may be 0 until [`changes`](Store::changes) was called.
    /// If there can be newer changes that have no number yet, it is higher. Default 0.
    fn last_change(&self) -> u64 {
        0
    }

    /// Checkpoints the [write-ahead log](RedbOptions::journal) into the main store. Returns whether the log is still
    /// active. A node or host calls this a second after a commit, and then every second until it returns `false`.
    ///
    /// Default: there is no journal. A store that wraps another one forwards this call.
    ///
    /// # Errors
    ///
    /// If the disk fails. No data is lost.
    fn checkpoint(&mut self) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Returns the space of removed documents to the file system, if the gain justifies the cost. A host calls this
    /// when deletions pause, and before it closes the store. Default: does nothing.
    ///
    /// # Errors
    ///
    /// If the disk fails. No data is lost.
    fn shrink(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Returns all committed data as a backup. The caller writes it later, while the store continues to commit.
    ///
    /// Default `None`: the store has only [`copy_to`](Store::copy_to). A store that wraps another one forwards this call.
    ///
    /// # Errors
    ///
    /// If the data cannot be read.
    #[cfg(feature = "redb")]
    fn begin_backup(&mut self) -> Result<Option<Backup>, StoreError> {
        Ok(None)
    }

    /// Writes a copy of everything to a new file, from which a new store can be opened.
    ///
    /// Default: fails, because the store has no file format.
    ///
    /// # Errors
    ///
    /// If the file exists or cannot be written. The store itself is unchanged.
    fn copy_to(&mut self, file: &Path) -> Result<(), StoreError> {
        let reason = format!("the store does not support copying to {}", file.display());
        Err(StoreError::new(self.place(), StoreFault::NotAStore { reason }))
    }
}
