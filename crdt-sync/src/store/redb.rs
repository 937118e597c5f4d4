//! A store in one file, on the embedded database redb.
//!
//! A commit is one transaction. While commits are frequent, they go to the [`Journal`] instead, which is faster. Two
//! rules keep the two files consistent:
//!
//! - Each transaction also stores all batches of the journal. So the journal has only batches that are newer than the database.
//! - Each read of a document also sees the batches of the journal.
//!
//! The store also lists the *incarnations* of each document, which are the replica ids that wrote it from this file. A
//! later incarnation takes over their *escrow rights*, the units of a bounded counter that each may sell. A copy of the
//! file must not, or units would be sold twice.
//!
//! [`DatabaseFile`] handles errors of the disk. The modules `root`, `named` and their siblings know the tables.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use crdt_core::ReplicaId;
use redb::{CompactionError, Database, Error, ReadTransaction, ReadableDatabase, WriteTransaction};

use super::changes::{ChangeKind, FeedEvent, StoredChanges};
use super::database_file::{DatabaseFile, FailedCommit, OpenFn};
use super::faults::{db_error, redb_error};
use super::file::{FileKind, absolute};
use super::incarnations::{self, FileIdentity, PendingIds};
use super::journal::{Journal, Recovered};
use super::named::JournalBatches;
use super::options::RedbOptions;
use super::root::{self, encode, register_journal};
use super::source::Source;
use super::{
    Backup, DeletionBatch, DocumentInfo, NamedBatch, Store, StoreError, StoreFault, TombstoneRow, erase,
    feed, named, summaries, tombstones,
};
use crate::proto::{Batch, Stored};

/// The minimum number of free bytes for automatic compaction.
const MIN_SHRINK_GAIN: u64 = 1 << 20;
/// The maximum number of used bytes for automatic compaction, because commits wait while these bytes move.
const MAX_SHRINK_MOVED: u64 = 256 << 20;
/// This many commits between two [checkpoints](Store::checkpoint) start the journal. The number is low, because a slow
/// disk must reach it too.
const FREQUENT_COMMITS: u32 = 8;
/// The overhead of a transaction in bytes. A larger batch of the unnamed document gains nothing from the journal, because
/// it would be written twice.
const TRANSACTION_BYTES: usize = 32 << 10;

/// Stores the data of a node in one file. Each batch is one transaction, or an entry of a [journal](RedbOptions::journal).
///
/// A second process cannot open the file. If the file is removed, replaced or overwritten while it is open, commits
/// fail until a file with all acknowledged data is back. After a disk error, the next call reopens the file, because
/// the page cache is unreliable after a failed `fsync`. If the file then lacks acknowledged data, the store returns an
/// error and leaves the file unchanged.
///
/// The store writes a new state before it deletes the old one. A file therefore needs two to five times the
/// size of its content. Later writes use the free space again. Closing the store frees the space at the end
/// of the file, and [`compact`](Self::compact) frees the rest. After deletions of documents, a host compacts a
/// file that is half empty and has at most 256 MiB in use.
///
/// A node commits updates every two seconds, or at once if a caller waits for them. See
/// [`RedbOptions::longest_wait`].
///
/// # Damage
/// Opening verifies the checksum of every page, so a corrupt byte either causes an error or has no effect. This costs
/// one more pass over the file, which startup reads in any case.
///
/// # Backups
/// [`Node::back_up`](crate::Node::back_up) writes a [`Backup`] of a running node, and [`StoreFile`](super::StoreFile) one
/// of a closed file. A plain copy must include the [journal](RedbOptions::journal), if there is one.
/// You can start a node from a copy of any age, because peers send the missing data.
/// Peers reject the copy only if it is older than [tombstones](crate::NetConfig::keep_tombstones) that they have
/// garbage-collected.
/// One copy is enough to restore a cluster that has lost all files. A copy does not undo later changes: they return
/// from any peer that has them.
///
/// ```
/// use crdt_sync::proto::Stored;
/// use crdt_sync::store::{RedbStore, Store, StoreFault};
///
/// let path = std::env::temp_dir().join(format!("crdt-sync-doc-{}.redb", std::process::id()));
/// let mut store = RedbStore::open(&path)?;
/// assert_eq!(store.load()?, Stored::default());
/// let error = RedbStore::open(&path).expect_err("it is open");
/// assert_eq!(error.fault, StoreFault::InUse);
/// # drop(store);
/// # std::fs::remove_file(path).ok();
/// # Ok::<(), crdt_sync::store::StoreError>(())
/// ```
pub struct RedbStore {
    file: DatabaseFile,
    journal: Journal,
    options: RedbOptions,
    /// The commits that suit the journal, since the last call of [`Store::checkpoint`].
    recent_commits: u32,
    /// Whether this process has incremented the incarnation count of the file.
    is_registered: bool,
    /// Whether this process has committed a named document or a piece of the unnamed one, and so may be in the middle of a snapshot.
    has_documents_in_use: bool,
    /// The replica ids that the next transaction registers, so that opening a document needs no separate transaction.
    pending_ids: PendingIds,
    /// The bytes of the documents that were removed since the last check of the free space.
    freed_bytes: u64,
    /// The last sequence number of the change feed. `None` until this process has committed or read the feed.
    last_change: Option<u64>,
    /// The id of the running host, once it has read the feed.
    feed_reader: Option<u64>,
}

