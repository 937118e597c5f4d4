//! This repository's types, in a `Doc` and on a `Node`.

use std::net::SocketAddr;

use crdt_core::codec::Limits;
use crdt_core::{Delta, Doc, GCounter, LwwMap, LwwRegister, OrMap, OrSet, PnCounter, Replica, ReplicaId};
use crdt_sync::certs::Ca;
use crdt_sync::{Node, Replicated, Written};
use tokio::runtime::{Builder, Runtime};

use crate::contender::{Contender, Merge, same};
use crate::workload::{Form, Key, Kind, Payload, Profile, Value, id};

const ACCEPTED: &str = "the node runs, and the data is valid";
const OWN_BYTES: &str = "the bytes are our own";
const PLAIN: &str = "plain data can be serialised";

macro_rules! of_kind {
    ($wrapper:ident, $kind:expr, $replica:expr) => {
        match $kind {
            Kind::GCounter => $wrapper::<GCounter>::boxed($replica),
            Kind::PnCounter => $wrapper::<PnCounter>::boxed($replica),
            Kind::Register(Form::Text) => $wrapper::<LwwRegister<String>>::boxed($replica),
            Kind::Register(Form::Record) => $wrapper::<LwwRegister<Profile>>::boxed($replica),
            Kind::Register(Form::Bytes) => $wrapper::<LwwRegister<Vec<u8>>>::boxed($replica),
            Kind::Set => $wrapper::<OrSet<Key>>::boxed($replica),
            Kind::Map(Form::Text) => $wrapper::<LwwMap<Key, String>>::boxed($replica),
            Kind::Map(Form::Record) => $wrapper::<LwwMap<Key, Profile>>::boxed($replica),
            Kind::Map(Form::Bytes) => $wrapper::<LwwMap<Key, Vec<u8>>>::boxed($replica),
            Kind::CounterMap => $wrapper::<OrMap<Key, PnCounter>>::boxed($replica),
        }
    };
}

pub fn make_doc(kind: Kind, replica: usize) -> Option<Box<dyn Contender>> {
    Some(of_kind!(OurDoc, kind, replica))
}

pub fn make_node(kind: Kind, replica: usize) -> Option<Box<dyn Contender>> {
    Some(of_kind!(OurNode, kind, replica))
}

struct OurDoc<T: Calls> {
    doc: Doc<T>,
    me: Replica,
}

impl<T: Calls> OurDoc<T> {
    fn new(replica: usize) -> Self {
        Self { doc: Doc::new(), me: Replica::new(ReplicaId::from_u128(id(replica))) }
    }

    fn boxed(replica: usize) -> Box<dyn Contender> {
        Box::new(Self::new(replica))
    }

    fn update(&mut self, key: &Key, value: Value) -> Delta<T> {
        self.doc.update(&mut self.me, |editor| T::write(&editor, key, value))
    }
}

impl<T: Calls> Contender for OurDoc<T> {
    fn write(&mut self, key: &Key, value: Value) {
        let _ = self.update(key, value);
    }

    fn write_as(&mut self, replica: usize, key: &Key, value: Value) {
        if replica == 0 {
            self.write(key, value);
        } else {
            self.doc.merge(Self::new(replica).update(key, value));
        }
    }

    fn remove(&mut self, key: &Key) {
        let _ = self.doc.update(&mut self.me, |editor| T::delete(&editor, key));
    }

    fn read(&self, key: &Key) -> Option<Value> {
        T::read(&self.doc, key)
    }

    fn count(&self) -> usize {
        T::count(&self.doc)
    }

    fn encode(&self) -> Vec<u8> {
        self.doc.encode().expect(PLAIN)
    }

    fn decode(&mut self, bytes: &[u8]) {
        self.doc = Doc::decode(bytes, &Limits::default()).expect(OWN_BYTES);
    }

    fn as_replica(&mut self) -> Option<&mut dyn Merge> {
        Some(self)
    }
}

impl<T: Calls> Merge for OurDoc<T> {
    fn send(&mut self, key: &Key, value: Value) -> Vec<u8> {
        self.update(key, value).encode().expect(PLAIN)
    }

    fn receive(&mut self, delta: &[u8]) {
        self.doc.merge(Delta::decode(delta, &Limits::default()).expect(OWN_BYTES));
    }

    fn merge(&mut self, other: &dyn Contender) {
        self.doc.merge_from(&same::<Self>(other).doc);
    }
}

/// A node with the default settings, without peers and without a store.
struct OurNode<T: Calls> {
    node: Node<T>,
    /// Nothing drives it after the start, so the times cover only the calls.
    _runtime: Runtime,
}

impl<T: Calls> OurNode<T> {
    fn boxed(replica: usize) -> Box<dyn Contender> {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime can start");
        let ca = Ca::generate("peers").expect("the name is valid");
        let identity = ca.issue(&format!("node-{replica}")).expect("the name is valid");
        let builder = Node::<T>::builder().listen(SocketAddr::from(([127, 0, 0, 1], 0))).identity(identity);
        let node = runtime.block_on(builder.on_current_runtime().start()).expect("loopback has a free port");
        Box::new(Self { node, _runtime: runtime })
    }

