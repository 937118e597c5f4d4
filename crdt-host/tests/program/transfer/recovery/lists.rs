//! Recovery of bounded counters in list items that have changed since the backup.

use std::fs;

use serde_json::{Value, json};

use super::Site;
use crate::Dir;

const BY_SKU: [&str; 2] = ["--kinds", r#"{"/items": {"id": "sku"}}"#];
const REMEDY: &str = r#"--kinds '{"/items":{"id":"FIELD"}}'"#;

/// A document's name, its items in the backup, its current items, and the expected items after recovery. `None` means
/// that the recovery must fail.
type Case = (&'static str, Value, Value, Option<Value>);

fn products(field: &str, items: &[(&str, u8, u16)]) -> Value {
    items.iter().map(|(name, price, left)| json!({field: name, "price": price, "left": left})).collect()
}

/// Recovers each case twice, and compares the documents with the expected ones.
fn check(site: &Site, cases: &[Case], kinds: &Value, options: &[&str]) -> String {
    let file = site.dir.join("backup");
    for (name, old, ..) in cases {
        site.put(name, &json!({"items": old}), kinds);
    }
    site.expect(&["backup", &file], 0, "");
    for (name, _, present, _) in cases {
        site.put(name, &json!({"items": []}), kinds);
        site.put(name, &json!({"items": present, "damage": true}), kinds);
    }
    let rejected = cases.iter().filter(|case| case.3.is_none()).count();
    let command = [&["recover", &file, "*", "--write"], options].concat();
    let mut output = String::new();
    for written in [cases.len() - rejected, 0] {
        output =
            site.expect(&command, (rejected > 0).into(), &format!("; {written} written, {rejected} failed"));
        assert_eq!(output.matches("no unique id tells").count(), rejected, "{output}");
        for (name, _, present, recovered) in cases {
            let expected = match recovered {
                Some(items) => json!({"items": items}),
                None => json!({"items": present, "damage": true}),
            };
            assert_eq!(site.get(name), expected, "{name}: {output}");
        }
    }
    output
}

/// Returns test cases for a list whose items are identified by `field`. Some can be recovered only if `field` is known
/// to be the id.
fn list_cases(field: &str, is_id: bool) -> Vec<Case> {
    let list = |items: &[_]| products(field, items);
    let old = [("tea", 4, 10), ("cup", 9, 20)];
    let case = |name, present: &[_], [tea, cup]: [u16; 2], is_certain: bool| {
        (name, list(&old), list(present), is_certain.then(|| list(&[("tea", 4, tea), ("cup", 9, cup)])))
    };
    let twins = |[first, second]: [u16; 2]| list(&[("cup", 9, first), ("cup", 9, second)]);
    vec![
        case("sold", &[("tea", 4, 7), ("cup", 9, 0)], [7, 0], true),
        case("reordered", &[("cup", 9, 19), ("tea", 4, 7)], [7, 19], true),
        case("inserted", &[("pot", 4, 500), ("tea", 4, 7), ("cup", 9, 19)], [7, 19], true),
        case("removed", &[("cup", 9, 19)], [0, 19], true),
        case("emptied", &[], [0, 0], true),
        case("replaced", &[("tea", 4, 7), ("pot", 9, 500)], [7, 0], is_id),
        case("repriced", &[("cup", 0, 19)], [0, 19], is_id),
        case("doubled", &[("tea", 4, 7), ("cup", 9, 500), ("cup", 9, 19)], [0, 0], false),
        ("twins", twins([1, 2]), twins([0, 2]), Some(twins([0, 2]))),
        ("one-twin", twins([1, 2]), list(&[("cup", 9, 2)]), None),
    ]
}

#[test]
fn bounded_counters_in_items_are_matched_by_id() {
    check(&Site::new(&[]), &list_cases("id", true), &json!({"/items/*/left": "stock"}), &[]);
}

#[test]
fn an_item_without_an_id_keeps_its_counter_only_if_the_match_is_unambiguous() {
    let output = check(&Site::new(&[]), &list_cases("sku", false), &json!({"/items/*/left": "stock"}), &[]);
    assert!(output.contains(REMEDY), "{output}");
}

#[test]
fn kinds_name_the_id_field_for_the_plan_and_for_the_write() {
    let mut cases = list_cases("sku", true);
    let item = |sku, left| json!([{"id": 1, "sku": sku, "left": left}]);
    cases.push(("other-id", item("cup", 20), item("pot", 500), Some(item("cup", 0))));
    let options = [
        "--kinds",
        r#"{"/*": {"id": "id"}, "/items": {"id": "sku"}, "/itmes": {"id": "sku"}, "/n": "stock"}"#,
    ];
    let output = check(&Site::new(&[]), &cases, &json!({"/items/*/left": "stock"}), &options);
    assert!(output.contains(r#"--kinds names "/itmes", but no document has a list there"#), "{output}");
    assert!(output.contains(r#"ignoring --kinds for "/n"; recover uses"#), "{output}");
    assert_eq!(output.matches("warning").count(), 2, "{output}");
}

#[test]
fn kinds_from_a_rules_file_give_the_same_results() {
    let dir = Dir::new();
    let file = dir.join("rules.json");
    let kinds = json!({"/items": {"id": "sku"}, "/items/*/left": "stock"});
    fs::write(&file, json!({"documents": {"*": {"kinds": kinds}}}).to_string()).unwrap();
    check(&Site::new(&["--rules", &file]), &list_cases("sku", false), &json!({}), &[]);
    check(&Site::new(&["--rules", &file]), &list_cases("sku", true), &json!({}), &BY_SKU);
}

#[test]
fn bounded_counters_in_nested_lists_and_maps_keep_their_values() {
    let hall = |name, rows: &[_]| json!({"name": name, "rows": products("id", rows)});
    let halls = |[a, b, c]: [u16; 3]| {
        json!([hall("big", &[("a", 1, a), ("b", 1, b)]), hall("small", &[("a", 1, c)])])
    };
    let sizes = |sizes| json!([{"name": "shirt", "sizes": sizes}]);
    let inner = |sku, left| json!([{"product": {"sku": sku}, "price": 9, "left": left}]);
    let cases = [
        (
            "halls",
            halls([5, 7, 9]),
            json!([hall("big", &[("b", 2, 6)]), hall("small", &[("a", 1, 8)])]),
            Some(halls([0, 6, 8])),
        ),
        (
            "moved",
            halls([5, 7, 9]),
            json!([halls([4, 6, 8])[1], halls([4, 6, 8])[0]]),
            Some(halls([4, 6, 8])),
        ),
        (
            "map",
            sizes(json!({"s": 5, "m": 7})),
            sizes(json!({"m": 6, "l": 500})),
            Some(sizes(json!({"s": 0, "m": 6}))),
        ),
        ("bare", sizes(json!([5, 7])), sizes(json!([4, 7])), Some(sizes(json!([4, 7])))),
        ("shorter", sizes(json!([5, 7])), sizes(json!([7])), None),
        ("inner-name", inner("cup", 20), inner("pot", 500), None),
    ];
    let kinds =
        json!({"/items/*/left": "stock", "/items/*/rows/*/left": "stock", "/items/*/sizes/*": "stock"});
    check(&Site::new(&[]), &cases, &kinds, &[]);
}

#[test]
fn kinds_select_a_nested_list_by_wildcard_index_or_id() {
    let hall = |row| json!([{"id": 7, "rows": products("sku", &[row])}]);
    for step in ["*", "0", "id=7"] {
        let ids = json!({format!("/items/{step}/rows"): {"id": "sku"}}).to_string();
        let case = ("hall", hall(("cup", 9, 20)), hall(("pot", 9, 500)), Some(hall(("cup", 9, 0))));
        check(&Site::new(&[]), &[case], &json!({"/items/*/rows/*/left": "stock"}), &["--kinds", &ids]);
    }
}
