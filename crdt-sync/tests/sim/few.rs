//! Clusters in which each node links to its neighbours only.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt_core::codec::Wire;
use crdt_core::{BoundedCounter, LwwMap, OrSet};
use crdt_sync::proto::{Event, MemberState};
use crdt_sync::sim::{Cluster, Links, SimConfig};

const SECOND: Duration = Duration::from_secs(1);
const NODES: usize = 24;
/// The time after which a disconnected node counts as unreachable.
const MISSED_AFTER: Duration = Duration::from_secs(10);

/// Starts nodes that know only the first one, and lets them find each other.
fn cluster<T: Wire>(nodes: usize, seed: u64) -> Cluster<T> {
    cluster_with(nodes, seed, |_| {})
}

fn cluster_with<T: Wire>(nodes: usize, seed: u64, adjust: fn(&mut SimConfig)) -> Cluster<T> {
    let mut config = SimConfig::quic(nodes);
    adjust(&mut config);
    config.links = Links::Members { seeds: 1 };
    (config.engine.few_links, config.engine.missed_after) = (true, MISSED_AFTER);
    let mut cluster = Cluster::new(config, seed).expect("a valid configuration");
    cluster.run_for(3 * MISSED_AFTER);
    assert_eq!(cluster.next_refusal(), None);
    cluster
}

fn links<T: Wire>(cluster: &Cluster<T>, node: usize) -> usize {
    (0..cluster.len()).filter(|other| cluster.is_linked(node, *other)).count()
}

/// Checks that the member list of each running node shows exactly the running nodes as reachable.
fn check_tables<T: Wire>(cluster: &Cluster<T>) {
    let up: BTreeSet<String> = cluster.engines().map(|(node, _)| format!("node-{node}")).collect();
    for (node, engine) in cluster.engines() {
        let members = engine.members().into_iter();
        let reachable = members.filter(|member| member.state == MemberState::Here).map(|member| member.name);
        let reachable: BTreeSet<String> = reachable.chain([format!("node-{node}")]).collect();
        assert_eq!(reachable, up, "the table of node {node}");
    }
}

/// Runs the cluster for `time`. Returns how often each member was reported as unreachable.
fn count_unreachable<T: Wire>(cluster: &mut Cluster<T>, time: Duration) -> BTreeMap<String, usize> {
    let (end, mut counts) = (cluster.now() + time, BTreeMap::new());
    while let Some(step) = cluster.step(end) {
        for (_, event) in step.events {
            if let Event::Member(member) = event
                && member.state == MemberState::Missed
            {
                *counts.entry(member.name).or_default() += 1;
            }
        }
    }
    counts
}

#[test]
fn nodes_that_know_one_seed_keep_few_links_and_get_everything() {
    let mut cluster = cluster::<OrSet<u64>>(NODES, 1);
    check_tables(&cluster);
    for node in 0..NODES {
        assert!((4..=8).contains(&links(&cluster, node)), "node {node} has {} links", links(&cluster, node));
    }
    (0..NODES).for_each(|node| drop(cluster.write(node, |set| set.insert(node as u64)).expect("it is up")));
    cluster.converge(SECOND).expect("all get all");
    assert_eq!(cluster.engine(7).expect("it is up").doc().len(), NODES);
    assert_eq!(
        count_unreachable(&mut cluster, 3 * MISSED_AFTER),
        BTreeMap::new(),
        "no running node is ever missed"
    );
}

/// A node and all its neighbours crash at once, so no survivor had a link to it.
///
/// No running node is reported as unreachable.
#[test]
fn neighbours_that_crash_together_are_detected_and_isolate_no_node() {
    let mut cluster = cluster::<OrSet<u64>>(NODES, 2);
    let mut crashed: Vec<usize> = (0..NODES).filter(|node| cluster.is_linked(10, *node)).collect();
    crashed.push(10);
    crashed.iter().for_each(|node| cluster.crash(*node));
    cluster.write(if crashed.contains(&0) { 1 } else { 0 }, |set| set.insert(1)).expect("it is up");
    cluster.converge(2 * MISSED_AFTER).expect("the others find new neighbours");
    let counts = count_unreachable(&mut cluster, 9 * MISSED_AFTER);
    check_tables(&cluster);
    let crashed: Vec<String> = crashed.iter().map(|node| format!("node-{node}")).collect();
    assert!(counts.keys().all(|name| crashed.contains(name)), "{counts:?}");
    (0..NODES).for_each(|node| cluster.restart(node).expect("it has no disk"));
    cluster.run_for(2 * MISSED_AFTER);
    check_tables(&cluster);
    cluster.converge(SECOND).expect("they are back");
}

