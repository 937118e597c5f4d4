//! Turns bytes into text, and replaces small files atomically.

use std::borrow::Cow;
use std::fs::{self, File};
use std::io::ErrorKind::{InvalidData, InvalidInput, PermissionDenied, Unsupported};
use std::io::{self, Write};
use std::path::{self, Path};

/// Reads a file in UTF-8, or in UTF-16 with a byte order mark. The text has no mark, and its line breaks are `\n`.
///
/// # Errors
/// If the file cannot be read, or has another encoding. The error then names the line.
pub fn read_text(path: &Path) -> io::Result<String> {
    text(&fs::read(path)?)
}

/// Works like [`read_text`] for the content of a file.
pub(crate) fn text(bytes: &[u8]) -> io::Result<String> {
    let text = decode(bytes).map_err(|line| {
        io::Error::new(InvalidData, format!("line {line} has an invalid character; save the file as UTF-8"))
    })?;
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
}

/// Decodes UTF-8, or the encoding that a byte order mark names. The error is the number of the first invalid line.
pub(crate) fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, usize> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // UTF-16 without a mark, and UTF-32, can be valid UTF-8 with many NULs.
    if !is_malformed && !text.contains('\0') {
        return Ok(text);
    }
    Err(1 + text.lines().take_while(|line| !line.contains([char::REPLACEMENT_CHARACTER, '\0'])).count())
}

/// Replaces a file atomically and durably: a crash leaves either the old or the new content. On Unix, only the owner
/// can read the file.
pub(crate) fn replace(file: &Path, content: &[u8]) -> io::Result<()> {
    // With a fixed name, crashes leave at most one temporary file. If its removal fails, the creation fails too.
    let temp_path = path::absolute(file)?.with_extension("new");
    let _ = fs::remove_file(&temp_path);
    let (directory, name) = temp_path.parent().zip(temp_path.file_name()).ok_or(InvalidInput)?;
    let mut temp_file = tempfile::Builder::new().prefix(name).rand_bytes(0).tempfile_in(directory)?;
    temp_file.write_all(content)?;
    temp_file.as_file().sync_all()?;
    temp_file.persist(file)?;
    // Sync the directory to make the rename durable. Not every platform, file system or user can do that.
    match File::open(directory).and_then(|directory| directory.sync_all()) {
        Err(error)
            if !cfg!(unix) || matches!(error.kind(), InvalidInput | Unsupported | PermissionDenied) =>
        {
            Ok(())
        }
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

    #[cfg(unix)]
    #[test]
    fn a_replacement_succeeds_in_a_directory_that_cannot_be_listed() {
        use std::os::unix::fs::PermissionsExt;

        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.txt");
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o300)).unwrap();
        let replaced = replace(&file, b"text");
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o700)).unwrap();
        replaced.unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"text");
    }
}
