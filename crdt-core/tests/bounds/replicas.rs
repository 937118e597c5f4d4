//! Many replicas in any order. The cost must be linear, not quadratic.

use crdt_core::clock::CausalContext;
use crdt_core::codec::Limits;
use crdt_core::{Delta, Doc, Dot, OrSet, Replica, ReplicaId};

use super::retained_bytes;
use crate::timing::{assert_linear, time};

/// The number of replicas per unit of size. Moving a replica in a list is cheap, so it takes many to see the
/// cost.
const SCALE: usize = 4;

fn id(n: usize) -> ReplicaId {
    ReplicaId::from_u128(n as u128)
}

/// Creates one dot per replica, with the largest id first.
fn descending_context(ids: impl DoubleEndedIterator<Item = usize>) -> CausalContext {
    ids.rev().map(|n| Dot::new(id(n), 1)).collect()
}

#[test]
fn contexts_of_many_replicas_take_linear_time_in_any_order() {
    assert_linear("in falling order", |size| {
        time(|| assert_eq!(descending_context(0..size * SCALE).len(), (size * SCALE) as u64))
    });
    assert_linear("all of one before all of the other", |size| {
        let (low, mut high) =
            (descending_context(0..size * SCALE), descending_context(size * SCALE..2 * size * SCALE));
        time(|| assert!(high.union_with(&low)))
    });
}

/// Returns a delta that removes the first dot of a replica.
fn removal_delta(n: usize) -> Delta<OrSet<usize>> {
    let bytes = [&[1, 1][..], id(n).as_bytes(), &[0, 1, 0, 0]].concat();
    Delta::decode(&bytes, &Limits::default()).unwrap()
}

#[test]
fn documents_of_many_replicas_take_linear_time_in_any_order() {
    assert_linear("of nothing but what is gone", |size| {
        let mut doc = Doc::<OrSet<usize>>::default();
        (0..size * SCALE).rev().for_each(|n| _ = doc.merge(removal_delta(n)));
        time(|| {
            assert_eq!(doc.context().replicas(), size * SCALE);
            assert!(doc.encode_content().unwrap().len() > 16 * size * SCALE);
        })
    });
    assert_linear("in a state transfer", |size| {
        let mut doc = Doc::<OrSet<usize>>::default();
        (0..size).for_each(|n| _ = doc.merge(removal_delta(n)));
        time(|| {
            let mut transfer = doc.walk(&CausalContext::default(), 0);
            let chunks = std::iter::from_fn(|| transfer.next_chunk(&doc, 64, usize::MAX, |_| 0));
            assert_eq!(chunks.map(|chunk| chunk.dead().replicas()).sum::<usize>(), size);
        })
    });
    assert_linear("of elements that are taken out", |size| {
        let mut doc = Doc::<OrSet<usize>>::default();
        for n in (0..size * SCALE).rev() {
            let _ = doc.update(&mut Replica::new(id(n)), |set| set.insert(n));
        }
        let mut me = Replica::new(id(size * SCALE));
        time(|| assert_eq!(doc.update(&mut me, |set| set.clear()).dead().replicas(), size * SCALE))
    });
}

/// Each incarnation writes the same element, and so supersedes the entry of the previous one.
#[test]
fn a_replica_without_live_entries_takes_little_memory() {
    const INCARNATIONS: usize = 16_000;
    let (bytes, doc) = retained_bytes(|| {
        let mut doc = Doc::<OrSet<u8>>::default();
        for incarnation in 0..INCARNATIONS {
            let _ = doc.update(&mut Replica::new(id(incarnation)), |set| set.insert(7));
        }
        doc
    });
    assert_eq!((doc.live_len(), doc.context().replicas()), (1, INCARNATIONS));
    assert!(bytes <= 24 * INCARNATIONS, "{} bytes for each id", bytes / INCARNATIONS);
}
