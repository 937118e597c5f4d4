//! A network link that delivers its messages once and in order, until it breaks.

use std::collections::VecDeque;
use std::time::Duration;

use super::node::Message;

/// The most messages in transit in one direction. With this backpressure, the backlog of a slow link stays in the engine.
const WINDOW: usize = 12;

#[derive(Default)]
pub(super) struct Link {
    /// The two nodes. The first one is always a member.
    pub(super) ends: [usize; 2],
    pub(super) connection: Option<u64>,
    pub(super) down_until: Duration,
    pub(super) stalled_until: Duration,
    /// The inverse of the bandwidth. It is zero on a fast link.
    pub(super) time_per_byte: Duration,
    latency: Duration,
    /// For each end, its messages in transit with their times of arrival.
    queues: [VecDeque<(Duration, Message)>; 2],
}

impl Link {
    pub(super) fn new(ends: [usize; 2], latency: Duration) -> Self {
        Self { ends, latency, ..Self::default() }
    }

    pub(super) fn push(&mut self, side: usize, message: Message, now: Duration) {
        let (Message::Frame(bytes) | Message::Datagram(bytes)) = &message;
        let previous = self.queues[side].back().map_or(Duration::ZERO, |(arrival, _)| *arrival);
        let arrival = previous.max(now + self.latency) + self.time_per_byte * bytes.len() as u32;
        self.queues[side].push_back((arrival, message));
    }

    pub(super) fn pop(&mut self, side: usize, now: Duration) -> Option<Message> {
        let (arrival, _) = self.queues[side].front()?;
        if now < self.stalled_until.max(*arrival) {
            return None;
        }
        self.queues[side].pop_front().map(|(_, message)| message)
    }

    /// Drops the messages in transit. Returns the connection, if the link had one.
    pub(super) fn break_until(&mut self, time: Duration) -> Option<u64> {
        self.down_until = time;
        self.queues = Default::default();
        self.connection.take()
    }

    pub(super) fn has_capacity(&self, side: usize) -> bool {
        self.queues[side].len() < WINDOW
    }
}
