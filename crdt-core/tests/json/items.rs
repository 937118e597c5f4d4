//! The identity of list items.

use crdt_core::json::{Error, Kinds};
use serde_json::{Value, json};

use super::{Person, plain, sync_pair};

/// Returns the merged value after both users have concurrently written a whole value.
fn merge_writes(before: Value, ann: Value, bob: Value) -> Value {
    let mut people = Person::pair(before);
    people[0].set("", ann);
    people[1].set("", bob);
    sync_pair(&mut people)
}

#[test]
fn equal_writes_give_each_item_once() {
    let value = json!({ "pos": [52.5, 13.4], "l": ["p", "p", { "id": 1, "tags": [1, 1, [2]] }, { "n": [0, 0] }, []] });
    for before in [json!(null), json!({ "l": [], "pos": [] }), json!({ "l": ["p", { "id": 1 }], "pos": [1] })]
    {
        assert_eq!(merge_writes(before, value.clone(), value.clone()), value);
    }
    let mut people = [Person::new(1), Person::new(2)];
    people.iter_mut().for_each(|person| person.set("", value.clone()));
    sync_pair(&mut people);
    assert!(people[0].doc.find_conflicts().is_empty() && people[0].conflicts() == json!([]));
}

#[test]
fn saves_that_do_not_see_each_other_give_the_last_list() {
    let mut people = Person::pair(json!([]));
    // The first user has the later timestamps.
    people[1].set("", json!(["a"]));
    people[0].set("", json!(["a", "b", "c"]));
    assert_eq!(sync_pair(&mut people), json!(["a", "b", "c"]));
}

#[test]
fn two_new_items_with_one_id_are_one_item() {
    assert_eq!(
        merge_writes(json!([]), json!([{ "id": 7, "a": 1 }]), json!([{ "id": 7, "b": 2 }])),
        json!([{ "id": 7, "a": 1, "b": 2 }])
    );
    let mut people = Person::pair(json!({}));
    people[0].set("/items/id=7", json!({ "id": 7, "a": 1 }));
    people[1].set("/items", json!([{ "id": 7, "b": 2 }]));
    assert_eq!(sync_pair(&mut people), json!({ "items": [{ "id": 7, "a": 1, "b": 2 }] }));
}

#[test]
fn an_edit_does_not_land_on_another_item() {
    let mut people = Person::pair(json!([{ "sku": "apple", "count": 1 }]));
    people[0].set("", json!([{ "sku": "tv", "count": 1 }]));
    people[1].set("/0/count", json!(12));
    assert_eq!(sync_pair(&mut people), json!([{ "sku": "tv", "count": 1 }]));
    assert_eq!(people[0].conflicts(), json!([{ "at": "/-", "value": { "count": 12 }, "reason": "removed" }]));

    for field in ["sku", "id"] {
        let mut people = Person::pair(json!([{ field: "apple", "count": 1 }, { field: "pen", "count": 1 }]));
        people[0].set("/0", json!({ field: "tv", "count": 1 }));
        people[0].set("/1", json!({ field: "pen", "count": 2 }));
        people[1].set("/0/count", json!(12));
        people[1].set("/1/gift", json!(true));
        assert_eq!(
            sync_pair(&mut people),
            json!([{ field: "tv", "count": 1 }, { field: "pen", "count": 2, "gift": true }])
        );
    }

    let (milk, eggs) = (json!({ "n": "milk", "shop": "corner" }), json!({ "n": "eggs", "shop": "corner" }));
    let mut people = Person::pair(json!([milk, eggs]));
    people[0].set("", json!([{ "n": "eggs", "shop": "corner", "q": 12 }]));
    people[1].set("/0/done", json!(true));
    assert_eq!(sync_pair(&mut people), json!([{ "n": "eggs", "shop": "corner", "q": 12 }]));
}

#[test]
fn changes_of_different_fields_give_one_record() {
    let before = json!({ "name": "Ann", "town": "Oslo", "age": 30, "paid": false });
    let after = json!({ "name": "Eve", "town": "Lima", "age": 31, "paid": true });
    let fields = ["name", "town", "age", "paid"];
    // Each user changes a subset of the fields.
    for ann in 0..16 {
        let record = |set: usize| {
            let field = |(bit, key): (usize, &&str)| {
                (key.to_string(), [&before, &after][set >> bit & 1][key].clone())
            };
            json!([fields.iter().enumerate().map(field).collect::<serde_json::Map<_, _>>()])
        };
        let merged = merge_writes(record(0), record(ann), record(15 - ann));
        assert_eq!(merged.as_array().unwrap().len(), 1, "{merged}");
        if ann.count_ones() == 1 {
            assert_eq!(
                merge_writes(record(0), record(ann), record(ann * 2 % 15)),
                record(ann | (ann * 2 % 15))
            );
        }
    }
}

