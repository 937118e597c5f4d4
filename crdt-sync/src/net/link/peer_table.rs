//! The peer table: addresses to dial, and peers that were linked before.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use super::outage::Outage;
use crate::net::env;
use crate::net::transport::link_error::{Disconnect, LinkError};
use crate::net::transport::socket::canonical;
use crate::proto::PeerError;

/// The maximum number of known peers. A new one replaces the unlinked peer whose entry is the oldest.
const MAX_KNOWN_PEERS: usize = 1024;

/// The maximum number of addresses to dial per host name.
const MAX_ADDRESSES: usize = 64;

/// How long the node rejects new links from a peer that flooded it.
const BAN_DURATION: Duration = Duration::from_secs(10);

/// The addresses to dial, and the known peers.
#[derive(Default)]
pub(crate) struct PeerTable {
    /// The addresses to dial, by numbers that are never reused.
    targets: BTreeMap<u64, DialTarget>,
    next_target: u64,
    /// Peers that the application removed, each with the number of the next target at that time. The node dials
    /// them again when a later target leads to them.
    removed: BTreeMap<String, u64>,
    /// The peers that have presented a certificate, by certified name.
    known: BTreeMap<String, PeerHistory>,
    /// Test addresses of host names. They replace a lookup by the system.
    #[cfg(test)]
    pub(in crate::net) names: BTreeMap<String, Vec<SocketAddr>>,
}

/// An address that this node dials.
#[derive(Clone, Debug)]
pub(crate) struct DialTarget {
    /// `host:port`.
    pub(crate) host: String,
    /// The name that the peer must have, if one was configured.
    pub(in crate::net) expected: Option<String>,
    /// The address of the host. It is unknown until the first lookup.
    pub(in crate::net) address: Option<SocketAddr>,
    /// The number of the configured target, if this one is an additional address of the same host.
    parent: Option<u64>,
    /// Whether a node with few links should dial this target once.
    dial_requested: bool,
    /// Whether a node with few links should dial this target until it responds, because its join waits for that.
    pub(in crate::net) is_awaited: bool,
    /// Interrupts the backoff when the address changes, the target is removed or a dial is requested.
    pub(in crate::net) wake: Arc<Notify>,
    /// The name of the peer at this address, if known.
    pub(crate) name: Option<String>,
    /// Whether the peer was found at another address later. Another peer may have this address now.
    pub(in crate::net) is_name_stale: bool,
    pub(crate) phase: DialPhase,
    pub(crate) failure: Option<Failure>,
    /// The failed dials since the last link. Unlike `failure`, it ends with the next link.
    pub(in crate::net) outage: Option<Outage>,
}

/// The state of dialling.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DialPhase {
    /// The node does not dial: there is a link, or links to the peer are not allowed.
    #[default]
    Idle,
    Dialling,
    /// The node waits before the next attempt.
    Backoff,
    /// The address leads to this node.
    Local,
}

/// The connection history of a peer that has presented its certificate.
#[derive(Clone, Debug)]
pub(crate) struct PeerHistory {
    /// The last known address.
    pub(in crate::net) address: SocketAddr,
    /// The number of connections to this peer that were kept.
    pub(crate) link_count: u64,
    /// The time of the last packet on a connection that has ended.
    pub(crate) last_received: Option<Instant>,
    /// How the last connection has ended.
    pub(crate) last_end: Option<Disconnect>,
    pub(in crate::net) failure: Option<Failure>,
    /// The time of the last change of this entry.
    updated_at: Instant,
}

/// The last error, and its time.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(in crate::net) error: LinkError,
    pub(in crate::net) at: Instant,
}

impl Failure {
    pub(in crate::net) fn new(error: LinkError) -> Self {
        Self { error, at: env::instant() }
    }
}

impl DialTarget {
    pub(in crate::net) fn new(host: String, expected: Option<String>) -> Self {
        Self {
            address: host.parse().ok().map(canonical),
            host,
            name: expected.clone(),
            expected,
            parent: None,
            dial_requested: true,
            is_awaited: false,
            wake: Arc::default(),
            is_name_stale: false,
            phase: DialPhase::Idle,
            failure: None,
            outage: None,
        }
    }

