//! Reads text files in common encodings, and replaces small files atomically.

use std::fs::{self, File};
use std::io::ErrorKind::{InvalidData, InvalidInput, PermissionDenied, Unsupported};
use std::io::{self, Write};
use std::path::{self, Path};

/// The encodings in which editors and shells save text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Utf8,
    Utf16Le,
    Utf16Be,
}

impl Encoding {
    /// Detects the encoding. Without a byte order mark, UTF-16 is recognized by the zero high bytes of ASCII
    /// characters.
    pub(crate) fn detect(bytes: &[u8]) -> Self {
        let zeros = |side: usize| bytes.iter().skip(side).step_by(2).filter(|byte| **byte == 0).count();
        let has_high_bytes = |side: usize| zeros(side) > zeros(1 - side) + bytes.len() / 8;
        match bytes {
            [0xff, 0xfe, ..] => Self::Utf16Le,
            [0xfe, 0xff, ..] => Self::Utf16Be,
            _ if has_high_bytes(1) => Self::Utf16Le,
            _ if has_high_bytes(0) => Self::Utf16Be,
            _ => Self::Utf8,
        }
    }

    pub(crate) fn encode(self, text: &str) -> Vec<u8> {
        match self {
            Self::Utf8 => text.as_bytes().to_vec(),
            Self::Utf16Le => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Self::Utf16Be => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        }
    }

    /// Invalid bytes become U+FFFD.
    fn decode(self, bytes: &[u8]) -> String {
        let unit = match self {
            Self::Utf8 => return String::from_utf8_lossy(bytes).into_owned(),
            Self::Utf16Le => u16::from_le_bytes,
            Self::Utf16Be => u16::from_be_bytes,
        };
        String::from_utf16_lossy(&bytes.as_chunks().0.iter().copied().map(unit).collect::<Vec<_>>())
    }
}

/// Reads a file in UTF-8 or UTF-16. The text has no byte order mark, and its line breaks are `\n`.
///
/// # Errors
/// If the file cannot be read, or has another encoding. The error then names the line.
pub fn read_text(path: &Path) -> io::Result<String> {
    text(&fs::read(path)?)
}

/// Works like [`read_text`] for the content of a file.
pub(crate) fn text(bytes: &[u8]) -> io::Result<String> {
    let encoding = Encoding::detect(bytes);
    let round_trip = encoding.encode(&encoding.decode(bytes));
    if round_trip == bytes {
        return Ok(lossy_text(bytes));
    }
    let valid = bytes.iter().zip(round_trip).take_while(|(byte, again)| *byte == again).count();
    let line = lossy_text(&bytes[..valid]).split('\n').count();
    Err(io::Error::new(InvalidData, format!("line {line} has an invalid character; save the file as UTF-8")))
}

/// Works like [`text`], but invalid bytes become U+FFFD, because they do no harm in a comment.
pub(crate) fn lossy_text(bytes: &[u8]) -> String {
    let text = Encoding::detect(bytes).decode(bytes);
    text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n")
}

/// Reads certificates or keys. Their parser skips the text around them, so it can have any encoding.
pub(crate) fn read_pem(path: &Path) -> io::Result<String> {
    fs::read(path).map(|bytes| lossy_text(&bytes))
}

/// Replaces a file atomically and durably: a crash leaves either the old or the new content. On Unix, only the owner
/// can read the file.
pub(crate) fn replace(file: &Path, content: &[u8]) -> io::Result<()> {
    let temp_path = file.with_extension("new");
    // A temporary file left by a crash would keep its old mode. If the removal fails, `create_new` fails too.
    let _ = fs::remove_file(&temp_path);
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut temp_file = options.write(true).create_new(true).open(&temp_path)?;
    temp_file.write_all(content)?;
    temp_file.sync_all()?;
    fs::rename(temp_path, file)?;
    // Sync the directory to make the rename durable. Not every platform, file system or user can do that.
    let file = path::absolute(file)?;
    if !cfg!(unix) {
        return Ok(());
    }
    let Some(directory) = file.parent() else { return Ok(()) };
    match File::open(directory).and_then(|directory| directory.sync_all()) {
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
