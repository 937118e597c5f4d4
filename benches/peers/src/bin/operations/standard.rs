//! The standard collections, which do not replicate. A counter or register is a plain variable.

use std::collections::{HashMap, HashSet};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::contender::{Contender, Merge};
use crate::workload::{Form, Key, Kind, Payload, Profile, Value, pack, unpack};

pub fn make(kind: Kind, _replica: usize) -> Option<Box<dyn Contender>> {
    Some(match kind {
        Kind::GCounter | Kind::PnCounter => boxed::<i64>(),
        Kind::Register(Form::Text) => boxed::<Option<String>>(),
        Kind::Register(Form::Record) => boxed::<Option<Profile>>(),
        Kind::Register(Form::Bytes) => boxed::<Option<Vec<u8>>>(),
        Kind::Set => boxed::<HashSet<Key>>(),
        Kind::Map(Form::Text) => boxed::<HashMap<Key, Option<String>>>(),
        Kind::Map(Form::Record) => boxed::<HashMap<Key, Option<Profile>>>(),
        Kind::Map(Form::Bytes) => boxed::<HashMap<Key, Option<Vec<u8>>>>(),
        Kind::CounterMap => boxed::<HashMap<Key, i64>>(),
    })
}

fn boxed<T: Calls>() -> Box<dyn Contender> {
    Box::new(Plain(T::default()))
}

struct Plain<T>(T);

impl<T: Calls> Contender for Plain<T> {
    fn write(&mut self, key: &Key, value: Value) {
        self.0.write(key, value);
    }

    fn remove(&mut self, key: &Key) {
        self.0.delete(key);
    }

    fn read(&self, key: &Key) -> Option<Value> {
        self.0.read(key)
    }

    fn count(&self) -> usize {
        self.0.keys()
    }

    fn encode(&self) -> Vec<u8> {
        pack(&self.0)
    }

    fn decode(&mut self, bytes: &[u8]) {
        self.0 = unpack(bytes);
    }

    fn as_replica(&mut self) -> Option<&mut dyn Merge> {
        None
    }
}

/// The calls of one type.
trait Calls: Default + Serialize + DeserializeOwned + 'static {
    fn write(&mut self, key: &Key, value: Value);

    fn delete(&mut self, _key: &Key) {
        unreachable!("only types with keys get removals")
    }

    fn read(&self, key: &Key) -> Option<Value>;

    fn keys(&self) -> usize {
        1
    }
}

impl Calls for i64 {
    fn write(&mut self, _: &Key, value: Value) {
        *self += value.amount();
    }

    fn read(&self, _: &Key) -> Option<Value> {
        Some(Value::Count(*self))
    }
}

impl<V: Payload> Calls for Option<V> {
    fn write(&mut self, _: &Key, value: Value) {
        *self = Some(V::of(value));
    }

    fn read(&self, _: &Key) -> Option<Value> {
        self.as_ref().map(V::to_value)
    }
}

impl Calls for HashSet<Key> {
    fn write(&mut self, key: &Key, _: Value) {
        self.insert(key.clone());
    }

    fn delete(&mut self, key: &Key) {
        self.remove(key);
    }

    fn read(&self, key: &Key) -> Option<Value> {
        self.contains(key).then_some(Value::PRESENT)
    }

    fn keys(&self) -> usize {
        self.len()
    }
}

impl<V: Calls> Calls for HashMap<Key, V> {
    fn write(&mut self, key: &Key, value: Value) {
        self.entry(key.clone()).or_default().write(key, value);
    }

    fn delete(&mut self, key: &Key) {
        self.remove(key);
    }

    fn read(&self, key: &Key) -> Option<Value> {
        self.get(key)?.read(key)
    }

    fn keys(&self) -> usize {
        self.len()
    }
}
