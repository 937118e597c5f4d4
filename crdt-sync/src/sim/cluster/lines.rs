//! Bandwidth limits for a single connection, or for a node's downlink, which all its connections share.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crdt_core::codec::Wire;
use rand::RngExt;

use super::{Cluster, Happening};
use crate::sim::chance::Chance;
use crate::sim::speed::time_for;

/// The header overhead of a packet.
const HEADERS: usize = 60;

/// The shared inbound link of one node.
#[derive(Default)]
pub(super) struct Line {
    bits_per_second: Option<u64>,
    /// The queued frames of each sender.
    queues: BTreeMap<usize, VecDeque<Happening>>,
    /// The frame that is being transmitted.
    carried: Option<Happening>,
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
            state.line.bits_per_second = bits_per_second;
            self.carry_next(node);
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
    pub(super) fn pass_line(&mut self, happening: Happening) -> Option<Happening> {
        let Happening::Frame { pair, side, .. } = happening else { return Some(happening) };
        let (node, sender) = if side == 0 { pair } else { (pair.1, pair.0) };
        let line = &mut self.nodes[node].line;
        if line.bits_per_second.is_none() && line.carried.is_none() {
            return Some(happening);
        }
        line.queues.entry(sender).or_default().push_back(happening);
        self.carry_next(node);
        None
    }

    /// Delivers the frame in flight, and starts the next one.
    pub(super) fn carried(&mut self, node: usize) {
        if let Some(frame) = self.nodes[node].line.carried.take() {
            self.happen(frame);
        }
        self.carry_next(node);
    }

    fn carry_next(&mut self, node: usize) {
        let line = &self.nodes[node].line;
        if line.carried.is_some() || line.queues.is_empty() || line.bits_per_second == Some(0) {
            return;
        }
        let turn =
            self.draws(Chance::Link, (node, self.planned as usize)).random_range(0..line.queues.len() as u64);
        let line = &mut self.nodes[node].line;
        line.carried = line.queues.values_mut().nth(turn as usize).and_then(VecDeque::pop_front);
        line.queues.retain(|_, queue| !queue.is_empty());
        let Some(Happening::Frame { settles, .. }) = line.carried else { return };
        let time = line.bits_per_second.map_or(Duration::ZERO, |rate| time_for(settles + HEADERS, rate));
        self.plan(self.now + time, Happening::Carried { node });
    }
}
