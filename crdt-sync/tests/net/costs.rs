//! Log retention, and the readiness of joining nodes, over real connections.

use std::time::Duration;

use crdt_core::LwwRegister;
#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::certs::Ca;
use crdt_sync::{Event, Node, Notice};

use crate::net::proxy::{Conditions, IDEAL, Proxy};
use crate::net::support::{add, builder, has, loopback, pace, until};

type Value = Node<LwwRegister<String>>;

fn set(node: &Value, bytes: usize) {
    node.update(|value| value.set("x".repeat(bytes))).unwrap();
}

fn log_bytes(node: &Value) -> usize {
    node.status().unwrap().engine.log_bytes
}

async fn start(ca: &Ca) -> Value {
    Value::builder().listen(loopback()).identity(ca.issue("a").unwrap()).start().await.unwrap()
}

#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn the_log_retains_deltas_for_queued_events_and_then_shrinks() {
    let unnamed = start(&Ca::generate("test").unwrap()).await;
    let named: Value = unnamed.host().open("named").await.unwrap();
    for (node, bytes, kept) in [(&unnamed, 10_000, 4 << 20), (&named, 100, 8 << 10)] {
        let mut events = node.subscribe();
        for _ in 0..1_000 {
            set(node, bytes);
        }
        // The store commits the updates during this wait, so only the subscriber still needs them.
        tokio::time::sleep(Duration::from_secs(5)).await;
        set(node, bytes);
        let mut deltas = 0;
        while deltas <= 1_000 {
            if let Notice::Event(Event::Applied { update, .. }) = events.next().await.unwrap() {
                assert!(node.delta_of(update).unwrap().is_some(), "{update:?} with {bytes} bytes");
                deltas += 1;
            }
        }
        set(node, bytes);
        set(node, bytes);
        assert!(log_bytes(node) <= kept, "{} bytes", log_bytes(node));
    }
}

/// A host without the unnamed document never acknowledges that document's updates.
#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn a_linked_host_without_the_unnamed_document_does_not_keep_its_log_long() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let node = start(&ca).await;
    let host = Host::builder().listen(loopback()).identity(ca.issue("b").unwrap());
    let _host = host.peers([node.local_addr()]).start().await.unwrap();
    let has_hello = || node.status().unwrap().engine.peers.iter().any(|peer| peer.lag_updates.is_some());
    until("they are linked", has_hello).await;
    for _ in 0..100 {
        set(&node, 50_000);
    }
    assert!(log_bytes(&node) <= 4 << 20, "{} bytes", log_bytes(&node));
}

#[tokio::test(start_paused = true)]
async fn new_nodes_that_meet_each_other_first_are_ready_only_with_the_data_of_the_cluster() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let old = builder(&ca, "old").start().await.unwrap();
    add(&old, "data");
    let mut new = Vec::new();
    let mut proxies = Vec::new();
    for name in ["a", "b", "c"] {
        let far = Proxy::start(old.local_addr(), 1).await;
        far.set_conditions(Conditions { latency: Duration::from_millis(200), ..IDEAL });
        let near = new.iter().map(Node::local_addr).collect::<Vec<_>>();
        let node = builder(&ca, name).peers(near).peers([far.address]).start().await.unwrap();
        add(&node, name);
        new.push(node);
        proxies.push(far);
    }
    until("all are ready", || {
        let ready = new.iter().filter(|node| node.readiness().is_ready());
        ready.inspect(|node| assert!(has(node, "data"))).count() == new.len()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn new_nodes_that_each_know_only_the_one_before_are_ready_only_with_the_data() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let old = builder(&ca, "old").start().await.unwrap();
    add(&old, "data");
    let far = Proxy::start(old.local_addr(), 1).await;
    far.set_conditions(Conditions { latency: Duration::from_millis(500), ..IDEAL });
    let mut chain = vec![builder(&ca, "a").peers([far.address]).start().await.unwrap()];
    for name in ["b", "c", "d"] {
        let previous = chain.last().unwrap().local_addr();
        chain.push(builder(&ca, name).peers([previous]).start().await.unwrap());
        // After this wait, the node has received a response from each member that it knows.
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    until("all are ready", || {
        let ready = chain.iter().filter(|node| node.readiness().is_ready());
        ready.inspect(|node| assert!(has(node, "data"))).count() == chain.len()
    })
    .await;
}
