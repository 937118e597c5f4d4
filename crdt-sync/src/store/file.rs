//! Creates and opens the file of a store. A new file is created completely or not at all.
//!
//! If the power fails while a database is created, its file looks like one of another program. So the store
//! creates the database in a second file and renames it when it is on the disk. Until then, an empty file or the
//! backup is at the path. The store treats an empty file like a missing one.

use std::fs::{self, File, Metadata, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Read, Seek};
use std::path::{Path, PathBuf};

use redb::Database;
use redb::backends::FileBackend;

use super::StoreFault;
use super::backup::{SIGNATURE, is_backup};
use super::faults::{io_error, open_error};

/// The device and the inode of a file, or its volume and its index on Windows.
pub(super) type FileId = (u64, u64);

/// The kind of file at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileKind {
    /// No file, or an empty one.
    Empty,
    Backup,
    /// A database, or a file of another program.
    Other,
}

impl FileKind {
    pub(super) fn from_path(path: &Path) -> io::Result<Self> {
        match File::open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::Empty),
            opened => Self::from_file(&opened?),
        }
    }

    pub(super) fn from_file(mut file: &File) -> io::Result<Self> {
        let mut header = Vec::new();
        match file.take(SIGNATURE.len() as u64).read_to_end(&mut header) {
            // On Windows, nobody can read a file that another process has locked. The database then reports this.
            Err(error) if cfg!(windows) && error.raw_os_error() == Some(LOCK_VIOLATION) => {
                return Ok(Self::Other);
            }
            read => read?,
        };
        file.rewind()?;
        Ok(match &header[..] {
            [] => Self::Empty,
            start if is_backup(start) => Self::Backup,
            _ => Self::Other,
        })
    }
}

/// `ERROR_LOCK_VIOLATION` of Windows.
const LOCK_VIOLATION: i32 = 33;

/// Returns the options for writing a file. If they create it, only its owner can read it.
pub(super) fn private_options() -> OpenOptions {
    let mut options = File::options();
    options.read(true).write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Creates an empty database at a path with no file or an empty one.
pub(super) fn create_empty(path: &Path) -> Result<(), StoreFault> {
    replace(path, FileKind::Empty, &mut |_, new| create_database(new)).map(drop)
}

fn create_database(file: File) -> Result<(), StoreFault> {
    let backend = FileBackend::new(file).map_err(open_error)?;
    Database::builder().create_with_backend(backend).and_then(Database::close).map_err(open_error)
}

/// A callback that writes the new file. Its arguments are the old file and the new one.
pub(super) type Fill<'a> = &'a mut dyn FnMut(&File, File) -> Result<(), StoreFault>;

/// Atomically replaces the file at `path`, if it has the expected kind. Otherwise returns `false`, for example because
/// another process won the race.
///
/// The process that locks the old file writes the new one, and discards any remains of an interrupted attempt. If an
/// operator has prepared an empty file, the new one inherits its permissions. Otherwise only the owner has access.
pub(super) fn replace(path: &Path, expected: FileKind, fill: Fill<'_>) -> Result<bool, StoreFault> {
    if FileKind::from_path(path).map_err(io_error)? != expected {
        return Ok(false);
    }
    let is_new = !path.exists();
    let old = match expected {
        FileKind::Empty => private_options().create(true).truncate(false).open(path),
        _ => File::open(path),
    };
    let old = old.map_err(io_error)?;
    match try_lock(&old, Lock::Exclusive) {
        Err(TryLockError::WouldBlock) => return Err(StoreFault::InUse),
        // On a file system without locks, the database cannot be locked either. NFS locks only writable files.
        Err(TryLockError::Error(error))
            if error.kind() != ErrorKind::Unsupported && expected == FileKind::Empty =>
        {
            return Err(io_error(error));
        }
        _ => {}
    }
    // Follow a symbolic link, so that the rename does not replace it.
    let path = path.canonicalize().map_err(io_error)?;
    let metadata = old.metadata().map_err(io_error)?;
    // Check again under the lock, because another process may have replaced the file in the meantime.
    if FileKind::from_file(&old).map_err(io_error)? != expected || file_at(&path) != id(&old) {
        return Ok(false);
    }
    if !metadata.is_file() {
        return Err(StoreFault::NotAStore { reason: "not a regular file".to_owned() });
    }
    let temp_path = with_suffix(&path, ".making");
    let written = write_temp(&temp_path, &old, (expected == FileKind::Empty).then_some(&metadata), fill);
    // Keep the lock only on Unix, because other systems cannot replace an open file.
    let _lock = cfg!(unix).then_some(old);
    if let Err(fault) = written.and_then(|()| fs::rename(&temp_path, &path).map_err(io_error)) {
        // Cleanup is best effort. The original error is returned.
        let _ = fs::remove_file(&temp_path);
        if is_new {
            let _ = fs::remove_file(&path);
        }
        return Err(with_temp_path(fault, &temp_path));
    }
    sync_directory(&path).map_err(io_error)?;
    Ok(true)
}

/// Writes and syncs the temporary file, with the permissions of `template`.
fn write_temp(
    temp_path: &Path,
    old: &File,
    template: Option<&Metadata>,
    fill: Fill<'_>,
) -> Result<(), StoreFault> {
    match fs::remove_file(temp_path) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(io_error(error)),
        _ => {}
    }
    let new = private_options().create_new(true).open(temp_path).map_err(io_error)?;
    fill(old, new.try_clone().map_err(io_error)?)?;
    if let Some(template) = template {
        new.set_permissions(template.permissions()).map_err(io_error)?;
    }
    new.sync_all().map_err(io_error)
}

