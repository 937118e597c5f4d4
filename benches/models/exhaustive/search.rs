//! The breadth-first search.
//!
//! The checker does not use `stateright`, whose actors need a state that is `Clone` and `Hash`. An engine is neither,
//! because the right to write as a replica must not be copied (invariant I7). With input histories as states, the crate
//! would replace only the loop in this file. It would also identify states by a 64-bit hash, and add twelve test
//! dependencies.

use std::fmt;
use std::hash::Hash;

use crate::table::Table;

/// A system with finitely many runs. Equal states must have equal futures.
pub(crate) trait Model {
    type State: Clone + Hash + Eq;
    type Step: Copy;

    /// Returns all steps that are possible in this state.
    fn steps(&self, state: &Self::State) -> Vec<Self::Step>;

    fn after(&mut self, state: &Self::State, step: Self::Step) -> Self::State;

    /// Returns the broken property, if there is one.
    fn check(&mut self, state: &Self::State) -> Result<(), String>;

    fn describe(&self, state: &Self::State, step: Self::Step) -> String;
}

/// The size of a complete search that found no counterexample.
#[derive(Clone, Debug)]
pub struct Explored {
    /// The number of distinct states.
    pub states: u64,
    /// The number of steps in the longest run.
    pub depth: usize,
    /// The kinds of frames that the steps delivered, in alphabetical order.
    pub frames: Vec<&'static str>,
}

/// A run that breaks a property. No shorter run within the bounds breaks one.
#[derive(Clone, Debug)]
pub struct Counterexample {
    /// The steps.
    pub trace: Vec<String>,
    /// The property and the wrong values.
    pub broken: String,
}

impl fmt::Display for Counterexample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "counterexample, {} steps:", self.trace.len())?;
        for (number, step) in (1..).zip(&self.trace) {
            writeln!(f, "{number:4}. {step}")?;
        }
        write!(f, "broken: {}", self.broken)
    }
}

/// The origin of a state: the index of a state in the level before, and the index of one of its steps.
type Origin = (u32, u16);

/// Checks every state that is reachable from `start`.
///
/// A state contains the histories of its replicas, so no run returns to an earlier state. Only two levels of states are
/// therefore in memory.
pub(crate) fn search<M: Model>(model: &mut M, start: &M::State) -> Result<Explored, Counterexample> {
    model.check(start).map_err(|broken| Counterexample { trace: Vec::new(), broken })?;
    let mut level = vec![start.clone()];
    let mut levels: Vec<Vec<Origin>> = Vec::new();
    while !level.is_empty() {
        let mut next = Table::new();
        let mut origins = Vec::new();
        for (index, state) in (0..).zip(level) {
            for (choice, step) in (0..).zip(model.steps(&state)) {
                let (number, is_new) = next.insert(model.after(&state, step));
                if !is_new {
                    continue;
                }
                if let Err(broken) = model.check(&next[number]) {
                    return Err(Counterexample {
                        trace: trace(model, start, &levels, (index, choice)),
                        broken,
                    });
                }
                origins.push((index, choice));
            }
        }
        level = next.into_values();
        levels.push(origins);
    }
    let states = 1 + levels.iter().map(|origins| origins.len() as u64).sum::<u64>();
    Ok(Explored { states, depth: levels.len() - 1, frames: Vec::new() })
}

fn trace<M: Model>(model: &mut M, start: &M::State, levels: &[Vec<Origin>], last: Origin) -> Vec<String> {
    let mut path = vec![last];
    for origins in levels.iter().rev() {
        path.push(origins[path[path.len() - 1].0 as usize]);
    }
    let mut state = start.clone();
    let mut trace = Vec::new();
    for (_, choice) in path.into_iter().rev() {
        let step = model.steps(&state)[usize::from(choice)];
        trace.push(model.describe(&state, step));
        state = model.after(&state, step);
    }
    trace
}
