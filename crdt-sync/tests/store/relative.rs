//! A program passes relative paths, and then changes its working directory.

use std::process::Command;
use std::{env, fs, thread};

use crdt_sync::store::{DocumentInfo, NamedBatch, RedbStore, Store, StoreFile};
use tempfile::TempDir;

use crate::store::documents::records;

const CHILD: &str = "CRDT_SYNC_TEST_RELATIVE";

#[test]
fn relative_paths_survive_a_change_of_directory() {
    if env::var_os(CHILD).is_some() {
        return write_and_change_directory();
    }
    let dir = TempDir::new().unwrap();
    let other = dir.path().join("other");
    fs::create_dir(&other).unwrap();
    // All threads share the working directory, so the test needs its own process.
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", thread::current().name().unwrap()]).env(CHILD, "1").current_dir(&dir);
    let output = child.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));

    for name in ["store", "backup", "restored"] {
        let stored = StoreFile::open(dir.path().join(name)).unwrap().load("a").unwrap().unwrap();
        assert_eq!(stored.records, records(0..20).records, "{name}");
    }
    assert_eq!(fs::read_dir(other).unwrap().count(), 0);
}

fn write_and_change_directory() {
    let home = env::current_dir().unwrap();
    let leave = || env::set_current_dir(home.join("other")).unwrap();
    let mut store = RedbStore::options().journal(true).open("store").unwrap();
    leave();
    store.begin_start("", &[]).unwrap();
    for index in 0..20 {
        let batch = NamedBatch::new("a", DocumentInfo::default(), records(index..index + 1));
        store.commit_documents(&[batch]).unwrap();
    }
    assert!(home.join("store.journal").exists() && home.join("store.starts").exists());

    env::set_current_dir(&home).unwrap();
    store.begin_backup().unwrap().unwrap().save("backup", |_| leave()).unwrap();

    env::set_current_dir(&home).unwrap();
    RedbStore::restore(fs::File::open("backup").unwrap(), "restored", |_| leave()).unwrap();
}
