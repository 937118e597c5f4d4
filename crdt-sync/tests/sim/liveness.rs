//! Liveness: one bad member, which also writes, does not slow the others, and converges soon after its fault.
//!
//! The oracle reads only values. Each node overwrites its own key with the numbers of writes that it has seen of all nodes.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::time::Duration;

use crdt_core::LwwMap;
use crdt_sync::proto::Event;
use crdt_sync::sim::rand::{RngExt, SeedableRng};
use crdt_sync::sim::{Cluster, Links, SimConfig, SimRng};

use crate::size;

const SECOND: Duration = Duration::from_secs(1);
/// In each tick, the bad member and one other node write.
const TICK: Duration = Duration::from_millis(50);
const FAULT_TICKS: usize = 200;
/// The limit for the 99th percentile of the latency between healthy nodes.
const MAX_LATENCY: Duration = Duration::from_millis(250);
/// The limit for the time from the end of the fault until each node shows all writes.
const MAX_RECOVERY: Duration = Duration::from_secs(6);
/// The bad member. The others stay connected without it.
const BAD: usize = 0;

#[derive(Clone, Copy, Debug)]
enum Topology {
    SmallMesh,
    LargeMesh,
    Chain,
    Star,
    FewLinks,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// One of its links has less bandwidth than its writes need.
    SlowLink,
    /// All its outgoing links are too slow, each with a different bandwidth.
    SlowUplink,
    SlowDownlink,
    /// Its streams wait for retransmissions.
    Lossy,
    /// It defers all updates for seconds at a time.
    Frozen,
    /// Single links stay open, and deliver nothing for seconds.
    Silent,
    Flapping,
}

const FAULTS: [Fault; 7] = [
    Fault::SlowLink,
    Fault::SlowUplink,
    Fault::SlowDownlink,
    Fault::Lossy,
    Fault::Frozen,
    Fault::Silent,
    Fault::Flapping,
];

impl Topology {
    fn config(self, rng: &mut SimRng) -> SimConfig {
        let nodes = rng.random_range(match self {
            Self::SmallMesh => 3..6,
            Self::LargeMesh => 6..11,
            Self::Chain | Self::Star => 4..8,
            Self::FewLinks => 12..17,
        });
        let mut config = SimConfig::quic(nodes);
        config.names = true;
        config.latency = (SECOND / 1_000, SECOND / 100);
        config.window = 16 << 10;
        config.frame_budget = 4 << 10;
        config.engine.few_links = matches!(self, Self::FewLinks);
        config.links = match self {
            Self::SmallMesh | Self::LargeMesh => Links::All,
            Self::Chain => Links::Pairs((1..nodes).map(|node| (node - 1, node)).collect()),
            Self::Star => Links::Pairs((0..nodes).map(|node| (node, nodes - 1)).collect()),
            Self::FewLinks => Links::Rings(4),
        };
        config
    }
}

struct History {
    cluster: Cluster<LwwMap<usize, (Vec<usize>, String)>>,
    rng: SimRng,
    /// The times of the writes of each node.
    writes: Vec<Vec<Duration>>,
    /// How many writes of each node each node shows.
    shown: Vec<Vec<usize>>,
    /// The write latencies between healthy nodes.
    latencies: Vec<Duration>,
    is_frozen: bool,
}

impl History {
    /// Returns a cluster in which the route of each writer has settled.
    fn new(topology: Topology, seed: u64) -> Self {
        let mut rng = SimRng::seed_from_u64(seed);
        let cluster = Cluster::new(topology.config(&mut rng), seed).unwrap();
        let nodes = cluster.len();
        let writes = vec![Vec::new(); nodes];
        let shown = vec![vec![0; nodes]; nodes];
        let mut history = Self { cluster, rng, writes, shown, latencies: Vec::new(), is_frozen: false };
        history.run_for(5 * SECOND);
        for node in 0..nodes {
            history.write(node, 0);
            history.run_for(SECOND / 2);
        }
        history.latencies.clear();
        history
    }

    fn write(&mut self, node: usize, bytes: usize) {
        self.writes[node].push(self.cluster.now());
        self.shown[node][node] += 1;
        let value = (self.shown[node].clone(), "x".repeat(bytes));
        self.cluster.write(node, |map| map.insert(node, value)).unwrap();
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.cluster.now() + time;
        while let Some(step) = self.cluster.step(end) {
            for (node, event) in step.events {
                if matches!(event, Event::Applied { .. } | Event::WalkMerged { .. }) {
                    self.read(node);
                }
            }
        }
        assert_eq!(self.cluster.next_refusal(), None);
    }

