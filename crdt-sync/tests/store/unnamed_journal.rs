//! The write-ahead log for the document of a `Node`.

use std::fs;
use std::path::Path;

use crdt_core::GCounter;
use crdt_sync::proto::{Batch, Stored};
use crdt_sync::store::{DocumentInfo, NamedBatch, RedbStore, Store, StoreFile};
use crdt_sync::{Identity, Node};
use redb::{Database, ReadableDatabase, TableDefinition};

use crate::net::support::{LIMIT, until};
use crate::store::disk::{Disk, Fault};
use crate::store::documents::{records, state};
use crate::store::file::path;
use crate::store::journal::{crash, journal_path, open, write_files};

/// Returns the format version that an older release would find in the file now.
fn format_version(file: &Path) -> u64 {
    let copy = file.with_extension("copy");
    fs::copy(file, &copy).unwrap();
    let database = Database::open(copy).unwrap();
    let read = database.begin_read().unwrap();
    let meta = read.open_table(TableDefinition::<&str, u64>::new("crdt-sync")).unwrap();
    meta.get("form").unwrap().unwrap().value()
}

fn with_members(mut batch: Batch, members: &[u8]) -> Batch {
    batch.members = Some(members.to_vec());
    batch
}

/// Commits a snapshot and 20 records. Returns their model.
fn commit_frequently(store: &mut RedbStore) -> Stored {
    let singles = (0..20).map(|index| with_members(records(index..index + 1), &[index as u8]));
    let mut model = Stored::default();
    for batch in [state(true, &[b"state"], Some(0))].into_iter().chain(singles) {
        store.commit(&batch).unwrap();
        model.apply(&batch);
    }
    model
}

fn open_file(file: &Path) -> RedbStore {
    RedbStore::open(file).unwrap()
}

fn identity() -> Identity {
    Identity::from_secret("test", "a", &Identity::new_secret()).unwrap()
}

#[test]
fn each_reader_sees_the_journal_and_none_sees_a_named_document() {
    let (file, backup, restored) = (path("node.redb"), path("node.backup"), path("restored.redb"));
    let mut store = open_file(&file);
    let model = commit_frequently(&mut store);
    store.copy_to(&backup).unwrap();
    RedbStore::restore(fs::File::open(&backup).unwrap(), &restored, |_| {}).unwrap();
    let check = |store: &mut RedbStore| {
        assert_eq!((store.load().unwrap(), store.members().unwrap()), (model.clone(), vec![19]));
        assert!(store.documents().unwrap().unwrap().is_empty());
        assert_eq!(store.last_change(), 0);
    };
    check(&mut store);
    check(&mut RedbStore::open(&restored).unwrap());

    let [database, journal] = crash(store, &file);
    write_files(&file, &database, b"");
    let mut without_journal = StoreFile::open(&file).unwrap();
    assert!(without_journal.lacks_writes());
    assert_eq!(without_journal.load("").unwrap().unwrap().records.len(), 8);
    drop(without_journal);

    write_files(&file, &database, &journal);
    assert_eq!(StoreFile::open(&file).unwrap().load("").unwrap().unwrap(), model);
    let mut store = RedbStore::open(&file).unwrap();
    check(&mut store);
    assert!(store.changes(1, 0, 10).unwrap().unwrap().rows.is_empty());
}

#[test]
fn the_format_version_is_4_only_while_the_journal_may_have_the_unnamed_document() {
    let file = path("versions.redb");
    let mut store = open_file(&file);
    let commit_named = |store: &mut RedbStore, indices: std::ops::Range<u64>| {
        for index in indices {
            let batch = NamedBatch::new("a", DocumentInfo::default(), records(index..index + 1));
            store.commit_documents(&[batch]).unwrap();
        }
    };
    commit_named(&mut store, 0..20);
    store.commit(&with_members(Batch::default(), b"members")).unwrap();
    assert_eq!(format_version(&file), 3);
    store.commit(&records(0..1)).unwrap();
    assert_eq!(format_version(&file), 4);
    assert!(store.checkpoint().unwrap() && !store.checkpoint().unwrap());
    assert_eq!(format_version(&file), 2);
    commit_named(&mut store, 20..40);
    assert_eq!(format_version(&file), 3);
    store.commit(&records(1..2)).unwrap();
    drop(store);
    assert_eq!((format_version(&file), journal_path(&file).exists()), (2, false));
}

#[test]
fn large_batches_start_no_journal() {
    let file = path("large.redb");
    let mut store = open_file(&file);
    for index in 0..10 {
        let mut batch = records(index..index + 1);
        batch.records[0].bytes = vec![7; 40_000].into();
        store.commit(&batch).unwrap();
    }
    assert!(!journal_path(&file).exists());
}

#[test]
fn a_batch_that_is_written_twice_is_read_once() {
    let mut store = open_file(&path("twice.redb"));
    let model = commit_frequently(&mut store);
    // The table has the first eight records, and the journal has the others.
    for batch in [records(5..7), records(18..20)] {
        store.commit(&batch).unwrap();
        assert_eq!(store.load().unwrap(), model);
    }
}

#[test]
fn a_store_that_cannot_replay_its_journal_starts_and_shows_its_data() {
    let (file, disk) = (path("full.redb"), Disk::default());
    fs::write(&file, "").unwrap();
    let mut store = open(&file, &disk);
    let mut model = commit_frequently(&mut store);
    let mut filler = records(20..21);
    filler.records[0].bytes = vec![7; 30_000].into();
    for index in 20..80 {
        filler.records[0].index = index;
        store.commit(&filler).unwrap();
        model.apply(&filler);
    }
    disk.fail(Fault::Full);
    drop(store);
    let mut store = open(&file, &disk);
    assert!(store.checkpoint().is_err() && store.load().unwrap() == model);
    disk.fail(Fault::Nothing);
    assert!(!store.checkpoint().unwrap() && !journal_path(&file).exists());
    assert!(store.load().unwrap() == model);
}

#[tokio::test]
async fn a_node_has_a_journal_only_while_it_awaits_many_writes() {
    let file = path("busy.redb");
    let node = Node::<GCounter>::builder().listen("127.0.0.1:0".parse().unwrap()).identity(identity());
    let node = node.store(open_file(&file)).start().await.unwrap();
    for round in 0..2 {
        let writes = async {
            while !journal_path(&file).exists() {
                let token = node.update(|count| count.add(1)).unwrap().token;
                node.durable(&token, LIMIT).await.unwrap();
            }
        };
        tokio::time::timeout(LIMIT, writes).await.unwrap();
        if round == 0 {
            until("the journal of an idle node is removed", || !journal_path(&file).exists()).await;
        }
    }
    assert!(node.shutdown().await);
    assert_eq!((format_version(&file), journal_path(&file).exists()), (2, false));
}
