//! The registry on the engines of the simulator, in virtual time.

use std::time::Duration;

use anyhow::{Result, ensure};
use crdt_core::LwwMap;
use crdt_sync::sim::{Cluster, Links, SimConfig};

use crate::figures::{Figures, Reading, costs};
use crate::options::Options;
use crate::registry::{AFTERMATH, Entries, PATIENCE, WRITE_PAUSE, key, value};

/// Only this many nodes have an entry, because one thread applies each write on all nodes.
const WRITERS: usize = 100;

pub(crate) fn measure(nodes: usize, options: &Options) -> Result<Figures> {
    let mut config = SimConfig::quic(nodes);
    config.links = Links::Members { seeds: 1 };
    // A full mesh ends at `max_peers`.
    config.engine.few_links = true;
    let mut fleet = Fleet {
        cluster: Cluster::new(config, 1)?,
        oracle: Entries::new(),
        awaited: vec![Vec::new(); nodes],
        version: 0,
        delays: Vec::new(),
    };
    fleet.run_until("all nodes list all others", |fleet| {
        fleet.cluster.engines().all(|(_, engine)| engine.members().len() == nodes - 1)
    })?;
    fleet.write(nodes.min(WRITERS))?;
    fleet.run_for(options.idle);
    let before = fleet.reading();
    fleet.run_for(options.idle);
    let between = fleet.reading();
    let delays = fleet.write(options.writes)?;
    fleet.run_for(AFTERMATH);
    for (node, engine) in fleet.cluster.engines() {
        let shown: Entries = engine.doc().iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        ensure!(shown == fleet.oracle, "node {node} shows other entries than the oracle");
    }
    Ok(costs(nodes, [before, between], [between, fleet.reading()], delays))
}

struct Fleet {
    cluster: Cluster<LwwMap<String, String>>,
    oracle: Entries,
    /// The key, value and time of the writes that each node lacks.
    awaited: Vec<Vec<(String, String, Duration)>>,
    version: usize,
    delays: Vec<Duration>,
}

impl Fleet {
    /// Lets the writers set their entries in turn. Returns the delay of each write at each other node.
    fn write(&mut self, writes: usize) -> Result<Vec<Duration>> {
        for write in 0..writes {
            self.version += 1;
            let writer = write % self.cluster.len().min(WRITERS);
            let key = key(writer, 0);
            let value = value(self.version);
            for receiver in (0..self.cluster.len()).filter(|node| *node != writer) {
                self.awaited[receiver].push((key.clone(), value.clone(), self.cluster.now()));
            }
            self.cluster.write(writer, |map| map.insert(key.clone(), value.clone()))?;
            self.oracle.insert(key, value);
            self.run_for(WRITE_PAUSE);
        }
        self.run_until("all writes have arrived", |fleet| fleet.awaited.iter().all(Vec::is_empty))?;
        Ok(std::mem::take(&mut self.delays))
    }

    fn run_until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) -> Result<()> {
        let end = self.cluster.now() + PATIENCE;
        while !holds(self) {
            ensure!(self.cluster.now() < end, "timed out waiting until {what}");
            self.run_for(WRITE_PAUSE);
        }
        Ok(())
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.cluster.now() + time;
        while let Some(step) = self.cluster.step(end) {
            for (node, _) in step.events {
                let map = self.cluster.engine(node).expect("no node stops").doc();
                let arrived =
                    self.awaited[node].extract_if(.., |(key, value, _)| map.get(key) >= Some(value));
                self.delays.extend(arrived.map(|(_, _, written)| step.at - written));
            }
        }
    }

    fn reading(&self) -> Reading {
        Reading::new(self.cluster.now(), self.cluster.traffic().frame_bytes)
    }
}
