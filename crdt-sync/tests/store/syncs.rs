//! The store syncs its real files before it acknowledges a call.
//!
//! A killed process loses nothing from the page cache, and the simulated disk replaces only the database file. So only a
//! trace of the system calls shows a missing sync.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

use crdt_core::ReplicaId;
use crdt_sync::store::{DocumentInfo, NamedBatch, RedbStore, Store};

use crate::store::disk::{Disk, Fault};
use crate::store::documents::records;
use crate::store::{journal, preload};

#[test]
fn each_call_syncs_its_files_and_their_names_before_it_returns() {
    if preload::is_child() {
        return use_store();
    }
    let trace = preload::run_child(include_str!("syncs.c"));
    let mut cache = PageCache::default();
    // The sidecar file only helps to detect a copy, so the store does not sync it.
    for line in trace.lines().filter(|line| !line.contains("/store.starts")) {
        match line.split('\t').collect::<Vec<_>>()[..] {
            ["write", file] => cache.write(Path::new(file)),
            ["sync", path] => cache.sync(Path::new(path)),
            ["rename", from, to] => cache.rename(Path::new(from), Path::new(to)),
            ["return", call] => cache.check_return(call),
            _ => unreachable!("an unknown line: {line}"),
        }
    }
    for name in ["store", "store.journal", "backup", "restored"] {
        assert!(cache.files.iter().any(|file| file.ends_with(name)), "the trace lacks {name}");
    }
}

fn use_store() {
    let returned = |call: &str| eprintln!("return\t{call}");
    let mut store = RedbStore::options().journal(true).open("store").unwrap();
    returned("open");
    store.begin_start("", &[ReplicaId::from_u128(1)]).unwrap();
    returned("begin_start");
    store.commit(&records(0..1)).unwrap();
    returned("commit");
    // The first batches go to the database, and the later ones to the journal.
    for index in 0..20 {
        let batch = NamedBatch::new("a", DocumentInfo::default(), records(index..index + 1));
        store.commit_documents(&[batch]).unwrap();
        returned("commit_documents");
    }
    // The first of these raises the format version in a transaction.
    for index in 1..5 {
        store.commit(&records(index..index + 1)).unwrap();
        returned("commit");
    }
    store.checkpoint().unwrap();
    returned("checkpoint");
    store.forget_document("a").unwrap();
    returned("forget_document");
    store.begin_backup().unwrap().unwrap().save("backup", |_| {}).unwrap();
    returned("save");
    RedbStore::restore(File::open("backup").unwrap(), "restored", |_| {}).unwrap();
    returned("restore");

    // The database cannot take the journal, whose last entry a killed process may not have synced.
    let (path, disk) = (Path::new("full"), Disk::default());
    File::create(path).unwrap();
    let mut store = journal::open(path, &disk);
    for index in 0..80 {
        let mut batch = records(index..index + 1);
        batch.records[0].bytes = vec![7; if index < 8 { 1 } else { 25_000 }].into();
        store.commit(&batch).unwrap();
    }
    disk.fail(Fault::Full);
    drop(store);
    returned("drop");
    let mut store = journal::open(path, &disk);
    returned("open");
    assert!(store.checkpoint().is_err());
}

/// Tracks the changes that a power failure can lose.
#[derive(Default)]
struct PageCache<'a> {
    files: BTreeSet<&'a Path>,
    /// The files with new content, and the directories with new names.
    unsynced: BTreeSet<&'a Path>,
    writes_in_call: usize,
}

impl<'a> PageCache<'a> {
    fn write(&mut self, file: &'a Path) {
        if self.files.insert(file) {
            self.unsynced.extend(file.parent());
        }
        self.unsynced.insert(file);
        self.writes_in_call += 1;
    }

    fn sync(&mut self, path: &Path) {
        self.unsynced.remove(path);
    }

    fn rename(&mut self, from: &Path, to: &'a Path) {
        assert!(!self.unsynced.contains(from), "{to:?} gets its name before its content is durable");
        assert!(self.files.remove(from), "the trace lacks the writes to {from:?}");
        self.files.insert(to);
        self.unsynced.extend(to.parent());
    }

    fn check_return(&mut self, call: &str) {
        assert!(self.writes_in_call > 0, "`{call}` returns without a write");
        assert!(self.unsynced.is_empty(), "`{call}` returns before it syncs {:?}", self.unsynced);
        self.writes_in_call = 0;
    }
}
