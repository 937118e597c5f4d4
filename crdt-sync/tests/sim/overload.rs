//! Members whose downlink is too slow for a while. Their peers must not prolong the overload with duplicates.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::panic::catch_unwind;
use std::time::Duration;

use crdt_core::LwwMap;
use crdt_sync::sim::{Cluster, Links, SimConfig};

use crate::size;

const SECOND: Duration = Duration::from_secs(1);
/// The writes of all nodes in a second.
const RATE: usize = 15;
const SEEDS: u64 = 20;

/// Nodes that write new keys in turn. The last node has the slow downlink.
struct Load {
    cluster: Cluster<LwwMap<usize, String>>,
    writers: usize,
    value_bytes: usize,
    writes: usize,
}

impl Load {
    fn new(config: SimConfig, writers: usize, value_bytes: usize, seed: u64) -> Self {
        let mut cluster = Cluster::new(config, seed).unwrap();
        cluster.run_for(30 * SECOND);
        let mut load = Self { cluster, writers, value_bytes, writes: 0 };
        load.run(2);
        load
    }

    fn run(&mut self, seconds: usize) {
        for _ in 0..seconds * RATE {
            let (key, value) = (self.writes, "x".repeat(self.value_bytes));
            self.cluster.write(key % self.writers, |map| map.insert(key, value)).unwrap();
            self.writes += 1;
            self.cluster.run_for(SECOND / RATE as u32);
        }
    }

    /// Limits a node's downlink to about this share of the bandwidth that the writes need.
    fn throttle(&mut self, node: usize, percent: usize) {
        let bytes = (self.value_bytes + 250) * RATE * percent / 100;
        self.cluster.set_line(node, Some(8 * bytes as u64));
    }

    /// Stalls the downlink of the last node for five seconds. Afterwards, the writes need 40 % of its bandwidth.
    fn stall(&mut self) {
        self.throttle(self.slow_node(), 0);
        self.run(5);
        self.throttle(self.slow_node(), 250);
    }

    fn slow_node(&self) -> usize {
        self.cluster.len() - 1
    }

    fn lag(&self) -> usize {
        self.writes - self.cluster.engine(self.slow_node()).unwrap().doc().len()
    }

    fn duplicates(&self, node: usize) -> usize {
        self.cluster.engine(node).unwrap().status().counters.duplicates as usize
    }
}

/// Returns a network whose streams buffer about as much as QUIC on a slow link.
fn config(nodes: usize) -> SimConfig {
    let mut config = SimConfig::quic(nodes);
    config.names = true;
    config.latency = (SECOND / 200, SECOND / 50);
    config.window = 16 << 10;
    config.frame_budget = 4 << 10;
    config
}

/// Runs a scenario with each seed, and names those that fail.
fn each_seed(seeds: u64, scenario: fn(u64)) {
    let failed: Vec<u64> = (1..=seeds).filter(|seed| catch_unwind(|| scenario(*seed)).is_err()).collect();
    assert!(failed.is_empty(), "seeds {failed:?}");
}

#[test]
fn a_slow_member_of_a_mesh_catches_up_and_gets_each_update_about_once() {
    // One forwarder can get ahead of a single writer, whose queued updates then arrive as duplicates.
    for (writers, value_bytes, percent) in [(15, 900, 20), (15, 50, 20), (1, 900, 50)] {
        let (mut duplicates, mut writes) = (0, 0);
        for seed in 1..=SEEDS {
            let case = format!("seed {seed}, {writers} writers, {value_bytes} bytes");
            let mut load = Load::new(config(16), writers, value_bytes, seed);
            load.stall();
            load.run(8);
            assert!(load.lag() <= RATE / 2, "{case}: {} behind", load.lag());
            let of_seed = load.duplicates(load.slow_node());
            assert!(of_seed < load.writes, "{case}: {of_seed} duplicates of {}", load.writes);
            duplicates += of_seed;
            writes += load.writes;
        }
        // The race between the sources is random, so this limit is for the mean of the seeds.
        let case = format!("{writers} writers, {value_bytes} bytes");
        assert!(100 * duplicates <= percent * writes, "{case}: {duplicates} duplicates of {writes}");
    }
}

#[test]
fn the_duplicates_end_in_a_small_mesh_and_with_few_links() {
    each_seed(SEEDS, |seed| {
        let mut few = config(16);
        few.links = Links::Members { seeds: 1 };
        few.engine.few_links = true;
        for config in [config(5), few] {
            let nodes = config.nodes;
            let mut load = Load::new(config, nodes - 1, 900, seed);
            load.stall();
            load.run(25);
            assert!(load.lag() <= RATE, "{nodes} nodes: {} behind", load.lag());
        }
    });
}

#[test]
fn a_slow_member_catches_up_after_it_has_lost_its_links() {
    each_seed(size(3, SEEDS), |seed| {
        let mut load = Load::new(config(16), 15, 900, seed);
        load.cluster.partition(&[&[load.slow_node()]]);
        load.run(10);
        load.throttle(load.slow_node(), 250);
        load.cluster.heal();
        load.run(25);
        assert!(load.lag() <= RATE, "{} behind", load.lag());
    });
}

