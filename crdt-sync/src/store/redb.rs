//! A store in one file.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crdt_core::{Dot, ReplicaId};
use redb::{
    Database, DatabaseError, Error, ReadTransaction, ReadableDatabase, ReadableTable, StorageError,
    TableDefinition, TableError, TableHandle, WriteTransaction,
};

use super::file::{FileId, copy, file_at};
use super::options::RedbOptions;
use super::starts::{self, Place, Unlisted};
use super::{DocumentInfo, NamedBatch, Store, StoreError, StoreFault, named};
use crate::proto::{Batch, Record, Snapshot, Stored};

/// By name: the version of the file format, and the number of batches written to the file.
const META: TableDefinition<'_, &str, u64> = TableDefinition::new("crdt-sync");
/// The state, in pieces.
const STATE: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("state");
/// A newer state whose pieces are not all written. When it is complete, it replaces `STATE`.
const UNFINISHED: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("unfinished");
/// Records by index: replica id, seq, bytes of the update.
const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");

/// The list of members, under one key.
const MEMBERS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("members");

const FORM: &str = "form";
const COMMITS: &str = "commits";
const VERSION: u64 = 2;
/// Bytes before the update in a record.
const HEAD: usize = 24;

/// Stores the data of a node in one file. Each batch is one transaction.
///
/// A second process that opens the file is refused. If the file is removed or replaced while it is open, all
/// further commits fail. After an error of the disk, the store opens the file again at the next commit,
/// because the cache of the operating system is unreliable after a failed `fsync`. If the file then lacks
/// acknowledged data, the store returns an error and does not change the file.
///
/// The store writes a new state before it deletes the old one. A file therefore needs two to five times the
/// size of its content. Later writes use the free space again. Closing the store frees the space at the end
/// of the file, and [`compact`](Self::compact) frees the rest.
///
/// A node commits updates every two seconds, or at once if a caller waits for them. See
/// [`RedbOptions::longest_wait`].
///
/// # Damage
/// Opening verifies the checksum of every page, so a changed byte is an error or has no effect. This reads the
/// whole file once more, as a start does in any case.
///
/// # Backups
/// [`Node::back_up`](crate::Node::back_up) copies the file of a running node. Otherwise shut the node down, copy the
/// file, and start the node again. You can start a node from a copy of any age, because peers send the missing data.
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
    /// Opens the file, or the replacement in a test. Only the first call may create a new file.
    open: Open,
}

/// Whether a file is opened for the first time.
pub(super) type First = bool;
type Open = Box<dyn Fn(&Path, First) -> Result<Database, DatabaseError> + Send>;

impl fmt::Debug for RedbStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedbStore").field("path", &self.path).finish_non_exhaustive()
    }
}

