//! Forged counter entries that name a run after a dot that its owner has not created yet.

use crdt_core::codec::Limits;
use crdt_core::{Doc, PnCounter, Replica, ReplicaId};

use super::bytes::delta_of;

#[test]
fn an_increment_counts_although_forged_runs_have_the_names_of_its_next_dots() {
    // The dots 1 to 3 hold these entries, so the next dots of the replica are 4 and 5.
    let run_4_with_sum_20 = vec![0, 4, 1, 20, 0];
    let run_5_with_sum_30 = vec![0, 5, 1, 30, 0];
    // The prefix of a later run closes both, so the increment begins a new run.
    let prefix_of_run_9 = [&[1][..], &[7; 16], &[9, 1, 1, 0]].concat();
    let bytes = delta_of(&[run_4_with_sum_20, run_5_with_sum_30, prefix_of_run_9]);
    let mut here = Doc::<PnCounter>::decode(&bytes, &Limits::default()).unwrap();
    let mut there = here.clone();
    assert_eq!(here.value(), 50);

    let mut owner = Replica::new(ReplicaId::from_bytes([7; 16]));
    there.merge(here.update(&mut owner, |counter| counter.add(1)));

    assert_eq!(here.value(), 51);
    assert_eq!(there.value(), 51);
    assert_eq!(here.fingerprint(), there.fingerprint());
}
