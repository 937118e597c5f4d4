//! Durability across restarts, and a node's behaviour while its disk fails.

use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use crdt_sync::certs::Ca;
use crdt_sync::proto::{Batch, Stored};
use crdt_sync::status::Health;
use crdt_sync::store::{DiskFault, FaultyStore, MemoryStore, Store, StoreError, StoreFault};
use crdt_sync::{Identity, Node, Notice, Reason, StartError, Subscription, WaitError};

use crate::net::support::{LIMIT, Set, add, builder, fast_net, has, loopback, pace, peers, until};

const SHORT_TIMEOUT: Duration = Duration::from_millis(300);

async fn try_start(
    identity: Identity,
    store: impl Store + 'static,
    seeds: &[&Node<Set>],
) -> Result<Node<Set>, StartError> {
    let seeds: Vec<_> = seeds.iter().map(|node| node.local_addr()).collect();
    let builder = Node::builder().listen(loopback()).identity(identity).peers(seeds).net(fast_net());
    builder.store(store).start().await
}

async fn start(identity: Identity, store: impl Store + 'static, seeds: &[&Node<Set>]) -> Node<Set> {
    try_start(identity, store, seeds).await.expect("a node starts with its store")
}

/// A certificate authority that issues the identities of the test nodes.
struct TestCa(Ca);

impl TestCa {
    fn new() -> Self {
        Self(Ca::generate("test").expect("a name"))
    }

    fn issue(&self, name: &str) -> Identity {
        self.0.issue(name).expect("a name")
    }
}

fn health(node: &Node<Set>) -> Health {
    node.status().expect("not from within").health
}

/// Returns the next change of health.
async fn next_health(told: &mut Subscription<Set>) -> Health {
    let next = async {
        loop {
            if let Notice::Health(health) = told.next().await.expect("the node lives") {
                return health;
            }
        }
    };
    tokio::time::timeout(LIMIT, next).await.expect("nobody is told")
}

/// Reads, writes and gossip continue within the memory budget.
#[tokio::test(start_paused = true)]
async fn a_store_failure_is_reported_and_replication_continues() {
    pace();
    let ca = TestCa::new();
    let disk = FaultyStore::default();
    let a = start(ca.issue("a"), disk.clone(), &[]).await;
    let b = start(ca.issue("b"), MemoryStore::default(), &[&a]).await;
    let first = add(&a, "first");
    a.durable(&first, LIMIT).await.unwrap();
    assert_eq!(health(&a), Health::Healthy);

    let mut notices = a.subscribe();
    disk.fail(Some(DiskFault::Full));
    let second = add(&a, "second");
    let failing = next_health(&mut notices).await;
    let Health::StoreFailing { error, .. } = &failing else { panic!("{failing:?}") };
    assert!(matches!(error.fault, StoreFault::Disk { .. }) && error.to_string().contains("no space left"));
    assert!(matches!(health(&a), Health::StoreFailing { .. }));
    assert!(matches!(a.readiness().reasons[..], [Reason::StoreFailing { .. }]) && !a.readiness().is_ready());
    let refused = a.durable(&second, SHORT_TIMEOUT).await;
    assert!(
        matches!(refused, Err(WaitError::NotDurable { missing: 1, health: Health::StoreFailing { .. }, .. })),
        "{refused:?}"
    );
    a.durable(&first, SHORT_TIMEOUT).await.expect("what is there stays there");
    a.replicated(&second, 1, LIMIT).await.expect("gossip goes on");
    assert!(has(&b, "second") && has(&a, "second"));
    assert!(a.durable(&add(&a, "third"), SHORT_TIMEOUT).await.is_err());

    disk.fail(None);
    let third = add(&a, "fourth");
    a.durable(&third, LIMIT).await.unwrap();
    assert_eq!(next_health(&mut notices).await, Health::Healthy);
    assert_eq!(health(&a), Health::Healthy);
}

