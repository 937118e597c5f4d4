//! The file of a running store is removed, or overwritten in place.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use crdt_core::{Dot, GCounter, ReplicaId};
#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::certs::Ca;
use crdt_sync::proto::{Batch, Record, Stored};
use crdt_sync::status::Health;
use crdt_sync::store::{DocumentInfo, NamedBatch, RedbStore, Store, StoreError, StoreFault};
use crdt_sync::{Node, Notice, Replicated, Subscription, WaitError};

use crate::net::support::{LIMIT, add, builder, until};
use crate::store::file::{path, remove_open};

/// Starts a host, and stores one write.
#[cfg(feature = "host")]
async fn start(file: &Path) -> (Host, Node<GCounter>) {
    let identity = Ca::generate("lost").unwrap().issue("a").unwrap();
    let builder = Host::builder().listen(([127, 0, 0, 1], 0).into()).identity(identity);
    let host = builder.store(RedbStore::open(file).unwrap()).start().await.unwrap();
    let visits = host.open::<GCounter>("visits").await.unwrap();
    let written = visits.update(|visits| visits.add(1)).unwrap();
    visits.durable(&written.token, LIMIT).await.unwrap();
    (host, visits)
}

/// Waits for the notice of a replaced file. `Host::health` has only the last error, and a retry fails with another one.
pub(super) async fn until_replaced<T: Replicated>(mut notices: Subscription<T>) {
    loop {
        let notice = tokio::time::timeout(LIMIT, notices.next()).await.ok().flatten();
        if let Notice::Health(Health::StoreFailing { error, .. }) = notice.expect("a notice of the loss")
            && error.fault == StoreFault::Replaced
        {
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg(feature = "host")]
async fn an_idle_host_reports_nothing_as_durable_while_its_file_is_missing() {
    let file = path("idle.redb");
    let elsewhere = path("elsewhere.redb");
    let (host, visits) = start(&file).await;
    let token = visits.token().unwrap();

    // A commit of the startup can still be due, and fail with another error before the loss is noticed.
    let notices = visits.subscribe();
    fs::rename(&file, &elsewhere).unwrap();
    until_replaced(notices).await;
    let error = visits.durable(&token, Duration::ZERO).await.expect_err("no start would find the write");
    assert!(matches!(error, WaitError::NotDurable { missing: 1, .. }), "{error}");

    fs::rename(&elsewhere, &file).unwrap();
    visits.durable(&token, LIMIT).await.expect("the file is back");
    assert_eq!(host.drain().await.unsaved, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg(feature = "host")]
async fn a_drain_reports_the_documents_of_a_removed_file_as_unsaved() {
    let file = path("removed.redb");
    let (host, visits) = start(&file).await;
    let notices = visits.subscribe();
    remove_open(&file);
    let report = host.drain().await;
    assert_eq!((report.unsaved, report.is_complete), (1, false));
    assert_ne!(host.health(), Health::Healthy);
    until_replaced(notices).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg(feature = "host")]
async fn the_shutdown_of_a_node_whose_file_was_removed_returns_false() {
    let file = path("node.redb");
    let store = RedbStore::open(&file).unwrap();
    let node = builder(&Ca::generate("test").unwrap(), "a").store(store).start().await.unwrap();
    node.durable(&add(&node, "x"), LIMIT).await.unwrap();
    remove_open(&file);
    until("the loss is noticed", || node.host().health() != Health::Healthy).await;
    assert!(!node.shutdown().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg(feature = "host")]
async fn a_node_reports_the_loss_of_its_file_before_the_error_of_the_next_attempt() {
    let file = path("retried.redb");
    let (host, visits) = start(&file).await;
    let notices = visits.subscribe();
    remove_open(&file);
    visits.update(|visits| visits.add(1)).unwrap();
    until("a retry finds no file", || match host.health() {
        Health::StoreFailing { error, .. } => {
            matches!(error.fault, StoreFault::Disk { kind: ErrorKind::NotFound, .. })
        }
        _ => false,
    })
    .await;
    until_replaced(notices).await;
}

/// A cache that a restart would not find.
struct Cache;

impl Store for Cache {
    fn place(&self) -> String {
        "cache".to_owned()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        Ok(Stored::default())
    }

    fn commit(&mut self, _: &Batch) -> Result<(), StoreError> {
        Ok(())
    }

    fn is_volatile(&self) -> bool {
        true
    }

    fn check_presence(&mut self) -> Result<(), StoreError> {
        Err(StoreError::new(self.place(), StoreFault::Replaced))
    }
}

#[tokio::test]
#[cfg(feature = "host")]
async fn a_volatile_store_never_counts_as_lost() {
    let node = builder(&Ca::generate("test").unwrap(), "a").store(Cache).start().await.unwrap();
    node.shutdown().await;
    assert_eq!(node.host().health(), Health::Healthy);
}

#[test]
fn a_file_that_returns_after_a_failed_commit_is_present_again() {
    let file = path("returning.redb");
    let elsewhere = path("elsewhere.redb");
    let mut store = RedbStore::open(&file).unwrap();
    fs::rename(&file, &elsewhere).unwrap();
    assert_eq!(store.commit(&Batch::default()).unwrap_err().fault, StoreFault::Replaced);
    assert_eq!(store.check_presence().unwrap_err().fault, StoreFault::Replaced);
    fs::rename(&elsewhere, &file).unwrap();
    assert_eq!(store.check_presence(), Ok(()));
}

fn record(index: u64) -> Record {
    Record { index, number: Dot::new(ReplicaId::from_u128(7), index + 1), bytes: vec![7; 3_000].into() }
}

/// Returns a commit of one record to the document `notes`.
fn batches(index: u64) -> [NamedBatch; 1] {
    let mut batch = Batch::default();
    batch.records.push(record(index));
    [NamedBatch::new("notes", DocumentInfo::default(), batch)]
}

#[test]
fn the_documents_of_a_replaced_file_load_until_a_commit_fails() {
    let file = path("readable.redb");
    let mut store = RedbStore::open(&file).unwrap();
    store.commit_documents(&batches(0)).unwrap();
    remove_open(&file);
    fs::write(&file, b"another file").unwrap();
    assert_eq!(store.check_presence().unwrap_err().fault, StoreFault::Replaced);
    assert_eq!(store.load_document("notes").unwrap().records, [record(0)]);

    assert_eq!(store.commit_documents(&batches(1)).unwrap_err().fault, StoreFault::Replaced);
    let error = store.load_document("notes").expect_err("the failed commit has closed the removed file");
    assert!(matches!(error.fault, StoreFault::NotAStore { .. }), "{error}");
}

/// Windows refuses to overwrite a locked file.
#[cfg(unix)]
#[test]
fn a_file_overwritten_by_an_older_copy_fails_commits_and_stays_intact() {
    for has_journal in [false, true] {
        let file = path(&format!("overwritten-{has_journal}.redb"));
        let mut store = RedbStore::options().journal(has_journal).open(&file).unwrap();
        store.commit_documents(&batches(0)).unwrap();
        let older = fs::read(&file).unwrap();
        for index in 1..20 {
            store.commit_documents(&batches(index)).unwrap();
        }
        assert_eq!(file.with_extension("redb.journal").exists(), has_journal);
        store.check_presence().unwrap();

        fs::write(&file, &older).unwrap();
        assert_eq!(store.check_presence().unwrap_err().fault, StoreFault::Replaced);
        assert_eq!(store.load_document("notes").unwrap_err().fault, StoreFault::Replaced);
        assert_eq!(store.commit_documents(&batches(20)).unwrap_err().fault, StoreFault::Replaced);
        assert!(fs::read(&file).unwrap() == older, "the store has written into the copy");
        assert_eq!(store.commit_documents(&batches(20)).unwrap_err().fault, StoreFault::Replaced);
        drop(store);
        assert_eq!(RedbStore::open(&file).unwrap().load_document("notes").unwrap().records, [record(0)]);
    }
}
