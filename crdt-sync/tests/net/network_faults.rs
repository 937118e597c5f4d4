//! Replication under network faults: loss, MTU black holes, address changes, one-way partitions and stalls.

use std::time::Duration;

use crdt_sync::certs::Ca;
use crdt_sync::proto::Config;
use crdt_sync::{LinkState, Node};
use tokio::time::Instant;

use crate::net::proxy::{Conditions, IDEAL, Proxy};
use crate::net::support::{
    LIMIT, Set, add, builder, fast_net, has, known_peer, loopback, noise, pace, peers, reserved,
    short_idle_net, start, start_killable, start_when_free, until,
};

/// Starts two nodes. The second dials the first through a proxy.
async fn proxied_pair(seed: u64) -> (Node<Set>, Node<Set>, Proxy) {
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let proxy = Proxy::start(a.local_addr(), seed).await;
    let b = builder(&ca, "b").net(short_idle_net()).peers([proxy.address]).start().await.unwrap();
    until("linked", || peers(&a) == 1 && peers(&b) == 1).await;
    (a, b, proxy)
}

fn connections_made(node: &Node<Set>) -> u64 {
    node.status().unwrap().connections.made
}

fn elements(node: &Node<Set>) -> Vec<String> {
    node.read(|set| set.sorted().into_iter().cloned().collect()).unwrap()
}

/// First, 30% of the packets are lost, 10% duplicated and 20% delayed. Then an outage outlasts the idle timeout.
#[tokio::test(start_paused = true)]
async fn replicas_converge_despite_packet_loss_and_an_outage() {
    pace();
    let (a, b, proxy) = proxied_pair(1).await;
    let lossy = Conditions { loss_rate: 0.3, duplicate_rate: 0.1, reorder_rate: 0.2, ..IDEAL };
    proxy.set_conditions(lossy);
    let write = |range: std::ops::Range<u32>| {
        for n in range {
            add(&a, &format!("a {n:03}"));
            add(&b, &format!("b {n:03}"));
        }
    };
    for n in 0..50 {
        write(n..n + 1);
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    until("what was written in the storm", || elements(&a).len() == 100 && elements(&b).len() == 100).await;
    proxy.set_conditions(Conditions { drop_upstream: true, drop_downstream: true, ..IDEAL });
    for n in 0..25 {
        a.update(|set| set.remove(&format!("b {n:03}"))).unwrap();
        b.update(|set| set.remove(&format!("a {n:03}"))).unwrap();
    }
    write(50..75);
    until("both notice", || peers(&a) == 0 && peers(&b) == 0).await;
    proxy.set_conditions(lossy);
    let expected: Vec<String> =
        ["a", "b"].iter().flat_map(|node| (25..75).map(move |n| format!("{node} {n:03}"))).collect();
    until("everything", || elements(&a) == expected && elements(&b) == expected).await;
    assert_eq!(a.fingerprint(), b.fingerprint());
}

/// A tunnel drops long packets without an error: from the beginning, or suddenly after they had passed.
#[tokio::test(start_paused = true)]
async fn a_link_survives_an_mtu_black_hole() {
    pace();
    let small_mtu = Conditions { mtu: 1_250, ..IDEAL };
    let long = |n: usize| format!("{n} {}", noise(n, 20_000));
    for wide_at_first in [false, true] {
        let ca = Ca::generate("test").unwrap();
        let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
        let proxy = Proxy::start(a.local_addr(), 2).await;
        proxy.set_conditions(if wide_at_first { IDEAL } else { small_mtu });
        let b = builder(&ca, "b").net(short_idle_net()).peers([proxy.address]).start().await.unwrap();
        until("linked", || peers(&a) == 1 && peers(&b) == 1).await;
        let token = add(&a, &long(0));
        b.wait_for(&token, LIMIT).await.unwrap();
        if wide_at_first {
            until("long packets were tried, and used", || {
                add(&a, &long(1));
                proxy.longest_seen() > 1_400
            })
            .await;
            proxy.set_conditions(small_mtu);
        }
        let (token_a, token_b) = (add(&a, &long(2)), add(&b, &long(3)));
        a.wait_for(&token_b, LIMIT).await.unwrap();
        b.wait_for(&token_a, LIMIT).await.unwrap();
        assert_eq!((connections_made(&a), connections_made(&b)), (1, 1), "wide at first: {wide_at_first}");
    }
}

/// The address of a peer changes several times during a connection.
#[tokio::test(start_paused = true)]
async fn a_peer_whose_address_changes_keeps_its_connection_and_its_name() {
    pace();
    let (a, b, proxy) = proxied_pair(3).await;
    let mut address = known_peer(&a, "b").unwrap().address;
    for n in 0..3 {
        proxy.rebind();
        let (token_a, token_b) = (add(&a, &format!("a {n}")), add(&b, &format!("b {n}")));
        a.wait_for(&token_b, LIMIT).await.unwrap();
        b.wait_for(&token_a, LIMIT).await.unwrap();
        let now = || Some(a.status().unwrap().links[0].address);
        until("it is elsewhere", || now() != address).await;
        address = now();
    }
    assert_eq!((connections_made(&a), connections_made(&b)), (1, 1), "on one connection");
    assert_eq!(known_peer(&a, "b").unwrap().state, LinkState::Up);
}

/// First `y` appears at the address of `x`, then `x` at the address of `y`. Only `a` dials.
#[tokio::test(start_paused = true)]
async fn peers_that_have_swapped_their_addresses_are_both_found() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let x = start(ca.issue("x").unwrap(), loopback(), &[]).await;
    let y = start(ca.issue("y").unwrap(), loopback(), &[]).await;
    let (one, other) = (Proxy::start(x.local_addr(), 7).await, Proxy::start(y.local_addr(), 8).await);
    let mut net = fast_net();
    (net.idle_timeout, net.keep_alive) = (Duration::from_secs(1), Duration::from_millis(250));
    // The backoff makes the redial of a lost link start this much later than the other dial.
    (net.dial_backoff_min, net.dial_backoff_max) = (Duration::from_millis(500), Duration::from_millis(500));
    let a = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(net);
    let a = a.peers([one.address, other.address]).start().await.unwrap();
    until("both are linked", || peers(&a) == 2).await;
    one.redirect(y.local_addr());
    until("x is lost, and y is met in its place", || {
        peers(&a) == 1 && a.status().unwrap().peers[0].name.as_deref() == Some("y")
    })
    .await;
    other.redirect(x.local_addr());
    until("both are linked again", || peers(&a) == 2).await;
}

