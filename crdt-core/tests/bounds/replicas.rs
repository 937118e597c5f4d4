//! Many replicas in any order. The cost must be linear, not quadratic.

use crdt_core::clock::CausalContext;
use crdt_core::codec::Limits;
use crdt_core::{Delta, Doc, Dot, OrSet, Replica, ReplicaId};

use super::held;
use crate::timing::{no_square, time};

/// The number of replicas per unit of size. Moving a replica in a list is cheap, so it takes many to see the
/// cost.
const EACH: usize = 4;

fn id(n: usize) -> ReplicaId {
    ReplicaId::from_u128(n as u128)
}

/// Creates one dot per replica, with the largest id first.
fn falling(ids: impl DoubleEndedIterator<Item = usize>) -> CausalContext {
    ids.rev().map(|n| Dot::new(id(n), 1)).collect()
}

#[test]
fn contexts_of_many_replicas_take_linear_time_in_any_order() {
    no_square("in falling order", |size| {
        time(|| assert_eq!(falling(0..size * EACH).len(), (size * EACH) as u64))
    });
    no_square("all of one before all of the other", |size| {
        let (low, mut high) = (falling(0..size * EACH), falling(size * EACH..2 * size * EACH));
        time(|| assert!(high.union_with(&low)))
    });
}

/// Returns a delta that removes the first dot of a replica.
fn gone(n: usize) -> Delta<OrSet<usize>> {
    let bytes = [&[1, 1][..], id(n).as_bytes(), &[0, 1, 0, 0]].concat();
    Delta::decode(&bytes, &Limits::default()).unwrap()
}

#[test]
fn documents_of_many_replicas_take_linear_time_in_any_order() {
    no_square("of nothing but what is gone", |size| {
        let mut doc = Doc::<OrSet<usize>>::default();
        (0..size * EACH).rev().for_each(|n| _ = doc.merge(gone(n)));
        time(|| {
            assert_eq!(doc.context().replicas(), size * EACH);
            assert!(doc.encode().unwrap().len() > 16 * size * EACH);
        })
    });
    no_square("in a state transfer", |size| {
        let mut doc = Doc::<OrSet<usize>>::default();
        (0..size).for_each(|n| _ = doc.merge(gone(n)));
        time(|| {
            let mut walk = doc.walk(&CausalContext::default(), 0);
            let chunks = std::iter::from_fn(|| walk.next_chunk(&doc, 64, usize::MAX, |_| 0));
            assert_eq!(chunks.map(|chunk| chunk.dead().replicas()).sum::<usize>(), size);
        })
    });
    no_square("of elements that are taken out", |size| {
        let mut doc = Doc::<OrSet<usize>>::default();
        for n in (0..size * EACH).rev() {
            let _ = doc.update(&mut Replica::new(id(n)), |set| set.insert(n));
        }
        let mut me = Replica::new(id(size * EACH));
        time(|| assert_eq!(doc.update(&mut me, |set| set.clear()).dead().replicas(), size * EACH))
    });
}

/// Each incarnation writes the same element, and so supersedes the entry of the previous one.
#[test]
fn a_replica_without_live_entries_takes_little_memory() {
    const STARTS: usize = 16_000;
    let (bytes, doc) = held(|| {
        let mut doc = Doc::<OrSet<u8>>::default();
        for start in 0..STARTS {
            let _ = doc.update(&mut Replica::new(id(start)), |set| set.insert(7));
        }
        doc
    });
    assert_eq!((doc.live_len(), doc.context().replicas()), (1, STARTS));
    assert!(bytes <= 24 * STARTS, "{} bytes for each id", bytes / STARTS);
}
