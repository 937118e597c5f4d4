//! The updates that other replicas have acknowledged, including members whose connections have ended.

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::clock::CausalContext;

use crate::proto::machine::Machine;
use crate::proto::peer::Peer;
use crate::proto::peer_id::PeerId;
use crate::proto::status::AbsentPeer;
use crate::proto::token::Token;

impl Machine {
    /// Returns whether a member's store has these updates. Returns `None` if the peer's version vector has not arrived,
    /// or if the peer does not count as a replica.
    pub(crate) fn has_stored(&self, id: PeerId, updates: &CausalContext) -> Option<bool> {
        let peer = self.peers.get(&id)?;
        let is_replica = peer.is_live_with_vector() && peer.is_member() && peer.capabilities.accepts_updates;
        is_replica.then(|| peer.updates.replicated().is_superset(updates))
    }

    /// Returns whether the stores of this node and of all connected members have all updates.
    pub(crate) fn is_stored_everywhere(&self) -> bool {
        self.is_stored()
            && self.peers.iter().all(|(id, _)| self.has_stored(*id, self.vector()) != Some(false))
    }

    pub(crate) fn replicas_covering(&self, token: &Token) -> usize {
        let live = self.peers.values().filter(|peer| peer.is_live() && peer.is_member());
        let covering = live.filter(|peer| peer.updates.replicated().is_superset(token.updates()));
        let mut names = BTreeSet::new();
        covering.filter(|peer| names.insert(peer.name.as_str())).count()
    }

    /// Returns whether a connected member has applied these updates. Its store may still lack them.
    pub(crate) fn is_received(&self, token: &Token) -> bool {
        let mut members = self.peers.values().filter(|peer| peer.is_live() && peer.is_member());
        members.any(|peer| peer.updates.applied().is_superset(token.updates()))
    }

    /// Returns the maximum number of other nodes whose acks can count at the same time.
    pub(crate) fn max_acking_peers(&self) -> usize {
        if self.config.few_links { self.config.dial_limit() } else { self.config.max_peers }
    }

    pub(in crate::proto::machine) fn absent_peers(&self, now: Duration) -> Vec<AbsentPeer> {
        let connected: BTreeSet<&str> = self
            .peers
            .values()
            .filter(|peer| peer.is_hello_accepted())
            .map(|peer| peer.name.as_str())
            .collect();
        // With few links, links to running members end all the time. These members get everything from others.
        let is_unreachable = |name: &str| !self.config.few_links || !self.members.is_reachable(name);
        self.replication.absent.lags(
            |name| !connected.contains(name) && is_unreachable(name),
            self.state.local_updates(),
            now,
        )
    }

    /// Keeps the lag of a member whose connection has ended.
    pub(in crate::proto::machine) fn record_lag(&mut self, peer: Peer) {
        self.replication.absent.insert(peer, self.state.local_updates(), self.now, self.config.max_peers);
    }
}
