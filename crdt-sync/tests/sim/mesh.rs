//! Large meshes: the cost of a write, and its delivery when the writer cannot confirm it.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::time::Duration;

use crdt_core::LwwMap;
use crdt_sync::proto::MemberState;
use crdt_sync::sim::{Cluster, Links, Plan, SimConfig};

use super::{GROUPED, SHORT, Tally, assert_reached, run, slow};
use crate::size;

const SECOND: Duration = Duration::from_secs(1);

type Registry = Cluster<LwwMap<usize, String>>;

fn named(nodes: usize) -> SimConfig {
    let mut config = SimConfig::quic(nodes);
    config.names = true;
    config
}

fn with_disks(nodes: usize) -> SimConfig {
    let mut config = named(nodes);
    config.disk = Some((Duration::from_millis(1), Duration::from_millis(500)));
    config
}

/// All nodes are linked, except the first two.
fn with_broken_link(nodes: usize) -> SimConfig {
    let mut config = named(nodes);
    config.links = Links::Pairs((2..nodes).flat_map(|b| (0..b).map(move |a| (a, b))).collect());
    config
}

fn start(config: SimConfig, seed: u64) -> Registry {
    let mut cluster = Cluster::new(config, seed).unwrap();
    cluster.run_for(5 * SECOND);
    cluster
}

fn register(cluster: &mut Registry, node: usize, port: usize) {
    cluster.write(node, |services| services.insert(node, format!("10.0.0.1:{port:05}"))).unwrap();
}

fn shows(cluster: &Registry, reader: usize, node: usize, port: usize) -> bool {
    cluster.engine(reader).unwrap().doc().get(&node) == Some(&format!("10.0.0.1:{port:05}"))
}

/// Returns the bytes of frames for each write and receiver. The nodes write in turn, five times a second in all.
fn cost(config: SimConfig) -> u64 {
    let nodes = config.nodes;
    let mut cluster = start(config, 1);
    let mut before = 0;
    for port in 0..nodes + 100 {
        if port == nodes {
            before = cluster.traffic().frame_bytes;
        }
        register(&mut cluster, port % nodes, port);
        cluster.run_for(SECOND / 5);
    }
    cluster.run_for(SECOND);
    for port in 100..nodes + 100 {
        assert!((0..nodes).all(|reader| shows(&cluster, reader, port % nodes, port)), "port {port}");
    }
    (cluster.traffic().frame_bytes - before) / 100 / (nodes as u64 - 1)
}

#[test]
fn a_write_costs_each_receiver_about_the_same_in_a_large_cluster() {
    let large = size(24, 100);
    for config in [SimConfig::quic, named, with_disks] {
        let costs = [3, large].map(|nodes| cost(config(nodes)));
        assert!(2 * costs[1] <= 3 * costs[0], "{costs:?}");
    }
    let costs = [cost(named(3)), cost(with_broken_link(large))];
    assert!(2 * costs[1] <= 5 * costs[0], "{costs:?}");
}

#[test]
fn a_broken_link_delays_only_the_first_write_and_by_less_than_one_exchange() {
    for seed in 0..10 {
        let mut cluster = start(with_broken_link(8), seed);
        for (port, limit) in [(1, SECOND), (2, SECOND / 5)] {
            register(&mut cluster, 0, port);
            cluster.run_for(limit);
            assert!(shows(&cluster, 1, 0, port), "seed {seed}, write {port}");
            cluster.run_for(SECOND);
        }
    }
}

#[test]
fn the_writes_of_a_member_with_one_link_soon_reach_a_large_mesh() {
    let nodes = size(24, 60);
    let mut config = named(nodes);
    config.links =
        Links::Pairs((2..nodes).flat_map(|b| (1..b).map(move |a| (a, b))).chain([(0, 1)]).collect());
    let mut cluster = start(config, 1);
    for port in 0..5 {
        let before = cluster.traffic().frames;
        register(&mut cluster, 0, port);
        cluster.run_for(if port == 0 { 5 * SECOND / 4 } else { SECOND / 5 });
        assert!((0..nodes).all(|reader| shows(&cluster, reader, 0, port)), "write {port}");
        cluster.run_for(10 * SECOND);
        let frames = (cluster.traffic().frames - before) / nodes as u64;
        assert!(port == 0 || frames <= 4, "write {port}: {frames}");
    }
}

