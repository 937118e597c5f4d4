//! Group commit: many small updates share a commit, without delaying a call that waits for durability.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crdt_core::OrSet;
#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::Node;
use crdt_sync::certs::Ca;
use crdt_sync::proto::{Batch, Stored};
use crdt_sync::store::{RedbStore, Store, StoreError};

use crate::net::support::{LIMIT, fast_net};
use crate::store::file::path;

/// A store on a slow disk that counts its commits.
struct CountingStore(RedbStore, Arc<AtomicU64>);

impl Store for CountingStore {
    fn place(&self) -> String {
        self.0.place()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        self.0.load()
    }

    #[expect(clippy::disallowed_methods, reason = "a disk blocks its thread")]
    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        self.1.fetch_add(1, Ordering::Relaxed);
        std::thread::sleep(Duration::from_millis(50));
        self.0.commit(batch)
    }

    fn longest_wait(&self) -> Duration {
        self.0.longest_wait()
    }
}

async fn start(ca: &Ca, name: &str, store: CountingStore, peers: &[&Node<OrSet<u64>>]) -> Node<OrSet<u64>> {
    let peers: Vec<_> = peers.iter().map(|peer| peer.local_addr()).collect();
    let builder = Node::builder().listen("127.0.0.1:0".parse().unwrap()).peers(peers).net(fast_net());
    let builder = builder.identity(ca.issue(name).expect("a name")).store(store);
    builder.start().await.expect("a node starts")
}

/// The receiver's store batches remote updates too, but commits at once if the writer waits for replication.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receiver_batches_updates_until_their_writer_waits_for_replication() {
    let (ca, paths) = (Ca::generate("shop").expect("a name"), ["writer.redb", "receiver.redb"].map(path));
    let commits = [(); 2].map(|()| Arc::new(AtomicU64::new(0)));
    let store = |at: usize| {
        let store = RedbStore::options().longest_wait(Duration::from_secs(3600)).open(&paths[at]);
        CountingStore(store.expect("a store"), commits[at].clone())
    };
    let a = start(&ca, "a", store(0), &[]).await;
    let b = start(&ca, "b", store(1), &[&a]).await;
    let first = a.update(|set| set.insert(0)).expect("a small write");
    a.replicated(&first.token, 1, LIMIT).await.expect("it is stored there at once");
    let before = commits[1].load(Ordering::Relaxed);
    for element in 1..50 {
        a.update(|set| set.insert(element)).expect("a small write");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let token = a.token().unwrap();
    b.wait_for(&token, LIMIT).await.expect("it is linked");
    let gathered = commits[1].load(Ordering::Relaxed) - before;
    assert!(gathered <= 2, "{gathered} commits for 50 updates");
    a.replicated(&token, 1, LIMIT).await.expect("it does not wait for an hour");
    assert_eq!(b.status().unwrap().engine.durable, Some(50));
    assert!(b.shutdown().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_updates_share_a_commit_unless_somebody_waits() {
    let (path, commits) = (path("gather.redb"), Arc::new(AtomicU64::new(0)));
    let store = RedbStore::open(&path).expect("a store");
    assert_eq!(store.longest_wait(), Duration::from_secs(2));
    drop(store);
    // With a batching delay of one hour, the test times out if any call waits for it.
    let store = RedbStore::options().longest_wait(Duration::from_secs(3600)).open(&path).expect("a store");
    let ca = Ca::generate("shop").expect("a name");
    let node = start(&ca, "a", CountingStore(store, commits.clone()), &[]).await;
    for element in 0..100 {
        node.update(|set| set.insert(element)).expect("a small write");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let gathered = commits.load(Ordering::Relaxed);
    assert!(gathered <= 3, "{gathered} commits for 100 updates");
    node.durable(&node.token().unwrap(), LIMIT).await.expect("it does not wait for an hour");
    node.update(|set| set.insert(100)).expect("a small write");
    assert!(node.shutdown().await, "it does not wait either");
}

#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn named_documents_support_an_unlimited_batching_delay() {
    let store = RedbStore::options().longest_wait(Duration::MAX).open(path("endless.redb")).unwrap();
    let identity = Ca::generate("shop").unwrap().issue("a").unwrap();
    let builder = Host::builder().listen(([127, 0, 0, 1], 0).into()).identity(identity);
    let host = builder.store(store).start().await.unwrap();
    let set = host.open::<OrSet<u64>>("numbers").await.unwrap();
    for element in 0..2 {
        let written = set.update(|set| set.insert(element)).unwrap();
        // Lets the store's task start its batching delay.
        tokio::time::sleep(Duration::from_secs(1)).await;
        set.durable(&written.token, LIMIT).await.expect("the task of the store still runs");
    }
}
