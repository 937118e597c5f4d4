//! The crate `crdts`, with actors of 128 bits as in `crdt-core`, and MessagePack as its encoding.

use std::convert::Infallible;
use std::fmt::Debug;

use crdts::{CmRDT, CvRDT, GCounter, LWWReg, Map, Orswot, PNCounter, ResetRemove, VClock, map};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::contender::{Contender, Merge, same};
use crate::workload::{Form, Key, Kind, Payload, Profile, Value, id, pack, unpack};

pub fn make(kind: Kind, replica: usize) -> Option<Box<dyn Contender>> {
    Some(match kind {
        Kind::GCounter => boxed::<GCounter<u128>>(replica),
        Kind::PnCounter => boxed::<PNCounter<u128>>(replica),
        Kind::Register(Form::Text) => boxed::<Register<String>>(replica),
        Kind::Register(Form::Record) => boxed::<Register<Profile>>(replica),
        Kind::Register(Form::Bytes) => boxed::<Register<Vec<u8>>>(replica),
        Kind::Set => boxed::<Orswot<Key, u128>>(replica),
        Kind::Map(Form::Text) => boxed::<Map<Key, Register<String>, u128>>(replica),
        Kind::Map(Form::Record) => boxed::<Map<Key, Register<Profile>, u128>>(replica),
        Kind::Map(Form::Bytes) => boxed::<Map<Key, Register<Vec<u8>>, u128>>(replica),
        Kind::CounterMap => boxed::<Map<Key, PNCounter<u128>, u128>>(replica),
    })
}

fn boxed<T: Calls>(replica: usize) -> Box<dyn Contender> {
    Box::new(Actor { state: T::default(), me: id(replica) })
}

struct Actor<T> {
    state: T,
    me: u128,
}

impl<T: Calls> Actor<T> {
    /// Applies an operation, and keeps a copy for the other replicas, as `Doc::update` does.
    fn apply(&mut self, op: T::Op) -> T::Op {
        self.state.apply(op.clone());
        std::hint::black_box(op)
    }
}

impl<T: Calls> Contender for Actor<T> {
    fn write(&mut self, key: &Key, value: Value) {
        self.apply(self.state.write(self.me, key, value));
    }

    fn write_as(&mut self, replica: usize, key: &Key, value: Value) {
        self.apply(self.state.write(id(replica), key, value));
    }

    fn remove(&mut self, key: &Key) {
        self.apply(self.state.delete(key));
    }

    fn read(&self, key: &Key) -> Option<Value> {
        self.state.value(key)
    }

    fn count(&self) -> usize {
        self.state.count()
    }

    fn encode(&self) -> Vec<u8> {
        pack(&self.state)
    }

    fn decode(&mut self, bytes: &[u8]) {
        self.state = unpack(bytes);
    }

    fn as_replica(&mut self) -> Option<&mut dyn Merge> {
        Some(self)
    }
}

impl<T: Calls> Merge for Actor<T> {
    fn send(&mut self, key: &Key, value: Value) -> Vec<u8> {
        pack(&self.apply(self.state.write(self.me, key, value)))
    }

    fn receive(&mut self, delta: &[u8]) {
        self.state.apply(unpack(delta));
    }

    /// The crate's merge consumes the other state.
    fn merge(&mut self, other: &dyn Contender) {
        self.state.merge(same::<Self>(other).state.clone());
    }
}

/// The calls of one type. Writes return an operation without applying it.
trait Calls:
    CmRDT<Op: Clone + Serialize + DeserializeOwned>
    + CvRDT
    + Clone
    + Default
    + Serialize
    + DeserializeOwned
    + 'static
{
    fn write(&self, me: u128, key: &Key, value: Value) -> Self::Op;

    fn delete(&self, _key: &Key) -> Self::Op {
        unreachable!("only types with keys get removals")
    }

    fn value(&self, key: &Key) -> Option<Value>;

    fn count(&self) -> usize {
        1
    }
}

impl Calls for GCounter<u128> {
    fn write(&self, me: u128, _: &Key, value: Value) -> Self::Op {
        self.inc_many(me, value.amount().unsigned_abs())
    }

    fn value(&self, _: &Key) -> Option<Value> {
        self.read().try_into().ok().map(Value::Count)
    }
}

impl Calls for PNCounter<u128> {
    fn write(&self, me: u128, _: &Key, value: Value) -> Self::Op {
        let steps = value.amount().unsigned_abs();
        if value.amount() < 0 { self.dec_many(me, steps) } else { self.inc_many(me, steps) }
    }

    fn value(&self, _: &Key) -> Option<Value> {
        self.read().try_into().ok().map(Value::Count)
    }
}

impl<V: Payload> Calls for Register<V> {
    /// The crate has no clock, so the marker is a version number.
    fn write(&self, me: u128, _: &Key, value: Value) -> Self {
        Self(LWWReg { val: V::of(value), marker: (self.0.marker.0 + 1, me) })
    }

    fn value(&self, _: &Key) -> Option<Value> {
        Some(self.0.val.to_value())
    }
}

impl Calls for Orswot<Key, u128> {
    fn write(&self, me: u128, key: &Key, _: Value) -> Self::Op {
        self.add(key.clone(), self.read_ctx().derive_add_ctx(me))
    }

    fn delete(&self, key: &Key) -> Self::Op {
        self.rm(key.clone(), self.contains(key).derive_rm_ctx())
    }

    fn value(&self, key: &Key) -> Option<Value> {
        self.contains(key).val.then_some(Value::PRESENT)
    }

    fn count(&self) -> usize {
        self.iter().count()
    }
}

impl<V: Calls + Debug + ResetRemove<u128>> Calls for Map<Key, V, u128>
where
    map::Op<Key, V, u128>: Clone + Serialize + DeserializeOwned,
{
    fn write(&self, me: u128, key: &Key, value: Value) -> Self::Op {
        self.update(key.clone(), self.read_ctx().derive_add_ctx(me), |inner, _| inner.write(me, key, value))
    }

    fn delete(&self, key: &Key) -> Self::Op {
        self.rm(key.clone(), self.get(key).derive_rm_ctx())
    }

    fn value(&self, key: &Key) -> Option<Value> {
        self.get(key).val?.value(key)
    }

    fn count(&self) -> usize {
        self.len().val
    }
}

/// A register that the crate's map accepts as a value. `LWWReg` lacks the reset that `Map` requires. The reset matters
/// only for a removal that is concurrent with a write, and the benchmark has none.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Register<V>(LWWReg<V, (u64, u128)>);

impl<V> ResetRemove<u128> for Register<V> {
    fn reset_remove(&mut self, _clock: &VClock<u128>) {}
}

impl<V: PartialEq> CmRDT for Register<V> {
    type Op = Self;
    type Validation = Infallible;

    fn validate_op(&self, _op: &Self) -> Result<(), Infallible> {
        Ok(())
    }

    fn apply(&mut self, op: Self) {
        self.0.merge(op.0);
    }
}

impl<V: PartialEq> CvRDT for Register<V> {
    type Validation = Infallible;

    fn validate_merge(&self, _other: &Self) -> Result<(), Infallible> {
        Ok(())
    }

    fn merge(&mut self, other: Self) {
        self.0.merge(other.0);
    }
}
