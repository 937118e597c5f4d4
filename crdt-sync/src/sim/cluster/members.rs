//! Nodes that choose their links themselves, from their member lists.

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::codec::Wire;
use rand::RngExt;

use super::{Cluster, Happening};
use crate::proto::PeerId;
use crate::proto::backoff::Backoff;
use crate::proto::membership::dial_plan::{Calls, Plan, spare_link_ends};
use crate::sim::chance::Chance;
use crate::sim::links::Links;
use crate::sim::network::between;

/// The interval at which a node reads its member list.
const LOOK: Duration = Duration::from_secs(1);
/// The shorter interval for a node with many links, or with a dial that is due soon.
const SOON: Duration = Duration::from_millis(250);
/// The minimum backoff between dials to one member.
const BACKOFF_MIN: Duration = Duration::from_millis(100);

impl<T: Wire> Cluster<T> {
    /// Schedules the first member list poll of a node that has just started.
    pub(super) fn look_soon(&mut self, node: usize) {
        if matches!(self.config.links, Links::Members { .. }) {
            let at = self.now
                + between((Duration::ZERO, LOOK / 10), &mut self.draws(Chance::Reconnect, (node, node)));
            self.plan(at, Happening::Look { node, start: self.nodes[node].starts });
        }
    }

    /// Dials the members that a node wants, and closes the links that neither side needs.
    pub(super) fn look(&mut self, node: usize, start: usize) {
        let Links::Members { seeds } = self.config.links else { return };
        if self.nodes[node].starts != start {
            return;
        }
        let Some((plan, spare)) = self.plan_calls(node) else { return };
        let mut wanted: Vec<usize> = plan.now.iter().filter_map(|member| number(&member.name)).collect();
        if self.graph.neighbours(node).is_empty() && seeds > 0 {
            wanted.push(self.draws(Chance::Seed, (node, node)).random_range(0..seeds));
        }
        for other in wanted.into_iter().filter(|other| *other != node) {
            let pair = (node.min(other), node.max(other));
            if !self.links.contains_key(&pair) && self.may_connect(pair) {
                // A handshake takes one and a half round trips.
                let delay = between(self.config.latency, &mut self.draws(Chance::Reconnect, pair)) * 3;
                self.plan(self.now + delay, Happening::Connect { pair, side: usize::from(node > other) });
            }
        }
        let is_crowded = self.graph.neighbours(node).len() > self.config.engine.max_peers / 2;
        self.end_spare(node, &spare);
        let pause = if self.graph.neighbours(node).is_empty() {
            // Add jitter, so that nodes rejected by a full seed node do not all retry at once.
            between((SOON, LOOK), &mut self.draws(Chance::Reconnect, (node, node)))
        } else if is_crowded || plan.then.is_some_and(|then| then < self.now + LOOK) {
            SOON
        } else {
            LOOK
        };
        self.plan(self.now + pause, Happening::Look { node, start });
    }

    /// Returns the dial plan and the spare links of a running node.
    fn plan_calls(&mut self, node: usize) -> Option<(Plan, Vec<PeerId>)> {
        let links: BTreeSet<String> =
            self.graph.neighbours(node).iter().map(|other| format!("node-{other}")).collect();
        let mut rng = self.draws(Chance::Reconnect, (node, node));
        let jitter = &mut |pause: Duration| between((pause / 2, pause), &mut rng);
        let machine = self.nodes[node].engine.as_mut()?.machine();
        let mut wanted = machine.wanted_members(0);
        let spare = machine.spare_links(0);
        for member in &mut wanted {
            // The name of a simulated node is its address.
            member.addresses = vec![member.name.clone()];
        }
        let calls: &mut Calls =
            machine.calls(Backoff::new(BACKOFF_MIN, self.config.dial_backoff_max.max(BACKOFF_MIN)));
        for (name, was_linked) in calls.under_way() {
            if !links.contains(&name) {
                calls.ended(&name, was_linked, self.now, jitter);
            }
        }
        Some((calls.plan(wanted, &links, &BTreeSet::new(), self.now, jitter), spare))
    }

    /// Closes the spare links whose grace period has expired.
    fn end_spare(&mut self, node: usize, spare: &[PeerId]) {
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
            let end = spare_link_ends(since, link.dialler == side, links, &self.config.engine);
            if end.is_some_and(|end| end <= self.now) {
                ended.push(pair);
            }
        }
        let latency = self.config.latency.1;
        for pair in ended {
            self.end(pair, latency);
        }
    }
}

fn number(name: &str) -> Option<usize> {
    name.strip_prefix("node-")?.parse().ok()
}
