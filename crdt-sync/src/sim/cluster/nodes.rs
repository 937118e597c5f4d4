//! Operations on single running nodes.

use std::fmt;
use std::time::Duration;

use crdt_core::codec::Wire;

use super::Cluster;
use crate::proto::GoneForGood;

impl<T: Wire> Cluster<T> {
    /// Sets how far the wall clock of a node is ahead of the slowest possible clock. The clock may jump
    /// forwards or backwards.
    pub fn set_clock(&mut self, node: usize, ahead: Duration) {
        if let Some(state) = self.nodes.get_mut(node) {
            state.clock_offset = ahead;
            let millis = u64::try_from(ahead.as_millis()).unwrap_or(u64::MAX);
            self.trace.record(self.now, node, b't', &millis.to_le_bytes());
        }
    }

    /// Retires a member on a running node, see [`Engine::retire`](crate::proto::Engine::retire). Nodes need
    /// [names](crate::sim::SimConfig::names). Returns whether the node accepted it.
    pub fn retire(&mut self, node: usize, member: usize, gone: GoneForGood) -> bool {
        let now = self.node_time(node);
        let Some(engine) = self.nodes.get_mut(node).and_then(|state| state.engine.as_mut()) else {
            return false;
        };
        let is_retired = engine.retire(&format!("node-{member}"), gone, now).is_ok();
        self.trace.record(self.now, node, b'g', &(member as u64).to_le_bytes());
        self.pump(node);
        is_retired
    }

    /// Announces that a node keeps no data, as a real node without a store does in a graceful shutdown. Let some time pass,
    /// then call [`stop`](Self::stop). The others then do not wait for this member until it restarts.
    pub fn depart(&mut self, node: usize) {
        if let Some(engine) = self.nodes.get_mut(node).and_then(|state| state.engine.as_mut()) {
            engine.machine().depart();
            self.pump(node);
        }
    }

    /// Stops a node like [`crash`](Self::crash), but notifies its linked peers of a graceful shutdown. Call
    /// [`leave`](Self::leave) first if the node must deliver its data.
    pub fn stop(&mut self, node: usize) {
        for other in self.graph.neighbours(node).to_vec() {
            let pair = (node.min(other), node.max(other));
            let Some(link) = self.links.get(&pair).filter(|link| link.alive) else { continue };
            let side = usize::from(other > node);
            let epoch = link.epoch;
            let now = self.node_time(other);
            if let Some((engine, peer)) = self.nodes[other].engine.as_mut().zip(link.sides[side]) {
                engine.machine().peer_stopped(peer, now);
            }
            self.cut(node, other);
            self.notify_disconnect(pair, epoch, side);
        }
        self.crash(node);
    }

    /// Freezes a running node. It defers the updates of other nodes until it is thawed or starts again.
    pub fn freeze(&mut self, node: usize) {
        let now = self.node_time(node);
        let Some(engine) = self.nodes.get_mut(node).and_then(|state| state.engine.as_mut()) else { return };
        engine.freeze(now);
        self.trace.record(self.now, node, b'z', &[]);
        self.pump(node);
    }

    /// Thaws a node. It applies all deferred updates.
    pub fn thaw(&mut self, node: usize) {
        let now = self.node_time(node);
        while self
            .nodes
            .get_mut(node)
            .and_then(|state| state.engine.as_mut())
            .is_some_and(|engine| engine.thaw(now))
        {
            self.pump(node);
        }
        if node < self.nodes.len() {
            self.trace.record(self.now, node, b'u', &[]);
            self.pump(node);
        }
    }
}

impl<T: Wire> fmt::Debug for Cluster<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut cluster = f.debug_struct("Cluster");
        cluster.field("nodes", &self.nodes.len()).field("seed", &self.seed).field("now", &self.now);
        cluster.finish_non_exhaustive()
    }
}
