//! Flow control: limits the unacknowledged bytes on a socket. On a slow network link, the TCP buffers can hold minutes
//! of data, and every document would queue behind it.

use std::time::Duration;

/// The minimum window in bytes. The client sends an ack after half as many.
const LEAST: usize = 16 << 10;
/// The maximum by which the window can grow beyond the minimum.
const MOST: usize = 4 << 20;

/// A send window that allows about as many bytes in flight as the client has acknowledged in the last second.
#[derive(Debug, Default)]
pub(super) struct Window {
    unconfirmed: usize,
    /// The acknowledged bytes, with an exponential decay whose time constant is one second.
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
        // The count is untrusted, so clamp it to the bytes that were sent.
        let bytes = bytes.min(self.unconfirmed);
        let age = now.saturating_sub(self.confirmed_at);
        self.unconfirmed -= bytes;
        self.recent = self.recent * (-age.as_secs_f64()).exp() + bytes as f64;
        self.confirmed_at = now;
    }
}
