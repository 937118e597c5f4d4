//! Runs two or three nodes on any schedule, and compares them with an oracle.
//!
//! The input bytes decide on writes, frames, lost connections, passing time and restarts. Streams keep their
//! order and lose data only with their connection, unless the program says otherwise. Datagrams arrive late,
//! twice or never.
//!
//! After each change, a node's value must reflect exactly the updates in its version vector. The oracle computes this
//! value without entries, logs or frames. Finally, all nodes are connected, and must converge within a bounded time and
//! number of frames. The result must contain every write that was not lost in a restart, and nothing that was removed.

mod board;
mod cluster;
mod network;
mod oracle;
mod settle;
mod step;

pub use board::{Board, Edit};
pub use cluster::{Cluster, Reached};
pub use step::{Knobs, Program, Step};

/// Runs a program to completion.
///
/// # Panics
/// If an invariant is violated.
pub fn run(program: &Program) {
    drop(play(program));
}

/// Runs a program to completion, and returns the cluster.
///
/// # Panics
/// If an invariant is violated.
#[must_use]
pub fn play(program: &Program) -> Cluster {
    let mut cluster = Cluster::new(program.knobs);
    for step in &program.steps {
        cluster.perform(*step);
    }
    cluster.settle();
    cluster
}
