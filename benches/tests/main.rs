//! The tests of the shared code of the benches.

mod costs;
mod exhaustive;
mod restarts;
mod soak;
mod writer;
