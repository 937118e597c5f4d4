//! Bandwidth limits for a single connection, or for a node's downlink, which all its connections share.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crdt_core::codec::Wire;
use rand::RngExt;

use super::{Cluster, ScheduledEvent};
use crate::sim::rng::RngStream;
use crate::sim::speed::transmit_time;

/// The header overhead of a packet.
const HEADER_BYTES: usize = 60;

/// The shared inbound link of one node.
#[derive(Default)]
pub(super) struct Downlink {
    bits_per_second: Option<u64>,
    /// The queued frames of each sender.
    queues: BTreeMap<usize, VecDeque<ScheduledEvent>>,
    /// The frame that is being transmitted.
    in_flight: Option<ScheduledEvent>,
}

impl<T: Wire> Cluster<T> {
    /// Limits the downlink bandwidth of a node, which all its peers share. `None` removes the limit. At a rate of 0,
    /// frames queue up and connections stay open, as in a short outage.
    ///
    /// Links are served in random order, so a frame can overtake the backlog of another link. Each frame has 60 bytes
    /// of overhead. The limit can also model a CPU-starved node.
    #[doc(alias = "bandwidth")]
    pub fn set_line(&mut self, node: usize, bits_per_second: Option<u64>) {
        if let Some(state) = self.nodes.get_mut(node) {
            state.downlink.bits_per_second = bits_per_second;
            self.start_next_frame(node);
        }
    }

    /// Limits the bandwidth of the current connection between two nodes, in one direction. `None` removes the limit.
    /// Returns whether the connection exists.
    pub fn throttle(&mut self, from: usize, to: usize, bits_per_second: Option<u64>) -> bool {
        let Some(link) = self.links.get_mut(&(from.min(to), from.max(to))) else { return false };
        link.throttle(usize::from(from > to), bits_per_second);
        true
    }

    /// Delays the next frames of the current connection by `time`, in one direction. This models head-of-line blocking
    /// after packet loss on a QUIC stream. Returns whether the connection exists.
    pub fn stall(&mut self, from: usize, to: usize, time: Duration) -> bool {
        let Some(link) = self.links.get_mut(&(from.min(to), from.max(to))) else { return false };
        link.stall(usize::from(from > to), self.now.saturating_add(time));
        true
    }

    /// Queues a frame on its receiver's downlink. Returns the event if it need not wait.
    pub(super) fn queue_on_downlink(&mut self, event: ScheduledEvent) -> Option<ScheduledEvent> {
        let ScheduledEvent::Frame { pair, side, .. } = event else { return Some(event) };
        let (node, sender) = if side == 0 { pair } else { (pair.1, pair.0) };
        let downlink = &mut self.nodes[node].downlink;
        if downlink.bits_per_second.is_none() && downlink.in_flight.is_none() {
            return Some(event);
        }
        downlink.queues.entry(sender).or_default().push_back(event);
        self.start_next_frame(node);
        None
    }

    /// Delivers the frame in flight, and starts the next one.
    pub(super) fn finish_frame(&mut self, node: usize) {
        if let Some(frame) = self.nodes[node].downlink.in_flight.take() {
            self.dispatch(frame);
        }
        self.start_next_frame(node);
    }

    fn start_next_frame(&mut self, node: usize) {
        let downlink = &self.nodes[node].downlink;
        if downlink.in_flight.is_some() || downlink.queues.is_empty() || downlink.bits_per_second == Some(0) {
            return;
        }
        let turn = self
            .rng(RngStream::Link, (node, self.event_seq as usize))
            .random_range(0..downlink.queues.len() as u64);
        let downlink = &mut self.nodes[node].downlink;
        downlink.in_flight = downlink.queues.values_mut().nth(turn as usize).and_then(VecDeque::pop_front);
        downlink.queues.retain(|_, queue| !queue.is_empty());
        let Some(ScheduledEvent::Frame { window_bytes: settles, .. }) = downlink.in_flight else { return };
        let time = downlink
            .bits_per_second
            .map_or(Duration::ZERO, |rate| transmit_time(settles + HEADER_BYTES, rate));
        self.schedule(self.now + time, ScheduledEvent::DownlinkDone { node });
    }
}
