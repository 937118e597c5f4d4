//! A store in one file.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crdt_core::ReplicaId;
use redb::{
    CompactionError, Database, DatabaseError, Error, ReadTransaction, ReadableDatabase, WriteTransaction,
};

use super::changes::{ChangeKind, Note, StoredChanges};
use super::faults::{fault, guarded, opening, reading};
use super::file::{FileId, Found, Lock, file_at, guard_database};
use super::journal::{Journal, Recovered};
use super::named::Logged;
use super::options::RedbOptions;
use super::root::{check, encode, load, members, name_journal, write};
use super::source::Source;
use super::starts::{self, FileIdentity, Unlisted};
use super::{
    Backup, DeletionBatch, DocumentInfo, NamedBatch, Store, StoreError, StoreFault, TombstoneRow, feed,
    named, summaries, tombstones,
};
use crate::proto::{Batch, Stored};

/// A file does not shrink by itself for fewer free bytes than this.
const LEAST_GAIN: u64 = 1 << 20;
/// Nor does it with more bytes in use, because commits wait while these move.
const MOST_MOVED: u64 = 256 << 20;
/// This many commits of named documents between two [checkpoints](Store::checkpoint) are frequent. A slow disk must reach it too.
const FREQUENT: u32 = 8;

/// Stores the data of a node in one file. Each batch is one transaction, or an entry of a [journal](RedbOptions::journal).
///
/// A second process that opens the file is refused. If the file is removed or replaced while it is open, all
/// further commits fail. After an error of the disk, the store opens the file again at the next commit,
/// because the cache of the operating system is unreliable after a failed `fsync`. If the file then lacks
/// acknowledged data, the store returns an error and does not change the file.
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
/// Opening verifies the checksum of every page, so a changed byte is an error or has no effect. This reads the
/// whole file once more, as a start does in any case.
///
/// # Backups
/// [`Node::back_up`](crate::Node::back_up) writes a [`Backup`] of a running node, and [`StoreFile`](super::StoreFile) one
/// of a closed file. You can start a node from a copy of any age, because peers send the missing data.
/// Peers refuse it only if it is older than [tombstones](crate::NetConfig::keep_tombstones) that they have purged.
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
    path: PathBuf,
    /// `None` while the disk fails.
    database: Option<Database>,
    /// Holds the lock of the file on a system where the database cannot. It is dropped after the database.
    _lock: Option<std::fs::File>,
    /// Identifies the open file. If another file is at the path, data written to this one is lost when the
    /// process ends.
    file: Option<FileId>,
    /// The number of batches acknowledged by all starts.
    commits: u64,
    options: RedbOptions,
    /// Whether this process has listed a start.
    has_begun: bool,
    /// The next transaction lists these starts, so that opening a document needs no transaction of its own.
    unlisted: Unlisted,
    /// The bytes of the documents that were removed since the last look at the free space.
    freed: u64,
    /// The last number in the list of changes, from the first commit of this process on.
    last_change: Option<u64>,
    /// The start that this process has added to that list.
    reader: Option<u64>,
    journal: Journal,
    /// The commits of named documents since the last call of [`Store::checkpoint`].
    recent: u32,
    /// Opens the file, or the replacement in a test.
    open: Open,
}

/// The sizes of a file in bytes, from [`RedbStore::compact_file`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Compacted {
    /// The size before the compaction.
    pub before: u64,
    /// The size after it.
    pub after: u64,
}

type Open = Box<dyn Fn(&Path) -> Result<Database, DatabaseError> + Send>;

impl fmt::Debug for RedbStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedbStore").field("path", &self.path).finish_non_exhaustive()
    }
}

