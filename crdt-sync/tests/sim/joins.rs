//! Random joins over slow links. Each node becomes ready, and one that has contacted its cluster does so only with the
//! cluster's data.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use crdt_core::LwwMap;
use crdt_sync::proto::GoneForGood;
use crdt_sync::sim::rand::{RngExt, SeedableRng};
use crdt_sync::sim::{Cluster, SimConfig, SimRng};

use crate::size;

const SECOND: Duration = Duration::from_secs(1);
const KEYS: usize = 100;

fn value(key: usize) -> String {
    format!("{key:>10}").repeat(100)
}

struct History {
    cluster: Cluster<LwwMap<usize, String>>,
    rng: SimRng,
    has_stores: bool,
    donors: Range<usize>,
    joiners: Range<usize>,
    /// The joiners that know that the data exists. The others may assume that the cluster is new.
    informed: BTreeSet<usize>,
}

impl History {
    /// Returns a cluster whose joiners have just begun to receive the data, which takes ten seconds.
    fn new(seed: u64) -> Self {
        let mut rng = SimRng::seed_from_u64(seed);
        let donors = 0..rng.random_range(1..=3);
        let joiners = donors.end..donors.end + rng.random_range(1..=2);
        let has_stores = rng.random_bool(0.7);
        let mut config = SimConfig::quic(joiners.end);
        config.names = true;
        config.joins = true;
        config.disk = has_stores.then_some((SECOND / 1000, SECOND / 20));
        config.bits_per_second = Some(80_000);
        config.frame_budget = 2048;
        config.window = 4096;
        let mut cluster = Cluster::<LwwMap<usize, String>>::new(config, seed).unwrap();
        joiners.clone().for_each(|node| cluster.crash(node));
        for key in 0..KEYS {
            cluster.write(0, |map| map.insert(key, value(key))).unwrap();
        }
        cluster.run_for(40 * SECOND);
        assert!(cluster.is_converged());
        if has_stores && rng.random_bool(0.5) {
            donors.clone().for_each(|node| cluster.crash(node));
        }
        cluster.run_for(3 * SECOND);
        (0..joiners.end).for_each(|node| cluster.restart(node).unwrap());
        cluster.run_for(3 * SECOND);
        Self { cluster, rng, has_stores, donors, informed: joiners.clone().collect(), joiners }
    }

    fn run(&mut self) -> Result<(), String> {
        for step in 0..self.rng.random_range(0..6) {
            self.disturb(step);
            let probes = self.rng.random_range(1..30);
            self.watch(probes)?;
        }
        if self.rng.random_bool(0.4) {
            self.lose_donors()?;
        } else if self.has_stores {
            (0..self.joiners.end).for_each(|node| self.restart(node));
        }
        self.cluster.heal();
        self.watch(300)?;
        for node in 0..self.joiners.end {
            if self.cluster.engine(node).is_some() && !self.cluster.probe_readiness(node) {
                return Err(format!("node {node} is never ready"));
            }
        }
        self.restart_alone()
    }

    fn disturb(&mut self, step: usize) {
        let joiner = self.rng.random_range(self.joiners.clone());
        match self.rng.random_range(0..6) {
            0 | 1 => _ = self.cluster.write(joiner, |map| map.insert(KEYS + step, String::new())).unwrap(),
            2 | 3 => self.restart(joiner),
            4 => self.cluster.partition(&[&self.donors.clone().collect::<Vec<_>>()]),
            _ => self.cluster.heal(),
        }
    }

    fn restart(&mut self, node: usize) {
        if self.rng.random_bool(0.5) {
            self.cluster.stop(node)
        } else {
            self.cluster.crash(node)
        }
        self.cluster.restart(node).unwrap();
        if !self.has_stores {
            self.informed.remove(&node);
        }
    }

    /// Crashes all donors. The joiners must wait until an operator retires them.
    fn lose_donors(&mut self) -> Result<(), String> {
        self.donors.clone().for_each(|node| self.cluster.crash(node));
        self.watch(150)?;
        self.informed.clear();
        for joiner in self.joiners.clone() {
            for donor in self.donors.clone() {
                self.cluster.retire(joiner, donor, GoneForGood);
            }
        }
        Ok(())
    }

    /// A store with a finished join needs no peer.
    fn restart_alone(&mut self) -> Result<(), String> {
        let node = self.joiners.start;
        if !self.has_stores || !self.informed.contains(&node) {
            return Ok(());
        }
        self.cluster.partition(&[&[node]]);
        self.restart(node);
        if !self.cluster.probe_readiness(node) {
            return Err(format!("node {node} joins a second time"));
        }
        self.watch(1)
    }

    /// Probes the joiners five times a second.
    fn watch(&mut self, probes: usize) -> Result<(), String> {
        for _ in 0..probes {
            for node in self.informed.clone() {
                if !self.cluster.probe_readiness(node) {
                    continue;
                }
                let map = self.cluster.engine(node).unwrap().doc();
                let has = |key: &usize| map.get(key).is_some_and(|text| *text == value(*key));
                let found = (0..KEYS).filter(has).count();
                if found < KEYS {
                    return Err(format!(
                        "node {node} is ready with {found} keys at {:?}",
                        self.cluster.now()
                    ));
                }
            }
            self.cluster.run_for(SECOND / 5);
        }
        Ok(())
    }
}

/// The node is ready only with the data of a complete member, a response from all listed peers, or the retirement of
/// its donor.
#[test]
fn a_joining_node_is_ready_only_with_the_data_of_its_cluster_and_becomes_ready() {
    let run = |seed| History::new(seed).run().err().map(|error| format!("seed {seed}: {error}"));
    let failures: Vec<String> = (0..size(30, 500)).filter_map(run).collect();
    assert!(failures.is_empty(), "{} histories fail:\n{}", failures.len(), failures.join("\n"));
}
