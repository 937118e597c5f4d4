//! Peers that were connected and are not connected now.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::clock::CausalContext;

use super::Peer;
use crate::proto::log::Position;

/// The last report of each disconnected peer, by name.
#[derive(Debug, Default)]
pub(in crate::proto) struct Absent {
    peers: BTreeMap<String, Report>,
}

/// The updates that a peer had when its connection ended.
#[derive(Debug)]
pub(in crate::proto) struct Report {
    /// The updates that the peer had reported.
    pub(in crate::proto) applied: CausalContext,
    /// The peer had all updates of the log before this position.
    pub(in crate::proto) reported: Position,
    left: Duration,
}

impl Absent {
    /// Stores the report of a disconnected peer. If there are already `most`, removes the oldest one.
    pub(in crate::proto) fn left(&mut self, peer: Peer, now: Duration, most: usize) {
        if !self.peers.contains_key(&peer.name) && self.peers.len() >= most {
            let first = self.peers.iter().min_by_key(|(_, report)| report.left).map(|(name, _)| name.clone());
            first.and_then(|name| self.peers.remove(&name));
        }
        let report = Report { applied: peer.holdings.applied().clone(), reported: peer.reported, left: now };
        self.peers.insert(peer.name, report);
    }

    /// Lets the reports share memory with the vector of this node.
    pub(in crate::proto) fn share(&mut self, own: &CausalContext) {
        self.peers.values_mut().for_each(|report| report.applied.share(own));
    }

    /// Returns all reports. A peer that has connected again is still among them.
    pub(in crate::proto) fn iter(&self) -> impl Iterator<Item = (&str, &Report)> {
        self.peers.iter().map(|(name, report)| (name.as_str(), report))
    }
}
