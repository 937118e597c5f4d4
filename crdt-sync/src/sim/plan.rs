//! The steps of a simulated run: writes, faults and repairs.

use core::fmt;
use std::time::Duration;

use rand::RngExt;
use rand::seq::SliceRandom;

use super::SimRng;
use super::network::random_duration;
use crate::store::DiskFault;

/// The number of writes and faults in one run. Their times are drawn from the seed.
///
/// ```
/// use crdt_sync::sim::{Act, Plan, SimRng};
/// use crdt_sync::sim::rand::SeedableRng;
///
/// let plan = Plan { writes: 5, ..Plan::default() };
/// let acts = plan.draw(3, &mut SimRng::seed_from_u64(1));
/// let writes = acts.iter().filter(|(_, act)| matches!(act, Act::Write { .. }));
/// assert_eq!(writes.count(), 5);
/// assert!(acts.is_sorted_by_key(|(at, _)| *at));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The duration of writes and faults. Then all faults are repaired.
    pub duration: Duration,
    /// The number of writes, each at a random node.
    pub writes: usize,
    /// The number of partitions into two groups. Each ends after up to a third of the duration.
    pub partitions: usize,
    /// The number of times that a single connection is dropped.
    pub cuts: usize,
    /// The number of crashes with loss of memory. Each node restarts within a third of the duration.
    pub crashes: usize,
    /// The number of crashes after which the node starts from an older copy of its disk, if nodes have disks.
    pub restores: usize,
    /// The number of disk failures, if nodes have disks. Each has a random kind and lasts for up to a third
    /// of the duration.
    pub disk_faults: usize,
    /// The number of wall clock jumps, forwards or backwards. After a jump, a clock is up to two minutes
    /// ahead of the slowest possible clock.
    pub clock_jumps: usize,
    /// The number of times that a node is frozen, for up to a third of the duration or until it crashes.
    pub freezes: usize,
}

impl Default for Plan {
    /// Returns a plan with 30 writes in 20 seconds, and two faults of each kind. Disks do not fail, and no
    /// node is frozen or restored from a backup.
    fn default() -> Self {
        Self {
            duration: Duration::from_secs(20),
            writes: 30,
            partitions: 2,
            cuts: 2,
            crashes: 2,
            restores: 0,
            disk_faults: 0,
            clock_jumps: 2,
            freezes: 0,
        }
    }
}

/// A step of a run, with its time.
pub(super) type TimedAct = (Duration, Act);

/// One step of a simulated run. The `Display` output is a line of a trace. It calls node 0 `a`, node 1 `b`,
/// and so on.
///
/// ```
/// use crdt_sync::sim::Act;
///
/// let act = Act::Partition { group: vec![0, 2] };
/// assert_eq!(act.to_string(), "a, c are cut off from the others");
/// ```
#[doc(alias = "step")]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Act {
    /// A node writes, if it is running.
    Write {
        /// The writing node.
        node: usize,
        /// The seed of the random values for the write. They depend on nothing else, so the write stays the
        /// same if other steps are omitted.
        seed: u64,
    },
    /// A group of nodes is partitioned from all others.
    Partition {
        /// One of the two groups.
        group: Vec<usize>,
    },
    /// All partitions end.
    Heal,
    /// The connection between two nodes is dropped.
    Cut {
        /// One of the two nodes.
        a: usize,
        /// The other node.
        b: usize,
    },
    /// A node crashes.
    Crash {
        /// The number of the node.
        node: usize,
    },
    /// The disk of a node that is down returns to an earlier state.
    Restore {
        /// The number of the node.
        node: usize,
        /// The number of disk writes to undo.
        commits: usize,
    },
    /// A disk starts to fail, or works again.
    Disk {
        /// The node with this disk.
        node: usize,
        /// The kind of failure, or `None` if the disk works again.
        fault: Option<DiskFault>,
    },
    /// A crashed node starts again.
    Restart {
        /// The number of the node.
        node: usize,
    },
    /// The wall clock of a node jumps.
    Clock {
        /// The node with this clock.
        node: usize,
        /// How far the clock is now ahead of the slowest possible clock.
        ahead: Duration,
    },
    /// A node is frozen. It defers the updates of other nodes and rejects writes.
    Freeze {
        /// The number of the node.
        node: usize,
    },
    /// A frozen node applies its deferred updates and accepts writes again.
    Thaw {
        /// The number of the node.
        node: usize,
    },
    /// A node crashes and never starts again.
    Gone {
        /// The number of the node.
        node: usize,
    },
    /// All partitions end, all disks work, and all frozen nodes thaw. All nodes that are down start again,
    /// except those with [`Act::Gone`].
    Repair,
}

impl Act {
    /// Returns this step for a cluster without the node `removed`, or `None` if the step no longer applies.
    pub(super) fn without(&self, removed: usize) -> Option<Self> {
        let applies = match self {
            Self::Partition { group } => {
                let group: Vec<usize> = group.iter().copied().filter(|node| *node != removed).collect();
                return (!group.is_empty()).then_some(Self::Partition { group });
            }
            Self::Heal | Self::Repair => true,
            Self::Cut { a, b } => *a != removed && *b != removed,
            Self::Write { node, .. }
            | Self::Crash { node }
            | Self::Restore { node, .. }
            | Self::Disk { node, .. }
            | Self::Restart { node }
            | Self::Clock { node, .. }
            | Self::Freeze { node }
            | Self::Thaw { node }
            | Self::Gone { node } => *node != removed,
        };
        applies.then(|| self.clone())
    }
}

