//! Functions that the tests of several modules use.

use crdt_core::codec::{Limits, Wire};
use crdt_core::{Delta, Doc, Replica, ReplicaId};

pub(crate) fn replica(id: u128) -> Replica {
    Replica::new(ReplicaId::from_u128(id))
}

/// Converts a delta through bytes, as between two builds.
pub(crate) fn pass<A: Wire, B: Wire>(delta: &Delta<A>) -> Delta<B> {
    Delta::decode(&delta.encode().expect("it has bytes"), &Limits::default()).expect("the bytes fit the type")
}

/// Encodes and decodes a delta.
pub(crate) fn through_bytes<T: Wire>(delta: &Delta<T>) -> Delta<T> {
    pass(delta)
}

/// Merges the whole states into an empty document.
pub(crate) fn by_states<T: Wire>(docs: &[&Doc<T>]) -> Doc<T> {
    let mut joined = Doc::<T>::default();
    for doc in docs {
        joined.merge_from(doc);
    }
    joined
}

/// Merges the states into an empty document, by state transfers with one entry in each chunk.
pub(crate) fn by_transfers<T: Wire>(docs: &[&Doc<T>]) -> Doc<T> {
    let mut joined = Doc::<T>::default();
    for doc in docs {
        let mut transfer = doc.walk(&joined.context(), usize::MAX);
        while let Some(chunk) = transfer.next_chunk(doc, 1, usize::MAX, |_| 0) {
            joined.merge(chunk);
        }
    }
    joined
}
