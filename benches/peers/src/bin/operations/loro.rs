//! The crate `loro`: a map in a document. A register or single counter is a map with one key.

use loro::{Container, ExportMode, LoroDoc, LoroMap, LoroValue, ValueOrContainer, VersionVector};

use crate::contender::{Contender, Merge, same};
use crate::workload::{Key, Kind, Value, id, pack};

const ATTACHED: &str = "the container is in a document";

pub fn make(kind: Kind, replica: usize) -> Option<Box<dyn Contender>> {
    let doc = LoroDoc::new();
    let loro = Loro { kind, replica, map: doc.get_map("map"), doc };
    loro.act_as(replica);
    Some(Box::new(loro))
}

struct Loro {
    kind: Kind,
    replica: usize,
    doc: LoroDoc,
    map: LoroMap,
}

impl Loro {
    /// The crate's ids have 64 bits.
    fn act_as(&self, replica: usize) {
        self.doc.set_peer_id(id(replica) as u64).expect("the id is not the reserved one");
    }

    fn put(&self, key: &str, value: Value) {
        let value = match value {
            Value::Count(amount) => {
                let counter = self.map.ensure_mergeable_counter(key).expect("the map has only counters");
                return counter.increment(amount as f64).expect(ATTACHED);
            }
            Value::Member(number) => LoroValue::from(number),
            Value::Text(text) => LoroValue::from(text),
            Value::Record(record) => LoroValue::Binary(pack(&record).into()),
            Value::Bytes(bytes) => LoroValue::Binary(bytes.into()),
        };
        self.map.insert(key, value).expect(ATTACHED);
    }

    fn updates_since(&self, version: &VersionVector) -> Vec<u8> {
        self.doc.export(ExportMode::updates(version)).expect("the document has its history")
    }
}

impl Contender for Loro {
    fn write(&mut self, key: &Key, value: Value) {
        self.put(key, value);
        self.doc.commit();
    }

    fn fill(&mut self, writes: Vec<(Key, Value)>) {
        for (key, value) in writes {
            self.put(&key, value);
        }
        self.doc.commit();
    }

    fn write_as(&mut self, replica: usize, key: &Key, value: Value) {
        self.act_as(replica);
        self.write(key, value);
        self.act_as(self.replica);
    }

    fn remove(&mut self, key: &Key) {
        self.map.delete(key).expect(ATTACHED);
        self.doc.commit();
    }

    fn read(&self, key: &Key) -> Option<Value> {
        match self.map.get(key)? {
            ValueOrContainer::Container(Container::Counter(counter)) => {
                Some(Value::Count(counter.get() as i64))
            }
            ValueOrContainer::Value(LoroValue::I64(_)) => Some(Value::PRESENT),
            ValueOrContainer::Value(LoroValue::String(text)) => Some(Value::Text(text.as_str().to_owned())),
            ValueOrContainer::Value(LoroValue::Binary(bytes)) => Some(self.kind.unpack(&bytes)),
            _ => None,
        }
    }

    fn count(&self) -> usize {
        self.map.len()
    }

    fn encode(&self) -> Vec<u8> {
        self.doc.export(ExportMode::Snapshot).expect("the document has its history")
    }

    fn decode(&mut self, bytes: &[u8]) {
        self.receive(bytes);
    }

    fn as_replica(&mut self) -> Option<&mut dyn Merge> {
        Some(self)
    }
}

impl Merge for Loro {
    fn send(&mut self, key: &Key, value: Value) -> Vec<u8> {
        let before = self.doc.oplog_vv();
        self.write(key, value);
        self.updates_since(&before)
    }

    fn receive(&mut self, delta: &[u8]) {
        self.doc.import(delta).expect("the bytes are its own");
    }

    fn merge(&mut self, other: &dyn Contender) {
        self.receive(&same::<Self>(other).updates_since(&self.doc.oplog_vv()));
    }
}