impl RedbStore {
    /// Opens the file. Creates it if it is missing or empty. On Unix, only the owner can read a new file. The directory
    /// must exist and be writable: the store writes a new file as `NAME.making` and then renames it.
    ///
    /// If the file is a [`Backup`], the store replaces it by a file with the same documents, in the same way. The disk
    /// needs room for both. After an error or a crash, the backup is still there.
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
        self.catch_up()?;
        let compacted = self.database().and_then(|database| guarded(|| database.compact().map_err(reading)));
        compacted.map_err(|fault| {
            self.close();
            self.error(fault)
        })
    }

    /// Shrinks the file of a stopped node, like [`compact`](Self::compact). It works in place, and the file stays the
    /// original, with its rights of bounded counters.
    ///
    /// # Errors
    ///
    /// If the file is missing, in use, damaged or not a store, or if the disk fails. No data is lost, and no file is
    /// created.
    pub fn compact_file(path: impl AsRef<Path>) -> Result<Compacted, StoreError> {
        let path = path.as_ref();
        let failed = |fault| StoreError::new(path.display().to_string(), fault);
        let size = || path.metadata().map(|file| file.len()).map_err(|error| failed((&error).into()));
        let before = size()?;
        if Found::at(path).is_ok_and(|found| found == Found::Backup) {
            return Err(failed(StoreFault::NotAStore {
                reason: "a backup, which has no free space".to_owned(),
            }));
        }
        RedbOptions::default().open_existing(path)?.compact()?;
        Ok(Compacted { before, after: size()? })
    }

    /// Begins a read transaction over all committed data.
    fn backup(&mut self) -> Result<Backup, StoreError> {
        let source = self.look(|database, logged| Source::of(database, logged.clone()))?;
        Ok(Backup::new(self.place(), source))
    }

    pub(super) fn open_by(
        path: &Path,
        options: RedbOptions,
        open: impl Fn(&Path) -> Result<Database, DatabaseError> + Send + 'static,
    ) -> Result<Self, StoreError> {
        let lock = guard_database(path, Lock::Exclusive);
        let lock = lock.map_err(|fault| StoreError::new(path.display().to_string(), fault))?;
        let path = path.to_owned();
        let open = Box::new(open);
        let mut store = Self {
            journal: Journal::beside(&path),
            recent: 0,
            path,
            database: None,
            _lock: lock,
            file: None,
            commits: 0,
            options,
            has_begun: false,
            unlisted: Unlisted::new(),
            freed: 0,
            last_change: None,
            reader: None,
            open,
        };
        let (database, commits) = store.reopen().map_err(|fault| store.error(fault))?;
        let recovered = guarded(|| store.journal.recover(&database)).map_err(|fault| store.error(fault))?;
        (store.database, store.commits) = (Some(database), commits);
        store.file = file_at(&store.path);
        match recovered {
            Recovered::Nothing => {}
            // A full disk must not prevent a start. The next transaction tries again.
            Recovered::Batches => _ = store.end_journal(|_| Ok(())),
            Recovered::GivenUp => {
                store.end_journal(starts::note_loss)?;
                #[cfg(feature = "quic")]
                tracing::warn!(
                    file = store.place(),
                    "empty journal, the last writes before a crash are given up"
                );
            }
            Recovered::CutShort => {
                store.end_journal(starts::note_loss)?;
                #[cfg(feature = "quic")]
                tracing::warn!(
                    file = store.place(),
                    "journal cut short, the last writes before a crash may be lost; this store takes over no stock"
                );
            }
        }
        Ok(store)
    }

    fn reopen(&self) -> Result<(Database, u64), StoreFault> {
        guarded(|| {
            let database = (self.open)(&self.path).map_err(opening)?;
            let commits = check(&database)?;
            Ok((database, commits))
        })
    }

    /// Closes the file. This also writes, so it can find damage that earlier calls did not find.
    fn close(&mut self) {
        let database = self.database.take();
        // All acknowledged data is committed already.
        let _ = guarded(|| {
            drop(database);
            Ok(())
        });
    }

    /// Writes a batch and the additions of `also` in one transaction.
    fn write<R>(
        &mut self,
        batch: &Batch,
        also: impl FnOnce(&WriteTransaction) -> Result<R, Error>,
    ) -> Result<R, StoreError> {
        self.write_noted(batch, &[], also)
    }

    /// Gives the database the batches of the journal.
    fn catch_up(&mut self) -> Result<(), StoreError> {
        if self.journal.logged().is_empty() { Ok(()) } else { self.commit(&Batch::default()) }
    }

    fn end_journal(
        &mut self,
        also: impl FnOnce(&WriteTransaction) -> Result<(), Error>,
    ) -> Result<(), StoreError> {
        self.transact((&Batch::default(), &[]), false, also)?;
        self.journal.remove();
        Ok(())
    }

    /// Also changes the list of changed documents, if there is one.
    fn write_noted<R>(
        &mut self,
        batch: &Batch,
        notes: &[(&str, Note)],
        also: impl FnOnce(&WriteTransaction) -> Result<R, Error>,
    ) -> Result<R, StoreError> {
        let is_frequent = self.recent >= FREQUENT || self.journal.is_open();
        self.transact((batch, notes), is_frequent && self.options.has_journal(), also)
    }

    /// Runs a transaction. It begins with the batches of the journal.
    fn transact<R>(
        &mut self,
        (batch, notes): (&Batch, &[(&str, Note)]),
        wants_journal: bool,
        also: impl FnOnce(&WriteTransaction) -> Result<R, Error>,
    ) -> Result<R, StoreError> {
        let commits = match self.database() {
            Ok(_) => self.commits + 1,
            Err(fault) => return Err(self.error(fault)),
        };
        let unlisted = std::mem::take(&mut self.unlisted);
        let is_first = self.last_change.is_none();
        let next = self.journal.begin_checkpoint(wants_journal.then_some(&self.path));
        let journal = &self.journal;
        let also = |write: &WriteTransaction| {
            starts::list(write, &unlisted)?;
            let has_list = feed::maintain(write, commits, is_first)?;
            let notes = Note::of_batches(journal.batches()).chain(notes.iter().copied());
            let last_change = if has_list { feed::record(write, notes)? } else { 0 };
            if !journal.logged().is_empty() {
                named::write(write, journal.batches(), encode)?;
            }
            next.map_or(Ok(()), |journal| name_journal(write, journal))?;
            Ok((also(write)?, last_change))
        };
        let database = self.database.as_ref().ok_or(StoreFault::Replaced);
        let written = database.and_then(|database| guarded(|| write(database, batch, commits, also)));
        let in_place = file_at(&self.path) == self.file;
        match written.and_then(|result| if in_place { Ok(result) } else { Err(StoreFault::Replaced) }) {
            Ok((result, last_change)) => {
                (self.commits, self.last_change) = (commits, Some(last_change));
                self.journal.end_checkpoint(next.map(|(_, epoch)| epoch));
                Ok(result)
            }
            Err(fault) => {
                self.unlisted = unlisted;
                self.close();
                Err(self.error(fault))
            }
        }
    }

    fn read<R>(&mut self, work: impl FnOnce(&ReadTransaction) -> Result<R, Error>) -> Result<R, StoreError> {
        self.read_named(|read, _| work(read).map_err(fault))
    }

    fn read_named<R>(
        &mut self,
        work: impl FnOnce(&ReadTransaction, &Logged) -> Result<R, StoreFault>,
    ) -> Result<R, StoreError> {
        self.look(|database, logged| work(&database.begin_read().map_err(reading)?, logged))
    }

    fn look<R>(
        &mut self,
        work: impl FnOnce(&Database, &Logged) -> Result<R, StoreFault>,
    ) -> Result<R, StoreError> {
        let done = self.database().map(drop).and_then(|()| {
            guarded(|| work(self.database.as_ref().ok_or(StoreFault::Replaced)?, self.journal.logged()))
        });
        done.map_err(|fault| self.error(fault))
    }

    fn error(&self, fault: StoreFault) -> StoreError {
        StoreError::new(self.place(), fault)
    }

    /// Returns the open file. After an error, opens it again and checks that it has all acknowledged data.
    fn database(&mut self) -> Result<&mut Database, StoreFault> {
        if self.database.is_none() {
            let (database, commits) = self.reopen()?;
            // There is one more if the failed batch was written completely.
            if commits < self.commits || commits > self.commits + 1 {
                return Err(StoreFault::Replaced);
            }
            if commits > self.commits {
                self.journal.clear();
            }
            (self.database, self.commits) = (Some(database), commits);
            self.file = file_at(&self.path);
        }
        self.database.as_mut().ok_or(StoreFault::Replaced)
    }
}

