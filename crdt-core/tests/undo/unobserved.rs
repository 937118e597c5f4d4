//! An engine that records its steps without `UndoStep::observe`.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use std::convert::Infallible;

use crdt_core::editor::JsonEditor;
use crdt_core::inspect::UndoStep;
use crdt_core::json::Value;
use crdt_core::{Doc, Json, Replica, UndoLog};
use serde_json::json;

use super::{Rng, replica};

/// An engine that stages and merges its edits itself.
struct Writer {
    doc: Doc<Json>,
    me: Replica,
}

impl Writer {
    fn new(value: &serde_json::Value) -> Self {
        let mut writer = Self { doc: Doc::default(), me: replica(1) };
        let _ = writer.set(value);
        writer
    }

    fn write(&mut self, edit: &dyn Fn(JsonEditor<'_>)) -> Result<UndoStep<Json>, Infallible> {
        let ((), change) = self.doc.stage(&mut self.me, |json| {
            edit(json);
            Ok::<_, Infallible>(())
        })?;
        let step = UndoStep::new(&self.doc, &change);
        self.doc.merge(change);
        Ok(step)
    }

    fn set(&mut self, value: &serde_json::Value) -> UndoStep<Json> {
        let value: Value = serde_json::from_value(value.clone()).unwrap();
        self.write(&|json| json.set(value.clone()).unwrap()).unwrap()
    }

    fn value(&self) -> serde_json::Value {
        serde_json::to_value(&*self.doc).unwrap()
    }
}

fn random_value(rng: &mut Rng, depth: usize) -> serde_json::Value {
    match rng.below(if depth == 0 { 1 } else { 4 }) {
        0 => json!(rng.below(4)),
        1 => (0..rng.below(3))
            .map(|_| (["a", "b", "id"][rng.below(3)], random_value(rng, depth - 1)))
            .collect(),
        _ => (0..rng.below(4)).map(|_| random_value(rng, depth - 1)).collect(),
    }
}

#[test]
fn a_replaced_list_comes_back_with_its_items() {
    let first = json!({"r": {"list": [1, 2]}});
    let (mut ann, mut log) = (Writer::new(&first), UndoLog::default());
    log.record(ann.set(&json!({"r": 5})));
    let _ = log.undo(&mut ann.doc, &mut ann.me);
    assert_eq!(ann.value(), first);
}

#[test]
fn a_lone_writer_goes_back_and_forth_through_all_values() {
    for seed in 0..crate::size::scaled(120) {
        let mut rng = Rng(seed);
        let mut values: Vec<_> = (0..5).map(|_| json!({"r": random_value(&mut rng, 3)})).collect();
        values.dedup();
        let (mut ann, mut log) = (Writer::new(&values[0]), UndoLog::default());
        for value in &values[1..] {
            log.record(ann.set(value));
        }
        for value in values.iter().rev().skip(1) {
            assert_eq!(log.undo_in(&mut ann, |ann| &ann.doc, Writer::write), Ok(true), "seed {seed}");
            assert_eq!(&ann.value(), value, "seed {seed}, back through {values:?}");
        }
        for value in &values[1..] {
            assert_eq!(log.redo_in(&mut ann, |ann| &ann.doc, Writer::write), Ok(true), "seed {seed}");
            assert_eq!(&ann.value(), value, "seed {seed}, forth through {values:?}");
        }
    }
}

#[test]
fn an_item_that_another_writer_has_removed_stays_removed() {
    let (mut ann, mut log) = (Writer::new(&json!([{"id": 1, "done": true}, 2])), UndoLog::default());
    log.record(ann.set(&json!([{"id": 1}, 2])));
    let _ = ann.doc.update(&mut replica(2), |json| json.remove_at("/0").unwrap());
    log.undo_in(&mut ann, |ann| &ann.doc, Writer::write).unwrap();
    assert_eq!(ann.value(), json!([2]));
}
