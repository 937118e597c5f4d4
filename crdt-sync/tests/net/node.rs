//! The public API of `Node`: writes, waits, subscriptions, shutdown and startup errors.

use std::error::Error;
use std::fmt::Debug;
use std::time::{Duration, SystemTime};

use crdt_core::{BoundedCounter, Doc, InsufficientRights, OrSetEditor};
use crdt_sync::certs::Ca;
use crdt_sync::proto::{Config, Event, PeerState, UpdateError};
use crdt_sync::{NetConfig, Node, NodeError, Notice, Reason, StartError, TryError, WaitError};
use tokio::time::timeout;

use crate::net::support::{
    LIMIT, Set, add, cluster, fast_net, has, loopback, peers, start, start_killable, until,
};

const SHORT_WAIT: Duration = Duration::from_millis(300);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_show_every_write_and_every_removal() {
    let nodes = cluster(&["a", "b", "c"]).await;
    for (at, node) in nodes.iter().enumerate() {
        add(node, &format!("from {at}"));
        add(node, &format!("gone {at}"));
    }
    for node in &nodes {
        until("all six", || node.read(|set| set.len()) == Ok(6)).await;
    }
    for (at, node) in nodes.iter().enumerate() {
        let other = format!("gone {}", (at + 1) % 3);
        assert!(node.update(|set| set.remove(&other)).expect("a small update").value);
    }
    for node in &nodes {
        until("three are left", || node.read(|set| set.len()) == Ok(3)).await;
        assert!((0..3).all(|at| has(node, &format!("from {at}"))));
    }
    let fingerprints: Vec<_> = nodes.iter().map(|node| node.fingerprint().unwrap()).collect();
    assert!(fingerprints.windows(2).all(|pair| pair[0] == pair[1]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_supports_read_your_writes_and_replication_waits() {
    let nodes = cluster(&["a", "b", "c"]).await;
    let token = add(&nodes[0], "x");
    nodes[1].wait_for(&token, LIMIT).await.unwrap();
    assert!(has(&nodes[1], "x"));
    nodes[0].replicated(&token, 2, LIMIT).await.unwrap();
    let refused = nodes[0].replicated(&token, 3, SHORT_WAIT).await;
    assert_eq!(
        refused,
        Err(WaitError::NotReplicated { waited: SHORT_WAIT, wanted: 3, replicas: 2, linked: 2 })
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_across_a_partition_returns_the_number_of_missing_updates() {
    let nodes = cluster(&["a", "b"]).await;
    nodes[0].cut(None);
    until("the link is gone", || nodes[1].status().unwrap().links.is_empty()).await;
    let token = add(&nodes[0], "x");
    let waited = nodes[1].wait_for(&token, SHORT_WAIT).await;
    assert_eq!(waited, Err(WaitError::Timeout { waited: SHORT_WAIT, missing: 1 }));
    nodes[0].heal();
    nodes[1].wait_for(&token, LIMIT).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_node_defers_updates_until_it_thaws() {
    let nodes = cluster(&["a", "b"]).await;
    nodes[1].freeze().unwrap();
    let token = add(&nodes[0], "x");
    nodes[0].replicated(&token, 1, LIMIT).await.unwrap();
    assert!(!has(&nodes[1], "x"));
    assert_eq!(nodes[1].status().unwrap().engine.held, 1);
    let refused = nodes[1].update(|set| set.insert("y".to_owned()));
    assert_eq!(refused.unwrap_err(), NodeError::Update(UpdateError::Frozen));
    let waits = {
        let (node, token) = (nodes[1].clone(), token.clone());
        tokio::spawn(async move { node.wait_for(&token, LIMIT).await })
    };
    nodes[1].thaw().await.unwrap();
    waits.await.unwrap().unwrap();
    assert!(has(&nodes[1], "x"));
    let token = add(&nodes[1], "y");
    nodes[0].wait_for(&token, LIMIT).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_can_be_frozen_from_the_start() {
    let ca = Ca::generate("test").unwrap();
    let tokyo = start(ca.issue("tokyo").unwrap(), loopback(), &[]).await;
    let token = add(&tokyo, "x");
    let paris = Node::<Set>::builder().listen(loopback()).identity(ca.issue("paris").unwrap());
    let paris = paris.peers([tokyo.local_addr()]).frozen().start().await.unwrap();
    until("it is held", || paris.status().unwrap().engine.held == 1).await;
    assert!(!has(&paris, "x"));
    paris.thaw().await.unwrap();
    paris.wait_for(&token, LIMIT).await.unwrap();
}

#[tokio::test]
async fn calling_a_node_from_within_itself_is_an_error() {
    let node = &cluster(&["a"]).await[0];
    let inner = node.update(|_| node.update(|set| set.insert("x".to_owned())).unwrap_err()).unwrap();
    assert_eq!(inner.value, NodeError::Reentrant);
    let inner = node.read(|_| node.read(|set| set.len()));
    assert_eq!(inner, Ok(Err(NodeError::Reentrant)));
    assert_eq!(node.read(|_| node.status().map(|_| ())), Ok(Err(NodeError::Reentrant)));
    add(node, "after");
    assert!(has(node, "after") && !has(node, "x"));
}

#[tokio::test]
#[cfg(feature = "host")]
async fn a_nested_call_without_an_error_type_panics_and_writes_nothing() {
    let node = &cluster(&["a"]).await[0];
    let host = node.host();
    let named = host.open::<Set>("named").await.unwrap();
    let calls: [&dyn Fn(); 3] = [&|| _ = host.members(), &|| _ = host.status(), &|| _ = named.status()];
    for call in calls {
        let update = || {
            node.update(|set| {
                set.insert("half".to_owned());
                call();
            })
        };
        let panic = std::panic::catch_unwind(std::panic::AssertUnwindSafe(update)).unwrap_err();
        assert_eq!(panic.downcast_ref::<String>(), Some(&NodeError::Reentrant.to_string()));
    }
    add(node, "after");
    assert!(has(node, "after") && !has(node, "half"));
}

#[tokio::test]
#[cfg(feature = "host")]
async fn the_host_can_be_read_within_a_read_while_a_writer_waits() {
    let node = &cluster(&["a"]).await[0];
    std::thread::scope(|scope| {
        let read = |_: &Doc<Set>| {
            scope.spawn(|| add(node, "x"));
            std::thread::sleep(Duration::from_millis(20));
            (node.host().members().len(), node.host().status().name)
        };
        assert_eq!(node.read(read), Ok((0, "a".to_owned())));
    });
    assert!(has(node, "x"));
}

#[tokio::test]
async fn a_panic_or_an_error_in_a_closure_rolls_the_update_back() {
    let node = cluster(&["a"]).await.remove(0);
    let panicking = node.clone();
    let panicked = tokio::task::spawn_blocking(move || {
        panicking.update(|set| {
            set.insert("half".to_owned());
            panic!("on purpose");
        })
    });
    assert!(panicked.await.is_err());
    let failed = node.try_update(|set| {
        set.insert("half".to_owned());
        Err::<(), _>("no")
    });
    assert_eq!(failed.unwrap_err(), TryError::Closure("no"));
    let screen = node.read(Doc::observe).unwrap();
    add(&node, "whole");
    let take = |set: OrSetEditor<'_, String>| if set.remove("whole") { Ok(()) } else { Err("not shown") };
    assert_eq!(node.try_update_observed(&screen, take).unwrap_err(), TryError::Closure("not shown"));
    assert_eq!(node.read(|set| set.len()), Ok(1));
    let screen = node.read(Doc::observe).unwrap();
    assert!(node.try_update_observed(&screen, take).unwrap().update.is_some());
    assert_eq!(node.read(|set| set.len()), Ok(0));
}

#[tokio::test]
async fn an_oversized_update_is_rejected_by_the_writing_node() {
    let ca = Ca::generate("test").unwrap();
    let mut config = Config::new("test");
    config.max_update_bytes = 1024;
    let node = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).config(config);
    let node = node.start().await.unwrap();
    let refused = node.update(|set| set.insert("x".repeat(2_000)));
    assert!(matches!(refused, Err(NodeError::Update(UpdateError::TooLarge { allowed: 1024, .. }))));
    let message = refused.unwrap_err().to_string();
    assert!(message.ends_with("smaller updates, for example with `update_each`"), "{message}");
    assert_eq!(node.read(|set| set.len()), Ok(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_subscriber_gets_a_lag_notice_and_can_resume() {
    let ca = Ca::generate("test").unwrap();
    let mut net = NetConfig::default();
    net.subscriber_events = 4;
    let node = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(net);
    let node = node.start().await.unwrap();
    let mut events = node.subscribe();
    for n in 0..10 {
        add(&node, &n.to_string());
    }
    let Some(Notice::Lagged { missed, resume }) = events.next().await else { panic!("not told") };
    assert_eq!((missed, resume.updates().len()), (6, 10));
    for _ in 0..4 {
        assert!(matches!(events.next().await, Some(Notice::Event(_))));
    }
    drop(node);
    assert!(events.next().await.is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_right_before_shutdown_reaches_a_peer() {
    let nodes = cluster(&["a", "b"]).await;
    for n in 0..500 {
        add(&nodes[0], &n.to_string());
    }
    assert!(nodes[0].shutdown().await);
    assert_eq!(nodes[1].read(|set| set.len()), Ok(500));
    assert_eq!(nodes[0].update(|set| set.clear()).unwrap_err(), NodeError::Stopped);
    assert_eq!(nodes[0].read(|set| set.len()), Ok(500));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_returns_false_if_no_store_or_peer_has_the_data() {
    let nodes = cluster(&["a", "b"]).await;
    let token = add(&nodes[0], "x");
    nodes[1].wait_for(&token, LIMIT).await.unwrap();
    assert!(nodes[0].shutdown().await, "b has it");
    until("a is gone", || peers(&nodes[1]) == 0).await;
    assert!(!nodes[1].shutdown().await, "it is in no store, and no node is left");
    let empty = cluster(&["c"]).await.remove(0);
    assert!(empty.shutdown().await, "there was nothing to lose");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_borrowed_runtime_has_ended_rejects_writes_and_can_be_shut_down() {
    let ca = Ca::generate("test").unwrap();
    let black_hole = std::net::UdpSocket::bind(loopback()).unwrap();
    let (runtime, a) = start_killable(ca.issue("a").unwrap(), black_hole.local_addr().unwrap(), fast_net());
    let token = add(&a, "x");
    let waits = {
        let (a, token) = (a.clone(), token.clone());
        tokio::spawn(async move { a.replicated(&token, 1, Duration::MAX).await })
    };
    runtime.shutdown_background();
    let refused = || a.update(|set| set.insert("x".to_owned())).map(|_| ());
    until("it notices", || refused() == Err(NodeError::Stopped)).await;
    assert_eq!(waits.await.unwrap(), Err(WaitError::Node(NodeError::Stopped)));
    assert_eq!(a.add_peer("127.0.0.1:1"), Err(NodeError::Stopped));
    assert_eq!(a.readiness().reasons, [Reason::Stopped]);
    assert!(!a.readiness().is_ready());
    assert!(has(&a, "x"), "reads go on");
    // The shutdown works even without a runtime.
    let shut = std::thread::spawn(move || {
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        let mut shutdown = std::pin::pin!(a.shutdown());
        (shutdown.as_mut().poll(&mut context), write_error(&a))
    });
    assert_eq!(shut.join().unwrap(), (std::task::Poll::Ready(false), NodeError::Stopped));
}

fn write_error(node: &Node<Set>) -> NodeError {
    node.update(|set| set.clear()).unwrap_err()
}

/// An extreme setting means "no limit", or is rejected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timeout_of_duration_max_means_no_timeout() {
    let ca = Ca::generate("test").unwrap();
    let mut net = fast_net();
    (net.subscriber_events, net.drain_timeout) = (usize::MAX, Duration::MAX);
    let mut config = Config::new("test");
    (config.hello_timeout, config.max_drift) = (Duration::MAX, Duration::MAX);
    let a = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).config(config);
    let a = a.net(net).start().await;
    // Extreme settings may be rejected, but must not cause a panic.
    let Ok(a) = a else { return assert!(matches!(a, Err(StartError::Config(_)))) };
    let b = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    let token = add(&a, "x");
    b.wait_for(&token, Duration::MAX).await.unwrap();
    a.replicated(&token, 1, Duration::MAX).await.unwrap();
    assert_eq!(a.durable(&token, Duration::MAX).await, Err(WaitError::Volatile));
    assert!(timeout(LIMIT, a.shutdown()).await.unwrap());
}

#[test]
fn certificate_validity_is_clamped_to_the_year_9999() {
    let (ca, now) = (Ca::generate("test").unwrap(), SystemTime::now());
    let last = SystemTime::UNIX_EPOCH + Duration::from_secs(253_402_300_799);
    let centuries = Duration::from_secs(100_000 * 365 * 24 * 3600);
    for life in [centuries, Duration::MAX] {
        assert_eq!(ca.issue_for("a", now, life).unwrap().ends(), Some(last));
    }
    // Windows has only times from the year 1601 to about 30,000.
    assert_eq!(ca.issue_for("a", now + centuries / 5, Duration::ZERO).unwrap().ends(), Some(last));
    let past = if cfg!(windows) { centuries / 300 } else { centuries };
    let old = ca.issue_for("a", SystemTime::UNIX_EPOCH - past, past).unwrap().ends().unwrap();
    assert!(old <= SystemTime::UNIX_EPOCH + Duration::from_secs(1), "{old:?}");
}

/// Tokyo creates all escrow rights. After its shutdown, London can spend the remaining ones.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_transfers_escrow_rights_to_a_peer() {
    let ca = Ca::generate("test").unwrap();
    let builder = |name: &str| {
        Node::<BoundedCounter>::builder().listen(loopback()).identity(ca.issue(name).unwrap()).net(fast_net())
    };
    let tokyo = builder("tokyo").start().await.unwrap();
    let london = builder("london").peers([tokyo.local_addr()]).start().await.unwrap();
    let up = |node: &Node<BoundedCounter>| {
        node.status().unwrap().engine.peers.iter().any(|peer| peer.state == PeerState::Live)
    };
    until("linked", || up(&tokyo) && up(&london)).await;
    let stocked = tokyo.update(|stock| stock.add(100)).unwrap();
    london.wait_for(&stocked.token, LIMIT).await.unwrap();
    until("sold", || london.try_update(|stock| stock.sub(1)).is_ok()).await;
    assert!(tokyo.shutdown().await);
    london.try_update(|stock| stock.sub(99)).unwrap();
    assert_eq!(london.read(|stock| (stock.value(), stock.holders())), Ok((0, vec![])));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_outside_the_allowed_networks_gets_no_response() {
    let ca = Ca::generate("test").unwrap();
    let builder = |name: &str| Node::<Set>::builder().listen(loopback()).identity(ca.issue(name).unwrap());
    let shut = builder("a").allow_from(["192.0.2.0/24"]).start().await.unwrap();
    let open = builder("b").allow_from(["192.0.2.0/24", "127.0.0.1"]).start().await.unwrap();
    let c = start(ca.issue("c").unwrap(), loopback(), &[shut.local_addr(), open.local_addr()]).await;
    until("one takes it", || peers(&open) == 1 && peers(&c) > 0).await;
    until("the other is silent", || shut.status().unwrap().connections.turned_away > 0).await;
    assert_eq!((peers(&c), shut.status().unwrap().connections.incoming), (1, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn methods_that_do_not_wait_work_on_any_thread() {
    let ca = Ca::generate("test").unwrap();
    let a = start(ca.issue("a").unwrap(), loopback(), &[]).await;
    let b = start(ca.issue("b").unwrap(), loopback(), &[a.local_addr()]).await;
    until("linked", || peers(&a) == 1 && peers(&b) == 1).await;
    let (node, renewed) = (a.clone(), ca.issue("a").unwrap());
    let elsewhere = std::thread::spawn(move || {
        let token = add(&node, "x");
        assert!(has(&node, "x") && node.status().is_ok() && node.token() == Ok(token));
        node.cut(None);
        node.heal();
        assert!(node.revoke("c") && node.reinstate("c"));
        node.reload(renewed).unwrap();
    });
    assert!(elsewhere.join().is_ok(), "it needs the runtime");
    until("linked again", || has(&b, "x") && peers(&a) == 1).await;
}

#[test]
fn a_flattened_error_keeps_its_type() {
    let insufficient = InsufficientRights { asked: 6, held: 5 };
    let of_closure = TryError::<Box<dyn Error>>::Closure(insufficient.into());
    assert_eq!(of_closure.flatten().downcast_ref(), Some(&insufficient));
    let of_node = TryError::<Box<dyn Error + Send + Sync>>::Node(NodeError::Stopped);
    assert_eq!(of_node.flatten().downcast_ref(), Some(&NodeError::Stopped));
}

#[test]
fn wrapping_errors_expose_their_source() {
    let refused = InsufficientRights { asked: 6, held: 5 };
    let error = TryError::Closure(refused);
    assert_eq!(error.source().and_then(|source| source.downcast_ref()), Some(&refused));
    let frozen = NodeError::Update(UpdateError::Frozen);
    assert_eq!(frozen.source().and_then(|source| source.downcast_ref()), Some(&UpdateError::Frozen));
    let waited = WaitError::Node(frozen.clone());
    assert_eq!(waited.source().and_then(|source| source.downcast_ref()), Some(&frozen));
}

/// Programs keep these handles in structs that derive `Debug`, and share them between threads.
#[tokio::test]
async fn handles_implement_debug_and_are_thread_safe() {
    fn debug_text(handle: &(impl Send + Debug)) -> String {
        format!("{handle:?}")
    }
    fn assert_sync_clone(_: &(impl Sync + Clone)) {}

    let ca = Ca::generate("test").unwrap();
    let builder = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap());
    assert!(debug_text(&builder).contains("crdt://test/a"));
    let node = builder.start().await.unwrap();
    assert_sync_clone(&node);
    let within = node.update(|_| debug_text(&node)).unwrap().value;
    assert!(within.contains(r#"name: "a""#), "{within}");
    assert!(debug_text(&node.subscribe()).contains(r#""a""#));
}

#[tokio::test]
async fn a_node_with_invalid_settings_does_not_start() {
    let ca = Ca::generate("test").unwrap();
    let builder = || Node::<Set>::builder();
    let missing = builder().identity(ca.issue("a").unwrap()).start().await.err();
    assert!(matches!(missing, Some(StartError::Missing { .. })));
    let missing = builder().listen(loopback()).start().await.err();
    assert!(matches!(missing, Some(StartError::Missing { .. })));
    let mut net = NetConfig::default();
    net.keep_alive = Duration::ZERO;
    let bad = builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(net).start().await.err();
    assert!(matches!(bad, Some(StartError::Config(error)) if error.field == "keep_alive"));
    let nobody = builder().listen(loopback()).identity(ca.issue("a").unwrap()).peer("x:1", "two words");
    assert!(
        matches!(nobody.start().await.err(), Some(StartError::Identity { reason }) if reason.contains("two words"))
    );
    let nowhere = builder().listen(loopback()).identity(ca.issue("a").unwrap()).peers(["b:1", "10.0.0.2"]);
    let Some(error @ StartError::PeerAddress { .. }) = nowhere.start().await.err() else { panic!("no port") };
    assert!(error.to_string().contains("\"10.0.0.2\""), "{error}");
    let network = builder().listen(loopback()).identity(ca.issue("a").unwrap()).allow_from(["10.0.0.0/33"]);
    let Some(error @ StartError::Network { .. }) = network.start().await.err() else { panic!("no network") };
    assert!(error.to_string().contains("\"10.0.0.0/33\""), "{error}");
    let first = builder().listen(loopback()).identity(ca.issue("a").unwrap()).start().await.unwrap();
    let taken = builder().listen(first.local_addr()).identity(ca.issue("b").unwrap()).start().await.err();
    let Some(error @ StartError::Listen { .. }) = taken else { panic!("it is taken") };
    assert!(error.to_string().contains(&first.local_addr().to_string()), "{error}");
}

#[tokio::test]
async fn a_configuration_that_contradicts_the_certificate_does_not_start() {
    let ca = Ca::generate("test").unwrap();
    let start = async |cluster: &str, name: &str| {
        let mut config = Config::new(cluster);
        config.name = name.to_owned();
        let node = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a").unwrap());
        node.config(config).start().await.err()
    };
    let Some(StartError::NotCertified { field, configured, certified }) = start("prod", "a").await else {
        panic!("it started in a cluster that does not know it");
    };
    assert_eq!((field, configured.as_str(), certified.as_str()), ("cluster", "prod", "test"));
    let Some(error @ StartError::NotCertified { field: "name", .. }) = start("test", "b").await else {
        panic!("it started under a name that no peer believes");
    };
    assert!(error.to_string().contains(r#""b""#) && error.to_string().contains(r#""a""#), "{error}");
    assert!(start("test", "").await.is_none() && start("test", "a").await.is_none());
}

#[tokio::test]
async fn many_changes_wake_a_subscriber_once() {
    let node = cluster(&["a"]).await.remove(0);
    let mut changes = node.subscribe();
    (0..5).for_each(|n| drop(add(&node, &n.to_string())));
    assert!(changes.changed().await);
    assert!(timeout(SHORT_WAIT, changes.changed()).await.is_err(), "all five were told");
    add(&node, "one more");
    assert!(changes.changed().await);
}

#[tokio::test]
async fn a_subscription_ends_with_the_shutdown_though_its_reader_holds_the_node() {
    let node = cluster(&["a"]).await.remove(0);
    let mut notices = node.subscribe();
    add(&node, "x");
    node.shutdown().await;
    assert!(matches!(notices.next().await, Some(Notice::Event(Event::Applied { .. }))), "it came before");
    let end = async { while notices.next().await.is_some() {} };
    assert!(timeout(LIMIT, end).await.is_ok(), "it waits for ever");
    assert!(!notices.changed().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_subscriber_sees_updates_in_the_order_of_their_numbers() {
    let node = cluster(&["a"]).await.remove(0);
    let mut events = node.subscribe();
    let writers: Vec<_> = (0..4)
        .map(|writer| {
            let node = node.clone();
            tokio::task::spawn_blocking(move || {
                (0..200).for_each(|n| drop(add(&node, &format!("{writer} {n}"))))
            })
        })
        .collect();
    for writer in writers {
        writer.await.unwrap();
    }
    for seq in 1..=800 {
        let Some(Notice::Event(Event::Applied { update, .. })) = events.next().await else { panic!("{seq}") };
        assert_eq!(update.seq, seq);
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the locked engine can block all threads of the runtime")]
fn a_write_that_acquires_the_lock_after_shutdown_began_is_rejected() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let node = runtime.block_on(cluster(&["a"])).remove(0);
    std::thread::scope(|scope| {
        let writer = node.read(|_| {
            let writer = scope.spawn(|| node.update(|set| set.insert("late".to_owned())).map(drop));
            // The write passes its first check, and waits for this read.
            std::thread::sleep(SHORT_WAIT);
            scope.spawn(|| runtime.block_on(node.shutdown()));
            while node.add_peer("") != Err(NodeError::Stopped) {
                std::thread::sleep(Duration::from_millis(1));
            }
            writer
        });
        assert_eq!(writer.unwrap().join().unwrap(), Err(NodeError::Stopped));
    });
    assert!(!has(&node, "late"));
}
