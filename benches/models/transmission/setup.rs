//! The topologies and workloads of the paper, and its results.
//!
//! There are 15 nodes, in a tree with 14 connections or a mesh with 30. Each node makes 100 updates, one per second.
//! Message latency is 2 ms, without loss. Each result is the mean of three runs with different timing offsets and keys.
//!
//! - `GSet`: An update adds a new element.
//! - `GCounter`: An update adds one.
//! - `GMap K%`: An update writes about K % of the node's own keys. The map has 1,000 keys, and our type is `LwwMap`.

pub(crate) const NODES: usize = 15;
/// The number of updates of each node.
pub(crate) const UPDATES: u8 = 100;
/// Times are in microseconds. A node makes one update and one synchronisation in each second.
pub(crate) const SECOND: u64 = 1_000_000;
/// The one-way latency of a link.
pub(crate) const LATENCY: u64 = 2_000;
/// A run fails if the nodes differ at this time.
pub(crate) const DEADLINE: u64 = 200 * SECOND;

const MAP_KEYS: usize = 1_000;
const KEYS_PER_NODE: usize = MAP_KEYS / NODES + 1;

#[derive(Clone, Copy)]
pub(crate) enum Topology {
    Tree,
    Mesh,
}

impl Topology {
    pub(crate) fn neighbours(self, node: usize) -> Vec<usize> {
        /// The parent of each node from 1 on.
        const PARENTS: [usize; NODES - 1] = [0, 5, 10, 5, 6, 1, 13, 0, 8, 6, 13, 10, 0, 8];
        let is_child = |one: usize, other| one > 0 && PARENTS[one - 1] == other;
        match self {
            Self::Tree => {
                (0..NODES).filter(|other| is_child(node, *other) || is_child(*other, node)).collect()
            }
            Self::Mesh => [1, 4, NODES - 4, NODES - 1].map(|step| (node + step) % NODES).to_vec(),
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Workload {
    /// Each update adds a new element.
    Set,
    /// Each update is an increment.
    Counter,
    /// Each update writes this percentage of the node's own keys.
    Map(usize),
}

/// One row of the table.
pub(crate) struct Row {
    pub(crate) workload: Workload,
    pub(crate) topology: Topology,
    /// The published entries of BP+RR.
    base: u32,
    /// The published entries of each baseline, divided by `base`.
    ratios: [f64; 6],
}

impl Row {
    const fn new(workload: Workload, topology: Topology, base: u32, ratios: [f64; 6]) -> Self {
        Self { workload, topology, base, ratios }
    }

    pub(crate) fn name(&self) -> String {
        let topology = match self.topology {
            Topology::Tree => "tree",
            Topology::Mesh => "mesh",
        };
        match self.workload {
            Workload::Set => format!("GSet, {topology}"),
            Workload::Counter => format!("GCounter, {topology}"),
            Workload::Map(percent) => format!("GMap {percent}%, {topology}"),
        }
    }

    /// Returns the published entries, in the order of [`BASELINES`](crate::baselines::BASELINES).
    pub(crate) fn published(&self) -> [f64; 6] {
        self.ratios.map(|ratio| ratio * f64::from(self.base))
    }
}

/// The figures are recomputed from the raw data of Enes, Almeida, Baquero and Leitão (github.com/vitorenesduarte/exp).
pub(crate) const ROWS: [Row; 12] = {
    use Topology::{Mesh, Tree};
    use Workload::{Counter, Map, Set};
    [
        Row::new(Set, Tree, 26_686, [82.0, 80.8, 1.00, 1.79, 1.0, 27.2]),
        Row::new(Set, Mesh, 81_035, [58.4, 56.9, 56.7, 1.26, 1.0, 18.7]),
        Row::new(Counter, Tree, 26_694, [1.60, 1.80, 1.00, 1.79, 1.0, 26.6]),
        Row::new(Counter, Mesh, 80_769, [1.12, 1.27, 1.27, 1.26, 1.0, 18.8]),
        Row::new(Map(10), Tree, 152_668, [17.4, 16.9, 1.00, 1.96, 1.0, 5.57]),
        Row::new(Map(10), Mesh, 494_572, [11.1, 11.2, 11.2, 1.30, 1.0, 3.62]),
        Row::new(Map(30), Tree, 446_580, [6.23, 6.19, 1.00, 1.99, 1.0, 2.56]),
        Row::new(Map(30), Mesh, 1_459_633, [4.03, 4.06, 4.07, 1.30, 1.0, 1.67]),
        Row::new(Map(60), Tree, 866_291, [3.26, 3.25, 1.00, 1.99, 1.0, 1.79]),
        Row::new(Map(60), Mesh, 2_836_147, [2.11, 2.11, 2.12, 1.30, 1.0, 1.17]),
        Row::new(Map(100), Tree, 1_401_307, [2.03, 2.01, 1.00, 1.99, 1.0, 1.49]),
        Row::new(Map(100), Mesh, 4_605_493, [1.33, 1.32, 1.31, 1.30, 1.0, 0.97]),
    ]
};

/// One update. It raises each of its keys to `version`. A key is an element, a node of a counter, or a key of a map.
pub(crate) struct Update {
    pub(crate) at: u64,
    pub(crate) node: usize,
    /// The number of this update on its node, from 1.
    pub(crate) version: u8,
    pub(crate) keys: Vec<u16>,
}

/// The inputs of one run. The baselines and the engines get the same ones.
pub(crate) struct Run {
    pub(crate) topology: Topology,
    pub(crate) updates: Vec<Update>,
    /// The time of the first synchronisation of each node.
    pub(crate) phases: [u64; NODES],
    /// The last version of each key, or 0.
    pub(crate) result: Vec<u8>,
}

impl Run {
    pub(crate) fn new(row: &Row, seed: u64) -> Self {
        let mut random = Random(seed);
        let phases = [(); NODES].map(|()| random.below(SECOND));
        let starts = [(); NODES].map(|()| random.below(SECOND));
        let mut updates = Vec::new();
        let mut result = Vec::new();
        for (node, start) in starts.into_iter().enumerate() {
            for version in 1..=UPDATES {
                let keys = keys(row.workload, node, version, &mut random);
                for key in keys.iter().map(|key| usize::from(*key)) {
                    result.resize(result.len().max(key + 1), 0);
                    result[key] = version;
                }
                updates.push(Update { at: start + u64::from(version - 1) * SECOND, node, version, keys });
            }
        }
        Self { topology: row.topology, updates, phases, result }
    }
}

fn keys(workload: Workload, node: usize, version: u8, random: &mut Random) -> Vec<u16> {
    let keys = match workload {
        Workload::Set => vec![node * usize::from(UPDATES) + usize::from(version - 1)],
        Workload::Counter => vec![node],
        Workload::Map(percent) => {
            let mut node_keys: Vec<usize> =
                (node * KEYS_PER_NODE..MAP_KEYS.min((node + 1) * KEYS_PER_NODE)).collect();
            for last in 1..node_keys.len() {
                node_keys.swap(last, random.below(last as u64 + 1) as usize);
            }
            node_keys.truncate(percent * KEYS_PER_NODE / 100 + 1);
            node_keys
        }
    };
    keys.into_iter().map(|key| key as u16).collect()
}

/// A linear congruential generator, so that the results do not depend on the version of a crate.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 >> 32) * end) >> 32
    }
}
