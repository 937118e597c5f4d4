//! The limits of one connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The timeout for request headers, which is also the idle timeout. It exceeds the usual 60 seconds of load balancers,
/// which must close first, or they would send requests on a closing connection.
pub(crate) const HEADER_TIMEOUT: Duration = Duration::from_secs(75);
/// A client that reads no response bytes for this long is disconnected.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of the request headers, and of buffered response data.
pub(crate) const BUFFER_BYTES: usize = 64 << 10;

/// The bytes that a client may still send on its connection, and those that it has sent.
#[derive(Clone, Debug)]
pub(crate) struct Allowance(Arc<Counts>);

#[derive(Debug)]
struct Counts {
    remaining: AtomicUsize,
    received: AtomicUsize,
}

impl Allowance {
    pub(crate) fn unlimited() -> Self {
        Self(Arc::new(Counts { remaining: usize::MAX.into(), received: 0.into() }))
    }

    pub(crate) fn limit(&self, bytes: usize) {
        self.0.remaining.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn remove_limit(&self) {
        self.limit(usize::MAX);
    }

    /// Counts received bytes. Returns whether the client was allowed to send them.
    pub(crate) fn take(&self, bytes: usize) -> bool {
        let subtract = |left: usize| if left == usize::MAX { Some(left) } else { left.checked_sub(bytes) };
        self.0.received.fetch_add(bytes, Ordering::Relaxed);
        self.0.remaining.fetch_update(Ordering::Relaxed, Ordering::Relaxed, subtract).is_ok()
    }

    /// Returns the bytes that have arrived since the last call.
    #[cfg(feature = "yjs")]
    pub(crate) fn take_received(&self) -> usize {
        self.0.received.swap(0, Ordering::Relaxed)
    }
}
