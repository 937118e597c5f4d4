//! Reads with `kinds=true`, and declarations for single list items.

use serde_json::json;

use crate::{Dir, Host, expect};

#[test]
fn a_read_shows_the_kind_at_each_path() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let value =
        json!({"a/~": "hi", "n": 1, "plain": 2, "pos": [1, 2], "rows": [{"id": 6}, {"id": 7, "left": 3}]});
    let kinds = json!({"/a~1~0": "text", "/n": "counter", "/pos": "whole", "/rows/1/left": "stock"});
    assert_eq!(
        host.request_with("PUT /documents/d", &format!("crdt-kinds: {kinds}\r\n"), &value.to_string()).0,
        200
    );

    let both = json!({"value": value, "kinds": kinds});
    assert_eq!(host.get("/documents/d?kinds=true"), both);
    let (_, batch) = host.request("POST /batch", r#"[{"method": "GET", "name": "d", "kinds": true}]"#);
    assert_eq!(batch["results"][0]["body"], both);
    assert_eq!(host.get("/documents/d?kinds=true&at=/rows/id=7")["kinds"], json!({"/rows/1/left": "stock"}));
    assert_eq!(
        host.get("/documents/d?kinds=true&at=/pos/0"),
        json!({"value": 1, "kinds": {"/pos": "whole"}})
    );
    let tag = |line| host.header(line, "", "", ("etag", "If-Match"));
    assert_eq!(tag("GET /documents/d?kinds=true"), tag("GET /documents/d"));

    assert_eq!(host.request("GET /documents/none?kinds=true", "").0, 404);
    for line in ["DELETE /documents/d?", "GET /events/d?", "GET /documents/d?conflicts=true&"] {
        assert_eq!(host.request(&format!("{line}kinds=true"), "").0, 400, "{line}");
    }
    assert_eq!(host.request("POST /batch", r#"[{"method": "DELETE", "name": "d", "kinds": true}]"#).0, 400);
}

#[test]
fn a_kind_declaration_for_one_item_applies_to_every_write_method() {
    let item = json!({"id": 7, "stock": 5, "counter": 1, "text": "hi", "whole": [1, 2]});
    let kinds_at = |at: &str| -> serde_json::Value {
        ["stock", "counter", "text", "whole"].into_iter().map(|kind| (format!("{at}/{kind}"), kind)).collect()
    };
    let after = json!({"days": [{"id": "mo", "slots": [{"id": 6, "stock": 1}, item]}]});
    let json_patch = "Content-Type: application/json-patch+json\r\n";
    let append = json!([{"op": "insert", "at": "/days/id=mo/slots/-", "value": item}]);
    let writes = [
        ("PUT", "", "", &after),
        ("PATCH", "", "", &after),
        ("PUT", "/days/0/slots/-", "", &item),
        ("PUT", "/days/id=mo/slots/id=7", "", &item),
        ("POST", "", "", &append),
        ("POST", "", "Idempotency-Key: 1\r\n", &append),
        ("PATCH", "/days/id=mo", json_patch, &json!([{"op": "add", "path": "/slots/-", "value": item}])),
    ];
    for pointer in ["/days/0/slots/1", "/days/id=mo/slots/id=7", "/days/*/slots/-"] {
        let dir = Dir::new();
        let schema = json!({"maxLength": 9, "items": {"$ref": "#"}, "additionalProperties": {"$ref": "#"}});
        let rules =
            json!({"documents": {"ruled/": {"kinds": kinds_at(pointer), "schema": schema}, "free/": {}}});
        std::fs::write(dir.join("rules"), rules.to_string()).unwrap();
        let host = Host::start(&dir.0.join("data"), &["--rules", &dir.join("rules")]);
        for (prefix, kinds) in [("ruled", json!({})), ("free", kinds_at(pointer))] {
            for (number, (method, at, headers, body)) in writes.iter().enumerate() {
                let path = format!("/documents/{prefix}/{number}");
                // A second write adds the number, so that `-` does not apply to it.
                host.change(&format!("PUT {path}"), r#"{"days": [{"id": "mo", "slots": [{"id": 6}]}]}"#);
                host.change(&format!("PUT {path}?at=/days/0/slots/0/stock"), "1");
                let headers = format!("{headers}crdt-kinds: {kinds}\r\n");
                let (status, response) =
                    host.request_with(&format!("{method} {path}?at={at}"), &headers, &body.to_string());
                assert_eq!(status, 200, "{pointer} in {path}: {response}");
                let expected = json!({"value": after, "kinds": kinds_at("/days/0/slots/1")});
                assert_eq!(host.get(&format!("{path}?kinds=true")), expected, "{pointer} in {path}");
            }
        }
    }
}

#[test]
fn a_decrement_can_declare_the_bounded_counter_at_its_path() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let write = |method: &str, id: u8, body: &str| {
        let kinds = format!("crdt-kinds: {{\"/slots/id={id}/seats\": \"stock\"}}\r\n");
        host.request_with(&format!("{method} /documents/event"), &kinds, body).0
    };
    let sell =
        |id| write("POST", id, &format!(r#"[{{"op": "add", "at": "/slots/id={id}/seats", "amount": -1}}]"#));
    assert_eq!(write("PUT", 1, r#"{"slots": [{"id": 1, "seats": 1}, {"id": 2}]}"#), 200);
    assert_eq!([1, 1, 2].map(sell), [200, 409, 409]);
    assert_eq!(host.get("/documents/event?at=/slots"), json!([{"id": 1, "seats": 0}, {"id": 2}]));
}

#[test]
fn an_import_applies_the_declarations_for_single_items() {
    let dir = Dir::new();
    let host = Host::start(&dir.0.join("data"), &[]);
    std::fs::write(dir.join("in"), r#"{"id": "a", "l": [{"id": 6, "s": 1}, {"id": 7, "s": 2.0, "n": 3.0}]}"#)
        .unwrap();
    let kinds = r#"{"/l/id=7/s": "stock", "/l/-/n": "counter"}"#;
    let output = expect(&["import", "--url", &host.url(), "--kinds", kinds, &dir.join("in")], 0, "1 created");
    assert!(!output.contains("warning"), "{output}");
    assert_eq!(host.get("/documents/a?kinds=true")["kinds"], json!({"/l/1/s": "stock", "/l/1/n": "counter"}));
}
