//! Runs the merge and the protocol through every order of a few steps on three replicas.
//!
//! `README.md` in this folder has the method and its limits.

mod cases;
mod merge;
mod protocol;
mod search;
mod table;

pub use cases::{CASES, Case};
pub use search::{Counterexample, Explored};

/// The names of the three replicas.
const NAMES: [&str; 3] = ["a", "b", "c"];
