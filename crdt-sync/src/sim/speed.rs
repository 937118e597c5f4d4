//! The bandwidth, latency and send queue of a link.

use std::time::Duration;

/// The speed of a simulated link, in each direction.
///
/// ```
/// use crdt_core::OrSet;
/// use crdt_sync::sim::{Hosts, LinkSpeed};
/// use std::time::Duration;
///
/// let mut hosts = Hosts::<OrSet<String>>::new(2, &[0, 1], 7)?;
/// hosts.set_speed(0, 1, LinkSpeed::new(100_000, Duration::from_millis(150)));
/// hosts.link(0, 1);
/// hosts.open(1, "photo")?;
/// hosts.write(0, "photo", |set| set.insert("x".repeat(100_000)))?;
/// hosts.run_for(Duration::from_secs(7));
/// assert!(hosts.doc(1, "photo").is_some_and(|set| set.is_empty()));
/// hosts.run_for(Duration::from_secs(3));
/// assert!(hosts.doc(1, "photo").is_some_and(|set| set.len() == 1));
/// # Ok::<(), crdt_sync::sim::SimError>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkSpeed {
    /// The bandwidth. 0 counts as 1.
    pub bits_per_second: u64,
    /// The round-trip time of the idle link.
    pub round_trip: Duration,
    /// The send queue limit. A sender is blocked while more than this many bytes are queued.
    pub queue_bytes: usize,
}

impl LinkSpeed {
    /// Returns a link whose queue holds one round trip of data, and 16 KiB for the buffer of the sender.
    #[must_use]
    pub fn new(bits_per_second: u64, round_trip: Duration) -> Self {
        let in_flight = (round_trip.as_secs_f64() * bits_per_second as f64 / 8.0) as usize;
        Self { bits_per_second, round_trip, queue_bytes: in_flight.saturating_add(16 << 10) }
    }
}

/// The send queue of one direction of a rate-limited link.
#[derive(Debug)]
pub(crate) struct Queue {
    pub(crate) speed: LinkSpeed,
    /// The time at which the last byte leaves.
    empty_at: Duration,
}

impl Queue {
    pub(crate) fn new(speed: LinkSpeed) -> Self {
        Self { speed, empty_at: Duration::ZERO }
    }

    /// Adds a frame, and returns the time of its arrival.
    pub(crate) fn push(&mut self, bytes: usize, now: Duration) -> Duration {
        self.empty_at = self.empty_at.max(now) + transmit_time(bytes, self.speed.bits_per_second);
        self.empty_at + self.speed.round_trip / 2
    }

    /// Returns when the queue accepts frames again, or `None` if it is not full.
    pub(crate) fn full_until(&self, now: Duration) -> Option<Duration> {
        let at =
            self.empty_at.saturating_sub(transmit_time(self.speed.queue_bytes, self.speed.bits_per_second));
        (at > now).then_some(at)
    }
}

/// Returns the transmission delay of `bytes` at this bandwidth.
pub(super) fn transmit_time(bytes: usize, bits_per_second: u64) -> Duration {
    Duration::from_nanos((bytes as u64).saturating_mul(8_000_000_000) / bits_per_second.max(1))
}
