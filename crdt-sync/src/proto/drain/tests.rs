//! The updates that a graceful shutdown waits for.

use crdt_core::{BoundedCounter, OrSet};

use super::{is_flushed, is_stored};
use crate::proto::TestNode;
use crate::store::FaultyStore;

type Node = TestNode<OrSet<u8>>;

fn insert(node: &mut Node, element: u8) {
    node.engine.update(node.now, |set| set.insert(element)).unwrap();
}

/// Returns a node with a store that has begun to shut down, its disk, and two peers. The peers have no link to each other.
fn leaving() -> (Node, FaultyStore, [Node; 2]) {
    let mut disk = FaultyStore::default();
    let mut node = Node::recover("a", 1, &mut disk);
    let mut peers = [Node::new("b", 2), Node::new("c", 3)];
    for peer in &mut peers {
        node.link(peer);
    }
    node.save(&mut disk);
    node.engine.leave(node.now);
    assert!(is_flushed(node.engine.machine()));
    (node, disk, peers)
}

#[test]
fn a_later_local_write_must_reach_the_store_and_each_peer() {
    let (mut node, mut disk, [mut b, mut c]) = leaving();
    insert(&mut node, 1);
    node.exchange(&mut b);
    assert!(!is_stored(node.engine.machine()));
    node.save(&mut disk);
    assert!(is_stored(node.engine.machine()) && !is_flushed(node.engine.machine()));
    node.exchange(&mut c);
    assert!(is_flushed(node.engine.machine()));
}

#[test]
fn each_peer_is_not_enough_while_the_store_lacks_a_write() {
    let (mut node, mut disk, mut peers) = leaving();
    insert(&mut node, 1);
    for peer in &mut peers {
        node.exchange(peer);
    }
    assert!(!is_flushed(node.engine.machine()));
    node.save(&mut disk);
    assert!(is_flushed(node.engine.machine()));
}

#[test]
fn a_later_write_of_a_peer_counts_only_after_that_peer_is_gone() {
    let (mut node, mut disk, [mut b, mut c]) = leaving();
    insert(&mut b, 1);
    node.exchange(&mut b);
    assert!(is_flushed(node.engine.machine()), "b can deliver its write itself");
    node.unlink(&mut b);
    assert!(!is_stored(node.engine.machine()));
    node.save(&mut disk);
    assert!(!is_flushed(node.engine.machine()));
    node.run(|node| node.exchange(&mut c));
    assert!(is_flushed(node.engine.machine()) && c.engine.doc().contains(&1));
}

#[test]
fn a_node_without_a_store_waits_until_a_peer_has_its_rights() {
    let [mut shop, mut peer] =
        [("a", 1), ("b", 2)].map(|(name, serial)| TestNode::<BoundedCounter>::new(name, serial));
    shop.engine.update(shop.now, |stock| stock.add(10)).unwrap();
    shop.link(&mut peer);
    shop.engine.leave(shop.now);
    assert!(!is_flushed(shop.engine.machine()));
    shop.run(|shop| shop.exchange(&mut peer));
    assert!(is_flushed(shop.engine.machine()));
    assert!(peer.engine.try_update(peer.now, |stock| stock.sub(10)).is_ok());
}

#[cfg(feature = "quic")]
#[test]
fn a_copy_on_a_departing_peer_is_not_held_by_a_survivor() {
    let [mut node, mut departing, mut survivor] =
        [("a", 1), ("b", 2), ("c", 3)].map(|(name, serial)| Node::new(name, serial));
    insert(&mut node, 1);
    node.link(&mut departing);
    assert!(node.engine.machine().is_held_by_survivors());
    departing.engine.depart();
    node.exchange(&mut departing);
    assert!(!node.engine.machine().is_held_by_survivors());
    node.link(&mut survivor);
    assert!(node.engine.machine().is_held_by_survivors());
}
