//! Durability when a program drops its nodes or its runtime without calling `shutdown`.

use std::sync::mpsc;
use std::time::Duration;

use crdt_core::Json;
use crdt_core::json::{Kind, Kinds};
#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::Node;
use crdt_sync::certs::Ca;
use crdt_sync::proto::{Batch, Stored};
use crdt_sync::store::{DiskFault, FaultyStore, RedbStore, Store, StoreError};
use tokio::runtime::{Builder, Runtime};

use crate::net::support::{LIMIT, Set, add, builder, fast_net, has, loopback, runtime};

#[test]
#[cfg(feature = "host")]
fn the_store_has_all_writes_after_the_runtime_has_ended() {
    let (ca, folder) = (Ca::generate("test").unwrap(), tempfile::tempdir().unwrap());
    for run in 0..9 {
        let (has_workers, outlives_runtime, has_committed) = (run & 1 != 0, run & 2 != 0, run & 4 != 0);
        let runtime = runtime(has_workers);
        let _handle = runtime.block_on(async {
            let store = RedbStore::open(folder.path().join("a")).unwrap();
            let root = builder(&ca, "a").store(store).start().await.unwrap();
            let named = root.host().open::<Set>("named").await.unwrap();
            for node in [&root, &named] {
                assert_eq!(node.read(|set| set.len()), Ok(2 * run), "{:?}", node.document());
                let token = add(node, &format!("first {run}"));
                if has_committed {
                    node.durable(&token, LIMIT).await.unwrap();
                }
                add(node, &format!("second {run}"));
            }
            outlives_runtime.then_some(root)
        });
        drop(runtime);
    }
}

type DropAll = fn(&Runtime, Vec<Node<Set>>);

/// Functions that drop the last handles, one per execution context. The runtime outlives the handles, like a runtime in
/// a static.
const DROPS: [DropAll; 5] = [
    |_, nodes| drop(nodes),
    |_, nodes| std::thread::spawn(|| drop(nodes)).join().unwrap(),
    |runtime, nodes| runtime.block_on(async { drop(nodes) }),
    |runtime, nodes| runtime.block_on(runtime.spawn(async { drop(nodes) })).unwrap(),
    |runtime, nodes| runtime.block_on(runtime.spawn_blocking(|| drop(nodes))).unwrap(),
];

/// Starts a `Host` or a `Node`, and returns its documents.
#[cfg(feature = "host")]
async fn documents(ca: &Ca, store: RedbStore, is_host: bool) -> Vec<Node<Set>> {
    if is_host {
        let host = Host::builder().listen(loopback()).identity(ca.issue("a").unwrap()).net(fast_net());
        return vec![host.store(store).start().await.unwrap().open("named").await.unwrap()];
    }
    let root = builder(ca, "a").store(store).start().await.unwrap();
    vec![root.host().open("named").await.unwrap(), root]
}

#[test]
#[cfg(feature = "host")]
fn the_store_is_closed_with_all_writes_when_the_drop_of_the_last_handle_returns() {
    let ca = Ca::generate("test").unwrap();
    for (has_workers, is_host) in [(false, false), (false, true), (true, false), (true, true)] {
        let runtime = runtime(has_workers);
        let folder = tempfile::tempdir().unwrap();
        let start =
            || runtime.block_on(documents(&ca, RedbStore::open(folder.path().join("a")).unwrap(), is_host));
        let mut nodes = start();
        for (place, drop_all) in DROPS.iter().enumerate() {
            for node in &nodes {
                add(node, &format!("first {place}"));
                add(node, &format!("second {place}"));
            }
            drop_all(&runtime, nodes);
            nodes = start();
            for node in &nodes {
                assert_eq!(node.read(|set| set.len()), Ok(2 * place + 2), "{has_workers}, {is_host}");
            }
        }
    }
}

/// A borrowed runtime cancels a commit that waits for a thread of its blocking pool.
#[test]
#[cfg(feature = "host")]
fn the_store_has_the_write_and_the_deletion_of_a_cancelled_commit() {
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let start = async || builder(&ca, "a").on_current_runtime().store(disk.clone()).start().await.unwrap();
    let first = Builder::new_current_thread().max_blocking_threads(1).enable_all().build().unwrap();
    let (hold, held) = mpsc::channel::<()>();
    let root = first.block_on(async {
        let root = start().await;
        let named = root.host().open::<Set>("named").await.unwrap();
        named.durable(&add(&named, "x"), LIMIT).await.unwrap();
        disk.fail(Some(DiskFault::Full));
        assert_eq!(root.host().delete("named").await, Ok(true));
        let (has_begun, begun) = tokio::sync::oneshot::channel();
        tokio::task::spawn_blocking(move || (has_begun.send(()), held.recv()));
        begun.await.unwrap();
        disk.fail(None);
        assert!(root.durable(&add(&root, "x"), Duration::from_millis(100)).await.is_err());
        root
    });
    first.shutdown_background();
    drop((root, hold));
    runtime(false).block_on(async {
        let root = start().await;
        assert!(has(&root, "x"));
        assert!(!root.host().contains("named"));
    });
}

/// No task runs between the write and the drop, so only the last commit can record the replica id that holds the rights.
#[test]
fn stock_that_was_created_just_before_the_drop_can_be_sold_after_a_restart() {
    let ca = Ca::generate("test").unwrap();
    let disk = FaultyStore::default();
    let runtime = runtime(false);
    let start = || {
        let node =
            Node::<Json>::builder().listen(loopback()).identity(ca.issue("a").unwrap()).on_current_runtime();
        runtime.block_on(node.store(disk.clone()).start()).unwrap()
    };
    let kinds = Kinds::default().with("", Kind::Stock).unwrap();
    start().try_update(|stock| stock.with_kinds(&kinds).add(12)).unwrap();
    let shop = start();
    let sales = (0..20).filter(|_| shop.try_update(|stock| stock.add(-1)).is_ok());
    assert_eq!(sales.count(), 12);
}

/// A disk whose commits wait until the sender is gone.
struct HungDisk(mpsc::Receiver<()>);

impl Store for HungDisk {
    fn place(&self) -> String {
        "a disk that hangs".to_owned()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        Ok(Stored::default())
    }

    fn commit(&mut self, _: &Batch) -> Result<(), StoreError> {
        while self.0.recv_timeout(LIMIT).is_ok() {}
        Ok(())
    }
}

#[test]
fn a_drop_returns_while_its_disk_hangs() {
    let ca = Ca::generate("test").unwrap();
    let runtime = runtime(true);
    let (hold, held) = mpsc::channel();
    let mut net = fast_net();
    net.drain_timeout = Duration::ZERO;
    let node = runtime.block_on(builder(&ca, "a").net(net).store(HungDisk(held)).start()).unwrap();
    add(&node, "x");
    drop(node);
    assert!(hold.send(()).is_ok(), "the drop waited until the store was closed");
}