/// Returns a path that stays valid if the program changes its working directory.
pub(super) fn absolute(path: &Path) -> PathBuf {
    // If the path is empty or the working directory is gone, the first use of the path reports that.
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Appends a suffix to a path.
pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Adds the path of the temporary file to an error of the disk.
fn with_temp_path(fault: StoreFault, temp_path: &Path) -> StoreFault {
    match fault {
        StoreFault::Disk { kind, reason } => {
            StoreFault::Disk { kind, reason: format!("making {}: {reason}", temp_path.display()) }
        }
        fault => fault,
    }
}

/// Syncs the directory, so that the file still exists after a power failure. Errors are ignored if the
/// system does not support this, or if the user may not read the directory.
pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    if !cfg!(unix) {
        return Ok(());
    }
    let path = path.canonicalize()?;
    let synced = path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all());
    synced.or_else(|error| match error.kind() {
        ErrorKind::Unsupported | ErrorKind::InvalidInput | ErrorKind::PermissionDenied => Ok(()),
        _ => Err(error),
    })
}

/// The kind of a lock of a whole file.
#[derive(Clone, Copy, Debug)]
pub(super) enum Lock {
    Shared,
    Exclusive,
}

/// Locks a file until it is closed.
pub(super) fn try_lock(file: &File, lock: Lock) -> Result<(), TryLockError> {
    #[cfg(unix)]
    if lacks_locks(file) {
        use rustix::fs::FlockOperation::{NonBlockingLockExclusive, NonBlockingLockShared};

        let operation = match lock {
            Lock::Shared => NonBlockingLockShared,
            Lock::Exclusive => NonBlockingLockExclusive,
        };
        return rustix::fs::flock(file, operation).map_err(|error| match error {
            rustix::io::Errno::WOULDBLOCK => TryLockError::WouldBlock,
            error => TryLockError::Error(error.into()),
        });
    }
    match lock {
        Lock::Shared => file.try_lock_shared(),
        Lock::Exclusive => file.try_lock(),
    }
}

/// Locks a database if redb cannot, and returns the file that holds the lock. Without one, redb opens a database twice, and each
/// opener overwrites the commits of the other one.
pub(super) fn guard_database(path: &Path, lock: Lock) -> Result<Option<File>, StoreFault> {
    // The database reports a file that cannot be opened.
    let Some(file) = File::open(path).ok().filter(lacks_locks) else { return Ok(None) };
    match try_lock(&file, lock) {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(StoreFault::InUse),
        // The file system itself has no locks.
        Err(TryLockError::Error(_)) => Ok(None),
    }
}

/// Returns whether the standard library has no locks for a file that this handle has not locked. On Android, it has none,
/// although the system does.
fn lacks_locks(file: &File) -> bool {
    cfg!(unix) && file.unlock().is_err_and(|error| error.kind() == ErrorKind::Unsupported)
}

/// Identifies the file that is at this path now. On every platform, an open file can be removed or renamed.
pub(super) fn file_at(path: &Path) -> Option<FileId> {
    #[cfg(unix)]
    return path.metadata().ok().as_ref().map(inode);
    #[cfg(not(unix))]
    id(&File::open(path).ok()?)
}

#[cfg(unix)]
pub(super) fn id(file: &File) -> Option<FileId> {
    file.metadata().ok().as_ref().map(inode)
}

#[cfg(windows)]
pub(super) fn id(file: &File) -> Option<FileId> {
    let about = winapi_util::file::information(file).ok()?;
    Some((about.volume_serial_number(), about.file_index()))
}

#[cfg(not(any(unix, windows)))]
pub(super) fn id(_: &File) -> Option<FileId> {
    None
}

#[cfg(unix)]
fn inode(file: &Metadata) -> FileId {
    use std::os::unix::fs::MetadataExt;

    (file.dev(), file.ino())
}
