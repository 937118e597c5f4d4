//! Long-running clusters: rolling deployments, readiness warnings about documents, and slow readers.

use std::sync::mpsc;
use std::time::Duration;

use crdt_core::{Doc, Fork, GCounter, Json, LwwMap, OrMap};
#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::certs::Ca;
use crdt_sync::store::RedbStore;
use crdt_sync::{Builder, Config, GoneForGood, Node, Readiness, Reason, Replicated};
use serde::{Deserialize, Serialize};

use crate::net::support::{LIMIT, loopback, pace, reason_names, until};

type Hits = OrMap<u64, GCounter>;

fn pod<T: Replicated>(ca: &Ca, name: &str, peers: &[Node<T>]) -> Builder<T> {
    let builder = Node::builder().listen(loopback()).identity(ca.issue(name).expect("a name"));
    builder.peers(peers.iter().take(1).map(Node::local_addr))
}

/// Runs a rolling deployment of three pods, each of which increments a counter right after it starts. Returns the
/// counter's number of entries.
async fn deploy(has_stores: bool) -> usize {
    pace();
    let ca = Ca::generate("test").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut pods = Vec::<Node<Hits>>::new();
    for number in 0..12 {
        let name = format!("web-{}", if has_stores { number % 3 } else { number });
        if pods.len() == if has_stores { 3 } else { 4 } {
            assert!(pods.remove(0).shutdown().await);
        }
        let mut builder = pod(&ca, &name, &pods).reuse_replica_ids();
        if has_stores {
            builder = builder.store(RedbStore::open(dir.path().join(&name)).unwrap());
        }
        let new = builder.start().await.unwrap();
        let written = new.update(|hits| hits.entry(&0).add(1 << number)).unwrap();
        new.replicated(&written.token, pods.len(), LIMIT).await.unwrap();
        pods.push(new);
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    assert_eq!(pods[0].read(|hits| hits.get(&0).map(GCounter::value)).unwrap(), Some((1 << 12) - 1));
    pods[0].read(Doc::live_len).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_deployment_under_new_names_reuses_the_replica_ids() {
    assert_eq!(deploy(false).await, 4);
}

#[tokio::test(start_paused = true)]
async fn restarts_with_stores_reuse_the_replica_ids() {
    assert_eq!(deploy(true).await, 3);
}

#[tokio::test]
#[cfg(feature = "host")]
async fn a_document_that_cannot_reuse_ids_does_not_start() {
    let ca = Ca::generate("test").unwrap();
    let error = pod::<Json>(&ca, "a", &[]).reuse_replica_ids().start().await.unwrap_err().to_string();
    assert!(error.contains("reuse_replica_ids") && error.contains("Json"), "{error}");
    let mut config = Config::new("test");
    config.reuse_replica_ids = true;
    let host = Host::builder().listen(loopback()).identity(ca.issue("a").unwrap()).config(config);
    let error = host.start().await.unwrap_err().to_string();
    assert!(error.contains("reuse_replica_ids") && error.contains("named documents"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn readiness_names_the_member_that_blocks_many_tombstones() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let pods = [pod::<Hits>(&ca, "a", &[]).start().await.unwrap()];
    let crashed = pod(&ca, "crashed", &pods).start().await.unwrap();
    let [a] = pods;
    let written = a.update(|hits| (0..10_000).for_each(|key| hits.entry(&key).add(1))).unwrap();
    a.replicated(&written.token, 1, LIMIT).await.unwrap();
    a.cut(None);
    crashed.abort();
    let warns = || reason_names(&a.readiness()).contains(&"gc_blocked");
    a.update(|hits| hits.retain(|key, _| *key >= 4_000)).unwrap();
    tokio::time::sleep(Duration::from_secs(12)).await;
    assert!(!warns());
    a.update(|hits| hits.retain(|key, _| *key >= 6_000)).unwrap();
    until("the warning", warns).await;
    assert!(
        a.readiness().is_ready()
            && a.readiness().to_string().contains("\"crashed\" is unreachable, so start it")
    );
    a.retire("crashed", GoneForGood).unwrap();
    assert!(!warns());
    until("the collection", || a.read(Doc::live_len).unwrap() == 4_000).await;
}

#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn readiness_warns_of_old_counter_entries_until_they_are_gone() {
    let ca = Ca::generate("test").unwrap();
    let root = pod::<Hits>(&ca, "a", &[]).start().await.unwrap();
    let named = root.host().open::<Hits>("hits").await.unwrap();
    for (node, name) in [(&root, ""), (&named, "hits")] {
        // Each open fork has a replica id of its own.
        let forks: Vec<_> = (0..50).map(|_| node.read(Fork::of).unwrap()).collect();
        for mut fork in forks {
            fork.update(|hits| (0..200).for_each(|key| hits.entry(&key).add(1)));
            node.commit(fork).unwrap();
        }
        let warning = Reason::CountersBloated { document: name.to_owned(), entries: 10_000 };
        until("the warning", || root.readiness().reasons.contains(&warning)).await;
        assert!(root.readiness().is_ready() && warning.to_string().contains("wait_ready"));
        node.update(|hits| hits.clear()).unwrap();
        until("its end", || !reason_names(&root.readiness()).contains(&"counters_bloated")).await;
    }
}

mod old {
    #[derive(Clone, super::Serialize, super::Deserialize)]
    pub(super) struct User {
        pub(super) age: u8,
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct User {
    age: u8,
    email: String,
}

fn unreadable(readiness: &Readiness) -> Option<(usize, &str)> {
    readiness.reasons.iter().find_map(|reason| match reason {
        Reason::Unreadable { entries, document, error, .. } if error.contains("email") => {
            Some((*entries, &**document))
        }
        _ => None,
    })
}

#[tokio::test]
#[cfg(feature = "host")]
async fn a_node_starts_with_values_that_it_cannot_decode_and_warns() {
    let ca = Ca::generate("test").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let store = || RedbStore::open(dir.path().join("a")).unwrap();
    let root = pod::<LwwMap<u32, old::User>>(&ca, "a", &[]).store(store()).start().await.unwrap();
    for node in [root.clone(), root.host().open("users").await.unwrap()] {
        node.update(|users| (0..100).for_each(|id| users.insert(id, old::User { age: 30 }))).unwrap();
    }
    assert!(root.shutdown().await);
    drop(root);

    let root = pod::<LwwMap<u32, User>>(&ca, "a", &[]).store(store()).start().await.unwrap();
    assert!(root.readiness().is_ready());
    assert_eq!(unreadable(&root.readiness()), Some((100, "")), "{}", root.readiness());
    root.update(|users| users.clear()).unwrap();
    assert_eq!(unreadable(&root.readiness()), None);
    let named = root.host().open::<LwwMap<u32, User>>("users").await.unwrap();
    named.update(|users| users.remove(&1)).unwrap();
    assert_eq!(unreadable(&root.readiness()), Some((99, "users")));
}

/// The slow read ends only after the other task, so a stalled worker fails the test at any speed.
#[test]
fn a_slow_reader_stalls_no_other_task_and_no_other_reader() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let ca = Ca::generate("test").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let store = RedbStore::open(dir.path().join("a")).unwrap();
    let pods = [runtime.block_on(pod::<Hits>(&ca, "a", &[]).store(store).start()).unwrap()];
    let writer = runtime.block_on(pod(&ca, "b", &pods).start()).unwrap();
    let [slow] = pods;
    let first = writer.update(|hits| hits.entry(&0).add(1)).unwrap();
    runtime.block_on(slow.wait_for(&first.token, LIMIT)).unwrap();

    let (done, finished) = mpsc::channel();
    let reader = slow.clone();
    let other_task = async move {
        for _ in 0..30 {
            writer.update(|hits| hits.entry(&0).add(1)).unwrap();
            tokio::time::sleep(Duration::from_millis(50)).await;
            assert_eq!(reader.read(|hits| hits.len()).unwrap(), 1);
        }
        _ = done.send(writer);
    };
    let writer = slow.read(|_| {
        runtime.spawn(other_task);
        finished.recv_timeout(LIMIT)
    });
    let writer = writer.unwrap().expect("the task ends during the read");
    runtime.block_on(slow.wait_for(&writer.token().unwrap(), LIMIT)).unwrap();
    assert_eq!(slow.read(|hits| hits.get(&0).map(GCounter::value)).unwrap(), Some(31));
}
