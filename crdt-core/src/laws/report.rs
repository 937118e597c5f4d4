//! Checks a law over many histories, and reports the trace of a failure.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::cell::RefCell;
use core::fmt;
use std::any::type_name;
use std::panic::{AssertUnwindSafe, catch_unwind};

use proptest::strategy::{BoxedStrategy, Strategy};
use proptest::test_runner::{Config, RngSeed, TestCaseError, TestError, TestRunner};

use super::Histories;
use super::coverage::Coverage;
use super::history::{ErasedEdit, History, histories};
use super::subject::Subject;
use super::world::Check;

/// A violation of a law, with the shortest trace found.
#[derive(Clone, PartialEq, Eq)]
#[doc(alias = "violation")]
pub struct Broken {
    subject: String,
    law: String,
    story: Vec<String>,
    reason: String,
}

/// The steps of the replicas, one per line.
pub(super) type Trace = RefCell<Vec<String>>;

impl Broken {
    pub(super) fn new<S: Subject>(law: &str, reason: String) -> Self {
        let subject = short_type_name(type_name::<S>());
        Self { subject, law: law.to_string(), story: Vec::new(), reason }
    }

    /// Returns the trace: the steps of the replicas, one per line.
    #[must_use]
    #[doc(alias = "trace")]
    pub fn story(&self) -> &[String] {
        &self.story
    }

    /// Returns the difference between the expected and the actual state at the end of the trace.
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.reason
    }
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} breaks the law \"{}\":", self.subject, self.law)?;
        self.story.iter().try_for_each(|line| writeln!(f, "  {line}"))?;
        write!(f, "  {}", self.reason)
    }
}

/// Prints the same as [`Display`](fmt::Display), because a test that returns this error prints its `Debug`
/// form.
impl fmt::Debug for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl core::error::Error for Broken {}

/// Returns a type's name without the paths.
fn short_type_name(name: &str) -> String {
    let mut short = String::new();
    for part in name.split_inclusive(|c: char| !c.is_alphanumeric() && c != '_') {
        if !part.ends_with(':') {
            short.push_str(part);
        }
    }
    short
}

/// Checks the histories of a subject one by one, and returns the trace of the first failure.
pub(super) fn run<S: Subject>(
    law: &str,
    count: Histories,
    edits: BoxedStrategy<S::Edit>,
    check: impl Fn(&History, &Trace, &mut Coverage) -> Check,
) -> Result<Coverage, Broken> {
    run_erased(law, count, edits.prop_map(ErasedEdit::new).boxed(), &check)
        .map_err(|(story, reason)| Broken { story, ..Broken::new::<S>(law, reason) })
}

/// The non-generic part of `run`. An error has the trace and the reason of the failure.
fn run_erased(
    law: &str,
    count: Histories,
    edits: BoxedStrategy<ErasedEdit>,
    check: &dyn Fn(&History, &Trace, &mut Coverage) -> Check,
) -> Result<Coverage, (Vec<String>, String)> {
    let trace = Trace::default();
    let coverage = RefCell::new(Coverage::default());
    let outcome = TestRunner::new(config(law, count)).run(&histories(edits), |history| {
        check(&history, &trace, &mut coverage.borrow_mut()).map_err(TestCaseError::fail)
    });
    match outcome {
        Ok(()) => Ok(coverage.into_inner()),
        Err(TestError::Abort(reason)) => Err((Vec::new(), reason.to_string())),
        Err(TestError::Fail(reason, history)) => {
            // Run the smallest history again for its trace. Shrinking may have tried others after it.
            let rerun = catch_unwind(AssertUnwindSafe(|| check(&history, &trace, &mut Coverage::default())));
            let error = rerun.ok().and_then(Result::err);
            Err((trace.take(), error.unwrap_or_else(|| format!("panic: {reason}"))))
        }
    }
}

/// Returns the proptest settings for a law. The seed derives from the law's name, so runs are reproducible and each law
/// gets different histories.
fn config(law: &str, count: Histories) -> Config {
    let defaults = Config::default();
    let name_hash = law.bytes().fold(0u64, |seed, byte| seed.wrapping_mul(31).wrapping_add(byte.into()));
    let rng_seed = match defaults.rng_seed {
        RngSeed::Random => RngSeed::Fixed(name_hash),
        chosen @ RngSeed::Fixed(_) => chosen,
    };
    let cases = if std::env::var_os("PROPTEST_CASES").is_some() { defaults.cases } else { count.0 };
    Config { cases, rng_seed, failure_persistence: None, max_shrink_iters: 4_000, ..defaults }
}

/// Returns the settings for the property tests of this crate. Their cases are the same in each run, unless
/// `PROPTEST_RNG_SEED` selects others.
#[cfg(test)]
pub(crate) fn seeded() -> Config {
    Config { rng_seed: RngSeed::Fixed(0), ..Config::default() }
}