impl RedbStore {
    /// Opens the file. Creates it if it is missing or empty. The directory must exist and be writable: on
    /// Unix, the store writes a new file as `NAME.making` and then renames it. On other systems it writes the
    /// file in place. If the power fails at that moment, remove the file by hand.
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
        let options = RedbOptions::default();
        let database = options.clone();
        let open = move |_: &Path, _| database.database().create_with_backend(backend());
        Self::open_by(Path::new(name), options, open)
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
        let compacted = self.database().and_then(|database| guarded(|| database.compact().map_err(reading)));
        compacted.map_err(|fault| {
            self.close();
            self.error(fault)
        })
    }

    pub(super) fn open_by(
        path: &Path,
        options: RedbOptions,
        open: impl Fn(&Path, First) -> Result<Database, DatabaseError> + Send + 'static,
    ) -> Result<Self, StoreError> {
        let path = path.to_owned();
        let open = Box::new(open);
        let mut store = Self {
            path,
            database: None,
            file: None,
            commits: 0,
            options,
            has_begun: false,
            unlisted: Unlisted::new(),
            open,
        };
        let (database, commits) = store.reopen(true).map_err(|fault| store.error(fault))?;
        (store.database, store.commits) = (Some(database), commits);
        store.file = file_at(&store.path);
        Ok(store)
    }

    fn reopen(&self, first: First) -> Result<(Database, u64), StoreFault> {
        guarded(|| {
            let database = (self.open)(&self.path, first).map_err(opening)?;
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
        let commits = match self.database() {
            Ok(_) => self.commits + 1,
            Err(fault) => return Err(self.error(fault)),
        };
        let unlisted = std::mem::take(&mut self.unlisted);
        let also = |write: &WriteTransaction| starts::list(write, &unlisted).and_then(|()| also(write));
        let written = self.database().and_then(|database| guarded(|| write(database, batch, commits, also)));
        let in_place = file_at(&self.path) == self.file;
        match written.and_then(|result| if in_place { Ok(result) } else { Err(StoreFault::Replaced) }) {
            Ok(result) => {
                self.commits = commits;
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
        let read = |database: &mut Database| {
            guarded(|| work(&database.begin_read().map_err(reading)?).map_err(fault))
        };
        let done = self.database().and_then(read);
        done.map_err(|fault| self.error(fault))
    }

    fn error(&self, fault: StoreFault) -> StoreError {
        StoreError::new(self.place(), fault)
    }

    /// Returns the open file. After an error, opens it again and checks that it has all acknowledged data.
    fn database(&mut self) -> Result<&mut Database, StoreFault> {
        if self.database.is_none() {
            let (database, commits) = self.reopen(false)?;
            // There is one more if the failed batch was written completely.
            if commits < self.commits || commits > self.commits + 1 {
                return Err(StoreFault::Replaced);
            }
            (self.database, self.commits) = (Some(database), commits);
            self.file = file_at(&self.path);
        }
        self.database.as_mut().ok_or(StoreFault::Replaced)
    }
}

impl Drop for RedbStore {
    fn drop(&mut self) {
        self.close();
    }
}

impl Store for RedbStore {
    fn place(&self) -> String {
        self.path.display().to_string()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        let loaded = self.database().and_then(|database| guarded(|| load(database)));
        loaded.map_err(|fault| self.error(fault))
    }

    fn members(&mut self) -> Result<Vec<u8>, StoreError> {
        let members = self.database().and_then(|database| guarded(|| members(database)));
        members.map_err(|fault| self.error(fault))
    }

    fn is_moved(&self) -> bool {
        self.options.is_moved()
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
            let (place, is_moved) = (Place::of(&self.path), self.options.is_moved());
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

    fn forget_starts(&mut self, document: &str, ids: &[ReplicaId]) -> Result<(), StoreError> {
        self.write(&Batch::default(), |write| starts::forget(write, document, ids))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        self.write(batch, |_| Ok(()))
    }

    fn documents(&mut self) -> Result<Option<BTreeMap<String, DocumentInfo>>, StoreError> {
        self.read(named::list).map(Some)
    }

    fn load_document(&mut self, name: &str) -> Result<Stored, StoreError> {
        let (state, records) = self.read(|read| named::load(read, name))?;
        let records = records.iter().map(|(index, bytes)| decode(*index, bytes)).collect::<Result<_, _>>();
        let records = records.map_err(|fault| self.error(fault))?;
        Ok(Stored { state, records, ..Stored::default() })
    }

    fn document_members(&mut self, name: &str) -> Result<Vec<u8>, StoreError> {
        self.read(|read| named::members(read, name))
    }

    fn commit_documents(&mut self, documents: &[NamedBatch]) -> Result<(), StoreError> {
        self.write(&Batch::default(), |write| named::write(write, documents, encode))
    }

    fn forget_document(&mut self, name: &str) -> Result<(), StoreError> {
        self.write(&Batch::default(), |write| {
            named::forget(write, name)?;
            starts::forget_all(write, name)
        })
    }

    fn copy_to(&mut self, file: &Path) -> Result<(), StoreError> {
        // Each batch was on the disk when `commit` returned, and no other is written during this call. The copy looks
        // like the file after a crash.
        self.database().map(drop).map_err(|fault| self.error(fault))?;
        if file_at(&self.path) != self.file {
            return Err(self.error(StoreFault::Replaced));
        }
        copy(&self.path, file).map_err(|error| StoreError::new(file.display().to_string(), (&error).into()))
    }
}

/// Runs a call of the database. A damaged file can make it panic, which becomes an error.
fn guarded<R>(work: impl FnOnce() -> Result<R, StoreFault>) -> Result<R, StoreFault> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| Err(panicked(panic.as_ref())))
}

fn panicked(panic: &(dyn Any + Send)) -> StoreFault {
    let words = panic.downcast_ref::<String>().map(String::as_str);
    let words = words.or(panic.downcast_ref::<&str>().copied());
    StoreFault::Damaged { reason: words.unwrap_or("it contradicts itself").to_owned() }
}

fn opening(error: DatabaseError) -> StoreFault {
    match error {
        DatabaseError::DatabaseAlreadyOpen => StoreFault::InUse,
        DatabaseError::UpgradeRequired(version) => {
            StoreFault::NotAStore { reason: format!("a database of version {version}") }
        }
        DatabaseError::Storage(StorageError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
            StoreFault::NotAStore { reason: error.to_string() }
        }
        error => fault(error.into()),
    }
}

fn fault(error: Error) -> StoreFault {
    match error {
        Error::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            StoreFault::Damaged { reason: "the file is cut short".to_owned() }
        }
        Error::Io(error) => (&error).into(),
        Error::PreviousIo => StoreFault::Disk { kind: io::ErrorKind::Other, reason: error.to_string() },
        Error::Corrupted(reason) => StoreFault::Damaged { reason },
        error => StoreFault::Damaged { reason: error.to_string() },
    }
}

fn reading(error: impl Into<Error>) -> StoreFault {
    fault(error.into())
}

fn damaged(reason: &str) -> StoreFault {
    StoreFault::Damaged { reason: reason.to_owned() }
}

/// Checks that the database is a store or new. Returns the number of batches written to it.
fn check(database: &Database) -> Result<u64, StoreFault> {
    let read = database.begin_read().map_err(reading)?;
    if read.list_tables().map_err(reading)?.next().is_none() {
        return Ok(0);
    }
    let foreign = |reason: String| StoreFault::NotAStore { reason };
    let meta = read.open_table(META).map_err(|error| foreign(error.to_string()))?;
    let number = |name| meta.get(name).map(|found| found.map(|value| value.value())).map_err(reading);
    match number(FORM)? {
        Some(VERSION) => Ok(number(COMMITS)?.unwrap_or(0)),
        Some(version) => Err(foreign(format!("its form is {version}, and this program reads {VERSION}"))),
        None => Err(foreign("a database without a form".to_owned())),
    }
}

fn load(database: &Database) -> Result<Stored, StoreFault> {
    let read = database.begin_read().map_err(reading)?;
    if read.list_tables().map_err(reading)?.next().is_none() {
        return Ok(Stored::default());
    }
    let mut stored = Stored { state: pieces(&read)?, ..Stored::default() };
    // Loads the records even if there is no state. The engine then reports the error.
    for record in read.open_table(LOG).map_err(reading)?.iter().map_err(reading)? {
        let (index, bytes) = record.map_err(reading)?;
        stored.records.push(decode(index.value(), bytes.value())?);
    }
    Ok(stored)
}

/// Returns the list of members. It is empty if none was written.
fn members(database: &Database) -> Result<Vec<u8>, StoreFault> {
    let read = database.begin_read().map_err(reading)?;
    let members = match read.open_table(MEMBERS) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        opened => opened.map_err(reading)?,
    };
    Ok(members.get(MEMBERS.name()).map_err(reading)?.map_or_else(Vec::new, |bytes| bytes.value().to_vec()))
}

