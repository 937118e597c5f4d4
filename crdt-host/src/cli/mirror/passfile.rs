//! The password file of libpq, with lines of the form `HOST:PORT:DATABASE:USER:PASSWORD`.

use std::path::Path;

use crdt_host::file::read_text;

/// Returns the text of the file, or the reason why libpq would not use it.
pub(super) fn read(file: &Path) -> Result<String, String> {
    #[cfg(unix)]
    if file.metadata().is_ok_and(|data| std::os::unix::fs::MetadataExt::mode(&data) & 0o077 != 0) {
        return Err(format!(
            "other users have access to the password file {}; use chmod 600",
            file.display()
        ));
    }
    read_text(file).map_err(|error| format!("cannot read the password file {}: {error}", file.display()))
}

/// Returns the password in the first line that matches the host, the port, the database and the user.
pub(super) fn find(text: &str, wanted: [&str; 4]) -> Option<String> {
    text.lines().filter(|line| !line.starts_with('#')).find_map(|mut line| {
        for wanted in wanted {
            let is_any = line.starts_with("*:");
            let (field, rest) = split_field(line);
            if !is_any && field != wanted {
                return None;
            }
            line = rest?;
        }
        Some(split_field(line).0)
    })
}

/// Returns the first field without its escapes, and the text after its colon.
fn split_field(line: &str) -> (String, Option<&str>) {
    let mut field = String::new();
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            ':' => return (field, Some(letters.as_str())),
            '\\' => field.push(letters.next().unwrap_or('\\')),
            _ => field.push(letter),
        }
    }
    (field, None)
}