    fn update(&self, key: &Key, value: Value) -> Written<()> {
        self.node.update(|editor| T::write(&editor, key, value)).expect(ACCEPTED)
    }

    fn import(&self, delta: Delta<T>) {
        self.node.import(delta).expect(ACCEPTED);
    }
}

impl<T: Calls> Contender for OurNode<T> {
    fn write(&mut self, key: &Key, value: Value) {
        self.update(key, value);
    }

    fn write_as(&mut self, replica: usize, key: &Key, value: Value) {
        if replica == 0 {
            self.write(key, value);
        } else {
            self.import(OurDoc::new(replica).update(key, value));
        }
    }

    fn remove(&mut self, key: &Key) {
        self.node.update(|editor| T::delete(&editor, key)).expect(ACCEPTED);
    }

    fn read(&self, key: &Key) -> Option<Value> {
        self.node.read(|doc| T::read(doc, key)).expect(ACCEPTED)
    }

    fn count(&self) -> usize {
        self.node.read(|doc| T::count(doc)).expect(ACCEPTED)
    }

    fn encode(&self) -> Vec<u8> {
        self.node.read(Doc::encode).expect(ACCEPTED).expect(PLAIN)
    }

    fn decode(&mut self, bytes: &[u8]) {
        self.import(Doc::<T>::decode(bytes, &Limits::default()).expect(OWN_BYTES).to_delta());
    }

    fn as_replica(&mut self) -> Option<&mut dyn Merge> {
        Some(self)
    }
}

impl<T: Calls> Merge for OurNode<T> {
    fn send(&mut self, key: &Key, value: Value) -> Vec<u8> {
        let update = self.update(key, value).update.expect("each write changes the document");
        self.node
            .delta_of(update)
            .expect(ACCEPTED)
            .expect("the log has its last update")
            .encode()
            .expect(PLAIN)
    }

    fn receive(&mut self, delta: &[u8]) {
        self.import(Delta::decode(delta, &Limits::default()).expect(OWN_BYTES));
    }

    fn merge(&mut self, other: &dyn Contender) {
        let missing = same::<Self>(other).node.read(|theirs| self.node.read(|mine| theirs.difference(mine)));
        self.import(missing.expect(ACCEPTED).expect(ACCEPTED));
    }
}

/// The calls of one type.
trait Calls: Replicated {
    fn write(editor: &Self::Editor<'_>, key: &Key, value: Value);

    fn delete(_editor: &Self::Editor<'_>, _key: &Key) {
        unreachable!("only types with keys get removals")
    }

    fn read(&self, key: &Key) -> Option<Value>;

    fn count(&self) -> usize {
        1
    }
}

impl Calls for GCounter {
    fn write(counter: &Self::Editor<'_>, _: &Key, value: Value) {
        counter.add(value.amount().unsigned_abs());
    }

    fn read(&self, _: &Key) -> Option<Value> {
        self.value().try_into().ok().map(Value::Count)
    }
}

impl Calls for PnCounter {
    fn write(counter: &Self::Editor<'_>, _: &Key, value: Value) {
        counter.add_signed(value.amount());
    }

    fn read(&self, _: &Key) -> Option<Value> {
        self.value().try_into().ok().map(Value::Count)
    }
}

impl<V: Payload> Calls for LwwRegister<V> {
    fn write(register: &Self::Editor<'_>, _: &Key, value: Value) {
        register.set(V::of(value));
    }

    fn read(&self, _: &Key) -> Option<Value> {
        self.get().map(V::to_value)
    }
}

impl Calls for OrSet<Key> {
    fn write(set: &Self::Editor<'_>, key: &Key, _: Value) {
        set.insert(key.clone());
    }

    fn delete(set: &Self::Editor<'_>, key: &Key) {
        set.remove(key);
    }

    fn read(&self, key: &Key) -> Option<Value> {
        self.contains(key).then_some(Value::PRESENT)
    }

    fn count(&self) -> usize {
        self.len()
    }
}

impl<V: Payload> Calls for LwwMap<Key, V> {
    fn write(map: &Self::Editor<'_>, key: &Key, value: Value) {
        map.insert(key.clone(), V::of(value));
    }

    fn delete(map: &Self::Editor<'_>, key: &Key) {
        map.remove(key);
    }

    fn read(&self, key: &Key) -> Option<Value> {
        self.get(key).map(V::to_value)
    }

    fn count(&self) -> usize {
        self.len()
    }
}

impl Calls for OrMap<Key, PnCounter> {
    fn write(map: &Self::Editor<'_>, key: &Key, value: Value) {
        map.entry(key).add_signed(value.amount());
    }

    fn delete(map: &Self::Editor<'_>, key: &Key) {
        map.remove(key);
    }

    fn read(&self, key: &Key) -> Option<Value> {
        Calls::read(self.get(key)?, key)
    }

    fn count(&self) -> usize {
        self.len()
    }
}