impl Drop for RedbStore {
    fn drop(&mut self) {
        if self.journal.is_open() {
            // After an error, the next start reads the journal.
            let _ = self.end_journal(|_| Ok(()));
        }
        self.close();
    }
}

impl Store for RedbStore {
    fn place(&self) -> String {
        self.path.display().to_string()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        self.look(|database, _| load(database))
    }

    fn members(&mut self) -> Result<Vec<u8>, StoreError> {
        self.look(|database, _| members(database))
    }

    fn is_moved(&self) -> bool {
        self.options.is_moved()
    }

    fn is_confirmed(&mut self) -> bool {
        let place = FileIdentity::of(&self.path);
        self.read(|read| starts::is_confirmed(read, place)).unwrap_or(false)
    }

    fn confirm(&mut self) -> Result<(), StoreError> {
        let place = FileIdentity::of(&self.path);
        self.write(&Batch::default(), |write| starts::confirm(write, place))
    }

    fn longest_wait(&self) -> Duration {
        self.options.wait()
    }

    fn begin_start(
        &mut self,
        document: &str,
        ids: &[ReplicaId],
    ) -> Result<Option<Vec<ReplicaId>>, StoreError> {
        if self.options.has_clones() {
            return Ok(None);
        }
        if !self.has_begun {
            let (place, is_moved) = (FileIdentity::of(&self.path), self.options.is_moved());
            let starts = self.write(&Batch::default(), |write| starts::begin(write, place, is_moved))?;
            starts::count(&self.path, starts);
            self.has_begun = true;
        }
        let mut earlier = self.read(|read| starts::earlier(read, document))?;
        let unlisted = self.unlisted.entry(document.to_owned()).or_default();
        earlier.extend(&*unlisted);
        unlisted.extend(ids);
        // A transaction that reported a failure can have listed some of them.
        earlier.sort_unstable();
        earlier.dedup();
        if document.is_empty() {
            // After an error, the node does not hold back its sales for the store. So no start may take over its rights.
            self.commit(&Batch::default()).inspect_err(|_| _ = self.unlisted.remove(document))?;
        }
        Ok(Some(earlier))
    }