/// Whether commits can go to the journal after a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JournalUse {
    Continue,
    End,
}

/// The result of [`RedbStore::compact_file`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Compacted {
    /// The size of the file before the compaction, in bytes.
    pub before: u64,
    /// The size after it.
    pub after: u64,
    /// Whether the log of a [`Node`](crate::Node) remains, and can have removed values. See [`RedbStore::compact`].
    pub has_history: bool,
}

impl fmt::Debug for RedbStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedbStore").field("path", &self.file.path()).finish_non_exhaustive()
    }
}

impl RedbStore {
    /// Opens the file. Creates it if it is missing or empty. On Unix, only the owner can read a new file. The directory
    /// must exist and be writable: the store writes a new file as `NAME.making` and then renames it. A relative
    /// path is resolved once, so the program can change its working directory later.
    ///
    /// If the file is a [`Backup`], this call replaces it by a store with the same documents, and keeps the backup as
    /// `NAME.backup`. If that name is taken, it uses `NAME.backup-2` and so on. The disk needs space for both files. The store has
    /// no addresses of members, so its node dials only its configured peers.
    ///
    /// # Errors
    ///
    /// If the file is in use, damaged or not a store, or if the disk fails. The file is unchanged.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, StoreError> {
        RedbOptions::default().open(path)
    }

    /// Returns settings, with which you can then open a store.
    pub fn options() -> RedbOptions {
        RedbOptions::default()
    }

    /// Stores the data in a new value of `backend` each time the store is opened. Tests use this to simulate
    /// a failing disk. Error texts contain `name`.
    ///
    /// # Errors
    ///
    /// See [`open`](Self::open).
    #[doc(hidden)]
    #[cfg(feature = "sim")]
    pub fn with_backend<B: redb::StorageBackend>(
        name: &str,
        backend: impl Fn() -> B + Send + 'static,
    ) -> Result<Self, StoreError> {
        RedbOptions::default().open_with_backend(name, backend)
    }

    /// Shrinks the file to about the size of its content. Returns whether it moved any data. This takes
    /// several times as long as writing the content, and the next state makes the file longer again. Use it
    /// before you copy the file, and not at every start.
    ///
    /// The call also erases removed and overwritten values, for which it needs space for a second copy of the documents.
    /// That covers all named documents, and the document of a [`Node`](crate::Node) if it is a derived struct or `Json`.
    ///
    /// A node's document of another type, such as a bare `OrSet`, is unreadable without that type. So is one whose type the
    /// store has not recorded. Its log then remains, and the call logs a warning. To drop that log, call
    /// [`back_up`](crate::Node::back_up) before the node's shutdown.
    ///
    /// ```
    /// # use crdt_sync::store::{RedbStore, Store};
    /// # let path = std::env::temp_dir().join(format!("crdt-sync-compact-{}.redb", std::process::id()));
    /// let mut store = RedbStore::open(&path)?;
    /// store.compact()?;
    /// assert!(store.load()?.records.is_empty());
    /// # drop(store);
    /// # std::fs::remove_file(path).ok();
    /// # Ok::<(), crdt_sync::store::StoreError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// If the disk fails. All acknowledged data is still there, and you can call the store again.
    pub fn compact(&mut self) -> Result<bool, StoreError> {
        self.erase_and_compact().map(|(has_moved, _)| has_moved)
    }

    /// Returns whether it has moved any data, and whether a log with removed values can remain.
    fn erase_and_compact(&mut self) -> Result<(bool, bool), StoreError> {
        self.flush_journal()?;
        let compact = |database: &mut Database| database.compact().map_err(db_error);
        // A full disk can fail the rewrite, and then needs the compaction all the more.
        let is_in_use = self.has_documents_in_use;
        let rewritten = self.maintain(|database| erase::rewrite_documents(database, is_in_use));
        let has_moved = self.maintain(compact)?;
        let has_history = rewritten?;
        #[cfg(feature = "quic")]
        if has_history {
            tracing::warn!(
                file = self.place(),
                hint = "the log is unreadable without its type; call `Node::back_up` before the shutdown, and compact again",
                "compacted store can contain removed values"
            );
        }
        let size = self.file.path().metadata().map_or(0, |file| file.len());
        self.maintain(|database| erase::zero_free_pages(database, size))?;
        self.maintain(compact).map(|_| (has_moved, has_history))
    }

    /// Compacts the file of a stopped node, like [`compact`](Self::compact). It works in place, so the file does not
    /// count as a copy and keeps its escrow rights.
    ///
    /// # Errors
    ///
    /// If the file is missing, in use, damaged or not a store, or if the disk fails. No data is lost, and no file is
    /// created.
    pub fn compact_file(path: impl AsRef<Path>) -> Result<Compacted, StoreError> {
        let path = &absolute(path.as_ref());
        let store_error = |fault| StoreError::new(path.display().to_string(), fault);
        let size = || path.metadata().map(|file| file.len()).map_err(|error| store_error((&error).into()));
        let before = size()?;
        if FileKind::from_path(path).is_ok_and(|found| found == FileKind::Backup) {
            return Err(store_error(StoreFault::NotAStore {
                reason: "the file is a backup, which cannot be compacted".to_owned(),
            }));
        }
        let (_, has_history) = RedbOptions::default().open_existing(path)?.erase_and_compact()?;
        Ok(Compacted { before, after: size()?, has_history })
    }

    /// Opens the database with `open`, and replays the journal of a crashed process.
    pub(super) fn open_with(path: &Path, options: RedbOptions, open: OpenFn) -> Result<Self, StoreError> {
        let store_error = |fault| StoreError::new(path.display().to_string(), fault);
        let file = DatabaseFile::open(path, open).map_err(store_error)?;
        let mut journal = Journal::for_store(path);
        let recovered = file.read(|database| journal.recover(database)).map_err(store_error)?;
        let mut store = Self {
            file,
            journal,
            options,
            recent_commits: 0,
            is_registered: false,
            has_documents_in_use: false,
            pending_ids: PendingIds::new(),
            freed_bytes: 0,
            last_change: None,
            feed_reader: None,
        };
        store.finish_recovery(recovered)?;
        Ok(store)
    }

    /// Moves the batches that a crash has left in the journal into the database.
    fn finish_recovery(&mut self, recovered: Recovered) -> Result<(), StoreError> {
        match recovered {
            Recovered::Nothing => {}
            // A full disk must not prevent startup. The next transaction retries, and reads see the batches until then.
            Recovered::Batches => {
                if self.end_journal(|_| Ok(())).is_err() {
                    self.journal.sync_again().map_err(|error| self.error((&error).into()))?;
                }
            }
            // In the last two cases, acknowledged sales can be missing. The store must record that before the node starts,
            // or the node would take over rights that it has used already.
            Recovered::Discarded => {
                self.end_journal(incarnations::record_data_loss)?;
                #[cfg(feature = "quic")]
                tracing::warn!(
                    file = self.place(),
                    hint = "the write-ahead log is empty, so acknowledged writes are lost unless a peer has them",
                    "empty journal, the last writes before a crash are given up"
                );
            }
            Recovered::Truncated => {
                self.end_journal(incarnations::record_data_loss)?;
                #[cfg(feature = "quic")]
                tracing::warn!(
                    file = self.place(),
                    hint = "the write-ahead log is truncated; peers may have the writes; \
                        reclaim the escrow rights of bounded counters",
                    "journal cut short, the last writes before a crash may be lost; this store takes over no stock"
                );
            }
        }
        Ok(())
    }

    /// Runs a transaction with the batches of the journal, and with `extra_writes`. `events` lists the documents that
    /// `extra_writes` changes, for the feed.
    fn transact<R>(
        &mut self,
        events: &[(&str, FeedEvent)],
        journal_use: JournalUse,
        extra_writes: impl FnOnce(&WriteTransaction) -> Result<R, Error>,
    ) -> Result<R, StoreError> {
        self.reopen()?;
        let number = self.file.next_commit();
        // The file can be an older copy, so the feed must note where the numbers of this process begin.
        let is_first = self.last_change.is_none();

        // This ends the epoch of the journal. After an error, the database may have the old epoch or the new one, so
        // the journal accepts no entry until a transaction has succeeded.
        let store_path = (journal_use == JournalUse::Continue).then_some(self.file.path());
        let next_journal = self.journal.begin_checkpoint(store_path);

        let written = self.file.commit(self.journal.unnamed(), |write| {
            incarnations::register(write, &self.pending_ids)?;

            // The feed changes in the transaction of its documents, so a crash cannot hide a change from its readers.
            let has_feed = feed::maintain(write, number, is_first)?;
            let events = FeedEvent::from_batches(self.journal.batches()).chain(events.iter().copied());
            let last_change = if has_feed { feed::record(write, events)? } else { 0 };

            // The batches of the journal are older than `extra_writes`. In the other order, they would restore a
            // document that `extra_writes` removes.
            if !self.journal.batches_by_name().is_empty() {
                named::write(write, self.journal.batches(), encode)?;
            }
            if let Some(journal) = next_journal {
                register_journal(write, journal, self.journal.scope())?;
            }
            Ok((extra_writes(write)?, last_change))
        });

        // After an error, the pending ids and the batches of the journal stay for the next transaction.
        let (result, last_change) = written.map_err(|fault| self.error(fault))?;
        self.pending_ids.clear();
        self.last_change = Some(last_change);
        self.journal.end_checkpoint(next_journal.map(|(_, epoch)| epoch));
        debug_assert!(self.journal.is_empty(), "the database has all batches");
        Ok(result)
    }

    /// Runs a transaction with the changes of `work`.
    fn write<R>(
        &mut self,
        events: &[(&str, FeedEvent)],
        work: impl FnOnce(&WriteTransaction) -> Result<R, Error>,
    ) -> Result<R, StoreError> {
        self.transact(events, self.journal_use(), work)
    }

    /// Appends batches to the journal. On `false`, the caller must write them in a transaction instead.
    fn append(&mut self, batches: &[NamedBatch]) -> bool {
        self.recent_commits = self.recent_commits.saturating_add(1);
        // The journal format cannot hold incarnation ids, which must become durable with the first batch of their
        // document. The journal is also useless without its database.
        let may_append = self.journal.is_open() && self.pending_ids.is_empty() && self.file.is_in_place();
        may_append && self.journal.append(batches)
    }

    /// Moves the batches of the journal into the database. The journal continues.
    fn flush_journal(&mut self) -> Result<(), StoreError> {
        if self.journal.is_empty() {
            return Ok(());
        }
        self.commit(&Batch::default())
    }

    /// Moves the batches of the journal into the database, and removes the journal.
    fn end_journal(
        &mut self,
        extra_writes: impl FnOnce(&WriteTransaction) -> Result<(), Error>,
    ) -> Result<(), StoreError> {
        // Remove the file last, because the store cannot open while the database refers to a missing journal.
        self.transact(&[], JournalUse::End, extra_writes)?;
        self.journal.remove();
        Ok(())
    }

    fn maintain<R>(
        &mut self,
        work: impl FnOnce(&mut Database) -> Result<R, StoreFault>,
    ) -> Result<R, StoreError> {
        self.reopen()?;
        self.file.maintain(work).map_err(|fault| self.error(fault))
    }

    /// Reads tables that the journal does not cover.
    fn read<R>(&mut self, work: impl FnOnce(&ReadTransaction) -> Result<R, Error>) -> Result<R, StoreError> {
        self.read_with_journal(|read, _| work(&read).map_err(redb_error))
    }

    /// Reads named documents. `work` also gets their newer batches in the journal.
    fn read_named<R>(
        &mut self,
        work: impl FnOnce(&ReadTransaction, &JournalBatches) -> Result<R, StoreFault>,
    ) -> Result<R, StoreError> {
        self.read_with_journal(|read, journal| work(&read, journal.batches_by_name()))
    }

    fn read_with_journal<R>(
        &mut self,
        work: impl FnOnce(ReadTransaction, &Journal) -> Result<R, StoreFault>,
    ) -> Result<R, StoreError> {
        self.reopen()?;
        self.file
            .read(|database| work(database.begin_read().map_err(db_error)?, &self.journal))
            .map_err(|fault| self.error(fault))
    }

    /// Begins a read transaction over all committed data.
    fn backup(&mut self) -> Result<Backup, StoreError> {
        let source = self.read_with_journal(|read, journal| Ok(Source::new(read, journal, None)))?;
        Ok(Backup::new(self.place(), source))
    }

    /// Opens the database again after an error.
    fn reopen(&mut self) -> Result<(), StoreError> {
        let failed = self.file.reopen().map_err(|fault| self.error(fault))?;
        if failed == FailedCommit::Written {
            // That transaction had the batches of the journal. A second write would put them over its newer changes.
            self.journal.clear();
        }
        Ok(())
    }

    /// A journal begins when commits are frequent. Only a checkpoint or the closing of the store ends it.
    fn journal_use(&self) -> JournalUse {
        let is_frequent = self.recent_commits >= FREQUENT_COMMITS || self.journal.is_open();
        if is_frequent && self.options.has_journal() { JournalUse::Continue } else { JournalUse::End }
    }

    fn error(&self, fault: StoreFault) -> StoreError {
        StoreError::new(self.place(), fault)
    }
}

