//! Declared kinds and initial content.

use crdt_core::codec::InitialError;
use crdt_core::json::{Error, Kind, Kinds, Patch};
use crdt_core::{Delta, Json};
use serde_json::json;

use super::{Person, plain, sync_pair};

fn kinds() -> Kinds {
    let rules =
        json!({ "/pos": "whole", "/cards/*/note": "text", "/*": "counter", "/cards": { "id": "key" } });
    serde_json::from_value(rules).unwrap()
}

fn declared(value: serde_json::Value) -> [Person; 2] {
    let mut people = Person::pair(json!({}));
    people[0].edit(|json| json.with_kinds(&kinds()).set(plain(value)).unwrap());
    sync_pair(&mut people);
    people
}

#[test]
fn values_get_their_declared_kinds() {
    let [mut ann, _] = declared(json!({ "pos": [1, 2], "cards": [{ "key": 1, "note": "hi" }], "views": 3 }));
    let kinds_at = ["/pos", "/cards", "/cards/0/note", "/cards/0/key", "/views"]
        .map(|at| ann.doc.pointer(at).unwrap().kind());
    assert_eq!(kinds_at, [Kind::Value, Kind::List, Kind::Text, Kind::Value, Kind::Counter].map(Some));
    let delta = ann.write(|json| {
        let result = json.with_kinds(&kinds()).set(plain(json!({ "pos": 1, "views": "many" })));
        assert_eq!(result, Err(Error::Declared { kind: Kind::Counter }));
    });
    assert!(delta.is_empty());
    for (rules, part) in
        [(json!({ "/a": "txet" }), "needs"), (json!({ "a": "text" }), "invalid path"), (json!([]), "object")]
    {
        assert!(serde_json::from_value::<Kinds>(rules).unwrap_err().to_string().contains(part));
    }
}

#[test]
fn a_whole_value_is_never_mixed() {
    let mut people = declared(json!({ "pos": [1, 2] }));
    people[0].set("/pos", json!([2, 3]));
    people[1].set("/pos/0", json!(0));
    let (shown, lost) = (sync_pair(&mut people)["pos"].clone(), people[0].conflicts()[0]["value"].clone());
    assert!(
        [json!([[2, 3], [0, 2]]), json!([[0, 2], [2, 3]])].contains(&json!([shown, lost])),
        "{shown}, {lost}"
    );
}

#[test]
fn parts_of_a_whole_value_can_be_read_changed_and_followed() {
    let [mut ann, mut bob] = declared(json!({ "pos": { "x": 1, "y": 2, "z": 3 } }));
    let delta = ann.write(|json| {
        json.remove_at("/pos/z").unwrap();
        json.merge_patch(&plain(json!({ "pos": { "x": 5 } }))).unwrap();
    });
    assert_eq!(
        (ann.json(), ann.doc.value_at("/pos/x")),
        (json!({ "pos": { "x": 5, "y": 2 } }), Some(5.into()))
    );
    assert_eq!(ann.doc.get("pos").unwrap().kind(), Some(Kind::Value));
    let patches = bob.doc.merge_with_patches(delta, &["/pos/x", "/pos/y"]);
    assert_eq!(patches, [vec![Patch::Set { at: String::new(), value: 5.into() }], vec![]]);
}

#[test]
fn a_copy_of_a_value_takes_typing_and_additions() {
    let [mut ann, _] = Person::pair(json!({ "note": "hi", "votes": 1 }));
    ann.edit(|json| json.at("/note").unwrap().text().unwrap().push_str("!"));
    ann.add("/votes", 1);
    assert_eq!(ann.json(), json!({ "note": "hi!", "votes": 2 }));
}

fn initial(value: serde_json::Value, kinds: &Kinds) -> Result<Delta<Json>, InitialError> {
    Delta::initial(|json: crdt_core::editor::JsonEditor<'_>| {
        json.with_kinds(kinds).set(plain(value.clone())).unwrap();
        Ok(())
    })
}

#[test]
fn initial_content_counts_once_and_keeps_the_edits_of_both() {
    let board = json!({ "cards": [{ "key": 1, "note": "Welcome." }], "views": 10 });
    let mut people = [Person::new(1), Person::new(2)];
    for (person, (at, word)) in people.iter_mut().zip([(0, "Ann: "), (8, " Bob")]) {
        assert!(person.doc.is_new());
        person.doc.merge(initial(board.clone(), &kinds()).unwrap());
        person.edit(|json| json.at("/cards/0/note").unwrap().text().unwrap().insert(at, word));
        person.add("/views", 1);
    }
    assert_eq!(
        sync_pair(&mut people),
        json!({ "cards": [{ "key": 1, "note": "Ann: Welcome. Bob" }], "views": 12 })
    );
    people[0].remove("/cards/0");
    people[0].doc.merge(initial(board, &kinds()).unwrap());
    assert_eq!(people[0].json(), json!({ "cards": [], "views": 12 }), "a late copy brings nothing back");

    let stock = Kinds::default().with("", Kind::Stock).unwrap();
    assert_eq!(initial(json!(5), &stock).unwrap_err(), InitialError::Rights);
}