#[test]
fn an_item_without_id_keeps_an_edit_when_it_moves() {
    let mut people = Person::pair(json!([{ "n": "a" }, { "n": "b" }, { "n": "c" }]));
    people[0].set("", json!([{ "n": "b" }, { "n": "c" }, { "n": "a" }]));
    people[1].set("/0/done", json!(true));
    assert_eq!(sync_pair(&mut people), json!([{ "n": "b" }, { "n": "c" }, { "n": "a", "done": true }]));
}

#[test]
fn a_plain_item_that_moves_stays_removed() {
    assert_eq!(
        merge_writes(json!(["a", "b", "c"]), json!(["b", "c", "a"]), json!(["b", "c"])),
        json!(["b", "c"])
    );
}

#[test]
fn an_insertion_always_adds_an_item() {
    let mut people = Person::pair(json!([{ "id": 7 }]));
    people.iter_mut().for_each(|person| person.set("/-", json!({ "id": 7 })));
    assert_eq!(sync_pair(&mut people), json!([{ "id": 7 }, { "id": 7 }, { "id": 7 }]));
}

#[test]
fn a_step_selects_an_item_by_a_field() {
    let [mut ann, _] = Person::pair(json!({ "l": [{ "id": "a/b" }, { "id": 7, "sku": "tea" }], "a=b": 1 }));
    ann.set("/l/sku=tea/n", json!(2));
    ann.set("/l/id=8", json!({ "id": 8 }));
    ann.remove("/l/id=a~1b");
    ann.set("/a=b", json!(2));
    assert_eq!(ann.json(), json!({ "l": [{ "id": 7, "sku": "tea", "n": 2 }, { "id": 8 }], "a=b": 2 }));
    assert_eq!(ann.doc.value_at("/l/id=7/n"), Some(2.into()));
    ann.edit(|json| {
        assert_eq!(json.set_at("/l/id=9/n", 1), Err(Error::Absent { step: "id=9".into() }));
        assert_eq!(
            json.set_at("/l/id=9", plain(json!({ "id": 8 }))),
            Err(Error::OtherItem { step: "id=9".into() })
        );
    });
}

#[test]
fn a_declared_field_identifies_items() {
    let kinds = Kinds::default().with_id("", "sku").unwrap();
    let mut people = Person::pair(json!([]));
    for (person, item) in
        people.iter_mut().zip([json!({ "sku": "tea", "a": 1 }), json!({ "sku": "tea", "b": 2 })])
    {
        person.edit(|json| json.with_kinds(&kinds).set(plain(json!([item]))).unwrap());
    }
    assert_eq!(sync_pair(&mut people), json!([{ "sku": "tea", "a": 1, "b": 2 }]));
}

#[test]
fn a_cleared_item_stays_as_null() {
    let [mut ann, _] = Person::pair(json!([1, 2]));
    ann.edit(|json| json.item(0).unwrap().clear());
    assert_eq!(ann.json(), json!([null, 2]));
}

#[test]
fn replacements_in_thousands_of_lines_merge() {
    let lines = |first: &str, last: &str| {
        (0..3000).map(|n| format!("{first} line {} {last}\n", n % 7)).collect::<String>()
    };
    let mut people = Person::pair(json!(""));
    people[0].edit(|json| json.text().unwrap().push_str(&lines("one", "cat")));
    sync_pair(&mut people);
    people[0].set("", lines("two", "cat").into());
    people[1].set("", lines("one", "dog").into());
    assert!(sync_pair(&mut people) == lines("two", "dog"));
}

#[test]
fn freed_seats_keep_their_number() {
    let seats = json!([{ "user": "x" }, { "user": "y" }, null]);
    let freed = merge_writes(
        seats.clone(),
        json!([null, { "user": "y" }, null]),
        json!([{ "user": "x" }, null, null]),
    );
    assert_eq!(freed, json!([null, null, null]));
    for (path, value, expected) in [
        ("/1", json!(null), json!([null, null, null])),
        ("/0", json!(null), json!([null, { "user": "y" }, null])),
        ("/0/meal", json!("fish"), json!([null, { "user": "y" }, null])),
    ] {
        let mut people = Person::pair(seats.clone());
        people[0].set("/0", json!(null));
        people[1].set(path, value);
        assert_eq!(sync_pair(&mut people), expected, "{path}");
    }
}
