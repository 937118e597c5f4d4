//! Finds the runs that an update unblocks.
//!
//! Yjs buffers a run that arrives before its dependencies, but does not always retry it when they arrive. The editor
//! then shows no further edits of that client. The host therefore resends such a run once, when Yjs can apply it.

use std::collections::BTreeSet;

use super::ranges::{Ranges, Vector, covering};
use super::run::{Id, Position, Run, RunSplitter};

/// The causally closed part of a union: the runs whose earlier clocks, neighbours and parents are in that part too.
#[derive(Default)]
pub(crate) struct Frontier {
    ends: Vector,
    /// Pairs of a missing id and the client whose next run depends on it.
    waiting: BTreeSet<(Id, u64)>,
}

impl Frontier {
    /// Adds `delta` to the union. If that unblocks earlier runs, returns all runs that the frontier has passed.
    pub(crate) fn add(&mut self, union: &mut Ranges, delta: Ranges) -> Option<Ranges> {
        let spans: Vec<_> = delta.runs.iter().map(|(id, run)| (*id, run.len)).collect();
        union.add(delta);
        let starts = self.advance(union, spans.iter().map(|(id, _)| id.client).collect());
        let passed: u128 = starts.iter().map(|(client, start)| u128::from(self.end(*client) - start)).sum();
        let new = spans.iter().filter(|(id, _)| self.has(*id)).map(|(_, len)| u128::from(*len));
        // Earlier runs were unblocked only if the frontier has passed more clocks than `delta` contributed.
        if passed <= new.sum() {
            return None;
        }
        Some(self.runs_since(union, starts))
    }

    /// Moves past the ready runs of these clients, and of those that wait for them. Returns the former ends.
    fn advance(&mut self, union: &Ranges, mut clients: BTreeSet<u64>) -> Vector {
        let mut starts = Vector::new();
        while let Some(client) = clients.pop_first() {
            let mut next = Id { client, clock: self.end(client) };
            while let Some((id, run)) = covering(&union.runs, next) {
                if let Some(missing) = dependencies(run).find(|other| !self.has(*other)) {
                    self.waiting.insert((missing, client));
                    break;
                }
                starts.entry(client).or_insert(next.clock);
                next.clock = id.clock + run.len;
                self.ends.insert(client, next.clock);
            }
            while let Some(&woken) = self.waiting.range((next.at(0), 0)..(next, 0)).next() {
                self.waiting.remove(&woken);
                clients.insert(woken.1);
            }
        }
        starts
    }

    fn runs_since(&self, union: &Ranges, starts: Vector) -> Ranges {
        let mut passed = Ranges::default();
        for (client, clock) in starts {
            let mut next = Id { client, clock };
            while let Some((id, run)) = covering(&union.runs, next)
                && self.has(next)
            {
                let mut splitter = RunSplitter::new(id, run);
                if id < next {
                    splitter.take_until(next.clock);
                }
                passed.runs.insert(next, splitter.take_until(id.clock + run.len));
                next.clock = id.clock + run.len;
            }
        }
        passed
    }

    fn end(&self, client: u64) -> u64 {
        self.ends.get(&client).copied().unwrap_or(0)
    }

    fn has(&self, id: Id) -> bool {
        id.clock < self.end(id.client)
    }
}

fn dependencies(run: &Run) -> impl Iterator<Item = Id> {
    let ids = match run.position {
        Position::Between(left, right) => [left, right],
        Position::InParent(parent, _) => [parent, None],
    };
    ids.into_iter().flatten()
}
