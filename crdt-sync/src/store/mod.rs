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
// - `inherit`: the takeover of rights from earlier starts, for any store
// - `changes`: the list of changed documents, for any store
// - `memory`: a store in memory
// - `faulty`: a disk that fails on demand
// - `faults`: converts errors and panics of the database
// - `entry`: the live data as a sequence of entries
// - `root`: the tables of the document without a name
// - `named`: the tables of named documents
// - `tombstones`: the table of deleted names
// - `summaries`: the table of facts about stored states
// - `feed`: the tables of changed documents
// - `starts`: the starts from one file, and whether the file is a copy
// - `source`: reads entries from a database or a backup
// - `backup`: writes and restores backups
// - `file`: creates and replaces the file of a store
// - `part_file`: a file that appears only when it is complete
// - `journal`: the write-ahead log for frequent commits
// - `watched_file`: notices a file that is overwritten in place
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
mod error;
#[cfg(feature = "redb")]
mod faults;
#[cfg(feature = "sim")]
mod faulty;
#[cfg(feature = "redb")]
mod feed;
#[cfg(feature = "redb")]
mod file;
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
mod starts;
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

/// A tombstone as a store keeps it: a hash of a document's name, and bytes that only the host can read.
pub type TombstoneRow = ([u8; 16], Vec<u8>);

/// Deletions of named documents, for [`Store::commit_deletions`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeletionBatch {
    /// The names of the documents to remove, each with the list of its starts.
    pub documents: BTreeSet<String>,
    /// The tombstones to replace. `None` removes one.
    pub tombstones: BTreeMap<[u8; 16], Option<Vec<u8>>>,
    /// The names of the documents whose deadline has changed or passed, for [`Store::changes`].
    pub deadlines: BTreeSet<String>,
}

