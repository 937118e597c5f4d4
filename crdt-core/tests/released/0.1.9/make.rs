//! Wrote `creations.crdt`, with `serde_json` and `crdt-core` of release 0.1.9 (commit 283c1174).
//! Never replace the file with that of a later commit.
//!
//! The file has a `Json` that two hosts have created concurrently, each with a text and with a field of its own.

use crdt_core::json::Value;
use crdt_core::{Doc, Json, Replica, ReplicaId};

fn main() {
    let kinds = serde_json::from_str(r#"{"/note": "text"}"#).unwrap();
    let mut merged = Doc::<Json>::new();
    for (id, key) in [(1, "city"), (2, "phone")] {
        let mut doc = Doc::<Json>::new();
        let _ = doc.update(&mut Replica::new(ReplicaId::from_u128(id)), |json| {
            json.begin_creation();
            json.with_kinds(&kinds).set(Value::from([("note", "Hi"), (key, "x")])).unwrap();
            json.end_creation();
        });
        merged.merge_from(&doc);
    }
    merged.merge(merged.repair_repeats(&Default::default(), 100));
    assert_eq!(merged.to_string(), r#"{"city":"x","note":"Hi","phone":"x"}"#);
    std::fs::write("creations.crdt", merged.encode().unwrap()).unwrap();
}