/// The configured address of a peer leads to the node itself for a while. This happens if hosts have swapped
/// addresses, or if a name was looked up too early.
///
/// The node resolves the name again.
#[tokio::test(start_paused = true)]
async fn an_address_that_led_back_to_the_node_itself_is_dialled_again() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let local_address = reserved();
    let proxy = Proxy::start(local_address, 6).await;
    let a = start_when_free(&|| builder(&ca, "a").listen(local_address).peers([proxy.address])).await;
    until("it meets itself", || a.status().unwrap().peers[0].state == LinkState::Own).await;
    let b = start(ca.issue("b").unwrap(), loopback(), &[]).await;
    proxy.redirect(b.local_addr());
    until("it meets another", || peers(&a) == 1 && peers(&b) == 1).await;
}

/// Packets from `b` to `a` are lost, but packets from `a` to `b` arrive. `c` is linked to both.
///
/// The one-way connection stays closed while the fault lasts.
#[tokio::test(start_paused = true)]
async fn a_one_way_partition_closes_the_link_and_a_third_node_relays_updates() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let c = start(ca.issue("c").unwrap(), loopback(), &[a.local_addr()]).await;
    let proxy = Proxy::start(a.local_addr(), 4).await;
    let mut net = fast_net();
    (net.idle_timeout, net.handshake_timeout) = (Duration::from_secs(1), Duration::from_millis(500));
    let b = Node::<Set>::builder().listen(loopback()).identity(ca.issue("b").unwrap()).net(net);
    let b = b.peers([proxy.address, c.local_addr()]).start().await.unwrap();
    until("all are linked", || [&a, &b, &c].iter().all(|node| peers(node) == 2)).await;
    proxy.set_conditions(Conditions { drop_upstream: true, ..IDEAL });
    let (token_a, token_b) = (add(&a, "from a"), add(&b, "from b"));
    b.wait_for(&token_a, LIMIT).await.unwrap();
    a.wait_for(&token_b, LIMIT).await.unwrap();
    until("both give it up", || peers(&a) == 1 && peers(&b) == 1).await;
    let before = [connections_made(&a), connections_made(&b)];
    assert_eq!((before, connections_made(&c)), ([2, 2], 2));
    let tries = |node: &Node<Set>| node.status().unwrap().connections.dials_failed;
    let tried = tries(&b);
    until("b tries again", || tries(&b) > tried).await;
    assert_eq!([connections_made(&a), connections_made(&b)], before, "nobody takes it for a connection");
    assert_eq!(connections_made(&c), 2, "nor is anything else disturbed");
    proxy.set_conditions(IDEAL);
    until("it is there again", || peers(&a) == 2 && peers(&b) == 2).await;
    assert!(has(&a, "from b") && has(&b, "from a"));
}

