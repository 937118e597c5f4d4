//! Operations that must wait for a response from each replica host of a document, over real links.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::time::Duration;

use crdt_sync::certs::Ca;
use crdt_sync::host::OpenError;
use crdt_sync::store::FaultyStore;
use crdt_sync::{Host, HostBuilder};

use crate::net::documents::builder;
use crate::net::support::{LIMIT, Set, add, fast_net, has, pace, reserved, share, until};

/// The timeout of a wait that is expected to fail.
const SHORT_TIMEOUT: Duration = Duration::from_millis(200);

fn server(ca: &Ca, name: &str, peers: &[&Host]) -> HostBuilder {
    builder(ca, name, peers).net(fast_net()).keep_all().store(FaultyStore::default())
}

async fn join(server: HostBuilder, first: &Host) -> Host {
    let host = server.start().await.unwrap();
    host.deletions_replicated(1, LIMIT).await.unwrap();
    first.deletions_replicated(1, LIMIT).await.unwrap();
    host
}

async fn partition(host: &Host) {
    host.cut(None);
    until("the link is gone", || host.status().links.is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn a_partitioned_host_does_not_delete_a_document_whose_expiry_was_extended() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = server(&ca, "a", &[]).start().await.unwrap();
    let b = join(server(&ca, "b", &[&a]), &a).await;
    share(&a, "post", "draft").await;
    partition(&b).await;
    assert!(a.expire("post", None).await.unwrap());
    for after in [Duration::from_secs(60), Duration::ZERO] {
        assert!(b.expire("post", Some(after)).await.unwrap());
    }
    // The document must also expire by the clock of `a`. Host `b` extrapolates that time with the paused clock, which
    // can lag.
    until("the deadline has passed", || !b.contains("post")).await;
    // A host ignores a lag of up to two seconds. If the lag exceeded that now, the document would count as unexpired
    // again.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let Err(OpenError::Expired { silent, .. }) = b.open::<Set>("post").await else {
        panic!("the name has opened without an answer");
    };
    assert_eq!(silent.names, ["a"]);
    b.heal();
    until("the extension has arrived", || b.contains("post")).await;
    assert!(has(&b.open::<Set>("post").await.unwrap(), "draft"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn try_catch_up_finds_a_document_recreated_after_deletion() {
    let ca = Ca::generate("test").unwrap();
    let a = server(&ca, "a", &[]).start().await.unwrap();
    let b = join(server(&ca, "b", &[&a]), &a).await;
    for name in ["1", "2", "3", "4", "5"] {
        share(&a, name, "old").await;
        assert!(b.delete(name).await.unwrap());
        add(&b.open::<Set>(name).await.unwrap(), "new");
        a.try_catch_up(name, LIMIT).await.unwrap();
        let node = a.open_draft::<Set>(name).await.unwrap();
        assert!(has(&node, "new") && !has(&node, "old"), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn try_catch_up_waits_for_a_former_replica_host() {
    let ca = Ca::generate("test").unwrap();
    let placed = |name, peers: &[&Host]| server(&ca, name, peers).placement("eu/ = a b".parse().unwrap());
    let a = placed("a", &[]).start().await.unwrap();
    let b = join(placed("b", &[&a]), &a).await;
    share(&a, "eu/1", "old").await;
    partition(&a).await;
    add(&a.open::<Set>("eu/1").await.unwrap(), "late");
    for host in [&a, &b] {
        host.place("eu/ = b".parse().unwrap()).unwrap();
    }
    assert_eq!(b.try_catch_up("eu/1", SHORT_TIMEOUT).await.unwrap_err().names, ["a"]);
    a.heal();
    b.try_catch_up("eu/1", LIMIT).await.unwrap();
    assert!(has(&b.open::<Set>("eu/1").await.unwrap(), "late"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_empty_hosts_wait_for_their_third_peer() {
    let (ca, third) = (Ca::generate("test").unwrap(), reserved());
    let a = server(&ca, "a", &[]).peers([third]).must_join().start().await.unwrap();
    let b = join(server(&ca, "b", &[&a]).peers([third]).must_join(), &a).await;
    for result in
        [b.wait_until_sure("cart", SHORT_TIMEOUT).await, b.try_catch_up("cart", SHORT_TIMEOUT).await]
    {
        assert!(result.unwrap_err().names.contains(&third.to_string()));
    }
    assert!(!b.readiness().is_ready());
    assert!(b.remove_peer(third) && a.remove_peer(third));
    until("it is ready", || b.readiness().is_ready()).await;
}
