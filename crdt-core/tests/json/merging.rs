//! The result of concurrent writes of two users.

use crdt_core::json::Kind;
use serde_json::json;

use super::{Person, plain, sync_pair};

#[test]
fn changes_in_different_places_stay() {
    let mut people = Person::pair(json!({ "cards": [{ "id": 1, "name": "dig" }], "open": true }));
    people[0].edit(|json| json.at("/cards/0/name").unwrap().set("dig deep").unwrap());
    people[1].edit(|json| json.at("/cards/0/done").unwrap().set(true).unwrap());
    people[1].edit(|json| json.at("/cards/-").unwrap().set([("name", "plant")]).unwrap());
    assert_eq!(
        sync_pair(&mut people),
        json!({ "cards": [{ "id": 1, "name": "dig deep", "done": true }, { "name": "plant" }], "open": true })
    );
}

#[test]
fn two_maps_under_one_new_key_become_one() {
    let mut people = Person::pair(json!({}));
    people[0].edit(|json| json.entry("user").unwrap().set([("name", "Ann")]).unwrap());
    people[1].edit(|json| json.entry("user").unwrap().set([("town", "Oslo")]).unwrap());
    assert_eq!(sync_pair(&mut people), json!({ "user": { "name": "Ann", "town": "Oslo" } }));
    assert!(people[0].doc.find_conflicts().is_empty(), "two maps are no conflict");
}

#[test]
fn counters_add_up_and_texts_keep_both_insertions() {
    let mut people = Person::pair(json!({}));
    people[0].edit(|json| json.entry("visits").unwrap().add(2).unwrap());
    people[1].edit(|json| json.entry("visits").unwrap().add(-5).unwrap());
    people[0].edit(|json| json.entry("note").unwrap().text().unwrap().push_str("milk"));
    people[1].edit(|json| json.entry("note").unwrap().text().unwrap().push_str("eggs"));
    let seen = sync_pair(&mut people);
    assert_eq!(seen["visits"], json!(-3));
    assert!(seen["note"] == "milkeggs" || seen["note"] == "eggsmilk", "{seen}");
}

#[test]
fn of_two_kinds_the_later_shows_and_the_other_stays_readable() {
    let mut people = Person::pair(json!({}));
    // Equal timestamps: the larger replica id decides.
    people[0].edit(|json| json.entry("size").unwrap().set([("w", 3), ("h", 4)]).unwrap());
    people[1].edit(|json| json.entry("size").unwrap().set("large").unwrap());
    sync_pair(&mut people);
    let size = people[0].doc.get("size").unwrap();
    let (shown, others) = (size.value(), size.others());
    let both = [plain(json!({ "w": 3, "h": 4 })), plain(json!("large"))];
    assert!(both.contains(&shown) && both.contains(&others[0]) && others.len() == 1 && shown != others[0]);
    assert_eq!(people[0].doc.find_conflicts().len(), 1);

    // The next write of a whole value resolves the conflict on both replicas.
    people[1].edit(|json| json.entry("size").unwrap().set(5).unwrap());
    assert_eq!(sync_pair(&mut people), json!({ "size": 5 }));
    assert!(people[0].doc.get("size").unwrap().others().is_empty());
    assert_eq!(people[0].doc.live_len(), 3, "the marker, the map of the root and the number");
}

#[test]
fn an_edit_in_a_replaced_map_stays_readable() {
    let mut people = Person::pair(json!({ "user": { "name": "Ann" } }));
    people[0].edit(|json| json.entry("user").unwrap().set("nobody").unwrap());
    people[1].edit(|json| json.at("/user/town").unwrap().set("Oslo").unwrap());
    assert_eq!(sync_pair(&mut people), json!({ "user": "nobody" }));
    assert_eq!(people[1].doc.get("user").unwrap().others(), [plain(json!({ "town": "Oslo" }))]);
}

#[test]
fn in_an_old_document_an_edit_survives_a_concurrent_removal() {
    let mut people = Person::old_pair(json!({ "user": { "name": "Ann" }, "list": [["a"], ["b"]] }));
    people[0].edit(|json| {
        json.remove_at("/user").unwrap();
        json.remove_at("/list/0").unwrap();
    });
    people[1].edit(|json| {
        json.at("/user/town").unwrap().set("Oslo").unwrap();
        json.at("/list/0/-").unwrap().set("c").unwrap();
    });
    assert_eq!(sync_pair(&mut people), json!({ "user": { "town": "Oslo" }, "list": [["b"], ["c"]] }));
    assert_eq!(people[0].doc.get("user").unwrap().kind(), Some(Kind::Map));
    // The next edit makes it a full map again, which stays when it is empty.
    people[0].edit(|json| json.at("/user/age").unwrap().set(3).unwrap());
    people[0]
        .edit(|json| json.merge_patch(&plain(json!({ "user": { "age": null, "town": null } }))).unwrap());
    assert_eq!(sync_pair(&mut people)["user"], json!({}));
}

#[test]
fn a_whole_value_does_not_undo_the_changes_of_others() {
    let old = json!({ "tasks": [{ "id": 1, "name": "dig" }, { "id": 2, "name": "sow" }, { "id": 3, "name": "eat" }] });
    let mut people = Person::pair(old);
    people[0].edit(|json| json.at("/tasks/0/done").unwrap().set(true).unwrap());
    // A program without the type reads, changes and writes everything: it moves, removes and adds tasks.
    let new = json!({ "tasks": [{ "id": 3, "name": "eat" }, { "id": 4, "name": "rest" }, { "id": 1, "name": "dig" }] });
    people[1].edit(|json| json.set(plain(new)).unwrap());
    assert_eq!(
        sync_pair(&mut people),
        json!({ "tasks": [{ "id": 3, "name": "eat" }, { "id": 4, "name": "rest" }, { "id": 1, "name": "dig", "done": true }] })
    );
}
