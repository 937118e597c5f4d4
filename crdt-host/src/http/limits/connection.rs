//! The limits of one connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The time for the head of a request. It also ends idle connections. Load balancers usually end theirs after 60 seconds, and
/// must be first, or they send a request into a connection that is closing.
pub(crate) const HEAD: Duration = Duration::from_secs(75);
/// A client that takes no byte of an answer for this time is gone.
pub(crate) const STALLED: Duration = Duration::from_secs(30);
/// The largest head of a request, and the largest part of an answer that waits for the client.
pub(crate) const BUFFER: usize = 64 << 10;

/// The bytes that a client may still send on its connection, and those that it has sent.
#[derive(Clone, Debug)]
pub(crate) struct Allowance(Arc<Counts>);

#[derive(Debug)]
struct Counts {
    left: AtomicUsize,
    received: AtomicUsize,
}

impl Allowance {
    pub(crate) fn unlimited() -> Self {
        Self(Arc::new(Counts { left: usize::MAX.into(), received: 0.into() }))
    }

    pub(crate) fn limit(&self, bytes: usize) {
        self.0.left.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn lift(&self) {
        self.limit(usize::MAX);
    }

    /// Counts received bytes. Returns whether the client was allowed to send them.
    pub(crate) fn take(&self, bytes: usize) -> bool {
        let rest = |left: usize| if left == usize::MAX { Some(left) } else { left.checked_sub(bytes) };
        self.0.received.fetch_add(bytes, Ordering::Relaxed);
        self.0.left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, rest).is_ok()
    }

    /// Returns the bytes that have arrived since the last call.
    #[cfg(feature = "yjs")]
    pub(crate) fn take_received(&self) -> usize {
        self.0.received.swap(0, Ordering::Relaxed)
    }
}
