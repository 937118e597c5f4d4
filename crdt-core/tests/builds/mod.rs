//! Data that passes between builds with different types.

mod in_part;
mod new_fields;
mod readable;
mod without_texts;

use crdt_core::codec::{Limits, Wire};
use crdt_core::{Delta, Doc, Replica, ReplicaId};

fn replica(id: u128) -> Replica {
    Replica::new(ReplicaId::from_u128(id))
}

fn load<T: Wire>(bytes: &[u8]) -> Doc<T> {
    Doc::decode(bytes, &Limits::default()).expect("the bytes fit the type")
}

fn carry<A: Wire, B: Wire>(delta: &Delta<A>) -> Delta<B> {
    Delta::decode(&delta.encode().expect("it has bytes"), &Limits::default()).expect("the bytes fit the type")
}
