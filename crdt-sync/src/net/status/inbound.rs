//! Measures the queue of frames that wait for the document.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::net::env;

/// The frames of peers that wait until the document is free, in [`NodeStatus`](crate::NodeStatus).
///
/// This queue has a bound: one frame of each connection waits here. QUIC takes up to 4 MiB
/// more of each peer. The rest stays with the peer, which shows it as
/// [`lag_bytes`](crate::PeerStatus::lag_bytes).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct InboundStatus {
    /// Frames, datagrams and timers that wait now.
    pub waiting: usize,
    /// The most that waited at the same time, since the start.
    pub most: usize,
    /// How long all of them waited together, since the start. If it grows by more than a second each second,
    /// peers send more than this node can apply.
    pub waited: Duration,
}

#[derive(Default)]
pub(in crate::net) struct Inbound {
    waiting: AtomicUsize,
    most: AtomicUsize,
    waited_us: AtomicU64,
}

/// Something that waits, until this is dropped.
pub(in crate::net) struct Waits<'a> {
    inbound: &'a Inbound,
    since: Instant,
}

impl Inbound {
    pub(in crate::net) fn wait(&self) -> Waits<'_> {
        let waiting = self.waiting.fetch_add(1, Ordering::Relaxed) + 1;
        self.most.fetch_max(waiting, Ordering::Relaxed);
        Waits { inbound: self, since: env::instant() }
    }

    pub(in crate::net) fn status(&self) -> InboundStatus {
        InboundStatus {
            waiting: self.waiting.load(Ordering::Relaxed),
            most: self.most.load(Ordering::Relaxed),
            waited: Duration::from_micros(self.waited_us.load(Ordering::Relaxed)),
        }
    }
}

impl Drop for Waits<'_> {
    fn drop(&mut self) {
        let waited = u64::try_from(self.since.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.inbound.waited_us.fetch_add(waited, Ordering::Relaxed);
        self.inbound.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}