impl Drop for RedbStore {
    fn drop(&mut self) {
        if self.journal.is_open() {
            // After an error, the next open replays the journal.
            let _ = self.end_journal(|_| Ok(()));
        }
    }
}

impl Store for RedbStore {
    fn place(&self) -> String {
        self.file.path().display().to_string()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        self.read_with_journal(|read, journal| root::load(&read, journal.unnamed()))
    }

    fn members(&mut self) -> Result<Vec<u8>, StoreError> {
        self.read_with_journal(|read, journal| root::members(&read, journal.unnamed()))
            .map(Option::unwrap_or_default)
    }

    fn is_moved(&self) -> bool {
        self.options.is_moved()
    }

    fn is_confirmed(&mut self) -> bool {
        let identity = FileIdentity::from_path(self.file.path());
        self.read(|read| incarnations::is_confirmed(read, identity)).unwrap_or(false)
    }

    fn confirm(&mut self) -> Result<(), StoreError> {
        let identity = FileIdentity::from_path(self.file.path());
        self.write(&[], |write| incarnations::confirm(write, identity))
    }

    fn check_presence(&mut self) -> Result<(), StoreError> {
        // A failed commit has closed the database of a lost file. Only opening it shows whether the file is back.
        if self.file.is_lost() && (self.reopen().is_err() || self.file.is_lost()) {
            return Err(self.error(StoreFault::Replaced));
        }
        Ok(())
    }

