//! A removed value stays removed.

use crdt_core::json::Patch;
use crdt_core::{Doc, Json};
use serde_json::json;

use super::{Person, sync_pair};

fn remove_and_tick(mut people: [Person; 2]) -> [Person; 2] {
    people[0].remove("/tasks/0");
    people[0].remove("/card");
    people[1].set("/tasks/0/done", json!(true));
    people[1].set("/card/owner/name", json!("Bob"));
    sync_pair(&mut people);
    people
}

fn board() -> serde_json::Value {
    json!({ "tasks": [{ "title": "milk", "done": false }], "card": { "owner": { "name": "Ann" }, "n": 1 } })
}

#[test]
fn an_edit_in_a_removed_value_is_a_conflict_until_the_next_set() {
    let mut people = remove_and_tick(Person::pair(board()));
    assert_eq!(people[0].json(), json!({ "tasks": [] }));
    let card = json!({ "at": "/card", "value": { "owner": { "name": "Bob" } }, "reason": "removed" });
    let task = json!({ "at": "/tasks/-", "value": { "done": true }, "reason": "removed" });
    assert_eq!(people[0].conflicts(), json!([card, task]));
    assert_eq!(serde_json::to_value(people[0].doc.conflicts_at("/card")).unwrap(), json!([card]));

    people[0].set("", json!({ "tasks": [] }));
    sync_pair(&mut people);
    assert_eq!((people[1].conflicts(), people[1].doc.live_len()), (json!([]), 3));
}

#[test]
fn a_value_that_is_written_again_has_nothing_of_the_removed_one() {
    let mut people = remove_and_tick(Person::pair(board()));
    people[0].set("/card", json!({ "n": 2 }));
    people[0].set("/tasks", board()["tasks"].clone());
    assert_eq!(sync_pair(&mut people), json!({ "tasks": board()["tasks"], "card": { "n": 2 } }));
}

#[test]
fn a_removal_above_drops_the_leftovers() {
    let mut people = remove_and_tick(Person::pair(board()));
    people[0].remove("");
    assert_eq!((people[0].doc.kind(), people[0].doc.live_len()), (None, 1));
}

#[test]
fn whole_values_and_inserted_items_survive_a_removal() {
    let mut people = Person::pair(json!({ "a": 1, "tags": ["x"], "n": 0, "t": "" }));
    people[0].add("/n", 1);
    people[0].edit(|json| json.at("/t").unwrap().text().unwrap().push_str("hi"));
    sync_pair(&mut people);
    people[0].set("", json!({}));
    people[1].set("/a", json!(2));
    people[1].set("/tags/-", json!("y"));
    people[1].add("/n", 5);
    people[1].edit(|json| json.at("/t").unwrap().text().unwrap().push_str("!"));
    assert_eq!(sync_pair(&mut people), json!({ "a": 2, "tags": ["y"] }));
    people[0].remove("/tags/0");
    assert_eq!(sync_pair(&mut people), json!({ "a": 2, "tags": [] }));
}

#[test]
fn the_end_of_a_conflict_does_not_bring_back_a_removed_value() {
    let mut people = Person::pair(json!({}));
    people[1].set("/card", json!("none"));
    people[0].set("/card", json!({ "a": 1, "n": 2 }));
    assert_eq!(sync_pair(&mut people), json!({ "card": { "a": 1, "n": 2 } }));
    people[0].remove("/card");
    people[1].set("/card", json!({ "a": 1, "n": 2 }));
    assert_eq!(sync_pair(&mut people), json!({}));
}

#[test]
fn an_old_document_keeps_its_fragments_until_it_is_upgraded() {
    let [mut ann, mut bob] = remove_and_tick(Person::old_pair(board()));
    let fragments = json!({ "tasks": [{ "done": true }], "card": { "owner": { "name": "Bob" } } });
    assert_eq!(ann.json(), fragments);
    ann.set("/other", json!(1));
    ann.remove("/other");
    assert_eq!(ann.json(), fragments, "a write does not change the rules");

    let upgrade = bob.write(|json| json.hide_fragments());
    let patches = ann.doc.merge_with_patches(upgrade, &[""]);
    assert_eq!(patches, [[Patch::Set { at: String::new(), value: super::plain(json!({ "tasks": [] })) }]]);
    assert_eq!(sync_pair(&mut [ann, bob]), json!({ "tasks": [] }));
}

#[test]
fn a_fragment_stays_when_its_last_key_is_removed() {
    for pair in [Person::pair, Person::old_pair] {
        let mut people = pair(json!({ "m": { "p": 1 } }));
        people[0].remove("/m");
        people[1].set("/m/q", json!(2));
        sync_pair(&mut people);
        people[1].remove("/m/q");
        assert_eq!(sync_pair(&mut people), json!({ "m": {} }));
    }
}

#[test]
fn an_edit_that_arrives_before_its_value_shows_with_it() {
    let mut ann = Person::new(1);
    let created = ann.write(|json| json.set(super::plain(board())).unwrap());
    let edited = ann.write(|json| json.at("/tasks/0/done").unwrap().set(true).unwrap());
    let mut late = Doc::<Json>::new();
    late.merge(edited);
    late.merge(created);
    assert_eq!(late.value(), ann.doc.value());
}