/// Returns the pieces of the last complete state.
fn pieces(read: &ReadTransaction) -> Result<Vec<Vec<u8>>, StoreFault> {
    let state = match read.open_table(STATE) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        opened => opened.map_err(reading)?,
    };
    let pieces = state.iter().map_err(reading)?;
    pieces.map(|piece| Ok(piece.map_err(reading)?.1.value().to_vec())).collect()
}

/// Writes one transaction and syncs it twice: first its pages, then the root that refers to them.
///
/// redb's quick repair stays off. It saves a scan of the file after a crash, but a start reads the whole file
/// anyway. Each batch would cost 2.7 times as many instructions.
fn write<R>(
    database: &Database,
    batch: &Batch,
    commits: u64,
    also: impl FnOnce(&WriteTransaction) -> Result<R, Error>,
) -> Result<R, StoreFault> {
    let mut write = database.begin_write().map_err(reading)?;
    write.set_two_phase_commit(true);
    fill(&write, batch, commits).map_err(fault)?;
    let result = also(&write).map_err(fault)?;
    write.commit().map_err(reading)?;
    Ok(result)
}

fn fill(write: &WriteTransaction, batch: &Batch, commits: u64) -> Result<(), Error> {
    let mut meta = write.open_table(META)?;
    meta.insert(FORM, VERSION)?;
    meta.insert(COMMITS, commits)?;
    let mut log = write.open_table(LOG)?;
    if let Some(snapshot) = &batch.snapshot {
        add_pieces(write, snapshot)?;
        if let Some(keep_from) = snapshot.keep_from {
            log.retain_in(..keep_from, |_, _| false)?;
            write.delete_table(STATE)?;
            write.rename_table(UNFINISHED, STATE)?;
        }
    }
    for record in &batch.records {
        log.insert(record.index, encode(record).as_slice())?;
    }
    if let Some(members) = &batch.members {
        write.open_table(MEMBERS)?.insert(MEMBERS.name(), members.as_slice())?;
    }
    Ok(())
}

/// Adds pieces to the incomplete state.
fn add_pieces(write: &WriteTransaction, snapshot: &Snapshot) -> Result<(), Error> {
    if snapshot.first {
        write.delete_table(UNFINISHED)?;
    }
    let mut pieces = write.open_table(UNFINISHED)?;
    let next = pieces.last()?.map_or(0, |(place, _)| place.value() + 1);
    for (place, piece) in (next..).zip(&snapshot.pieces) {
        pieces.insert(place, piece.as_slice())?;
    }
    Ok(())
}

fn encode(record: &Record) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEAD + record.bytes.len());
    bytes.extend_from_slice(record.number.replica.as_bytes());
    bytes.extend_from_slice(&record.number.seq.to_le_bytes());
    bytes.extend_from_slice(&record.bytes);
    bytes
}

fn decode(index: u64, bytes: &[u8]) -> Result<Record, StoreFault> {
    let (id, rest) = bytes.split_first_chunk::<16>().ok_or_else(|| damaged("a short record"))?;
    let (seq, update) = rest.split_first_chunk::<8>().ok_or_else(|| damaged("a short record"))?;
    let seq = u64::from_le_bytes(*seq);
    if seq == 0 || seq > Dot::MAX_SEQ {
        return Err(damaged("a record without a number"));
    }
    Ok(Record { index, number: Dot::new(ReplicaId::from_bytes(*id), seq), bytes: update.into() })
}
