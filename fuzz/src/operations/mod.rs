//! Runs operations on three replicas, and compares the replicas with an oracle.
//!
//! Deltas are lost, duplicated, reordered and grouped. States are merged, compared and transferred during
//! writes. Replicas restart from their bytes. After every step, each replica must show the result of the
//! updates that it has received. A model without merges and contexts computes this result. It knows the
//! additions, and which of them each removal had seen. In the end, all replicas have received everything and
//! must show the same.

mod oracle;
mod shown;
mod sites;
mod step;

pub use step::{Edit, Program, Step};

use sites::Sites;

/// Runs one program.
///
/// # Panics
/// If an invariant is violated.
pub fn run(program: &Program) {
    let mut sites = Sites::default();
    for step in &program.steps {
        sites.perform(step);
    }
    sites.settle();
}
