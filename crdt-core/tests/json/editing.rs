//! JSON editors, and the calls that they reject.

use crdt_core::codec::{DecodeError, Limits};
use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Kind, MAX_DEPTH, MAX_KEY_BYTES, MAX_STRING_BYTES, Value};
use crdt_core::{Doc, Json, Replica};
use serde_json::json;

use super::{Person, plain};

/// Returns the error of an edit that must write nothing.
fn expect_rejection(person: &mut Person, edit: impl FnOnce(JsonEditor<'_>) -> Result<(), Error>) -> Error {
    let before = person.doc.clone();
    let mut error = None;
    let delta = person.write(|json| error = edit(json).err());
    assert!(delta.is_empty() && person.doc == before, "a refused call writes nothing: {error:?}");
    error.expect("the call is refused")
}

#[test]
fn lists_insert_move_and_remove() {
    let mut person = Person::new(1);
    person.edit(|json| {
        json.push().unwrap().set("b").unwrap();
        json.insert(0).unwrap().set("a").unwrap();
        json.push().unwrap().push().unwrap();
        json.move_item(0, 2).unwrap();
        assert_eq!(json.value(), plain(json!(["b", [null], "a"])));
        json.remove_item(0).unwrap();
        json.at("/0/0").unwrap().set(7).unwrap();
    });
    assert_eq!(person.json(), json!([[7], "a"]));
}

#[test]
fn a_change_that_does_not_fit_the_value_is_rejected() {
    let mut person = Person::new(1);
    person.edit(|json| json.set(plain(json!({ "n": 1, "s": "text", "l": [1] }))).unwrap());
    let kind = |found, needed| Error::Kind { found, needed };
    let mut check = |edit: &dyn Fn(JsonEditor<'_>) -> Result<(), Error>, error: Error| {
        assert_eq!(expect_rejection(&mut person, edit), error);
    };
    check(&|json| at(json, "/s").add(1), kind(Kind::Value, Kind::Counter));
    check(&|json| at(json, "/n").text().map(drop), kind(Kind::Value, Kind::Text));
    check(&|json| at(json, "/s").entry("x").map(drop), kind(Kind::Value, Kind::Map));
    check(&|json| json.push().map(drop), kind(Kind::Map, Kind::List));
    check(&|json| at(json, "/l").entry("x").map(drop), kind(Kind::List, Kind::Map));
    check(&|json| json.at("/l/1").map(drop), Error::Index { index: 1, len: 1 });
    check(&|json| at(json, "/l").move_item(0, 1), Error::Index { index: 1, len: 1 });
    check(&|json| json.at("/l/01").map(drop), Error::Absent { step: "01".to_owned() });
    check(&|json| json.remove_at("/x/y"), Error::Absent { step: "x".to_owned() });
    check(&|json| json.remove_at("/l/1"), Error::Index { index: 1, len: 1 });
    check(&|json| json.at("n").map(drop), Error::Pointer);
    check(&|json| json.at("/~2").map(drop), Error::Pointer);
    check(&|json| json.entry(&"k".repeat(MAX_KEY_BYTES + 1)).map(drop), Error::LongKey);
    check(&|json| json.set([("k".repeat(MAX_KEY_BYTES + 1), 1)]), Error::LongKey);
    check(&|json| json.set("s".repeat(MAX_STRING_BYTES + 1)), Error::LongString);
}

fn at<'a>(json: JsonEditor<'a>, path: &str) -> JsonEditor<'a> {
    json.at(path).unwrap()
}

fn nested(levels: usize) -> Value {
    (0..levels).fold(Value::from(1), |value, level| {
        if level % 2 == 0 { Value::from([("k", value)]) } else { Value::List(vec![value]) }
    })
}

#[test]
fn values_nest_up_to_the_limit_and_no_deeper() {
    let mut person = Person::new(1);
    person.edit(|json| json.set(nested(MAX_DEPTH)).unwrap());
    let bytes = person.doc.encode_content().unwrap();
    let decoded = Doc::<Json>::decode(&bytes, &Limits::default()).unwrap();
    assert_eq!(decoded.value(), nested(MAX_DEPTH));
    let lower = Limits { max_depth: MAX_DEPTH - 1, ..Limits::default() };
    let found = Doc::<Json>::decode(&bytes, &lower).map(drop);
    assert_eq!(found, Err(DecodeError::TooLarge { limit: "max_depth" }));

    assert_eq!(expect_rejection(&mut person, |json| json.set(nested(MAX_DEPTH + 1))), Error::TooDeep);
    let deepest = (0..MAX_DEPTH).map(|level| if level % 2 == 0 { "/k" } else { "/0" }).collect::<String>();
    assert_eq!(nested(MAX_DEPTH).get("k").is_some(), MAX_DEPTH % 2 == 1);
    let deepest = if MAX_DEPTH % 2 == 1 { deepest } else { deepest.replace("/k/0", "/0/k") };
    let found = expect_rejection(&mut person, |json| json.at(&deepest)?.set([("k", 1)]));
    assert_eq!(found, Error::TooDeep);
    person.edit(|json| json.at(&deepest).unwrap().set(2).unwrap());
    assert_eq!(person.doc.pointer(&deepest).unwrap().value(), Value::from(2));
}

#[test]
fn a_cancelled_edit_changes_nothing() {
    let (mut me, mut doc) = (Replica::random(), Doc::<Json>::default());
    let failed = doc.try_update(&mut me, |json| {
        json.at("/a/b")?.set(1)?;
        json.at("/a/b/c")?.set(1)
    });
    assert!(failed.is_err() && doc.kind().is_none());
}

#[test]
fn removed_paths_release_their_memory() {
    let mut person = Person::new(1);
    person.edit(|json| json.entry("keep").unwrap().set(1).unwrap());
    let before = person.doc.stats();
    for round in 0..200 {
        person.edit(|json| json.entry("x").unwrap().set(nested(20)).unwrap());
        person.edit(|json| json.at("/y/z").unwrap().text().unwrap().push_str("some words"));
        person.edit(|json| {
            json.remove("x");
            json.remove("y");
        });
        assert_eq!(person.doc.live_len(), before.live, "round {round}");
    }
    assert!(person.doc.stats().bytes < before.bytes + 2000, "{:?} after {before:?}", person.doc.stats());
}

/// A newer build may know more kinds of containers. Their code is a byte string of one byte.
#[test]
fn a_kind_of_a_newer_build_is_kept_and_can_be_removed() {
    let mut person = Person::new(1);
    person.edit(|json| json.set(plain(json!({ "a": { "b": [], "c": 1 } }))).unwrap());
    let mut bytes = person.doc.encode_content().unwrap();
    let list = bytes.windows(3).position(|bytes| bytes == [0xc4, 1, 1]).unwrap();
    bytes[list + 2] = 9;

    person.doc = Doc::decode(&bytes, &Limits::default()).unwrap();
    assert_eq!(person.doc.unreadable_len(), 1);
    let again = person.doc.encode_content().unwrap();
    assert!(again.windows(3).any(|bytes| bytes == [0xc4, 1, 9]), "it is passed on");
    assert_eq!(person.json(), json!({ "a": { "b": null, "c": 1 } }));
    let unread = person.doc.unreadable()[0].to_string();
    assert!(unread.contains("\"a\"") && unread.contains("\"b\""), "{unread}");
    person.edit(|json| json.remove_at("/a").unwrap());
    assert_eq!((person.doc.live_len(), person.doc.unreadable_len()), (2, 0), "the marker and the root");
}
