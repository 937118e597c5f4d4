//! Collects the status of a running node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::net::document::loaded::Loaded;
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::link::peer_table::{DialPhase, DialTarget, Failure, PeerHistory};
use crate::net::link::table::Links;
use crate::net::seam::HostLayer;
use crate::net::status::conflicts::ConflictCounts;
use crate::net::status::report::{Connections, DocumentCounts, KnownPeer, LinkState, NodeStatus};
use crate::proto::machine::Machine;
use crate::proto::{Member, PeerId, Status};

/// Returns the status of the node, with the given status of a document.
pub(in crate::net) fn collect_status(
    hub: &Hub,
    document: &Loaded,
    engine: Status,
    conflicts: ConflictCounts,
) -> NodeStatus {
    let revoked = hub.trust.revoked();
    let members = hub.read(Machine::members);
    let links = hub.links();
    let peers = links.peers(&revoked, &engine);
    let mut traffic = links.closed_traffic;
    for link in links.live.values() {
        traffic += link.traffic();
    }
    traffic.bytes_sent = links.socket.bytes_sent.load(Ordering::Relaxed);
    let mut status = NodeStatus {
        name: hub.name.clone(),
        state: None,
        health: hub.store_health.health(),
        address: hub.address(),
        links: links.live.values().map(|link| link.status()).collect(),
        peers,
        members,
        revoked: revoked.into_iter().collect(),
        connections: Connections { open: links.live.len(), ..links.counts },
        traffic,
        certificate_ends: hub.validity().map(|validity| validity.until),
        conflicts,
        inbound: hub.inbound.status(),
        documents: DocumentCounts::default(),
        engine,
    };
    drop(links);
    hub.describe(&mut status, document);
    status
}

impl Links {
    /// Returns one entry for each target, and for each other peer.
    fn peers(&self, revoked: &BTreeSet<String>, engine: &Status) -> Vec<KnownPeer> {
        let named: BTreeSet<&str> = self.peers.targets().filter_map(|target| self.name_at(target)).collect();
        let targets = self.peers.targets().map(|target| {
            let history = self.name_at(target).and_then(|name| Some((name, self.peers.known().get(name)?)));
            self.peer_status(Some(target), history, engine)
        });
        let others = self.peers.known().iter().filter(|(name, _)| !named.contains(name.as_str()));
        let others = others.map(|(name, history)| self.peer_status(None, Some((name, history)), engine));
        let mut peers: Vec<KnownPeer> = targets.chain(others).collect();
        for peer in &mut peers {
            if peer.name.as_ref().is_some_and(|name| revoked.contains(name)) {
                peer.state = LinkState::Revoked;
            }
        }
        peers
    }

    /// Returns the name of the peer at a target. If that peer has dialled first, only its link has the name.
    fn name_at<'a>(&'a self, target: &'a DialTarget) -> Option<&'a str> {
        if let Some(name) = &target.name {
            return Some(name);
        }
        let link = self.live.values().find(|link| Some(link.address()) == target.address)?;
        Some(&link.name)
    }

    /// Adds a member that is known only from the store. If an unnamed target has its address, that entry is reused.
    pub(crate) fn add_stored_member(
        &self,
        peers: &mut Vec<KnownPeer>,
        member: &Member,
        engine: &Status,
        is_revoked: bool,
    ) {
        let name = Some(member.name.as_str());
        if peers.iter().any(|peer| peer.name.as_deref() == name) {
            return;
        }
        let nameless_at_address = peers.iter().position(|peer| {
            peer.name.is_none()
                && peer.configured.as_ref().is_some_and(|host| member.addresses.contains(host))
        });
        let index = nameless_at_address.unwrap_or_else(|| {
            peers.push(KnownPeer {
                state: self.state(name, None, DialPhase::Idle),
                ..self.peer_status(None, None, engine)
            });
            peers.len() - 1
        });
        let peer = &mut peers[index];
        peer.name = Some(member.name.clone());
        (peer.lag_updates, peer.lag) = lag(engine, name, None).unwrap_or_default();
        if is_revoked {
            peer.state = LinkState::Revoked;
        }
    }

    /// Builds a peer's status from its dial target and its connection history.
    fn peer_status(
        &self,
        target: Option<&DialTarget>,
        seen: Option<(&str, &PeerHistory)>,
        engine: &Status,
    ) -> KnownPeer {
        let name = target.and_then(|target| target.name.as_deref()).or(seen.map(|(name, _)| name));
        let link = name.and_then(|name| self.live.get(name));
        let known_peer = seen.map(|(_, known_peer)| known_peer);
        let failures = [
            target.and_then(|target| target.failure.as_ref()),
            known_peer.and_then(|known_peer| known_peer.failure.as_ref()),
        ];
        let failure: Option<&Failure> = failures.into_iter().flatten().max_by_key(|failure| failure.at);
        let last_received = link
            .map(|link| link.last_received())
            .or(known_peer.and_then(|known_peer| known_peer.last_received));
        let (lag_updates, lag) = lag(engine, name, link.map(|link| link.peer)).unwrap_or_default();
        KnownPeer {
            name: name.map(str::to_owned),
            configured: target.map(|target| target.host.clone()),
            address: known_peer.map(|known_peer| known_peer.address),
            state: self.state(name, link, target.map(|target| target.phase).unwrap_or_default()),
            reconnects: known_peer.map_or(0, |known_peer| known_peer.link_count.saturating_sub(1)),
            last_error: failure.map(|failure| failure.error.clone()),
            since_error: failure.map(|failure| failure.at.elapsed()),
            since_heard: last_received.map(|heard| heard.elapsed()),
            lag_updates,
            lag_documents: None,
            lag,
        }
    }

    fn state(&self, name: Option<&str>, link: Option<&Arc<Link>>, dialling: DialPhase) -> LinkState {
        if link.is_some() {
            return LinkState::Up;
        }
        if self.all_partitioned || name.is_some_and(|name| self.partitioned.contains(name)) {
            return LinkState::Cut;
        }
        match dialling {
            DialPhase::Idle => LinkState::Down,
            DialPhase::Dialling => LinkState::Dialling,
            DialPhase::Backoff => LinkState::Pausing,
            DialPhase::Local => LinkState::Own,
        }
    }
}

/// Returns the number of updates that a peer lacks and their age, if it is linked or was before.
fn lag(
    engine: &Status,
    name: Option<&str>,
    linked: Option<PeerId>,
) -> Option<(Option<u64>, Option<Duration>)> {
    match linked {
        Some(id) => engine.peers.iter().find(|peer| peer.peer == id).map(|peer| (peer.lag_updates, peer.lag)),
        None => {
            let name = name?;
            let index = engine.absent.binary_search_by(|peer| peer.name.as_str().cmp(name)).ok()?;
            Some((Some(engine.absent[index].lag_updates), engine.absent[index].lag))
        }
    }
}

/// Returns the status of a node or host, with the sums over all its documents. It loads none of them.
pub(crate) fn status(hub: &Hub) -> NodeStatus {
    let mut engine = hub.read(|engine| engine.status_at(hub.now().mono));
    // A host without a root document keeps the root engine frozen. Do not report that as a freeze.
    engine.frozen &= hub.has_root;
    let conflicts = hub.sum_documents(&mut engine, hub.root.conflicts.counts());
    collect_status(hub, &hub.root, engine, conflicts)
}
