//! The connection lifecycle: simultaneous dials, partitions, reconnects, duplicate names and keep-alives.

use std::time::Duration;

use crdt_sync::certs::{Ca, Identity};
use crdt_sync::proto::Config;
use crdt_sync::{KnownPeer, LinkError, LinkState, NetConfig, Node, NodeError};

use crate::net::raw::Member;
use crate::net::support::{
    LIMIT, Set, add, builder, cluster, eager, has, known, loopback, pace, peers, refused, reserved, start,
    start_mortal, start_when_free, until,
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
async fn both_sides_of_a_cut_write_and_meet_again() {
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
fn patient() -> NetConfig {
    let mut patient = eager();
    patient.dial_backoff_min = Duration::from_secs(3_000);
    patient.dial_backoff_max = Duration::from_secs(3_000);
    patient
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn healing_does_not_wait_for_the_pause_between_attempts_to_dial() {
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let b = Node::<Set>::builder().listen(loopback()).identity(ca.issue("b").unwrap()).net(patient());
    let b = b.peers([a.local_addr()]).start().await.unwrap();
    until("linked", || peers(&a) == 1 && peers(&b) == 1).await;
    // The blocked node fails to redial, and enters its long backoff.
    a.cut(Some("b"));
    until("b waits", || known(&b, "a").unwrap().state == LinkState::Pausing).await;
    a.heal();
    until("a called b, which a is not configured to dial", || peers(&a) == 1 && peers(&b) == 1).await;
    // The node that started the partition redials when it heals.
    b.cut(None);
    until("cut", || peers(&a) == 0 && peers(&b) == 0).await;
    b.heal();
    until("b dialled at once", || peers(&a) == 1 && peers(&b) == 1).await;
}

#[tokio::test(start_paused = true)]
async fn healing_ends_the_pause_of_peers_that_were_never_reached() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let address = reserved();
    let mut net = patient();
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
async fn a_node_that_was_killed_comes_back_and_gets_its_past() {
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let b = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    until("linked", || peers(&b) == 1).await;
    let token = add(&b, "from the first life");
    b.replicated(&token, 1, LIMIT).await.unwrap();
    drop(b);
    let b = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    b.wait_for(&token, LIMIT).await.unwrap();
    assert!(has(&b, "from the first life"));
    let token = add(&b, "from the second life");
    a.wait_for(&token, LIMIT).await.unwrap();
    assert_eq!(a.fingerprint(), b.fingerprint());
}

#[tokio::test(start_paused = true)]
async fn of_two_living_nodes_of_one_name_the_first_stays() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let first = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    until("linked", || peers(&a) == 1).await;
    let mut told = a.subscribe();
    let second = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    add(&second, "impostor");
    let duplicate = LinkError::DuplicateName { name: "b".to_owned() };
    // Both sides report it: the node with a link to the first process, and the second process itself.
    let (name, address, error) = refused(&mut told).await;
    assert_eq!((name.as_str(), address, error), ("b", second.local_addr(), duplicate.clone()));
    until("the second knows", || {
        known(&second, "a").is_some_and(|a| a.last_error == Some(duplicate.clone()))
    })
    .await;
    assert_eq!(known(&a, "b").unwrap().last_error, Some(duplicate));
    assert_eq!(known(&a, "b").unwrap().address, Some(first.local_addr()));
    until("it tried again", || a.status().unwrap().connections.duplicate_names >= 2).await;
    assert_eq!((peers(&a), peers(&first), peers(&second)), (1, 1, 0));
    let token = add(&first, "genuine");
    a.wait_for(&token, LIMIT).await.unwrap();
    assert!(!has(&a, "impostor"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_node_of_ones_own_name_is_refused_by_both() {
    let ca = Ca::generate("test").unwrap();
    let first = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let mut told = first.subscribe();
    let second = start(ca.issue("a").unwrap(), loopback(), &[first.local_addr()]).await;
    let duplicate = LinkError::DuplicateName { name: "a".to_owned() };
    let (name, address, error) = refused(&mut told).await;
    assert_eq!((name.as_str(), address, error), ("a", second.local_addr(), duplicate.clone()));
    until("the second knows", || second.status().unwrap().peers[0].last_error == Some(duplicate.clone()))
        .await;
    assert_eq!((peers(&first), peers(&second)), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_dropped_leaves_its_port_though_it_was_dialling() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let nobody = std::net::UdpSocket::bind(loopback()).unwrap();
    let (address, peer) = (reserved(), nobody.local_addr().unwrap());
    let mut net = patient();
    net.handshake_timeout = Duration::from_millis(100);
    let node = start_when_free(&|| builder(&ca, "a").listen(address).peers([peer]).net(net.clone())).await;
    until("the pause began", || node.status().unwrap().peers[0].state == LinkState::Pausing).await;
    drop(node);
    start_when_free(&|| builder(&ca, "a").listen(address)).await;
}

/// The seed knows no address to dial, so its peers must reconnect without waiting for the idle timeout.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seed_that_was_killed_and_started_again_is_linked_at_once() {
    let (ca, nobody) = (Ca::generate("test").unwrap(), std::net::UdpSocket::bind(loopback()).unwrap());
    let mut net = eager();
    net.idle_timeout = Duration::from_secs(600);
    net.keep_alive = Duration::from_secs(300);
    let seed = ca.issue("seed").unwrap();
    let same = || Identity::from_pem(ca.cert_pem(), seed.cert_pem(), seed.key_pem()).unwrap();
    let (runtime, first) = start_mortal(same(), nobody.local_addr().unwrap(), net.clone());
    let address = first.local_addr();
    let a = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(net.clone());
    let a = a.peers([address]).start().await.unwrap();
    first.wait_for(&add(&a, "first life"), LIMIT).await.unwrap();
    runtime.shutdown_background();
    drop(first);
    let again = || Node::builder().listen(address).identity(same()).net(net.clone());
    let second = start_when_free(&again).await;
    second.wait_for(&add(&a, "second life"), LIMIT).await.unwrap();
    assert!(has(&second, "first life"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_killed_and_started_again_replaces_its_dead_connection() {
    let ca = Ca::generate("test").unwrap();
    // The idle timeout outlasts the test, so only a response shows that a peer is alive.
    let mut net = eager();
    net.idle_timeout = Duration::from_secs(600);
    net.keep_alive = Duration::from_secs(300);
    let a = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(net.clone());
    let a = a.start().await.unwrap();
    let (runtime, b) = start_mortal(ca.issue("b").unwrap(), a.local_addr(), net.clone());
    let (token, port) = (add(&b, "first life"), b.local_addr());
    a.wait_for(&token, LIMIT).await.unwrap();
    runtime.shutdown_background();
    drop(b);
    // The new process has another address. Only the missing response shows that the old one is dead.
    let (runtime, b) = start_mortal(ca.issue("b").unwrap(), a.local_addr(), net.clone());
    assert_ne!(b.local_addr(), port);
    let token = add(&b, "second life");
    a.wait_for(&token, LIMIT).await.unwrap();
    until("one link", || a.status().unwrap().links.len() == 1 && has(&b, "first life")).await;
    runtime.shutdown_background();
}

#[tokio::test(start_paused = true)]
async fn a_link_on_which_nothing_is_said_outlives_the_silence_that_ends_one() {
    pace();
    let mut net = eager();
    (net.idle_timeout, net.keep_alive) = (Duration::from_secs(1), Duration::from_millis(250));
    is_kept_in_silence(&net, &net).await;
}

/// The lower idle timeout ends the link, and each side knows only its own.
#[tokio::test(start_paused = true)]
async fn a_quiet_link_is_kept_though_one_side_bears_silence_for_longer() {
    pace();
    let (mut short, mut long) = (eager(), eager());
    (short.idle_timeout, short.keep_alive) = (Duration::from_secs(1), Duration::from_millis(500));
    (long.idle_timeout, long.keep_alive) = (Duration::from_secs(600), Duration::from_secs(300));
    is_kept_in_silence(&short, &long).await;
    is_kept_in_silence(&long, &short).await;
}

/// The protocol sends nothing for an hour, so that only the transport keeps the link alive.
async fn is_kept_in_silence(accepts: &NetConfig, dials: &NetConfig) {
    let ca = Ca::generate("test").unwrap();
    let mut config = Config::new("test");
    config.exchange_every = Duration::from_secs(3_600);
    config.exchange_every_idle = config.exchange_every;
    let builder = |name, net: &NetConfig| {
        let node = Node::<Set>::builder().listen(loopback()).identity(ca.issue(name).unwrap());
        node.net(net.clone()).config(config.clone())
    };
    let a = builder("a", accepts).start().await.unwrap();
    let b = builder("b", dials).peers([a.local_addr()]).start().await.unwrap();
    until("linked", || peers(&a) == 1 && peers(&b) == 1).await;
    tokio::time::sleep(accepts.idle_timeout.min(dials.idle_timeout) * 5 / 2).await;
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
    let there = b.local_addr();
    assert_eq!((a.add_peer(there), a.add_peer(there.to_string())), (Ok(true), Ok(false)), "dialled once");
    let nowhere = NodeError::PeerAddress { address: "nowhere".to_owned() };
    assert_eq!(a.add_peer("nowhere"), Err(nowhere));
    until("linked", || peers(&a) == 1 && peers(&b) == 1).await;
    assert_eq!(known(&a, "b").unwrap().configured, Some(there.to_string()));

    assert!(a.remove_peer(there) && !a.remove_peer(there));
    let KnownPeer { configured, state, .. } = known(&a, "b").unwrap();
    assert_eq!((configured, state), (None, LinkState::Up), "the link stays");
    b.shutdown().await;
    until("it is down", || known(&a, "b").unwrap().state == LinkState::Down).await;
    let dialled = a.status().unwrap().connections.dialled;
    // Waits three times the longest possible backoff before another attempt.
    tokio::time::sleep(3 * eager().dial_backoff_min).await;
    assert_eq!(a.status().unwrap().connections.dialled, dialled);
}

/// A dropped QUIC connection sends the same close code as a graceful shutdown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_drops_its_connection_is_not_said_to_have_stopped() {
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let mallory = Member::dial(&ca.issue("mallory").unwrap(), a.local_addr()).await;
    until("linked", || a.status().unwrap().links.len() == 1).await;
    // Close explicitly, as dropping the connection would. Dropping the member would end the stream too, and that packet
    // could be sent first.
    mallory.connection.close(0_u8.into(), b"");
    until("it is gone", || a.status().unwrap().links.is_empty()).await;
    let error = known(&a, "mallory").unwrap().last_error;
    assert!(matches!(error, Some(LinkError::Lost { .. })), "{error:?}");
}
