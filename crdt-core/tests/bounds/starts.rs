//! Counters that many incarnations have written.

use crdt_core::codec::{Limits, Wire};
use crdt_core::{Crdt, Doc, GCounter, Json, OrMap, PnCounter, Replica, ReplicaId};

use super::allocated_bytes;
use super::heap::retained_bytes;

/// A rate limiter reads the counter in each edit. A read of all runs would copy them.
#[test]
fn reading_a_counter_in_an_edit_skips_the_runs_of_earlier_incarnations() {
    const INCARNATIONS: usize = 2_000;
    let writer = |start: usize| Replica::new(ReplicaId::from_u128(start as u128));
    let mut doc = Doc::<OrMap<u8, GCounter>>::default();
    for start in 0..INCARNATIONS {
        let _ = doc.update(&mut writer(start), |hits| hits.entry(&1).add(1));
    }
    let _ = doc.update(&mut writer(INCARNATIONS), |hits| {
        let (bytes, ()) = allocated_bytes(|| {
            assert!(hits.contains_key(&1));
            hits.entry(&1).add(1);
            assert_eq!(hits.entry(&1).value(), INCARNATIONS as u128 + 1);
        });
        assert!(bytes < 5_000, "{bytes} bytes");
    });
}

/// Returns a writer. The order of the ids differs from that of the numbers, as with random ids.
fn writer(number: usize) -> Replica {
    Replica::new(ReplicaId::from_u128(number as u128 * 7_919 % 10_007))
}

fn doc_with_writers<T: Crdt>(writers: usize, edit: impl Fn(T::Editor<'_>)) -> Doc<T> {
    let mut doc = Doc::<T>::default();
    for number in 0..writers {
        let _ = doc.update(&mut writer(number), |root| edit(root));
    }
    doc
}

const COUNTERS: u8 = 100;

fn add_to_all(map: <OrMap<u8, PnCounter> as Crdt>::Editor<'_>) {
    for key in 0..COUNTERS {
        map.entry(&key).add(1);
    }
}

#[test]
fn an_entry_of_a_counter_with_many_writers_takes_at_most_120_bytes() {
    fn check<T: Wire>(writers: usize, edit: impl Fn(T::Editor<'_>)) {
        let (edited, doc) = retained_bytes(|| doc_with_writers::<T>(writers, edit));
        let bytes = doc.encode().unwrap();
        let (decoded, _) = retained_bytes(|| Doc::<T>::decode(&bytes, &Limits::default()).unwrap());
        for heap in [edited, decoded] {
            let per_entry = heap.div_ceil(writers * usize::from(COUNTERS));
            assert!(per_entry <= 120, "{per_entry} bytes with {writers} writers");
        }
    }
    for writers in [20, 33, 40, 65, 70, 130] {
        check::<OrMap<u8, PnCounter>>(writers, add_to_all);
    }
    check::<Json>(33, |root| {
        for key in 0..COUNTERS {
            root.entry(&key.to_string()).unwrap().add(1).unwrap();
        }
    });
}

#[test]
fn a_counter_reports_its_heap_also_with_huge_tallies() {
    for amount in [1, u64::MAX] {
        let doc = doc_with_writers::<GCounter>(600, |counter| {
            counter.add(amount);
            counter.add(amount);
        });
        let (bytes, counter) = retained_bytes(|| GCounter::clone(&doc));
        assert_eq!(counter.heap_bytes(), bytes);
        assert_eq!(counter.value(), 1_200 * u128::from(amount));
    }
}

#[test]
fn a_counter_frees_the_memory_of_collected_entries() {
    for writers in [12, 2_000] {
        let mut doc = doc_with_writers::<GCounter>(writers, |counter| counter.add(1));
        let _ = doc.update(&mut writer(writers), |counter| counter.reset());
        while doc.live_len() > 0 {
            doc.merge(doc.collect_removed_keys(&doc.context(), doc.live_len().div_ceil(3)));
            let bytes = GCounter::heap_bytes(&doc);
            assert!(bytes <= 500 + 110 * doc.live_len(), "{bytes} bytes for {} entries", doc.live_len());
        }
    }
}

/// An idle node does this search regularly, under its lock.
#[test]
fn a_search_for_tombstones_does_not_copy_the_live_runs() {
    let search = |counter: &GCounter| {
        let mut found = 0;
        let (bytes, ()) = allocated_bytes(|| counter.tombstones(&mut |dots| found += dots.len()));
        (bytes, found)
    };
    let mut live = doc_with_writers::<GCounter>(1_000, |counter| counter.add(1));
    assert_eq!(search(&live), (0, 0));

    let mut removed = doc_with_writers::<GCounter>(3, |counter| counter.add(1));
    live.merge(removed.update(&mut writer(1_000), |counter| counter.reset()));
    assert_eq!(search(&removed), (0, 3));
    let (bytes, found) = search(&live);
    assert!(bytes < 1_000 && found == 3, "{bytes} bytes for {found} dots");
}
