//! Declarations that name single list items: by an index, by `-`, or by a field.

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Kind, Kinds};
use serde_json::{Value, json};

use super::{Person, plain};

type Edit<'a> = &'a dyn Fn(JsonEditor<'_>) -> Result<(), Error>;

fn edited(before: Value, kinds: Value, edit: Edit<'_>) -> Result<Person, Error> {
    let kinds: Kinds = serde_json::from_value(kinds).unwrap();
    let [mut ann, _] = Person::pair(before);
    _ = ann.try_edit(|json| edit(json.with_kinds(&kinds)))?;
    Ok(ann)
}

/// Returns for each item of the root whether its field `v` has this kind.
fn items_have_kind(ann: &Person, kind: Kind) -> Vec<bool> {
    ann.doc.iter().map(|item| item.get("v").is_some_and(|field| field.kind() == Some(kind))).collect()
}

#[test]
fn each_step_gives_each_kind_to_a_new_item_and_to_no_other() {
    for (name, kind, value) in [
        ("stock", Kind::Stock, json!(5)),
        ("counter", Kind::Counter, json!(5)),
        ("text", Kind::Text, json!("hi")),
        ("whole", Kind::Value, json!([1, 2])),
    ] {
        let [old, new] = [6, 7].map(|id| json!({"id": id, "v": value}));
        let edits: [Edit<'_>; 7] = [
            &|list| list.set(plain(json!([old, new]))),
            &|list| list.set_at("/-", plain(new.clone())),
            &|list| list.set_at("/id=7", plain(new.clone())),
            &|list| list.insert(1)?.set(plain(new.clone())),
            &|list| list.push()?.merge_patch(&plain(new.clone())),
            &|list| {
                list.set_at("/-/id", 7)?;
                list.set_at("/1/v", plain(value.clone()))
            },
            &|list| {
                let item = list.push()?;
                item.entry("id")?.set(7)?;
                item.entry("v")?.set(plain(value.clone()))
            },
        ];
        for pointer in ["/1/v", "/-/v", "/id=7/v"] {
            for (number, edit) in edits.iter().enumerate() {
                let ann = edited(json!([old]), json!({pointer: name}), edit).unwrap();
                assert_eq!(ann.json(), json!([old, new]), "{name} at {pointer}, edit {number}");
                assert_eq!(items_have_kind(&ann, kind), [false, true], "{name} at {pointer}, edit {number}");
            }
        }
    }
}

#[test]
fn a_declaration_bounds_exactly_the_counters_that_it_names() {
    let event = json!({"days": [{"id": "a", "seats": 1}, {"id": "b", "seats": 2}], "hall": {"seats": 3}});
    for (pointer, protected) in [
        ("/days/1/seats", [false, true]),
        ("/days/id=a/seats", [true, false]),
        ("/*/id=b/seats", [false, true]),
        ("/days/-/seats", [true, true]),
        ("/days/id=c/seats", [false, false]),
        ("/days/01/seats", [false, false]),
        ("/days/seats", [false, false]),
        ("/*/seats", [false, false]),
    ] {
        let mut ann =
            edited(json!({}), json!({pointer: "stock"}), &|json| json.set(plain(event.clone()))).unwrap();
        let rejected =
            ["/days/0/seats", "/days/1/seats"].map(|at| ann.try_edit(|json| json.at(at)?.add(-5)).is_err());
        assert_eq!(rejected, protected, "{pointer}");
    }
}

#[test]
fn a_step_with_a_field_follows_the_new_value_of_an_item() {
    let write = |edit: Edit<'_>| {
        let kinds = json!({"/id=1/v": "text", "/id=2/v": "counter", "/state=draft/v": "counter"});
        edited(json!([{"id": 1}, {"state": "draft"}]), kinds, edit)
            .map(|ann| items_have_kind(&ann, Kind::Counter))
    };
    let second = || plain(json!({"id": 2, "v": 5}));
    assert_eq!(write(&|list| list.set_at("/0", second())), Ok(vec![true, false]));
    assert_eq!(write(&|list| list.item(0)?.set(second())), Ok(vec![true, false]));
    let opening = plain(json!({"state": "open", "v": 5}));
    assert_eq!(write(&|list| list.at("/state=draft")?.merge_patch(&opening)), Ok(vec![false, true]));

    let mismatch = Err(Error::Declared { kind: Kind::Text });
    assert_eq!(write(&|list| list.set_at("/0/v", 5)), mismatch);
    assert_eq!(write(&|list| list.set(plain(json!([{"id": 1, "v": 5}])))), mismatch);
}

#[test]
fn an_insertion_before_the_end_is_no_append() {
    let ann =
        edited(json!([{}]), json!({"/-/v": "counter"}), &|list| list.insert(0)?.set([("v", 1)])).unwrap();
    assert_eq!(items_have_kind(&ann, Kind::Counter), [false, false]);
}

#[test]
fn a_whole_item_is_found_by_its_field() {
    for pointer in ["/-", "/0", "/id=7", "/*"] {
        let mut ann =
            edited(json!([]), json!({pointer: "whole"}), &|list| list.set_at("/id=7", [("id", 7)])).unwrap();
        ann.set("/id=7", json!({"id": 7, "x": 1}));
        ann.set("/id=7/y", json!(2));
        assert_eq!(ann.json(), json!([{"id": 7, "x": 1, "y": 2}]));
        assert_eq!(ann.doc.pointer("/id=7").unwrap().kind(), Some(Kind::Value));
        ann.remove("/id=7");
        assert_eq!(ann.json(), json!([]));
    }
}

#[test]
fn a_pointer_leads_into_a_whole_value_that_it_appends() {
    let ann = edited(json!([]), json!({"/-/v": "whole"}), &|list| list.set_at("/-/v/x", 1)).unwrap();
    assert_eq!(ann.json(), json!([{"v": {"x": 1}}]));
    assert_eq!(items_have_kind(&ann, Kind::Value), [true]);
}

#[test]
fn the_id_field_of_a_list_in_a_selected_item_applies() {
    let kinds = json!({"/id=7/v": {"id": "sku"}});
    let ann = edited(json!([{"id": 7}]), kinds, &|list| list.set_at("/0/v/sku=a", [("sku", "a")])).unwrap();
    assert_eq!(ann.json(), json!([{"id": 7, "v": [{"sku": "a"}]}]));
}
