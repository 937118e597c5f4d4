//! Periodically resolves host names, and dials all resulting addresses that the socket can reach.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep_until;

use super::configured;
use super::configured::dial;
use super::failures::dial_failed;
use crate::net::env::{self, jitter};
use crate::net::hub::{Hub, spawn};
use crate::net::link::peer_table::DialPhase;
use crate::net::transport::link_error::LinkError;
use crate::net::transport::socket::canonical;
use crate::proto::backoff::Backoff;

/// The longest interval between the lookups of a starting node without a link. It is about to assume that its cluster is new.
const STARTUP_INTERVAL: Duration = Duration::from_millis(500);

/// Resolves a target's host name in a loop, and spawns a dial task for each new address.
///
/// If a lookup fails, the node continues to dial the known addresses.
pub(in crate::net) async fn resolve_loop(hub: Arc<Hub>, target: u64, host: String) {
    let mut changes = hub.link_changes();
    let mut retries = hub.retries();
    let mut backoff = Backoff::new(hub.net.dial_backoff_min, hub.net.dial_backoff_max);
    while hub.wants_links() && hub.links().peers.target(target).is_some() {
        changes.mark_unchanged();
        retries.mark_unchanged();
        let found = look_up(&hub, &host).await.unwrap_or_default();
        let found = usable_addresses(&found, hub.address());
        if found.is_empty() {
            record_unresolved(&hub, target);
        } else {
            let new_targets = hub.links().peers.update_addresses(target, &found);
            for new_target in new_targets {
                spawn(&hub, dial(hub.clone(), new_target));
            }
        }
        let was_connected = hub.links().all_connected(target);
        let mut delay = if was_connected { hub.net.dial_backoff_max } else { backoff.next_delay() };
        if hub.started.elapsed() < hub.net.handshake_timeout && hub.links().live.is_empty() {
            delay = delay.min(STARTUP_INTERVAL.max(hub.net.dial_backoff_min));
        }
        let due = env::instant() + jitter(delay);
        loop {
            let is_over = tokio::select! {
                () = sleep_until(due) => true,
                _ = retries.changed() => true,
                // A disconnected peer may come back at another address.
                changed = changes.changed() => {
                    changed.is_err() || was_connected != hub.links().all_connected(target)
                }
            };
            if is_over {
                break;
            }
        }
        if was_connected && !hub.links().all_connected(target) {
            backoff.reset();
        }
    }
}

/// Returns all addresses of `host:port`.
pub(in crate::net) async fn look_up(hub: &Hub, host: &str) -> io::Result<Vec<SocketAddr>> {
    #[cfg(test)]
    if let Some(found) = hub.links().peers.names.get(host) {
        return Ok(found.clone());
    }
    let _ = hub;
    env::look_up(host).await
}

/// Returns the addresses that a socket bound to `local` can send to. If none is usable, returns all of them, so that
/// the dial attempt reports the cause.
pub(in crate::net) fn usable_addresses(found: &[SocketAddr], local: SocketAddr) -> Vec<SocketAddr> {
    let local = canonical(local);
    let is_dual_stack = local.is_ipv6() && local.ip().is_unspecified();
    let mut all: Vec<SocketAddr> = Vec::new();
    for address in found.iter().copied().map(canonical) {
        if !all.contains(&address) {
            all.push(address);
        }
    }
    let (usable, others): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|address| is_dual_stack || local.is_ipv4() == address.is_ipv4());
    if usable.is_empty() { others } else { usable }
}