/// Stores the state and the updates of one node. All calls come from one thread and may block it.
///
/// A store needs only [`place`](Store::place), [`load`](Store::load) and [`commit`](Store::commit). The other methods add
/// the list of members, the takeover of rights, named documents, deletions, the list of changes and backups, in this order.
/// Each names its default.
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
    /// Returns the name of the store for error texts, such as the path of its file.
    fn place(&self) -> String;

    /// Reads all data. A node calls this once, before the first commit.
    ///
    /// # Errors
    ///
    /// If the data cannot be read or is not a store. It is unchanged.
    fn load(&mut self) -> Result<Stored, StoreError>;

    /// Writes a batch. Returns when the batch survives a crash. After an error, the node calls the store
    /// again, which must then recover if the disk works.
    ///
    /// # Errors
    ///
    /// The store may contain the batch or not, but never a part of it.
    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError>;

    /// Returns the last [`Batch::members`] that was written. Called once, after [`load`](Store::load).
    ///
    /// Default empty: the store does not keep it. Retired members are then forgotten at a restart, and the nodes
    /// free the memory of removed keys only after a call of
    /// [`retire_unlisted`](crate::proto::Engine::retire_unlisted).
    ///
    /// # Errors
    ///
    /// See [`load`](Store::load).
    fn members(&mut self) -> Result<Vec<u8>, StoreError> {
        Ok(Vec::new())
    }

    /// Lists the replica ids of a new start of a document, before the node uses them. The document of
    /// [`load`](Store::load) has an empty name. Returns the ids of earlier starts from this very store: the new start
    /// takes over their rights of bounded counters. A copy of a store returns none, because the original may use these
    /// rights.
    ///
    /// The ids of a named document may become durable later, with the next
    /// [`commit_documents`](Store::commit_documents). The host does not show them to peers before that call.
    ///
    /// Default `None`: the store keeps no list, and the rights of a start end with it.
    ///
    /// # Errors
    ///
    /// Nothing was listed. The node starts without the rights of earlier starts.
    fn begin_start(
        &mut self,
        document: &str,
        ids: &[ReplicaId],
    ) -> Result<Option<Vec<ReplicaId>>, StoreError> {
        let _ = (document, ids);
        Ok(None)
    }

    /// Returns the names of the documents with a list of starts, also in a copy. A host finds resting stock by them.
    ///
    /// Default none: the host hands over, counts and reclaims the units of a stock only while its document is in memory.
    ///
    /// # Errors
    ///
    /// If the store cannot be read.
    fn documents_with_starts(&mut self) -> Result<Vec<String>, StoreError> {
        Ok(Vec::new())
    }

    /// Removes starts from the list. Their rights together are zero. Default: nothing happens.
    ///
    /// # Errors
    ///
    /// The ids may still be listed. This does no harm.
    fn forget_starts(&mut self, document: &str, ids: &[ReplicaId]) -> Result<(), StoreError> {
        let _ = (document, ids);
        Ok(())
    }

    /// Returns whether an operator has said that no other copy of this store runs. The node then takes over the rights that
    /// starts from other copies have left.
    ///
    /// Default no.
    fn is_moved(&self) -> bool {
        false
    }

    /// Returns whether [`confirm`](Store::confirm) was called for this store, and not only for the original of a copy. A node
    /// admits changes of checked guests without that only after an exchange with its peers.
    ///
    /// Default yes. A node with an empty store always needs that exchange.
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

    /// Checks that a new start would still find the committed data. A node calls this every five seconds and before it
    /// stops, so it must be quick.
    ///
    /// Default: the data is there. A store that wraps another one forwards this call.
    ///
    /// # Errors
    ///
    /// [`StoreFault::Replaced`] if the data is gone, for example with a removed file. Until it is back, the node tells no
    /// caller that an update is durable.
    fn check_presence(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Returns how long a node may gather updates before it calls [`commit`](Store::commit), if no caller
    /// waits for them. Default zero: the node commits again as soon as the previous commit has returned.
    fn longest_wait(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns whether the data is lost when the process ends. A node with such a store does not acknowledge
    /// updates as durable, and tells its peers so. Default no.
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

    /// Writes batches of named documents, all of them or none, and returns when they will outlive a crash.
    ///
    /// # Errors
    ///
    /// See [`commit`](Store::commit). Default: the store does not support named documents.
    fn commit_documents(&mut self, documents: &[NamedBatch]) -> Result<(), StoreError> {
        let reason = format!("it has no room for {} named documents", documents.len());
        Err(StoreError::new(self.place(), StoreFault::NotAStore { reason }))
    }

    /// Removes a named document, and the list of its starts. Default: nothing happens.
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
    /// Default none: a host that [counts conflicts](crate::HostBuilder::count_conflicts) reads each document after a start.
    ///
    /// # Errors
    ///
    /// If the data cannot be read.
    fn summaries(&mut self) -> Result<Vec<(String, Vec<u8>)>, StoreError> {
        Ok(Vec::new())
    }

    /// Keeps a few bytes for each of these documents, until it is removed. Only the host can read them. They are a cache, so
    /// lost and outdated rows do no harm. Default: nothing happens.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    fn commit_summaries(&mut self, rows: &BTreeMap<String, Vec<u8>>) -> Result<(), StoreError> {
        let _ = rows;
        Ok(())
    }

    /// Returns all tombstones. A host calls this once, at its start.
    ///
    /// Default `None`: the store keeps none. No member of the cluster can delete documents then.
    ///
    /// # Errors
    ///
    /// If the data cannot be read.
    fn tombstones(&mut self) -> Result<Option<Vec<TombstoneRow>>, StoreError> {
        Ok(None)
    }

    /// Removes documents and writes tombstones, all of them or none, and returns when they will outlive a crash.
    ///
    /// # Errors
    ///
    /// See [`commit`](Store::commit). Default: the store keeps no tombstones.
    fn commit_deletions(&mut self, batch: &DeletionBatch) -> Result<(), StoreError> {
        let reason = format!("it has no room for {} tombstones", batch.tombstones.len());
        Err(StoreError::new(self.place(), StoreFault::NotAStore { reason }))
    }

    /// Returns up to `limit` rows after a number from the list of changed documents. `start` is the random id of the running
    /// host. A store can make the list at the first call, and then changes it in the transaction of each named document.
    ///
    /// Default `None`: the store keeps no list, and the host has no [feed](crate::Host::feed). A store that wraps another one
    /// forwards this call and [`last_change`](Store::last_change).
    ///
    /// # Errors
    ///
    /// If the data cannot be read, or the start cannot be listed.
    fn changes(&mut self, start: u64, after: u64, limit: usize) -> Result<Option<StoredChanges>, StoreError> {
        let _ = (start, after, limit);
        Ok(None)
    }

    /// Returns [`StoredChanges::last`] without reading the disk. It may be 0 until [`changes`](Store::changes) was called.
    /// If there can be newer changes that have no number yet, it is higher. Default 0.
    fn last_change(&self) -> u64 {
        0
    }

    /// Moves the data of a [journal](RedbOptions::journal) into the store itself. Returns whether the journal continues. A
    /// host calls this a second after a commit of named documents, and then each second until it returns `false`.
    ///
    /// Default: there is no journal. A store that wraps another one forwards this call.
    ///
    /// # Errors
    ///
    /// If the disk fails. No data is lost.
    fn checkpoint(&mut self) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Returns the space of removed documents to the system, if that is worth its time. A host calls this when deletions
    /// pause, and before it closes the store. Default: nothing happens.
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
    /// Default: the store has no form that a file could hold.
    ///
    /// # Errors
    ///
    /// If the file exists or cannot be written. The store itself is unchanged.
    fn copy_to(&mut self, file: &Path) -> Result<(), StoreError> {
        let reason = format!("it cannot be copied to {}", file.display());
        Err(StoreError::new(self.place(), StoreFault::NotAStore { reason }))
    }
}
