//! The sizes of the tests.

use proptest::test_runner::{Config, RngSeed};

/// Returns the settings of a property test. Its cases are the same in each run, unless `PROPTEST_RNG_SEED`
/// selects others.
pub(crate) fn cases(cases: u32) -> Config {
    Config { cases, rng_seed: RngSeed::Fixed(0), ..Config::default() }
}