    /// Changes the address. Returns whether the target had none before.
    fn move_to(&mut self, address: SocketAddr) -> bool {
        let is_first = self.address.replace(address).is_none();
        // The peer at the old address may be linked, and another one can be at the new address.
        self.is_name_stale = self.name.is_some() && self.expected.is_none();
        // A joining node must wait for the first dial to the new address.
        self.failure = None;
        self.outage = None;
        self.wake.notify_one();
        is_first
    }

    /// Returns whether a link with this name and address leads to this target.
    pub(in crate::net) fn is_reached_by(&self, name: &str, address: SocketAddr) -> bool {
        if !self.is_name_stale && self.name.as_deref() == Some(name) {
            return true;
        }
        // An expected peer can be linked from another address. Any other peer at this address does not count.
        self.expected.is_none() && self.address == Some(address)
    }

    /// Returns whether the host is an IP address with a port, or a name with a port.
    pub(in crate::net) fn is_address(&self) -> bool {
        if let Ok(address) = self.host.parse::<SocketAddr>() {
            return address.port() > 0;
        }
        let Some((name, port)) = self.host.rsplit_once(':') else { return false };
        let is_name = !name.is_empty() && !name.contains([':', '[', ']']);
        is_name && port.parse::<u16>().is_ok_and(|port| port > 0)
    }
}

impl PeerTable {
    /// Adds a target and returns its number. Returns `None` if the same target exists.
    pub(in crate::net) fn add(&mut self, new: DialTarget) -> Option<u64> {
        if self.targets.values().any(|target| (&target.host, &target.expected) == (&new.host, &new.expected))
        {
            return None;
        }
        if let Some(name) = &new.expected {
            self.removed.remove(name);
        }
        Some(self.insert(new))
    }

    fn insert(&mut self, new: DialTarget) -> u64 {
        let number = self.next_target;
        self.next_target += 1;
        self.targets.insert(number, new);
        number
    }

    /// Applies a DNS result to a configured target, creating one target per address. Returns the targets that need a
    /// new dial task.
    ///
    /// An unchanged address keeps its target. A new address reuses the target of one that has disappeared.
    pub(in crate::net) fn update_addresses(&mut self, target: u64, resolved: &[SocketAddr]) -> Vec<u64> {
        let Some(configured) = self.targets.get(&target).cloned() else { return Vec::new() };
        let mut stale = Vec::new();
        let mut known = Vec::new();
        for (number, other) in &self.targets {
            if *number == target || other.parent == Some(target) {
                match other.address.filter(|address| resolved.contains(address)) {
                    Some(address) => known.push(address),
                    None => stale.push(*number),
                }
            }
        }
        let capacity = MAX_ADDRESSES.saturating_sub(known.len());
        let mut fresh = resolved.iter().copied().filter(|address| !known.contains(address)).take(capacity);
        let mut to_dial = Vec::new();
        stale.retain(|number| {
            let Some(address) = fresh.next() else { return true };
            if let Some(target) = self.targets.get_mut(number)
                && target.move_to(address)
            {
                to_dial.push(*number);
            }
            false
        });
        for address in fresh {
            let new = DialTarget {
                address: Some(address),
                parent: Some(target),
                dial_requested: false,
                ..DialTarget::new(configured.host.clone(), configured.expected.clone())
            };
            to_dial.push(self.insert(new));
        }
        self.remove_stale(target, &stale);
        to_dial
    }

    /// Removes the targets of a host that have no address any more. If the configured target is one of them, it
    /// takes over the address of another target.
    fn remove_stale(&mut self, configured: u64, stale: &[u64]) {
        for number in stale.iter().filter(|number| **number != configured) {
            if let Some(target) = self.targets.remove(number) {
                target.wake.notify_one();
            }
        }
        let another = self.targets.iter().find(|(_, target)| target.parent == Some(configured));
        if let Some(another) = another.map(|(number, _)| *number)
            && stale.contains(&configured)
            && let Some(another) = self.targets.remove(&another)
            && let Some(target) = self.targets.get_mut(&configured)
        {
            another.wake.notify_one();
            target.wake.notify_one();
            target.address = another.address;
            target.name = another.name;
            target.is_name_stale = another.is_name_stale;
            target.outage = another.outage;
        }
    }

