//! Totals of simulated runs.

use std::time::Duration;

use crdt_core::codec::Wire;

use super::cluster::Cluster;
use super::plan::Act;

/// Totals of the runs of [`explore`](super::explore). It counts only faults that had an effect. A test can
/// assert that the faults it needs did occur.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// Runs, one for each seed.
    pub runs: u64,
    /// Writes that changed the document.
    pub writes: u64,
    /// Partitions.
    pub partitions: u64,
    /// Single connections that were dropped.
    pub cuts: u64,
    /// Crashes.
    pub crashes: u64,
    /// Disks that returned to an earlier state.
    pub restores: u64,
    /// Disk failures.
    pub disk_faults: u64,
    /// Wall clock jumps.
    pub clock_jumps: u64,
    /// Times that a node was frozen.
    pub freezes: u64,
    /// Updates that frozen nodes deferred.
    #[doc(alias = "deferred")]
    pub held: u64,
    /// Completed state transfers.
    #[doc(alias = "state_transfers")]
    pub walks: u64,
    /// Lost frames.
    pub frames_lost: u64,
    /// Frames that arrived twice.
    pub frames_doubled: u64,
    /// Frames that were delayed out of order.
    pub frames_reordered: u64,
    /// Updates that arrived a second time.
    pub duplicates: u64,
    /// The longest time to convergence after the end of all faults.
    pub slowest: Duration,
}

impl Report {
    /// Counts a fault just before it takes effect.
    pub(super) fn count<T: Wire>(&mut self, act: &Act, cluster: &Cluster<T>) {
        let up = |node: &usize| cluster.engine(*node).is_some();
        let disk = |node: &usize| cluster.disk(*node).is_some();
        match act {
            Act::Partition { .. } => self.partitions += 1,
            Act::Cut { a, b } => self.cuts += u64::from(cluster.is_linked(*a, *b)),
            Act::Crash { node } | Act::Gone { node } => self.crashes += u64::from(up(node)),
            Act::Restore { node, .. } => self.restores += u64::from(!up(node) && disk(node)),
            Act::Disk { node, fault } => self.disk_faults += u64::from(fault.is_some() && disk(node)),
            Act::Clock { .. } => self.clock_jumps += 1,
            Act::Freeze { node } => self.freezes += u64::from(up(node)),
            Act::Write { .. } | Act::Heal | Act::Restart { .. } | Act::Thaw { .. } | Act::Repair => {}
        }
    }

    /// Adds the totals of a run that converged `convergence_time` after the last fault was repaired.
    pub(super) fn add_run<T: Wire>(&mut self, cluster: &Cluster<T>, convergence_time: Duration) {
        let traffic = cluster.traffic();
        self.runs += 1;
        self.slowest = self.slowest.max(convergence_time);
        self.frames_lost += traffic.frames_lost;
        self.frames_doubled += traffic.frames_doubled;
        self.frames_reordered += traffic.frames_reordered;
        for (_, engine) in cluster.engines() {
            let counters = engine.status().counters;
            self.held += counters.held;
            self.walks += counters.walks_in_complete;
            self.duplicates += counters.duplicates;
        }
    }
}
