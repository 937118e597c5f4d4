//! The status and the readiness of a node.

use std::time::{Duration, SystemTime};

use crdt_core::{LwwMap, MvRegister};
use crdt_sync::certs::Ca;
use crdt_sync::proto::Config;
use crdt_sync::status::KnownPeer;
use crdt_sync::{ConflictKind, LinkError, LinkState, Node, Reason, Replicated};

use crate::net::proxy::{Conditions, IDEAL, Proxy};
use crate::net::support::{
    LIMIT, Set, add, builder, cluster, fast_net, known_peer, loopback, pace, peers, reason_names, reserved,
    short_idle_net, start, start_when_free, until,
};

#[tokio::test(start_paused = true)]
async fn the_status_has_the_state_and_the_last_error_of_each_peer() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let black_hole = std::net::UdpSocket::bind(loopback()).unwrap();
    let local_address = reserved();
    let mut net = fast_net();
    net.handshake_timeout = Duration::from_millis(100);
    let seeds = [a.local_addr(), black_hole.local_addr().unwrap(), local_address];
    let b = || builder(&ca, "b").listen(local_address).net(net.clone()).peers(seeds).peers(["no address:1"]);
    let b = start_when_free(&b).await;
    let seed = |at: usize| b.status().unwrap().peers[at].clone();
    until("a is up", || seed(0).state == LinkState::Up && seed(0).lag_updates == Some(0)).await;
    until("nobody answers", || seed(1).last_error == Some(LinkError::Timeout)).await;
    until("its own address", || seed(2).state == LinkState::Own).await;
    until("no address:1", || seed(3).last_error == Some(LinkError::Unresolved)).await;

    let KnownPeer { name, configured, address, reconnects, last_error, .. } = seed(0);
    assert_eq!((name.as_deref(), configured), (Some("a"), Some(a.local_addr().to_string())));
    assert_eq!((address, reconnects, last_error), (Some(a.local_addr()), 0, None));
    assert!(matches!(seed(1).state, LinkState::Dialling | LinkState::Pausing));
    assert!(seed(1).name.is_none() && seed(1).since_heard.is_none() && seed(1).since_error.is_some());
    let seen = known_peer(&a, "b").unwrap();
    assert_eq!((seen.state, seen.configured, seen.address), (LinkState::Up, None, Some(local_address)));
}

#[tokio::test(start_paused = true)]
async fn a_healed_partition_counts_as_a_reconnect_on_both_sides() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let b = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    until("linked", || peers(&a) == 1 && peers(&b) == 1).await;
    a.cut(Some("b"));
    until("cut", || known_peer(&a, "b").unwrap().state == LinkState::Cut).await;
    until("b was told", || known_peer(&b, "a").unwrap().last_error == Some(LinkError::Cut)).await;
    let cut = known_peer(&a, "b").unwrap();
    assert!(cut.lag_updates == Some(0) && cut.since_heard.is_some(), "{cut:?}");
    for element in ["x", "y", "z"] {
        add(&a, element);
    }
    assert_eq!(known_peer(&a, "b").unwrap().lag_updates, Some(3), "it grows while there is no link");
    let absent = a.status().unwrap().engine.absent;
    assert!(absent[0].name == "b" && absent[0].lag_bytes.is_some_and(|bytes| bytes > 0), "{absent:?}");
    until("it grows older", || a.status().unwrap().engine.absent[0].lag > Some(Duration::from_millis(100)))
        .await;
    a.heal();
    until("healed", || peers(&a) == 1 && peers(&b) == 1).await;
    until("b has them", || known_peer(&a, "b").unwrap().lag_updates == Some(0)).await;
    assert!(a.status().unwrap().engine.absent.is_empty());
    assert_eq!((known_peer(&a, "b").unwrap().reconnects, known_peer(&b, "a").unwrap().reconnects), (1, 1));
    let (a, b) = (a.status().unwrap().connections, b.status().unwrap().connections);
    assert_eq!((a.open, a.made, b.open, b.made), (1, 2, 1, 2));
    assert!(b.dialled >= 1 && a.incoming >= 1 && a.dialled + b.dialled >= 2, "{a:?} {b:?}");
}

#[tokio::test(start_paused = true)]
async fn a_silent_peer_shows_before_its_connection_is_lost() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let proxy = Proxy::start(a.local_addr(), 1).await;
    let b = builder(&ca, "b").net(short_idle_net()).peers([proxy.address]).start().await.unwrap();
    let token = add(&b, "x");
    a.wait_for(&token, LIMIT).await.unwrap();
    let silent = |a: &Node<Set>| a.status().unwrap().links.first().map(|link| link.since_heard);
    until("nothing came for a moment", || silent(&a).unwrap() > Duration::from_millis(300)).await;
    until("it keeps the link alive", || silent(&a).unwrap() < Duration::from_millis(100)).await;
    proxy.set_conditions(Conditions { drop_upstream: true, drop_downstream: true, ..IDEAL });
    until("it is silent", || silent(&a).is_some_and(|silent| silent > Duration::from_millis(1_200))).await;
    assert_eq!(known_peer(&a, "b").unwrap().state, LinkState::Up, "it sent something twice a second");
    until("it is lost", || matches!(known_peer(&a, "b").unwrap().last_error, Some(LinkError::Lost { .. })))
        .await;
    until("it is down, since a does not dial it", || known_peer(&a, "b").unwrap().state == LinkState::Down)
        .await;
    let lost = known_peer(&a, "b").unwrap();
    assert!(lost.since_heard.unwrap() > Duration::from_millis(1_500), "{lost:?}");
}

