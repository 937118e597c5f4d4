//! Runs of a random plan over many seeds, and runs of a given list of steps.

use core::fmt;
use std::ops::Range;
use std::time::Duration;

use crdt_core::codec::Wire;
use rand::SeedableRng;

use super::SimRng;
use super::config::SimConfig;
use super::error::Failure;
use super::plan::{Act, Plan, TimedAct};
use super::report::Report;
use super::run::Runner;
use super::shrink::shrink;

/// Plays `plan` on a cluster for each seed, with random writes by `write`. Checks `invariant` on the value of
/// a node after each change.
///
/// At the end of each run, the simulator repairs all faults of the plan. The network keeps its losses and
/// delays. The cluster must then converge within five minutes of virtual time.
///
/// The trace of a failure shows the return value of `write`, unless it is `()`. `write` should take all
/// random values from its generator, with the methods of [`rand::RngExt`]. The same seed then gives the same
/// run.
///
/// The simulator commits the changes of `write` even if it returns an error, unlike `Node::try_update`. So check each
/// condition before the first change, for example the stock before a `sub`.
///
/// # Errors
///
/// If an invariant fails, the cluster does not converge, two replicas diverge, or a node rejects an honest peer. The
/// first failed run ends the search. The simulator then shrinks that run by removing steps and nodes, as long as the
/// same kind of failure occurs. [`Failure`] contains the remaining steps.
pub fn explore<T: Wire, R: fmt::Debug>(
    config: &SimConfig,
    plan: &Plan,
    seeds: Range<u64>,
    write: impl Fn(T::Editor<'_>, &mut SimRng) -> R,
    invariant: impl Fn(&T) -> Result<(), String>,
) -> Result<Report, Failure> {
    let mut report = Report::default();
    for seed in seeds {
        let runner = Runner::<T, R, _, _>::new(config, seed, &write, &invariant);
        let mut acts = plan.draw(config.nodes, &mut SimRng::seed_from_u64(!seed));
        let Err(violation) = runner.play(&acts, &mut report) else { continue };
        let original_len = removable_steps(&acts);
        // Later steps cannot have caused the failure.
        acts.retain(|(at, act)| *at <= violation.at || *act == Act::Repair);
        let shrunk = shrink(config.nodes, acts, |acts| {
            runner.play(acts, &mut Report::default()).is_err_and(|again| again.kind == violation.kind)
        });
        return Err(trace_failure(&runner, original_len, shrunk)
            .unwrap_or_else(|| Failure::nondeterministic(seed, &violation)));
    }
    Ok(report)
}

/// Runs a given list of steps, as [`explore`] runs those of a plan. The list can be the [trace](Failure::story) of a
/// failure or a custom scenario. The cluster must converge at the end, so end the list with [`Act::Repair`] if it
/// partitions or stops any node.
///
/// ```
/// use crdt_core::OrSet;
/// use crdt_sync::sim::{Act, SimConfig, SimRng, play};
/// use std::time::Duration;
///
/// let story = [
///     (Duration::from_secs(2), Act::Partition { group: vec![0] }),
///     (Duration::from_secs(3), Act::Write { node: 0, seed: 1 }),
///     (Duration::from_secs(4), Act::Write { node: 1, seed: 2 }),
///     (Duration::from_secs(5), Act::Repair),
/// ];
/// let write = |set: crdt_core::OrSetEditor<'_, u8>, _: &mut SimRng| set.insert(7);
/// let single = |set: &OrSet<u8>| if set.len() < 2 { Ok(()) } else { Err("two".to_owned()) };
/// let report = play::<OrSet<u8>, _>(&SimConfig::quic(2), 0, &story, write, single)?;
/// assert_eq!((report.partitions, report.writes), (1, 2));
/// # Ok::<(), crdt_sync::sim::Failure>(())
/// ```
///
/// # Errors
///
/// If the run fails, for the same reasons as in [`explore`]. The trace then contains all steps.
#[doc(alias = "replay")]
pub fn play<T: Wire, R: fmt::Debug>(
    config: &SimConfig,
    seed: u64,
    story: &[(Duration, Act)],
    write: impl Fn(T::Editor<'_>, &mut SimRng) -> R,
    invariant: impl Fn(&T) -> Result<(), String>,
) -> Result<Report, Failure> {
    let mut report = Report::default();
    let mut story = story.to_vec();
    story.sort_by_key(|(at, _)| *at);
    let runner = Runner::<T, R, _, _>::new(config, seed, &write, &invariant);
    match runner.play(&story, &mut report) {
        Ok(()) => Ok(report),
        Err(violation) => Err(trace_failure(&runner, removable_steps(&story), story)
            .unwrap_or_else(|| Failure::nondeterministic(seed, &violation))),
    }
}

/// Returns the number of steps that a shorter run could omit.
fn removable_steps(acts: &[TimedAct]) -> usize {
    acts.iter().filter(|(_, act)| !matches!(act, Act::Gone { .. } | Act::Repair)).count()
}

/// Repeats a failing run and records its trace.
fn trace_failure<T, R, W, I>(
    runner: &Runner<'_, T, R, W, I>,
    original_len: usize,
    story: Vec<TimedAct>,
) -> Option<Failure>
where
    T: Wire,
    R: fmt::Debug,
    W: Fn(T::Editor<'_>, &mut SimRng) -> R,
    I: Fn(&T) -> Result<(), String>,
{
    let (violation, lines) = runner.trace(&story)?;
    let acts = (original_len, removable_steps(&story));
    Some(Failure { seed: runner.seed(), reason: violation.to_string(), acts, story, lines })
}
