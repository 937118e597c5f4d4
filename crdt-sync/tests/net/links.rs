//! The connection lifecycle: simultaneous dials, partitions, reconnects, duplicate names and keep-alives.

use std::time::Duration;

use crdt_sync::certs::{Ca, Identity};
use crdt_sync::proto::Config;
use crdt_sync::status::KnownPeer;
use crdt_sync::{LinkError, LinkState, NetConfig, Node, NodeError};

use crate::net::raw::Member;
use crate::net::support::{
    LIMIT, Set, add, builder, cluster, fast_net, has, known_peer, loopback, next_rejection, pace, peers,
    reserved, start, start_killable, start_when_free, until,
};

#[tokio::test(start_paused = true)]
async fn all_pairs_that_dial_at_once_keep_one_connection_each() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let ports = [(); 4].map(|()| reserved());
    let mut nodes = Vec::new();
    for (name, port) in ["a", "b", "c", "d"].into_iter().zip(&ports) {
        let others: Vec<_> = ports.iter().copied().filter(|other| other != port).collect();
        nodes.push(start_when_free(&|| builder(&ca, name).listen(*port).peers(&others)).await);
    }
    for node in &nodes {
        until("three peers", || peers(node) == 3 && node.status().unwrap().links.len() == 3).await;
    }
    let token = add(&nodes[0], "x");
    for node in &nodes[1..] {
        node.wait_for(&token, LIMIT).await.unwrap();
    }
    // Dialling stops: a current attempt ends, and no other begins.
    let dialled = || nodes.iter().map(|node| node.status().unwrap().connections.dialled).sum::<u64>();
    let idle = || nodes.iter().all(|node| node.status().unwrap().connections.dialling == 0);
    until("no attempt is under way", idle).await;
    let (before, token) = (dialled(), add(&nodes[0], "y"));
    nodes[0].replicated(&token, 3, LIMIT).await.unwrap();
    // The next anti-entropy exchange comes at least half a second after a write. That outlasts the dial backoff, so a
    // further dial would have started by then.
    let exchanges = || nodes[0].status().unwrap().engine.counters.datagrams_out;
    let now = exchanges();
    until("an exchange", || exchanges() > now).await;
    assert_eq!(dialled(), before);
    for node in &nodes {
        let status = node.status().unwrap();
        assert_eq!((status.links.len(), peers(node)), (3, 3));
        assert_eq!(status.connections.made, 3, "none was made that did not stay");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_sides_of_a_partition_accept_writes_and_converge() {
    let nodes = cluster(&["a", "b", "c"]).await;
    add(&nodes[0], "before");
    for node in &nodes {
        until("before", || has(node, "before")).await;
    }
    nodes[2].cut(None);
    until("c is alone", || peers(&nodes[2]) == 0 && peers(&nodes[0]) == 1).await;
    add(&nodes[0], "mainland");
    add(&nodes[2], "island");
    nodes[2].update(|set| set.remove("before")).unwrap();
    until("b follows", || has(&nodes[1], "mainland")).await;
    assert!(!has(&nodes[1], "island") && has(&nodes[1], "before") && !has(&nodes[2], "mainland"));
    nodes[2].heal();
    for node in &nodes {
        until("both sides", || has(node, "mainland") && has(node, "island") && !has(node, "before")).await;
    }
}

/// Returns settings with such a long backoff that a failed dial is not retried during the test.
fn long_backoff() -> NetConfig {
    let mut net = fast_net();
    net.dial_backoff_min = Duration::from_secs(3_000);
    net.dial_backoff_max = Duration::from_secs(3_000);
    net
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn healing_skips_the_dial_backoff() {
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let b = Node::<Set>::builder().listen(loopback()).identity(ca.issue("b").unwrap()).net(long_backoff());
    let b = b.peers([a.local_addr()]).start().await.unwrap();
    until("linked", || peers(&a) == 1 && peers(&b) == 1).await;
    // The blocked node fails to redial, and enters its long backoff.
    a.cut(Some("b"));
    until("b waits", || known_peer(&b, "a").unwrap().state == LinkState::Pausing).await;
    a.heal();
    until("a called b, which a is not configured to dial", || peers(&a) == 1 && peers(&b) == 1).await;
    // The node that started the partition redials when it heals.
    b.cut(None);
    until("cut", || peers(&a) == 0 && peers(&b) == 0).await;
    b.heal();
    until("b dialled at once", || peers(&a) == 1 && peers(&b) == 1).await;
}

#[tokio::test(start_paused = true)]
async fn healing_skips_the_backoff_for_peers_that_were_never_reached() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let address = reserved();
    let mut net = long_backoff();
    net.handshake_timeout = Duration::from_millis(100);
    let b = Node::<Set>::builder().listen(loopback()).identity(ca.issue("b").unwrap()).net(net);
    let b = b.peers([address]).start().await.unwrap();
    until("b waits", || b.status().unwrap().peers[0].state == LinkState::Pausing).await;
    let a = start_when_free(&|| builder(&ca, "a").listen(address)).await;
    assert_eq!(b.status().unwrap().peers[0].state, LinkState::Pausing);
    b.heal();
    until("linked", || peers(&a) == 1 && peers(&b) == 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_recovers_its_earlier_writes_from_a_peer() {
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let b = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    until("linked", || peers(&b) == 1).await;
    let token = add(&b, "from the first life");
    b.replicated(&token, 1, LIMIT).await.unwrap();
    b.abort();
    let b = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    b.wait_for(&token, LIMIT).await.unwrap();
    assert!(has(&b, "from the first life"));
    let token = add(&b, "from the second life");
    a.wait_for(&token, LIMIT).await.unwrap();
    assert_eq!(a.fingerprint(), b.fingerprint());
}

/// All affected nodes report the duplicate name, and its writes have separate ids.
#[tokio::test(start_paused = true)]
async fn a_duplicate_name_is_rejected_while_the_first_node_is_alive() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let first = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    until("linked", || peers(&a) == 1).await;
    let mut notices = a.subscribe();
    let second = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    add(&second, "impostor");
    let duplicate = LinkError::DuplicateName { name: "b".to_owned() };
    // Both sides report it: the node with a link to the first process, and the second process itself.
    let (name, address, error) = next_rejection(&mut notices).await;
    assert_eq!((name.as_str(), address, error), ("b", second.local_addr(), duplicate.clone()));
    until("the second knows", || {
        known_peer(&second, "a").is_some_and(|a| a.last_error == Some(duplicate.clone()))
    })
    .await;
    assert_eq!(known_peer(&a, "b").unwrap().last_error, Some(duplicate));
    assert_eq!(known_peer(&a, "b").unwrap().address, Some(first.local_addr()));
    until("it tried again", || a.status().unwrap().connections.duplicate_names >= 2).await;
    assert_eq!((peers(&a), peers(&first), peers(&second)), (1, 1, 0));
    let token = add(&first, "genuine");
    a.wait_for(&token, LIMIT).await.unwrap();
    assert!(!has(&a, "impostor"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_nodes_with_the_same_name_reject_each_other() {
    let ca = Ca::generate("test").unwrap();
    let first = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let mut notices = first.subscribe();
    let second = start(ca.issue("a").unwrap(), loopback(), &[first.local_addr()]).await;
    let duplicate = LinkError::DuplicateName { name: "a".to_owned() };
    let (name, address, error) = next_rejection(&mut notices).await;
    assert_eq!((name.as_str(), address, error), ("a", second.local_addr(), duplicate.clone()));
    until("the second knows", || second.status().unwrap().peers[0].last_error == Some(duplicate.clone()))
        .await;
    assert_eq!((peers(&first), peers(&second)), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_dropped_node_releases_its_port_during_dial_backoff() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let black_hole = std::net::UdpSocket::bind(loopback()).unwrap();
    let (address, peer) = (reserved(), black_hole.local_addr().unwrap());
    let mut net = long_backoff();
    net.handshake_timeout = Duration::from_millis(100);
    let node = start_when_free(&|| builder(&ca, "a").listen(address).peers([peer]).net(net.clone())).await;
    until("the pause began", || node.status().unwrap().peers[0].state == LinkState::Pausing).await;
    drop(node);
    start_when_free(&|| builder(&ca, "a").listen(address)).await;
}

/// The seed knows no address to dial, so its peers must reconnect without waiting for the idle timeout.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seed_that_was_killed_and_started_again_is_linked_at_once() {
    let (ca, black_hole) = (Ca::generate("test").unwrap(), std::net::UdpSocket::bind(loopback()).unwrap());
    let mut net = fast_net();
    net.idle_timeout = Duration::from_secs(600);
    net.keep_alive = Duration::from_secs(300);
    let seed = ca.issue("seed").unwrap();
    let seed_identity = || Identity::from_pem(ca.cert_pem(), seed.cert_pem(), seed.key_pem()).unwrap();
    let (runtime, first) = start_killable(seed_identity(), black_hole.local_addr().unwrap(), net.clone());
    let address = first.local_addr();
    let a = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(net.clone());
    let a = a.peers([address]).start().await.unwrap();
    first.wait_for(&add(&a, "first life"), LIMIT).await.unwrap();
    runtime.shutdown_background();
    drop(first);
    let again = || Node::builder().listen(address).identity(seed_identity()).net(net.clone());
    let second = start_when_free(&again).await;
    second.wait_for(&add(&a, "second life"), LIMIT).await.unwrap();
    assert!(has(&second, "first life"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_killed_and_started_again_replaces_its_dead_connection() {
    let ca = Ca::generate("test").unwrap();
    // The idle timeout outlasts the test, so only a response shows that a peer is alive.
    let mut net = fast_net();
    net.idle_timeout = Duration::from_secs(600);
    net.keep_alive = Duration::from_secs(300);
    let a = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(net.clone());
    let a = a.start().await.unwrap();
    let (runtime, b) = start_killable(ca.issue("b").unwrap(), a.local_addr(), net.clone());
    let (token, port) = (add(&b, "first life"), b.local_addr());
    a.wait_for(&token, LIMIT).await.unwrap();
    runtime.shutdown_background();
    drop(b);
    // The new process has another address. Only the missing response shows that the old one is dead.
    let (runtime, b) = start_killable(ca.issue("b").unwrap(), a.local_addr(), net.clone());
    assert_ne!(b.local_addr(), port);
    let token = add(&b, "second life");
    a.wait_for(&token, LIMIT).await.unwrap();
    until("one link", || a.status().unwrap().links.len() == 1 && has(&b, "first life")).await;
    runtime.shutdown_background();
}

#[tokio::test(start_paused = true)]
async fn keep_alives_hold_an_idle_link_open_past_the_idle_timeout() {
    pace();
    let mut net = fast_net();
    (net.idle_timeout, net.keep_alive) = (Duration::from_secs(1), Duration::from_millis(250));
    assert_idle_link_survives(&net, &net).await;
}

/// The lower idle timeout ends the link, and each side knows only its own.
#[tokio::test(start_paused = true)]
async fn an_idle_link_survives_unequal_idle_timeouts() {
    pace();
    let (mut short, mut long) = (fast_net(), fast_net());
    (short.idle_timeout, short.keep_alive) = (Duration::from_secs(1), Duration::from_millis(500));
    (long.idle_timeout, long.keep_alive) = (Duration::from_secs(600), Duration::from_secs(300));
    assert_idle_link_survives(&short, &long).await;
    assert_idle_link_survives(&long, &short).await;
}

/// The protocol sends nothing for an hour, so that only the transport keeps the link alive.
async fn assert_idle_link_survives(listener: &NetConfig, dialler: &NetConfig) {
    let ca = Ca::generate("test").unwrap();
    let mut config = Config::new("test");
    config.exchange_every = Duration::from_secs(3_600);
    config.exchange_every_idle = config.exchange_every;
    let builder = |name, net: &NetConfig| {
        let node = Node::<Set>::builder().listen(loopback()).identity(ca.issue(name).unwrap());
        node.net(net.clone()).config(config.clone())
    };
    let a = builder("a", listener).start().await.unwrap();
    let b = builder("b", dialler).peers([a.local_addr()]).start().await.unwrap();
    until("linked", || peers(&a) == 1 && peers(&b) == 1).await;
    tokio::time::sleep(listener.idle_timeout.min(dialler.idle_timeout) * 5 / 2).await;
    for node in [&a, &b] {
        let status = node.status().unwrap();
        assert_eq!((status.links.len(), status.connections.made), (1, 1), "{}", status.name);
        assert_eq!(status.engine.counters.datagrams_in, 0, "the protocol was silent");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_is_dialled_from_when_it_is_added_until_it_is_removed() {
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let b = start(ca.issue("b").unwrap(), loopback(), &[]).await;
    let address = b.local_addr();
    assert_eq!((a.add_peer(address), a.add_peer(address.to_string())), (Ok(true), Ok(false)), "dialled once");
    let nowhere = NodeError::PeerAddress { address: "nowhere".to_owned() };
    assert_eq!(a.add_peer("nowhere"), Err(nowhere));
    until("linked", || peers(&a) == 1 && peers(&b) == 1).await;
    assert_eq!(known_peer(&a, "b").unwrap().configured, Some(address.to_string()));

    assert!(a.remove_peer(address) && !a.remove_peer(address));
    let KnownPeer { configured, state, .. } = known_peer(&a, "b").unwrap();
    assert_eq!((configured, state), (None, LinkState::Up), "the link stays");
    b.shutdown().await;
    until("it is down", || known_peer(&a, "b").unwrap().state == LinkState::Down).await;
    let dialled = a.status().unwrap().connections.dialled;
    // Waits three times the longest possible backoff before another attempt.
    tokio::time::sleep(3 * fast_net().dial_backoff_min).await;
    assert_eq!(a.status().unwrap().connections.dialled, dialled);
}

/// A dropped QUIC connection sends the same close code as a graceful shutdown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_connection_is_reported_as_lost_not_stopped() {
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let mallory = Member::dial(&ca.issue("mallory").unwrap(), a.local_addr()).await;
    until("linked", || a.status().unwrap().links.len() == 1).await;
    // Close explicitly, as dropping the connection would. Dropping the member would end the stream too, and that packet
    // could be sent first.
    mallory.connection.close(0_u8.into(), b"");
    until("it is gone", || a.status().unwrap().links.is_empty()).await;
    let error = known_peer(&a, "mallory").unwrap().last_error;
    assert!(matches!(error, Some(LinkError::Lost { .. })), "{error:?}");
}
