//! The store syncs its real files before it acknowledges a call.
//!
//! A killed process loses nothing from the page cache, and the simulated disk replaces only the database file. So only a
//! trace of the system calls shows a missing sync.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::{env, fs, thread};

use crdt_core::ReplicaId;
use crdt_sync::store::{DocumentInfo, NamedBatch, RedbStore, Store};
use tempfile::TempDir;

use crate::store::documents::records;

const CHILD: &str = "CRDT_SYNC_TEST_SYNCS";

#[test]
fn each_call_syncs_its_files_and_their_names_before_it_returns() {
    if env::var_os(CHILD).is_some() {
        return use_store();
    }
    let trace = trace_child();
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

/// Runs the current test in a process with `syncs.c`, and returns its trace.
fn trace_child() -> String {
    // The system's temporary folder may forbid executable files.
    let dir = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    fs::write(dir.path().join("syncs.c"), include_str!("syncs.c")).unwrap();
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o", "syncs.so", "syncs.c"]).current_dir(&dir);
    assert!(compiler.status().unwrap().success());

    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--nocapture", "--exact", thread::current().name().unwrap()]);
    let output = child.env(CHILD, "1").env("LD_PRELOAD", "./syncs.so").current_dir(&dir).output().unwrap();
    let trace = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{trace}");
    trace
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
    store.checkpoint().unwrap();
    returned("checkpoint");
    store.forget_document("a").unwrap();
    returned("forget_document");
    store.begin_backup().unwrap().unwrap().save("backup", |_| {}).unwrap();
    returned("save");
    RedbStore::restore(fs::File::open("backup").unwrap(), "restored", |_| {}).unwrap();
    returned("restore");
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
