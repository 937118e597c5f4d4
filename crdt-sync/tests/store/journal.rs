//! The write-ahead log for frequent commits.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crdt_sync::proto::{Batch, Stored};
use crdt_sync::sim::SimRng;
use crdt_sync::store::{DocumentInfo, NamedBatch, RedbStore, Store, StoreFile};
use rand::{RngExt, SeedableRng};

use crate::store::disk::{Disk, Fault};
use crate::store::documents::{records, state};
use crate::store::file::path;
use crate::store::size;

pub(crate) fn journal_path(path: &Path) -> PathBuf {
    format!("{}.journal", path.display()).into()
}

fn commit(store: &mut RedbStore, name: &str, batch: Batch) {
    store.commit_documents(&[NamedBatch::new(name, DocumentInfo::default(), batch)]).unwrap();
}

/// Returns a store with 100 records. The last 92 are only in its journal.
fn store_with_journal(path: &Path) -> RedbStore {
    let mut store = RedbStore::options().journal(true).open(path).unwrap();
    store.confirm().unwrap();
    (0..100).for_each(|index| commit(&mut store, "a", records(index..index + 1)));
    store
}

/// Returns the database and the journal as a crash would leave them. Unix only, because Windows cannot read a locked
/// file.
#[cfg(unix)]
pub(crate) fn crash(store: RedbStore, path: &Path) -> [Vec<u8>; 2] {
    let files = [path.to_owned(), journal_path(path)].map(|file| fs::read(file).unwrap());
    drop(store);
    files
}

#[cfg(unix)]
pub(crate) fn write_files(path: &Path, database: &[u8], journal: &[u8]) {
    fs::write(path, database).unwrap();
    fs::write(journal_path(path), journal).unwrap();
}

/// Opens a database on a simulated disk. Its journal is a real file.
pub(crate) fn open(path: &Path, disk: &Disk) -> RedbStore {
    let disk = disk.clone();
    RedbStore::options().journal(true).open_with_backend(path, move || disk.clone()).unwrap()
}

fn record_count(path: &Path) -> usize {
    StoreFile::open(path).unwrap().load("a").unwrap().unwrap().records.len()
}

/// Returns the size of the first entry. Its length follows the id of the file, the epoch and the checksum.
#[cfg(unix)]
fn entry_bytes(journal: &[u8]) -> usize {
    20 + u32::from_le_bytes(journal[24..28].try_into().unwrap()) as usize
}

#[cfg(unix)]
#[test]
fn a_truncated_journal_keeps_its_prefix_and_leaves_the_store_unconfirmed() {
    let (path, ids) = (path("short-journal.redb"), [crdt_core::ReplicaId::from_u128(1)]);
    let mut store = RedbStore::open(&path).unwrap();
    store.begin_start("", &ids).unwrap();
    drop(store);
    let [database, journal] = crash(store_with_journal(&path), &path);
    let entry = entry_bytes(&journal);
    for (end, records, is_whole) in [(journal.len(), 100, true), (8 + 23 * entry, 31, false), (9, 8, false)] {
        fs::remove_file(path.with_extension("redb.starts")).unwrap();
        write_files(&path, &database, &journal[..end]);
        assert_eq!(StoreFile::open(&path).unwrap().lacks_writes(), !is_whole);
        let mut store = RedbStore::open(&path).unwrap();
        assert_eq!(store.load_document("a").unwrap().records.len(), records);
        assert_eq!(store.is_confirmed(), is_whole);
        assert_eq!(store.begin_start("", &[]).unwrap().unwrap() == ids, is_whole);
    }
}

#[test]
fn a_journal_exists_only_while_commits_are_frequent() {
    let path = path("frequent.redb");
    let mut store = store_with_journal(&path);
    assert!(store.checkpoint().unwrap() && journal_path(&path).exists());
    commit(&mut store, "a", records(100..101));
    assert!(!store.checkpoint().unwrap() && !journal_path(&path).exists());
    (101..150).for_each(|index| commit(&mut store, "a", records(index..index + 1)));
    assert!(journal_path(&path).exists());
    drop(store);
    assert!(!journal_path(&path).exists());
    assert_eq!(record_count(&path), 150);
}