/// Records a failed lookup if no lookup of the host has succeeded yet.
fn record_unresolved(hub: &Hub, target: u64) {
    let is_known = hub.links().peers.target(target).is_none_or(|target| target.address.is_some());
    if !is_known {
        hub.links().counts.dialled += 1;
        configured::set_phase(hub, target, DialPhase::Backoff);
        dial_failed(hub, target, &LinkError::Unresolved);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crdt_core::OrSet;
    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::certs::Ca;
    use crate::{LinkState, NetConfig, Node};

    type Set = OrSet<String>;

    const POD: &str = "pods.test:4433";
    const LIMIT: Duration = Duration::from_secs(60);

    async fn start(ca: &Ca, name: &str, listen: &str) -> Node<Set> {
        start_with(ca, name, listen, NetConfig::default()).await
    }

    async fn start_with(ca: &Ca, name: &str, listen: &str, mut net: NetConfig) -> Node<Set> {
        (net.dial_backoff_min, net.dial_backoff_max) =
            (Duration::from_millis(20), Duration::from_millis(200));
        let node = Node::builder().listen(listen.parse().unwrap()).identity(ca.issue(name).unwrap()).net(net);
        node.start().await.unwrap()
    }

    /// Sets the addresses of the name. The node looks it up again by itself.
    fn resolve(node: &Node<Set>, addresses: &[SocketAddr]) {
        node.hub().links().peers.names.insert(POD.to_owned(), addresses.to_vec());
    }

    fn linked(node: &Node<Set>) -> Vec<String> {
        node.status().unwrap().links.into_iter().map(|link| link.name).collect()
    }

    async fn until(what: &str, condition: impl Fn() -> bool) {
        let poll = async {
            while !condition() {
                sleep(Duration::from_millis(5)).await;
            }
        };
        assert!(timeout(LIMIT, poll).await.is_ok(), "in vain: {what}");
    }

    /// Returns a bound socket that never responds, and its address.
    fn dead_address() -> (std::net::UdpSocket, SocketAddr) {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        (socket, address)
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn nodes_that_share_one_name_are_all_linked_though_one_address_is_dead() {
        let ca = Ca::generate("test").unwrap();
        let (_silent, dead) = dead_address();
        let mut pods = Vec::new();
        for name in ["a", "b", "c"] {
            pods.push(start(&ca, name, "127.0.0.1:0").await);
        }
        let mut addresses = vec![dead];
        addresses.extend(pods.iter().map(Node::local_addr));
        for pod in &pods {
            resolve(pod, &addresses);
            pod.add_peer(POD).unwrap();
        }
        until("all are linked", || pods.iter().all(|pod| linked(pod).len() == 2)).await;
        let is_own = |pod: &Node<Set>| {
            let peers = pod.status().unwrap().peers;
            peers.iter().any(|peer| peer.state == LinkState::Own && peer.name.as_deref() == Some(pod.name()))
        };
        until("each finds itself under the name", || pods.iter().all(is_own)).await;

        // The other pods can find this one only through the name.
        let late = start(&ca, "d", "127.0.0.1:0").await;
        addresses[0] = late.local_addr();
        resolve(&pods[0], &addresses);
        until("the name is looked up again", || linked(&pods[0]).contains(&"d".to_owned())).await;
        let reported = pods[0].status().unwrap().peers;
        let names: Vec<_> = reported.iter().filter(|peer| peer.configured.as_deref() == Some(POD)).collect();
        assert_eq!(names.len(), 4, "one line for each peer that was found there: {names:?}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_name_whose_first_address_is_of_another_family_leads_to_the_second() {
        let ca = Ca::generate("test").unwrap();
        // The test counts dials, so no handshake may run out of time.
        let net = || NetConfig { handshake_timeout: LIMIT, idle_timeout: LIMIT, ..NetConfig::default() };
        let one = start_with(&ca, "one", "127.0.0.1:0", net()).await;
        let port = one.local_addr().port();
        let other = start_with(&ca, "other", "127.0.0.1:0", net()).await;
        resolve(&other, &[SocketAddr::from(([0, 0, 0, 0, 0, 0, 0, 1], port)), one.local_addr()]);
        other.add_peer(POD).unwrap();
        until("linked", || linked(&other) == ["one"]).await;
        let peers = other.status().unwrap().peers;
        assert_eq!(peers.len(), 1, "{peers:?}");
        assert_eq!((peers[0].configured.as_deref(), peers[0].state), (Some(POD), LinkState::Up));
        assert_eq!(other.status().unwrap().connections.dialled, 1);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_moved_host_is_found_again_and_keeps_its_status_entry() {
        let ca = Ca::generate("test").unwrap();
        let (here, there) = (start(&ca, "a", "127.0.0.1:0").await, start(&ca, "b", "127.0.0.1:0").await);
        resolve(&here, &[there.local_addr()]);
        here.add_peer(POD).unwrap();
        until("linked", || linked(&here) == ["b"]).await;
        there.shutdown().await;
        drop(there);
        let there = start(&ca, "b", "127.0.0.1:0").await;
        resolve(&here, &[there.local_addr()]);
        until("linked again", || linked(&here) == ["b"]).await;
        let peers = here.status().unwrap().peers;
        assert_eq!((peers.len(), peers[0].name.as_deref(), peers[0].state), (1, Some("b"), LinkState::Up));

        resolve(&here, &[]);
        sleep(Duration::from_millis(500)).await;
        assert_eq!(linked(&here), ["b"], "a lookup that fails changes nothing");
        assert!(here.remove_peer(POD) && here.status().unwrap().peers[0].configured.is_none());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_node_that_takes_both_families_knows_its_ipv4_peers_by_their_addresses() {
        let ca = Ca::generate("test").unwrap();
        let both = start(&ca, "both", "[::]:0").await;
        let four = start(&ca, "four", "127.0.0.1:0").await;
        four.add_peer(SocketAddr::from(([127, 0, 0, 1], both.local_addr().port()))).unwrap();
        until("linked", || linked(&both) == ["four"]).await;
        assert_eq!(both.status().unwrap().links[0].address, four.local_addr());
        both.add_peer(four.local_addr()).unwrap();
        // Wait for several times the maximum backoff.
        sleep(Duration::from_secs(1)).await;
        assert_eq!(both.status().unwrap().connections.dialled, 0, "the peer is linked");
    }

    fn addresses(list: &[&str]) -> Vec<SocketAddr> {
        list.iter().map(|address| address.parse().unwrap()).collect()
    }

    #[test]
    fn only_addresses_that_the_socket_can_reach_are_dialled() {
        let found = addresses(&["[::1]:1", "127.0.0.1:1", "[::ffff:127.0.0.1]:1", "[2001:db8::1]:1"]);
        let at = |own: &str| usable_addresses(&found, own.parse().unwrap());
        assert_eq!(at("127.0.0.1:5"), addresses(&["127.0.0.1:1"]));
        assert_eq!(at("0.0.0.0:5"), addresses(&["127.0.0.1:1"]));
        assert_eq!(at("[::1]:5"), addresses(&["[::1]:1", "[2001:db8::1]:1"]));
        assert_eq!(at("[::]:5"), addresses(&["[::1]:1", "127.0.0.1:1", "[2001:db8::1]:1"]));
        let foreign = addresses(&["[::1]:1"]);
        assert_eq!(usable_addresses(&foreign, "0.0.0.0:5".parse().unwrap()), foreign, "the error names it");
    }
}
