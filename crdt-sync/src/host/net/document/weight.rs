//! The memory use and last access of a loaded document, for LRU eviction.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::host::proto::multidoc::eviction::FULL_IDLE;
use crate::net::env;
use crate::proto::machine::Machine;

/// One document's contribution to its host's memory use.
#[derive(Default)]
pub(crate) struct Weight {
    /// The host-wide byte count. It includes this document until this value is dropped.
    total: OnceLock<Arc<AtomicUsize>>,
    last: Mutex<Measurement>,
    used_at: Mutex<Option<Instant>>,
    /// Whether the document was reloaded right after its eviction. Evicting it again would cause thrashing.
    pub(crate) is_hot: AtomicBool,
}

#[derive(Clone, Copy, Default)]
struct Measurement {
    bytes: usize,
    updates: u64,
    /// The result of [`Machine::rough_memory`].
    estimate: usize,
}

impl Weight {
    /// Attaches the host-wide byte count. Call it before the first measurement.
    pub(super) fn register(&self, total: Arc<AtomicUsize>) {
        self.total.get_or_init(|| total);
        self.touch();
    }

    /// Remeasures the document, but only after many updates or a large one, because measuring scans the whole document.
    pub(crate) fn measure(&self, engine: &Machine) {
        let Some(total) = self.total.get() else { return };
        let updates = engine.vector().len();
        let estimate = engine.rough_memory();
        let last = *self.last.lock();
        if updates > last.updates + last.updates / 8 + 16
            || estimate.abs_diff(last.estimate) >= last.bytes / 64
        {
            let bytes = engine.memory();
            total.fetch_add(bytes, Ordering::Relaxed);
            let last = std::mem::replace(&mut *self.last.lock(), Measurement { bytes, updates, estimate });
            total.fetch_sub(last.bytes, Ordering::Relaxed);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.last.lock().bytes
    }

    /// Marks this document as the most recently used.
    pub(crate) fn touch(&self) {
        *self.used_at.lock() = Some(env::instant());
    }

    /// Returns the time since the last use, or `None` if the document is hot and must stay.
    pub(super) fn idle_time(&self, now: Instant) -> Option<Duration> {
        let idle = now.saturating_duration_since((*self.used_at.lock())?);
        (idle >= FULL_IDLE || !self.is_hot.load(Ordering::Relaxed)).then_some(idle)
    }
}

impl Drop for Weight {
    fn drop(&mut self) {
        if let Some(total) = self.total.get() {
            total.fetch_sub(self.bytes(), Ordering::Relaxed);
        }
    }
}
