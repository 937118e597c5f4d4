//! Counters that many starts have written.

use crdt_core::{Doc, GCounter, OrMap, Replica, ReplicaId};

use super::requested;

/// A rate limiter reads the counter in each edit. A read of all runs would copy them.
#[test]
fn an_edit_that_reads_a_counter_does_not_read_the_runs_of_earlier_starts() {
    const STARTS: usize = 2_000;
    let writer = |start: usize| Replica::new(ReplicaId::from_u128(start as u128));
    let mut doc = Doc::<OrMap<u8, GCounter>>::default();
    for start in 0..STARTS {
        let _ = doc.update(&mut writer(start), |hits| hits.entry(&1).add(1));
    }
    let _ = doc.update(&mut writer(STARTS), |hits| {
        let (bytes, ()) = requested(|| {
            assert!(hits.contains_key(&1));
            hits.entry(&1).add(1);
            assert_eq!(hits.entry(&1).value(), STARTS as u128 + 1);
        });
        assert!(bytes < 5_000, "{bytes} bytes");
    });
}
