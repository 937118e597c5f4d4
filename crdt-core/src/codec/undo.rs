//! Undo logs in the formats of serde.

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
/// Marks the creators among the standings, in place of `firm`. Version 0.1.4 can load them, because it looks up only removed
/// entries there.
const CREATORS: u8 = u8::MAX;

/// A log. `D` is a delta, or a reference to one.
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
        let [past, future] = [&self.past, &self.future].map(|stack| stack.steps.iter().map(save).collect());
        let names = self.lineage.runs.names.iter().map(|(old, new)| (*old, *new)).collect();
        let writers = self.lineage.writers.iter().copied().collect();
        Saved { version: VERSION, steps: self.steps, past, future, names, writers }.serialize(to)
    }
}

/// Decodes the entries of each step with the default limits.
impl<'de, T: Wire> Deserialize<'de> for UndoLog<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let Saved { version, steps, past, future, names, writers } = Saved::<Delta<T>>::deserialize(from)?;
        if version != VERSION {
            return Err(D::Error::custom(format_args!("unsupported version {version} of an undo log")));
        }
        let mut log = Self::with_steps(steps);
        [log.past, log.future] =
            [past, future].map(|steps| Stack::new(steps.into_iter().map(load).collect()));
        let runs = Renames { names: names.into_iter().collect() };
        log.lineage = Lineage { runs, writers: writers.into_iter().collect() };
        Ok(log)
    }
}

fn save<T: Wire>(step: &UndoStep<T>) -> SavedStep<&Delta<T>> {
    let standings = step.standings.iter().map(|(at, dots)| (at.shown, at.firm, at.is_cut, dots.clone()));
    let creators = step.creators.iter().map(|(shown, dots)| (*shown, CREATORS, false, dots.clone()));
    SavedStep {
        added: &step.added,
        removed: &step.removed,
        firsts: step.firsts.clone(),
        spared: step.spared.clone(),
        standings: standings.chain(creators).collect(),
    }
}

fn load<T: Wire>(
    SavedStep { added, removed, firsts, spared, standings }: SavedStep<Delta<T>>,
) -> UndoStep<T> {
    let standing =
        |(shown, firm, is_cut, dots)| (Standing { shown, firm, is_cut, ..Standing::default() }, dots);
    let (creators, standings): (Vec<_>, Vec<_>) =
        standings.into_iter().partition(|saved| saved.1 == CREATORS);
    let creators = creators.into_iter().map(|(shown, _, _, dots)| (shown, dots)).collect();
    UndoStep {
        added,
        removed,
        firsts,
        spared,
        creators,
        standings: standings.into_iter().map(standing).collect(),
    }
}