    /// Removes all targets of a host. The node stops dialling the peers that were found there, and the peer that is
    /// `linked` from there. Returns whether it dialled any.
    pub(in crate::net) fn remove(&mut self, host: &str, linked: Option<String>) -> bool {
        let before = self.targets.len();
        let mut names: BTreeSet<String> = linked.into_iter().collect();
        self.targets.retain(|_, target| {
            if target.host == host {
                target.wake.notify_one();
                names.extend(target.name.clone());
            }
            target.host != host
        });
        // Another configured address can lead to the same peer.
        let is_dialled =
            |name: &String| self.targets.values().any(|target| target.name.as_ref() == Some(name));
        names.retain(|name| !self.removed.contains_key(name) && !is_dialled(name));
        let removed = self.targets.len() < before || !names.is_empty();
        let next = self.next_target;
        self.removed.extend(names.into_iter().map(|name| (name, next)));
        removed
    }

    /// Returns whether the application removed this peer and has not added it again.
    pub(in crate::net) fn is_removed(&self, name: &str) -> bool {
        self.removed.contains_key(name)
    }

    /// Returns the targets to report: one for each peer that was found at a configured host, or the host if
    /// no peer was found.
    pub(crate) fn targets(&self) -> impl Iterator<Item = &DialTarget> {
        self.targets
            .iter()
            .filter(|(number, target)| self.is_reported(**number, target))
            .map(|(_, target)| target)
    }

    /// Returns whether [`targets`](Self::targets) lists this target.
    fn is_reported(&self, number: u64, target: &DialTarget) -> bool {
        let host = target.parent.unwrap_or(number);
        let mut named_siblings = self.targets.iter().filter(|(sibling_number, sibling)| {
            let has_same_host = sibling.parent.unwrap_or(**sibling_number) == host;
            **sibling_number != number && has_same_host && sibling.name.is_some()
        });
        match &target.name {
            Some(_) => !named_siblings
                .any(|(sibling_number, sibling)| *sibling_number < number && sibling.name == target.name),
            None => target.parent.is_none() && named_siblings.next().is_none(),
        }
    }

    /// Returns the targets at the addresses of a configured host.
    pub(in crate::net) fn targets_of(&self, configured: u64) -> impl Iterator<Item = &DialTarget> {
        self.targets
            .iter()
            .filter(move |(number, target)| **number == configured || target.parent == Some(configured))
            .map(|(_, target)| target)
    }

    /// Returns all targets with their numbers.
    pub(crate) fn numbered(&self) -> impl Iterator<Item = (u64, &DialTarget)> {
        self.targets.iter().map(|(number, target)| (*number, target))
    }

    /// Returns whether this target is an additional address of a configured host.
    pub(in crate::net) fn is_additional(&self, target: u64) -> bool {
        self.targets.get(&target).is_some_and(|target| target.parent.is_some())
    }

    /// Returns whether this target is one of several addresses of a host name, such as a pod of a headless service.
    pub(in crate::net) fn is_in_service(&self, target: u64) -> bool {
        self.is_additional(target) || self.targets_of(target).nth(1).is_some()
    }

    /// Requests one dial attempt from this target's task.
    pub(in crate::net) fn request_dial(&mut self, target: u64) {
        if let Some(target) = self.targets.get_mut(&target) {
            target.dial_requested = true;
            target.wake.notify_one();
        }
    }

    /// Requests one dial of each target of a peer. With few links, nothing else would report that its address is silent.
    pub(in crate::net) fn request_redial(&mut self, name: &str, address: SocketAddr) {
        let reached = self.numbered().filter(|(_, target)| target.is_reached_by(name, address));
        let numbers: Vec<u64> = reached.map(|(number, _)| number).collect();
        for number in numbers {
            self.request_dial(number);
        }
    }

    /// Sets the targets that the join waits for.
    pub(in crate::net) fn set_awaited(&mut self, awaited: &BTreeSet<u64>) {
        for (number, target) in &mut self.targets {
            let was_awaited = std::mem::replace(&mut target.is_awaited, awaited.contains(number));
            if target.is_awaited && !was_awaited {
                target.wake.notify_one();
            }
        }
    }

    /// Returns the name of the peer that was last found at a target, whichever side has dialled.
    pub(in crate::net) fn last_name_at<'a>(&'a self, target: &'a DialTarget) -> Option<&'a str> {
        if target.name.is_some() && !target.is_name_stale {
            return target.name.as_deref();
        }
        let at_address = self.known.iter().filter(|(_, peer)| Some(peer.address) == target.address);
        at_address.max_by_key(|(_, peer)| peer.updated_at).map(|(name, _)| name.as_str())
    }