#[tokio::test(start_paused = true)]
async fn both_ends_give_up_a_silent_link_after_the_idle_timeout() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let mut net = crdt_sync::NetConfig::default();
    net.dial_members = false;
    let node = |name| builder(&ca, name).listen(loopback()).net(net.clone());
    let a = node("a").start().await.unwrap();
    let proxy = Proxy::start(a.local_addr(), 4).await;
    let b = node("b").peers([proxy.address]).start().await.unwrap();
    until("they are linked", || peers(&a) == 1 && peers(&b) == 1).await;
    // From now on, the nodes seldom send a packet.
    tokio::time::sleep(2 * net.idle_timeout).await;
    proxy.set_conditions(Conditions { drop_upstream: true, drop_downstream: true, ..IDEAL });
    until("both have given up the link", || {
        let links = [&a, &b].map(|node| node.status().unwrap().links).concat();
        assert!(links.iter().all(|link| link.since_heard < Duration::from_millis(11_500)), "{links:?}");
        links.is_empty()
    })
    .await;
}

/// The threads of a node are blocked for longer than its connections live.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_node_recovers_and_does_not_block_others() {
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let c = start(ca.issue("c").unwrap(), loopback(), &[a.local_addr()]).await;
    let mut net = fast_net();
    (net.idle_timeout, net.keep_alive) = (Duration::from_secs(1), Duration::from_millis(250));
    let (runtime, b) = start_killable(ca.issue("b").unwrap(), a.local_addr(), net);
    until("all are linked", || peers(&a) == 2).await;
    let (release, stall) = std::sync::mpsc::sync_channel::<()>(0);
    runtime.spawn(async move { stall.recv_timeout(2 * LIMIT) });
    add(&b, "written while nothing moves");
    let others_go_on = async {
        for n in (0..).take_while(|_| peers(&a) == 2) {
            c.wait_for(&add(&a, &format!("meanwhile {n}")), LIMIT).await.unwrap();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(LIMIT, others_go_on).await.expect("a does not wait for it");
    c.wait_for(&add(&a, "without b"), LIMIT).await.unwrap();
    drop(release);
    until("it is back", || peers(&a) == 2 && has(&a, "written while nothing moves")).await;
    until("it has everything", || a.fingerprint() == b.fingerprint()).await;
    assert_eq!(connections_made(&c), 1);
    runtime.shutdown_background();
}

/// A state transfer saturates a slow link for seconds. The donor's acks must not queue behind all the data that the
/// transport could buffer.
#[tokio::test(start_paused = true)]
async fn acks_do_not_queue_behind_a_state_transfer_on_a_slow_link() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let mut config = Config::new("test");
    (config.max_update_bytes, config.log_bytes) = (64 << 10, 64 << 10);
    let node = |name| {
        let node = Node::<Set>::builder().listen(loopback()).identity(ca.issue(name).unwrap());
        node.net(fast_net()).config(config.clone())
    };
    let a = node("a").start().await.unwrap();
    for n in 0..400 {
        add(&a, &format!("{n} {}", noise(n, 10_000)));
    }
    let proxy = Proxy::start(a.local_addr(), 5).await;
    proxy.set_conditions(Conditions { bytes_per_second: 1e6, ..IDEAL });
    let b = node("b").peers([proxy.address]).start().await.unwrap();
    let limits = || b.status().unwrap().engine.limits;
    let has_chunks = || limits().iter().any(|line| line.limit == "max_pending_bytes" && line.used > 200_000);
    until("the walk is under way", has_chunks).await;
    let mut waited = Vec::new();
    for n in 0..5 {
        let (started_at, token) = (Instant::now(), add(&b, &format!("from b {n}")));
        b.replicated(&token, 1, LIMIT).await.unwrap();
        waited.push(started_at.elapsed());
    }
    assert!(b.status().unwrap().engine.receiving_walk.is_some(), "it went on all the time: {waited:?}");
    waited.sort();
    assert!(waited[2] < Duration::from_millis(500), "{waited:?}: a megabyte takes a second");
}

/// A packet takes 100 ms. The congestion window of the new connection grows with each round trip. The send
/// window has to follow it while one long frame is written, or the transfer takes 7 s.
#[tokio::test(start_paused = true)]
async fn a_long_first_update_over_a_long_path_takes_a_few_round_trips() {
    pace();
    let (a, b, proxy) = proxied_pair(9).await;
    proxy.set_conditions(Conditions { latency: Duration::from_millis(100), ..IDEAL });
    let started_at = Instant::now();
    let token = add(&a, &noise(0, 900_000));
    b.wait_for(&token, LIMIT).await.unwrap();
    assert!(started_at.elapsed() < Duration::from_millis(4_500), "{:?}", started_at.elapsed());
}
