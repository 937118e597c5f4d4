//! The work per engine call does not grow with the document. The tests count entries instead of measuring time.

use std::time::Duration;

use crdt_core::{GCounter, LwwMap, OrMap};
use crdt_sync::proto::{Engine, Now, Stored, UpdateError};

use crate::proto::lab::{Lab, named};

#[test]
fn garbage_collection_takes_short_steps_and_spares_a_key_that_returns_meanwhile() {
    let mut lab = Lab::<OrMap<u64, GCounter>>::new(&["a"], &named("a"));
    let now = lab.now;
    lab.engine("a").update(now, |map| (0..10_000).for_each(|key| map.entry(&key).add(5))).unwrap();
    lab.engine("a").update(now, |map| map.clear()).unwrap();
    let mut steps = 0;
    for _ in 0..700 {
        let before = lab.engine("a").doc().live_len();
        lab.wait(Duration::from_millis(20));
        let collected = before - lab.engine("a").doc().live_len();
        assert!(collected <= 2_048, "{collected} entries in one step");
        if collected > 0 {
            steps += 1;
            let now = lab.now;
            lab.engine("a").update(now, |map| map.entry(&9_999).add(1)).unwrap();
        }
    }
    let doc = lab.engine("a").doc();
    assert_eq!((steps, doc.live_len(), doc.get(&9_999).map(GCounter::value)), (5, 1, Some(5)));
}

#[test]
fn a_large_document_is_searched_in_pages_and_loses_all_its_tombstones() {
    let mut lab = Lab::<LwwMap<u64, u64>>::new(&["a"], &named("a"));
    let now = lab.now;
    lab.engine("a").update(now, |map| map.extend((0..40_000).map(|key| (key, key)))).unwrap();
    lab.engine("a").update(now, |map| map.retain(|key, _| key % 4 > 0)).unwrap();
    for _ in 0..700 {
        lab.wait(Duration::from_millis(20));
    }
    let engine = lab.engine("a");
    assert_eq!((engine.doc().live_len(), engine.status().counters.stability_rounds), (30_000, 1));
}

#[test]
fn a_snapshot_passes_tombstones_in_short_steps() {
    let now = Now::default();
    let mut engine =
        Engine::<LwwMap<u64, u64>>::recover(named("a"), [1; 32], now, &Stored::default()).unwrap();
    engine.update(now, |map| (0..20_000).for_each(|key| map.insert(key, key))).unwrap();
    engine.update(now, |map| map.clear()).unwrap();
    let batch = engine.poll_persist().unwrap();
    let entries = batch.snapshot.unwrap().pieces.len() * engine.config().walk_entries;
    assert!((1..=2_048).contains(&entries), "{entries} entries in one call");
}

#[test]
fn the_error_of_a_large_clear_names_a_remedy_that_works() {
    let mut config = named("a");
    config.max_update_bytes = 64 << 10;
    let now = Now::default();
    let mut engine = Engine::<OrMap<u64, GCounter>>::new(config, [1; 32], now).unwrap();
    let keys: Vec<u64> = (0..10_000).collect();
    for keys in keys.chunks(1_000) {
        engine.update(now, |map| keys.iter().for_each(|key| map.entry(key).add(1))).unwrap();
    }
    let error = engine.update(now, |map| map.clear()).unwrap_err();
    assert!(
        matches!(error, UpdateError::TooLarge { .. })
            && error.to_string().ends_with("split the edit into smaller updates")
    );
    for keys in keys.chunks(1_000) {
        engine.update(now, |map| keys.iter().for_each(|key| _ = map.remove(key))).unwrap();
    }
    assert!(engine.doc().is_empty());
}