    fn longest_wait(&self) -> Duration {
        self.options.commit_delay()
    }

    fn begin_start(
        &mut self,
        document: &str,
        ids: &[ReplicaId],
    ) -> Result<Option<Vec<ReplicaId>>, StoreError> {
        // Two clones of a disk would both take over the same rights.
        if self.options.has_clones() {
            return Ok(None);
        }
        if !self.is_registered {
            // If the file is a copy, this transaction gives up the escrow rights of earlier incarnations.
            let identity = FileIdentity::from_path(self.file.path());
            let is_moved = self.options.is_moved();
            let count = self.write(&[], |write| incarnations::begin(write, identity, is_moved))?;
            incarnations::update_sidecar(self.file.path(), count);
            self.is_registered = true;
        }

        // If this process reopens a document, its predecessors include the ids that no transaction has registered yet.
        let mut predecessors = self.read(|read| incarnations::predecessors(read, document))?;
        let pending = self.pending_ids.entry(document.to_owned()).or_default();
        predecessors.extend(&*pending);
        pending.extend(ids);
        // A transaction that reported a failure may still have registered some of them.
        predecessors.sort_unstable();
        predecessors.dedup();

        // The ids of a named document can wait for its first commit. Those of the document without a name cannot.
        if document.is_empty()
            && let Err(error) = self.commit(&Batch::default())
        {
            // The node now sells without waiting for the store, so no later incarnation may take over its rights.
            self.pending_ids.remove(document);
            return Err(error);
        }
        Ok(Some(predecessors))
    }

