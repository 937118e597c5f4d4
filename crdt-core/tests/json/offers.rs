//! The description of an offered change, compared with the document after its merge.

use std::collections::BTreeMap;

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Content, Kind, PathPattern, SizeMeter, Step};
use crdt_core::laws::Subject;
use crdt_core::{Delta, Doc, Json};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use serde_json::json;

use super::{Person, plain};

/// Returns the exact size, from a new meter.
fn size(doc: &Doc<Json>) -> u64 {
    let mut meter = SizeMeter::default();
    (0..).find(|most| meter.is_within(doc, *most)).unwrap()
}

/// Collects the kind and length of each visible value, by path.
fn collect_visible(json: &Json, path: String, all: &mut BTreeMap<String, (Option<Kind>, usize)>) {
    json.entries().for_each(|(key, value)| collect_visible(value, format!("{path}/{key}"), all));
    json.ids().zip(json.iter()).for_each(|(id, item)| collect_visible(item, format!("{path}/{id}"), all));
    all.insert(path, (json.kind(), json.size()));
}

/// Merges a change, and compares the result with its predicted growth.
fn merge_and_compare(doc: &mut Doc<Json>, change: Delta<Json>, meter: &mut SizeMeter) {
    let (change, before) = (doc.news_in(change), doc.clone());
    let offered = before.offered(&change);
    let growth = offered.growth(&before);
    doc.merge(change.clone());
    let (mut old, mut new, bytes) = (BTreeMap::new(), BTreeMap::new(), size(doc));
    collect_visible(&before, String::new(), &mut old);
    collect_visible(doc, String::new(), &mut new);
    assert_eq!(growth.bytes, bytes as i64 - size(&before) as i64, "{:?} to {:?}", *before, **doc);
    assert!(bytes == 0 || !meter.clone().is_within(doc, bytes - 1));
    assert!(meter.is_within(doc, bytes + 100));
    for (path, (kind, len)) in &new {
        let predicted = growth
            .longer
            .iter()
            .find(|longer| longer.path.to_string() == *path && Some(longer.kind) == *kind);
        let Some((old_kind, old_len)) = old.get(path) else { continue };
        if old_kind == kind {
            assert_eq!(predicted.map(|told| told.len), (len > old_len).then_some(*len), "{path}");
        }
        let is_emptied = growth.empty_items.iter().any(|item| item.to_string() == *path);
        assert_eq!(is_emptied, !path.is_empty() && kind.is_none() && old_kind.is_some(), "{path}");
    }
}

#[test]
fn growth_predicts_the_merge_of_concurrent_changes() {
    let (mut runner, edits) = (TestRunner::deterministic(), Json::edits());
    for _ in 0..150 {
        let mut people = Person::pair(json!({}));
        let (mut doc, mut meter) = (people[0].doc.clone(), SizeMeter::default());
        for turn in 0..30 {
            let (writer, edit) = (&mut people[turn % 2], edits.new_tree(&mut runner).unwrap().current());
            if turn % 5 == 0 {
                writer.doc.merge_from(&doc);
            }
            let change = writer.write(|json| Json::apply(&json, &edit));
            merge_and_compare(&mut doc, change, &mut meter);
        }
    }
}

#[test]
fn the_size_is_that_of_compact_json_with_one_more_comma_in_each_container() {
    let value = json!({"a": [1, 2.5, "äb", null], "bc": {"d": true, "e": false}});
    let [ann, _] = Person::pair(value.clone());
    assert_eq!(size(&ann.doc), value.to_string().len() as u64 + 3);
}

#[test]
fn a_paste_is_one_write() {
    let [mut ann, bob] = Person::pair(json!({"a/b": [{}]}));
    let pasted = "ä".repeat(100_000);
    let change = ann.write(|json| json.at("/a~1b/0/note").unwrap().text().unwrap().push_str(&pasted));
    let offered = bob.doc.offered(&change);
    let writes: Vec<_> = offered.writes().collect();
    let contents: Vec<_> = writes.iter().map(|write| write.content.clone()).collect();
    assert!(
        contents == [Content::Container(Kind::Text), Content::Characters(pasted.into())],
        "{}",
        contents.len()
    );
    let item = bob.doc.get("a/b").and_then(|list| list.id(0)).unwrap();
    assert_eq!(writes[1].path.steps(), [Step::Key("a/b"), Step::Item(item), Step::Key("note")]);
    assert_eq!(writes[1].path.to_string(), format!("/a~1b/{item}/note"));
}

/// Returns whether a pattern permits merging an edit of `client` into `doc`.
fn permits(
    pattern: &str,
    user: &str,
    doc: &Doc<Json>,
    client: &Doc<Json>,
    edit: impl FnOnce(JsonEditor<'_>),
) -> bool {
    let change = Person { doc: client.clone(), ..Person::new(9) }.write(edit);
    let pattern: PathPattern = pattern.parse().unwrap();
    doc.offered(&change).writes().all(|write| pattern.permits(&write, doc, user))
}

fn set(at: &str, value: serde_json::Value) -> impl FnOnce(JsonEditor<'_>) {
    move |json| json.set_at(at, plain(value)).unwrap()
}

#[test]
fn a_first_write_may_create_its_maps_but_hide_or_remove_nothing() {
    let (doc, empty) = (|value| Person::pair(value)[0].doc.clone(), Doc::new());
    let first =
        |doc: &Doc<Json>| permits("/cards/{user}", "ann", doc, &empty, set("/cards/ann/title", json!(1)));
    assert!(first(&empty) && first(&doc(json!({"cards": {"bob": 1}}))));
    assert!(
        !first(&doc(json!({"cards": [1]}))) && !first(&doc(json!({"cards": 1}))) && !first(&doc(json!(1)))
    );
    assert!(!first(&Person::old_pair(json!({}))[0].doc), "the marker would hide the fragments of others");

    let own = doc(json!({"cards": {"ann": 1}}));
    let remove = |at| permits("/cards/{user}", "ann", &own, &own, |json| json.remove_at(at).unwrap());
    assert!(remove("/cards/ann") && !remove("/cards") && !remove(""));
    for (user, at) in [("*", "/cards/ann"), ("ann/x", "/cards/ann/x"), ("an", "/cards/ann")] {
        assert!(!permits("/cards/{user}", user, &empty, &empty, set(at, json!(2))), "{user}");
    }
}

#[test]
fn a_permission_inside_items_does_not_cover_the_list() {
    let ([ann, _], empty) = (Person::pair(json!({"log": [{}, {"a": 1}]})), Doc::new());
    let may = |pattern, edit: &dyn Fn(JsonEditor<'_>)| permits(pattern, "ann", &ann.doc, &ann.doc, edit);
    assert!(may("/log/*/seen", &|json| set("/log/0/seen", json!(true))(json)));
    for edit in [
        &(|json: JsonEditor<'_>| set("/log/-", json!({"seen": true}))(json)) as &dyn Fn(JsonEditor<'_>),
        &|json| json.at("/log").unwrap().move_item(0, 1).unwrap(),
        &|json| json.remove_at("/log/0").unwrap(),
    ] {
        assert!(may("/log/*", edit) && !may("/log/*/seen", edit) && !may("/log/0", edit));
    }
    assert!(permits("/log/*", "ann", &empty, &empty, set("/log", json!([1]))));
    assert!(!permits("/log/{user}", "ann", &empty, &empty, set("/log", json!([]))));
}
