//! Opens and closes the connections between simulated nodes.

use crdt_core::codec::Wire;

use super::{Cluster, ScheduledEvent};
use crate::proto::PeerId;
use crate::sim::network::{Link, random_duration};
use crate::sim::rng::RngStream;

impl<T: Wire> Cluster<T> {
    /// Schedules a connection for every pair of nodes that may have one and has none.
    pub(super) fn connect_all(&mut self) {
        for index in 0..self.graph.pairs().len() {
            let pair = self.graph.pairs()[index];
            if !self.links.contains_key(&pair) && self.may_connect(pair) {
                let delay = random_duration(self.config.reconnect, &mut self.rng(RngStream::Reconnect, pair));
                let at = self.now + delay;
                self.schedule(at, ScheduledEvent::Connect { pair, side: 0 });
            }
        }
    }

    pub(super) fn may_connect(&self, (a, b): (usize, usize)) -> bool {
        let up = |node: usize| self.nodes[node].engine.is_some();
        up(a) && up(b) && self.groups[a] == self.groups[b]
    }

    pub(super) fn connect(&mut self, pair: (usize, usize), side: usize) {
        if self.links.contains_key(&pair) || !self.may_connect(pair) {
            return;
        }
        let is_full = |node| self.graph.neighbours(node).len() >= self.config.engine.max_peers;
        if self.has_dynamic_links && (is_full(pair.0) || is_full(pair.1)) {
            // The node dials again when it next polls its member list.
            return;
        }
        self.connections += 1;
        self.traffic.connections += 1;
        let epoch = self.connections;
        let sides = [PeerId(2 * epoch), PeerId(2 * epoch + 1)];
        let rng = self.rng(RngStream::Link, pair);
        self.links.insert(pair, Link::new(epoch, sides, side, rng));
        if self.has_dynamic_links {
            self.graph.link(pair);
        }
        self.trace.record(self.now, pair.0, b'l', &(pair.1 as u64).to_le_bytes());
        for (node, other, peer) in [(pair.0, pair.1, sides[0]), (pair.1, pair.0, sides[1])] {
            let now = self.node_time(node);
            if let Some(engine) = &mut self.nodes[node].engine {
                engine.connected(peer, &format!("node-{other}"), now);
            }
            self.pump(node);
        }
    }

    pub(super) fn live_link(&self, pair: (usize, usize), epoch: u64) -> Option<&Link> {
        self.links.get(&pair).filter(|link| link.alive && link.epoch == epoch)
    }

    /// Notifies one side that its connection has ended. Once both sides are notified, they may reconnect.
    pub(super) fn notify_disconnect(&mut self, pair: (usize, usize), epoch: u64, side: usize) {
        let node = if side == 0 { pair.0 } else { pair.1 };
        let now = self.node_time(node);
        let Some(link) = self.links.get_mut(&pair).filter(|link| link.epoch == epoch) else { return };
        let Some(peer) = link.sides[side].take() else { return };
        let both_notified = link.sides == [None, None];
        self.trace.record(self.now, node, b'n', &peer.0.to_le_bytes());
        if both_notified {
            self.links.remove(&pair);
            if self.has_dynamic_links {
                self.graph.unlink(pair);
            }
            self.connect_all();
        }
        // After a crash, a new engine may run here. It does not know the connection.
        if let Some(engine) = &mut self.nodes[node].engine {
            engine.disconnected(peer, now);
            self.pump(node);
        }
    }
}
