//! Counts the closures of watches that hold a document's lock. Only these can run after the last handle is dropped.

use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Default)]
pub(in crate::net) struct WatchClosures(AtomicUsize);

/// Counts as a running closure, until dropped.
pub(in crate::net) struct Running<'a>(&'a AtomicUsize);

impl WatchClosures {
    pub(in crate::net) fn begin(&self) -> Running<'_> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Running(&self.0)
    }

    pub(in crate::net) fn any_running(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
