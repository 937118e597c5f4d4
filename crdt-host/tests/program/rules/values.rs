//! JSON Schema keywords, applied to single values.

use serde_json::{Value, json};

use super::changes::{HostedDoc, user};
use super::files::global_rules;

#[test]
fn each_keyword_validates_as_json_schema_specifies() {
    assert_validation([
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
    ]);
}

#[test]
fn patterns_are_those_of_javascript_and_multiples_are_decimal() {
    assert_validation([
        (json!({"pattern": r"^\S$"}), json!(["\u{85}", "a"]), json!(["\u{feff}", "\u{b}", "\u{a0}"])),
        (json!({"pattern": r"^[^\s]$"}), json!(["\u{85}"]), json!(["\u{feff}", "\u{2028}"])),
        (json!({"pattern": "^[+--]$"}), json!(["+", ",", "-"]), json!(["."])),
        (json!({"pattern": "^[--/]$"}), json!(["-", ".", "/"]), json!([","])),
        (json!({"pattern": r"^[^-a-c-e][\w-.]$"}), json!(["d-", "d."]), json!(["-a", "ba", "ea", "d,"])),
        (json!({"pattern": r"^[^]\cJ\0$|[]"}), json!(["\n\n\0"]), json!(["\n\0", "]"])),
        // JavaScript rejects these two character classes, but version 0.1.2 accepted them.
        (json!({"pattern": r"^[\p{L}--a][^]]$"}), json!(["bb"]), json!(["ab", "b]"])),
        (json!({"multipleOf": 0.5}), json!([1e308, -1.5, 0]), json!([0.25, 5e-324])),
        (json!({"multipleOf": 0.123_456_789}), json!([0.246_913_578]), json!([1e308, 1e20])),
        (json!({"multipleOf": 1e10}), json!([1e25, 20_000_000_000_u64]), json!([5e-324, 1000])),
        (json!({"multipleOf": 3}), json!([3e300, u64::MAX]), json!([1e300, u64::MAX - 1])),
        (json!({"multipleOf": 0.1}), json!([0.1 + 0.2]), json!([0.35])),
    ]);
}

/// Checks a list of valid values and one of invalid values for each schema.
fn assert_validation(rows: impl IntoIterator<Item = (Value, Value, Value)>) {
    let ann = user("ann", &[]);
    for (schema, valid, invalid) in rows {
        let rules = global_rules(json!({"schema": schema, "kinds": {"": "whole"}})).unwrap();
        for (values, is_valid) in [(valid, true), (invalid, false)] {
            for value in values.as_array().unwrap() {
                let result = HostedDoc::with_kinds(json!({"": "whole"})).set(&rules, &ann, "", value.clone());
                assert_eq!(result.is_ok(), is_valid, "{schema} {value}: {result:?}");
            }
        }
    }
}

#[test]
fn nested_alternatives_and_long_keys_fail_fast_with_a_short_error() {
    let branch = json!({"type": "array", "items": {"$ref": "#"}});
    let rules = global_rules(json!({"schema": {"anyOf": [branch, branch]}, "kinds": {"": "whole"}})).unwrap();
    let deep = (0..60).fold(json!(1), |value, _| Value::Array(vec![value]));
    let reason =
        HostedDoc::with_kinds(json!({"": "whole"})).set(&rules, &user("ann", &[]), "", deep).unwrap_err();
    assert!(reason.contains("nested too deeply"), "{reason}");

    let rules =
        global_rules(json!({"schema": {"type": "object", "additionalProperties": {"$ref": "#"}}})).unwrap();
    let at = format!("/{}", "k\n".repeat(500)).repeat(60);
    let reason = HostedDoc::named("a").set(&rules, &user("ann", &[]), &at, json!(1)).unwrap_err();
    assert!(reason.len() < 400 && !reason.contains('\n'), "{reason}");
}
