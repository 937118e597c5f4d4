//! Documents, deltas and undo logs in the common formats of serde.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use crdt_core::{Delta, Doc, LwwMap, Observed, UndoLog};
use serde::{Deserialize, Serialize};

use crate::support::replica;

type Notes = LwwMap<String, String>;

#[derive(Serialize, Deserialize)]
struct Saved {
    doc: Doc<Notes>,
    delta: Delta<Notes>,
    log: UndoLog<Notes>,
    observed: Observed,
}

fn check(round_trip: fn(&Saved) -> Saved) {
    for bytes in [0, 4_097, 1 << 20] {
        let mut me = replica(1);
        let mut doc = Doc::<Notes>::new();
        let mut log = UndoLog::new();
        let text = "x".repeat(bytes);
        let delta = log.update(&mut doc, &mut me, |notes| notes.insert("a".into(), text.clone()));
        assert!(doc.encode().unwrap().len() > bytes);
        let mut loaded = round_trip(&Saved { observed: doc.observe(), doc, delta, log });
        for doc in [&loaded.doc, &loaded.delta.into()] {
            assert!(doc.get("a") == Some(&text));
        }
        assert_eq!(loaded.observed, loaded.doc.observe());
        loaded.log.undo(&mut loaded.doc, &mut me);
        assert!(loaded.doc.is_empty());
    }
}

#[test]
fn a_megabyte_round_trips_through_json() {
    check(|saved| serde_json::from_slice(&serde_json::to_vec(saved).unwrap()).unwrap());
}

#[test]
fn a_megabyte_round_trips_through_messagepack() {
    check(|saved| rmp_serde::from_slice(&rmp_serde::to_vec(saved).unwrap()).unwrap());
}

#[test]
fn a_megabyte_round_trips_through_postcard() {
    check(|saved| postcard::from_bytes(&postcard::to_allocvec(saved).unwrap()).unwrap());
}

#[test]
fn a_megabyte_round_trips_through_cbor() {
    check(|saved| {
        let mut bytes = Vec::new();
        ciborium::into_writer(saved, &mut bytes).unwrap();
        ciborium::from_reader(&*bytes).unwrap()
    });
}
