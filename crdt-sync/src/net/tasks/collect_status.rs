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
use crate::net::status::conflicts::ConflictCounts;
use crate::net::status::report::{Connections, DocumentCounts, KnownPeer, LinkState, NodeStatus};
use crate::net::status::totals::{Totals, add_loaded};
use crate::proto::machine::Machine;
use crate::proto::{AbsentPeer, Member, PeerId, Status};

/// How long a status waits for the lock of one named document.
const LOCK_WAIT: Duration = Duration::from_millis(10);

/// Returns the status of the node, with the given status of a document.
pub(in crate::net) fn collect_status(hub: &Hub, engine: Status, conflicts: ConflictCounts) -> NodeStatus {
    let revoked = hub.trust.revoked();
    let members = hub.read(Machine::members);
    let lags = hub.lags();
    let documents = count_documents(hub);
    let state = hub.keeps_all.then(|| hub.placement.completeness.read().bootstrap.state());
    let links = hub.links();
    let mut peers = links.peers(&revoked, &engine);
    for member in members.iter().filter(|member| lags.contains_key(&member.name)) {
        links.add_stored_member(&mut peers, member, &engine, revoked.contains(&member.name));
    }
    for peer in &mut peers {
        peer.lag_documents = peer.name.as_ref().and_then(|name| lags.get(name)).map(|lag| lag.documents);
    }
    let mut traffic = links.closed_traffic;
    for link in links.live.values() {
        traffic += link.traffic();
    }
    traffic.bytes_sent = links.socket.bytes_sent.load(Ordering::Relaxed);
    NodeStatus {
        name: hub.name.clone(),
        state,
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
        documents,
        engine,
    }
}

/// Reports each rejection of a named document as its peer's last error, unless the link has a more recent one.
pub(in crate::net) fn with_rejections(mut status: NodeStatus, document: &Loaded) -> NodeStatus {
    let rejections = document.rejections.lock();
    for peer in &mut status.peers {
        if let Some((error, at)) = peer.name.as_ref().and_then(|name| rejections.get(name))
            && peer.since_error.is_none_or(|since| at.elapsed() <= since)
        {
            peer.last_error = Some(error.clone());
            peer.since_error = Some(at.elapsed());
        }
    }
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
    fn add_stored_member(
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
    if hub.keeps_all {
        // The state would otherwise be up to a second old.
        hub.review();
    }
    let mut engine = hub.read(|engine| engine.status_at(hub.now().mono));
    // A host without a root document keeps the root engine frozen. Do not report that as a freeze.
    engine.frozen &= hub.has_root;
    let conflicts = add_named(hub, &mut engine).0.conflicts;
    for (name, lag) in hub.lags() {
        if let Some(peer) = engine.peers.iter_mut().find(|peer| peer.name == name) {
            peer.lag_updates = peer.lag_updates.map(|updates| updates + lag.updates);
            peer.lag = peer.lag.max(lag.age);
        } else if let Some(peer) = engine.absent.iter_mut().find(|peer| peer.name == name) {
            peer.lag_updates += lag.updates;
            peer.lag = peer.lag.max(lag.age);
        } else if !hub.is_linked(Some(&name), None) {
            engine.absent.push(AbsentPeer { name, lag_updates: lag.updates, lag_bytes: None, lag: lag.age });
        }
    }
    engine.absent.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    collect_status(hub, engine, conflicts)
}

/// Adds the named documents to the root document's status. Returns the totals over all documents, and the longest time
/// for which a document has been locked.
pub(super) fn add_named(hub: &Hub, sum: &mut Status) -> (Totals, Duration) {
    let (loaded, others) = hub.documents.snapshot();
    others.add_to(sum);
    let mut totals = others.totals;
    totals.add(&Totals::of(sum, hub.root.conflicts.counts()));
    let mut unstored = unstored_updates(sum);
    let mut blocked = Duration::ZERO;
    let now = hub.started.elapsed();
    for document in loaded {
        let (document_totals, status) = document.sample_status(LOCK_WAIT, now);
        totals.add(&document_totals);
        blocked = blocked.max(document.blocked_for());
        if let Some(status) = status {
            unstored += unstored_updates(&status);
            add_loaded(sum, status);
        }
    }
    if !hub.has_root && !hub.store_handle.is_volatile {
        sum.durable = Some(0);
    }
    totals.fill(sum, unstored);
    (totals, blocked)
}

fn unstored_updates(status: &Status) -> u64 {
    status.durable.map_or(0, |durable| status.updates.saturating_sub(durable))
}

fn count_documents(hub: &Hub) -> DocumentCounts {
    let total = hub.documents.len();
    let evicted = hub.documents.evicted_len();
    let mut missing = 0;
    let mut expected = 0;
    hub.each_link(|link| {
        let backlog = link.substreams.backlog.lock();
        if backlog.missing() > missing {
            missing = backlog.missing();
            expected = backlog.expected();
        }
    });
    DocumentCounts { total, loaded: total.saturating_sub(evicted), missing, expected }
}
