//! Validates the counter entries that an untrusted client replica sends.

use super::records::{Kind, Runs, last_of_run};
use super::runs::{RunEntry, Tally};
use crate::dot::Dot;
use crate::view::{Flaw, Vetting};

/// Validates one entry. A run's tally must be achievable with its dots, so that no sum saturates. A removed prefix of
/// another replica's run must be covered by a known tally, or it would hide later increments.
pub(super) fn vet(runs: Option<&Runs>, entry: &RunEntry, dot: Dot, context: Vetting<'_>) -> Result<(), Flaw> {
    match *entry {
        _ if context.is_removal() => Ok(()),
        RunEntry::Run { first, tally } => {
            let dots = dot.seq.saturating_sub(first) + 1;
            let is_possible = first <= dot.seq && tally.count <= dots && is_plausible(tally, dot);
            if is_possible {
                Ok(())
            } else {
                Err(Flaw::Forbidden("send a counter whose total does not match its number of increments"))
            }
        }
        RunEntry::Taken { run, .. } if context.is_own(run.replica) => Ok(()),
        RunEntry::Taken { run, tally } => {
            let is_known = runs.is_some_and(|runs| {
                max_tallies(runs, run).into_iter().flatten().any(|known| covers(known, tally))
            });
            if is_known {
                return Ok(());
            }
            context.names(run).and(Err(Flaw::Moot))
        }
    }
}

fn covers(known: Tally, prefix: Tally) -> bool {
    known.count >= prefix.count && known.plus >= prefix.plus && known.minus >= prefix.minus
}

/// Returns the highest tally of a run, and that of its prefixes. It takes logarithmic time.
fn max_tallies(runs: &Runs, run: Dot) -> [Option<Tally>; 2] {
    match runs {
        Runs::Few(lists) => [&lists.runs, &lists.taken].map(|records| Some(last_of_run(records, run)?.tally)),
        Runs::Many(tree) => [Kind::Run, Kind::Taken].map(|kind| tree.max_tally(kind, run)),
    }
}

/// Returns whether the sums are achievable with 64-bit amounts. An undo can restore many amounts in one step, so the
/// limit counts all dots of the writer.
fn is_plausible(tally: Tally, dot: Dot) -> bool {
    tally.plus.max(tally.minus) >> 64 <= u128::from(dot.seq)
}
