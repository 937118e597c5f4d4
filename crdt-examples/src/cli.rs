//! The output that all programs share: help, version, and errors on one line.

use std::fmt::Display;
use std::io::{Write, stdout};
use std::process::ExitCode;

/// The exit status for invalid arguments.
pub const BAD_ARGUMENTS: u8 = 2;
/// The exit status for a failed run.
pub const FAILED: u8 = 1;

/// Prints an error and returns the exit status.
pub fn fail(program: &str, error: impl Display, status: u8) -> ExitCode {
    eprintln!("{program}: {}", one_line(&error.to_string()));
    ExitCode::from(status)
}

/// Prints a help text and returns the exit status.
pub fn print(text: &str) -> ExitCode {
    // A reader that closes the pipe early has read enough.
    let _ = stdout().write_all(text.as_bytes());
    ExitCode::SUCCESS
}

/// Prints the name and version of a program and returns the exit status.
pub fn version(program: &str) -> ExitCode {
    print(&format!("{program} {}\n", env!("CARGO_PKG_VERSION")))
}

/// Returns the text with its control characters escaped.
#[must_use]
pub fn one_line(text: &str) -> String {
    let mut line = String::new();
    for char in text.chars() {
        if char.is_control() {
            line.extend(char.escape_default());
        } else {
            line.push(char);
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::one_line;

    #[test]
    fn an_error_has_one_line_for_any_argument() {
        assert_eq!(one_line("no option '--a\nb\u{1b}[2J'"), r"no option '--a\nb\u{1b}[2J'");
        assert_eq!(one_line("são paulo"), "são paulo");
    }
}
