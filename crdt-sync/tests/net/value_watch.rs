//! Watches of one value (`ValueWatch`) on real nodes.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use crdt_sync::certs::Ca;
use crdt_sync::store::MemoryStore;
use crdt_sync::{Config, Node, NodeError, ValueWatch};
use tokio::time::{sleep, timeout};

#[cfg(feature = "host")]
use crate::net::documents;
use crate::net::support::{LIMIT, Set, add, builder, cluster, pace, until};

#[derive(Default)]
struct WakeCount(AtomicUsize);

impl Wake for WakeCount {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

fn watch_len(node: &Node<Set>) -> ValueWatch<usize> {
    node.watch_value(|set| set.len()).unwrap()
}

async fn next<V: Clone + PartialEq>(watch: &mut ValueWatch<V>) -> Option<V> {
    timeout(LIMIT, watch.next()).await.expect("the watch does not wake")
}

async fn alone() -> Node<Set> {
    builder(&Ca::generate("test").unwrap(), "a").start().await.unwrap()
}

#[tokio::test]
async fn a_watch_wakes_only_when_its_value_differs() {
    let nodes = cluster(&["a", "b"]).await;
    let mut pump = nodes[1].watch_value(|set| set.contains("pump")).unwrap();
    let mut len = watch_len(&nodes[1]);
    assert_eq!((next(&mut pump).await, next(&mut len).await), (Some(false), Some(0)));
    let mut slow = pump.clone();
    {
        let wakes = Arc::new(WakeCount::default());
        let waker = Waker::from(wakes.clone());
        let mut waiting = pin!(pump.next());
        assert!(waiting.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        for (count, element) in (1..).zip(["fan", "valve", "pump"]) {
            add(&nodes[count % 2], element);
            assert_eq!(next(&mut len).await, Some(count));
            assert_eq!(wakes.0.load(Ordering::Relaxed), usize::from(element == "pump"));
        }
    }
    assert_eq!((pump.get(), next(&mut pump).await), (true, Some(true)), "a cancelled call loses nothing");
    nodes[0].wait_for(&nodes[1].token().unwrap(), LIMIT).await.unwrap();
    nodes[0].update(|set| set.remove("pump")).unwrap();
    assert_eq!(next(&mut pump).await, Some(false));
    assert!(timeout(Duration::ZERO, slow.next()).await.is_err(), "the value has changed back");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_that_starts_during_a_write_does_not_miss_it() {
    let node = alone().await;
    for count in 1..=200 {
        let mut len = std::thread::scope(|scope| {
            scope.spawn(|| add(&node, &count.to_string()));
            watch_len(&node)
        });
        while next(&mut len).await.unwrap() < count {}
    }
}

#[tokio::test]
async fn a_state_transfer_wakes_a_watch() {
    let (ca, mut config) = (Ca::generate("test").unwrap(), Config::new("test"));
    (config.max_update_bytes, config.log_bytes) = (1 << 10, 1 << 10);
    let a = builder(&ca, "a").config(config).start().await.unwrap();
    let b = builder(&ca, "b").start().await.unwrap();
    let mut len = watch_len(&b);
    assert_eq!(next(&mut len).await, Some(0));
    (0..100).for_each(|n| drop(add(&a, &format!("{n:0200}"))));
    b.add_peer(a.local_addr()).unwrap();
    assert_eq!(next(&mut len).await, Some(100));
    assert!(b.status().unwrap().engine.counters.walks_in > 0);
}

#[tokio::test]
async fn a_watch_gets_the_last_value_before_it_ends() {
    for is_graceful in [true, false] {
        let node = alone().await;
        let mut len = watch_len(&node);
        assert_eq!(next(&mut len).await, Some(0));
        add(&node, "pump");
        if is_graceful {
            node.shutdown().await;
            let mut late = watch_len(&node);
            assert_eq!((next(&mut late).await, next(&mut late).await), (Some(1), None));
        } else {
            drop(node);
        }
        assert_eq!((next(&mut len).await, next(&mut len).await, len.get()), (Some(1), None, 1));
    }
}

#[tokio::test]
async fn a_watch_outlives_the_runtime_that_started_its_node() {
    let start = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let node = runtime.block_on(alone());
        (watch_len(&node), node)
    };
    let (early, node) = tokio::task::spawn_blocking(start).await.unwrap();
    let mut watches = [early, watch_len(&node)];
    for len in &mut watches {
        assert_eq!(next(len).await, Some(0));
    }
    add(&node, "x");
    drop(node);
    for len in &mut watches {
        assert_eq!((next(len).await, next(len).await), (Some(1), None));
    }
}

#[tokio::test]
async fn a_closure_that_panics_or_calls_the_node_does_not_affect_other_watches() {
    let node = alone().await;
    let mut broken = node.watch_value(|set| assert!(set.is_empty(), "an intended panic")).unwrap();
    let inner = node.clone();
    let mut nested = node.watch_value(move |set| (set.len(), inner.update(|set| set.clear()).err())).unwrap();
    let mut len = watch_len(&node);
    assert_eq!((next(&mut broken).await, next(&mut len).await), (Some(()), Some(0)));
    for count in 1..3 {
        add(&node, &count.to_string());
        assert_eq!((next(&mut broken).await, next(&mut len).await), (None, Some(count)));
        assert_eq!(next(&mut nested).await, Some((count, Some(NodeError::Reentrant))));
    }
    assert_eq!(node.read(|_| node.watch_value(|_| ()).err()), Ok(Some(NodeError::Reentrant)));
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_writes_runs_a_closure_once_and_the_last_drop_frees_it() {
    pace();
    let node = alone().await;
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = calls.clone();
    let watch = node.watch_value(move |_| _ = counter.fetch_add(1, Ordering::Relaxed)).unwrap();
    let (clone, _other) = (watch.clone(), watch_len(&node));
    drop(watch);
    sleep(Duration::from_millis(10)).await;
    calls.store(0, Ordering::Relaxed);
    (0..100).for_each(|n| drop(add(&node, &n.to_string())));
    sleep(Duration::from_millis(10)).await;
    assert_eq!(calls.load(Ordering::Relaxed), 1);
    drop(clone);
    until("the closure is freed without a write", || Arc::strong_count(&calls) == 1).await;
}

#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn a_watch_keeps_its_named_document_loaded_until_it_is_dropped() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let server = documents::builder(&ca, "a", &[]).store(MemoryStore::default()).start().await.unwrap();
    let phone = documents::host(&ca, "b", &[&server]).await;
    let remote = phone.open::<Set>("parts").await.unwrap();
    for count in 0..2 {
        let mut len = watch_len(&server.open("parts").await.unwrap());
        assert_eq!(next(&mut len).await, Some(count));
        sleep(Duration::from_secs(2)).await;
        assert_eq!(server.resting(), 0);
        add(&remote, &count.to_string());
        assert_eq!(next(&mut len).await, Some(count + 1));
        drop(len);
        until("the document is evicted", || server.resting() == 1).await;
    }
}

#[tokio::test]
#[cfg(feature = "host")]
async fn a_watch_ends_with_the_shutdown_or_deletion_of_its_named_document() {
    let ca = Ca::generate("test").unwrap();
    let host = documents::builder(&ca, "a", &[]).store(MemoryStore::default()).start().await.unwrap();
    let parts = host.open::<Set>("parts").await.unwrap();
    let mut len = watch_len(&parts);
    assert_eq!(next(&mut len).await, Some(0));
    add(&parts, "pump");
    parts.shutdown().await;
    assert_eq!((next(&mut len).await, next(&mut len).await), (Some(1), None));

    let parts = host.open::<Set>("parts").await.unwrap();
    let mut len = watch_len(&parts);
    assert_eq!(next(&mut len).await, Some(1));
    add(&parts, "valve");
    assert_eq!(next(&mut len).await, Some(2));
    assert!(host.delete("parts").await.unwrap());
    assert_eq!(next(&mut len).await, None);
}

#[tokio::test]
async fn both_watches_are_streams_and_have_changed() {
    use futures_util::StreamExt;

    let node = alone().await;
    let (mut len, mut watch) = (watch_len(&node), node.watch());
    let added = node.watch().into_stream(|_, changes| changes.added().len());
    let mut both = watch_len(&node).zip(added);
    for count in 0..3 {
        assert_eq!(timeout(LIMIT, both.next()).await, Ok(Some((count, count.min(1)))));
        assert_eq!((len.changed().await, len.get(), watch.changed().await), (true, count, true));
        let any = async {
            tokio::select!(_ = both.next() => (), _ = len.changed() => (), _ = watch.changed() => ())
        };
        assert!(timeout(Duration::from_millis(5), any).await.is_err(), "nothing has changed");
        add(&node, &count.to_string());
    }
    node.shutdown().await;
    assert_eq!(timeout(LIMIT, both.collect()).await, Ok(vec![(3, 1)]));
    assert_eq!([len.changed().await, len.changed().await], [true, false]);
    assert_eq!([watch.changed().await, watch.changed().await], [true, false]);
}
