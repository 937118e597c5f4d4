//! The six algorithms of the paper's table.
//!
//! All three data types are maps from keys to versions, and a join takes the higher version of each key.

use crate::agenda::EventQueue;
use crate::setup::{DEADLINE, LATENCY, NODES, Run, SECOND, Update};

#[derive(Clone, Copy)]
pub(crate) enum Baseline {
    /// A node sends its whole state.
    State,
    /// A node sends the join of all deltas that the neighbour has not acknowledged. With BP, it leaves out the deltas
    /// that came from this neighbour. With RR, it keeps only the new part of a received delta.
    Delta { bp: bool, rr: bool },
    /// A node sends the version vectors of all nodes, and gets the updates that it lacks.
    Scuttlebutt,
}

pub(crate) const BASELINES: [(&str, Baseline); 6] = [
    ("state", Baseline::State),
    ("delta", Baseline::Delta { bp: false, rr: false }),
    ("BP", Baseline::Delta { bp: true, rr: false }),
    ("RR", Baseline::Delta { bp: false, rr: true }),
    ("BP+RR", Baseline::Delta { bp: true, rr: true }),
    ("Scuttlebutt", Baseline::Scuttlebutt),
];

/// The version of each key, or 0.
type State = Vec<u8>;
/// A version vector for each node.
type Matrix = [[u8; NODES]; NODES];

/// Counts the versions that are not 0.
fn size(versions: &[u8]) -> usize {
    versions.iter().filter(|version| **version > 0).count()
}

enum Message<'a> {
    State(State),
    Delta(usize, State),
    Ack(usize),
    Matrix(Box<Matrix>),
    Updates(Vec<&'a Update>),
}

impl Message<'_> {
    /// Returns the payload elements plus the metadata entries.
    fn entries(&self) -> usize {
        match self {
            Self::State(state) => size(state),
            Self::Delta(_, delta) => 1 + size(delta),
            Self::Ack(_) => 1,
            Self::Matrix(rows) => {
                rows.iter().map(|row| size(row)).filter(|size| *size > 0).map(|size| 1 + size).sum()
            }
            Self::Updates(updates) => updates.iter().map(|update| 1 + update.keys.len()).sum(),
        }
    }
}

enum Event<'a> {
    Update(&'a Update),
    Synchronise,
    Arrival(usize, Message<'a>),
}

/// Neither buffer is pruned, because that changes no message.
struct Node<'a> {
    index: usize,
    state: State,
    /// The deltas, each with the node that it came from.
    deltas: Vec<(usize, State)>,
    /// The number of deltas that each neighbour has acknowledged.
    acknowledged: [usize; NODES],
    /// The updates of Scuttlebutt.
    updates: Vec<&'a Update>,
    matrix: Matrix,
}

impl<'a> Node<'a> {
    fn new(index: usize, keys: usize) -> Self {
        let matrix = Matrix::default();
        Self {
            index,
            state: vec![0; keys],
            deltas: Vec::new(),
            acknowledged: [0; NODES],
            updates: Vec::new(),
            matrix,
        }
    }

    fn apply(&mut self, update: &'a Update) {
        let mut delta = vec![0; self.state.len()];
        for key in &update.keys {
            delta[usize::from(*key)] = update.version;
        }
        join(&mut self.state, &delta);
        if update.node == self.index {
            self.deltas.push((self.index, delta));
        }
        self.updates.push(update);
        self.matrix[self.index][update.node] = update.version;
    }

    /// Handles a message. Returns the response, if there is one.
    fn receive(&mut self, baseline: Baseline, from: usize, message: Message<'a>) -> Option<Message<'a>> {
        match message {
            Message::State(state) => join(&mut self.state, &state),
            Message::Delta(number, delta) => {
                let new = delta
                    .iter()
                    .zip(&self.state)
                    .map(|(theirs, ours)| if theirs > ours { *theirs } else { 0 });
                let new: State = new.collect();
                if new.iter().any(|version| *version > 0) {
                    join(&mut self.state, &new);
                    self.deltas.push((
                        from,
                        if matches!(baseline, Baseline::Delta { rr: true, .. }) { new } else { delta },
                    ));
                }
                return Some(Message::Ack(number));
            }
            Message::Ack(number) => self.acknowledged[from] = number,
            Message::Matrix(matrix) => {
                join(self.matrix.as_flattened_mut(), matrix.as_flattened());
                let lacking = self.updates.iter().filter(|update| update.version > matrix[from][update.node]);
                return Some(Message::Updates(lacking.copied().collect()));
            }
            Message::Updates(updates) => {
                for update in updates {
                    if update.version > self.matrix[self.index][update.node] {
                        self.apply(update);
                    }
                }
            }
        }
        None
    }

    /// Returns the periodic message for a neighbour.
    fn message(&self, baseline: Baseline, to: usize) -> Option<Message<'a>> {
        match baseline {
            Baseline::State => Some(Message::State(self.state.clone())),
            Baseline::Scuttlebutt => Some(Message::Matrix(Box::new(self.matrix))),
            Baseline::Delta { bp, .. } => {
                let mut deltas =
                    self.deltas[self.acknowledged[to]..].iter().filter(|(from, _)| !bp || *from != to);
                let mut joined = deltas.next()?.1.clone();
                for (_, delta) in deltas {
                    join(&mut joined, delta);
                }
                Some(Message::Delta(self.deltas.len(), joined))
            }
        }
    }
}

/// Returns the entries that all nodes send until all have the last version of each key.
pub(crate) fn simulate(baseline: Baseline, run: &Run) -> Result<usize, String> {
    let mut nodes: Vec<Node<'_>> = (0..NODES).map(|index| Node::new(index, run.result.len())).collect();
    let mut agenda = EventQueue::new();
    for update in &run.updates {
        agenda.add(update.at, (update.node, Event::Update(update)));
    }
    for (node, phase) in run.phases.into_iter().enumerate() {
        agenda.add(phase, (node, Event::Synchronise));
    }
    let mut entries = 0;
    while let Some((now, (index, event))) = agenda.next_until(DEADLINE) {
        let node = &mut nodes[index];
        let mut messages = Vec::new();
        match event {
            Event::Update(update) => node.apply(update),
            Event::Arrival(from, message) => messages.push((from, node.receive(baseline, from, message))),
            Event::Synchronise => {
                messages.extend(
                    run.topology.neighbours(index).into_iter().map(|to| (to, node.message(baseline, to))),
                );
                agenda.add(now + SECOND, (index, Event::Synchronise));
            }
        }
        for (to, message) in messages {
            let Some(message) = message else { continue };
            entries += message.entries();
            agenda.add(now + LATENCY, (to, Event::Arrival(index, message)));
        }
        if nodes.iter().all(|node| node.state == run.result) {
            return Ok(entries);
        }
    }
    Err("the nodes of a baseline did not converge".to_owned())
}

fn join(state: &mut [u8], other: &[u8]) {
    for (ours, theirs) in state.iter_mut().zip(other) {
        *ours = (*ours).max(*theirs);
    }
}