/// Returns the names of all current problems.
fn reasons(node: &Node<Set>) -> Vec<&'static str> {
    reason_names(&node.readiness())
}

const DAY: Duration = Duration::from_secs(24 * 3600);

/// The node serves reads and writes, and reports since when it has been isolated. The status shows each peer's growing
/// lag.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_peers_stays_ready_and_reports_isolation() {
    let nodes = cluster(&["a", "b"]).await;
    nodes[1].wait_ready(LIMIT).await.unwrap();
    assert_eq!((reasons(&nodes[0]), reasons(&nodes[1])), (vec![], vec![]));
    nodes[1].shutdown().await;
    until("it is alone", || reasons(&nodes[0]) == ["isolated"]).await;
    add(&nodes[0], "x");
    let alone = nodes[0].readiness();
    assert!(alone.is_ready() && !alone.needs_restart());
    let Reason::Isolated { since, error } = &alone.reasons[0] else { panic!("{alone}") };
    assert!(*since < LIMIT && *error == Some(LinkError::Stopped), "{alone}");
    let words = alone.to_string();
    assert!(
        words.starts_with("ready, but no peer has been linked for ") && words.contains("stopped"),
        "{words}"
    );
    assert_eq!(reasons(&nodes[1]), ["stopped"]);
    assert!(!nodes[1].readiness().is_ready());
}

#[tokio::test(start_paused = true)]
async fn a_new_node_is_not_ready_while_its_listed_peer_is_silent() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let black_hole = std::net::UdpSocket::bind(loopback()).unwrap();
    let mut net = fast_net();
    net.handshake_timeout = Duration::from_millis(500);
    let a = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(net);
    let a = a.peers([black_hole.local_addr().unwrap()]).start().await.unwrap();
    assert_eq!(reasons(&a), ["joining", "isolated"]);
    assert!(!a.readiness().is_ready());
    assert!(a.wait_ready(Duration::from_secs(3)).await.is_err());
    assert!(a.remove_peer(black_hole.local_addr().unwrap()));
    until("it is on its own", || a.readiness().is_ready()).await;
    let first = start(ca.issue("b").unwrap(), loopback(), &[]).await;
    assert_eq!(reasons(&first), Vec::<&str>::new(), "it has nobody to wait for");
}

/// The node warns 30 days before expiry, and serves its local data afterwards.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_expiry_is_reported_weeks_ahead_and_afterwards() {
    let ca = Ca::generate("test").unwrap();
    let now = SystemTime::now();
    let node = async |life: Duration| start(ca.issue_for("a", now, life).unwrap(), loopback(), &[]).await;
    let long = node(60 * DAY).await;
    assert_eq!(reasons(&long), Vec::<&str>::new());
    let ends = long.status().unwrap().certificate_ends.unwrap();
    assert!(ends <= now + 60 * DAY && ends > now + 59 * DAY);
    let short = node(20 * DAY).await.readiness();
    assert!(short.is_ready());
    assert_eq!(short.reasons.iter().map(Reason::name).collect::<Vec<_>>(), ["certificate_ends"]);
    assert_eq!(short.to_string(), "ready, but the node's certificate expires in 19 days");

    let brief = node(Duration::from_secs(2)).await;
    let (first, ends) = (reasons(&brief), brief.status().unwrap().certificate_ends.unwrap());
    // On a busy machine, the certificate may already have expired.
    assert!(first == ["certificate_ends"] || SystemTime::now() >= ends, "{first:?}");
    until("it ends", || reasons(&brief) == ["certificate_ended"]).await;
    add(&brief, "x");
    assert!(brief.readiness().is_ready(), "it reads and writes");
    brief.reload(ca.issue("a").unwrap()).unwrap();
    assert_eq!(reasons(&brief), Vec::<&str>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readiness_reports_a_locked_or_frozen_document_and_a_nearly_reached_limit() {
    let ca = Ca::generate("test").unwrap();
    let mut config = Config::new("test");
    config.max_replicas = 1;
    let a = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).config(config);
    let a = a.start().await.unwrap();
    let within = a.read(|_| reasons(&a)).unwrap();
    assert_eq!(within, ["busy"], "it cannot be asked from within");
    add(&a, "x");
    let near = a.readiness();
    assert_eq!(near.reasons, [Reason::LimitNear { limit: "max_replicas", used: 1, allowed: 1 }]);
    a.freeze().unwrap();
    assert_eq!(reasons(&a), ["frozen", "limit_near"]);
    assert!(!a.readiness().is_ready());
}

