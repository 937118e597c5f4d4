//! The two sizes of the tests.
//!
//! Each document type takes about a second to compile. If a test repeats one check for many types, it takes a
//! selection by default. The feature `exhaustive` adds the other types, and four times as many random cases. It also
//! adds the modules that need many types of their own: `upgrade`, and most of `bounds`.

use crdt_core::laws::Histories;
use proptest::test_runner::{Config, RngSeed};

/// Whether the tests take all types. The compiler generates no code for a branch that this constant rules out.
pub(crate) const EXHAUSTIVE: bool = cfg!(feature = "exhaustive");

/// The histories for each law and each value check.
pub(crate) const HISTORIES: Histories = Histories::new(scaled(48) as u32);

/// Returns `all` with the feature `exhaustive`, and otherwise a quarter of it.
pub(crate) const fn scaled(all: u64) -> u64 {
    if EXHAUSTIVE { all } else { all.div_ceil(4) }
}

/// Returns the settings of a property test with [`scaled`] cases. They are the same in each run, unless
/// `PROPTEST_RNG_SEED` selects others.
pub(crate) fn cases(all: u32) -> Config {
    Config { cases: scaled(all.into()) as u32, rng_seed: RngSeed::Fixed(0), ..Config::default() }
}
