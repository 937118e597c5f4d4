//! Flow control: limits the unacknowledged bytes on a socket. On a slow network link, the TCP buffers can hold minutes
//! of data, and every document would queue behind it.

use std::time::Duration;

/// The minimum window in bytes. The client sends an ack after half as many.
const MIN_WINDOW: usize = 16 << 10;
/// The maximum by which the window can grow beyond the minimum.
const MAX_GROWTH: usize = 4 << 20;

/// A send window that allows about as many bytes in flight as the client has acknowledged in the last second.
#[derive(Debug, Default)]
pub(super) struct Window {
    in_flight: usize,
    /// The acknowledged bytes, with an exponential decay whose time constant is one second.
    recently_acked: f64,
    last_ack_at: Duration,
}

impl Window {
    pub(super) fn is_open(&self) -> bool {
        self.in_flight < MIN_WINDOW + (self.recently_acked as usize).min(MAX_GROWTH)
    }

    pub(super) fn on_sent(&mut self, bytes: usize) {
        self.in_flight += bytes;
    }

    pub(super) fn on_ack(&mut self, bytes: usize, now: Duration) {
        // The count is untrusted, so clamp it to the bytes that were sent.
        let bytes = bytes.min(self.in_flight);
        let age = now.saturating_sub(self.last_ack_at);
        self.in_flight -= bytes;
        self.recently_acked = self.recently_acked * (-age.as_secs_f64()).exp() + bytes as f64;
        self.last_ack_at = now;
    }
}