/// With few connections, each side of the partition continues, even a single node.
#[test]
fn the_cluster_reconnects_after_a_long_partition() {
    for part in [1, NODES / 2] {
        let mut cluster = cluster::<OrSet<u64>>(NODES, 3);
        let isolated: Vec<usize> = (0..part).collect();
        cluster.partition(&[&isolated]);
        cluster.write(0, |set| set.insert(1)).expect("it is up");
        cluster.write(NODES - 1, |set| set.insert(2)).expect("it is up");
        cluster.run_for(60 * SECOND);
        for node in 0..NODES {
            let set = cluster.engine(node).expect("it is up").doc().sorted();
            assert_eq!(set, [if node < part { &1 } else { &2 }], "node {node} has what its part has");
        }
        cluster.heal();
        cluster.converge(5 * SECOND).expect("they meet");
        cluster.run_for(2 * MISSED_AFTER);
        check_tables(&cluster);
    }
}

/// A stability round needs a link to each member. The node with the lowest name connects to them in turn.
#[test]
fn tombstones_are_collected_without_a_full_mesh() {
    let mut cluster = cluster_with::<LwwMap<u8, u32>>(20, 4, |config| config.engine.max_peers = 12);
    cluster.write(5, |map| map.insert(1, 1)).expect("it is up");
    cluster.run_for(SECOND);
    cluster.write(9, |map| map.remove(&1)).expect("it is up");
    cluster.run_for(SECOND);
    let tombstone_count = |cluster: &Cluster<LwwMap<u8, u32>>| {
        cluster.engines().filter(|(_, engine)| engine.doc().stamp(&1).is_some()).count()
    };
    assert_eq!(tombstone_count(&cluster), 20);
    cluster.run_for(60 * SECOND);
    assert_eq!(tombstone_count(&cluster), 0);
    cluster.run_for(60 * SECOND);
    assert!(links(&cluster, 0) <= 8, "the other links have ended");
}

/// All rights are with one node, which is no neighbour of most others.
#[test]
fn a_node_finds_rights_at_a_member_without_a_link() {
    let mut cluster = cluster::<BoundedCounter>(NODES, 5);
    cluster.write(0, |stock| stock.add(1_000)).expect("it is up");
    cluster.run_for(20 * SECOND);
    let far: Vec<usize> = (1..NODES).filter(|node| !cluster.is_linked(0, *node)).take(3).collect();
    for node in far {
        let _ = cluster.write(node, |stock| stock.sub(10)).expect("it is up").value;
        cluster.run_for(5 * SECOND);
        let sold = cluster.write(node, |stock| stock.sub(10)).expect("it is up").value;
        assert_eq!(sold, Ok(()), "node {node}");
    }
}

/// The seed accepts a third of the nodes at a time. The small test size has fewer nodes.
#[test]
fn a_hundred_nodes_that_start_at_once_need_few_frames() {
    let nodes: u64 = crate::size(36, 100);
    let cluster =
        cluster_with::<OrSet<u64>>(nodes as usize, 6, |config| config.engine.max_peers = crate::size(12, 32));
    check_tables(&cluster);
    let traffic = cluster.traffic();
    assert!(traffic.frames < nodes * 300 && traffic.frame_bytes < nodes * 20_000, "{traffic:?}");
}

#[test]
fn all_nodes_except_one_restart_at_once_and_find_their_neighbours_again() {
    let mut cluster = cluster::<OrSet<u64>>(NODES, 7);
    // The seed restarts too, and knows nobody afterwards.
    let survivor = NODES - 1;
    cluster.write(survivor, |set| set.insert(7)).expect("it is up");
    (0..survivor).for_each(|node| cluster.crash(node));
    cluster.run_for(SECOND);
    (0..survivor).for_each(|node| cluster.restart(node).expect("it started before"));
    cluster.run_for(4 * MISSED_AFTER);
    check_tables(&cluster);
    for (node, engine) in cluster.engines() {
        assert_eq!(engine.doc().sorted(), [&7], "node {node}");
        assert!((4..=8).contains(&links(&cluster, node)), "node {node} has {} links", links(&cluster, node));
    }
    assert_eq!(cluster.next_refusal(), None);
}

/// After a restart, the old id of the first node still shows most rights. The last order needs those of all others.
#[test]
fn one_node_sells_the_stock_of_all_members_after_a_restart() {
    let mut cluster =
        cluster_with::<BoundedCounter>(16, 7, |config| config.disk = Some((SECOND / 100, SECOND / 50)));
    for node in 0..16 {
        cluster.write(node, |stock| stock.add(if node == 0 { 100 } else { 2 })).expect("it is up");
    }
    cluster.run_for(5 * SECOND);
    cluster.crash(0);
    cluster.restart(0).expect("it has a store");
    for (node, units) in [(0, 100), (3, 30)] {
        let is_sold = (0..30).any(|_| {
            cluster.run_for(SECOND);
            cluster.write(node, |stock| stock.sub(units)).expect("it is up").value.is_ok()
        });
        assert!(is_sold, "{units} units on node {node}");
    }
    cluster.converge(5 * SECOND).expect("all get the sales");
    assert!(cluster.engines().all(|(_, engine)| engine.doc().value() == 0));
}
