//! One replica with a real document.

use crdt_core::codec::Limits;
use crdt_core::{Crdt, Delta, Doc, MvRegister, OrSet, PnCounter, Replica, ReplicaId, Text};

use super::oracle::{Edit, Value, WriteId};

#[derive(Crdt)]
struct Fields {
    set: OrSet<u8>,
    register: MvRegister<u8>,
    text: Text,
    counter: PnCounter,
}

pub(super) struct RunningReplica {
    doc: Doc<Fields>,
    writer: Replica,
    /// The name of the next write.
    next: WriteId,
    last_write: Option<(WriteId, Delta<Fields>)>,
}

impl RunningReplica {
    pub(super) fn new(replica: u8) -> Self {
        let next = WriteId { replica, incarnation: 0, index: 0 };
        Self { doc: Doc::with_key([0; 16]), writer: writer(next), next, last_write: None }
    }

    pub(super) fn write(&mut self, edit: Edit) {
        let name = self.next;
        let delta = self.doc.update(&mut self.writer, |fields| match edit {
            Edit::Add => {
                fields.set.insert(0);
                fields.register.set(name.number());
                fields.text.insert(0, &char::from(b'A' + name.number()).to_string().repeat(2));
                fields.counter.add(name.bit().into());
            }
            Edit::Remove => {
                fields.set.remove(&0);
                fields.register.clear();
                fields.text.clear();
                fields.counter.sub(name.bit().into());
            }
        });
        self.next.index += 1;
        self.last_write = Some((name, delta));
    }

    pub(super) fn merge(&mut self, delta: &[u8]) {
        self.doc.merge(Delta::decode(delta, &Limits::default()).expect("an encoded delta is readable"));
    }

    pub(super) fn merge_from(&mut self, other: &Self) {
        self.doc.merge_from(&other.doc);
    }

    /// Loads the document from its bytes, and takes a new replica id (I7).
    pub(super) fn restart(&mut self) {
        self.doc = Doc::decode(&self.bytes(), &Limits::default()).expect("an encoded document is readable");
        self.next.incarnation += 1;
        self.writer = writer(self.next);
    }

    /// Returns the name and the encoded delta of the last write.
    pub(super) fn take_last_write(&mut self) -> (WriteId, Vec<u8>) {
        let (name, delta) = self.last_write.take().expect("the caller has written");
        (name, delta.encode().expect("numbers can be encoded"))
    }

    pub(super) fn read(&self) -> Value {
        let mut register: Vec<u8> = self.doc.register.siblings().copied().collect();
        let mut text: Vec<u8> = self.text().bytes().map(|letter| letter - b'A').collect();
        register.sort_unstable();
        text.sort_unstable();
        Value { is_in_set: self.doc.set.contains(&0), register, text, counter: self.doc.counter.value() }
    }

    pub(super) fn text(&self) -> String {
        self.doc.text.to_string()
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        self.doc.encode_content().expect("numbers can be encoded")
    }
}

fn writer(WriteId { replica, incarnation: start, .. }: WriteId) -> Replica {
    Replica::new(ReplicaId::from_u128(u128::from_le_bytes([1 + replica + 3 * start; 16])))
}