    fn documents_with_starts(&mut self) -> Result<Vec<String>, StoreError> {
        self.read(incarnations::documents)
    }

    fn forget_starts(&mut self, document: &str, ids: &[ReplicaId]) -> Result<(), StoreError> {
        self.write(&[], |write| incarnations::remove(write, document, ids))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        self.has_documents_in_use |= batch.snapshot.is_some();
        if self.options.has_journal() && suits_journal(batch) {
            self.journal.widen_scope();
            if self.append(&[NamedBatch::new("", DocumentInfo::default(), batch.clone())]) {
                return Ok(());
            }
        }
        self.write(&[], |write| root::write_document(write, batch))
    }

    fn documents(&mut self) -> Result<Option<BTreeMap<String, DocumentInfo>>, StoreError> {
        self.read_named(named::list).map(Some)
    }

    fn load_document(&mut self, name: &str) -> Result<Stored, StoreError> {
        self.read_named(|read, logged| named::load(read, name, logged))
    }

    fn document_members(&mut self, name: &str) -> Result<Vec<u8>, StoreError> {
        self.read_named(|read, logged| named::members(read, name, logged))
    }

    fn commit_documents(&mut self, documents: &[NamedBatch]) -> Result<(), StoreError> {
        self.has_documents_in_use = true;
        // In the journal, the empty name stands for the unnamed document.
        if documents.iter().all(|document| !document.name.is_empty()) && self.append(documents) {
            return Ok(());
        }
        let events: Vec<_> = FeedEvent::from_batches(documents).collect();
        self.write(&events, |write| named::write(write, documents, encode))
    }

