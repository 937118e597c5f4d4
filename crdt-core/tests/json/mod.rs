//! JSON documents: the laws, whole values compared with `serde_json`, and concurrent edits of two replicas.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

mod apart;
mod converting_edits;
mod creations;
mod editing;
mod first_edits;
mod forms;
mod item_kinds;
mod items;
mod journal;
mod kinds;
mod many_strings;
mod merging;
mod numbers;
mod offers;
mod patches;
mod removals;
mod requests;
mod rust_values;
mod trees;
mod whole;

use crdt_core::editor::JsonEditor;
use crdt_core::json::Value;
use crdt_core::{Delta, Doc, Json, Replica, ReplicaId, crdt_laws};

crdt_laws! {
    histories = crate::size::HISTORIES;
    json: Json,
}

/// A user with a copy of a document.
struct Person {
    doc: Doc<Json>,
    me: Replica,
}

impl Person {
    fn new(id: u128) -> Self {
        Self { doc: Doc::default(), me: Replica::new(ReplicaId::from_u128(id)) }
    }

    /// Two users with the same document.
    fn pair(value: serde_json::Value) -> [Self; 2] {
        let (mut ann, mut bob) = (Self::new(1), Self::new(2));
        bob.doc.merge(ann.write(|json| json.set(plain(value)).expect("the value has normal sizes")));
        [ann, bob]
    }

    /// The same with a document as version 0.1.1 writes it: without the rule that removed values stay removed.
    fn old_pair(value: serde_json::Value) -> [Self; 2] {
        let mut people = Self::pair(serde_json::Value::Null);
        people[0].edit(|json| {
            <Json as crdt_core::view::Reset>::reset(&json);
            json.set(plain(value)).unwrap();
        });
        sync_pair(&mut people);
        assert!(!people[1].doc.hides_fragments());
        people
    }

    fn set(&mut self, at: &str, value: serde_json::Value) {
        self.edit(|json| json.set_at(at, plain(value)).unwrap());
    }

    fn add(&mut self, at: &str, amount: i64) {
        self.edit(|json| json.at(at).unwrap().add(amount).unwrap());
    }

    fn remove(&mut self, at: &str) {
        self.edit(|json| json.remove_at(at).unwrap());
    }

    fn conflicts(&self) -> serde_json::Value {
        serde_json::to_value(self.doc.conflicts()).unwrap()
    }

    fn edit(&mut self, edit: impl FnOnce(JsonEditor<'_>)) {
        _ = self.write(edit);
    }

    fn write(&mut self, edit: impl FnOnce(JsonEditor<'_>)) -> Delta<Json> {
        self.doc.update(&mut self.me, edit)
    }

    fn json(&self) -> serde_json::Value {
        serde_json::to_value(&*self.doc).expect("a document is valid JSON")
    }
}

/// Merges both documents into each other, asserts that they converge, and returns their value.
fn sync_pair([ann, bob]: &mut [Person; 2]) -> serde_json::Value {
    let before = ann.doc.clone();
    ann.doc.merge_from(&bob.doc);
    bob.doc.merge_from(&before);
    assert!(ann.doc == bob.doc && ann.doc.encode() == bob.doc.encode());
    assert_eq!(ann.json(), bob.json());
    let loaded = Doc::<Json>::decode(&ann.doc.encode().unwrap(), &Default::default()).unwrap();
    assert_eq!((loaded.value(), loaded.conflicts()), (bob.doc.value(), bob.doc.conflicts()));
    ann.json()
}

fn plain(value: serde_json::Value) -> Value {
    serde_json::from_value(value).expect("serde_json writes JSON")
}
