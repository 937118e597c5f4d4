//! Checks the visible values of each type as literals. Concurrent writes run in both orders of replica ids
//! and of delivery, by deltas and by whole states.

mod bounded;
mod bytes;
mod expiring;
mod flags;
mod ids;
mod incomplete;
mod inspection;
mod observed;
mod printed;
mod registers;
mod renamed;
mod reused_keys;
mod serialize;
mod sets;
mod stamps;
mod unseen;

use std::fmt::Debug;

use crdt_core::codec::{Limits, Wire};
use crdt_core::{Crdt, Delta, Doc, Replica, ReplicaId};

use crate::support::replica;

/// The edits of one replica to a value.
type Edit<'f, T> = &'f dyn Fn(<T as Crdt>::Editor<'_>);

/// All replicas have seen `before`. Then one replica does `left` and another one does `right`. Both, and a
/// third replica without edits, must then read the same. The order of the ids and the path of the updates
/// must not matter. Returns the value that they read.
fn concurrently<T: Wire + Clone, R: PartialEq + Debug>(
    before: Edit<'_, T>,
    left: Edit<'_, T>,
    right: Edit<'_, T>,
    read: impl Fn(&T) -> R,
) -> R {
    let [one, other] = [(1, 2), (2, 1)].map(|(left_id, right_id)| {
        let mut founder = Replica::new(ReplicaId::from_u128(9));
        let mut replicas = [left_id, right_id].map(|id| Replica::new(ReplicaId::from_u128(id)));
        let mut start = Doc::<T>::default();
        let _ = start.update(&mut founder, before);
        let mut docs = [start.clone(), start.clone()];
        let first = docs[0].update(&mut replicas[0], left);
        let second = docs[1].update(&mut replicas[1], right);
        assert_convergence(&start, &docs, [first, second], &read)
    });
    assert_eq!(one, other, "the replica ids must not decide");
    one
}

/// Merges in every possible way, and returns the value that all replicas read.
fn assert_convergence<T: Wire + Clone, R: PartialEq + Debug>(
    start: &Doc<T>,
    docs: &[Doc<T>; 2],
    [first, second]: [Delta<T>; 2],
    read: &impl Fn(&T) -> R,
) -> R {
    let merged = |base: &Doc<T>, deltas: &[&Delta<T>]| {
        let mut doc = base.clone();
        for delta in deltas {
            doc.merge((*delta).clone());
            let bytes = delta.encode().expect("plain values have bytes");
            doc.merge(Delta::decode(&bytes, &Limits::default()).expect("what was written is read"));
        }
        doc
    };
    let mut by_state = docs[0].clone();
    by_state.merge_from(&docs[1]);
    let empty = Doc::<T>::default();
    let whole = start.to_delta();
    let all = [
        by_state,
        merged(&docs[0], &[&second]),
        merged(&docs[1], &[&first]),
        merged(start, &[&first, &second]),
        merged(start, &[&second, &first, &second]),
        merged(&empty, &[&second, &first, &whole]),
    ];
    for doc in &all {
        assert_eq!(doc.fingerprint(), all[0].fingerprint());
        assert_eq!(read(doc), read(&all[0]));
    }
    read(&all[0])
}