    fn forget_document(&mut self, name: &str) -> Result<(), StoreError> {
        let events = [(name, FeedEvent::Removal(ChangeKind::Dropped))];
        self.freed_bytes += self.write(&events, |write| remove_document(write, name))?;
        Ok(())
    }

    fn summaries(&mut self) -> Result<Vec<(String, Vec<u8>)>, StoreError> {
        self.read(summaries::list)
    }

    fn commit_summaries(&mut self, rows: &BTreeMap<String, Vec<u8>>) -> Result<(), StoreError> {
        // A read is much cheaper than a transaction that changes nothing.
        if self.read(|read| summaries::contains_all(read, rows))? {
            return Ok(());
        }
        self.write(&[], |write| summaries::write(write, rows))
    }

    fn tombstones(&mut self) -> Result<Option<Vec<TombstoneRow>>, StoreError> {
        self.read(tombstones::list).map(Some)
    }

    fn commit_deletions(&mut self, batch: &DeletionBatch) -> Result<(), StoreError> {
        let events: Vec<_> = FeedEvent::from_deletions(batch).collect();
        self.freed_bytes += self.write(&events, |write| {
            tombstones::write(write, &batch.tombstones)?;
            batch.documents.iter().map(|name| remove_document(write, name)).sum::<Result<u64, _>>()
        })?;
        Ok(())
    }