#[tokio::test(start_paused = true)]
async fn a_peer_with_a_store_acknowledges_only_durable_updates() {
    pace();
    let ca = TestCa::new();
    let disk = FaultyStore::default();
    let a = start(ca.issue("a"), MemoryStore::default(), &[]).await;
    let b = start(ca.issue("b"), disk.clone(), &[&a]).await;
    until("they are linked", || peers(&a) == 1).await;
    disk.fail(Some(DiskFault::ReadOnly));
    let token = add(&a, "x");
    b.wait_for(&token, LIMIT).await.unwrap();
    let refused = a.replicated(&token, 1, SHORT_TIMEOUT).await;
    assert!(matches!(refused, Err(WaitError::NotReplicated { wanted: 1, replicas: 0, .. })), "{refused:?}");
    disk.fail(None);
    a.replicated(&token, 1, LIMIT).await.unwrap();
    assert!(b.durable(&token, LIMIT).await.is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_for_durability_fails_immediately_without_a_store() {
    let ca = TestCa::new();
    let a = start(ca.issue("a"), MemoryStore::default(), &[]).await;
    assert_eq!(a.durable(&add(&a, "x"), LIMIT).await, Err(WaitError::Volatile));
    let builder = Node::<Set>::builder().listen(loopback()).identity(ca.issue("b"));
    let b = builder.start().await.unwrap();
    assert_eq!(b.durable(&add(&b, "x"), LIMIT).await, Err(WaitError::Volatile));
}

/// If a crash removes data from the store, peers that have it send it back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crash_loses_no_durable_or_replicated_write() {
    let ca = TestCa::new();
    let disk = FaultyStore::default();
    let b = start(ca.issue("b"), MemoryStore::default(), &[]).await;
    let a = start(ca.issue("a"), disk.clone(), &[&b]).await;
    let durable = add(&a, "durable");
    a.durable(&durable, LIMIT).await.unwrap();
    disk.fail(Some(DiskFault::FsyncBeforeWrite));
    let replicated = add(&a, "replicated");
    a.replicated(&replicated, 1, LIMIT).await.unwrap();
    a.abort();
    until("a is gone", || peers(&b) == 0).await;
    // The last write of the aborted node may still run. It fails on the old disk.
    let disk = disk.as_of(0);
    let a = start(ca.issue("a"), disk.clone(), &[]).await;
    assert!(has(&a, "durable") && !has(&a, "replicated"), "before it meets anybody");
    a.shutdown().await;
    let a = start(ca.issue("a"), disk, &[&b]).await;
    until("its past is back", || has(&a, "replicated")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_returns_false_if_writes_are_unsaved() {
    let (ca, disk) = (TestCa::new(), FaultyStore::default());
    let mut net = fast_net();
    net.drain_timeout = SHORT_TIMEOUT;
    let builder = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a")).net(net);
    let a = builder.store(disk.clone()).start().await.unwrap();
    disk.fail(Some(DiskFault::Full));
    add(&a, "x");
    assert!(!a.shutdown().await);
}

/// A disk that hangs: no write returns until the disk is released.
#[derive(Clone, Default)]
struct HungDisk(Arc<(Mutex<bool>, Condvar)>);

impl HungDisk {
    fn hang(&self, hangs: bool) {
        *self.0.0.lock().unwrap() = hangs;
        self.0.1.notify_all();
    }
}

/// Releases a disk when a test ends, even after a failure. The runtime waits for the disk.
struct ReleaseOnDrop(HungDisk);

impl Drop for ReleaseOnDrop {
    fn drop(&mut self) {
        self.0.hang(false);
    }
}

impl Store for HungDisk {
    fn place(&self) -> String {
        "a disk that hangs".to_owned()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        Ok(Stored::default())
    }

    fn commit(&mut self, _: &Batch) -> Result<(), StoreError> {
        drop(self.0.1.wait_while(self.0.0.lock().unwrap(), |hangs| *hangs).unwrap());
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hung_disk_is_reported_and_does_not_block_shutdown() {
    let (ca, disk) = (TestCa::new(), HungDisk::default());
    let mut net = fast_net();
    net.drain_timeout = SHORT_TIMEOUT;
    let builder = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a")).net(net);
    let a = builder.store(disk.clone()).start().await.unwrap();
    a.durable(&add(&a, "first"), LIMIT).await.unwrap();
    let release = ReleaseOnDrop(disk.clone());
    disk.hang(true);
    add(&a, "second");
    let is_blocked = || matches!(a.readiness().reasons[..], [Reason::StoreBlocked { .. }]);
    until("it is noticed", is_blocked).await;
    assert!(!a.readiness().is_ready() && has(&a, "second"));
    let stopped = tokio::time::timeout(LIMIT, a.shutdown()).await;
    drop(release);
    assert_eq!(stopped, Ok(false), "it ends, and the second is not in the store");
}

/// A disk that takes a second to close.
struct SlowClose(Arc<Mutex<bool>>);

impl Store for SlowClose {
    fn place(&self) -> String {
        "a slow disk".to_owned()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        Ok(Stored::default())
    }

    fn commit(&mut self, _: &Batch) -> Result<(), StoreError> {
        Ok(())
    }
}

impl Drop for SlowClose {
    fn drop(&mut self) {
        std::thread::sleep(Duration::from_secs(1));
        *self.0.lock().unwrap() = true;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_closes_a_slow_store_even_after_the_drain_timeout() {
    let (ca, is_closed) = (TestCa::new(), Arc::new(Mutex::new(false)));
    let mut net = fast_net();
    net.drain_timeout = SHORT_TIMEOUT;
    let builder = Node::<Set>::builder().listen(loopback()).identity(ca.issue("a")).net(net);
    let a = builder.store(SlowClose(is_closed.clone())).start().await.unwrap();
    add(&a, "x");
    a.shutdown().await;
    assert!(*is_closed.lock().unwrap());
}

mod file {
    use crdt_sync::store::RedbStore;

    use super::*;
    use crate::store::file::path;

    fn open(path: &PathBuf) -> RedbStore {
        RedbStore::open(path).expect("a store")
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_restart_shows_everything_at_once_and_writes_under_a_new_id() {
        let (ca, path) = (TestCa::new(), path("restart.redb"));
        let a = start(ca.issue("a"), open(&path), &[]).await;
        for element in 0..200 {
            add(&a, &format!("element {element}"));
        }
        let written = a.update(|set| set.remove("element 7")).unwrap();
        a.durable(&written.token, LIMIT).await.unwrap();
        assert!(a.shutdown().await);
        drop(a);
        let a = start(ca.issue("a"), open(&path), &[]).await;
        assert_eq!(a.read(|set| set.len()), Ok(199));
        assert!(!has(&a, "element 7"));
        a.durable(&written.token, SHORT_TIMEOUT).await.expect("it still is");
        let again = a.update(|set| set.insert("again".to_owned())).unwrap();
        assert_ne!(again.update.unwrap().replica, written.update.unwrap().replica);
        let b = start(ca.issue("b"), MemoryStore::default(), &[&a]).await;
        b.wait_for(&again.token, LIMIT).await.unwrap();
        assert_eq!(b.fingerprint(), a.fingerprint());
    }

    /// The test does not wait for the writes; `shutdown` does.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_shutdown_leaves_nothing_unwritten() {
        let (ca, path) = (TestCa::new(), path("shutdown.redb"));
        let a = start(ca.issue("a"), open(&path), &[]).await;
        for element in 0..1_000 {
            add(&a, &format!("element {element}"));
        }
        assert!(a.shutdown().await);
        let again = start(ca.issue("a"), open(&path), &[]).await;
        assert_eq!(again.read(|set| set.len()), Ok(1_000), "while a handle of the old one is still there");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_file_of_another_cluster_or_type_is_rejected_and_unchanged() {
        let (ca, path) = (TestCa::new(), path("other.redb"));
        let a = start(ca.issue("a"), open(&path), &[]).await;
        add(&a, "x");
        assert!(a.shutdown().await);
        drop(a);
        let before = RedbStore::open(&path).unwrap().load().unwrap();
        let other = Ca::generate("other").unwrap().issue("a").unwrap();
        let refused = try_start(other, open(&path), &[]).await.map(|_| ()).expect_err("another cluster");
        let words = refused.to_string();
        assert!(words.contains("other.redb") && words.contains("\"test\""), "{words}");
        let builder = Node::<crdt_core::PnCounter>::builder().listen(loopback()).identity(ca.issue("a"));
        let refused = builder.store(open(&path)).start().await.map(|_| ()).expect_err("another type");
        assert!(matches!(refused, StartError::Recover { .. }), "{refused}");
        assert_eq!(RedbStore::open(&path).unwrap().load(), Ok::<_, StoreError>(before));
    }
}

/// The store cannot report its result while a long write holds the lock of a named document.
#[test]
#[cfg(feature = "host")]
fn a_commit_that_fails_during_a_long_write_is_not_acknowledged() {
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).max_blocking_threads(1).enable_all().build().unwrap();
    let root = runtime.block_on(builder(&ca, "a").on_current_runtime().store(disk.clone()).start()).unwrap();
    let named = runtime.block_on(root.host().open::<Set>("named")).unwrap();
    let durable = |token, limit| runtime.block_on(named.durable(token, limit));
    let first = add(&named, "first");
    durable(&first, LIMIT).unwrap();

    // The commit waits behind this task, which occupies the only thread for the store.
    let (hold, held) = std::sync::mpsc::channel::<()>();
    runtime.spawn_blocking(move || held.recv());
    let second = add(&named, "second");
    assert!(durable(&second, SHORT_TIMEOUT).is_err());
    disk.fail(Some(DiskFault::Full));
    let long_write = named.update(|_| {
        drop(hold);
        std::thread::sleep(SHORT_TIMEOUT);
    });
    long_write.unwrap();
    assert!(durable(&second, SHORT_TIMEOUT).is_err());
    disk.fail(None);
    durable(&second, LIMIT).unwrap();
}
