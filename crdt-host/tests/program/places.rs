//! Preconditions, `crdt-seen` and selectors such as `id=7` inspect only the affected paths, but still detect every
//! conflict.

use serde_json::{Value, json};

use crate::{Dir, Host, header};

const JSON_PATCH: &str = "Content-Type: application/json-patch+json\r\n";

fn reset_document(host: &Host, value: &Value) {
    host.change("DELETE /documents/d", "");
    host.change("PUT /documents/d", &value.to_string());
}

/// Reads the value at the pointer `at`, then applies another client's merge patch there. Returns the now stale
/// `crdt-seen` header of the read.
fn stale_seen_header(host: &Host, at: &str, theirs: &str) -> String {
    let seen = host.header(&format!("GET /documents/d?at={at}"), "", "", ("crdt-seen", "crdt-seen"));
    host.change(&format!("PATCH /documents/d?at={at}"), theirs);
    seen
}

#[test]
fn the_etag_of_a_write_matches_the_next_read() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let value = json!({ "a=b": [{ "id": 1, "n": 1 }, { "id": 2 }, { "id": 1, "n": 3 }], "w": { "x": [1] } });
    for (method, at, body) in [
        ("PATCH", "/a=b/id=2", r#"{"n": 5}"#),
        ("PATCH", "/a=b/id=2", r#"{"id": 9}"#),
        ("PATCH", "/a=b/id=1", r#"{"id": 9}"#),
        ("DELETE", "/a=b/id=1", ""),
        ("DELETE", "/a=b/0", ""),
        ("DELETE", "/a=b/id=1/n", ""),
        ("PUT", "/w/x/0", "2"),
    ] {
        host.change("DELETE /documents/d", "");
        assert_eq!(
            host.request_with("PUT /documents/d", "crdt-kinds: {\"/w\": \"whole\"}\r\n", &value.to_string())
                .0,
            200
        );
        let (head, _) = host.exchange(&format!("{method} /documents/d?at={at}"), "If-Match: *\r\n", body);
        let (read, _) = host.exchange(&format!("GET /documents/d?at={at}"), "", "");
        assert!(head.contains(" 200 "), "{method} {at}: {head}");
        assert_eq!(header(&head, "etag"), header(&read, "etag"), "{method} {at} {body}");
    }
    assert_eq!(host.request_with("PUT /documents/d?at=/w/y", "If-Match: *\r\n", "1").0, 412);
}

#[test]
fn a_value_at_a_selected_item_must_keep_its_field() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    reset_document(&host, &json!([{ "id": 1, "to/do": [{ "id": 7, "n": 0 }] }]));
    for (body, status) in
        [(r#"{"id": 8}"#, 422), ("1", 422), (r#"{"id": "7"}"#, 200), (r#"{"id": "7", "n": 2}"#, 200)]
    {
        assert_eq!(host.request("PUT /documents/d?at=/id=1/to~1do/id=7", body).0, status, "{body}");
        let set = format!(r#"[{{"op": "set", "at": "/id=1/to~1do/id=7", "value": {body}}}]"#);
        assert_eq!(host.request("POST /documents/d", &set).0, status, "{body}");
    }
    host.change("PUT /documents/d?at=/id=1/to~1do/id=8", r#"{"id": 8}"#);
    assert_eq!(host.get("/documents/d"), json!([{ "id": 1, "to/do": [{ "id": "7", "n": 2 }, { "id": 8 }] }]));
}

#[test]
fn a_stale_write_keeps_newer_fields_and_is_rejected_if_it_would_undo_a_change() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let value = json!({ "list": [{ "id": 0 }, { "id": 1, "a": 1, "b": null }], "map": { "k": { "id": 1, "a": 1, "b": null } } });
    for (at, is_item) in [("/list/1", true), ("/list/id=1", true), ("/map/k", false)] {
        for (theirs, method, ours, record) in [
            (r#"{"c": 3}"#, "PATCH", r#"{"a": 2}"#, Some(json!({ "id": 1, "a": 2, "b": null, "c": 3 }))),
            (r#"{"c": 3}"#, "PUT", r#"{"id": 1}"#, Some(json!({ "id": 1, "c": 3 }))),
            (r#"{"c": 3}"#, "PATCH", r#"{"c": 4}"#, None),
            (r#"{"c": 3}"#, "DELETE", "", None),
            (r#"{"a": 3}"#, "PATCH", r#"{"a": 2}"#, None),
            (r#"{"a": 3}"#, "PATCH", r#"{"b": 2}"#, (!is_item).then(|| json!({ "id": 1, "a": 3, "b": 2 }))),
        ] {
            reset_document(&host, &value);
            let seen = stale_seen_header(&host, at, theirs);
            let before = host.get(&format!("/documents/d?at={at}"));
            let status = host.request_with(&format!("{method} /documents/d?at={at}"), &seen, ours).0;
            let expected = record.map_or((409, before), |record| (200, record));
            assert_eq!(
                (status, host.get(&format!("/documents/d?at={at}"))),
                expected,
                "{at}: {theirs}, {method} {ours}"
            );
        }
    }
    reset_document(&host, &value);
    let seen = stale_seen_header(&host, "", "{}");
    host.change("PUT /documents/d?at=/map/k/a", "null");
    assert_eq!(host.request_with("PATCH /documents/d?at=/map/k", &seen, r#"{"a": 2}"#).0, 409);
}

#[test]
fn a_stale_write_is_detected_even_if_its_paths_look_unchanged() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let value = json!({ "n": 0, "list": [1, 1, 2], "items": [{ "id": 1, "a": 0 }, { "id": 1, "a": 0 }] });
    reset_document(&host, &value);
    let seen = stale_seen_header(&host, "", r#"{"n": 1}"#);
    let before = host.get("/documents/d");
    let set = |at, value| json!({ "op": "set", "at": format!("/items/{at}"), "value": value });
    for operations in [
        json!([{ "op": "remove", "at": "/list/0" }, { "op": "insert", "at": "/list/-", "value": 1 }]),
        json!([{ "op": "remove", "at": "/list/0" }]),
        json!([set("id=1/id", 2)]),
        json!([set("id=1/id", 2), set("id=2/a", 5), set("id=2/id", 1)]),
    ] {
        assert_eq!(
            host.request_with("POST /documents/d", &seen, &operations.to_string()).0,
            409,
            "{operations}"
        );
    }
    let moves = r#"[{"op": "move", "from": "/list/0", "path": "/list/-"}]"#;
    assert_eq!(host.request_with("PATCH /documents/d", &format!("{seen}{JSON_PATCH}"), moves).0, 409);
    assert_eq!(host.get("/documents/d"), before);
}
