//! A crash and a full disk at each write and sync of a store with a journal, also during snapshots and a backup.
//!
//! `injected.c` fails the calls on the real files. If all calls from one on fail, the files stay as a crash leaves them.
//! `syncs.rs` and `journal.rs` cover the loss of unsynced data.

use std::path::{Path, PathBuf};
use std::{env, fs};

use crdt_core::OrSet;
use crdt_sync::proto::{Config, Engine, Now, Stored};
use crdt_sync::store::{RedbStore, Store, StoreFile};

use crate::store::{preload, size};

type Set = Engine<OrSet<u64>>;

const WRITES: u64 = 48;
/// The number of failed calls that stands for a crash.
const FOREVER: u64 = 1_000_000;

#[test]
fn a_crash_at_any_call_loses_no_acknowledged_write() {
    fail_each_call(FOREVER);
}

#[test]
fn one_failed_call_loses_no_acknowledged_write() {
    fail_each_call(1);
}

/// The journal and the transaction that replaces it both fail, and so does the first retry.
#[test]
fn a_full_disk_at_any_call_loses_no_acknowledged_write() {
    fail_each_call(6);
}

fn fail_each_call(count: u64) {
    if !preload::is_child() {
        preload::run_child(include_str!("injected.c"));
        return;
    }
    let mut runs_with_journal = 0;
    for first in (0..).step_by(size(29, 1)) {
        let mut run = Run::new(first, count);
        run.write_all();
        runs_with_journal += u32::from(run.has_replayed);
        if !run.is_hit() {
            assert!(run.snapshot_batches >= 3 && run.backup_has.is_some(), "the run is too short");
            assert!(first > 200 && runs_with_journal >= 4, "{first} calls, {runs_with_journal} journals");
            return;
        }
    }
}

fn config() -> Config {
    let mut config = Config::new("injected");
    config.max_update_bytes = 1024;
    // Snapshots are frequent, and take several batches.
    (config.store_log_bytes, config.store_batch_bytes) = (1_000, 1);
    config
}

/// Returns how many elements a store has. They must be the first ones that were written.
fn element_count(stored: &Stored) -> u64 {
    let engine = Set::recover(config(), [2; 32], Now::default(), stored).unwrap();
    let count = engine.doc().len() as u64;
    assert!((0..count).all(|element| engine.doc().contains(&element)));
    count
}

struct Run {
    folder: PathBuf,
    is_crash: bool,
    acknowledged: u64,
    snapshot_batches: u32,
    /// The writes that were acknowledged when a backup began, if it then succeeded.
    backup_has: Option<u64>,
    has_replayed: bool,
}

impl Run {
    fn new(first: u64, count: u64) -> Self {
        let folder = env::current_dir().unwrap().join(format!("fail-{first}-{count}"));
        fs::create_dir(&folder).unwrap();
        let is_crash = count == FOREVER;
        Self { folder, is_crash, acknowledged: 0, snapshot_batches: 0, backup_has: None, has_replayed: false }
    }

    fn is_hit(&self) -> bool {
        self.folder.join("hit").exists()
    }

    fn write_all(&mut self) {
        let open = || RedbStore::options().journal(true).open(self.folder.join("store")).ok();
        let Some(mut store) = (0..10).find_map(|_| open()) else { return assert!(self.is_crash) };
        let mut engine = Set::recover(config(), [1; 32], Now::default(), &Stored::default()).unwrap();
        let (mut backup, mut checks) = (None, 0);
        for element in 0..WRITES {
            engine.update(Now::default(), |set| set.insert(element)).unwrap();
            if !(0..10).any(|_| self.persist(&mut engine, &mut store)) {
                assert!(self.is_crash, "{:?}: the store does not recover", self.folder);
                break;
            }
            self.acknowledged = element + 1;
            match element {
                14 | 40 => drop(store.checkpoint()),
                24 => backup = store.begin_backup().ok().flatten(),
                34 => {
                    let saved = backup.take().and_then(|it| it.save(self.folder.join("backup"), |_| {}).ok());
                    self.backup_has = saved.map(|_| 25);
                }
                _ => {}
            }
            // A later checkpoint would hide an entry that a crash now loses.
            if self.is_hit() && checks < 3 {
                checks += 1;
                self.check_restart();
            }
        }
        drop((backup, store));
        self.check_restart();
        if let Some(expected) = self.backup_has {
            assert_eq!(element_count(&read(&self.folder.join("backup"))), expected, "{:?}", self.folder);
        }
    }

    fn persist(&mut self, engine: &mut Set, store: &mut RedbStore) -> bool {
        while let Some(batch) = engine.poll_persist() {
            if store.commit(&batch).is_err() {
                engine.persist_failed(Now::default());
                return false;
            }
            self.snapshot_batches += u32::from(batch.snapshot.is_some());
            engine.persisted(Now::default());
        }
        true
    }

    /// Reads and recovers a copy of the files as they are now.
    fn check_restart(&mut self) {
        let copy = Path::new("copy");
        fs::copy(self.folder.join("store"), copy).unwrap();
        self.has_replayed |= fs::copy(self.folder.join("store.journal"), "copy.journal").is_ok();
        let before_replay = read(copy);
        let stored = RedbStore::open(copy).unwrap().load().unwrap();
        assert_eq!(stored, before_replay, "{:?}", self.folder);
        let count = element_count(&stored);
        assert!(count >= self.acknowledged, "{:?}: {count} of {}", self.folder, self.acknowledged);
    }
}

fn read(path: &Path) -> Stored {
    let mut file = StoreFile::open(path).unwrap();
    assert!(!file.lacks_writes());
    file.load("").unwrap().unwrap()
}