    fn documents_with_starts(&mut self) -> Result<Vec<String>, StoreError> {
        self.read(starts::documents)
    }

    fn forget_starts(&mut self, document: &str, ids: &[ReplicaId]) -> Result<(), StoreError> {
        self.write(&Batch::default(), |write| starts::forget(write, document, ids))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        self.write(batch, |_| Ok(()))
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
        self.recent = self.recent.saturating_add(1);
        let is_in_place = || self.database.is_some() && file_at(&self.path) == self.file;
        if self.journal.is_open()
            && self.unlisted.is_empty()
            && is_in_place()
            && self.journal.append(documents)
        {
            return Ok(());
        }
        let notes: Vec<_> = Note::of_batches(documents).collect();
        self.write_noted(&Batch::default(), &notes, |write| named::write(write, documents, encode))
    }

    fn forget_document(&mut self, name: &str) -> Result<(), StoreError> {
        let notes = [(name, Note::Removal(ChangeKind::Dropped))];
        self.freed += self.write_noted(&Batch::default(), &notes, |write| forget(write, name))?;
        Ok(())
    }

    fn summaries(&mut self) -> Result<Vec<(String, Vec<u8>)>, StoreError> {
        self.read(summaries::list)
    }

    fn commit_summaries(&mut self, rows: &BTreeMap<String, Vec<u8>>) -> Result<(), StoreError> {
        let is_stored = self.read(|read| summaries::has(read, rows))?;
        if is_stored { Ok(()) } else { self.write(&Batch::default(), |write| summaries::write(write, rows)) }
    }

    fn tombstones(&mut self) -> Result<Option<Vec<TombstoneRow>>, StoreError> {
        self.read(tombstones::list).map(Some)
    }

    fn commit_deletions(&mut self, batch: &DeletionBatch) -> Result<(), StoreError> {
        let notes: Vec<_> = Note::of_deletions(batch).collect();
        self.freed += self.write_noted(&Batch::default(), &notes, |write| {
            tombstones::write(write, &batch.tombstones)?;
            batch.documents.iter().map(|name| forget(write, name)).sum::<Result<u64, _>>()
        })?;
        Ok(())
    }

    fn changes(&mut self, start: u64, after: u64, limit: usize) -> Result<Option<StoredChanges>, StoreError> {
        if self.reader != Some(start) {
            self.write(&Batch::default(), |write| feed::begin(write, start))?;
            self.reader = Some(start);
        }
        self.catch_up()?;
        let list = self.read(|read| feed::read(read, after, limit))?;
        self.last_change = Some(list.last);
        Ok(Some(list))
    }

    fn last_change(&self) -> u64 {
        self.last_change.unwrap_or(0) + u64::from(!self.journal.logged().is_empty())
    }

    fn checkpoint(&mut self) -> Result<bool, StoreError> {
        if std::mem::take(&mut self.recent) >= FREQUENT {
            self.catch_up()?;
        } else if self.journal.is_open() {
            self.end_journal(|_| Ok(()))?;
        }
        Ok(self.journal.is_open())
    }

    fn shrink(&mut self) -> Result<(), StoreError> {
        let size = self.path.metadata().map_or(0, |file| file.len());
        // The count of the used pages reads the whole file.
        if size < 2 * LEAST_GAIN || self.freed < size / 16 {
            return Ok(());
        }
        match self.database().and_then(|database| guarded(|| shrink(database, size))) {
            Ok(true) => self.freed = 0,
            Ok(false) => {}
            Err(fault) => {
                self.close();
                return Err(self.error(fault));
            }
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

/// Removes a document and the list of its starts. Returns its size in bytes.
fn forget(write: &WriteTransaction, name: &str) -> Result<u64, Error> {
    starts::forget_all(write, name)?;
    summaries::forget(write, name)?;
    named::forget(write, name)
}

/// Compacts a file of this size if it is half empty. Returns `false` if a backup prevents that.
fn shrink(database: &mut Database, size: u64) -> Result<bool, StoreFault> {
    let write = database.begin_write().map_err(reading)?;
    let stats = write.stats().map_err(reading)?;
    write.abort().map_err(reading)?;
    let used = (stats.leaf_pages() + stats.branch_pages()) * stats.page_size() as u64;
    let used = used.max(stats.stored_bytes() + stats.metadata_bytes());
    if used > MOST_MOVED || size < 2 * used {
        return Ok(true);
    }
    match database.compact() {
        Err(CompactionError::TransactionInProgress) => Ok(false),
        compacted => compacted.map(|_| true).map_err(reading),
    }
}
