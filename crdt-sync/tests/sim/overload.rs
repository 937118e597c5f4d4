//! Members whose line is too slow for a while. Their peers must not prolong that with copies.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::time::Duration;

use crdt_core::LwwMap;
use crdt_sync::sim::{Cluster, Links, SimConfig};

use crate::size;

const SECOND: Duration = Duration::from_secs(1);
/// The writes of all nodes in a second.
const RATE: usize = 15;

/// Nodes that write new keys in turn. The last node has the slow line.
struct Load {
    cluster: Cluster<LwwMap<usize, String>>,
    writers: usize,
    value_bytes: usize,
    writes: usize,
}

impl Load {
    fn new(config: SimConfig, writers: usize, value_bytes: usize) -> Self {
        let mut cluster = Cluster::new(config, 1).unwrap();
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

    /// Gives a node a line with about this share of the rate that the writes need.
    fn set_line(&mut self, node: usize, percent: usize) {
        let bytes = (self.value_bytes + 250) * RATE * percent / 100;
        self.cluster.set_line(node, Some(8 * bytes as u64));
    }

    /// Stops the line of the last node for five seconds. Afterwards, the writes need 40 % of it.
    fn stall(&mut self) {
        self.set_line(self.slow(), 0);
        self.run(5);
        self.set_line(self.slow(), 250);
    }

    fn slow(&self) -> usize {
        self.cluster.len() - 1
    }

    fn lag(&self) -> usize {
        self.writes - self.cluster.engine(self.slow()).unwrap().doc().len()
    }

    fn duplicates(&self, node: usize) -> usize {
        self.cluster.engine(node).unwrap().status().counters.duplicates as usize
    }
}

/// Returns a network whose streams hold about as much as QUIC on a slow line.
fn config(nodes: usize) -> SimConfig {
    let mut config = SimConfig::quic(nodes);
    config.names = true;
    config.latency = (SECOND / 200, SECOND / 50);
    config.window = 16 << 10;
    config.frame_budget = 4 << 10;
    config
}

#[test]
fn a_slow_member_of_a_mesh_catches_up_and_gets_each_update_about_once() {
    // One forwarder can get ahead of a single writer, whose queued updates then arrive as duplicates.
    for (writers, value_bytes, percent) in [(15, 900, 20), (15, 50, 20), (1, 900, 50)] {
        let mut load = Load::new(config(16), writers, value_bytes);
        load.stall();
        load.run(8);
        let (lag, duplicates) = (load.lag(), load.duplicates(load.slow()));
        assert!(lag <= RATE / 2, "{writers} writers, {value_bytes} bytes: {lag} behind");
        assert!(
            100 * duplicates <= percent * load.writes,
            "{writers} writers, {value_bytes} bytes: {duplicates} duplicates"
        );
    }
}

#[test]
fn the_duplicates_end_in_a_small_mesh_and_with_few_links() {
    let mut few = config(16);
    few.links = Links::Members { seeds: 1 };
    few.engine.few_links = true;
    for config in [config(5), few] {
        let nodes = config.nodes;
        let mut load = Load::new(config, nodes - 1, 900);
        load.stall();
        load.run(25);
        assert!(load.lag() <= RATE, "{nodes} nodes: {} behind", load.lag());
    }
}

#[test]
fn a_slow_member_catches_up_after_it_has_lost_its_links() {
    let mut load = Load::new(config(16), 15, 900);
    load.cluster.partition(&[&[load.slow()]]);
    load.run(10);
    load.set_line(load.slow(), 250);
    load.cluster.heal();
    load.run(25);
    assert!(load.lag() <= RATE, "{} behind", load.lag());
}

#[test]
fn an_overload_of_all_nodes_causes_few_duplicates() {
    let nodes = size(12, 40);
    let mut load = Load::new(config(nodes), nodes, 50);
    (0..nodes).for_each(|node| load.set_line(node, 70));
    load.run(25);
    (0..nodes).for_each(|node| load.set_line(node, 1_000));
    load.cluster.converge(10 * SECOND).unwrap();
    let duplicates: usize = (0..nodes).map(|node| load.duplicates(node)).sum();
    assert!(5 * duplicates <= load.writes * (nodes - 1), "{duplicates} duplicates");
}

#[test]
fn the_last_writes_of_a_crashed_writer_spread_within_a_second_after_an_overload() {
    for nodes in [4, 10] {
        let mut load = Load::new(config(nodes), nodes - 1, 900);
        load.stall();
        load.run(8);
        load.cluster.run_for(SECOND);
        load.cluster.cut(0, load.slow());
        for key in load.writes..load.writes + 3 {
            load.cluster.write(0, |map| map.insert(key, String::new())).unwrap();
        }
        load.writes += 3;
        load.cluster.run_for(SECOND / 50);
        load.cluster.crash(0);
        assert_eq!(load.lag(), 3);
        load.cluster.run_for(SECOND - SECOND / 50);
        assert_eq!(load.lag(), 0, "{nodes} nodes");
    }
}
