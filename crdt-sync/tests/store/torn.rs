//! Crash consistency under power failures, torn writes and disk errors.

use crdt_core::OrSet;
use crdt_sync::proto::{Config, Engine, Now, Stored, Token, Written};
use crdt_sync::sim::SimRng;
use crdt_sync::store::{RedbStore, Store, StoreFault};
use rand::{RngExt, SeedableRng};

use crate::store::disk::{Disk, Fault, try_open};
use crate::store::size;

type Set = Engine<OrSet<u64>>;

fn open(disk: &Disk) -> RedbStore {
    try_open(disk).expect("a store")
}

/// Opens the store after up to three attempts that a power failure interrupts. The first incarnation skips these
/// attempts, because no store exists yet.
fn open_after_failures(
    mut disk: Disk,
    incarnation: u64,
    rng: &mut SimRng,
    failed: &mut u64,
) -> (Disk, RedbStore) {
    for operations in 0..rng.random_range(0..4u64).min(incarnation * 4) {
        disk.fail_after(operations);
        *failed += u64::from(try_open(&disk).and_then(|mut store| store.load()).is_err());
        disk = disk.after_power_failure(rng);
    }
    let store = open(&disk);
    (disk, store)
}

fn config() -> Config {
    let mut config = Config::new("disk");
    config.max_update_bytes = 1024;
    (config.log_bytes, config.store_log_bytes) = (1_500, 1_000);
    config
}

fn recover(stored: &Stored, seed: u64) -> Set {
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    Engine::recover(config(), bytes, Now::default(), stored).expect("what was written")
}

fn insert(engine: &mut Set, element: u64) -> Written<()> {
    engine.update(Now::default(), |set| set.insert(element)).expect("a small write")
}

/// Writes all pending data. Returns whether it is durable.
fn persist(engine: &mut Set, store: &mut RedbStore) -> bool {
    while let Some(batch) = engine.poll_persist() {
        if store.commit(&batch).is_err() {
            engine.persist_failed(Now::default());
            return false;
        }
        engine.persisted(Now::default());
    }
    true
}

/// The power fails at any moment, and any part of the cache reaches the disk, in any pieces. All acknowledged
/// data is still there. The power fails again while the store is opened, compacted or written.
#[test]
fn no_power_failure_loses_acknowledged_data() {
    let (mut failed_in_commit, mut failed_in_opening, mut failed_in_compacting) = (0, 0, 0);
    let seeds: u64 = size(20, 100);
    for seed in 0..seeds {
        let mut rng = SimRng::seed_from_u64(seed);
        let (mut disk, mut acknowledged, mut next) = (Disk::default(), Vec::new(), 0u64);
        for incarnation in 0..4 {
            let mut store;
            (disk, store) = open_after_failures(disk, incarnation, &mut rng, &mut failed_in_opening);
            let mut engine = recover(&store.load().expect("whole"), seed * 10 + incarnation);
            assert!(acknowledged.iter().all(|element| engine.doc().contains(element)), "seed {seed}");
            // A compaction has several transactions.
            disk.fail_after(rng.random_range(0..if incarnation == 2 { 360 } else { 120 }));
            if incarnation == 2 {
                failed_in_compacting += u64::from(store.compact().is_err());
            }
            loop {
                let batch = next..next + rng.random_range(1..20);
                next = batch.end;
                batch.clone().for_each(|element| drop(insert(&mut engine, element)));
                if !persist(&mut engine, &mut store) {
                    failed_in_commit += 1;
                    break;
                }
                acknowledged.extend(batch);
            }
            drop(store);
            disk = disk.after_power_failure(&mut rng);
        }
    }
    assert_eq!(failed_in_commit, 4 * seeds);
    assert!(failed_in_opening > 2 * seeds, "{failed_in_opening}");
    assert!((seeds / 10..seeds * 9 / 10).contains(&failed_in_compacting), "{failed_in_compacting}");
}

