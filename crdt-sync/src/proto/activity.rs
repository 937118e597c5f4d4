//! Tracks the progress of a link, so that timeouts can distinguish a slow peer from a dead one.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The number of bytes that counts as progress. A threshold prevents a trickle from postponing a timeout forever.
pub(crate) const PROGRESS_BYTES: u64 = 1 << 10;

/// The measurements of one link. The driver writes them, and all engines on the link read them when a timer is due.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    pub(crate) sent: Flow,
    pub(crate) received: Flow,
    round_trip_ms: AtomicU64,
}

/// The bytes of all streams in one direction.
#[derive(Debug, Default)]
pub(crate) struct Flow {
    bytes: AtomicU64,
    last_progress_ms: AtomicU64,
}

impl Activity {
    /// Sets the current round-trip time, including queueing delay in the network.
    pub(crate) fn set_round_trip(&self, time: Duration) {
        self.round_trip_ms.store(time.as_millis() as u64, Relaxed);
    }

    /// Returns the margin to add to a response timeout on this link: three round trips.
    pub(crate) fn timeout_margin(&self) -> Duration {
        3 * self.round_trip()
    }

    pub(crate) fn round_trip(&self) -> Duration {
        Duration::from_millis(self.round_trip_ms.load(Relaxed))
    }
}

impl Flow {
    /// Counts transferred bytes, including those of an incomplete frame.
    pub(crate) fn add(&self, bytes: usize, now: impl FnOnce() -> Duration) {
        if self.bytes.fetch_add(bytes as u64, Relaxed) % PROGRESS_BYTES + bytes as u64 >= PROGRESS_BYTES {
            self.note_progress(now());
        }
    }

    pub(crate) fn note_progress(&self, at: Duration) {
        self.last_progress_ms.fetch_max(at.as_millis() as u64, Relaxed);
    }

    #[cfg(feature = "quic")]
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Returns the time of the last progress.
    pub(crate) fn last_progress(&self) -> Duration {
        Duration::from_millis(self.last_progress_ms.load(Relaxed))
    }
}