#[test]
fn an_overload_of_all_nodes_causes_few_duplicates() {
    each_seed(size(3, SEEDS), |seed| {
        let nodes = size(12, 40);
        let mut load = Load::new(config(nodes), nodes, 50, seed);
        (0..nodes).for_each(|node| load.throttle(node, 70));
        load.run(25);
        (0..nodes).for_each(|node| load.throttle(node, 1_000));
        load.cluster.converge(10 * SECOND).unwrap();
        let duplicates: usize = (0..nodes).map(|node| load.duplicates(node)).sum();
        assert!(5 * duplicates <= load.writes * (nodes - 1), "{duplicates} duplicates");
    });
}

#[test]
fn the_last_writes_of_a_crashed_writer_spread_in_about_a_second_after_an_overload() {
    each_seed(size(3, SEEDS), |seed| {
        for nodes in [4, 10] {
            // The peers wait for two rounds of acks, and then for the ack of their first copy.
            let limit = Duration::from_millis(985) + 3 * config(nodes).engine.ack_delay;
            let mut load = Load::new(config(nodes), nodes - 1, 900, seed);
            load.stall();
            load.run(8);
            load.cluster.run_for(SECOND);
            load.cluster.cut(0, load.slow_node());
            for key in load.writes..load.writes + 3 {
                load.cluster.write(0, |map| map.insert(key, String::new())).unwrap();
            }
            load.writes += 3;
            load.cluster.run_for(SECOND / 50);
            load.cluster.crash(0);
            assert_eq!(load.lag(), 3);
            load.cluster.run_for(limit - SECOND / 50);
            assert_eq!(load.lag(), 0, "{nodes} nodes");
        }
    });
}

#[test]
fn an_overload_of_a_large_mesh_adds_few_frames() {
    let (nodes, limit) = size((30, 3.0), (60, 4.0));
    let mut load = Load::new(config(nodes), nodes, 50, 1);
    (0..nodes).for_each(|node| load.throttle(node, 90));
    let (frames, writes) = (load.cluster.traffic().frames, load.writes);
    load.run(20);
    let recovery = load.cluster.converge(120 * SECOND).unwrap();
    assert!(recovery > SECOND, "the nodes were overloaded");
    let per_delivery =
        (load.cluster.traffic().frames - frames) as f64 / ((load.writes - writes) * (nodes - 1)) as f64;
    println!("{nodes} nodes: {per_delivery:.2} frames for each write and receiver");
    assert!(per_delivery <= limit);
}

/// Writes to this many keys in turn, at 2.5 times the bandwidth of the last node. Returns its number of state transfers, and the
/// most seconds by which it was stale.
fn overload(nodes: usize, keys: usize, other_bytes: usize) -> (u64, usize) {
    let mut load = Load::new(config(nodes), nodes - 1, 0, 1);
    load.cluster.write(0, |map| map.insert(usize::MAX, "x".repeat(other_bytes))).unwrap();
    load.cluster.converge(10 * SECOND).unwrap();
    load.value_bytes = 5_000;
    load.throttle(load.slow_node(), 40);
    let mut stale = 0;
    for count in 0..40 * RATE {
        let value = format!("{count:05}{}", "x".repeat(load.value_bytes));
        load.cluster.write(0, |map| map.insert(count % keys, value)).unwrap();
        load.cluster.run_for(SECOND / RATE as u32);
        let shown = load.cluster.engine(load.slow_node()).unwrap().doc().iter();
        let newest = shown.filter_map(|(_, value)| value.get(..5)?.parse::<usize>().ok()).max();
        stale = stale.max((count - newest.unwrap_or(0)) / RATE);
    }
    (load.cluster.engine(load.slow_node()).unwrap().status().counters.walks_in, stale)
}

/// A member that gets the state stays seconds behind.
#[test]
fn a_lagging_member_gets_the_state_only_if_that_is_much_smaller_than_its_backlog() {
    for nodes in [2, 3, 7] {
        let (transfers, stale) = overload(nodes, 2, 0);
        assert!(transfers > 0 && stale <= 10, "{nodes} nodes: {transfers} transfers, {stale} s stale");
    }
    assert_eq!(overload(3, usize::MAX, 0).0, 0, "no write is overwritten");
    assert_eq!(overload(3, 2, 900_000).0, 0, "the receiver would store a large state again");
}

#[test]
fn a_lagging_member_that_is_frozen_still_gets_its_backlog() {
    let mut load = Load::new(config(2), 1, 5_000, 1);
    load.throttle(1, 100);
    load.cluster.freeze(1);
    for _ in 0..15 * RATE {
        load.cluster.write(0, |map| (0..2 * RATE).for_each(|key| map.insert(key, "x".repeat(150)))).unwrap();
    }
    load.cluster.run_for(30 * SECOND);
    assert_eq!(load.cluster.engine(1).unwrap().held().len() as usize, 17 * RATE);
}
