//! Texts and lists: the laws, concurrent edits, and the cost of hostile bytes.

mod bytes;
mod callers;
mod compact;
mod interleaving;
mod laws;
mod lists;
mod near_misses;

use crdt_core::codec::Wire;
use crdt_core::{Crdt, Doc, Replica, ReplicaId, Text};

/// A seeded random number generator (xorshift*).
struct Rng(u64);

impl Rng {
    fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33) as usize % end
    }
}

/// A writer with a copy of a document.
struct Person<T: Crdt> {
    doc: Doc<T>,
    me: Replica,
}

impl<T: Crdt + Clone> Person<T> {
    fn new(id: u128) -> Self {
        Self { doc: Doc::default(), me: Replica::new(ReplicaId::from_u128(id)) }
    }

    /// Returns a copy of the document for another writer, or for the same one after a restart.
    fn copy(&self, id: u128) -> Self {
        Self { doc: self.doc.clone(), me: Replica::new(ReplicaId::from_u128(id)) }
    }

    fn edit<R>(&mut self, edit: impl FnOnce(T::Editor<'_>) -> R) -> crdt_core::Delta<T> {
        self.doc.update(&mut self.me, edit)
    }
}

/// Merges all documents into each other. Then all have the same bytes.
fn sync_all<T: Wire + Clone>(people: &mut [Person<T>]) {
    let docs: Vec<_> = people.iter().map(|person| person.doc.clone()).collect();
    for person in &mut *people {
        docs.iter().for_each(|doc| _ = person.doc.merge_from(doc));
    }
    let bytes = people[0].doc.encode().expect("plain values have bytes");
    assert!(people.iter().all(|person| person.doc.encode().as_ref() == Ok(&bytes)));
}

/// Merges all documents and returns the text.
fn merged_text(people: &mut [Person<Text>]) -> String {
    sync_all(people);
    people[0].doc.to_string()
}
