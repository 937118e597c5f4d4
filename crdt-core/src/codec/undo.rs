//! Serde support for undo logs.

use alloc::vec::Vec;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Wire;
use crate::clock::CausalContext;
use crate::doc::Delta;
use crate::dot::{Dot, ReplicaId};
use crate::undo::{Stack, UndoLog, UndoStep};
use crate::view::{Lineage, Renames, Standing};

const VERSION: u32 = 1;
/// A sentinel in the second field of a `standings` row, which marks the row as a set of creators. Logs of releases
/// before 0.1.5 have no such rows.
const CREATORS_MARKER: u8 = u8::MAX;
/// A sentinel which announces that the next row, the last one of the first step, holds the log's recorded dots. That
/// row names no container.
const RECORDED_MARKER: u8 = u8::MAX - 1;

/// The serialised form of an undo log. `D` is a delta, or a reference to one.
#[derive(Serialize, Deserialize)]
struct Saved<D> {
    version: u32,
    steps: usize,
    past: Vec<SavedStep<D>>,
    future: Vec<SavedStep<D>>,
    names: Vec<(Dot, Dot)>,
    writers: Vec<ReplicaId>,
}

#[derive(Serialize, Deserialize)]
struct SavedStep<D> {
    added: D,
    removed: D,
    firsts: CausalContext,
    spared: CausalContext,
    /// The fields `shown`, `firm` and `is_cut` of each standing, and its dots.
    standings: Vec<(u8, u8, bool, CausalContext)>,
}

/// Writes all steps. They contain the removed data, so protect them like the document.
impl<T: Wire> Serialize for UndoLog<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let [mut past, mut future]: [Vec<_>; 2] =
            [&self.undo_stack, &self.redo_stack].map(|stack| stack.steps.iter().map(save_step).collect());
        if T::HAS_GROW_ONLY
            && let Some(first) = past.first_mut().or(future.first_mut())
        {
            first.standings.push((0, RECORDED_MARKER, false, CausalContext::default()));
            first.standings.push((0, 0, false, self.lineage.recorded.clone()));
        }
        let names = self.lineage.runs.names.iter().map(|(old, new)| (*old, *new)).collect();
        let writers = self.lineage.writers.iter().copied().collect();
        Saved { version: VERSION, steps: self.max_steps, past, future, names, writers }.serialize(to)
    }
}

/// Decodes the entries of each step with the default limits.
impl<'de, T: Wire> Deserialize<'de> for UndoLog<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let Saved { version, steps, mut past, mut future, names, writers } =
            Saved::<Delta<T>>::deserialize(from)?;
        if version != VERSION {
            return Err(D::Error::custom(format_args!("unsupported version {version} of an undo log")));
        }
        // Without the marker, fall back to the dots that the saved steps have added.
        let recorded = past.first_mut().or(future.first_mut()).and_then(take_recorded).unwrap_or_else(|| {
            let mut added = CausalContext::default();
            for step in past.iter().chain(&future) {
                _ = added.union_with(&step.added.live());
            }
            added
        });
        let mut log = Self::with_steps(steps);
        [log.undo_stack, log.redo_stack] =
            [past, future].map(|steps| Stack::new(steps.into_iter().map(load_step).collect()));
        let runs = Renames { names: names.into_iter().collect() };
        log.lineage = Lineage { runs, recorded, writers: writers.into_iter().collect() };
        Ok(log)
    }
}

/// Removes the recorded dots and their marker from the first step. Returns `None` if it has no marker.
fn take_recorded<D>(first: &mut SavedStep<D>) -> Option<CausalContext> {
    let mark = first.standings.iter().position(|saved| saved.1 == RECORDED_MARKER)?;
    first.standings.drain(mark..).nth(1).map(|saved| saved.3)
}

fn save_step<T: Wire>(step: &UndoStep<T>) -> SavedStep<&Delta<T>> {
    let standings = step
        .standings
        .iter()
        .map(|(standing, dots)| (standing.shown, standing.firm, standing.is_cut, dots.clone()));
    let creators = step.creators.iter().map(|(shown, dots)| (*shown, CREATORS_MARKER, false, dots.clone()));
    SavedStep {
        added: &step.added,
        removed: &step.removed,
        firsts: step.firsts.clone(),
        spared: step.preserved.clone(),
        standings: standings.chain(creators).collect(),
    }
}

fn load_step<T: Wire>(
    SavedStep { added, removed, firsts, spared, standings }: SavedStep<Delta<T>>,
) -> UndoStep<T> {
    let (creators, standings): (Vec<_>, Vec<_>) =
        standings.into_iter().partition(|saved| saved.1 == CREATORS_MARKER);
    let creators = creators.into_iter().map(|(shown, _, _, dots)| (shown, dots)).collect();
    let standings = standings
        .into_iter()
        .map(|(shown, firm, is_cut, dots)| (Standing { shown, firm, is_cut, ..Standing::default() }, dots));
    UndoStep {
        added,
        removed,
        firsts,
        preserved: spared,
        creators,
        new_dots: CausalContext::default(),
        converted: Vec::new(),
        standings: standings.collect(),
    }
}