/// Returns the name of a node in traces.
pub(super) fn node_name(node: usize) -> String {
    let letter = u8::try_from(node).ok().and_then(|node| (b'a'..=b'z').nth(node.into()));
    letter.map_or_else(|| format!("node {node}"), |letter| char::from(letter).to_string())
}

impl fmt::Display for Act {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Write { node, .. } => write!(f, "{} writes", node_name(*node)),
            Self::Partition { group } => {
                let group: Vec<String> = group.iter().map(|node| node_name(*node)).collect();
                let verb = if group.len() == 1 { "is" } else { "are" };
                write!(f, "{} {verb} cut off from the others", group.join(", "))
            }
            Self::Heal => f.write_str("all partitions end"),
            Self::Cut { a, b } => {
                write!(f, "the connection of {} and {} is cut", node_name(*a), node_name(*b))
            }
            Self::Crash { node } => write!(f, "{} crashes", node_name(*node)),
            Self::Restore { node, commits } => {
                write!(f, "{} gets its disk back as it was {commits} writes ago", node_name(*node))
            }
            Self::Disk { node, fault: Some(fault) } => {
                write!(f, "the disk of {} fails: {fault:?}", node_name(*node))
            }
            Self::Disk { node, fault: None } => write!(f, "the disk of {} works again", node_name(*node)),
            Self::Restart { node } => write!(f, "{} starts again", node_name(*node)),
            Self::Clock { node, ahead } => {
                write!(f, "the clock of {} jumps to {:.3} s ahead", node_name(*node), ahead.as_secs_f64())
            }
            Self::Freeze { node } => write!(f, "{} is frozen", node_name(*node)),
            Self::Thaw { node } => write!(f, "{} thaws", node_name(*node)),
            Self::Gone { node } => write!(f, "{} is gone for good", node_name(*node)),
            Self::Repair => f.write_str("everything is repaired"),
        }
    }
}

/// The largest clock skew after a jump. It exceeds the default of `max_drift`, so that runs cover both sides
/// of that limit.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(120);

const FAULTS: [DiskFault; 4] =
    [DiskFault::Full, DiskFault::ReadOnly, DiskFault::FsyncAfterWrite, DiskFault::FsyncBeforeWrite];

impl Plan {
    /// Returns the random steps of one run for this many nodes, sorted by time. The last step is
    /// [`Act::Repair`].
    #[must_use]
    pub fn draw(&self, nodes: usize, rng: &mut SimRng) -> Vec<(Duration, Act)> {
        let mut acts = Vec::new();
        let any_node = |rng: &mut SimRng| rng.random_range(0..nodes.max(1) as u64) as usize;
        for _ in 0..self.writes {
            acts.push((self.random_time(rng), Act::Write { node: any_node(rng), seed: rng.random() }));
        }
        for _ in 0..self.cuts {
            acts.push((self.random_time(rng), Act::Cut { a: any_node(rng), b: any_node(rng) }));
        }
        for _ in 0..self.partitions {
            let mut group: Vec<usize> = (0..nodes).collect();
            group.shuffle(rng);
            group.truncate(nodes.div_ceil(2));
            let begin = self.random_time(rng);
            acts.push((begin, Act::Partition { group }));
            acts.push((self.random_end(begin, rng), Act::Heal));
        }
        for _ in 0..self.crashes {
            let begin = self.random_time(rng);
            let node = any_node(rng);
            acts.push((begin, Act::Crash { node }));
            acts.push((self.random_end(begin, rng), Act::Restart { node }));
        }
        for _ in 0..self.restores {
            let begin = self.random_time(rng);
            let node = any_node(rng);
            let commits = rng.random_range(1..8u64) as usize;
            acts.push((begin, Act::Crash { node }));
            acts.push((begin, Act::Restore { node, commits }));
            acts.push((self.random_end(begin, rng), Act::Restart { node }));
        }
        for _ in 0..self.disk_faults {
            let begin = self.random_time(rng);
            let node = any_node(rng);
            let fault = Some(FAULTS[rng.random_range(0..FAULTS.len() as u64) as usize]);
            acts.push((begin, Act::Disk { node, fault }));
            acts.push((self.random_end(begin, rng), Act::Disk { node, fault: None }));
        }
        for _ in 0..self.clock_jumps {
            let ahead = random_duration((Duration::ZERO, MAX_CLOCK_SKEW), rng);
            acts.push((self.random_time(rng), Act::Clock { node: any_node(rng), ahead }));
        }
        for _ in 0..self.freezes {
            let begin = self.random_time(rng);
            let node = any_node(rng);
            acts.push((begin, Act::Freeze { node }));
            acts.push((self.random_end(begin, rng), Act::Thaw { node }));
        }
        acts.sort_by_key(|(at, _)| *at);
        acts.push((self.duration, Act::Repair));
        acts
    }

    fn random_time(&self, rng: &mut SimRng) -> Duration {
        random_duration((Duration::ZERO, self.duration), rng)
    }

    fn random_end(&self, begin: Duration, rng: &mut SimRng) -> Duration {
        (begin + random_duration((Duration::ZERO, self.duration / 3), rng)).min(self.duration)
    }
}