#[cfg(unix)]
#[test]
fn backups_and_the_feed_have_the_data_of_the_journal() {
    let (path, copy) = (path("readers.redb"), path("readers.backup"));
    let mut store = store_with_journal(&path);
    store.copy_to(&copy).unwrap();
    assert_eq!(record_count(&copy), 100);
    let last = store.changes(1, 0, 10).unwrap().unwrap().last;
    commit(&mut store, "b", records(0..1));
    assert!(store.last_change() > last);
    assert_eq!(store.changes(1, last, 10).unwrap().unwrap().rows[0].1, "b");
    commit(&mut store, "b", records(1..2));
    store.forget_document("b").unwrap();
    let [database, journal] = crash(store, &path);
    write_files(&path, &database, &journal);
    assert_eq!(RedbStore::open(&path).unwrap().load_document("b").unwrap(), Stored::default());
}

#[cfg(unix)]
#[test]
fn a_torn_last_entry_is_dropped_and_any_other_wrong_byte_is_an_error() {
    let path = path("torn-journal.redb");
    let [database, journal] = crash(store_with_journal(&path), &path);
    let entry = entry_bytes(&journal);
    for cut in [0, 1, 8, 19, 20, entry - 1] {
        let mut torn = journal.clone();
        torn[8 + 91 * entry + cut..8 + 92 * entry].iter_mut().for_each(|byte| *byte = !*byte);
        write_files(&path, &database, &torn);
        assert_eq!(
            (record_count(&path), StoreFile::open(&path).unwrap().lacks_writes()),
            (99, false),
            "{cut}"
        );
    }
    for at in (0..91 * entry).step_by(size(397, 13)) {
        let mut flipped = journal.clone();
        flipped[8 + at] ^= 4;
        write_files(&path, &database, &flipped);
        let error = RedbStore::open(&path).unwrap_err();
        let location = format!(".journal, which is damaged at byte {};", 8 + at / entry * entry);
        assert!(error.to_string().contains(&location), "{error}");
    }
    write_files(&path, &database, &journal);
    assert!(RedbStore::open(&path).unwrap().is_confirmed());
    assert_eq!((record_count(&path), journal_path(&path).exists()), (100, false));
}

#[cfg(unix)]
#[test]
fn a_file_without_its_journal_is_rejected_until_given_an_empty_journal() {
    let (path, restored) = (path("lost-journal.redb"), path("restored.redb"));
    let [_, earlier] = crash(store_with_journal(&path), &path);
    fs::remove_file(&path).unwrap();
    let [database, _] = crash(store_with_journal(&path), &path);
    fs::write(&path, &database).unwrap();
    for cause in ["cannot be read", "another store, or to another point"] {
        for error in [RedbStore::open(&path).unwrap_err(), StoreFile::open(&path).unwrap_err()] {
            assert!(error.to_string().contains(cause), "{error}");
        }
        fs::write(journal_path(&path), &earlier).unwrap();
    }
    let error = RedbStore::restore(&database[..], &restored, |_| {}).unwrap_err();
    assert!(error.to_string().contains("in its journal"), "{error}");
    fs::write(journal_path(&path), "").unwrap();
    assert!(!RedbStore::open(&path).unwrap().is_confirmed());
    assert_eq!(record_count(&path), 8);
}

#[test]
fn a_store_with_a_full_disk_starts_and_shows_the_data_of_its_journal() {
    let (path, backup, disk) = (path("full-disk.redb"), path("full-disk.backup"), Disk::default());
    fs::write(&path, "").unwrap();
    let mut store = open(&path, &disk);
    (0..10).for_each(|index| commit(&mut store, ["a", "c"][index as usize % 2], records(index..index + 1)));
    let large = vec![7; 1_900_000];
    commit(&mut store, "b", state(true, &[&large], Some(0)));
    disk.fail(Fault::Full);
    drop(store);
    let mut store = open(&path, &disk);
    assert!(store.checkpoint().is_err());
    assert!(store.load_document("b").unwrap().state == [&large[..]]);
    store.copy_to(&backup).unwrap();
    assert!(StoreFile::open(&backup).unwrap().load("b").unwrap().unwrap().state == [large]);
    assert_eq!(record_count(&backup), 5);
    disk.fail(Fault::Nothing);
    assert!(!store.checkpoint().unwrap() && !journal_path(&path).exists());
    assert_eq!(store.documents().unwrap().unwrap().len(), 3);
}

