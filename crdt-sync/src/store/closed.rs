//! Read-only access to the store file of a stopped node, or to a backup.

use std::fmt;
use std::fs::File;
use std::path::Path;

use redb::ReadableDatabase;

use super::entry::Entry;
use super::faults::{catch_panic, db_error, io_error, open_error};
use super::file::{FileKind, Lock, guard_database};
use super::journal::{Journal, Recovered};
use super::overlay::Overlay;
use super::source::Source;
use super::{Backup, DocumentInfo, RedbOptions, StoreError, StoreFault, root};
use crate::proto::Stored;

/// The file of a stopped [`RedbStore`](super::RedbStore), or a backup, opened for reading only.
///
/// No method modifies the file or creates another one, even if its node has crashed. No node can open the store file
/// while this value exists. All methods block.
///
/// - [`check`](Self::check) verifies all documents.
/// - [`compare`](Self::compare) names the documents in which two files differ.
/// - [`into_backup`](Self::into_backup) begins a backup.
///
/// ```
/// use crdt_sync::store::{RedbStore, StoreFault, StoreFile};
///
/// let path = std::env::temp_dir().join(format!("crdt-sync-closed-{}.redb", std::process::id()));
/// assert!(StoreFile::open(&path).is_err() && !path.exists());
/// let store = RedbStore::open(&path)?;
/// assert_eq!(StoreFile::open(&path).expect_err("a node has it").fault, StoreFault::InUse);
/// drop(store);
/// assert!(StoreFile::open(&path)?.load("")?.is_some());
/// # std::fs::remove_file(path).ok();
/// # Ok::<(), crdt_sync::store::StoreError>(())
/// ```
pub struct StoreFile {
    location: String,
    source: Source,
    lacks_writes: bool,
}

impl fmt::Debug for StoreFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreFile").field("path", &self.location).finish_non_exhaustive()
    }
}

/// All stored data of one document.
#[derive(Default)]
pub(super) struct StoredDocument {
    pub(super) name: String,
    #[cfg_attr(not(feature = "quic"), allow(dead_code, reason = "only the check reads it"))]
    pub(super) info: DocumentInfo,
    pub(super) stored: Stored,
    pub(super) members: Vec<u8>,
}

impl StoreFile {
    /// Opens the file, and verifies all its checksums. This reads the whole file.
    ///
    /// # Errors
    ///
    /// [`StoreFault::InUse`] if a node has the file open. [`StoreFault::Disk`] with [`std::io::ErrorKind::NotFound`] if it is
    /// missing. Other faults if it is empty, damaged or neither a store nor a backup.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, StoreError> {
        let location = path.as_ref().display().to_string();
        let (source, lacks_writes) =
            open(path.as_ref()).map_err(|fault| StoreError::new(&location, fault))?;
        Ok(Self { location, source, lacks_writes })
    }

    /// Returns whether the file's write-ahead log is empty or truncated. The last acknowledged writes before a crash
    /// can then be missing, and a node treats the file like an older copy.
    #[must_use]
    pub fn lacks_writes(&self) -> bool {
        self.lacks_writes
    }

    /// Returns whether the file is a [`Backup`], and not the file of a store.
    #[must_use]
    pub fn is_backup(&self) -> bool {
        matches!(self.source, Source::Backup(_))
    }

    /// Returns the content of the file as a backup.
    pub fn into_backup(self) -> Backup {
        Backup::new(self.location, self.source)
    }

    /// Returns the data of one document for [`Engine::recover`](crate::proto::Engine::recover), or `None` if the file
    /// lacks it. The document without a name is `""`, and every file has it. This reads all documents before that one.
    ///
    /// # Errors
    ///
    /// If the file cannot be read.
    pub fn load(&mut self, name: &str) -> Result<Option<Stored>, StoreError> {
        for document in self.documents() {
            let document = document?;
            if document.name.as_str() >= name {
                return Ok((document.name == name).then_some(document.stored));
            }
        }
        Ok(None)
    }

    /// Reads one document at a time, sorted by name. The caller stops at the first error.
    pub(super) fn documents(&mut self) -> impl Iterator<Item = Result<StoredDocument, StoreError>> {
        let location = &self.location;
        let mut entries = self.source.entries();
        let mut current: Option<StoredDocument> = None;
        std::iter::from_fn(move || {
            for entry in entries.by_ref() {
                match (entry, &mut current) {
                    (Err(fault), _) => return Some(Err(StoreError::new(location, fault))),
                    (Ok(Entry::Document { name, info }), current) => {
                        if let Some(previous) =
                            current.replace(StoredDocument { name, info, ..Default::default() })
                        {
                            return Some(Ok(previous));
                        }
                    }
                    (Ok(Entry::Piece(piece)), Some(document)) => document.stored.state.push(piece),
                    (Ok(Entry::Record(record)), Some(document)) => document.stored.records.push(record),
                    (Ok(Entry::Members(members)), Some(document)) => document.members = members,
                    (Ok(Entry::Incarnation { .. } | Entry::Tombstone(_)), _) | (Ok(_), None) => {}
                }
            }
            current.take().map(Ok)
        })
    }
}

/// Returns the content of a file, and whether its journal lacks writes.
fn open(path: &Path) -> Result<(Source, bool), StoreFault> {
    let file = File::open(path).map_err(io_error)?;
    match FileKind::from_file(&file).map_err(io_error)? {
        FileKind::Empty => Err(StoreFault::NotAStore { reason: "the file is empty".to_owned() }),
        FileKind::Backup => {
            let source = Source::Backup(file);
            source.entries().try_for_each(|entry| entry.map(drop))?;
            Ok((source, false))
        }
        FileKind::Other => catch_panic(|| {
            // The locked handle lives as long as the database.
            let file = guard_database(path, Lock::Shared)?.unwrap_or(file);
            let overlay = Overlay::new(file).map_err(open_error)?;
            let database =
                RedbOptions::default().database().create_with_backend(overlay).map_err(open_error)?;
            root::check(&database)?;
            let mut journal = Journal::for_store(path);
            let lacks_writes =
                matches!(journal.recover(&database)?, Recovered::Discarded | Recovered::Truncated);
            let read = database.begin_read().map_err(db_error)?;
            Ok((Source::new(read, &journal, Some(database)), lacks_writes))
        }),
    }
}
