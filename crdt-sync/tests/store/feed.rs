//! The change feed, with both the file store and the memory store.

use std::ops::ControlFlow;
use std::time::Duration;

use crdt_core::PnCounter;
use crdt_sync::certs::Ca;
use crdt_sync::host::{FeedError, FeedPosition};
use crdt_sync::proto::Batch;
use crdt_sync::store::{DeletionBatch, DocumentInfo, FaultyStore, MemoryStore, NamedBatch, RedbStore, Store};
use crdt_sync::{ChangeKind, Host};
use redb::{ReadableTable, TableDefinition};

use crate::net::support::{LIMIT, Set, add, fast_net, until};
use crate::store::file::path;

async fn start(store: impl Store + 'static) -> Host {
    let mut net = fast_net();
    net.rest_after = Duration::from_millis(100);
    let identity = Ca::generate("test").unwrap().issue("a").unwrap();
    let builder = Host::builder().listen("127.0.0.1:0".parse().unwrap()).identity(identity);
    builder.net(net).store(store).start().await.unwrap()
}

/// Follows the feed until it reports this change.
async fn wait_for_change(host: &Host, position: &mut FeedPosition, change: (&str, ChangeKind)) {
    loop {
        let page = host.feed("").after(*position).wait(LIMIT).names().await.unwrap();
        assert!(!page.entries.is_empty(), "no {change:?}");
        *position = FeedPosition::from_bytes(page.position.to_bytes());
        if page.entries.iter().any(|entry| (&*entry.name, entry.kind) == change) {
            return;
        }
    }
}

