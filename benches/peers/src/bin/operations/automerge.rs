//! The crate `automerge`: the root map of a document. A register or single counter is a map with one key.

use automerge::transaction::Transactable;
use automerge::{ActorId, Change, ROOT, ReadDoc, ScalarValue};

use crate::contender::{Contender, Merge, same};
use crate::workload::{Key, Kind, Value, id, pack};

const IS_MAP: &str = "the root is a map";
const OWN_BYTES: &str = "the bytes are its own";

pub fn make(kind: Kind, replica: usize) -> Option<Box<dyn Contender>> {
    Some(Box::new(Automerge { kind, replica, doc: automerge::Automerge::new().with_actor(actor(replica)) }))
}

fn actor(replica: usize) -> ActorId {
    ActorId::from(&id(replica).to_be_bytes()[..])
}

struct Automerge {
    kind: Kind,
    replica: usize,
    doc: automerge::Automerge,
}

impl Automerge {
    fn commit<'a>(&mut self, writes: impl IntoIterator<Item = (&'a str, Value)>) {
        let mut transaction = self.doc.transaction();
        for (key, value) in writes {
            let value = match value {
                Value::Count(amount) if transaction.get(ROOT, key).expect(IS_MAP).is_some() => {
                    transaction.increment(ROOT, key, amount).expect("the map has only counters");
                    continue;
                }
                Value::Count(amount) => ScalarValue::counter(amount),
                Value::Member(number) => ScalarValue::Int(number),
                Value::Text(text) => ScalarValue::from(text),
                Value::Record(record) => ScalarValue::Bytes(pack(&record)),
                Value::Bytes(bytes) => ScalarValue::Bytes(bytes),
            };
            transaction.put(ROOT, key, value).expect(IS_MAP);
        }
        transaction.commit();
    }
}

impl Contender for Automerge {
    fn write(&mut self, key: &Key, value: Value) {
        self.commit([(key.as_str(), value)]);
    }

    fn fill(&mut self, writes: Vec<(Key, Value)>) {
        self.commit(writes.iter().map(|(key, value)| (key.as_str(), value.clone())));
    }

    fn write_as(&mut self, replica: usize, key: &Key, value: Value) {
        self.doc.set_actor(actor(replica));
        self.write(key, value);
        self.doc.set_actor(actor(self.replica));
    }

    fn remove(&mut self, key: &Key) {
        let mut transaction = self.doc.transaction();
        transaction.delete(ROOT, key.as_str()).expect(IS_MAP);
        transaction.commit();
    }

    fn read(&self, key: &Key) -> Option<Value> {
        let (automerge::Value::Scalar(scalar), _) = self.doc.get(ROOT, key.as_str()).expect(IS_MAP)? else {
            return None;
        };
        match &*scalar {
            ScalarValue::Counter(counter) => Some(Value::Count(counter.into())),
            ScalarValue::Int(_) => Some(Value::PRESENT),
            ScalarValue::Str(text) => Some(Value::Text(text.as_str().to_owned())),
            ScalarValue::Bytes(bytes) => Some(self.kind.unpack(bytes)),
            _ => None,
        }
    }

    fn count(&self) -> usize {
        self.doc.length(ROOT)
    }

    /// The other contenders do not deflate their states either.
    fn encode(&self) -> Vec<u8> {
        self.doc.save_nocompress()
    }

    fn decode(&mut self, bytes: &[u8]) {
        self.doc = automerge::Automerge::load(bytes).expect(OWN_BYTES).with_actor(actor(self.replica));
    }

    fn as_replica(&mut self) -> Option<&mut dyn Merge> {
        Some(self)
    }
}

impl Merge for Automerge {
    fn send(&mut self, key: &Key, value: Value) -> Vec<u8> {
        self.write(key, value);
        self.doc.get_last_local_change().expect("it has just been made").raw_bytes().to_vec()
    }

    fn receive(&mut self, delta: &[u8]) {
        let change = Change::from_bytes(delta.to_vec()).expect(OWN_BYTES);
        self.doc.apply_changes([change]).expect(OWN_BYTES);
    }

    fn merge(&mut self, other: &dyn Contender) {
        let changes = self.doc.get_changes_added(&same::<Self>(other).doc);
        self.doc.apply_changes(changes).expect(OWN_BYTES);
    }
}