    /// Returns whether a dial attempt was requested, and clears the request.
    pub(in crate::net) fn take_dial_request(&mut self, target: u64) -> bool {
        self.targets.get_mut(&target).is_some_and(|target| std::mem::take(&mut target.dial_requested))
    }

    pub(in crate::net) fn target(&self, target: u64) -> Option<&DialTarget> {
        self.targets.get(&target)
    }

    pub(in crate::net) fn target_mut(&mut self, target: u64) -> Option<&mut DialTarget> {
        self.targets.get_mut(&target)
    }

    /// Records which peer responded at this target. Marks the name as stale at the peer's previous addresses, because
    /// another peer may be there now.
    pub(in crate::net) fn record_name(&mut self, target: u64, name: &str) {
        let configured = self.targets.get(&target).map_or(0, |found| found.parent.unwrap_or(target));
        if self.removed.get(name).is_some_and(|removed| configured >= *removed) {
            self.removed.remove(name);
        }
        let is_new = self.targets.get(&target).is_some_and(|target| target.name.as_deref() != Some(name));
        for (number, other) in &mut self.targets {
            if *number == target {
                other.name = Some(name.to_owned());
                other.is_name_stale = false;
                other.outage = None;
            } else if other.name.as_deref() == Some(name) {
                other.is_name_stale |= is_new && other.expected.is_none();
            }
        }
    }

    pub(crate) fn known(&self) -> &BTreeMap<String, PeerHistory> {
        &self.known
    }

    /// Returns whether the peer flooded this node within the last [`BAN_DURATION`].
    pub(in crate::net) fn is_banned(&self, name: &str) -> bool {
        let failure = self.known.get(name).and_then(|known_peer| known_peer.failure.as_ref());
        failure.is_some_and(|Failure { error, at }| {
            matches!(error, LinkError::Protocol(PeerError::Flood { .. })) && at.elapsed() < BAN_DURATION
        })
    }

    /// Returns a peer's entry, and inserts it if missing. A full table evicts its oldest entry of a disconnected peer.
    fn entry(
        &mut self,
        name: &str,
        address: SocketAddr,
        is_linked: impl Fn(&str) -> bool,
    ) -> &mut PeerHistory {
        if !self.known.contains_key(name) && self.known.len() >= MAX_KNOWN_PEERS {
            let others = self.known.iter().filter(|(name, _)| !is_linked(name));
            let oldest = others.min_by_key(|(_, peer)| peer.updated_at).map(|(name, _)| name.clone());
            oldest.and_then(|name| self.known.remove(&name));
        }
        let updated_at = env::instant();
        let new = PeerHistory {
            address: canonical(address),
            link_count: 0,
            last_received: None,
            last_end: None,
            failure: None,
            updated_at,
        };
        let peer = self.known.entry(name.to_owned()).or_insert(new);
        peer.updated_at = updated_at;
        peer
    }

    /// Records a new connection that is kept.
    pub(in crate::net) fn record_connect(
        &mut self,
        name: &str,
        address: SocketAddr,
        is_linked: impl Fn(&str) -> bool,
    ) {
        let peer = self.entry(name, address, is_linked);
        peer.address = canonical(address);
        peer.link_count += 1;
        for target in self.targets.values_mut() {
            if target.is_reached_by(name, canonical(address)) {
                target.outage = None;
            }
        }
    }

    /// Records the end of a connection.
    pub(in crate::net) fn record_disconnect(
        &mut self,
        name: &str,
        last_received: Instant,
        cause: Disconnect,
    ) {
        if let Some(peer) = self.known.get_mut(name) {
            peer.last_received = Some(last_received);
            peer.last_end = Some(cause);
            peer.updated_at = env::instant();
        }
    }