#[cfg(unix)]
#[test]
fn a_journal_that_is_removed_during_its_use_loses_nothing() {
    let path = path("removed-journal.redb");
    let mut store = store_with_journal(&path);
    fs::remove_file(journal_path(&path)).unwrap();
    (100..110).for_each(|index| commit(&mut store, "a", records(index..index + 1)));
    let [database, journal] = crash(store, &path);
    write_files(&path, &database, &journal);
    assert_eq!(record_count(&path), 110);
}

/// The content of a document, its member list and its state hash.
type Model = BTreeMap<String, (Stored, Vec<u8>, u64)>;

/// Returns a random batch, and the model after it.
fn next_batch(model: &Model, names: [&str; 3], rng: &mut SimRng) -> (NamedBatch, Model) {
    let (name, mut model) = (names[rng.random_range(0..3)].to_owned(), model.clone());
    let (stored, members, hash) = model.entry(name.clone()).or_default();
    let (next, piece) = (*hash, rng.random::<[u8; 8]>());
    let mut batch = match rng.random_range(0..12) {
        0 => state(true, &[&piece], Some(next.saturating_sub(2))),
        1 => state(true, &[&piece], None),
        2 if !stored.unfinished.is_empty() => state(false, &[&piece], Some(next)),
        _ => Batch::default(),
    };
    *hash += rng.random_range(0..3);
    batch.records = records(next..*hash).records;
    if rng.random_bool(0.1) {
        (*members, batch.members) = (piece.into(), Some(piece.into()));
    }
    stored.apply(&batch);
    (NamedBatch::new(name, DocumentInfo::new(*hash, false), batch), model)
}

fn matches_model(store: &mut RedbStore, model: &Model) -> bool {
    let documents = store.documents().unwrap().unwrap();
    documents.keys().eq(model.keys().filter(|name| !name.is_empty()))
        && model.iter().all(|(name, (stored, members, hash))| {
            let (found, found_members) = match name.as_str() {
                "" => (store.load().unwrap(), store.members().unwrap()),
                name => (store.load_document(name).unwrap(), store.document_members(name).unwrap()),
            };
            (&found.state, &found.records, &found_members) == (&stored.state, &stored.records, members)
                && (name.is_empty() || documents[name].state == *hash)
        })
}

#[test]
fn no_failure_of_a_checkpoint_loses_an_acknowledged_batch() {
    fail_checkpoints(["d0", "d1", "d2"]);
}

#[test]
fn no_failure_of_a_checkpoint_loses_a_batch_of_the_unnamed_document() {
    fail_checkpoints(["", "", "d2"]);
}

/// The database's disk fails syncs for a while, and then loses power at a random point.
fn fail_checkpoints(names: [&str; 3]) {
    let (path, mut replayed) = (path("checkpoints.redb"), 0);
    fs::write(&path, "").unwrap();
    let seeds: u64 = size(12, 100);
    for seed in 0..seeds {
        let (mut rng, disk, mut model) = (SimRng::seed_from_u64(seed), Disk::default(), Model::new());
        let mut store = open(&path, &disk);
        let mut attempted = model.clone();
        for step in 0..1_000 {
            if step == 60 {
                // The last batch may have been a transaction, and a checkpoint of an empty journal does not sync.
                let (batch, next) = next_batch(&model, [names[2]; 3], &mut rng);
                store.commit_documents(&[batch]).unwrap();
                model = next;
                disk.fail(Fault::Sync);
                assert!(store.checkpoint().is_err() && store.checkpoint().is_err());
                disk.fail(Fault::Nothing);
            } else if step == 130 {
                disk.fail_after(rng.random_range(0..30));
            }
            let batch;
            (batch, attempted) = next_batch(&model, names, &mut rng);
            let committed = if batch.name.is_empty() {
                store.commit(&batch.batch)
            } else {
                store.commit_documents(&[batch])
            };
            if committed.is_err() {
                break;
            }
            model = attempted.clone();
            assert!(
                !(70..130).contains(&step) || matches_model(&mut store, &model),
                "seed {seed}, step {step}"
            );
            if step > 100 && rng.random_bool(0.1) && store.commit(&Batch::default()).is_err() {
                break;
            }
        }
        drop(store);
        replayed += u64::from(journal_path(&path).exists());
        let mut store = open(&path, &disk.after_power_failure(&mut rng));
        assert!(matches_model(&mut store, &model) || matches_model(&mut store, &attempted), "seed {seed}");
    }
    assert_eq!(replayed, seeds);
}
