//! Embedding a node in an application: a foreign executor, a shared secret, imported files and a custom store.

use std::time::Duration;

use crdt_core::{BoundedCounter, Doc, Replica};
use crdt_sync::certs::{Ca, CertError};
use crdt_sync::proto::{Batch, Stored};
use crdt_sync::store::{RedbStore, Store, StoreError};
use crdt_sync::{GoneForGood, Identity, Node, WaitError};

use crate::net::support::{
    LIMIT, Set, add, block_on, builder, cluster, fast_net, has, loopback, peers, runtime, start, until,
};

#[test]
#[cfg(feature = "host")]
fn all_calls_work_on_a_plain_thread() {
    let dir = tempfile::tempdir().unwrap();
    let (ca, short_timeout) = (Ca::generate("test").unwrap(), Duration::from_millis(1));
    let a =
        block_on(builder(&ca, "a").store(RedbStore::open(dir.path().join("a")).unwrap()).start()).unwrap();
    let b = block_on(builder(&ca, "b").peers([a.local_addr()]).start()).unwrap();
    let (token, host) = (add(&a, "x"), a.host());
    assert_eq!(
        (block_on(a.durable(&token, LIMIT)), block_on(a.replicated(&token, 1, LIMIT))),
        (Ok(()), Ok(()))
    );
    assert_eq!((block_on(b.wait_for(&token, LIMIT)), block_on(b.asked(LIMIT))), (Ok(()), Ok(true)));
    assert!(matches!(block_on(a.replicated(&token, 2, short_timeout)), Err(WaitError::NotReplicated { .. })));
    assert_eq!(block_on(b.watch().next(|set, _| set.len())), Some(1));

    let cart = block_on(host.open::<Set>("cart")).unwrap();
    assert!(
        block_on(cart.durable(&add(&cart, "y"), LIMIT)).is_ok() && block_on(host.catch_up("cart", LIMIT))
    );
    let page =
        block_on(host.feed("").values(|set: &Doc<Set>| std::ops::ControlFlow::Continue(set.len()))).unwrap();
    assert_eq!(page.entries[0].value, Some(1));
    assert!(block_on(cart.shutdown()) && block_on(host.wait_until_sure("cart", LIMIT)).is_ok());
    assert_eq!(block_on(host.reclaim(GoneForGood, LIMIT)).unwrap().units, 0);
    block_on(a.back_up(dir.path().join("first"))).unwrap();
    block_on(host.back_up(dir.path().join("second"))).unwrap();
    assert_eq!(block_on(host.expire("cart", Some(LIMIT))), Ok(true));
    assert_eq!(block_on(cart.delete_if(|set| set.contains("y"))), Ok(true));
    assert_eq!(block_on(host.deletions_durable(LIMIT)), Ok(()));
    assert_eq!(block_on(host.deletions_replicated(1, LIMIT)), Ok(()));
    assert!(block_on(host.wait_for_deletions("cart", host.deletion_mark("cart"), LIMIT)).is_eq());
    assert!(!block_on(a.shutdown()), "the peer never had the cart, so only this store has its deletion");

    let token = add(&b, "z");
    assert!(block_on(b.replicated(&token, 1, short_timeout)).is_err() && !block_on(b.shutdown()));
}

#[test]
fn a_node_outlives_the_runtime_that_started_it_and_needs_none_of_its_drivers() {
    let ca = Ca::generate("test").unwrap();
    let bare = || tokio::runtime::Builder::new_current_thread().build().unwrap();
    let a = runtime(true).block_on(builder(&ca, "a").start()).unwrap();
    let b = bare().block_on(builder(&ca, "b").peers([a.local_addr()]).start()).unwrap();
    assert_eq!(bare().block_on(b.wait_for(&add(&a, "x"), LIMIT)), Ok(()));
    assert!(has(&b, "x") && bare().block_on(b.shutdown()));
}

#[tokio::test]
async fn a_clock_that_is_paused_after_the_start_does_not_affect_a_node() {
    let nodes = cluster(&["a", "b"]).await;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(3_600)).await;
    assert_eq!(nodes[1].wait_for(&add(&nodes[0], "x"), LIMIT).await, Ok(()));
    assert_eq!(nodes[0].readiness().reasons, []);
}

#[tokio::test(start_paused = true)]
async fn a_paused_test_reads_its_write_on_another_node() {
    let ca = Ca::generate("test").unwrap();
    let a = builder(&ca, "a").start().await.unwrap();
    let b = builder(&ca, "b").peers([a.local_addr()]).start().await.unwrap();
    let token = add(&a, "x");
    assert_eq!(tokio::time::timeout(LIMIT, b.wait_for(&token, LIMIT)).await, Ok(Ok(())));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_nodes_with_the_same_secret_and_cluster_link() {
    let secret = Identity::new_secret();
    let a = start(Identity::from_secret("shop", "a", &secret).unwrap(), loopback(), &[]).await;
    let join = async |cluster, name, secret: &str| {
        start(Identity::from_secret(cluster, name, secret).unwrap(), loopback(), &[a.local_addr()]).await
    };
    // A byte order mark, upper case and a trailing line break must not change the secret.
    let member = join("shop", "b", &format!("\u{feff}{}\r\n", secret.to_uppercase())).await;
    member.wait_for(&add(&a, "x"), LIMIT).await.unwrap();
    for stranger in [join("shop", "c", &Identity::new_secret()).await, join("other", "d", &secret).await] {
        until("it is refused", || stranger.status().unwrap().peers[0].last_error.is_some()).await;
        assert!(!has(&stranger, "x") && peers(&a) == 1);
    }
    for wrong in ["", "hunter2", &secret[1..], &"g".repeat(64), &secret.repeat(2)] {
        assert_eq!(Identity::from_secret("shop", "a", wrong).unwrap_err(), CertError::Secret);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_imported_file_reaches_all_nodes_and_undoes_no_removal() {
    let (nodes, mut file) = (cluster(&["a", "b"]).await, Doc::<Set>::new());
    let _ = file.update(&mut Replica::random(), |set| set.extend(["tea".to_owned(), "ink".to_owned()]));
    nodes[1].wait_for(&nodes[0].import(file.to_delta()).unwrap().token, LIMIT).await.unwrap();
    nodes[1].update(|set| set.remove("tea")).unwrap();
    assert_eq!(nodes[1].import(file.to_delta()).unwrap().update, None);
    assert!(has(&nodes[1], "ink") && !has(&nodes[1], "tea"));
}

/// A store with only the required methods.
struct MinimalStore(Stored);

impl Store for MinimalStore {
    fn place(&self) -> String {
        "simple".to_owned()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        Ok(self.0.clone())
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        self.0.apply(batch);
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shutdown_is_not_safe_if_neither_the_store_nor_a_peer_keeps_the_rights() {
    let ca = Ca::generate("test").unwrap();
    let start = async |name| {
        let node = Node::<BoundedCounter>::builder()
            .listen(loopback())
            .identity(ca.issue(name).unwrap())
            .net(fast_net());
        let node = node.store(MinimalStore(Stored::default())).start().await.unwrap();
        node.update(|stock| stock.add(100)).unwrap();
        node
    };
    let (a, b) = (start("a").await, start("b").await);
    a.add_peer(b.local_addr()).unwrap();
    a.replicated(&a.token().unwrap(), 1, LIMIT).await.unwrap();
    assert!(a.shutdown().await && b.try_update(|stock| stock.sub(199)).is_ok());
    assert!(!b.shutdown().await);
}
