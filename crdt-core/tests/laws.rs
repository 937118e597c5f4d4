//! The merge laws. They are a program of their own, because the README runs them, and `api` compiles for minutes.
//!
//! This file states commutativity, associativity and idempotence for the five basic types. `kit/laws.rs` checks each
//! [`Law`](crdt_core::laws::Law) for more types, with deltas that are lost, repeated and reordered. Replicas can agree on a
//! wrong value, so `kit/values.rs` compares their values with specifications. `model/` compares the five
//! types with a model that fits on one page.
//!
//! The histories are the same in each run. `PROPTEST_RNG_SEED` selects others, and `PROPTEST_CASES` sets their number.
//! `bash .ci/full laws` draws a seed.

mod kit;
mod model;
mod size;

use crdt_core::clock::Clock;
use crdt_core::laws::Subject;
use crdt_core::{Crdt, Doc, GCounter, LwwMap, LwwRegister, OrSet, PnCounter, Replica, ReplicaId};
use proptest::prelude::*;

macro_rules! merge_laws {
    ($($name:ident: $crdt:ty,)+) => {$(
        mod $name {
            use super::*;

            proptest! {
                #![proptest_config(size::cases(256))]

                #[test]
                fn merge_is_commutative(history in histories::<$crdt>()) {
                    let [x, y, _] = &play::<$crdt>(&history);
                    assert_same::<$crdt>(&merge(x, y), &merge(y, x));
                }

                #[test]
                fn merge_is_associative(history in histories::<$crdt>()) {
                    let [x, y, z] = &play::<$crdt>(&history);
                    assert_same::<$crdt>(&merge(&merge(x, y), z), &merge(x, &merge(y, z)));
                }

                #[test]
                fn merge_is_idempotent(history in histories::<$crdt>()) {
                    let [x, y, _] = &play::<$crdt>(&history);
                    assert_same::<$crdt>(&merge(x, x), x);
                    assert_same::<$crdt>(&merge(&merge(x, y), y), &merge(x, y));
                }
            }
        }
    )+};
}

merge_laws! {
    g_counter: GCounter,
    pn_counter: PnCounter,
    lww_register: LwwRegister<u8>,
    or_set: OrSet<u8>,
    lww_map: LwwMap<u8, u8>,
}

const REPLICAS: usize = 3;

/// One step of a history. The numbers are those of replicas.
#[derive(Debug)]
enum Step<E> {
    Write { at: usize, edit: E },
    Send { from: usize, to: usize },
}

/// A clock that never advances, so that concurrent writes often have equal timestamps.
struct StoppedClock;

impl Clock for StoppedClock {
    fn now_millis(&mut self) -> u64 {
        0
    }
}

fn histories<S: Subject>() -> impl Strategy<Value = Vec<Step<S::Edit>>> {
    let write = (0..REPLICAS, S::edits()).prop_map(|(at, edit)| Step::Write { at, edit });
    let send = (0..REPLICAS, 0..REPLICAS).prop_map(|(from, to)| Step::Send { from, to });
    prop::collection::vec(prop_oneof![2 => write, 1 => send], 0..30)
}

/// Returns the state of each replica after a history.
fn play<S: Subject>(history: &[Step<S::Edit>]) -> [Doc<S::Crdt>; REPLICAS] {
    let mut writers = [1, 2, 3].map(|id| Replica::with_clock(ReplicaId::from_u128(id), StoppedClock));
    let mut docs: [Doc<S::Crdt>; REPLICAS] = Default::default();
    for step in history {
        match step {
            Step::Write { at, edit } => {
                let _ = docs[*at].update(&mut writers[*at], |editor| S::apply(&editor, edit));
            }
            Step::Send { from, to } => {
                let state = docs[*from].to_delta();
                docs[*to].merge(state);
            }
        }
    }
    docs
}

fn merge<T: Crdt + Clone>(left: &Doc<T>, right: &Doc<T>) -> Doc<T> {
    let mut merged = left.clone();
    merged.merge_from(right);
    merged
}

#[track_caller]
fn assert_same<S: Subject>(left: &Doc<S::Crdt>, right: &Doc<S::Crdt>) {
    assert_eq!(S::show(left), S::show(right), "the visible values differ");
    assert_eq!(left.to_delta(), right.to_delta(), "the entries or the causal contexts differ");
}
