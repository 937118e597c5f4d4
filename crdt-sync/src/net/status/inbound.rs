//! Measures the queue of inputs that are waiting for a document's lock.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::net::env;

/// Statistics on peers' frames that are waiting for a document's lock, in [`NodeStatus`](crate::status::NodeStatus).
///
/// The queue is bounded to one frame per connection. QUIC buffers up to 4 MiB more per peer. Backpressure keeps the
/// rest at the peer, which reports it as [`lag_bytes`](crate::status::PeerStatus::lag_bytes).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct InboundStatus {
    /// The number of frames, datagrams and timers that are currently waiting.
    pub waiting: usize,
    /// The peak queue length since startup.
    #[doc(alias = "peak")]
    pub most: usize,
    /// The cumulative waiting time since startup. If it grows by more than one second per second, peers are sending
    /// more than this node can apply.
    pub waited: Duration,
}

#[derive(Default)]
pub(in crate::net) struct Inbound {
    waiting: AtomicUsize,
    peak: AtomicUsize,
    waited_us: AtomicU64,
}

/// Counts one input as waiting, until dropped.
pub(in crate::net) struct WaitGuard<'a> {
    inbound: &'a Inbound,
    since: Instant,
}

impl Inbound {
    pub(in crate::net) fn begin_wait(&self) -> WaitGuard<'_> {
        let waiting = self.waiting.fetch_add(1, Ordering::Relaxed) + 1;
        self.peak.fetch_max(waiting, Ordering::Relaxed);
        WaitGuard { inbound: self, since: env::instant() }
    }

    pub(in crate::net) fn status(&self) -> InboundStatus {
        InboundStatus {
            waiting: self.waiting.load(Ordering::Relaxed),
            most: self.peak.load(Ordering::Relaxed),
            waited: Duration::from_micros(self.waited_us.load(Ordering::Relaxed)),
        }
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        let waited = u64::try_from(self.since.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.inbound.waited_us.fetch_add(waited, Ordering::Relaxed);
        self.inbound.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}
