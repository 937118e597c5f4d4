//! Eviction of documents under the memory limit, while the application uses them.

use std::time::Duration;

use crdt_core::LwwRegister;
use crdt_sync::Host;
use crdt_sync::certs::Ca;
use crdt_sync::host::OpenError;
use crdt_sync::store::{DiskFault, FaultyStore};

use crate::net::documents::builder;
use crate::net::support::{Set, add, fast_net, has, pace, until};

const DOCUMENT_BYTES: usize = 100_000;

/// Returns a host with memory for at most ten documents.
async fn small_host() -> Host {
    let mut net = fast_net();
    (net.rest_after, net.awake_bytes) = (Duration::from_secs(3_600), 11 * DOCUMENT_BYTES);
    builder(&Ca::generate("test").unwrap(), "a", &[])
        .net(net)
        .store(FaultyStore::default())
        .start()
        .await
        .unwrap()
}

fn loaded(host: &Host) -> usize {
    host.document_count() - host.resting()
}

#[tokio::test(start_paused = true)]
async fn a_scan_stays_near_the_limit_and_documents_in_constant_use_stay_loaded() {
    let host = small_host().await;
    let content = "x".repeat(DOCUMENT_BYTES);
    let open = async |number: usize| host.open::<Set>(&number.to_string()).await.unwrap();
    for number in 0..60 {
        add(&open(number).await, &content);
        assert!(loaded(&host) <= 13, "{} after {number} writes", loaded(&host));
    }
    tokio::time::sleep(Duration::from_secs(3)).await;
    for number in 0..50 {
        assert!(has(&open(number).await, &content));
        assert!(loaded(&host) <= 13, "{} after {number} reads", loaded(&host));
    }
    for number in (0..20).cycle().take(60) {
        assert!(has(&open(number).await, &content));
    }
    assert_eq!(loaded(&host), 20);
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!((3..=10).contains(&loaded(&host)), "{} after a pause", loaded(&host));
}

#[tokio::test(start_paused = true)]
async fn a_failing_store_limits_new_documents_and_loses_no_accepted_one() {
    let (disk, mut net) = (FaultyStore::default(), fast_net());
    net.awake_bytes = 20 * DOCUMENT_BYTES;
    let host = builder(&Ca::generate("test").unwrap(), "a", &[]).net(net).store(disk.clone());
    let host = host.start().await.unwrap();
    add(&host.open::<Set>("old").await.unwrap(), "tea");
    until("it is evicted", || host.resting() == 1).await;

    disk.fail(Some(DiskFault::Full));
    let (content, mut accepted) = ("x".repeat(DOCUMENT_BYTES), 0);
    let error = loop {
        match host.open::<Set>(&accepted.to_string()).await {
            Ok(node) => drop(add(&node, &content)),
            Err(error) => break error,
        }
        accepted += 1;
        assert!(accepted <= 25, "the documents exceed the budget");
        tokio::time::sleep(Duration::from_secs(1)).await;
    };
    assert!(accepted >= 5 && matches!(error, OpenError::Store(_)), "{accepted}: {error}");
    assert!(has(&host.open::<Set>("old").await.unwrap(), "tea"));

    disk.fail(None);
    until("all are stored and evicted", || host.resting() == accepted + 1).await;
    for number in 0..=accepted {
        assert_eq!(has(&host.open::<Set>(&number.to_string()).await.unwrap(), &content), number < accepted);
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_of_a_busy_document_stays_short() {
    let host = small_host().await;
    let node = host.open::<LwwRegister<String>>("busy").await.unwrap();
    for number in 0..500 {
        node.update(|value| value.set(format!("{number:1000}"))).unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let bytes = node.status().unwrap().engine.log_bytes;
    assert!((4_000..40_000).contains(&bytes), "{bytes} bytes");
}

#[tokio::test(start_paused = true)]
async fn a_host_receives_documents_while_open_handles_exceed_its_memory_limit() {
    pace();
    let (ca, mut net) = (Ca::generate("test").unwrap(), fast_net());
    net.awake_bytes = DOCUMENT_BYTES;
    let full =
        builder(&ca, "full", &[]).net(net).keep_all().store(FaultyStore::default()).start().await.unwrap();
    let held = full.open::<Set>("held").await.unwrap();
    add(&held, &"x".repeat(2 * DOCUMENT_BYTES));
    until("it is full", || full.awake_bytes() > DOCUMENT_BYTES).await;
    let writer = builder(&ca, "writer", &[&full]).start().await.unwrap();
    for number in 0..5 {
        add(&writer.open::<Set>(&number.to_string()).await.unwrap(), "tea");
    }
    until("all arrive", || full.document_count() == 6).await;
}
