//! All tests of the programs in this package.

mod cli;
mod metrics;
mod node;
mod released;
mod units;
