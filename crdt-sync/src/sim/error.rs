//! The errors of a simulation.

use core::fmt;
use std::time::Duration;

use super::plan::Act;
use crate::proto::{ConfigError, PeerError, RecoverError, UpdateError};

/// The reason why a simulated node did not write, or why a simulation did not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SimError {
    /// The node is down.
    #[error("node {node} is down")]
    Down {
        /// The number of the node.
        node: usize,
    },
    /// The engine rejected the write.
    #[error("{0}")]
    Update(UpdateError),
    /// The configuration of the engine is invalid.
    #[error("{0}")]
    Config(ConfigError),
    /// The engine cannot recover from the data on the node's disk.
    #[error("the disk: {0}")]
    Recover(RecoverError),
}

impl From<UpdateError> for SimError {
    fn from(error: UpdateError) -> Self {
        Self::Update(error)
    }
}

impl From<RecoverError> for SimError {
    fn from(error: RecoverError) -> Self {
        Self::Recover(error)
    }
}

impl From<ConfigError> for SimError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error)
    }
}

/// The nodes did not reach the same state in time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[error(
    "no convergence after {after:?}: {fingerprints} different states, updates applied by node: {updates:?}"
)]
pub struct NotConverged {
    /// The timeout that expired.
    pub after: Duration,
    /// The number of updates that each running node has applied.
    pub updates: Vec<(usize, u64)>,
    /// The number of different fingerprints among the running nodes.
    pub fingerprints: usize,
}

/// A failed run, reduced to the steps that the failure needs.
///
/// The `Display` output contains the seed, the reason and the trace. The trace has a line for each remaining
/// step, and for each arrival of a write at another node. The same seed gives the same failure again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub struct Failure {
    /// The seed of the run.
    pub seed: u64,
    /// The reason of the failure, with time and node.
    pub reason: String,
    /// The number of steps in the original run, and the number of remaining steps.
    pub acts: (usize, usize),
    /// The remaining steps, for [`play`](super::play). Nodes that the failure does not need are absent from
    /// the start.
    pub story: Vec<(Duration, Act)>,
    /// The human-readable trace.
    pub lines: Vec<String>,
}

impl Failure {
    /// Returns a failure that a second run with the same seed does not reproduce.
    pub(super) fn nondeterministic(seed: u64, reason: impl fmt::Display) -> Self {
        let reason = format!("{reason}, but not in a second run: it depends on more than its seed");
        Self { seed, reason, acts: (0, 0), story: Vec::new(), lines: Vec::new() }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}: {}", self.seed, self.reason)?;
        if self.lines.is_empty() {
            return Ok(());
        }
        let (before, after) = self.acts;
        write!(f, "\n{after} of {before} acts are enough:")?;
        for line in &self.lines {
            write!(f, "\n  {line}")?;
        }
        Ok(())
    }
}

/// An engine rejected a message from another engine. All nodes are honest, so this is a bug in the protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rejection {
    pub(super) node: usize,
    pub(super) error: PeerError,
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} refused a connection: {}", self.node, self.error)
    }
}
