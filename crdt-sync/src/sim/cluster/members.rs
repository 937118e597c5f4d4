//! Nodes that choose their links themselves, from their member lists.

use std::time::Duration;

use crdt_core::codec::Wire;
use rand::RngExt;

use super::{Cluster, Happening};
use crate::proto::PeerId;
use crate::sim::chance::Chance;
use crate::sim::links::Links;
use crate::sim::network::between;

/// The interval at which a node reads its member list.
const LOOK: Duration = Duration::from_secs(1);
/// The same, and the time after which spare links end, if the node has many links.
const CROWDED: Duration = Duration::from_millis(250);

impl<T: Wire> Cluster<T> {
    /// Schedules the first look of a node that has just started.
    pub(super) fn look_soon(&mut self, node: usize) {
        if matches!(self.config.links, Links::Members { .. }) {
            let at = self.now
                + between((Duration::ZERO, LOOK / 10), &mut self.draws(Chance::Reconnect, (node, node)));
            self.plan(at, Happening::Look { node, start: self.nodes[node].starts });
        }
    }

    /// Makes the links that a node wants, and ends those that no side needs.
    pub(super) fn look(&mut self, node: usize, start: usize) {
        let Links::Members { seeds } = self.config.links else { return };
        let it = &mut self.nodes[node];
        let Some(engine) = it.engine.as_mut().filter(|_| it.starts == start) else { return };
        let machine = engine.machine();
        let (wanted, spare) = (machine.wanted_members(0), machine.spare_links(0));
        let mut wanted: Vec<usize> = wanted.iter().filter_map(|member| number(&member.name)).collect();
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
        self.end_spare(node, &spare, is_crowded);
        let pause = if self.graph.neighbours(node).is_empty() {
            // Nodes that a full seed has turned away do not all return at once.
            between((CROWDED, LOOK), &mut self.draws(Chance::Reconnect, (node, node)))
        } else if is_crowded {
            CROWDED
        } else {
            LOOK
        };
        self.plan(self.now + pause, Happening::Look { node, start });
    }

    /// Ends links that have been spare for a while, if this node dialled them or has many links.
    fn end_spare(&mut self, node: usize, spare: &[PeerId], is_crowded: bool) {
        let linger = if is_crowded { CROWDED } else { self.config.engine.missed_after };
        let mut ended = Vec::new();
        for other in self.graph.neighbours(node) {
            let (pair, side) = ((node.min(*other), node.max(*other)), usize::from(node > *other));
            let Some(link) = self.links.get_mut(&pair) else { continue };
            let since = &mut link.spare_since[side];
            if !link.sides[side].is_some_and(|peer| spare.contains(&peer)) {
                *since = None;
            } else if self.now >= *since.get_or_insert(self.now) + linger
                && (link.dialler == side || is_crowded)
            {
                ended.push(pair);
            }
        }
        let latency = self.config.latency.1;
        ended.into_iter().for_each(|pair| self.end(pair, latency));
    }
}

fn number(name: &str) -> Option<usize> {
    name.strip_prefix("node-")?.parse().ok()
}
