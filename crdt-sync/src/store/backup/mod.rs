//! Backups: the live data of a store as a stream of bytes.

#[cfg(feature = "quic")]
mod as_new;
mod blocks;
mod encoding;
mod history;
mod restore;

use std::fmt;
use std::io::{self, Write};
use std::path::Path;

use self::blocks::BlockWriter;
pub(super) use self::blocks::{SIGNATURE, is_backup};
pub(super) use self::encoding::read;
pub(super) use self::restore::import_in_place;
use super::StoreError;
use super::part_file::PartFile;
use super::source::Source;

/// A point-in-time snapshot of all documents of a store, ready to be written as a backup.
///
/// [`Host::begin_backup`](crate::Host::begin_backup) returns one for a running host, and
/// [`StoreFile::into_backup`](super::StoreFile::into_backup) for a closed file. All methods block, so an async
/// program calls them in `spawn_blocking`.
///
/// A backup has checksums, and no removed or overwritten values. The exception is the document of a [`Node`](crate::Node)
/// in a closed file: only [`Node::back_up`](crate::Node::back_up) has its type. Writing a backup needs no temporary file,
/// and loads one named document at a time.
///
/// To restore it, call [`RedbStore::restore`](super::RedbStore::restore), or copy it to the path of the
/// store and open that. The result is a copy, so it inherits no escrow rights of a
/// [`BoundedCounter`](crdt_core::BoundedCounter).
///
/// The store continues to commit while this value exists. But it cannot reuse free space until the value is dropped, so
/// its file grows with each commit. Time out a receiver that stops reading. If the store is closed or its disk fails,
/// the backup fails.
///
/// ```
/// use crdt_sync::store::{RedbStore, StoreFile};
///
/// # let dir = std::env::temp_dir().join(format!("crdt-sync-stream-{}", std::process::id()));
/// # std::fs::create_dir_all(&dir)?;
/// # drop(RedbStore::open(dir.join("tokyo.redb"))?);
/// let backup = StoreFile::open(dir.join("tokyo.redb"))?.into_backup();
/// let (size, mut bytes) = (backup.size()?, Vec::new());
/// backup.write_to(&mut bytes, |written| eprintln!("{written} of {size} bytes"))?;
/// assert_eq!(bytes.len() as u64, size);
///
/// assert!(RedbStore::restore(&bytes[..20], dir.join("oslo.redb"), |_| {}).is_err(), "it is cut short");
/// RedbStore::restore(&bytes[..], dir.join("oslo.redb"), |read| eprintln!("{read} of {size} bytes"))?;
/// # std::fs::remove_dir_all(&dir)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use = "a backup does nothing until it is written"]
pub struct Backup {
    location: String,
    source: Source,
}

impl fmt::Debug for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backup").field("of", &self.location).finish_non_exhaustive()
    }
}

impl Backup {
    pub(super) fn new(location: String, source: Source) -> Self {
        Self { location, source }
    }

    /// Returns the exact size of the backup in bytes, for a progress bar or a `Content-Length`. Each call reads all
    /// data once.
    ///
    /// # Errors
    ///
    /// If the store cannot be read.
    pub fn size(&self) -> Result<u64, StoreError> {
        self.write_entries(&mut io::sink(), &self.location).map(blocks::size)
    }

    /// Writes the backup in blocks of 64 KiB, and flushes the writer. Returns its size in bytes. After each block,
    /// `progress` gets the number of bytes written so far.
    ///
    /// # Errors
    ///
    /// If the store cannot be read, or the writer fails. The written bytes then lack the end mark, so no restore
    /// accepts them.
    pub fn write_to(self, mut writer: impl Write, mut progress: impl FnMut(u64)) -> Result<u64, StoreError> {
        self.write(&mut writer, "the receiver of the backup", &mut progress)
    }

    /// Writes the backup to a new file, like [`write_to`](Self::write_to), and returns when it is on the disk. On Unix,
    /// only the owner can read the file. Until it is complete, its name is `.NAME.part`. If the process is killed, the next
    /// backup into that directory removes this file.
    ///
    /// # Errors
    ///
    /// If the file exists or cannot be written, or if the store cannot be read. No new file is left.
    pub fn save(self, file: impl AsRef<Path>, mut progress: impl FnMut(u64)) -> Result<u64, StoreError> {
        self.save_at(file.as_ref(), &mut progress)
    }

    fn save_at(self, path: &Path, progress: &mut dyn FnMut(u64)) -> Result<u64, StoreError> {
        let location = path.display().to_string();
        let store_error = |error: io::Error| StoreError::new(&location, (&error).into());
        let mut part = PartFile::create(path).map_err(store_error)?;
        let size = self.write(&mut part.file, &location, progress)?;
        part.finish().map(|()| size).map_err(store_error)
    }

    /// `location` names the writer in errors.
    fn write(
        self,
        writer: &mut dyn Write,
        location: &str,
        progress: &mut dyn FnMut(u64),
    ) -> Result<u64, StoreError> {
        let store_error = |error: io::Error| StoreError::new(location, (&error).into());
        let mut blocks = BlockWriter::new(writer, progress).map_err(store_error)?;
        self.write_entries(&mut blocks, location)?;
        blocks.finish().map_err(store_error)
    }

    /// Writes all entries, and returns their size in bytes.
    fn write_entries(&self, writer: &mut dyn Write, location: &str) -> Result<u64, StoreError> {
        let mut size = 0;
        for entry in history::current_values(self.source.entries()) {
            let entry = entry.map_err(|fault| StoreError::new(&self.location, fault))?;
            size +=
                encoding::write(entry, writer).map_err(|error| StoreError::new(location, (&error).into()))?;
        }
        Ok(size)
    }
}
