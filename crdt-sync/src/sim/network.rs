//! The network model: latency, loss, duplication, reordering and flow control on one connection.

use std::time::Duration;

use rand::RngExt;

use super::SimRng;
use super::config::SimConfig;
use super::speed::transmit_time;
use crate::proto::PeerId;

/// Totals of the network traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Traffic {
    /// Frames sent by nodes.
    pub frames: u64,
    /// Bytes in these frames.
    pub frame_bytes: u64,
    /// Lost frames, including those in flight on dropped connections.
    pub frames_lost: u64,
    /// Frames that arrived twice.
    pub frames_doubled: u64,
    /// Frames that were delayed out of order.
    pub frames_reordered: u64,
    /// Datagrams sent by nodes.
    pub datagrams: u64,
    /// Lost datagrams.
    pub datagrams_lost: u64,
    /// Connections opened.
    pub connections: u64,
    /// Connections dropped.
    pub cuts: u64,
}

/// The connection between two nodes. It exists until both sides have detected that it ended.
#[derive(Debug)]
pub(super) struct Link {
    /// Distinguishes this connection from earlier ones between the same nodes.
    pub(super) epoch: u64,
    /// Whether messages still arrive.
    pub(super) alive: bool,
    /// The ids that the lower and the higher node use for the connection. Each is `None` once its node has
    /// noticed the end.
    pub(super) sides: [Option<PeerId>; 2],
    /// The side that dialled.
    pub(super) dialler: usize,
    /// The time at which each side stopped needing the link.
    pub(super) spare_since: [Option<Duration>; 2],
    directions: [Direction; 2],
    rng: SimRng,
}

/// One direction of a connection's stream.
#[derive(Debug, Default)]
struct Direction {
    in_flight: usize,
    /// Overrides the configured bandwidth.
    bits_per_second: Option<u64>,
    /// The time at which the last byte leaves.
    empty_at: Duration,
    /// The arrival time of the last in-order frame.
    last_arrival: Duration,
    /// Whether the hello has been sent. The network always delivers this first frame once and in order,
    /// because it is part of the connection setup.
    hello_sent: bool,
}

/// When a message arrives, and whether it is lost or duplicated.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delivery {
    pub(super) arrives_at: Duration,
    pub(super) lost: bool,
    pub(super) duplicate_at: Option<Duration>,
}

impl Link {
    pub(super) fn new(epoch: u64, sides: [PeerId; 2], dialler: usize, rng: SimRng) -> Self {
        Self {
            epoch,
            alive: true,
            sides: sides.map(Some),
            dialler,
            spare_since: [None; 2],
            directions: Default::default(),
            rng,
        }
    }

    /// Returns whether the flow control window of this side allows another frame.
    pub(super) fn can_send(&self, side: usize, config: &SimConfig) -> bool {
        self.directions[side].in_flight < config.window
    }

    /// Frees the window space of a frame from this side that has arrived or is lost.
    pub(super) fn release_window(&mut self, side: usize, len: usize) {
        let direction = &mut self.directions[side];
        direction.in_flight = direction.in_flight.saturating_sub(len);
    }

    pub(super) fn throttle(&mut self, side: usize, bits_per_second: Option<u64>) {
        self.directions[side].bits_per_second = bits_per_second;
    }

    /// Delays all further frames from this side until `until`.
    pub(super) fn stall(&mut self, side: usize, until: Duration) {
        let direction = &mut self.directions[side];
        direction.empty_at = direction.empty_at.max(until);
    }

    /// Accepts a frame from one side. Returns whether and when it arrives.
    pub(super) fn send_frame(
        &mut self,
        side: usize,
        len: usize,
        now: Duration,
        config: &SimConfig,
        traffic: &mut Traffic,
    ) -> Delivery {
        let direction = &mut self.directions[side];
        let rng = &mut self.rng;
        direction.in_flight += len;
        traffic.frames += 1;
        traffic.frame_bytes += len as u64;
        let bits_per_second = direction.bits_per_second.or(config.bits_per_second);
        direction.empty_at = direction.empty_at.max(now)
            + bits_per_second.map_or(Duration::ZERO, |rate| transmit_time(len, rate));
        let ordered = (direction.empty_at + random_duration(config.latency, rng)).max(direction.last_arrival);
        if !std::mem::replace(&mut direction.hello_sent, true) {
            direction.last_arrival = ordered;
            return Delivery { arrives_at: ordered, lost: false, duplicate_at: None };
        }
        let delivery = Delivery {
            arrives_at: ordered,
            lost: rng.random_bool(config.frame_loss),
            duplicate_at: rng
                .random_bool(config.frame_duplication)
                .then(|| ordered + random_duration(config.latency, rng) * 3),
        };
        traffic.frames_doubled += u64::from(delivery.duplicate_at.is_some());
        if rng.random_bool(config.frame_reordering) {
            traffic.frames_reordered += 1;
            return Delivery { arrives_at: ordered + random_duration(config.latency, rng) * 3, ..delivery };
        }
        direction.last_arrival = ordered;
        delivery
    }

    pub(super) fn send_datagram(&mut self, now: Duration, config: &SimConfig) -> Delivery {
        let rng = &mut self.rng;
        let latency = |rng: &mut SimRng| now + random_duration(config.latency, rng);
        Delivery {
            arrives_at: latency(rng),
            lost: rng.random_bool(config.datagram_loss),
            duplicate_at: rng.random_bool(config.datagram_duplication).then(|| latency(rng)),
        }
    }
}

/// Returns a random duration from a closed range.
pub(super) fn random_duration((min, max): (Duration, Duration), rng: &mut SimRng) -> Duration {
    let nanos = |duration: Duration| u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
    Duration::from_nanos(rng.random_range(nanos(min)..=nanos(max).max(nanos(min))))
}
