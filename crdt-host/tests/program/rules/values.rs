//! The keywords for single values.

use serde_json::{Value, json};

use super::changes::{Hosted, user};
use super::files::for_all;

#[test]
fn each_keyword_divides_values_as_the_standard_says() {
    let ann = user("ann", &[]);
    for (schema, valid, invalid) in [
        (json!({"type": "integer"}), json!([1, 1.0, -0.0]), json!([1.5, "1", null])),
        (json!({"type": ["number", "null"]}), json!([1, 1.5, null]), json!([true, []])),
        (json!({"enum": [1, "a", [{"b": 2.0}]]}), json!([1.0, "a", [{"b": 2}]]), json!([true, "1", []])),
        (json!({"minimum": 1, "exclusiveMaximum": 2.5}), json!([1, 2.4, "a"]), json!([0.9, 2.5, 3])),
        (json!({"maximum": 9_007_199_254_740_992_u64}), json!([9e15]), json!([9_007_199_254_740_993_u64])),
        (json!({"exclusiveMinimum": 0, "multipleOf": 0.01}), json!([19.99, 0.07, 3]), json!([0, 0.075])),
        (json!({"minLength": 2, "maxLength": 2}), json!(["😀😀", 1]), json!(["😀", "abc"])),
        (
            json!({"pattern": r"^[\w[]\d.\p{L}$"}),
            json!(["a1-ä", "[1-a"]),
            json!(["ä1-a", "a٣-a", "a1\ra", "a1-a\n"]),
        ),
        (json!({"uniqueItems": true, "minItems": 1}), json!([[1, true, "1"]]), json!([[1, 1.0], []])),
        (json!({"prefixItems": [{"const": 1}], "items": false}), json!([[], [1]]), json!([[2], [1, 1]])),
        (json!({"contains": {"const": 1}, "maxItems": 2}), json!([[2, 1]]), json!([[], [1, 1, 1]])),
        (
            json!({"propertyNames": {"maxLength": 1}, "required": ["a"]}),
            json!([{"a": 1}]),
            json!([{}, {"a": 1, "bb": 1}]),
        ),
        (json!({"oneOf": [{"type": "integer"}, {"minimum": 2}]}), json!([1, 2.5]), json!([2, 1.5])),
        (json!({"anyOf": [{"const": 1}, {"minimum": 2}], "not": {"const": 3}}), json!([1, 2]), json!([0, 3])),
        (
            json!({"if": {"minimum": 5}, "then": {"const": 6}, "else": {"const": 2}}),
            json!([2, 6]),
            json!([1, 5]),
        ),
    ] {
        let rules = for_all(json!({"schema": schema, "kinds": {"": "whole"}})).unwrap();
        for (values, is_valid) in [(valid, true), (invalid, false)] {
            for value in values.as_array().unwrap() {
                let result = Hosted::with_kinds(json!({"": "whole"})).set(&rules, &ann, "", value.clone());
                assert_eq!(result.is_ok(), is_valid, "{schema} {value}: {result:?}");
            }
        }
    }
}

#[test]
fn nested_alternatives_and_long_keys_get_a_quick_and_short_refusal() {
    let branch = json!({"type": "array", "items": {"$ref": "#"}});
    let rules = for_all(json!({"schema": {"anyOf": [branch, branch]}, "kinds": {"": "whole"}})).unwrap();
    let deep = (0..60).fold(json!(1), |value, _| Value::Array(vec![value]));
    let reason =
        Hosted::with_kinds(json!({"": "whole"})).set(&rules, &user("ann", &[]), "", deep).unwrap_err();
    assert!(reason.contains("nested too deeply"), "{reason}");

    let rules =
        for_all(json!({"schema": {"type": "object", "additionalProperties": {"$ref": "#"}}})).unwrap();
    let at = format!("/{}", "k\n".repeat(500)).repeat(60);
    let reason = Hosted::named("a").set(&rules, &user("ann", &[]), &at, json!(1)).unwrap_err();
    assert!(reason.len() < 400 && !reason.contains('\n'), "{reason}");
}
