//! CUBIC with a slow start that eases off when a queue grows, after the idea of HyStart++ (RFC 9406).
//!
//! Quinn's CUBIC doubles its window until a packet is lost. It then loses a whole window, and a small write waits until
//! all of it has been retransmitted.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::congestion::{Controller, ControllerFactory, CubicConfig};
use quinn_proto::RttEstimator;

/// The initial congestion window in bytes. Pacing keeps it from being sent as one burst.
const INITIAL_WINDOW: u64 = 32 * 1_200;
/// A smaller increase in round-trip time may be scheduling noise on a busy machine.
const RTT_NOISE: Duration = Duration::from_millis(16);
/// The window stops growing at this queueing delay. Links with bufferbloat queue for many seconds before they drop a
/// packet.
const MAX_QUEUE_DELAY: Duration = Duration::from_secs(1);

/// A [`Ramp`] begins with this many bytes, half a second at 128 kbit/s.
const RAMP_START: u64 = 8 << 10;
/// A ramp ends after this time, when the congestion window has adapted to the link.
const RAMP_TIME: Duration = Duration::from_secs(10);
/// A ramp allows this much data in flight, measured as transmission time, plus three round trips.
const RAMP_QUEUE: Duration = Duration::from_millis(250);

/// Limits a new stream's unacknowledged bytes based on its throughput so far. Otherwise, at 128 kbit/s, the initial
/// window and its retransmissions take six seconds, and no urgent frame can overtake them.
pub(super) struct Ramp {
    pub(super) started_at: tokio::time::Instant,
    /// The round-trip time from the handshake, before any queueing.
    pub(super) round_trip: Duration,
    pub(super) written: u64,
}

impl Ramp {
    /// Returns the limit, or `None` if the congestion window suffices from now on.
    pub(super) fn limit(&self, elapsed: Duration) -> Option<u64> {
        // The transport does not count acknowledged bytes. If the limit blocks the stream, they are `written - limit`.
        // So this solves `limit = RAMP_START + horizon * (written - limit) / elapsed`.
        let horizon = RAMP_QUEUE + 3 * self.round_trip;
        let share = horizon.div_duration_f64(horizon + elapsed);
        let limit = RAMP_START + (self.written.saturating_sub(RAMP_START) as f64 * share) as u64;
        (elapsed < RAMP_TIME && limit < INITIAL_WINDOW).then_some(limit)
    }
}

pub(super) struct Factory;

struct Cubic(Box<dyn Controller>);

impl ControllerFactory for Factory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        let mut config = CubicConfig::default();
        config.initial_window(INITIAL_WINDOW);
        Box::new(Cubic(Arc::new(config).build(now, mtu)))
    }
}

impl Controller for Cubic {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, is_idle: bool, rtt: &RttEstimator) {
        let is_bloated = rtt.get() > rtt.min() + MAX_QUEUE_DELAY && self.window() >= INITIAL_WINDOW;
        // Report fewer bytes to slow the window's growth. Only slow start uses the byte count.
        let is_queueing = rtt.get() > rtt.min() + RTT_NOISE.max(rtt.min() / 8);
        self.0.on_ack(now, sent, if is_queueing { bytes / 8 } else { bytes }, is_idle || is_bloated, rtt);
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost_bytes: u64) {
        self.0.on_congestion_event(now, sent, is_persistent, lost_bytes);
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.0.on_mtu_update(mtu);
    }

    fn window(&self) -> u64 {
        self.0.window()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self(self.0.clone_box()))
    }

    fn initial_window(&self) -> u64 {
        self.0.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the limit of a stream that is always full, after this many bytes were acknowledged.
    fn limit(acknowledged: u64, elapsed_ms: u64) -> Option<u64> {
        let round_trip = Duration::from_millis(80);
        let mut ramp = Ramp { started_at: crate::net::env::instant(), round_trip, written: 0 };
        for _ in 0..100 {
            ramp.written = acknowledged + ramp.limit(Duration::from_millis(elapsed_ms))?;
        }
        Some(ramp.written - acknowledged)
    }

    #[test]
    fn a_ramp_holds_one_second_of_a_slow_link_and_frees_a_fast_one_after_a_round_trip() {
        for seconds in 1..10 {
            assert!((15_000..17_000).contains(&limit(16_000 * seconds, 1_000 * seconds).unwrap()));
        }
        assert_eq!(limit(160_000, 10_000), None);
        assert_eq!(limit(RAMP_START, 80), None);
    }
}
