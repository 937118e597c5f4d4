//! Small files that must outlive a crash.

use std::fs::{self, File};
use std::io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
use std::io::{self, Write};
use std::path::{self, Path};

/// Replaces a file, so that a crash leaves the old or the new content. After a success, it leaves the new one.
pub(crate) fn replace(file: &Path, content: &[u8]) -> io::Result<()> {
    let next = file.with_extension("new");
    let mut written = File::create(&next)?;
    written.write_all(content)?;
    written.sync_all()?;
    fs::rename(next, file)?;
    // The new name is a part of the directory. Not every system, file system or user can sync that.
    let file = path::absolute(file)?;
    let Some(directory) = file.parent().filter(|_| cfg!(unix)) else { return Ok(()) };
    match File::open(directory)?.sync_all() {
        Err(error) if matches!(error.kind(), InvalidInput | Unsupported | PermissionDenied) => Ok(()),
        synced => synced,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_replacement_keeps_the_old_content() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.txt");
        replace(&file, b"a long text").unwrap();
        replace(&file, b"short").unwrap();
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
        fs::create_dir(dir.path().join("a.new")).unwrap();
        assert!(replace(&file, b"lost").is_err());
        assert_eq!(fs::read(&file).unwrap(), b"short");
    }
}
