//! The reuse of replica ids in a fleet with few links.

use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::{GCounter, OrMap};
use crdt_sync::sim::{Cluster, Links, SimConfig};

use crate::size;

const SECOND: Duration = Duration::from_secs(1);
const NODES: usize = 30;
const KEPT: u8 = 0;
const REMOVED: u8 = 1;

type Fleet = Cluster<OrMap<u8, GCounter>>;

fn increment(fleet: &mut Fleet, node: usize, key: u8) {
    fleet.write(node, |hits| hits.entry(&key).add(1)).expect("the node runs");
}

fn redeploy(fleet: &mut Fleet, node: usize) {
    fleet.leave(node);
    fleet.run_for(SECOND);
    assert!(fleet.engine(node).expect("the node runs").has_handed_off_ids());
    fleet.crash(node);
    fleet.restart(node).expect("the node has no disk");
    // Only one neighbour has the id, and its link can be the last one to return.
    let deadline = fleet.now() + 15 * SECOND;
    while fleet.engine(node).expect("the node runs").status().replica.is_none() {
        assert!(fleet.now() < deadline, "node {node} gets no id");
        fleet.run_for(SECOND);
    }
    increment(fleet, node, KEPT);
    let ids: BTreeSet<_> = fleet.engines().filter_map(|(_, engine)| engine.status().replica).collect();
    assert_eq!(ids.len(), NODES, "each node has its own id");
}

#[test]
fn a_fleet_with_few_links_keeps_its_ids_over_rolling_restarts_and_collects_garbage() {
    let mut config = SimConfig::quic(NODES);
    config.links = Links::Members { seeds: 2 };
    config.engine.few_links = true;
    config.engine.max_peers = 16;
    config.engine.reuse_replica_ids = true;
    let mut fleet = Fleet::new(config, 1).expect("a valid configuration");
    fleet.run_for(30 * SECOND);
    for node in 0..NODES {
        increment(&mut fleet, node, KEPT);
        increment(&mut fleet, node, REMOVED);
    }
    let restarts = size(1, 5) * NODES;
    for restart in 0..restarts {
        if restart == restarts - 3 {
            fleet.write(5, |hits| hits.remove(&REMOVED)).expect("the node runs");
        }
        redeploy(&mut fleet, restart % NODES);
    }
    fleet.converge(SECOND).expect("an id that has moved delays no update");
    fleet.run_for(60 * SECOND);
    assert_eq!(fleet.next_refusal(), None);
    for (_, engine) in fleet.engines() {
        let ids = engine.vector().replicas();
        assert_eq!(ids, NODES);
        assert_eq!(engine.doc().get(&KEPT).map(GCounter::value), Some((NODES + restarts) as u128));
        assert_eq!(engine.doc().live_len(), ids, "one entry for each id, and no tombstone");
    }
}
