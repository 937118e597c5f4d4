//! All tests of the programs in this package.

mod node;
mod units;
