//! Checks `Doc`: every choice of a few writes, with every order of their deltas.
//!
//! The document has an `OrSet`, an `MvRegister`, a `Text` and a `PnCounter`. A write adds to all of them, or removes
//! from all of them, and records the writes that its replica had observed. Any replica can write. Any delta can reach
//! any replica at any time, or never. Other steps duplicate a delta, merge a full state, or restart from the encoded
//! document.

mod oracle;
mod replica;

use std::collections::HashMap;
use std::fmt;

use self::oracle::{Edit, Write};
use self::replica::RunningReplica;
use crate::NAMES;
use crate::search::{Counterexample, Explored, Model, search};
use crate::table::Table;

/// The limits of one run. Any delta can be late or lost without a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Bounds {
    /// Writes of all replicas together, at most 8. Each one is an addition or a removal, on any replica.
    pub(crate) writes: u8,
    /// Further steps. Each one is a duplicate of a delta, a merge of a whole state, or a restart.
    pub(crate) extras: u8,
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { writes, extras } = self;
        write!(f, "any {writes} writes; any losses; duplicates, merges of a state or restarts: {extras}")
    }
}

/// Explores all runs within the bounds.
///
/// # Errors
/// If a run breaks a property.
pub(crate) fn check(bounds: Bounds) -> Result<Explored, Counterexample> {
    let mut model = Documents { inputs: Table::new(), outcomes: Vec::new(), first_results: HashMap::new() };
    let histories = [0, 1, 2].map(|replica| model.extend(0, Input::Start(replica)));
    search(&mut model, &State { histories, remaining: bounds })
}

/// The id of a sequence of inputs to one replica. A history that ends with a write also identifies that write.
type History = u32;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Input {
    Start(u8),
    Write(Edit),
    Delta(History),
    State(History),
    Restart,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct State {
    histories: [History; 3],
    remaining: Bounds,
}

/// The results of a history.
struct Outcome {
    /// The writes that have reached the replica, in ascending order. They follow from the inputs alone.
    seen: Vec<History>,
    /// The write at the end of the history, with its delta.
    write: Option<Box<(Write, Vec<u8>)>>,
    violation: Option<String>,
}

struct Documents {
    /// Each history, as a shorter history and one more input.
    inputs: Table<(History, Input)>,
    outcomes: Vec<Outcome>,
    /// The bytes and the text of the first document that had these writes.
    first_results: HashMap<Vec<History>, (Vec<u8>, String)>,
}

impl Documents {
    /// Returns the history with one more input. Runs it and checks its document if it is new.
    fn extend(&mut self, before: History, input: Input) -> History {
        let (history, is_new) = self.inputs.insert((before, input));
        if !is_new {
            return history;
        }
        let mut running = self.replay(history);
        let mut seen = match input {
            Input::Start(_) => Vec::new(),
            Input::Write(_) => [self.seen(before), &[history]].concat(),
            Input::Delta(write) => [self.seen(before), &[write]].concat(),
            Input::State(other) => [self.seen(before), self.seen(other)].concat(),
            Input::Restart => self.seen(before).to_vec(),
        };
        seen.sort_unstable();
        seen.dedup();
        let mut write = None;
        if let Input::Write(edit) = input {
            let (name, delta) = running.take_last_write();
            write = Some(Box::new((Write::new(name, edit, &self.writes(before)), delta)));
        }
        self.outcomes.push(Outcome { seen, write, violation: None });
        self.outcomes[history as usize].violation = self.compare(history, &running).err();
        history
    }

    fn compare(&mut self, history: History, running: &RunningReplica) -> Result<(), String> {
        oracle::check(&running.read(), &self.writes(history))?;
        let found = (running.bytes(), running.text());
        if *self.first_results.entry(self.seen(history).to_vec()).or_insert_with(|| found.clone()) != found {
            return Err(
                "convergence: another order of the same writes gives other bytes or another text".to_owned()
            );
        }
        Ok(())
    }

    fn replay(&self, history: History) -> RunningReplica {
        let (before, input) = self.inputs[history];
        if let Input::Start(replica) = input {
            return RunningReplica::new(replica);
        }
        let mut running = self.replay(before);
        match input {
            Input::Start(_) => {}
            Input::Write(edit) => running.write(edit),
            Input::Delta(write) => running.merge(&self.write_and_delta(write).1),
            Input::State(other) => running.merge_from(&self.replay(other)),
            Input::Restart => running.restart(),
        }
        running
    }

    fn seen(&self, history: History) -> &[History] {
        &self.outcomes[history as usize].seen
    }

    fn write_and_delta(&self, write: History) -> &(Write, Vec<u8>) {
        self.outcomes[write as usize].write.as_ref().expect("the history of a write ends with it")
    }

    fn writes(&self, history: History) -> Vec<Write> {
        self.seen(history).iter().map(|write| self.write_and_delta(*write).0).collect()
    }

    fn is_extra(&self, history: History, input: Input) -> bool {
        match input {
            Input::Start(_) | Input::Write(_) => false,
            Input::Delta(write) => self.seen(history).contains(&write),
            Input::State(_) | Input::Restart => true,
        }
    }
}

impl Model for Documents {
    type State = State;
    type Step = (usize, Input);

    fn steps(&self, state: &State) -> Vec<Self::Step> {
        let mut writes = state.histories.map(|history| self.seen(history)).concat();
        writes.sort_unstable();
        writes.dedup();
        let mut steps = Vec::new();
        for (replica, history) in state.histories.into_iter().enumerate() {
            let edits = [Edit::Add, Edit::Remove].map(Input::Write);
            let edits = if state.remaining.writes > 0 { &edits[..] } else { &[] };
            let deltas = writes.iter().copied().map(Input::Delta);
            let states = state.histories.into_iter().filter(|other| *other != history).map(Input::State);
            for input in edits.iter().copied().chain(deltas).chain(states).chain([Input::Restart]) {
                if state.remaining.extras > 0 || !self.is_extra(history, input) {
                    steps.push((replica, input));
                }
            }
        }
        steps
    }

    fn after(&mut self, state: &State, (replica, input): Self::Step) -> State {
        let mut next = state.clone();
        next.remaining.writes -= u8::from(matches!(input, Input::Write(_)));
        next.remaining.extras -= u8::from(self.is_extra(state.histories[replica], input));
        next.histories[replica] = self.extend(state.histories[replica], input);
        next
    }

    fn check(&mut self, state: &State) -> Result<(), String> {
        for (name, history) in NAMES.iter().zip(state.histories) {
            if let Some(broken) = &self.outcomes[history as usize].violation {
                return Err(format!("{broken}, on {name}"));
            }
        }
        Ok(())
    }

    fn describe(&self, state: &State, (replica, input): Self::Step) -> String {
        let name = NAMES[replica];
        let seen_writes = self.writes(state.histories[replica]).into_iter();
        let number = 1 + seen_writes.filter(|write| usize::from(write.name.replica) == replica).count();
        match input {
            Input::Start(_) => format!("{name} starts"),
            Input::Write(Edit::Add) => format!("{name} adds (write {name}{number})"),
            Input::Write(Edit::Remove) => format!("{name} removes all that it shows (write {name}{number})"),
            Input::Delta(write) => {
                format!("{name} merges the delta of {}", self.write_and_delta(write).0.name)
            }
            Input::State(other) => {
                let other = NAMES.iter().zip(state.histories).find(|(_, history)| *history == other);
                format!("{name} merges the state of {}", other.map_or("", |(name, _)| name))
            }
            Input::Restart => format!("{name} restarts from its bytes"),
        }
    }
}
