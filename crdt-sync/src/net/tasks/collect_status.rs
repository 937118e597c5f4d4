//! Collects the status of a running node.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::link::peer_table::{DialTarget, Failure, Met, Phase};
use crate::net::link::table::Links;
use crate::net::status::conflicts::ConflictCounts;
use crate::net::status::report::{Connections, KnownPeer, LinkState, NodeStatus};
use crate::proto::{Machine, PeerId, Status};

/// Returns the status of the node, with the given status of a document.
pub(in crate::net) fn collect_status(hub: &Hub, engine: Status, conflicts: ConflictCounts) -> NodeStatus {
    let (revoked, members) = (hub.trust.revoked(), hub.read(Machine::members));
    let links = hub.links();
    let peers = links.peers(&revoked, &engine);
    let mut traffic = links.past;
    links.live.values().for_each(|link| traffic += link.traffic());
    NodeStatus {
        name: hub.name.clone(),
        health: hub.store.health(),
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
        engine,
    }
}

impl Links {
    /// Returns one entry for each target, and for each other peer.
    fn peers(&self, revoked: &BTreeSet<String>, engine: &Status) -> Vec<KnownPeer> {
        let named = |name: &str| self.peers.targets().any(|target| target.name.as_deref() == Some(name));
        let targets = self.peers.targets().map(|target| {
            let met =
                target.name.as_ref().and_then(|name| Some((name.as_str(), self.peers.met().get(name)?)));
            self.known(Some(target), met, engine)
        });
        let others = self.peers.met().iter().filter(|(name, _)| !named(name));
        let others = others.map(|(name, met)| self.known(None, Some((name, met)), engine));
        let mut peers: Vec<KnownPeer> = targets.chain(others).collect();
        let is_revoked =
            |peer: &&mut KnownPeer| peer.name.as_ref().is_some_and(|name| revoked.contains(name));
        peers.iter_mut().filter(is_revoked).for_each(|peer| peer.state = LinkState::Revoked);
        peers
    }

    fn known(&self, target: Option<&DialTarget>, met: Option<(&str, &Met)>, engine: &Status) -> KnownPeer {
        let name = target.and_then(|target| target.name.as_deref()).or(met.map(|(name, _)| name));
        let link = name.and_then(|name| self.live.get(name));
        let met = met.map(|(_, met)| met);
        let failures =
            [target.and_then(|target| target.failure.as_ref()), met.and_then(|met| met.failure.as_ref())];
        let failure: Option<&Failure> = failures.into_iter().flatten().max_by_key(|failure| failure.at);
        let heard = link.map(|link| link.heard()).or(met.and_then(|met| met.heard));
        KnownPeer {
            name: name.map(str::to_owned),
            configured: target.map(|target| target.host.clone()),
            address: met.map(|met| met.address),
            state: self.state(name, link, target.map(|target| target.phase).unwrap_or_default()),
            reconnects: met.map_or(0, |met| met.made.saturating_sub(1)),
            last_error: failure.map(|failure| failure.error.clone()),
            since_error: failure.map(|failure| failure.at.elapsed()),
            since_heard: heard.map(|heard| heard.elapsed()),
            lag_updates: lag(engine, name, link.map(|link| link.peer)),
        }
    }

    fn state(&self, name: Option<&str>, link: Option<&Arc<Link>>, dialling: Phase) -> LinkState {
        if link.is_some() {
            return LinkState::Up;
        }
        if self.all_cut || name.is_some_and(|name| self.cut.contains(name)) {
            return LinkState::Cut;
        }
        match dialling {
            Phase::Idle => LinkState::Down,
            Phase::Dialling => LinkState::Dialling,
            Phase::Pausing => LinkState::Pausing,
            Phase::Own => LinkState::Own,
        }
    }
}

/// Returns the number of updates that a peer lacks, if it is linked or was before.
fn lag(engine: &Status, name: Option<&str>, linked: Option<PeerId>) -> Option<u64> {
    match linked {
        Some(peer) => engine.peers.iter().find(|line| line.peer == peer)?.lag_updates,
        None => {
            engine.absent.iter().find(|line| Some(line.name.as_str()) == name).map(|line| line.lag_updates)
        }
    }
}

/// Returns the status of the node or host. Its field `engine` is about the document without a name.
pub(in crate::net) fn status(hub: &Hub) -> NodeStatus {
    let mut engine = hub.read(|engine| engine.status_at(hub.now().mono));
    // A host without this document keeps its engine frozen. Operators must not see this as a freeze.
    engine.frozen &= hub.has_root;
    collect_status(hub, engine, hub.root.conflicts.counts())
}
