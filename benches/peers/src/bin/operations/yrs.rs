//! The crate `yrs`: a map in a document. A register is a map with one key. The crate has no counter.

use yrs::updates::decoder::Decode;
use yrs::{Any, Doc, Map, MapRef, Out, ReadTxn, StateVector, Transact, TransactionMut, Update};

use crate::contender::{Contender, Merge, same};
use crate::workload::{Key, Kind, Value, id, pack};

pub fn make(kind: Kind, replica: usize) -> Option<Box<dyn Contender>> {
    if kind.is_counter() || kind == Kind::CounterMap {
        return None;
    }
    // The crate's ids have 53 bits.
    let doc = Doc::with_client_id(id(replica) as u64 >> 11);
    Some(Box::new(Yrs { kind, map: doc.get_or_insert_map("map"), doc }))
}

struct Yrs {
    kind: Kind,
    doc: Doc,
    map: MapRef,
}

impl Yrs {
    fn put(&self, transaction: &mut TransactionMut<'_>, key: &str, value: Value) {
        let value = match value {
            Value::Count(_) => unreachable!("`make` rejects counters"),
            Value::Member(number) => Any::from(number),
            Value::Text(text) => Any::from(text),
            Value::Record(record) => Any::from(pack(&record)),
            Value::Bytes(bytes) => Any::from(bytes),
        };
        self.map.insert(transaction, key, value);
    }
}

impl Contender for Yrs {
    fn write(&mut self, key: &Key, value: Value) {
        self.put(&mut self.doc.transact_mut(), key, value);
    }

    fn fill(&mut self, writes: Vec<(Key, Value)>) {
        let mut transaction = self.doc.transact_mut();
        for (key, value) in writes {
            self.put(&mut transaction, &key, value);
        }
    }

    fn remove(&mut self, key: &Key) {
        self.map.remove(&mut self.doc.transact_mut(), key);
    }

    fn read(&self, key: &Key) -> Option<Value> {
        match self.map.get(&self.doc.transact(), key)? {
            Out::Any(Any::Number(_)) => Some(Value::PRESENT),
            Out::Any(Any::String(text)) => Some(Value::Text(text.as_ref().to_owned())),
            Out::Any(Any::Buffer(bytes)) => Some(self.kind.unpack(&bytes)),
            _ => None,
        }
    }

    fn count(&self) -> usize {
        self.map.len(&self.doc.transact()) as usize
    }

    fn encode(&self) -> Vec<u8> {
        self.doc.transact().encode_state_as_update_v1(&StateVector::default())
    }

    fn decode(&mut self, bytes: &[u8]) {
        self.receive(bytes);
    }

    fn as_replica(&mut self) -> Option<&mut dyn Merge> {
        Some(self)
    }
}

impl Merge for Yrs {
    fn send(&mut self, key: &Key, value: Value) -> Vec<u8> {
        let mut transaction = self.doc.transact_mut();
        self.put(&mut transaction, key, value);
        transaction.encode_update_v1()
    }

    fn receive(&mut self, delta: &[u8]) {
        let update = Update::decode_v1(delta).expect("the bytes are its own");
        self.doc.transact_mut().apply_update(update).expect("the update is its own");
    }

    fn merge(&mut self, other: &dyn Contender) {
        let vector = self.doc.transact().state_vector();
        let missing = same::<Self>(other).doc.transact().encode_diff_v1(&vector);
        self.receive(&missing);
    }
}
