//! A new file that gets its name only when it is complete.

use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::file::{FileKind, Lock, absolute, file_at, id, private_options, sync_directory, try_lock};

/// A temporary file `.NAME.part` next to its target. It is removed on drop. If the process was killed, the next backup into
/// that directory removes it.
#[derive(Debug)]
#[doc(hidden)]
pub struct PartFile {
    pub file: File,
    pub path: PathBuf,
    target: PathBuf,
}

impl PartFile {
    /// # Errors
    /// If the target exists, another process writes it, or its directory cannot be written.
    pub fn create(target: &Path) -> io::Result<Self> {
        let target = absolute(target);
        check_absent(&target)?;
        let name = [".".as_ref(), target.file_name().unwrap_or_default(), ".part".as_ref()];
        let path = target.with_file_name(OsString::from_iter(name));
        if let Ok(stale) = private_options().open(&path) {
            if matches!(try_lock(&stale, Lock::Exclusive), Err(TryLockError::WouldBlock)) {
                return Err(busy());
            }
            fs::remove_file(&path)?;
        }
        remove_abandoned_backups(path.parent().unwrap_or(&path));
        let file = private_options().create_new(true).open(&path)?;
        if cfg!(unix) {
            // A shared lock lets the caller open the file to verify it. Without locks, `finish` detects a second
            // writer.
            let _ = try_lock(&file, Lock::Shared);
        }
        Ok(Self { file, path, target })
    }

    /// Syncs the file, and durably renames it to its target.
    ///
    /// # Errors
    /// If the disk fails, or another process has written the target meanwhile.
    pub fn finish(self) -> io::Result<()> {
        self.file.sync_all()?;
        if !self.is_at_path() {
            return Err(busy());
        }
        check_absent(&self.target)?;
        fs::rename(&self.path, &self.target)?;
        sync_directory(&self.target)
    }

    fn is_at_path(&self) -> bool {
        id(&self.file) == file_at(&self.path)
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        if self.is_at_path() {
            // Cleanup is best effort. The caller reports the error that aborted the write.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Removes the part files of killed backups. Daily backups have new names, so no later attempt would replace them.
fn remove_abandoned_backups(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let is_part =
            name.as_encoded_bytes().starts_with(b".") && name.as_encoded_bytes().ends_with(b".part");
        if is_part && entry.file_type().is_ok_and(|kind| kind.is_file()) {
            // A file that stays must not fail the new backup.
            let _ = remove_if_abandoned(&entry.path());
        }
    }
}

/// Removes the file, unless it belongs to another program or its writer is running.
fn remove_if_abandoned(path: &Path) -> io::Result<()> {
    let options = &mut private_options();
    // On Windows, the writer holds no lock. But an exclusive open fails while the writer has the file open.
    #[cfg(windows)]
    std::os::windows::fs::OpenOptionsExt::share_mode(options, 0);
    let file = options.open(path)?;
    if FileKind::from_file(&file)? != FileKind::Backup {
        return Ok(());
    }
    try_lock(&file, Lock::Exclusive)?;
    // Keep the lock only on Unix, because other systems cannot remove this open file.
    let _lock = cfg!(unix).then_some(file);
    fs::remove_file(path)
}

fn check_absent(target: &Path) -> io::Result<()> {
    target.symlink_metadata().map_or(Ok(()), |_| Err(io::Error::new(ErrorKind::AlreadyExists, "File exists")))
}

fn busy() -> io::Error {
    io::Error::new(ErrorKind::AlreadyExists, "another process is writing this file")
}