    /// Records that a connection was lost or rejected.
    pub(in crate::net) fn record_failure(
        &mut self,
        name: &str,
        address: SocketAddr,
        error: LinkError,
        is_linked: impl Fn(&str) -> bool,
    ) {
        self.entry(name, address, is_linked).failure = Some(Failure::new(error));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_a_host_and_a_port() {
        let is_address = |host: &str| DialTarget::new(host.to_owned(), None).is_address();
        for host in ["london.example:4433", "localhost:1", "10.0.0.1:65535", "[::1]:4433", "[fe80::1%2]:4433"]
        {
            assert!(is_address(host), "{host}");
        }
        for host in ["", ":4433", "london", "london:", "london:0", "london:65536", "10.0.0.1", "10.0.0.1:0"] {
            assert!(!is_address(host), "{host}");
        }
        for host in ["::1", "::1:4433", "[::1]", "[::1]:0", "[london]:1", "quic://london:4433"] {
            assert!(!is_address(host), "{host}");
        }
    }

    /// Tests all histories of three lookups, each of which finds some of four addresses.
    #[test]
    fn each_address_of_a_host_is_dialled_and_no_other() {
        let address = |n: u16| SocketAddr::from(([10, 0, 0, 1], n));
        let some = |set: u16| (1..5).filter(|n| set >> n & 1 == 1).map(address).collect::<Vec<_>>();
        for history in 0..4096 {
            let mut table = PeerTable::default();
            let target = table.add(DialTarget::new("london:4433".to_owned(), None)).unwrap();
            let mut dialled = Vec::new();
            for lookup in 0..3 {
                let found = some((history >> (4 * lookup) & 15) << 1);
                if found.is_empty() {
                    continue;
                }
                let to_dial = table.update_addresses(target, &found);
                assert!(
                    to_dial.iter().all(|number| !dialled.contains(number)),
                    "each is dialled by one task"
                );
                dialled.extend(to_dial);
                let mut addresses: Vec<_> =
                    table.targets_of(target).map(|place| place.address.unwrap()).collect();
                addresses.sort();
                assert_eq!(addresses, found, "{history:x}");
                assert!(table.targets.keys().all(|number| dialled.contains(number)));
                assert_eq!(table.targets().count(), 1, "nobody was found there yet");
            }
            assert!(table.remove("london:4433", None) && table.targets.is_empty());
        }
    }

    #[test]
    fn dialled_addresses_are_capped_and_stable() {
        let mut table = PeerTable::default();
        let target = table.add(DialTarget::new("london:4433".to_owned(), None)).unwrap();
        let all: Vec<_> = (1..1000).map(|n| SocketAddr::from(([10, 0, 0, 1], n))).collect();
        assert_eq!(table.update_addresses(target, &all).len(), MAX_ADDRESSES);
        let reversed: Vec<_> = all.iter().rev().copied().collect();
        assert!(table.update_addresses(target, &reversed).is_empty());
        assert!(
            table
                .targets_of(target)
                .all(|place| place.address.is_some_and(|at| all[..MAX_ADDRESSES].contains(&at)))
        );
    }

    #[test]
    fn an_old_address_is_stale_until_its_peer_responds_there() {
        let mut table = PeerTable::default();
        let mut add = |host: &str, expected: Option<&str>| {
            table.add(DialTarget::new(host.to_owned(), expected.map(str::to_owned))).unwrap()
        };
        let (one, other, _) = (add("one:1", None), add("other:1", None), add("third:1", Some("b")));
        let stale =
            |table: &PeerTable| table.targets.values().map(|target| target.is_name_stale).collect::<Vec<_>>();
        table.record_name(one, "a");
        table.record_name(other, "b");
        assert_eq!(stale(&table), [false; 3]);
        table.record_name(one, "b");
        assert_eq!(stale(&table), [false, true, false], "who is expected stays so");
        table.record_name(other, "b");
        table.record_name(one, "b");
        assert_eq!(stale(&table), [false; 3], "b is at both");
    }

    #[test]
    fn a_full_table_evicts_the_oldest_disconnected_peer() {
        let (mut table, address) = (PeerTable::default(), SocketAddr::from(([10, 0, 0, 1], 1)));
        let is_linked = |name: &str| name == "n0";
        for n in 0..MAX_KNOWN_PEERS + 2 {
            table.record_failure(&format!("n{n}"), address, LinkError::Cut, is_linked);
        }
        assert_eq!(table.known().len(), MAX_KNOWN_PEERS);
        assert!(table.known().contains_key("n0"), "it is linked");
        assert!(!table.known().contains_key("n1") && !table.known().contains_key("n2"));
        assert!(table.known().contains_key(&format!("n{}", MAX_KNOWN_PEERS + 1)));
    }
}
