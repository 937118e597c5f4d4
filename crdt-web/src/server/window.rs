//! Limits the unconfirmed bytes on a socket. The buffers of TCP hold minutes of a slow link, and every document would wait
//! behind them.

use std::time::Duration;

/// The bytes that may always be unconfirmed. The page confirms after half as many.
const LEAST: usize = 16 << 10;
const MOST: usize = 4 << 20;

/// Allows about as many unconfirmed bytes as the page has confirmed in the last second.
#[derive(Debug, Default)]
pub(super) struct Window {
    unconfirmed: usize,
    /// The confirmed bytes. They fade with their age in seconds.
    recent: f64,
    confirmed_at: Duration,
}

impl Window {
    pub(super) fn is_open(&self) -> bool {
        self.unconfirmed < LEAST + (self.recent as usize).min(MOST)
    }

    pub(super) fn sent(&mut self, bytes: usize) {
        self.unconfirmed += bytes;
    }

    pub(super) fn confirmed(&mut self, bytes: usize, now: Duration) {
        let bytes = bytes.min(self.unconfirmed);
        let age = now.saturating_sub(self.confirmed_at);
        self.unconfirmed -= bytes;
        self.recent = self.recent * (-age.as_secs_f64()).exp() + bytes as f64;
        self.confirmed_at = now;
    }
}
