//! Whole values, compared with `serde_json`.

use crdt_core::codec::Limits;
use crdt_core::json::Value;
use crdt_core::{Doc, Json};
use proptest::prelude::*;
use serde_json::json;

use super::{Person, plain};

fn values() -> impl Strategy<Value = serde_json::Value> {
    let plain = prop_oneof![
        Just(json!(null)),
        any::<bool>().prop_map(|value| json!(value)),
        any::<i64>().prop_map(|value| json!(value)),
        any::<u64>().prop_map(|value| json!(value)),
        (-9..9i8).prop_map(|value| json!(f64::from(value) / 4.0)),
        "[a-c é😀]{0,6}".prop_map(|value| json!(value)),
    ];
    plain.prop_recursive(4, 40, 6, |inner| {
        let list = prop::collection::vec(inner.clone(), 0..6).prop_map(|value| json!(value));
        let with_ids = prop::collection::vec((0..5u8, inner.clone()), 0..5).prop_map(|items| {
            json!(items.iter().map(|(id, to)| json!({ "id": id, "to": to })).collect::<Vec<_>>())
        });
        let map = prop::collection::btree_map("[a-d/~]{0,2}", inner, 0..5).prop_map(|value| json!(value));
        prop_oneof![list, with_ids, map]
    })
}

/// The algorithm of RFC 7396, section 2.
fn merge_patch(target: &mut serde_json::Value, patch: &serde_json::Value) {
    let serde_json::Value::Object(patch) = patch else {
        *target = patch.clone();
        return;
    };
    if !target.is_object() {
        *target = json!({});
    }
    let target = target.as_object_mut().unwrap();
    for (name, value) in patch {
        if value.is_null() {
            target.remove(name);
        } else {
            merge_patch(target.entry(name).or_insert(serde_json::Value::Null), value);
        }
    }
}

proptest! {
    #![proptest_config(crate::size::cases(300))]

    #[test]
    fn a_value_replaces_another_and_is_written_once(old in values(), new in values()) {
        let mut person = Person::new(1);
        person.edit(|json| json.set(plain(old.clone())).unwrap());
        prop_assert_eq!(person.json(), old);
        let delta = person.write(|json| json.set(plain(new.clone())).unwrap());
        prop_assert_eq!(person.json(), new.clone());
        prop_assert_eq!(serde_json::to_value(person.doc.value()).unwrap(), new.clone());
        prop_assert!(person.write(|json| json.set(plain(new.clone())).unwrap()).is_empty(), "no difference, no write");

        let bytes = person.doc.encode().unwrap();
        let back = Doc::<Json>::decode(&bytes, &Limits::default()).unwrap();
        prop_assert_eq!(serde_json::to_value(&*back).unwrap(), new);
        prop_assert!(delta.encode().is_ok());
    }

    #[test]
    fn a_merge_patch_follows_its_specification(old in values(), patch in values()) {
        let mut person = Person::new(1);
        person.edit(|json| json.set(plain(old.clone())).unwrap());
        person.edit(|json| json.merge_patch(&plain(patch.clone())).unwrap());
        let mut expected = old;
        merge_patch(&mut expected, &patch);
        prop_assert_eq!(person.json(), expected);
    }

    #[test]
    fn every_pointer_finds_the_value_that_serde_json_finds(value in values()) {
        let mut person = Person::new(1);
        person.edit(|json| json.set(plain(value.clone())).unwrap());
        let mut open = vec![(String::new(), value.clone())];
        while let Some((path, value)) = open.pop() {
            let found = person.doc.pointer(&path).map(|found| found.value());
            prop_assert_eq!(found, Some(plain(value.clone())), "{}", path);
            match value {
                serde_json::Value::Array(items) => {
                    open.extend(items.into_iter().enumerate().map(|(at, item)| (format!("{path}/{at}"), item)));
                }
                serde_json::Value::Object(map) => open.extend(map.into_iter().map(|(key, value)| {
                    (format!("{path}/{}", key.replace('~', "~0").replace('/', "~1")), value)
                })),
                _ => {}
            }
        }
    }
}

/// The examples of RFC 7396, appendix A.
#[test]
fn the_examples_of_the_specification_hold() {
    let cases = [
        (json!({"a":"b"}), json!({"a":"c"}), json!({"a":"c"})),
        (json!({"a":"b"}), json!({"b":"c"}), json!({"a":"b","b":"c"})),
        (json!({"a":"b"}), json!({"a":null}), json!({})),
        (json!({"a":"b","b":"c"}), json!({"a":null}), json!({"b":"c"})),
        (json!({"a":["b"]}), json!({"a":"c"}), json!({"a":"c"})),
        (json!({"a":"c"}), json!({"a":["b"]}), json!({"a":["b"]})),
        (json!({"a":{"b":"c"}}), json!({"a":{"b":"d","c":null}}), json!({"a":{"b":"d"}})),
        (json!({"a":[{"b":"c"}]}), json!({"a":[1]}), json!({"a":[1]})),
        (json!(["a", "b"]), json!(["c", "d"]), json!(["c", "d"])),
        (json!({"a":"b"}), json!(["c"]), json!(["c"])),
        (json!({"a":"foo"}), json!(null), json!(null)),
        (json!({"a":"foo"}), json!("bar"), json!("bar")),
        (json!({"e":null}), json!({"a":1}), json!({"e":null,"a":1})),
        (json!([1, 2]), json!({"a":"b","c":null}), json!({"a":"b"})),
        (json!({}), json!({"a":{"bb":{"ccc":null}}}), json!({"a":{"bb":{}}})),
    ];
    for (old, patch, new) in cases {
        let mut person = Person::new(1);
        person.edit(|json| json.set(plain(old)).unwrap());
        person.edit(|json| json.merge_patch(&plain(patch.clone())).unwrap());
        assert_eq!(person.json(), new, "{patch}");
    }
}

#[test]
fn a_set_keeps_texts_and_counters_and_writes_only_the_difference() {
    let mut person = Person::new(1);
    person.edit(|json| {
        json.entry("note").unwrap().text().unwrap().push_str("Take the cat home");
        json.entry("visits").unwrap().add(10).unwrap();
    });
    let delta =
        person.write(|json| json.set(plain(json!({ "note": "Take the dog home", "visits": 12 }))).unwrap());
    assert_eq!(delta.entries().len(), 6, "three characters, and the counter's kind, start and increment");
    assert_eq!(person.json(), json!({ "note": "Take the dog home", "visits": 12 }));
    let kinds = ["note", "visits"].map(|key| person.doc.get(key).and_then(Json::kind));
    assert_eq!(kinds.map(|kind| kind.unwrap().to_string()), ["text", "counter"]);
    person.edit(|json| json.set(plain(json!({ "note": 1, "visits": 1.5 }))).unwrap());
    assert_eq!(person.json(), json!({ "note": 1, "visits": 1.5 }));
    assert_eq!(person.doc.get("note").unwrap().others(), Vec::<Value>::new());
}
