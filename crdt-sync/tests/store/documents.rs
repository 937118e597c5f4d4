//! Many documents in one file.

use crdt_core::{Dot, ReplicaId};
use crdt_sync::proto::{Batch, Record, Snapshot, Stored};
use crdt_sync::store::{DeletionBatch, DocumentInfo, FaultyStore, MemoryStore, NamedBatch, RedbStore, Store};

use crate::store::file::path;

fn record(index: u64) -> Record {
    let number = Dot::new(ReplicaId::from_u128(7), index + 1);
    Record { index, number, bytes: index.to_le_bytes().into() }
}

pub(crate) fn state(first: bool, pieces: &[&[u8]], keep_from: Option<u64>) -> Batch {
    let mut snapshot = Snapshot::default();
    (snapshot.first, snapshot.keep_from) = (first, keep_from);
    snapshot.pieces = pieces.iter().map(|piece| piece.to_vec()).collect();
    let mut batch = Batch::default();
    batch.snapshot = Some(snapshot);
    batch
}

pub(crate) fn records(indices: std::ops::Range<u64>) -> Batch {
    let mut batch = Batch::default();
    batch.records = indices.map(record).collect();
    batch
}

/// Writes batches to two documents, and compares the store with an in-memory model after each one.
fn assert_documents_isolated(store: &mut dyn Store) {
    let steps = [
        ("a", state(true, &[b"one"], Some(0))),
        ("a", records(0..3)),
        ("b", state(true, &[b"first"], None)),
        ("b", state(false, &[b"second"], Some(0))),
        // This snapshot of `a` is never finished, so the previous one stays valid.
        ("a", state(true, &[b"lost"], None)),
        ("a", records(3..5)),
        ("a", state(true, &[b"two", b"three"], Some(4))),
        ("b", records(0..1)),
        ("b", records(0..2)),
    ];
    let mut model = [("a", Stored::default()), ("b", Stored::default())];
    for (at, (name, batch)) in steps.into_iter().enumerate() {
        let info = DocumentInfo::new(at as u64, name == "a");
        model
            .iter_mut()
            .filter(|(model_name, _)| *model_name == name)
            .for_each(|(_, stored)| stored.apply(&batch));
        store.commit_documents(&[NamedBatch::new(name, info, batch)]).unwrap();
        for (name, stored) in &model {
            let found = store.load_document(name).unwrap();
            assert_eq!((&found.state, &found.records), (&stored.state, &stored.records), "{name}, step {at}");
        }
    }
    let documents = store.documents().unwrap().unwrap();
    let info = |state, is_struct| DocumentInfo::new(state, is_struct);
    assert_eq!(
        documents.into_iter().collect::<Vec<_>>(),
        [("a".to_owned(), info(6, true)), ("b".to_owned(), info(8, false))]
    );
    assert_eq!(store.load().unwrap(), Stored::default(), "the document without a name is another one");

    store.forget_document("a").unwrap();
    store.forget_document("never there").unwrap();
    assert_eq!(store.load_document("a").unwrap(), Stored::default());
    assert_eq!(store.load_document("b").unwrap().records.len(), 2);
    let recreated = NamedBatch::new("a", info(1, true), state(true, &[b"new"], Some(0)));
    store.commit_documents(&[recreated]).unwrap();
    assert_eq!(store.load_document("a").unwrap().state, [b"new"]);
    assert_eq!(store.load_document("a").unwrap().records, [], "nothing of the forgotten one is left");
}

#[test]
fn every_store_keeps_documents_apart() {
    assert_documents_isolated(&mut MemoryStore::default());
    assert_documents_isolated(&mut FaultyStore::default());
    let path = path("documents.redb");
    assert_documents_isolated(&mut RedbStore::open(&path).unwrap());
}

#[test]
fn a_file_with_a_thousand_documents_still_holds_the_one_without_a_name() {
    let path = path("thousand.redb");
    let mut store = RedbStore::open(&path).unwrap();
    let mut root = state(true, &[b"root"], Some(0));
    root.records = vec![record(0)];
    store.commit(&root).unwrap();
    let document = |at: u64| {
        let info = DocumentInfo::new(at, true);
        NamedBatch::new(format!("boards/{at}"), info, state(true, &[&at.to_le_bytes()], Some(0)))
    };
    store.commit_documents(&(0..1_000).map(document).collect::<Vec<_>>()).unwrap();
    drop(store);
    let mut store = RedbStore::open(&path).unwrap();
    assert_eq!(store.load().unwrap().state, [b"root"]);
    assert_eq!(store.load().unwrap().records, [record(0)]);
    assert_eq!(store.documents().unwrap().unwrap().len(), 1_000);
    assert_eq!(store.load_document("boards/999").unwrap().state, [999u64.to_le_bytes()]);
    drop(store);
    let bytes = std::fs::metadata(&path).unwrap().len();
    assert!(bytes < 3 << 20, "{bytes} bytes");
}

#[test]
fn a_file_shrinks_only_if_it_is_half_empty_and_keeps_the_other_documents() {
    let path = path("shrinking.redb");
    let size = || std::fs::metadata(&path).unwrap().len();
    let mut store = RedbStore::open(&path).unwrap();
    let content = |number: u32| number.to_le_bytes().repeat(350);
    let document = |number: u32| {
        let batch = state(true, &[&content(number)], Some(0));
        NamedBatch::new(format!("{number:04}"), DocumentInfo::new(1, true), batch)
    };
    store.commit_documents(&(0..3_000).map(document).collect::<Vec<_>>()).unwrap();
    for (deleted, shrinks) in [(0..600, false), (600..2_900, true)] {
        let mut deletions = DeletionBatch::default();
        deletions.documents = deleted.map(|number| format!("{number:04}")).collect();
        store.commit_deletions(&deletions).unwrap();
        let before = size();
        store.shrink().unwrap();
        assert_eq!(size() < before, shrinks, "from {before} to {} bytes", size());
    }
    for number in 2_900..3_000 {
        assert_eq!(store.load_document(&format!("{number:04}")).unwrap().state, [content(number)]);
    }
}
