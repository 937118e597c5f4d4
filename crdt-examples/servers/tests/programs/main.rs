//! All tests of the programs in this package.

mod cli;
mod exit;
mod metrics;
mod node;
mod released;
#[cfg(unix)]
mod shop;
mod units;
