//! The memory of an edit that writes many short lists.

use crdt_core::json::Value;
use crdt_core::{Doc, Json, Replica, ReplicaId};

#[test]
fn an_edit_of_many_pairs_has_little_spare_capacity() {
    const PAIRS: u64 = 3000;
    let pairs = Value::List((0..PAIRS).map(|at| Value::List(vec![at.into(), 0.into()])).collect());
    let mut me = Replica::new(ReplicaId::from_u128(1));
    let counts = allocation_counter::measure(|| {
        let _ = Doc::<Json>::new().stage(&mut me, |root| root.set(pairs)).unwrap();
    });
    assert!(counts.bytes_max < 2800 * PAIRS, "{} bytes a pair", counts.bytes_max / PAIRS);
}
