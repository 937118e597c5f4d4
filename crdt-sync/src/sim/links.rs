//! The topology of a simulated cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::seq::SliceRandom;

use super::rng::{RngStream, derive_rng};

/// The links of a simulated cluster.
///
/// ```
/// use crdt_core::OrSet;
/// use crdt_sync::sim::{Cluster, Links, SimConfig};
/// use std::time::Duration;
///
/// let mut config = SimConfig::quic(4);
/// config.links = Links::Pairs(vec![(0, 1), (1, 2), (2, 3)]);
/// let mut chain = Cluster::<OrSet<u8>>::new(config, 7)?;
/// chain.run_for(Duration::from_secs(2));
/// assert!(chain.is_linked(2, 1) && !chain.is_linked(0, 3));
///
/// chain.write(0, |set| set.insert(1))?;
/// chain.converge(Duration::from_secs(1))?;
/// assert!(chain.engine(3).expect("node 3 is up").doc().contains(&1));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias = "topology")]
pub enum Links {
    /// Links every node to every other node. This is the default.
    #[default]
    All,
    /// Links the nodes in this many rings. Each ring has a random order of its own, drawn from the seed.
    /// One ring gives each node 2 links, and four rings give it 8, or fewer if two rings share a link.
    Rings(usize),
    /// Links exactly these pairs of nodes. The order within a pair does not matter. Pairs with an unknown
    /// node are ignored, and so are nodes linked to themselves.
    Pairs(Vec<(usize, usize)>),
    /// Lets each node choose its links from its member list, as real nodes do. These are all members, or a few
    /// with [`Config::few_links`](crate::proto::Config::few_links). A node without links dials one of the nodes
    /// `0..seeds`. Nodes then have [names](super::SimConfig::names).
    ///
    /// A real node dials all its seeds, and a simulated one does not. So several seeds that start together
    /// can form separate clusters. With one seed, all nodes join the same cluster.
    Members {
        /// The number of nodes that all others know from the start.
        seeds: usize,
    },
}

/// The links of one cluster, as an edge list and as adjacency lists.
#[derive(Debug)]
pub(super) struct Graph {
    /// The static links as (lower, higher) node, sorted by the higher and then the lower node.
    pairs: Vec<(usize, usize)>,
    /// The neighbours of each node, in ascending order.
    neighbours: Vec<Vec<usize>>,
}

impl Links {
    /// Returns the links of a cluster with this many nodes.
    pub(super) fn graph(&self, nodes: usize, seed: u64) -> Graph {
        match self {
            Self::All => Graph::new(nodes, (0..nodes).flat_map(|b| (0..b).map(move |a| (a, b)))),
            Self::Rings(rings) => {
                let mut pairs = Vec::new();
                for ring in 0..*rings {
                    let mut order: Vec<usize> = (0..nodes).collect();
                    order.shuffle(&mut derive_rng(seed, RngStream::Ring, (ring, ring), Duration::ZERO));
                    let next = order.iter().cycle().skip(1);
                    pairs.extend(order.iter().copied().zip(next.copied()));
                }
                Graph::new(nodes, pairs.into_iter())
            }
            Self::Pairs(pairs) => Graph::new(nodes, pairs.iter().copied()),
            Self::Members { .. } => Graph::new(nodes, std::iter::empty()),
        }
    }
}

impl Graph {
    fn new(nodes: usize, pairs: impl Iterator<Item = (usize, usize)>) -> Self {
        let valid = pairs.filter(|(a, b)| a != b && *a < nodes && *b < nodes);
        let sorted: BTreeSet<(usize, usize)> = valid.map(|(a, b)| (a.max(b), a.min(b))).collect();
        let mut neighbours = vec![Vec::new(); nodes];
        // All lower neighbours of a node come before its higher ones.
        for (higher, lower) in &sorted {
            neighbours[*higher].push(*lower);
        }
        for (higher, lower) in &sorted {
            neighbours[*lower].push(*higher);
        }
        Self { pairs: sorted.into_iter().map(|(higher, lower)| (lower, higher)).collect(), neighbours }
    }

    /// Adds a link that a node has chosen.
    pub(super) fn link(&mut self, (a, b): (usize, usize)) {
        for (here, there) in [(a, b), (b, a)] {
            let neighbours = &mut self.neighbours[here];
            if let Err(index) = neighbours.binary_search(&there) {
                neighbours.insert(index, there);
            }
        }
    }

    /// Removes a link that a node has chosen.
    pub(super) fn unlink(&mut self, (a, b): (usize, usize)) {
        for (here, there) in [(a, b), (b, a)] {
            self.neighbours[here].retain(|neighbour| *neighbour != there);
        }
    }

    pub(super) fn pairs(&self) -> &[(usize, usize)] {
        &self.pairs
    }

    pub(super) fn neighbours(&self, node: usize) -> &[usize] {
        self.neighbours.get(node).map_or(&[], Vec::as_slice)
    }
}
