//! A new file that gets its name only when it is complete.

use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::file::{Lock, absolute, file_at, id, private_options, sync_directory, try_lock};

/// A temporary file `.NAME.part` next to its target. It is removed on drop, or by the next attempt if the process was
/// killed.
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

fn check_absent(target: &Path) -> io::Result<()> {
    target.symlink_metadata().map_or(Ok(()), |_| Err(io::Error::new(ErrorKind::AlreadyExists, "File exists")))
}

fn busy() -> io::Error {
    io::Error::new(ErrorKind::AlreadyExists, "another process is writing this file")
}