    /// Records the latency of the new writes that a node shows, and checks their causal order.
    fn read(&mut self, node: usize) {
        let shown = &mut self.shown[node];
        let mut pasts = Vec::new();
        for (&writer, (past, _)) in self.cluster.engine(node).unwrap().doc().iter() {
            if past[writer] == shown[writer] {
                continue;
            }
            let times = &self.writes[writer][shown[writer]..past[writer]];
            if node != BAD && writer != BAD {
                self.latencies.extend(times.iter().map(|at| self.cluster.now() - *at));
            }
            shown[writer] = past[writer];
            pasts.push(past);
        }
        for past in pasts {
            assert!(past.iter().zip(&*shown).all(|(needed, has)| needed <= has), "{shown:?} lacks {past:?}");
        }
    }

    fn inject(&mut self, fault: Fault, neighbours: &[usize], tick: usize) {
        let Self { cluster, rng, .. } = self;
        let peer = neighbours[rng.random_range(0..neighbours.len())];
        match fault {
            Fault::SlowLink if tick == 0 => {
                assert!(cluster.throttle(BAD, peer, Some(rng.random_range(50_000..150_000))));
            }
            Fault::SlowUplink if tick == 0 => {
                for peer in neighbours {
                    assert!(cluster.throttle(BAD, *peer, Some(rng.random_range(50_000..150_000))));
                }
            }
            Fault::SlowDownlink if tick == 0 => {
                cluster.set_line(BAD, Some(rng.random_range(10_000..100_000)))
            }
            Fault::Lossy => {
                assert!(cluster.stall(BAD, peer, TICK * (1 << rng.random_range(0..5))));
                assert!(cluster.stall(peer, BAD, TICK * (1 << rng.random_range(0..5))));
            }
            Fault::Frozen if rng.random_ratio(1, 30) => {
                self.is_frozen = !self.is_frozen;
                if self.is_frozen { cluster.freeze(BAD) } else { cluster.thaw(BAD) }
            }
            Fault::Silent if rng.random_ratio(1, 20) => {
                assert!(cluster.stall(BAD, peer, 3 * SECOND) && cluster.stall(peer, BAD, 3 * SECOND));
            }
            Fault::Flapping if rng.random_ratio(1, 10) => cluster.cut(BAD, peer),
            _ => {}
        }
    }

    /// Returns the 99th percentile of the latency, and the time until each node shows all writes after the fault.
    fn run(mut self, fault: Fault) -> (Duration, Duration) {
        let nodes = self.cluster.len();
        let neighbours: Vec<usize> = (1..nodes).filter(|node| self.cluster.is_linked(BAD, *node)).collect();
        for tick in 0..FAULT_TICKS {
            self.inject(fault, &neighbours, tick);
            if !self.is_frozen {
                self.write(BAD, 1_000);
            }
            self.run_for(TICK / 2);
            let writer = self.rng.random_range(1..nodes);
            self.write(writer, 100);
            self.run_for(TICK / 2);
        }

        self.cluster.thaw(BAD);
        self.cluster.set_line(BAD, None);
        for peer in neighbours {
            self.cluster.throttle(BAD, peer, None);
        }
        let written: Vec<usize> = self.writes.iter().map(Vec::len).collect();
        let mut recovery = Duration::ZERO;
        while self.shown.iter().any(|shown| *shown != written) {
            assert!(recovery < 1_000 * SECOND, "{:?} in place of {written:?}", self.shown);
            self.run_for(TICK);
            recovery += TICK;
        }
        assert_eq!(self.latencies.len(), FAULT_TICKS * (nodes - 2));
        self.latencies.sort();
        (self.latencies[self.latencies.len() * 99 / 100], recovery)
    }
}

fn check(topology: Topology) {
    let mut failures = Vec::new();
    let mut worst = (Duration::ZERO, Duration::ZERO);
    for seed in 0..size(21, 350) {
        let fault = FAULTS[seed % FAULTS.len()];
        let (latency, recovery) = History::new(topology, seed as u64).run(fault);
        if latency > MAX_LATENCY || recovery > MAX_RECOVERY {
            failures.push(format!("seed {seed}, {fault:?}: latency {latency:.0?}, recovery {recovery:.1?}"));
        }
        worst = (worst.0.max(latency), worst.1.max(recovery));
    }
    println!("{topology:?}: worst latency {:.0?}, worst recovery {:.1?}", worst.0, worst.1);
    assert!(failures.is_empty(), "{topology:?}: {failures:#?}");
}

#[test]
fn a_bad_member_of_a_small_mesh_slows_nobody_else() {
    check(Topology::SmallMesh);
}

#[test]
fn a_bad_member_of_a_large_mesh_slows_nobody_else() {
    check(Topology::LargeMesh);
}

#[test]
fn a_bad_member_of_a_chain_slows_nobody_else() {
    check(Topology::Chain);
}

#[test]
fn a_bad_member_of_a_star_slows_nobody_else() {
    check(Topology::Star);
}

#[test]
fn a_bad_member_slows_nobody_else_with_few_links() {
    check(Topology::FewLinks);
}
