//! Runs one file of cases for one type.

use std::collections::BTreeMap;

use crdt_core::clock::Clock;
use crdt_core::codec::Limits;
use crdt_core::{Delta, Doc, Observed, Replica, ReplicaId};
use serde::Deserialize;
use serde_json::Value;

use super::settle::{self, orders};
use super::subject::{Fail, Ids, Subject};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    name: String,
    #[serde(default)]
    ids_matter: bool,
    replicas: BTreeMap<String, Writer>,
    steps: Vec<Step>,
    finally: Value,
    finally_siblings: Option<Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Writer {
    id: u64,
    clock_ms: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Step {
    at: Option<String>,
    #[serde(rename = "do")]
    call: Option<String>,
    #[serde(default)]
    args: Vec<Value>,
    all: Option<Vec<Vec<Value>>>,
    #[serde(rename = "as")]
    name: Option<String>,
    #[serde(default)]
    refused: bool,
    observe: Option<String>,
    by: Option<String>,
    deliver: Option<Vec<String>>,
    to: Option<String>,
    merge: Option<String>,
    into: Option<String>,
    expect: Option<BTreeMap<String, Value>>,
    siblings: Option<BTreeMap<String, Value>>,
}

/// The ways to send a delta from its writer to a receiver.
#[derive(Clone, Copy, Debug)]
enum Wire {
    Memory,
    Plain,
    Compact,
}

struct FixedClock(u64);

impl Clock for FixedClock {
    fn now_millis(&mut self) -> u64 {
        self.0
    }
}

/// One run of one case.
struct World<T: Subject> {
    ids: Ids,
    writers: BTreeMap<String, Replica>,
    docs: BTreeMap<String, Doc<T>>,
    /// All written deltas, in order.
    deltas: Vec<Delta<T>>,
    delta_indices: BTreeMap<String, usize>,
    observations: BTreeMap<String, Observed>,
    wire: Wire,
}

/// Runs every case of the file and returns the number of cases.
pub(crate) fn file<T: Subject>(text: &str) -> usize {
    let cases: Vec<Case> = serde_json::from_str(text).expect("the file follows the format");
    for case in &cases {
        let all = orders(case.replicas.len());
        for (number, order) in all.iter().take(if case.ids_matter { 1 } else { all.len() }).enumerate() {
            // Bytes do not depend on the assignment of ids. So test them only with the first and the last
            // order.
            let wires: &[Wire] = if number == 0 || number == all.len() - 1 {
                &[Wire::Memory, Wire::Plain, Wire::Compact]
            } else {
                &[Wire::Memory]
            };
            wires.iter().for_each(|wire| run::<T>(case, order, *wire));
        }
    }
    cases.len()
}

fn run<T: Subject>(case: &Case, order: &[usize], wire: Wire) {
    let mut world = World::<T>::new(case, order, wire);
    for (number, step) in case.steps.iter().enumerate() {
        let context = format!("{}, step {number}, order of ids {order:?}, {wire:?}", case.name);
        world.step(step, &context);
    }
    let context = format!("{}, in the end, order of ids {order:?}, {wire:?}", case.name);
    let docs: Vec<&Doc<T>> = world.docs.values().collect();
    let end = settle::assert_convergence(&docs, &world.deltas, &context);
    assert_eq!(end.read(), case.finally, "{context}");
    if let Some(siblings) = &case.finally_siblings {
        assert_eq!(end.listed().as_ref(), Some(siblings), "{context}: siblings");
    }
}

impl<T: Subject> World<T> {
    fn new(case: &Case, order: &[usize], wire: Wire) -> Self {
        let numbers: Vec<u64> = case.replicas.values().map(|writer| writer.id).collect();
        let numbers = order.iter().map(|place| ReplicaId::from_u128(numbers[*place].into()));
        let ids: Ids = case.replicas.keys().cloned().zip(numbers).collect();
        let writer = |(name, writer): (&String, &Writer)| {
            (name.clone(), Replica::with_clock(ids[name], FixedClock(writer.clock_ms)))
        };
        let writers = case.replicas.iter().map(writer).collect();
        let docs = ids.keys().map(|name| (name.clone(), Doc::default())).collect();
        let (deltas, delta_indices, observations) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        Self { ids, writers, docs, deltas, delta_indices, observations, wire }
    }

    fn step(&mut self, step: &Step, context: &str) {
        match step {
            Step {
                at: Some(at),
                call: Some(call),
                all: None,
                observe: None,
                deliver: None,
                merge: None,
                ..
            } => {
                let call = std::iter::once(call.as_str().into()).chain(step.args.iter().cloned()).collect();
                self.apply_calls(at, &[call], step, context);
            }
            Step {
                at: Some(at),
                call: None,
                all: Some(calls),
                observe: None,
                deliver: None,
                merge: None,
                ..
            } => {
                self.apply_calls(at, calls, step, context);
            }
            Step { at: Some(at), call: None, all: None, observe: Some(screen), .. } => {
                let observed = self.doc(at).observe();
                assert!(
                    self.observations.insert(screen.clone(), observed).is_none(),
                    "two screens named {screen}"
                );
            }
            Step { at: None, deliver: Some(names), to: Some(to), merge: None, .. } => {
                for name in names {
                    let delta = self.deltas[self.delta_indices[name]].clone();
                    self.doc(to).merge(delta);
                }
            }
            Step { at: None, deliver: None, merge: Some(from), into: Some(into), .. } => {
                let from = self.docs[from].clone();
                self.doc(into).merge_from(&from);
            }
            _ => unreachable!("{context}: not one kind of step"),
        }
        self.check(step, context);
    }

    fn doc(&mut self, name: &str) -> &mut Doc<T> {
        self.docs.get_mut(name).expect("the case names a replica of its own")
    }

    /// Performs all these calls in one update.
    fn apply_calls(&mut self, at: &str, calls: &[Vec<Value>], step: &Step, context: &str) {
        let doc = self.docs.get_mut(at).expect("the case names a replica of its own");
        let me = self.writers.get_mut(at).expect("every replica writes");
        let observed = step.by.as_ref().map(|screen| &self.observations[screen]);
        let before = doc.clone();
        let done = doc.stage_with(me, observed, |editor| {
            calls.iter().try_for_each(|call| T::apply(&editor, call, &self.ids))
        });
        match done {
            Ok(((), delta)) => {
                assert!(!step.refused, "{context}: should be refused");
                doc.merge(delta.clone());
                self.record_delta(step.name.as_ref(), &delta);
            }
            Err(fail) => {
                assert!(step.refused && matches!(fail, Fail::Refused), "{context}: {fail:?}");
                assert!(*doc == before, "{context}: refused, and yet changed");
            }
        }
    }

    fn record_delta(&mut self, name: Option<&String>, delta: &Delta<T>) {
        let decode = |bytes: Result<Vec<u8>, _>| {
            Delta::decode(&bytes.expect("small deltas encode"), &Limits::default()).expect("own bytes decode")
        };
        if let Some(name) = name {
            assert!(
                self.delta_indices.insert(name.clone(), self.deltas.len()).is_none(),
                "two deltas named {name}"
            );
        }
        self.deltas.push(match self.wire {
            Wire::Memory => delta.clone(),
            Wire::Plain => decode(delta.encode()),
            Wire::Compact => decode(delta.encode_compact()),
        });
    }

    fn check(&self, step: &Step, context: &str) {
        for (name, value) in step.expect.iter().flatten() {
            assert_eq!(self.docs[name].read(), *value, "{context}, at {name}");
        }
        for (name, value) in step.siblings.iter().flatten() {
            assert_eq!(self.docs[name].listed().as_ref(), Some(value), "{context}, siblings at {name}");
        }
    }
}