    fn changes(
        &mut self,
        incarnation: u64,
        after: u64,
        limit: usize,
    ) -> Result<Option<StoredChanges>, StoreError> {
        if self.feed_reader != Some(incarnation) {
            self.write(&[], |write| feed::begin(write, incarnation))?;
            self.feed_reader = Some(incarnation);
        }
        // The batches of the journal get their numbers only in a transaction.
        self.flush_journal()?;
        let list = self.read(|read| feed::read(read, after, limit))?;
        self.last_change = Some(list.last);
        Ok(Some(list))
    }

    fn last_change(&self) -> u64 {
        // Batches in the journal have no number yet, but must wake the readers of the feed.
        self.last_change.unwrap_or(0) + u64::from(!self.journal.batches_by_name().is_empty())
    }

    fn checkpoint(&mut self) -> Result<bool, StoreError> {
        if std::mem::take(&mut self.recent_commits) >= FREQUENT_COMMITS {
            // The journal starts again at its beginning, so it stays short. If there is none, nothing happens.
            self.flush_journal()?;
        } else if self.journal.is_open() {
            // Commits have become rare. Without a journal, the one file is the whole store again.
            self.end_journal(|_| Ok(()))?;
        }
        Ok(self.journal.is_open())
    }

    fn shrink(&mut self) -> Result<(), StoreError> {
        let size = self.file.path().metadata().map_or(0, |file| file.len());
        // Only a file that is half empty is compacted, so the gain is at least half of its size.
        let is_worthwhile = size >= 2 * MIN_SHRINK_GAIN;
        // Counting the used pages reads the whole file, so wait until a sixteenth of it was freed.
        if !is_worthwhile || self.freed_bytes < size / 16 {
            return Ok(());
        }
        let is_done = self.maintain(|database| shrink(database, size))?;
        if is_done {
            self.freed_bytes = 0;
        }
        Ok(())
    }

    fn begin_backup(&mut self) -> Result<Option<Backup>, StoreError> {
        self.backup().map(Some)
    }

    fn copy_to(&mut self, file: &Path) -> Result<(), StoreError> {
        self.backup()?.save(file, |_| {}).map(drop)
    }
}

/// Returns whether a batch of the unnamed document is a few updates. A host without that document commits only its list of
/// members, which is too rare to gain from the journal.
fn suits_journal(Batch { snapshot, records, .. }: &Batch) -> bool {
    let bytes: usize = records.iter().map(|record| record.bytes.len()).sum();
    snapshot.is_none() && !records.is_empty() && bytes <= TRANSACTION_BYTES
}

/// Removes a document with its summary and its incarnation list. Returns its size in bytes.
fn remove_document(write: &WriteTransaction, name: &str) -> Result<u64, Error> {
    incarnations::remove_all(write, name)?;
    summaries::remove(write, name)?;
    named::remove(write, name)
}

/// Compacts a file of this size if it is half empty. Returns `false` if a backup prevents that.
fn shrink(database: &mut Database, size: u64) -> Result<bool, StoreFault> {
    let write = database.begin_write().map_err(db_error)?;
    let stats = write.stats().map_err(db_error)?;
    write.abort().map_err(db_error)?;
    let used = (stats.leaf_pages() + stats.branch_pages()) * stats.page_size() as u64;
    let used = used.max(stats.stored_bytes() + stats.metadata_bytes());
    if used > MAX_SHRINK_MOVED || size < 2 * used {
        return Ok(true);
    }
    match database.compact() {
        Err(CompactionError::TransactionInProgress) => Ok(false),
        compacted => compacted.map(|_| true).map_err(db_error),
    }
}
