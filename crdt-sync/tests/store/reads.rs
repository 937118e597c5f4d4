//! Recovery from transient read errors. Unix only, because Windows cannot truncate a locked file.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use crdt_sync::store::{DocumentInfo, NamedBatch, RedbStore, Store, StoreError};

use crate::store::documents::records;
use crate::store::file::path;

type Call = fn(&mut RedbStore) -> Result<(), StoreError>;

const READS: [(&str, Call); 9] = [
    ("root", |store| store.load().map(drop)),
    ("members", |store| store.members().map(drop)),
    ("names", |store| store.documents().map(drop)),
    ("document", |store| store.load_document("a").map(drop)),
    ("starts", |store| store.documents_with_starts().map(drop)),
    ("summaries", |store| store.summaries().map(drop)),
    ("tombstones", |store| store.tombstones().map(drop)),
    ("feed", |store| store.changes(1, 0, 10).map(drop)),
    ("backup", |store| store.begin_backup()?.unwrap().size().map(drop)),
];

fn append(store: &mut RedbStore, index: u64) {
    let batch = NamedBatch::new("a", DocumentInfo::default(), records(index..index + 1));
    store.commit_documents(&[batch]).unwrap();
}

/// Returns a store with 20 records. It has no cache, so each read reaches the file.
fn filled_store(path: &Path, has_journal: bool) -> RedbStore {
    let mut store = RedbStore::options().cache_bytes(0).journal(has_journal).open(path).unwrap();
    store.changes(1, 0, 10).unwrap();
    for index in 0..20 {
        append(&mut store, index);
    }
    assert_eq!(path.with_extension("journal").exists(), has_journal);
    store
}

/// Runs `work` while the file has only its header.
fn while_unreadable(path: &Path, work: impl FnOnce()) {
    const HEADER_BYTES: usize = 4_096;
    let bytes = fs::read(path).unwrap();
    let file = File::options().write(true).open(path).unwrap();
    file.set_len(HEADER_BYTES as u64).unwrap();
    work();
    file.write_all_at(&bytes[HEADER_BYTES..], HEADER_BYTES as u64).unwrap();
}

#[test]
fn each_read_works_as_soon_as_the_disk_does() {
    let path = path("reads");
    let mut store = filled_store(&path, false);
    for (name, read) in READS {
        // The second attempt fails to open the file again.
        for attempts in [1, 2] {
            while_unreadable(&path, || assert!((0..attempts).all(|_| read(&mut store).is_err()), "{name}"));
            assert_eq!(read(&mut store), Ok(()), "{name}");
        }
    }
    assert_eq!(store.load_document("a").unwrap().records, records(0..20).records);
}

#[test]
fn a_failed_backup_fails_no_later_commit_and_loses_no_write() {
    for has_journal in [false, true] {
        let path = path(&format!("backup-{has_journal}"));
        let mut store = filled_store(&path, has_journal);
        let backup = store.begin_backup().unwrap().unwrap();
        while_unreadable(&path, || assert!(backup.size().is_err()));
        for index in 20..22 {
            append(&mut store, index);
            assert_eq!(store.load_document("a").unwrap().records, records(0..index + 1).records);
        }
        drop(backup);
        assert!(RedbStore::open(&path).is_err(), "the store still has its lock");
        drop(store);
        let stored = RedbStore::open(&path).unwrap().load_document("a").unwrap();
        assert_eq!(stored.records, records(0..22).records);
    }
}
