//! Parsing and validation of the rules file.

use crdt_host::rules::Rules;
use serde_json::{Value, json};

use super::changes::{HostedDoc, user};
use super::example;

pub(super) fn load(bytes: impl AsRef<[u8]>) -> Result<Rules, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    Rules::load(file.path())
}

/// Loads the same rules for all documents.
pub(super) fn global_rules(rules: Value) -> Result<Rules, String> {
    load(json!({"documents": {"*": rules}}).to_string())
}

#[track_caller]
fn assert_rejected(loaded: Result<Rules, String>, reason: &str) {
    let error = loaded.unwrap_err();
    assert!(error.contains(reason), "{error} lacks {reason}");
}

#[test]
fn common_encodings_load_and_malformed_files_are_rejected() {
    let text = example().replace("\"title\"", "\"tätel\"").replace('\n', "\r\n").replace("  ", "\t");
    let with_bom = format!("\u{feff}{text}");
    let utf16 = |bytes: fn(u16) -> [u8; 2]| with_bom.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    for bytes in [
        text.clone().into_bytes(),
        with_bom.clone().into_bytes(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
    ] {
        let rules = load(bytes).unwrap();
        let set = |value| {
            HostedDoc::named("boards/1").set(&rules, &user("app", &["role:backend"]), "/tätel", value)
        };
        assert!(set(json!("a")).is_ok() && set(json!(1)).is_err());
    }
    assert_rejected(load(b"{\n\"$comment\": \"J\xfcrgen\"}"), "line 2 has an invalid character");
    assert_rejected(load("{\n  // note\n}"), "JSON has no comments");
    assert_rejected(load(r#"{"documents": {},}"#), "trailing comma at line 1");
    assert_rejected(load(r#"{"documents": {"a": {}, "a": {}}}"#), r#"the key "a" appears twice at line 1"#);
    assert_rejected(load(""), "invalid JSON");
    assert_rejected(load(r#"{"boards/": {}}"#), r#"unknown key "boards/"; the keys are documents"#);
    assert_rejected(load(r#"{"documents": {"a/": {}, "a/*": {}}}"#), "the same names");
    for names in ["a/*/b", "{name}/", "{user}-x", "exact:"] {
        assert_rejected(
            load(json!({"documents": {names: {}}}).to_string()),
            &format!("documents {names:?}: "),
        );
    }
}

#[test]
fn a_keyword_that_a_merge_can_violate_is_rejected_unless_the_kind_is_whole() {
    let object = |key: &str| json!({"type": "object", "properties": {key: {"const": 1}}});
    for (kind, keyword, value) in [
        (None, "required", json!(["a"])),
        (None, "minProperties", json!(1)),
        (None, "minItems", json!(1)),
        (None, "uniqueItems", json!(true)),
        (None, "contains", json!({})),
        (None, "prefixItems", json!([{}])),
        (None, "enum", json!([1, [2]])),
        (None, "const", json!({"a": 1})),
        (None, "oneOf", json!([object("a"), object("b")])),
        (None, "anyOf", json!([object("a"), object("b")])),
        (None, "not", object("a")),
        (None, "if", object("a")),
        (Some("text"), "minLength", json!(1)),
        (Some("text"), "pattern", json!("a")),
        (Some("text"), "enum", json!(["a"])),
        (Some("counter"), "minimum", json!(0)),
        (Some("counter"), "multipleOf", json!(2)),
        (Some("stock"), "minimum", json!(1)),
        (Some("stock"), "maximum", json!(9)),
    ] {
        let schema = json!({"additionalProperties": {"items": {"$ref": "#/$defs/a%20b"}}, "$defs": {"a b": {keyword: value}}});
        let kinds = kind.map_or(json!({}), |kind| json!({"/x/*": kind}));
        let reason =
            format!("documents \"*\": schema at \"#/$defs/a b\": `{keyword}` cannot be enforced for a");
        assert_rejected(global_rules(json!({"schema": schema, "kinds": kinds})), &reason);
        assert!(global_rules(json!({"schema": schema, "kinds": {"/*/*": "whole"}})).is_ok(), "{keyword}");
        let at_one_key = global_rules(json!({"schema": schema, "kinds": {"/x/*": "whole"}}));
        assert_eq!(at_one_key.is_ok(), kind.is_some(), "{keyword}");
    }
}

#[test]
fn an_invalid_rule_is_reported_with_its_location() {
    for (rules, reason) in [
        (json!({"schema": {"items": {"maxlength": 1}}}), "\"#/items\": `maxlength` is unknown"),
        (json!({"schema": {"$defs": {"a": {"format": "email"}}}}), "\"#/$defs/a\": `format` is not checked"),
        (json!({"schema": {"type": "text"}}), "`type` needs"),
        (json!({"schema": {"maxItems": -1}}), "`maxItems` needs a whole number"),
        (
            json!({"schema": {"properties": {"a": "string"}}}),
            "\"#/properties/a\": a schema must be an object",
        ),
        (json!({"schema": {"pattern": "(?=a)"}}), "look-around"),
        (json!({"schema": {"$ref": "card.json"}}), "needs a reference within this schema"),
        (json!({"schema": {"$ref": "#/$defs/a"}}), "does not have"),
        (json!({"schema": {"allOf": [{"$ref": "#"}]}}), "leads back"),
        (json!({"schema": {"type": "number"}, "kinds": {"": "text"}}), "`type` permits no text"),
        (json!({"kinds": {"/a": "txt"}}), "kinds: invalid kind: \"/a\" needs"),
        (json!({"maxBytes": "1 MB"}), "maxBytes: use a whole number"),
        (json!({"maxbytes": 1}), "unknown key \"maxbytes\""),
        (json!({"write": "/a"}), "write: use a list"),
        (json!({"write": ["/"]}), "the whole document is \"\""),
        (json!({"write": ["a"]}), "write: \"a\": "),
        (json!({"write": ["/a/**"]}), "no other `*`"),
        (json!({"write": ["/{name}"]}), "no other `*` or `{`"),
        (json!({"write": {"backend": [""]}}), "`role:NAME`"),
        (json!({"write": {"owner": [""]}}), "needs `{user}`"),
        (json!({"write": ["/a/{user}"], "kinds": {"/a": "whole"}}), "points inside a value"),
        (json!({"write": ["/0"], "schema": {"type": "array"}}), "permits no such key"),
    ] {
        assert_rejected(global_rules(rules), reason);
    }
}

#[test]
fn the_longest_match_decides() {
    let patterns = ["*", "a*", "a/{user}/", "a/ann/", "a/{user}/x*", "exact:a/ann/x"];
    let documents =
        (0..).zip(patterns).map(|(rank, names)| (names.to_owned(), json!({"schema": {"const": rank}})));
    let rules = load(json!({"documents": Value::Object(documents.collect())}).to_string()).unwrap();
    let ann = user("ann", &[]);
    for (rank, name) in (0..).zip(["b", "a//x", "a/bob/y", "a/ann/y", "a/ann/xy", "a/ann/x"]) {
        let accepted: Vec<i32> = (0..6)
            .filter(|value| HostedDoc::named(name).set(&rules, &ann, "", json!(value)).is_ok())
            .collect();
        assert_eq!(accepted, [rank], "{name}");
    }
}
