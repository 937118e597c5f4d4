//! Nodes that choose their links themselves, from their member lists.

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::codec::Wire;
use rand::RngExt;

use super::{Cluster, ScheduledEvent};
use crate::proto::PeerId;
use crate::proto::backoff::Backoff;
use crate::proto::membership::dial_plan::{DialSchedule, Plan, spare_link_deadline};
use crate::sim::links::Links;
use crate::sim::network::random_duration;
use crate::sim::rng::RngStream;

/// The interval at which a node reads its member list.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The shorter interval for a node with many links, or with a dial that is due soon.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The minimum backoff between dials to one member.
const BACKOFF_MIN: Duration = Duration::from_millis(100);

impl<T: Wire> Cluster<T> {
    /// Schedules the first member list poll of a node that has just started.
    pub(super) fn schedule_first_poll(&mut self, node: usize) {
        if matches!(self.config.links, Links::Members { .. }) {
            let at = self.now
                + random_duration(
                    (Duration::ZERO, POLL_INTERVAL / 10),
                    &mut self.rng(RngStream::Reconnect, (node, node)),
                );
            self.schedule(
                at,
                ScheduledEvent::PollMembers { node, incarnation: self.nodes[node].incarnation },
            );
        }
    }

    /// Dials the members that a node wants, and closes the links that neither side needs.
    pub(super) fn poll_members(&mut self, node: usize, incarnation: usize) {
        let Links::Members { seeds } = self.config.links else { return };
        if self.nodes[node].incarnation != incarnation {
            return;
        }
        let Some((plan, spare)) = self.plan_dials(node) else { return };
        let mut wanted: Vec<usize> =
            plan.dial_now.iter().filter_map(|member| node_index(&member.name)).collect();
        if self.graph.neighbours(node).is_empty() && seeds > 0 {
            wanted.push(self.rng(RngStream::Seed, (node, node)).random_range(0..seeds));
        }
        for other in wanted.into_iter().filter(|other| *other != node) {
            let pair = (node.min(other), node.max(other));
            if !self.links.contains_key(&pair) && self.may_connect(pair) {
                // A handshake takes one and a half round trips.
                let delay =
                    random_duration(self.config.latency, &mut self.rng(RngStream::Reconnect, pair)) * 3;
                self.schedule(
                    self.now + delay,
                    ScheduledEvent::Connect { pair, side: usize::from(node > other) },
                );
            }
        }
        let is_crowded = self.graph.neighbours(node).len() > self.config.engine.max_peers / 2;
        self.close_spare_links(node, &spare);
        let interval = if self.graph.neighbours(node).is_empty() {
            // Add jitter, so that nodes rejected by a full seed node do not all retry at once.
            random_duration(
                (FAST_POLL_INTERVAL, POLL_INTERVAL),
                &mut self.rng(RngStream::Reconnect, (node, node)),
            )
        } else if is_crowded || plan.next_at.is_some_and(|then| then < self.now + POLL_INTERVAL) {
            FAST_POLL_INTERVAL
        } else {
            POLL_INTERVAL
        };
        self.schedule(self.now + interval, ScheduledEvent::PollMembers { node, incarnation });
    }

    /// Returns the dial plan and the spare links of a running node.
    fn plan_dials(&mut self, node: usize) -> Option<(Plan, Vec<PeerId>)> {
        let links: BTreeSet<String> =
            self.graph.neighbours(node).iter().map(|other| format!("node-{other}")).collect();
        let mut rng = self.rng(RngStream::Reconnect, (node, node));
        let jitter = &mut |backoff: Duration| random_duration((backoff / 2, backoff), &mut rng);
        let machine = self.nodes[node].engine.as_mut()?.machine();
        let mut wanted = machine.wanted_members(0);
        let spare = machine.spare_links(0);
        for member in &mut wanted {
            // The name of a simulated node is its address.
            member.addresses = vec![member.name.clone()];
        }
        let dials: &mut DialSchedule =
            machine.dial_plan(Backoff::new(BACKOFF_MIN, self.config.dial_backoff_max.max(BACKOFF_MIN)));
        for (name, was_linked) in dials.active_dials() {
            if !links.contains(&name) {
                dials.ended(&name, was_linked, self.now, jitter);
            }
        }
        Some((dials.plan(wanted, &links, &BTreeSet::new(), self.now, jitter), spare))
    }

    /// Closes the spare links whose grace period has expired.
    fn close_spare_links(&mut self, node: usize, spare: &[PeerId]) {
        let links = self.graph.neighbours(node).len();
        let mut ended = Vec::new();
        for other in self.graph.neighbours(node) {
            let pair = (node.min(*other), node.max(*other));
            let side = usize::from(node > *other);
            let Some(link) = self.links.get_mut(&pair) else { continue };
            let since = &mut link.spare_since[side];
            if !link.sides[side].is_some_and(|peer| spare.contains(&peer)) {
                *since = None;
                continue;
            }
            let since = *since.get_or_insert(self.now);
            let end = spare_link_deadline(since, link.dialler == side, links, &self.config.engine);
            if end.is_some_and(|end| end <= self.now) {
                ended.push(pair);
            }
        }
        let latency = self.config.latency.1;
        for pair in ended {
            self.close_link(pair, latency);
        }
    }
}

fn node_index(name: &str) -> Option<usize> {
    name.strip_prefix("node-")?.parse().ok()
}