/// Starts two nodes that write before they are linked.
async fn write_concurrently<T: Replicated>(write: impl Fn(&Node<T>, &str)) -> [Node<T>; 2] {
    let ca = Ca::generate("test").unwrap();
    let builder = |name: &str| Node::<T>::builder().listen(loopback()).identity(ca.issue(name).unwrap());
    let a = builder("a").start().await.unwrap();
    let b = builder("b").start().await.unwrap();
    write(&a, "first");
    // If both writes have the same millisecond, either can win.
    tokio::time::sleep(Duration::from_millis(5)).await;
    write(&b, "later");
    a.add_peer(b.local_addr()).unwrap();
    a.wait_for(&b.token().unwrap(), LIMIT).await.unwrap();
    b.wait_for(&a.token().unwrap(), LIMIT).await.unwrap();
    [a, b]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conflicts_are_counted_by_kind_and_stay_listed_after_resolution() {
    type Map = LwwMap<String, String>;
    let set = |node: &Node<Map>, value: &str| {
        node.update(|map| map.insert("title".to_owned(), value.to_owned())).map(|_| ()).unwrap();
    };
    let [a, b] = write_concurrently::<Map>(set).await;
    let counts = |node: &Node<Map>| node.status().unwrap().conflicts;
    until("both have noticed", || counts(&a).replaced == 1 && counts(&b).outdone == 1).await;
    assert_eq!((counts(&a).open, counts(&a).most_siblings, counts(&a).settled), (1, 2, 0));
    let (here, there) = (a.conflicts().remove(0), b.conflicts().remove(0));
    assert_eq!((here.kind, there.kind), (ConflictKind::Replaced, ConflictKind::Outdone));
    let (here, there) = (here.writes.unwrap(), there.writes.unwrap());
    assert_eq!(here, there, "both tell of the same writes");
    assert_eq!(here.others[0].1.1.value.as_deref(), Some("first"));
    assert_eq!(here.shown.1.1.value.as_deref(), Some("later"));

    set(&a, "agreed");
    until("it is settled", || counts(&a).settled == 1 && counts(&b).settled == 1).await;
    assert_eq!((counts(&a).open, counts(&a).most_siblings), (0, 0));
    assert!(a.conflicts()[0].settled_after.is_some_and(|after| after > Duration::ZERO));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn siblings_in_a_multi_value_register_count_as_a_conflict() {
    let [a, b] = write_concurrently::<MvRegister<String>>(|node, value| {
        node.update(|register| register.set(value.to_owned())).map(|_| ()).unwrap();
    })
    .await;
    let shown = |node: &Node<MvRegister<String>>| node.status().unwrap().conflicts.all_shown;
    until("both have noticed", || shown(&a) == 1 && shown(&b) == 1).await;
    assert_eq!(a.conflicts()[0].kind, ConflictKind::AllShown);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_list_of_conflicts_has_a_bound_and_their_count_does_not() {
    type Map = LwwMap<u32, String>;
    let [a, _b] = write_concurrently::<Map>(|node, value| {
        node.update(|map| (0..1_000).for_each(|key| map.insert(key, value.to_owned()))).map(|_| ()).unwrap();
    })
    .await;
    let counts = || a.status().unwrap().conflicts;
    until("all are counted", || counts().replaced + counts().unseen == 1_000).await;
    assert_eq!(a.status().unwrap().engine.counters.conflicts, 1_000);
    assert_eq!((a.conflicts().len(), counts().open), (256, 256));

    // Each value has 100 kB, so that ten of them fit.
    let [a, _b] = write_concurrently::<Map>(|node, value| {
        for key in 0..20 {
            node.update(|map| map.insert(key, value.repeat(10_000))).map(|_| ()).unwrap();
        }
    })
    .await;
    until("all are counted", || a.status().unwrap().conflicts.replaced == 20).await;
    assert!((5..20).contains(&a.conflicts().len()), "{}", a.conflicts().len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn frames_that_wait_for_the_document_are_counted() {
    let nodes = cluster(&["a", "b"]).await;
    let inbound = || nodes[0].status().unwrap().inbound;
    // The scheduler decides when a frame arrives. One of them arrives during a read.
    let waits_during_a_read = || {
        let before = inbound().waited;
        let read = nodes[0].read(|_| {
            add(&nodes[1], "x");
            std::thread::sleep(Duration::from_millis(300));
        });
        read.unwrap();
        // The wait counts when it ends.
        std::thread::sleep(Duration::from_millis(20));
        inbound().waited > before + Duration::from_millis(100)
    };
    until("a frame waits", waits_during_a_read).await;
    assert!(inbound().most >= 1, "{:?}", inbound());
    until("nothing waits", || nodes[0].status().unwrap().inbound.waiting == 0).await;
}