/// The same store handle reports errors while the disk fails, and recovers with the disk.
#[test]
fn commits_fail_during_a_disk_fault_and_succeed_afterwards() {
    for fault in [Fault::Full, Fault::ReadOnly, Fault::Sync] {
        let disk = Disk::default();
        let mut store = open(&disk);
        let mut engine = recover(&store.load().expect("new"), 1);
        insert(&mut engine, 0);
        assert!(persist(&mut engine, &mut store));
        disk.fail(fault);
        let mut unsaved: Option<Token> = None;
        // A file has free space inside. The disk is full only for a file that has to grow.
        for element in 1..100_000 {
            let token = insert(&mut engine, element).token;
            if element % 1_000 == 0 && !persist(&mut engine, &mut store) {
                unsaved = Some(token);
                break;
            }
        }
        let unsaved = unsaved.expect("it refuses");
        assert!(!persist(&mut engine, &mut store), "{fault:?}: and again");
        assert!(!engine.covers_durably(&unsaved));
        disk.fail(Fault::Nothing);
        assert!(persist(&mut engine, &mut store), "{fault:?}: and works again");
        assert!(engine.covers_durably(&unsaved));
        drop(store);
        let recovered = recover(&open(&disk).load().expect("whole"), 2);
        assert_eq!(recovered.doc().len(), engine.doc().len(), "{fault:?}");
    }
}

/// The disk was replaced while the node ran. The node must be started again, because it would claim data that
/// is not on the new disk.
#[test]
fn a_disk_that_lost_acknowledged_data_is_reported_and_not_written() {
    let (disk, backup) = (Disk::default(), Disk::default());
    let slot = std::sync::Arc::new(std::sync::Mutex::new(disk.clone()));
    let shared_slot = slot.clone();
    let mut store =
        RedbStore::with_backend("disk", move || shared_slot.lock().unwrap().clone()).expect("a store");
    let mut engine = recover(&store.load().expect("new"), 1);
    insert(&mut engine, 1);
    assert!(persist(&mut engine, &mut store));
    disk.fail(Fault::Sync);
    insert(&mut engine, 2);
    assert!(!persist(&mut engine, &mut store));
    *slot.lock().unwrap() = backup;
    insert(&mut engine, 3);
    let batch = engine.poll_persist().expect("it waits");
    let error = store.commit(&batch).expect_err("replaced");
    assert_eq!(error.fault, StoreFault::Replaced);
    assert!(error.to_string().contains("start the node again"));
}

/// A flipped bit causes an error or has no effect. It never causes wrong data or a panic.
#[test]
fn a_flipped_bit_is_detected_or_harmless() {
    let disk = Disk::default();
    let mut store = open(&disk);
    let mut engine = recover(&store.load().expect("new"), 1);
    for element in 0..40 {
        insert(&mut engine, element);
        assert!(persist(&mut engine, &mut store));
    }
    let good = store.load().expect("whole");
    drop(store);
    let (bytes, mut rng, mut detected) = (disk.bytes(), SimRng::seed_from_u64(1), 0);
    for _ in 0..size(40, 150) {
        let mut bytes = bytes.clone();
        let at = rng.random_range(0..bytes.len().min(60_000));
        bytes[at] ^= 1 << rng.random_range(0..8u32);
        let flipped = Disk::from_bytes(bytes);
        let opened = RedbStore::with_backend("disk", move || flipped.clone());
        match opened.and_then(|mut store| store.load()) {
            Ok(stored) if stored == good => {}
            Ok(stored) => {
                assert!(recovery_fails(&stored), "a flip in byte {at} has changed the data unnoticed");
                detected += 1;
            }
            Err(_) => detected += 1,
        }
    }
    assert!(detected > 0, "some flips hit what is in use");
}

/// Whether the engine finds an error that the database did not notice.
fn recovery_fails(stored: &Stored) -> bool {
    Set::recover(config(), [9; 32], Now::default(), stored).is_err()
}