/// In a large mesh, the others forward the write within a second.
#[test]
fn a_write_reaches_all_if_its_writer_crashes_after_the_first_delivery() {
    for seed in 0..10 {
        let mut config = with_disks(10);
        config.engine.exchange_every = 3600 * SECOND;
        config.engine.exchange_every_idle = 3600 * SECOND;
        let mut cluster = start(config, seed);
        register(&mut cluster, 0, 1);
        let token = cluster.engine(0).unwrap().token();
        while !(1..10).any(|reader| shows(&cluster, reader, 0, 1)) {
            cluster.step(10 * SECOND).unwrap();
        }
        cluster.crash(0);
        assert!(!(1..10).all(|reader| shows(&cluster, reader, 0, 1)), "seed {seed}");
        cluster.run_for(2 * SECOND);
        assert!((1..10).all(|reader| shows(&cluster, reader, 0, 1)), "seed {seed}");
        cluster.run_for(10 * SECOND);
        assert!(cluster.engines().all(|(_, engine)| engine.replicas_covering(&token) == 8), "seed {seed}");
    }
}

#[test]
fn each_node_soon_knows_the_copies_of_a_write_and_never_counts_a_missing_one() {
    let mut config = with_disks(8);
    // Some commits miss the deadline of their round.
    config.disk = Some((Duration::from_millis(1), 4 * SECOND));
    let mut cluster = start(config, 1);
    for port in 0..8 {
        register(&mut cluster, port, port);
        let token = cluster.engine(port).unwrap().token();
        cluster.run_for(SECOND / 4);
        for (_, engine) in cluster.engines() {
            assert!(engine.status().peers.iter().all(|peer| peer.lag_updates == Some(0)), "write {port}");
        }
        let end = cluster.now() + 12 * SECOND;
        while cluster.step(end).is_some() {
            for (node, engine) in cluster.engines() {
                let stores =
                    cluster.engines().filter(|(other, it)| *other != node && it.covers_durably(&token));
                assert!(engine.replicas_covering(&token) <= stores.count(), "write {port}");
            }
        }
        assert!(cluster.engines().all(|(_, engine)| engine.replicas_covering(&token) == 7), "write {port}");
    }
}

#[test]
fn histories_in_a_mesh_converge_and_lose_nothing_acknowledged() {
    let plan = Plan { crashes: 4, restores: 1, disk_faults: 1, freezes: 2, ..Plan::default() };
    let mut tally = Tally::default();
    for seed in 0..size(12, 600) {
        let networks = [SimConfig::quic(0), SimConfig::hostile(0), slow(), SimConfig::quic(0)];
        let logs = if seed % 5 == 0 { GROUPED } else { SHORT };
        let mut config = super::cluster(seed, super::with_disks(networks[seed as usize % 4].clone()), logs);
        config.nodes += 4;
        config.names = true;
        config.engine.relay_delay = SECOND / 5;
        tally.merge(&run(seed, config, &plan));
    }
    assert_reached(&tally, 12, &[("writes", 200), ("restarts", 30), ("acknowledged before a crash", 200)]);
    assert_eq!(tally.get("diverged"), 0);
}

/// Each lost link makes one end report the other as unreachable, which the other refutes. Both entries must reach all
/// nodes.
#[test]
fn lost_links_in_a_large_mesh_cause_no_membership_storm() {
    const NODES: usize = 24;
    const LOST: usize = 8;
    let mut config = named(NODES);
    config.reconnect = (100 * SECOND, 100 * SECOND);
    let mut cluster = start(config, 1);
    cluster.run_for(100 * SECOND);
    assert!(cluster.is_linked(0, 1));
    for node in 0..LOST {
        cluster.cut(node, NODES - 1 - node);
        cluster.run_for(SECOND / 4);
    }
    let mut busiest = 0;
    for _ in 0..40 {
        let before = cluster.traffic().frames;
        cluster.run_for(SECOND);
        busiest = busiest.max(cluster.traffic().frames - before);
    }
    assert!((100..25 * NODES as u64).contains(&busiest), "{busiest} frames in a second");
    for (_, engine) in cluster.engines() {
        let reachable = engine.members().into_iter().filter(|member| member.state == MemberState::Here);
        assert_eq!(reachable.count(), NODES - 1);
    }
}
