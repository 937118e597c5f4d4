//! Checks `Engine`: every order of a few writes, their frames, their batches, timers and faults.
//!
//! The document has an `OrMap` of `MvRegister`s, and one of `GCounter`s. Each value and each bit of a sum identifies
//! its write, so a read shows which writes a new one replaces.

mod bounds;
mod histories;
mod node;
mod oracle;

use std::collections::BTreeSet;

pub(crate) use self::bounds::{Bounds, Edit, Fault, Store};
use self::histories::{Histories, History};
use self::node::Input;
use self::oracle::Observed;
use crate::NAMES;
use crate::search::{Counterexample, Explored, Model, search};
use crate::table::Table;

/// After the faults, the nodes must converge before each has run its timers this many times.
const ROUNDS: usize = 100;
/// More steps than this without a timer count as a livelock.
const MAX_STEPS_PER_ROUND: usize = 1_000;
const PAIRS: [(u8, u8); 3] = [(0, 1), (0, 2), (1, 2)];
const STORED: Input = Input::Batch { is_stored: true, is_reported: true };

/// Explores all runs within the bounds. They start with three empty nodes that have completed their handshakes.
///
/// # Errors
/// If a run breaks a property.
pub(crate) fn check(bounds: Bounds) -> Result<Explored, Counterexample> {
    let mut histories = Histories::new(bounds);
    let nodes = [0, 1, 2].map(|node| histories.extend(node, 0, Input::Start(node)));
    let mut cluster = Cluster { bounds, histories, checked: Table::new(), delivered: BTreeSet::new() };
    let mut start =
        State { nodes, transit: Vec::new(), written: 0, faults: 0, has_faulty_stream: false, timers: 0 };
    for pair in PAIRS {
        cluster.connect(&mut start, pair);
    }
    cluster.drain(&mut start).map_err(|broken| Counterexample { trace: Vec::new(), broken })?;
    let explored = search(&mut cluster, &start)?;
    let frames = cluster.delivered.iter().map(|packet| cluster.histories.packets[*packet].kind());
    Ok(Explored { frames: frames.collect::<BTreeSet<_>>().into_iter().collect(), ..explored })
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct State {
    nodes: [History; 3],
    /// Sorted by link, and within a link by the order of arrival.
    transit: Vec<Transit>,
    /// A bit for each write of the bounds that has happened.
    written: u8,
    /// A bit for each fault of the bounds that has happened.
    faults: u8,
    /// Whether a stream has lost, repeated or reordered a frame. Such a run has no causal order.
    has_faulty_stream: bool,
    timers: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Transit {
    from: u8,
    to: u8,
    packet: u32,
}

impl State {
    fn send(&mut self, new: Transit) {
        let end = self.transit.partition_point(|old| (old.from, old.to) <= (new.from, new.to));
        self.transit.insert(end, new);
    }
}

/// An action, and the bit of the fault in the bounds that it uses, or 0.
type Step = (Action, u8);

/// A packet is given by its index in [`State::transit`].
#[derive(Clone, Copy)]
enum Action {
    Local(u8, Input),
    Deliver(usize),
    Lose(usize),
    Duplicate(usize),
    Delay(usize),
    Cut((u8, u8)),
}

struct Cluster {
    bounds: Bounds,
    histories: Histories,
    /// The observations of three nodes that the oracle has accepted, each with [`State::has_faulty_stream`].
    checked: Table<([u32; 3], bool)>,
    delivered: BTreeSet<u32>,
}

impl Cluster {
    fn input(&mut self, state: &mut State, node: u8, input: Input) {
        let history = self.histories.extend(node, state.nodes[usize::from(node)], input);
        state.nodes[usize::from(node)] = history;
        for &(to, packet) in &self.histories.outcome(history).sent {
            state.send(Transit { from: node, to, packet });
        }
    }

    /// Ends the connection of two nodes, if they have one, and begins a new one.
    fn connect(&mut self, state: &mut State, (one, other): (u8, u8)) {
        if self.bounds.are_linked(one, other) {
            state.transit.retain(|it| ![(one, other), (other, one)].contains(&(it.from, it.to)));
            self.input(state, one, Input::Connect(other));
            self.input(state, other, Input::Connect(one));
        }
    }

    fn act(&mut self, state: &mut State, action: Action) {
        match action {
            Action::Local(node, input) => {
                self.input(state, node, input);
                if input == Input::Restart {
                    for other in 0..3 {
                        self.connect(state, (node, other));
                    }
                }
            }
            Action::Deliver(index) => {
                let Transit { from, to, packet } = state.transit.remove(index);
                self.input(state, to, Input::Receive(from, packet));
            }
            Action::Lose(index) => _ = state.transit.remove(index),
            Action::Duplicate(index) => {
                state.send(state.transit[index]);
                self.act(state, Action::Deliver(index));
            }
            Action::Delay(index) => {
                let late = state.transit.remove(index);
                state.send(late);
            }
            Action::Cut(pair) => self.connect(state, pair),
        }
    }

    /// Ends the run without further faults and writes, in one fixed order.
    fn settle(&mut self, mut state: State) -> Result<(), String> {
        for _ in 0..ROUNDS {
            if oracle::check_convergence(self.observed(&state)).is_ok() {
                return Ok(());
            }
            for node in 0..3 {
                self.input(&mut state, node, Input::Timers { is_late: false });
                self.drain(&mut state).map_err(|broken| format!("{broken}, after the faults"))?;
            }
        }
        let agreement = oracle::check_convergence(self.observed(&state));
        agreement.map_err(|reason| format!("convergence: after {ROUNDS} rounds without a fault, {reason}"))
    }

    /// Delivers all packets and stores all batches.
    fn drain(&mut self, state: &mut State) -> Result<(), String> {
        for _ in 0..MAX_STEPS_PER_ROUND {
            self.check_safety(state)?;
            let Some(action) = self.pending(state) else { return Ok(()) };
            self.act(state, action);
        }
        Err("convergence: the nodes never stop sending".to_owned())
    }

    fn check_safety(&mut self, state: &State) -> Result<(), String> {
        let observed = state.nodes.map(|node| self.histories.outcome(node).observed);
        let (_, is_new) = self.checked.insert((observed, state.has_faulty_stream));
        if !is_new {
            return Ok(());
        }
        if !state.has_faulty_stream {
            oracle::check_order(self.observed(state))?;
        }
        oracle::check(self.observed(state))
    }

    fn observed(&self, state: &State) -> [&Observed; 3] {
        state.nodes.map(|node| &self.histories.observed[self.histories.outcome(node).observed])
    }

    fn pending(&self, state: &State) -> Option<Action> {
        let batch = self.writing_nodes(state).next().map(|node| Action::Local(node, STORED));
        batch.or(state.transit.first().map(|_| Action::Deliver(0)))
    }

    fn next_greeting(&self, state: &State) -> Option<usize> {
        heads(state).find(|index| self.histories.packets[state.transit[*index].packet].is_greeting())
    }

    fn writing_nodes(&self, state: &State) -> impl Iterator<Item = u8> {
        (0..3).filter(|node| self.histories.outcome(state.nodes[usize::from(*node)]).is_writing)
    }

    fn kind(&self, transit: &Transit) -> &'static str {
        self.histories.packets[transit.packet].kind()
    }

    fn describe_transit(&self, transit: &Transit) -> String {
        format!("the frame *{}* from {} to {}", self.kind(transit), name(transit.from), name(transit.to))
    }

    fn is_hello(&self, transit: &Transit) -> bool {
        self.histories.packets[transit.packet].is_hello()
    }

    /// Returns the ways in which this fault can happen now.
    ///
    /// A fault in a hello makes the receiver close the connection, which [`Fault::Cut`] already covers.
    fn faults(&self, state: &State, fault: Fault) -> Vec<Action> {
        let heads = heads(state).filter(|index| !self.is_hello(&state.transit[*index]));
        match fault {
            Fault::Loss => heads.map(Action::Lose).collect(),
            Fault::Duplicate => heads.map(Action::Duplicate).collect(),
            Fault::Delay => heads.filter(|index| has_successor(state, *index)).map(Action::Delay).collect(),
            Fault::Cut => {
                PAIRS.into_iter().filter(|(a, b)| self.bounds.are_linked(*a, *b)).map(Action::Cut).collect()
            }
            Fault::Restart => (0..3).map(|node| Action::Local(node, Input::Restart)).collect(),
            Fault::Leave => {
                let owners = (0..).zip(self.observed(state)).filter(|(_, node)| node.replica.is_some());
                owners.map(|(node, _)| Action::Local(node, Input::Leave)).collect()
            }
            Fault::FailedBatch => {
                let inputs = [false, true].map(|is_stored| Input::Batch { is_stored, is_reported: false });
                self.writing_nodes(state)
                    .flat_map(|node| inputs.map(|input| Action::Local(node, input)))
                    .collect()
            }
        }
    }
}

impl Model for Cluster {
    type State = State;
    type Step = Step;

    fn steps(&self, state: &State) -> Vec<Step> {
        let mut steps = Vec::with_capacity(32);
        for node in 0..3 {
            let mut writes = (0..).zip(self.bounds.writes);
            let next = writes.find(|(index, write)| write.0 == node && state.written >> index & 1 == 0);
            if let Some((index, _)) = next {
                steps.push((Action::Local(node, Input::Write(index)), 0));
            }
            // A timeout of a hello ends the connection, too.
            if state.timers < self.bounds.timers
                && !state.transit.iter().any(|it| it.to == node && self.is_hello(it))
            {
                steps
                    .extend([false, true].map(|is_late| (Action::Local(node, Input::Timers { is_late }), 0)));
            }
        }
        steps.extend(heads(state).map(|index| (Action::Deliver(index), 0)));
        steps.extend(self.writing_nodes(state).map(|node| (Action::Local(node, STORED), 0)));
        let is_unused = |index: usize| state.faults >> index & 1 == 0;
        for (index, kinds) in self.bounds.faults.iter().enumerate() {
            // Symmetry reduction: equal fault allowances are used in order.
            let waits = index > 0 && self.bounds.faults[index - 1] == *kinds && is_unused(index - 1);
            if is_unused(index) && !waits {
                let actions = kinds.iter().flat_map(|fault| self.faults(state, *fault));
                steps.extend(actions.map(|action| (action, 1 << index)));
            }
        }
        steps
    }

    fn after(&mut self, state: &State, (action, fault): Step) -> State {
        let mut next = state.clone();
        next.faults |= fault;
        match action {
            Action::Local(_, Input::Write(index)) => next.written |= 1 << index,
            Action::Local(_, Input::Timers { .. }) => next.timers += 1,
            Action::Lose(index) | Action::Duplicate(index) | Action::Delay(index) => {
                next.has_faulty_stream |= !self.histories.packets[state.transit[index].packet].is_datagram;
            }
            Action::Deliver(index) => _ = self.delivered.insert(state.transit[index].packet),
            _ => {}
        }
        self.act(&mut next, action);
        while self.bounds.has_names
            && let Some(index) = self.next_greeting(&next)
        {
            self.delivered.insert(next.transit[index].packet);
            self.act(&mut next, Action::Deliver(index));
        }
        next
    }

    fn check(&mut self, state: &State) -> Result<(), String> {
        self.check_safety(state)?;
        // Checking quiescent states is enough, because the search reaches one from every other state by deliveries and
        // batches.
        if self.pending(state).is_none() { self.settle(state.clone()) } else { Ok(()) }
    }

    fn describe(&self, state: &State, (action, _): Step) -> String {
        let packet = |index: usize| self.describe_transit(&state.transit[index]);
        match action {
            Action::Local(node, input) => format!("{} {}", name(node), describe(input, &self.bounds)),
            Action::Deliver(index) => format!("{} arrives", packet(index)),
            Action::Lose(index) => format!("{} is lost", packet(index)),
            Action::Duplicate(index) => format!("{} arrives, and a copy stays in transit", packet(index)),
            Action::Delay(index) => format!("{} falls behind the later ones", packet(index)),
            Action::Cut((one, other)) => format!("{} and {} reconnect", name(one), name(other)),
        }
    }
}

/// Returns the index of the next packet of each link.
fn heads(state: &State) -> impl Iterator<Item = usize> {
    (0..state.transit.len()).filter(|index| *index == 0 || !has_successor(state, index - 1))
}

fn name(node: u8) -> &'static str {
    NAMES[usize::from(node)]
}

fn has_successor(state: &State, index: usize) -> bool {
    matches!(state.transit[index..], [one, next, ..] if (one.from, one.to) == (next.from, next.to))
}

fn describe(input: Input, bounds: &Bounds) -> String {
    let text = match input {
        Input::Write(index) => {
            return format!("{} (write {})", bounds.writes[usize::from(index)].1, index + 1);
        }
        Input::Start(_) | Input::Restart => "restarts",
        Input::Leave => "begins a graceful shutdown",
        Input::Connect(_) | Input::Receive(..) => "gets an input from a link",
        Input::Timers { is_late: false } => "runs its next timer",
        Input::Timers { is_late: true } => "runs its timers late",
        Input::Batch { is_reported: true, .. } => "has stored its batch",
        Input::Batch { is_stored: true, .. } => "has stored its batch, but the store reports a failure",
        Input::Batch { .. } => "fails to store its batch",
    };
    text.to_owned()
}
