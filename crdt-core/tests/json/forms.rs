//! The compact in-memory representations of maps and lists, compared with the full one.

use crdt_core::codec::{Limits, cross_schema};
use crdt_core::editor::JsonEditor;
use crdt_core::json::Value;
use crdt_core::laws::proptest::prelude::*;
use crdt_core::laws::{Subject, without_small_forms};
use crdt_core::{Delta, Doc, Json};
use serde_json::json;

use super::{Person, plain};

/// Returns the ids of all list items, at any depth.
fn ids(json: &Json) -> String {
    let below: Vec<_> = json.iter().chain(json.entries().map(|(_, json)| json)).map(ids).collect();
    format!("{:?}{}", json.ids().collect::<Vec<_>>(), below.concat())
}

fn observable_state(doc: &Doc<Json>) -> impl PartialEq + std::fmt::Debug + use<> {
    let bytes =
        (doc.encode(), cross_schema::encode_doc(doc), doc.collect_tombstones(&doc.context()).encode());
    (doc.value(), doc.conflicts(), doc.find_conflicts().len(), ids(doc), bytes)
}

/// Merges the deltas into both representations, and compares the two after each delta.
fn compare(deltas: impl IntoIterator<Item = Delta<Json>>) -> Doc<Json> {
    let (mut small, mut full) = (Doc::<Json>::new(), Doc::<Json>::new());
    for delta in deltas {
        without_small_forms(|| full.merge(delta.clone()));
        small.merge(delta);
        assert_eq!(observable_state(&small), observable_state(&full));
    }
    let loaded = Doc::<Json>::decode(&full.encode().unwrap(), &Limits::TRUSTED).unwrap();
    assert_eq!(observable_state(&loaded), observable_state(&full));
    small
}

/// Divides a delta into parts with at most one entry.
fn fragments(delta: &Delta<Json>) -> Vec<Delta<Json>> {
    let mut doc = Doc::<Json>::new();
    doc.merge(delta.clone());
    let mut transfer = doc.walk(&Default::default(), usize::MAX);
    std::iter::from_fn(|| transfer.next_chunk(&doc, 1, usize::MAX, |_| 0)).collect()
}

#[test]
fn the_full_form_keeps_the_laws() {
    without_small_forms(crdt_core::laws::check_all::<Json>).unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn both_forms_read_alike_in_any_order(
        steps in prop::collection::vec((0..2usize, any::<bool>(), Json::edits()), 1..10),
        ranks in prop::collection::vec(any::<u8>(), 37),
    ) {
        let mut people = [Person::new(1), Person::new(2)];
        let mut deltas = vec![people[0].write(|json| json.set(plain(json!({"a": [1, {"a": 2}], "b": {"a": [3]}}))).unwrap())];
        for (who, hears, edit) in steps {
            if hears {
                let other = people[1 - who].doc.clone();
                people[who].doc.merge_from(&other);
            }
            deltas.push(people[who].write(|json| Json::apply(&json, &edit)));
        }
        let in_order = compare(deltas.clone());
        let mut parts: Vec<_> = ranks.iter().cycle().zip(deltas.iter().flat_map(fragments)).collect();
        parts.sort_by_key(|(rank, _)| **rank);
        assert_eq!(observable_state(&compare(parts.into_iter().map(|(_, part)| part))), observable_state(&in_order));
    }

    /// `set` opens no editor for a small node that has the value already.
    #[test]
    fn both_forms_write_the_same_differences(
        steps in prop::collection::vec((0..2usize, Json::edits()), 0..8),
        earlier in prop::collection::vec(Json::edits(), 0..2),
    ) {
        let mut people = [Person::new(1), Person::new(2)];
        let start = plain(json!({"a": [1, {"a": 2}, [3]], "b": {"a": [3], "b": {"a": 1}}}));
        let first = people[0].write(|json| json.set(start.clone()).unwrap());
        people[1].doc.merge(first);
        let observed = people[0].doc.observe();
        for (who, edit) in steps {
            let _ = people[who].write(|json| Json::apply(&json, &edit));
        }
        let mut merged = people[0].doc.clone();
        merged.merge_from(&people[1].doc);
        let bytes = merged.encode().unwrap();
        for (value, is_stale) in [(merged.value(), false), (merged.value(), true), (people[1].doc.value(), false), (start, false)] {
            let write = || {
                let (mut doc, mut me) = (Doc::<Json>::decode(&bytes, &Limits::TRUSTED).unwrap(), Person::new(3).me);
                let edit = |json: JsonEditor<'_>| {
                    earlier.iter().for_each(|edit| Json::apply(&json, edit));
                    let _ = json.set(value.clone());
                };
                let delta = if is_stale { doc.update_observed(&mut me, &observed, edit) } else { doc.update(&mut me, edit) };
                (doc.value(), delta.encode(), doc.conflicts())
            };
            assert_eq!(write(), without_small_forms(write));
        }
    }
}

/// The entries from before the growth are then removed and repacked through their old slots.
#[test]
fn entries_keep_their_slots_when_a_node_grows() {
    let mut ann = Person::new(1);
    let row = |n: u32| json!({"a key of more than fourteen bytes": n, "pairs": [[n, 1], [n, 2]]});
    let rows = |count| json!({"deep": {"rows": (0..count).map(row).collect::<Vec<_>>()}});
    let deltas = [2, 3, 6, 100, 6, 1].map(|count| ann.write(|json| json.set(plain(rows(count))).unwrap()));
    assert_eq!(compare(deltas).value(), plain(rows(1)));
}

#[test]
fn a_compact_record_takes_under_half_the_memory_when_edited_loaded_or_merged() {
    let record = |id| json!({"id": id, "name": "abcdefgh", "done": true, "tags": ["a", "b"]});
    let mut ann = Person::new(1);
    let delta =
        ann.write(|json| json.set(plain(json!({"list": (0..300).map(record).collect::<Vec<_>>()}))).unwrap());
    let merged = |deltas: Vec<Delta<Json>>| {
        let mut doc = Doc::<Json>::new();
        deltas.into_iter().for_each(|delta| _ = doc.merge(delta));
        doc
    };
    let full = without_small_forms(|| merged(vec![delta.clone()])).stats().bytes;
    let loaded = Doc::<Json>::decode(&ann.doc.encode().unwrap(), &Limits::TRUSTED).unwrap();
    for doc in [ann.doc, loaded, merged(fragments(&delta).into_iter().rev().collect())] {
        assert!(doc.stats().bytes * 5 < full * 2, "{} of {full}", doc.stats().bytes);
    }
}

#[test]
fn a_step_with_a_field_sees_the_changes_of_its_edit() {
    let mut ann = Person::new(1);
    ann.set("/list", json!([{"id": 1}, {"id": "07"}, {"id": 7}, {"id": 2.5}]));
    ann.edit(|json| {
        let list = json.at("/list").unwrap();
        let found = |step| list.index(step).ok();
        assert_eq!(["id=07", "id=+7", "id=2.5", "id=7"].map(found), [Some(1), None, Some(3), Some(2)]);
        json.set_at("/list/0/id", Value::from(7)).unwrap();
        assert_eq!(found("id=7"), Some(0));
        list.remove_item(0).unwrap();
        assert_eq!(found("id=7"), Some(1));
        list.insert(0).unwrap().set([("id", 7)]).unwrap();
        assert_eq!(found("id=7"), Some(0));
    });
}
