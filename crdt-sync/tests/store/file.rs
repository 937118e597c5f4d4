//! Files that are deleted, replaced, damaged or of another kind.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crdt_core::{Dot, OrSet, ReplicaId};
use crdt_sync::proto::{Batch, Config, Engine, Now, Record, RecoverError, Snapshot};
use crdt_sync::store::{RedbStore, Store, StoreFault};
use redb::{Database, TableDefinition};
use tempfile::TempDir;

/// Returns a path in the running test's temporary folder, which is deleted when the test's thread exits.
pub(crate) fn path(name: &str) -> PathBuf {
    thread_local!(static FOLDER: TempDir = TempDir::new().unwrap());
    FOLDER.with(|folder| folder.path().join(name))
}

/// Removes an open file, and frees its name at once. Wine and some file systems of Windows keep the name until the file is closed.
pub(crate) fn remove_open(path: &Path) {
    let removed = path.with_extension("removed");
    fs::rename(path, &removed).unwrap();
    fs::remove_file(removed).unwrap();
}

#[test]
fn a_non_store_file_is_rejected_by_name_and_left_unchanged() {
    let text = path("notes.txt");
    fs::write(&text, "remember the milk\n".repeat(1_000)).unwrap();
    let before = fs::read(&text).unwrap();
    let error = RedbStore::open(&text).map(|_| ()).expect_err("a text");
    assert!(matches!(error.fault, StoreFault::NotAStore { .. }), "{error}");
    assert!(error.to_string().contains("notes.txt") && error.to_string().contains("choose another path"));
    assert_eq!(fs::read(&text).unwrap(), before);
}

#[test]
fn a_database_of_another_program_is_left_as_it_is() {
    const FOREIGN_TABLE: TableDefinition<'_, &str, u64> = TableDefinition::new("theirs");
    let path = path("theirs.redb");
    let foreign = Database::create(&path).unwrap();
    let write = foreign.begin_write().unwrap();
    write.open_table(FOREIGN_TABLE).unwrap().insert("x", 1).unwrap();
    write.commit().unwrap();
    drop(foreign);
    let error = RedbStore::open(&path).map(|_| ()).expect_err("somebody else's");
    assert!(matches!(error.fault, StoreFault::NotAStore { .. }), "{error}");
    assert!(Database::open(&path).is_ok(), "they can still open it");
}

#[test]
fn a_missing_directory_is_a_disk_error() {
    let error = RedbStore::open(path("no/such/dir/x.redb")).map(|_| ()).expect_err("no directory");
    assert!(matches!(error.fault, StoreFault::Disk { kind: ErrorKind::NotFound, .. }), "{error}");
}

/// The error names the file.
#[test]
fn a_truncated_file_is_rejected_and_left_unchanged() {
    let path = path("short.redb");
    let mut store = RedbStore::open(&path).unwrap();
    store.commit(&Batch::default()).unwrap();
    drop(store);
    let bytes = fs::read(&path).unwrap();
    for len in [1, 300, 4_096, bytes.len() / 2] {
        fs::write(&path, &bytes[..len]).unwrap();
        let error = RedbStore::open(&path).and_then(|mut store| store.load()).map(|_| ());
        let error = error.expect_err("cut short");
        assert!(
            matches!(error.fault, StoreFault::NotAStore { .. } | StoreFault::Damaged { .. }),
            "{len}: {error:?}"
        );
        assert_eq!(fs::read(&path).unwrap(), bytes[..len], "{len}");
    }
}

/// The file of a running node is removed or replaced. The store must not report writes to it as durable,
/// because they would be lost with the process.
#[test]
fn a_file_that_is_no_longer_at_its_path_acknowledges_nothing() {
    let path = path("unlinked.redb");
    let elsewhere = path.with_extension("elsewhere");
    let batch = Batch::default();
    let mut store = RedbStore::open(&path).unwrap();
    store.commit(&batch).unwrap();
    fs::rename(&path, &elsewhere).unwrap();
    let error = store.commit(&batch).expect_err("it is gone");
    assert!(
        error.fault == StoreFault::Replaced && error.to_string().contains("start the node again"),
        "{error}"
    );
    let error = store.commit(&batch).expect_err("it still is");
    assert!(matches!(error.fault, StoreFault::Disk { kind: ErrorKind::NotFound, .. }), "{error}");
    assert!(!path.exists(), "none is made: it would hold less than was acknowledged");

    fs::rename(&elsewhere, &path).unwrap();
    store.commit(&batch).expect("it is back, with everything");
    remove_open(&path);
    drop(RedbStore::open(&path).expect("a new one"));
    let error = store.commit(&batch).expect_err("another file");
    assert_eq!(error.fault, StoreFault::Replaced);
    assert_eq!(store.commit(&batch).expect_err("and again").fault, StoreFault::Replaced);
}

