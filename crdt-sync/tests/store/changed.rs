//! Corruption detection: bit flips in a closed store file, as from a bad disk, a bad cable or an editor.

use crdt_core::LwwMap;
use crdt_sync::proto::{Config, Engine, Now, Stored};
use crdt_sync::store::{Store, StoreError, StoreFault};

use crate::store::disk::{Disk, try_open};

type Prices = Engine<LwwMap<String, String>>;

fn load(disk: &Disk) -> Result<Stored, StoreError> {
    try_open(disk)?.load()
}

/// Returns a closed file with a state, later records, and remains of earlier commits.
fn closed_file() -> (Vec<u8>, Stored) {
    let (disk, now) = (Disk::default(), Now::default());
    let mut store = try_open(&disk).expect("a new one");
    let mut engine =
        Prices::recover(Config::new("shop"), [1; 32], now, &Stored::default()).expect("it is new");
    for price in ["pay 1000", "pay 2000", "pay 3000"] {
        engine.update(now, |map| map.insert("order".to_owned(), price.to_owned())).expect("a small write");
        while let Some(batch) = engine.poll_persist() {
            store.commit(&batch).expect("a good disk");
            engine.persisted(now);
        }
    }
    let stored = store.load().expect("it was written");
    assert!(!stored.state.is_empty() && !stored.records.is_empty());
    drop(store);
    (disk.bytes(), stored)
}

/// Returns the positions to change: all used bytes, and one byte for the empty rest of each sector.
fn offsets_to_corrupt(bytes: &[u8]) -> impl Iterator<Item = usize> {
    let sectors = (0..).step_by(SECTOR).zip(bytes.chunks(SECTOR));
    sectors.flat_map(|(start, sector)| {
        let used = sector.iter().rposition(|byte| *byte != 0).unwrap_or_default();
        start..=start + used
    })
}

const SECTOR: usize = 128;

/// Opening a store is slow without optimization. Debug builds test a sample, which still covers all pages.
const STEP: usize = if cfg!(debug_assertions) { 41 } else { 1 };

/// Flips a bit at each offset in turn. Loading must either report the corruption or return unchanged data.
#[test]
fn each_changed_byte_of_a_closed_file_is_found_or_harmless() {
    let (bytes, stored) = closed_file();
    let (mut found, mut harmless) = (0u32, 0u32);
    for at in offsets_to_corrupt(&bytes).step_by(STEP) {
        let mut changed = bytes.clone();
        changed[at] ^= 1 << (at % 8);
        match load(&Disk::from_bytes(changed)) {
            Ok(loaded) => {
                assert_eq!(loaded, stored, "byte {at} gives other data");
                harmless += 1;
            }
            Err(error) => {
                let named = matches!(error.fault, StoreFault::Damaged { .. } | StoreFault::NotAStore { .. });
                assert!(named, "byte {at}: {error:?}");
                found += 1;
            }
        }
    }
    eprintln!("{} bytes: {found} found, {harmless} harmless", bytes.len());
    assert!(found > 1_000 / STEP as u32, "only {found} changes were found");
}
