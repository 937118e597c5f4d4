//! All connections of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::connection::Link;
use super::outage::Outage;
use super::overload::HandshakeTimes;
use super::peer_table::{DialPhase, DialTarget, PeerTable};
use crate::net::env;
use crate::net::status::report::{Connections, Traffic};
use crate::net::transport::link_error::LinkError;
use crate::net::transport::socket;

/// The connections of a node.
#[derive(Default)]
pub(crate) struct Links {
    /// The current links by the name of the peer.
    pub(crate) live: BTreeMap<String, Arc<Link>>,
    /// The peers that are blocked by a simulated partition.
    pub(in crate::net) partitioned: BTreeSet<String>,
    /// Whether a simulated partition blocks all peers.
    pub(in crate::net) all_partitioned: bool,
    /// The addresses of the peers that a simulated partition has disconnected.
    pub(in crate::net) partitioned_addresses: BTreeMap<String, SocketAddr>,
    /// The peers for which the node is currently deciding which connection to keep.
    pub(in crate::net) resolving: BTreeSet<String>,
    /// The members that have rejected this node as retired.
    pub(in crate::net) retired_by: BTreeSet<String>,
    /// For each peer, the last time at which a link failed because one side has retired the other.
    pub(in crate::net) split_from: BTreeMap<String, Instant>,
    /// The known state of each peer.
    pub(crate) peers: PeerTable,
    /// Counts of connections. The number of open ones is not kept here.
    pub(in crate::net) counts: Connections,
    pub(in crate::net) handshake_times: HandshakeTimes,
    /// The traffic of closed links.
    pub(in crate::net) closed_traffic: Traffic,
    pub(in crate::net) socket: Arc<socket::Shared>,
    /// The number of links that each pending call requires.
    pub(in crate::net) demands: Vec<usize>,
    /// When a peer last announced its shutdown.
    pub(in crate::net) last_shutdown: Option<Instant>,
}

impl Links {
    /// Registers this link for its peer, and returns the previous one.
    pub(in crate::net) fn register(&mut self, link: &Arc<Link>) -> Option<Arc<Link>> {
        self.counts.made += 1;
        let old = self.live.insert(link.name.clone(), link.clone());
        let Self { peers, live, .. } = self;
        peers.record_connect(&link.name, link.connection.remote_address(), |name| live.contains_key(name));
        old
    }

    /// Returns how many links the node should have at least.
    pub(in crate::net) fn demand(&self) -> usize {
        self.demands.iter().copied().max().unwrap_or(0)
    }

    pub(in crate::net) fn record_failure(&mut self, name: &str, address: SocketAddr, error: LinkError) {
        if error.is_retirement() {
            self.split_from.insert(name.to_owned(), env::instant());
        }
        if error == LinkError::Stopped {
            self.last_shutdown = Some(env::instant());
        }
        let Self { peers, live, counts, .. } = self;
        counts.refused += u64::from(error.needs_attention());
        counts.duplicate_names += u64::from(matches!(error, LinkError::DuplicateName { .. }));
        peers.record_failure(name, address, error, |name| live.contains_key(name));
    }

    /// Returns whether this target has a link.
    pub(crate) fn is_connected(&self, target: &DialTarget) -> bool {
        if !target.is_name_stale && target.name.as_ref().is_some_and(|name| self.live.contains_key(name)) {
            return true;
        }
        // An expected peer can be linked from another address. Any other peer at this address does not count.
        target.expected.is_none() && self.live.values().any(|link| Some(link.address()) == target.address)
    }

    /// Returns the targets without a link, except this node itself.
    pub(crate) fn unlinked(&self) -> impl Iterator<Item = &DialTarget> {
        self.peers.targets().filter(|target| target.phase != DialPhase::Local && !self.is_connected(target))
    }

    /// Returns whether a peer runs at any configured address, and one side rejects the other.
    pub(crate) fn is_rejected(&self) -> bool {
        self.peers.numbered().any(|(_, target)| self.is_rejected_at(target))
    }

    /// Returns whether a peer runs at this target, and one side rejects the other.
    pub(in crate::net) fn is_rejected_at(&self, target: &DialTarget) -> bool {
        if target.phase == DialPhase::Local {
            return false;
        }
        if target.outage.as_ref().is_some_and(Outage::has_rejected) {
            return true;
        }
        // A peer can also reject the hello. Each attempt is then a link for a moment.
        let Some(name) = self.peers.last_name_at(target) else { return false };
        let failure = self.peers.known().get(name).and_then(|known_peer| known_peer.failure.as_ref());
        failure.is_some_and(|failure| failure.error.is_rejection())
            && self.live.get(name).is_none_or(|link| link.since.elapsed() < STABLE_LINK_AGE)
    }

    /// Requests a dial of one random idle target without a link, except at these addresses.
    pub(in crate::net) fn dial_random(&mut self, random: u64, skipped: &BTreeSet<SocketAddr>) {
        let unlinked = self
            .peers
            .numbered()
            .filter(|(_, target)| target.phase == DialPhase::Idle && !self.is_connected(target))
            .filter(|(_, target)| target.address.is_none_or(|address| !skipped.contains(&address)));
        let unlinked: Vec<u64> = unlinked.map(|(number, _)| number).collect();
        if !unlinked.is_empty() {
            self.peers.request_dial(unlinked[random as usize % unlinked.len()]);
        }
    }

    /// Returns whether all addresses of a configured host have a link, or belong to this node.
    pub(in crate::net) fn all_connected(&self, configured: u64) -> bool {
        self.peers
            .targets_of(configured)
            .all(|target| target.phase == DialPhase::Local || self.is_connected(target))
    }
}

/// A link that lasts this long counts as stable, and resets the dial backoff.
pub(in crate::net) const STABLE_LINK_AGE: Duration = Duration::from_secs(5);
