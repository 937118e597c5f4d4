//! Runs the [join](crate::proto::readiness::join) of each node, as the driver does.

use std::time::Duration;

use crdt_core::codec::Wire;

use super::Cluster;
use crate::proto::Engine;
use crate::proto::readiness::join::{Dials, Join, Untried};
use crate::proto::readiness::origin::StoreOrigin;

/// The time after which the first dial to an unreachable peer has failed.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The join of one incarnation.
#[derive(Default)]
pub(super) struct Joiner {
    join: Join,
    started: Duration,
}

impl<T: Wire> Cluster<T> {
    /// Returns whether a node is running and no longer waits for the data of its cluster. Without
    /// [`SimConfig::joins`](crate::sim::SimConfig::joins), every running node is ready.
    pub fn probe_readiness(&mut self, node: usize) -> bool {
        if self.engine(node).is_none() {
            return false;
        }
        self.pump(node);
        !self.nodes[node].joiner.join.is_waiting()
    }

    pub(super) fn begin_join(&mut self, node: usize) {
        if !self.config.joins {
            return;
        }
        let state = &mut self.nodes[node];
        let Some(engine) = &mut state.engine else { return };
        let machine = engine.machine();
        let origin = StoreOrigin {
            is_empty: machine.vector().is_empty(),
            awaits_updates: machine.awaits_stored_updates(),
            has_peers: self.config.nodes > 1,
            ..StoreOrigin::default()
        };
        let join = Join::new(machine, origin);
        engine.machine().set_complete(join.has_ended());
        state.joiner = Joiner { join, started: self.now };
        self.pump(node);
    }

    pub(super) fn advance_join(&mut self, node: usize, engine: &mut Engine<T>) {
        if !self.config.joins {
            return;
        }
        let peers = self.graph.neighbours(node);
        let links = peers.iter().filter(|peer| self.is_linked(node, **peer)).count();
        let joiner = &mut self.nodes[node].joiner;
        let age = self.now - joiner.started;
        let is_starting = age < DIAL_TIMEOUT;
        let is_dialling = is_starting && links < peers.len().max(1);
        let untried = if is_dialling { Untried::Dialling } else { Untried::None };
        let machine = engine.machine();
        machine.check_sure();
        joiner.join.advance(machine, &Dials { untried, links, is_starting, ..Dials::default() }, age);
        joiner.join.publish(machine);
    }
}
