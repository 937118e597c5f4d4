//! The progress of a long copy, on the standard error.

use std::io::{IsTerminal, Write, stderr};
use std::time::{Duration, Instant};

use super::megabytes;

/// Shows the number of bytes copied. Updates one line on a terminal, and otherwise prints a line every two seconds.
pub(crate) struct Progress {
    verb: &'static str,
    /// The total number of bytes, or 0 if unknown.
    total: u64,
    is_terminal: bool,
    /// The time and the bytes of the last line.
    last_shown: Option<(Instant, u64)>,
}

impl Progress {
    pub(crate) fn new(verb: &'static str, total: u64) -> Self {
        Self { verb, total, is_terminal: stderr().is_terminal(), last_shown: None }
    }

    pub(crate) fn show(&mut self, done: u64) {
        let interval = Duration::from_millis(if self.is_terminal { 100 } else { 2_000 });
        if let Some((at, shown)) = self.last_shown {
            let is_too_early = done != self.total && at.elapsed() < interval;
            if shown == done || is_too_early {
                return;
            }
        }
        self.last_shown = Some((Instant::now(), done));
        let (start, end) = if self.is_terminal { ("\r", "") } else { ("", "\n") };
        let percent = done.saturating_mul(100).checked_div(self.total);
        let share =
            percent.map(|percent| format!(" of {} ({percent} %)", megabytes(self.total))).unwrap_or_default();
        // A closed standard error must not abort the copy.
        let _ = write!(stderr(), "{start}{} {}{share}{end}", self.verb, megabytes(done));
    }

    /// Prints a message on a line of its own.
    pub(crate) fn note(&mut self, message: &str) {
        let start = if self.is_terminal && self.last_shown.take().is_some() { "\n" } else { "" };
        let _ = writeln!(stderr(), "{start}{message}");
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_terminal && self.last_shown.is_some() {
            let _ = writeln!(stderr());
        }
    }
}
