//! The count of stranded escrow rights, on a node that cannot read all its rights.

use std::time::Duration;

use crdt_core::BoundedCounter;
use crdt_sync::proto::{Batch, Engine, Now, Stored};
use crdt_sync::store::{FaultyStore, Store};
use crdt_sync::{Config, GoneForGood, Node};

use crate::network::simulate;
use crate::pod::{builder, pass};

const CLUSTER: &str = "shop";
const UNITS: u64 = 10;

/// Returns the content of a backup. It has the rights of an incarnation that no store lists.
fn backup() -> Batch {
    let mut config = Config::new(CLUSTER);
    "pod-0".clone_into(&mut config.name);
    let now = Now::default();
    let mut engine = Engine::<BoundedCounter>::recover(config, [1; 32], now, &Stored::default()).unwrap();
    engine.update(now, |stock| stock.add(UNITS)).unwrap();
    engine.poll_persist().unwrap()
}

async fn restore(backup: &Batch) -> Node<BoundedCounter> {
    let mut store = FaultyStore::default();
    store.commit(backup).unwrap();
    let node = builder(0).store(store).start().await.unwrap();
    pass(60).await;
    node
}

/// Returns the reclaimed units, and the number of documents that may still have stranded ones.
async fn reclaim(node: &Node<BoundedCounter>) -> (u64, usize) {
    let report = node.host().reclaim(GoneForGood, Duration::from_secs(30)).await.unwrap();
    (report.units, report.unfinished)
}

fn stranded_rights(node: &Node<BoundedCounter>) -> u64 {
    node.status().unwrap().engine.stranded_rights
}

/// A frozen node reads no rights, so a new count would find none.
#[test]
fn a_reclaim_on_a_frozen_node_does_not_report_success() {
    simulate(1, async |_| {
        let node = restore(&backup()).await;
        assert_eq!(stranded_rights(&node), UNITS);
        node.freeze().unwrap();
        assert_eq!(reclaim(&node).await, (0, 1));
        assert_eq!(stranded_rights(&node), UNITS);
        node.thaw().await.unwrap();
        assert_eq!(reclaim(&node).await, (UNITS, 0));
    });
}

/// The fragment of a state transfer can have a delivery, and lack the sale of the same units.
#[test]
fn the_rights_in_the_fragment_of_an_old_store_are_not_stranded() {
    simulate(1, async |_| {
        let mut backup = backup();
        // The header ends with the number of updates, the version vector and an empty fragment vector. Swap the two
        // vectors.
        let end = &mut backup.snapshot.as_mut().unwrap().pieces[0][2 + CLUSTER.len()..];
        end[0] = 0;
        end[1..].rotate_right(1);
        backup.records.clear();
        let node = restore(&backup).await;
        assert_eq!(
            node.read_with_partial(|stock, is_partial| (stock.value(), is_partial)),
            Ok((UNITS.into(), true))
        );
        assert_eq!(reclaim(&node).await, (0, 1));
        assert_eq!(stranded_rights(&node), 0);
    });
}
