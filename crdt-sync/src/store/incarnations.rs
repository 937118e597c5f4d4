//! Tracks the incarnations that ran from one file, and detects whether the file is a copy.
//!
//! A file lists the replica ids of its incarnations, so that the next one can take over their escrow rights. A copy
//! must take over nothing, because the original may still spend these rights. Three signs identify a copy:
//!
//! - a different inode or creation time
//! - a lower incarnation count than in the sidecar file `NAME.starts`: a backup was written over the original
//! - a modification time of `NAME.starts` that this program did not set: backups of both files were written over the
//!   originals

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crdt_core::ReplicaId;
use redb::{Error, ReadTransaction, ReadableTable, Table, TableDefinition, TableError, WriteTransaction};

use super::StoreFault;
use super::entry::{Entries, Entry, table};
use super::faults::{damaged, db_error};

/// By document and replica id: whether the next incarnation inherits the rights of that id.
const INCARNATIONS: TableDefinition<'_, (&str, &[u8]), bool> = TableDefinition::new("starts of documents");

/// The identity of the file at its last startup, and its incarnation count.
const IDENTITY: TableDefinition<'_, &str, u64> = TableDefinition::new("place");

/// The identity of a file on its file system, and the incarnation count in its sidecar file.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FileIdentity {
    inode: u64,
    created: u64,
    sidecar_count: u64,
    /// Whether another program has written the sidecar file.
    is_restored: bool,
}

impl FileIdentity {
    pub(super) fn from_path(path: &Path) -> Self {
        let Ok(file) = path.metadata() else { return Self::default() };
        let created = file.created().ok().and_then(|born| born.duration_since(UNIX_EPOCH).ok());
        let created = created.map_or(0, |born| u64::try_from(born.as_nanos()).unwrap_or(u64::MAX));
        let sidecar = sidecar_path(path);
        let text = fs::read_to_string(&sidecar).unwrap_or_default();
        let sidecar_count = text.trim().parse().unwrap_or_default();
        let modified = sidecar.metadata().and_then(|metadata| metadata.modified()).ok();
        let is_restored = text.ends_with(MTIME_MARKER) && modified != Some(expected_mtime(sidecar_count));
        Self { inode: inode(&file), created, sidecar_count, is_restored }
    }
}

#[cfg(unix)]
fn inode(file: &fs::Metadata) -> u64 {
    std::os::unix::fs::MetadataExt::ino(file)
}

#[cfg(not(unix))]
fn inode(_: &fs::Metadata) -> u64 {
    0
}

fn sidecar_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".starts");
    name.into()
}

/// Ends a sidecar file whose modification time was set to [`expected_mtime`].
const MTIME_MARKER: char = '\n';

/// Returns the modification time for a sidecar file with this count. It is far in the past, so a copy gets a different
/// one. It is a multiple of two seconds, which is the resolution of some file systems.
fn expected_mtime(count: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(1_000_000_000 + 2 * (count % 100_000_000))
}

/// Writes the incarnation count to the sidecar file, after the database has committed it. If this fails, only a backup
/// that is written over the original can go undetected.
pub(super) fn update_sidecar(path: &Path, count: u64) {
    if path.exists() {
        let sidecar = sidecar_path(path);
        let mut new = sidecar.clone().into_os_string();
        new.push(".new");
        let _ = write_count(new.as_ref(), count).and_then(|()| fs::rename(&new, &sidecar));
    }
}

fn write_count(path: &Path, count: u64) -> io::Result<()> {
    let mut file = File::create(path)?;
    write!(file, "{count}")?;
    if file.set_modified(expected_mtime(count)).is_ok() {
        // Writing changes the time again.
        write!(file, "{MTIME_MARKER}")?;
        file.set_modified(expected_mtime(count))?;
    }
    Ok(())
}

/// Records a new incarnation, and returns the new count. If the file is a copy, the rights of earlier incarnations are
/// not inherited until an operator declares that the original is gone. `is_moved` is that declaration.
pub(super) fn begin(write: &WriteTransaction, identity: FileIdentity, is_moved: bool) -> Result<u64, Error> {
    let mut stored = write.open_table(IDENTITY)?;
    let count = value(&stored, "starts")?;
    let is_same_file =
        value(&stored, "inode")? == identity.inode && value(&stored, "born")? == identity.created;
    let is_original = is_same_file && !identity.is_restored && identity.sidecar_count <= count;
    let next = count.max(identity.sidecar_count) + 1;
    for (name, value) in [("starts", next), ("inode", identity.inode), ("born", identity.created)] {
        stored.insert(name, value)?;
    }
    if identity.is_restored || identity.sidecar_count > count {
        stored.remove(CONFIRMED)?;
    }
    if is_moved || !is_original {
        set_inheritable(write, is_moved)?;
    }
    Ok(next)
}

/// The key for the identity of the file that is known to be complete. The table holds one number per key, so the value
/// is the XOR of the inode and the creation time. A copy differs in them, and therefore does not inherit the confirmation.
const CONFIRMED: &str = "confirmed";

pub(super) fn confirm(write: &WriteTransaction, identity: FileIdentity) -> Result<(), Error> {
    write.open_table(IDENTITY)?.insert(CONFIRMED, identity.inode ^ identity.created)?;
    Ok(())
}