async fn assert_reports_each_kind(host: Host, evicted: usize) {
    let mut position = host.feed("").names().await.unwrap().position;
    for name in ["deleted", "dropped", "expires", "stays"] {
        add(&host.open::<Set>(name).await.unwrap(), name);
        wait_for_change(&host, &mut position, (name, ChangeKind::Changed)).await;
    }
    host.open::<PnCounter>("counter").await.unwrap().update(|counter| counter.add(1)).unwrap();
    wait_for_change(&host, &mut position, ("counter", ChangeKind::Changed)).await;
    host.delete("deleted").await.unwrap();
    wait_for_change(&host, &mut position, ("deleted", ChangeKind::Deleted)).await;
    host.forget("dropped").await.unwrap();
    wait_for_change(&host, &mut position, ("dropped", ChangeKind::Dropped)).await;
    host.expire("expires", Some(Duration::from_millis(200))).await.unwrap();
    wait_for_change(&host, &mut position, ("expires", ChangeKind::Deleted)).await;

    until("the documents rest", || host.all_documents().len() == 2 && host.resting() == evicted).await;
    let page = host.feed("").values::<Set, _>(|set| ControlFlow::Continue(set.contains("stays")));
    let entries = page.await.unwrap().entries.into_iter().filter(|entry| entry.kind == ChangeKind::Changed);
    let mut values: Vec<_> = entries.map(|entry| (entry.name, entry.value)).collect();
    values.sort();
    assert_eq!(values.len(), 2);
    assert_ne!(values[0].1, Some(true));
    assert_eq!(values[1], ("stays".to_owned(), Some(true)));
    assert_eq!(host.resting(), evicted);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_reader_gets_each_kind_of_change_and_loads_no_document() {
    let file = RedbStore::options().longest_wait(Duration::from_secs(3600)).open(path("kinds.redb"));
    let (in_file, in_memory) = (start(file.unwrap()).await, start(MemoryStore::default()).await);
    // The only copy of a document stays loaded if the store is volatile.
    tokio::join!(assert_reports_each_kind(in_file, 2), assert_reports_each_kind(in_memory, 0));
    let other = start(FaultyStore::default()).await;
    assert_eq!(other.feed("").names().await, Err(FeedError::Unsupported));
}

#[tokio::test]
async fn an_expired_document_does_not_return_before_its_deletion_is_stored() {
    let file = RedbStore::options().longest_wait(Duration::from_secs(3600)).open(path("expired.redb"));
    let host = start(file.unwrap()).await;
    let login = host.open::<Set>("login").await.unwrap();
    login.durable(&add(&login, "ann"), LIMIT).await.unwrap();
    drop(login);
    host.expire("login", Some(Duration::from_millis(50))).await.unwrap();
    until("the deletion", || host.deletion_mark("login").has_deletion()).await;
    let entries = host.feed("").names().await.unwrap().entries;
    assert!(entries.iter().all(|entry| entry.kind == ChangeKind::Deleted), "{entries:?}");
}

fn create(store: &mut dyn Store, names: impl Iterator<Item = String>) {
    let batch = |name| NamedBatch::new(name, DocumentInfo::default(), Batch::default());
    store.commit_documents(&names.map(batch).collect::<Vec<_>>()).unwrap();
}

fn delete(store: &mut dyn Store, names: impl Iterator<Item = String>) {
    let mut batch = DeletionBatch::default();
    batch.documents = names.collect();
    store.commit_deletions(&batch).unwrap();
}

#[test]
fn the_list_has_one_row_for_each_name_and_purges_the_oldest_removals() {
    let stores: [Box<dyn Store>; 2] =
        [Box::new(MemoryStore::default()), Box::new(RedbStore::open(path("purge.redb")).unwrap())];
    for mut store in stores {
        let names = |numbers: std::ops::Range<u32>| numbers.map(|number| format!("{number:05}"));
        create(&mut *store, names(0..10_003));
        assert_eq!(store.changes(1, 0, 0).unwrap().unwrap().last, 10_003);
        delete(&mut *store, names(0..10_002));
        create(&mut *store, names(5..6));
        let list = store.changes(1, 0, usize::MAX).unwrap().unwrap();
        assert_eq!((list.rows.len(), list.purged, list.last), (10_001, 10_005, 20_006));
        assert_eq!(list.rows[1], (10_006, "00002".to_owned(), ChangeKind::Deleted));
        assert_eq!(list.rows[10_000], (20_006, "00005".to_owned(), ChangeKind::Changed));
        assert_eq!(store.last_change(), 20_006);
    }
}

#[tokio::test]
async fn a_position_before_a_purged_removal_is_rejected() {
    let mut store = MemoryStore::default();
    let host = start(store.clone()).await;
    let names = |count| (0..count).map(|number: u32| number.to_string());
    create(&mut store, names(10_001));
    let first = host.feed("").limit(1).names().await.unwrap().position;
    delete(&mut store, names(10_000));
    assert!(host.feed("").after(first).names().await.is_ok());
    delete(&mut store, names(10_001));
    assert_eq!(host.feed("").after(first).names().await, Err(FeedError::Restart));
    assert_eq!(host.feed("").names().await.unwrap().entries, []);
}

#[tokio::test]
async fn a_page_has_only_the_last_change_of_a_name_that_changes_meanwhile() {
    let mut store = MemoryStore::default();
    let host = start(store.clone()).await;
    create(&mut store, (0..5_000).map(|number: u32| number.to_string()));
    let delete_at_first_sight = |name: &str| {
        if name == "0" {
            delete(&mut store.clone(), std::iter::once(name.to_owned()));
        }
        name == "0"
    };
    let page = host.feed("").filter(&delete_at_first_sight).names().await.unwrap();
    assert_eq!(page.entries.iter().map(|entry| entry.kind).collect::<Vec<_>>(), [ChangeKind::Deleted]);
}

#[test]
fn a_commit_by_a_release_without_the_feed_invalidates_all_positions() {
    let file = path("older.redb");
    let starts = |start| RedbStore::open(&file).unwrap().changes(start, 0, 0).unwrap().unwrap().starts;
    create(&mut RedbStore::open(&file).unwrap(), std::iter::once("a".to_owned()));
    assert_eq!((starts(1), starts(2)), (vec![(1, u64::MAX)], vec![(1, 1), (2, u64::MAX)]));

    // Simulates a commit by version 0.1.1, which updates the commit count and no other key.
    let database = redb::Database::open(&file).unwrap();
    let write = database.begin_write().unwrap();
    let mut meta = write.open_table(TableDefinition::<&str, u64>::new("crdt-sync")).unwrap();
    let commits = meta.get("commits").unwrap().unwrap().value();
    meta.insert("commits", commits + 1).unwrap();
    drop(meta);
    write.commit().unwrap();
    drop(database);
    create(&mut RedbStore::open(&file).unwrap(), std::iter::once("b".to_owned()));
    let list = RedbStore::open(&file).unwrap().changes(3, 0, 9).unwrap().unwrap();
    assert_eq!((list.starts, list.rows.len()), (vec![(3, u64::MAX)], 2));
}
