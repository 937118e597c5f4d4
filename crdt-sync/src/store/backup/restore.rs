//! Builds the file of a store from a backup.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::mem;
use std::path::Path;

use redb::backends::FileBackend;
use redb::{Database, Error, ReadableDatabase, WriteTransaction};

use super::{SIGNATURE, encoding, is_backup};
use crate::proto::membership::roster::stored::restored_roster;
use crate::proto::{Batch, Snapshot};
use crate::store::entry::{Entries, Entry};
use crate::store::faults::{catch_panic, db_error, open_error, redb_error};
use crate::store::file::{self, FileKind, Fill};
use crate::store::part_file::PartFile;
use crate::store::{
    NamedBatch, RedbOptions, RedbStore, StoreError, StoreFault, incarnations, named, root, tombstones,
};

/// The number of bytes of one document that are buffered before a write to the database.
const BUFFER_BYTES: usize = 1 << 20;

impl RedbStore {
    /// Creates the file of a store from a [`Backup`](super::Backup), or from a copy of a store file, such as a backup of
    /// version 0.1.1. `progress` gets the number of bytes read so far.
    ///
    /// The file appears at `path` only once it is complete, verified and durable. On Unix, only its owner can read it.
    /// It is marked as a copy, so it inherits no escrow rights of a [`BoundedCounter`](crdt_core::BoundedCounter). It has no
    /// addresses of members, so its node dials only its configured peers. Like a new node, it is ready only with their data.
    ///
    /// # Errors
    ///
    /// [`StoreFault::BadBackup`] if the input is truncated, corrupt or not a backup. [`StoreFault::Disk`] if reading or
    /// writing fails, or with [`ErrorKind::AlreadyExists`] if `path` has data, because a restore never overwrites. No
    /// new file is left behind.
    pub fn restore(
        mut backup: impl Read,
        path: impl AsRef<Path>,
        mut progress: impl FnMut(u64),
    ) -> Result<(), StoreError> {
        let path = &file::absolute(path.as_ref());
        let mut reader = ProgressReader { inner: &mut backup, bytes_read: 0, progress: &mut progress };
        restore(&mut reader, path).map_err(|fault| match fault {
            StoreFault::BadBackup { .. } => StoreError::new(format!("restoring {}", path.display()), fault),
            fault => StoreError::new(path.display().to_string(), fault),
        })
    }
}

/// A reader that reports its progress.
struct ProgressReader<'a> {
    inner: &'a mut dyn Read,
    bytes_read: u64,
    progress: &'a mut dyn FnMut(u64),
}

impl Read for ProgressReader<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(bytes)?;
        if read > 0 {
            self.bytes_read += read as u64;
            (self.progress)(self.bytes_read);
        }
        Ok(read)
    }
}

fn restore(reader: &mut dyn Read, path: &Path) -> Result<(), StoreFault> {
    let mut header = Vec::new();
    reader.take(SIGNATURE.len() as u64).read_to_end(&mut header).map_err(|error| StoreFault::from(&error))?;
    if header.is_empty() {
        return Err(StoreFault::BadBackup { reason: "the file is empty".to_owned() });
    }
    let mut reader = header.as_slice().chain(reader);
    create(path, &mut |_, new| match is_backup(&header) {
        true => import_backup(&mut reader, new),
        false => copy_database(&mut reader, new),
    })
}

/// Creates a file atomically. Fails if `path` already has data.
pub(super) fn create(path: &Path, fill: Fill<'_>) -> Result<(), StoreFault> {
    if file::replace(path, FileKind::Empty, fill)? {
        return Ok(());
    }
    let reason = "the file exists, and a restore replaces no data; move it away first".to_owned();
    Err(StoreFault::Disk { kind: ErrorKind::AlreadyExists, reason })
}

/// Replaces the backup at this path by a store with its content, and keeps the backup under another name. After an error or a
/// crash, the backup is still at the path.
pub(in crate::store) fn import_in_place(path: &Path) -> Result<(), StoreFault> {
    let fill = &mut |backup: &File, new| {
        import_backup(backup, new)?;
        keep_backup(path).map_err(|error| StoreFault::from(&error))
    };
    file::replace(path, FileKind::Backup, fill).map(drop)
}

fn import_backup(backup: impl Read, new: File) -> Result<(), StoreFault> {
    let mut document = String::new();
    let entries = encoding::read(backup)?.map(move |entry| match entry? {
        Entry::Document { name, info } => {
            document.clone_from(&name);
            Ok(Entry::Document { name, info })
        }
        Entry::Members(roster) => Ok(Entry::Members(restore_roster(roster, &document))),
        entry => Ok(entry),
    });
    import(Box::new(entries), new)
}