pub(super) fn is_confirmed(read: &ReadTransaction, identity: FileIdentity) -> Result<bool, Error> {
    let stored = read.open_table(IDENTITY)?;
    let value = |name| Ok::<_, Error>(stored.get(name)?.map(|value| value.value()));
    let is_overwritten = identity.is_restored || identity.sidecar_count > value("starts")?.unwrap_or(0);
    Ok(!is_overwritten && value(CONFIRMED)? == Some(identity.inode ^ identity.created))
}

/// Marks the file as a copy: the rights of all listed incarnations belong to the original.
pub(super) fn mark_as_copy(write: &WriteTransaction) -> Result<(), Error> {
    set_inheritable(write, false)
}

/// Records that the file lacks acknowledged data, like an older copy.
pub(super) fn record_data_loss(write: &WriteTransaction) -> Result<(), Error> {
    write.open_table(IDENTITY)?.remove(CONFIRMED)?;
    mark_as_copy(write)
}

fn set_inheritable(write: &WriteTransaction, is_inheritable: bool) -> Result<(), Error> {
    let mut listed = write.open_table(INCARNATIONS)?;
    let all: Vec<(String, Vec<u8>)> = listed
        .iter()?
        .map(|entry| entry.map(|(key, _)| (key.value().0.to_owned(), key.value().1.to_vec())))
        .collect::<Result<_, _>>()?;
    for (document, id) in &all {
        listed.insert((document.as_str(), id.as_slice()), is_inheritable)?;
    }
    Ok(())
}

/// Returns all incarnations for a backup. The entries omit the inheritance flag, because a backup is always a copy.
pub(super) fn entries(read: &ReadTransaction) -> Result<Entries<'_>, StoreFault> {
    let rows = table(read, INCARNATIONS)?.map(|table| table.range::<(&str, &[u8])>(..));
    Ok(Box::new(rows.transpose().map_err(db_error)?.into_iter().flatten().map(|row| {
        let (key, _) = row.map_err(db_error)?;
        let (document, id) = key.value();
        let id = id.try_into().map_err(|_| damaged("a restart record has an invalid replica id"))?;
        Ok(Entry::Incarnation { document: document.to_owned(), id: ReplicaId::from_bytes(id) })
    })))
}

/// Registers an incarnation from a backup. Its rights belong to the original.
pub(super) fn register_from_backup(
    write: &WriteTransaction,
    document: &str,
    id: ReplicaId,
) -> Result<(), Error> {
    write.open_table(INCARNATIONS)?.insert((document, &id.as_bytes()[..]), false)?;
    Ok(())
}

/// Returns the ids of a document's earlier incarnations whose rights can be inherited.
pub(super) fn predecessors(read: &ReadTransaction, document: &str) -> Result<Vec<ReplicaId>, Error> {
    let listed = match read.open_table(INCARNATIONS) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        opened => opened?,
    };
    let mut ids = Vec::new();
    for entry in listed.range(key_range(document))? {
        let (key, is_inheritable) = entry?;
        if is_inheritable.value() {
            ids.extend(<[u8; 16]>::try_from(key.value().1).map(ReplicaId::from_bytes));
        }
    }
    Ok(ids)
}

/// Returns the names of the documents with registered incarnations.
pub(super) fn documents(read: &ReadTransaction) -> Result<Vec<String>, Error> {
    let listed = match read.open_table(INCARNATIONS) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        opened => opened?,
    };
    let mut names: Vec<String> = Vec::new();
    for entry in listed.iter()? {
        let (key, _) = entry?;
        let (name, _) = key.value();
        if names.last().is_none_or(|last| last != name) {
            names.push(name.to_owned());
        }
    }
    Ok(names)
}

/// The ids of new incarnations that are not stored yet, by document.
pub(super) type PendingIds = BTreeMap<String, Vec<ReplicaId>>;

/// Registers the ids of new incarnations.
pub(super) fn register(write: &WriteTransaction, pending: &PendingIds) -> Result<(), Error> {
    if pending.is_empty() {
        return Ok(());
    }
    let mut listed = write.open_table(INCARNATIONS)?;
    for (document, ids) in pending {
        for id in ids {
            listed.insert((document.as_str(), &id.as_bytes()[..]), true)?;
        }
    }
    Ok(())
}

/// Removes incarnations whose rights have been taken over.
pub(super) fn remove(write: &WriteTransaction, document: &str, ids: &[ReplicaId]) -> Result<(), Error> {
    let mut listed = write.open_table(INCARNATIONS)?;
    for id in ids {
        listed.remove((document, &id.as_bytes()[..]))?;
    }
    Ok(())
}

/// Removes all incarnations of a document.
pub(super) fn remove_all(write: &WriteTransaction, document: &str) -> Result<(), Error> {
    write.open_table(INCARNATIONS)?.retain_in(key_range(document), |_, _| false)?;
    Ok(())
}

/// Returns the key range of one document. Ids have 16 bytes, so the 17-byte bound exceeds them all.
fn key_range(document: &str) -> RangeInclusive<(&str, &[u8])> {
    (document, &[])..=(document, &[u8::MAX; 17])
}

fn value(table: &Table<'_, &'static str, u64>, name: &str) -> Result<u64, Error> {
    Ok(table.get(name)?.map_or(0, |value| value.value()))
}
