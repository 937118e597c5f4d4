//! Snapshots on one real node, beside threads that write. `deployments/reads` compares them with their nodes.

use std::sync::Arc;

use crdt_core::Doc;

use crate::net::index::{Accounts, alone, beside_transfers};

#[tokio::test]
async fn a_snapshot_has_whole_updates_and_all_earlier_writes_while_a_thread_writes() {
    let node = alone().await;
    let snapshots = node.snapshots();
    beside_transfers(&node, 3_000, || {
        let mut kept = Vec::new();
        for round in 0..30 {
            let before = node.read(Doc::context).unwrap();
            let snapshot = if round % 10 == 0 { node.snapshot() } else { snapshots.latest() }.unwrap();
            assert_eq!((snapshot.len(), snapshot.values().sum::<i64>()), (3_000, 0));
            assert!(snapshot.context().is_superset(&before));
            kept.push(snapshot);
            kept.truncate(round % 3);
        }
    });
}

#[tokio::test]
async fn readers_that_overlap_alternate_between_two_copies() {
    let node = alone::<Accounts>().await;
    let snapshots = node.snapshots();
    let mut held = snapshots.latest().unwrap();
    assert!(Arc::ptr_eq(&held, &snapshots.latest().unwrap()), "nothing has changed");
    // A copy that is reused keeps the allocation of this key.
    let mut addresses = Vec::new();
    for balance in 0..6 {
        node.update(|map| map.insert(balance.to_string(), balance)).unwrap();
        let latest = snapshots.latest().unwrap();
        assert_eq!((held.len() + 1, latest.get(&balance.to_string())), (latest.len(), Some(&balance)));
        addresses.push(latest.keys().min().unwrap().as_ptr());
        held = latest;
    }
    assert_eq!(addresses[..4], addresses[2..]);
}

#[tokio::test]
async fn a_weak_reference_does_not_see_a_snapshot_change() {
    let node = alone::<Accounts>().await;
    let snapshots = node.snapshots();
    let weak = Arc::downgrade(&snapshots.latest().unwrap());
    node.update(|map| map.insert("a".to_owned(), 1)).unwrap();
    assert_eq!(snapshots.latest().unwrap().len(), 1);
    assert!(weak.upgrade().is_none());
}