/// Drops the addresses, because a node that inspects a backup or rehearses a restore must not join the live cluster. Its test
/// writes would be real, and later removals would empty it.
fn restore_roster(roster: Vec<u8>, document: &str) -> Vec<u8> {
    // The start of a node reports a damaged roster.
    restored_roster(&roster, document).unwrap_or(roster)
}

/// Durably gives the backup a second name: `NAME.backup`, or `NAME.backup-2` and so on if that is taken.
fn keep_backup(path: &Path) -> io::Result<()> {
    let path = path.canonicalize()?;
    let mut kept = file::with_suffix(&path, ".backup");
    let mut number = 1;
    while kept.symlink_metadata().is_ok() {
        number += 1;
        kept = file::with_suffix(&path, &format!(".backup-{number}"));
    }
    if fs::hard_link(&path, &kept).is_ok() {
        return file::sync_directory(&kept);
    }
    // Some file systems have no hard links.
    let mut part = PartFile::create(&kept)?;
    io::copy(&mut File::open(&path)?, &mut part.file)?;
    part.finish()
}

fn open_database(file: File) -> Result<Database, StoreFault> {
    let backend = FileBackend::new(file).map_err(open_error)?;
    RedbOptions::default().database().create_with_backend(backend).map_err(open_error)
}

/// Copies the file of a store, verifies it, and marks it as a copy.
fn copy_database(reader: &mut dyn Read, mut new: File) -> Result<(), StoreFault> {
    io::copy(reader, &mut new).map_err(|error| StoreFault::from(&error))?;
    let result = catch_panic(|| {
        let database = open_database(new)?;
        let commits = root::check(&database)?;
        if root::journal(&database)?.is_some() {
            let reason = "it is a store file whose latest writes are in its journal file; create a backup from both files".to_owned();
            return Err(StoreFault::BadBackup { reason });
        }
        let members = root::members(&database.begin_read().map_err(db_error)?, &Batch::default())?;
        let batch = Batch { members: members.map(|roster| restore_roster(roster, "")), ..Batch::default() };
        root::write(&database, &batch, commits, incarnations::mark_as_copy)?;
        database.close().map_err(open_error)
    });
    result.map_err(|fault| match fault {
        StoreFault::NotAStore { reason } | StoreFault::Damaged { reason } => StoreFault::BadBackup { reason },
        fault => fault,
    })
}

/// Writes the entries to an empty file, in one transaction. The database moves its pages to the file as its cache fills.
pub(super) fn import(entries: Entries<'_>, new: File) -> Result<(), StoreFault> {
    let database = open_database(new)?;
    let mut write = database.begin_write().map_err(db_error)?;
    write.set_two_phase_commit(true);
    let mut document = DocumentBuffer::default();
    for entry in entries {
        document.add(entry?, &write).map_err(redb_error)?;
    }
    document.write(&write, true).map_err(redb_error)?;
    write.commit().map_err(db_error)?;
    database.close().map_err(open_error)
}

/// The entries of the current document that are not written yet.
#[derive(Default)]
struct DocumentBuffer {
    document: NamedBatch,
    pieces: Vec<Vec<u8>>,
    /// Whether the document had any pieces so far.
    has_state: bool,
    bytes: usize,
}

impl DocumentBuffer {
    fn add(&mut self, entry: Entry, write: &WriteTransaction) -> Result<(), Error> {
        self.bytes += size_of::<Entry>();
        match entry {
            Entry::Document { name, info } => {
                self.write(write, true)?;
                *self = Self { document: NamedBatch::new(name, info, Batch::default()), ..Self::default() };
            }
            Entry::Piece(piece) => {
                self.bytes += piece.len();
                self.has_state = true;
                self.pieces.push(piece);
            }
            Entry::Record(record) => {
                self.bytes += record.bytes.len();
                self.document.batch.records.push(record);
            }
            Entry::Members(members) => self.document.batch.members = Some(members),
            Entry::Incarnation { document, id } => incarnations::register_from_backup(write, &document, id)?,
            Entry::Tombstone((key, bytes)) => tombstones::write(write, [(&key, &Some(bytes))])?,
        }
        if self.bytes >= BUFFER_BYTES { self.write(write, false) } else { Ok(()) }
    }

    fn write(&mut self, write: &WriteTransaction, is_last: bool) -> Result<(), Error> {
        let snapshot =
            Snapshot { first: false, pieces: mem::take(&mut self.pieces), keep_from: is_last.then_some(0) };
        self.document.batch.snapshot = self.has_state.then_some(snapshot);
        if self.document.name.is_empty() {
            root::write_batch(write, &self.document.batch, 0)?;
        } else {
            named::write(write, std::slice::from_ref(&self.document), root::encode)?;
        }
        self.document.batch = Batch::default();
        self.bytes = 0;
        Ok(())
    }
}
