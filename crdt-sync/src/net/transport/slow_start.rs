//! CUBIC with a slow start that eases off when a queue grows, after the idea of HyStart++ (RFC 9406).
//!
//! The CUBIC of quinn doubles its window until a packet is lost. It then loses a whole window, and a small write waits until
//! all of that is repaired.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::congestion::{Controller, ControllerFactory, CubicConfig};
use quinn_proto::RttEstimator;

/// The first window, in bytes. Packets are paced, so they do not leave at once.
const INITIAL_WINDOW: u64 = 32 * 1_200;
/// A shorter rise of the round trip can be the noise of a busy machine.
const NOISE: Duration = Duration::from_millis(16);
/// The window stops growing at a queue of this length. Some slow links queue for many seconds before they drop a packet.
const BLOAT: Duration = Duration::from_secs(1);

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
        let is_bloated = rtt.get() > rtt.min() + BLOAT && self.window() >= INITIAL_WINDOW;
        // Only the slow start reads the number of bytes.
        let is_queueing = rtt.get() > rtt.min() + NOISE.max(rtt.min() / 8);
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
