//! The tests of the shared code of the benches.

mod exhaustive;
mod load;
mod report;
mod restarts;
mod writer;