fn len(path: &Path) -> u64 {
    fs::metadata(path).unwrap().len()
}

fn pieces(first: bool, pieces: &[&[u8]], keep_from: Option<u64>) -> Option<Snapshot> {
    let mut snapshot = Snapshot::default();
    (snapshot.first, snapshot.keep_from) = (first, keep_from);
    snapshot.pieces = pieces.iter().map(|piece| piece.to_vec()).collect();
    Some(snapshot)
}

#[test]
fn a_copy_of_an_open_store_has_everything_committed_before() {
    let (path, copy) = (path("copied.redb"), path("copy.redb"));
    let batch = |index| {
        let record = Record {
            index,
            number: Dot::new(ReplicaId::from_u128(7), index + 1),
            bytes: [7; 5_000].as_slice().into(),
        };
        let mut batch = Batch::default();
        batch.records.push(record);
        batch.snapshot = pieces(true, &[b"state"], Some(0)).filter(|_| index == 0);
        batch
    };
    let mut store = RedbStore::open(&path).unwrap();
    (0..20).for_each(|index| store.commit(&batch(index)).unwrap());
    let before = store.load().unwrap();
    store.copy_to(&copy).unwrap();
    store.commit(&batch(20)).unwrap();
    assert!(store.copy_to(&copy).is_err(), "a copy replaces no file");
    assert_eq!(RedbStore::open(&copy).and_then(|mut copy| copy.load()), Ok(before));
    assert_eq!(store.load().unwrap().records.len(), 21);
}

/// The pieces of a state are written between the records. The last piece removes these records.
#[test]
fn compacting_frees_space_and_keeps_all_data() {
    let (path, bytes) = (path("long.redb"), [7; 5_000]);
    let mut store = RedbStore::open(&path).unwrap();
    for round in 0..10 {
        let record = |seq| Record {
            index: seq - 1,
            number: Dot::new(ReplicaId::from_u128(7), seq),
            bytes: bytes.as_slice().into(),
        };
        let mut batch = Batch::default();
        batch.records.extend((round * 50 + 1..=round * 50 + 50).map(record));
        batch.snapshot = pieces(round == 0, &[&bytes], (round == 9).then_some(450));
        store.commit(&batch).unwrap();
    }
    let stored = store.load().unwrap();
    assert_eq!((stored.state.len(), stored.records.len()), (10, 50));
    drop(store);
    let closed = len(&path);
    let mut store = RedbStore::open(&path).unwrap();
    assert_eq!(store.compact(), Ok(true));
    assert!(len(&path) < 1_000_000 && len(&path) * 3 < closed, "from {closed} to {}", len(&path));
    assert_eq!(store.load().as_ref(), Ok(&stored));
    store.commit(&Batch::default()).unwrap();
    drop(store);
    assert_eq!(RedbStore::open(&path).and_then(|mut store| store.load()), Ok(stored));
}

/// The snapshot is missing, but records remain. Recovery must fail, because the lost data would otherwise look as if it
/// had never existed.
#[test]
fn records_without_a_state_are_not_taken_for_an_empty_store() {
    let path = path("headless.redb");
    let number = Dot::new(ReplicaId::from_u128(7), 1);
    let mut batch = Batch::default();
    batch.records.push(Record { index: 0, number, bytes: [1, 2, 3].into() });
    let mut store = RedbStore::open(&path).unwrap();
    store.commit(&batch).unwrap();
    let stored = store.load().unwrap();
    assert_eq!((stored.state.len(), &stored.records), (0, &batch.records));
    let result = Engine::<OrSet<u64>>::recover(Config::new("file"), [1; 32], Now::default(), &stored);
    let Err(RecoverError::Corrupt { reason }) = result else { panic!("taken for an empty store") };
    assert!(reason.contains("log records but no snapshot"), "{reason}");
}
