//! JSON Patch, and merge patches that are lists.

use serde_json::{Value, json};

use crate::{Dir, Host, run};

const JSON_PATCH: &str = "Content-Type: application/json-patch+json\r\n";

fn patch(host: &Host, path: &str, operations: &Value) -> (u16, Value) {
    host.request_with(&format!("PATCH /documents/{path}"), JSON_PATCH, &operations.to_string())
}

#[test]
fn each_json_patch_operation_follows_rfc_6902() {
    check_operations("{}");
}

#[test]
fn a_json_patch_reaches_into_values_that_are_replaced_as_a_whole() {
    check_operations(r#"{"/l": "whole", "/a~1~0b": "whole"}"#);
    check_operations(r#"{"": "whole"}"#);
}

fn check_operations(kinds: &str) {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--commit", "gathered"]);
    let before = json!({ "l": [1, 2, { "x": null }], "a/~b": { "": 1.0, "0": 5 } });
    for (operation, at, expected) in [
        (
            json!({ "op": "add", "path": "/l/1", "value": null, "note": 1 }),
            "/l",
            json!([1, null, 2, { "x": null }]),
        ),
        (json!({ "op": "add", "path": "/l/-", "value": [] }), "/l", json!([1, 2, { "x": null }, []])),
        (json!({ "op": "add", "path": "/l", "value": 7 }), "/l", json!(7)),
        (json!({ "op": "add", "path": "", "value": [7] }), "", json!([7])),
        (json!({ "op": "remove", "path": "/l/2/x" }), "/l", json!([1, 2, {}])),
        (json!({ "op": "remove", "path": "/a~1~0b/0" }), "/a~1~0b", json!({ "": 1.0 })),
        (json!({ "op": "replace", "path": "/l/0", "value": "a" }), "/l", json!(["a", 2, { "x": null }])),
        (json!({ "op": "replace", "path": "/l/2", "value": [3] }), "/l", json!([1, 2, [3]])),
        (json!({ "op": "move", "from": "/l/0", "path": "/l/-" }), "/l", json!([2, { "x": null }, 1])),
        (json!({ "op": "move", "from": "/l/2", "path": "/l/1" }), "/l", json!([1, { "x": null }, 2])),
        (json!({ "op": "move", "from": "/l/0", "path": "/l/1/y" }), "/l", json!([2, { "x": null, "y": 1 }])),
        (json!({ "op": "move", "from": "/l/2", "path": "" }), "", json!({ "x": null })),
        (json!({ "op": "move", "from": "/l", "path": "/l" }), "", before.clone()),
        (json!({ "op": "copy", "from": "/l/2", "path": "/l/2/x" }), "/l/2", json!({ "x": { "x": null } })),
        (json!({ "op": "test", "path": "/a~1~0b", "value": { "0": 5.0, "": 1 } }), "", before.clone()),
    ] {
        let written =
            host.request_with("PUT /documents/a", &format!("crdt-kinds: {kinds}\r\n"), &before.to_string());
        assert_eq!(written.0, 200, "{written:?}");
        let (status, response) = patch(&host, "a", &json!([operation]));
        assert_eq!(status, 200, "{operation}: {response}");
        assert_eq!(host.get("/documents/a").pointer(at), Some(&expected), "{operation}");
    }
    assert_eq!(patch(&host, "a?at=/l", &json!([{ "op": "remove", "path": "/0" }])).0, 200);
    assert_eq!(host.get("/documents/a?at=/l/0"), 2);
}

#[test]
fn a_json_patch_with_one_failing_operation_writes_nothing() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--max-request", "5000"]);
    let before = json!({ "l": [1, 2], "n": 9_007_199_254_740_993_u64 });
    host.change("PUT /documents/a", &before.to_string());
    for (operation, expected) in [
        (json!({ "op": "test", "path": "/l/0", "value": "1" }), 409),
        (json!({ "op": "test", "path": "/n", "value": 9_007_199_254_740_992.0 }), 409),
        (json!({ "op": "test", "path": "/x", "value": null }), 409),
        (json!({ "op": "add", "path": "/x/y", "value": 1 }), 409),
        (json!({ "op": "add", "path": "/n/y", "value": 1 }), 409),
        (json!({ "op": "add", "path": "/l/3", "value": 1 }), 409),
        (json!({ "op": "add", "path": "/l/01", "value": 1 }), 409),
        (json!({ "op": "replace", "path": "/x", "value": 1 }), 409),
        (json!({ "op": "remove", "path": "/l/-" }), 409),
        (json!({ "op": "move", "from": "/l/0", "path": "/l/2" }), 409),
        (json!({ "op": "move", "from": "/l", "path": "/l/0" }), 400),
        (json!({ "op": "add", "path": "/x" }), 400),
        (json!({ "op": "remove", "path": "/~2" }), 400),
        (json!({ "op": "set", "path": "/x", "value": 1 }), 400),
    ] {
        let (status, response) =
            patch(&host, "a", &json!([{ "op": "add", "path": "/new", "value": 1 }, operation]));
        assert!(
            status == expected && response.to_string().contains("operation 2"),
            "{operation}: {status} {response}"
        );
    }
    let doubling = vec![json!({ "op": "copy", "from": "/l", "path": "/l/-" }); 50];
    assert_eq!(patch(&host, "a", &doubling.into()).0, 413);
    assert_eq!(host.get("/documents/a"), before);
    assert_eq!(patch(&host, "b", &json!([{ "op": "add", "path": "/x", "value": 1 }])).0, 404);
    assert_eq!(host.get("/documents"), json!(["a"]));
}

#[test]
fn a_bounded_counter_cannot_be_copied_and_patches_in_whole_values_are_limited() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--max-request", "5000"]);
    let before = json!({ "tea": { "units": 5 }, "pos": [1, "x".repeat(4000)] });
    let kinds = "crdt-kinds: {\"/tea/units\": \"stock\", \"/pos\": \"whole\"}\r\n";
    assert_eq!(host.request_with("PUT /documents/a", kinds, &before.to_string()).0, 200);
    for op in ["copy", "move"] {
        assert_eq!(patch(&host, "a", &json!([{ "op": op, "from": "/tea", "path": "/mate" }])).0, 409);
    }
    let many = vec![json!({ "op": "replace", "path": "/pos/0", "value": 2 }); 30];
    assert_eq!(patch(&host, "a", &many.into()).0, 413);
    assert_eq!(host.get("/documents/a"), before);
}

/// Starts two hosts with `before` and the patch `common`. Each host then applies one more patch during a partition.
/// Asserts that both converge to `expected`.
fn check_merge(kinds: &str, before: &Value, [common, one, other]: [Value; 3], expected: &Value) {
    let dir = Dir::new();
    let certs = dir.join("certs");
    assert!(run(&["certs", "--dir", &certs, "tokyo", "oslo"]).status.success());
    let start = |name: &str, more: &[&str]| {
        Host::start(&dir.0.join(name), &[&["--certs", &certs, "--name", name], more].concat())
    };
    let tokyo = start("tokyo", &[]);
    assert_eq!(
        tokyo.request_with("PUT /documents/a", &format!("crdt-kinds: {kinds}\r\n"), &before.to_string()).0,
        200
    );
    assert_eq!(patch(&tokyo, "a", &common).0, 200);
    let oslo = start("oslo", &["--peer", &tokyo.peer_addr]);
    oslo.wait_for("/documents/a", &tokyo.get("/documents/a"));
    oslo.change("POST /admin/cut", "");
    assert_eq!([patch(&tokyo, "a", &one).0, patch(&oslo, "a", &other).0], [200; 2]);
    oslo.change("POST /admin/heal", "");
    tokyo.wait_for("/documents/a", expected);
    oslo.wait_for("/documents/a", expected);
}

#[test]
fn a_moved_value_keeps_its_kinds() {
    let kinds = r#"{"/card/note": "text", "/card/pos": "whole"}"#;
    let before = json!({ "card": { "note": "a b c", "pos": [1] }, "done": [] });
    let edit = |note| json!([{ "op": "replace", "path": "/done/0/note", "value": note }, { "op": "add", "path": "/done/0/pos/-", "value": 2 }]);
    let patches =
        [json!([{ "op": "move", "from": "/card", "path": "/done/-" }]), edit("x b c"), edit("a b z")];
    check_merge(kinds, &before, patches, &json!({ "done": [{ "note": "x b z", "pos": [1, 2] }] }));
}

#[test]
fn an_item_that_moves_in_its_list_keeps_a_concurrent_edit() {
    let moving = json!([{ "op": "move", "from": "/0", "path": "/1" }]);
    let patches = [json!([]), moving, json!([{ "op": "add", "path": "/0/done", "value": true }])];
    let expected = json!([{ "task": "sow" }, { "task": "dig", "done": true }]);
    check_merge("{}", &json!([{ "task": "dig" }, { "task": "sow" }]), patches, &expected);
}

#[test]
fn an_edit_of_a_concurrently_replaced_item_does_not_affect_the_replacement() {
    let replacing = json!([{ "op": "replace", "path": "/l/0", "value": { "id": "tv", "count": 1 } }]);
    let editing = json!([{ "op": "replace", "path": "/l/0/count", "value": 12 }, { "op": "add", "path": "/n", "value": 1 }]);
    let expected = json!({ "l": [{ "id": "tv", "count": 1 }], "n": 1 });
    check_merge(
        "{}",
        &json!({ "l": [{ "id": "apple", "count": 1 }] }),
        [json!([]), replacing, editing],
        &expected,
    );
}

#[test]
fn a_list_does_not_wipe_a_document_by_mistake() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let before = json!({ "a": 1, "l": [1] });
    host.change("PUT /documents/a", &before.to_string());
    let (plain, merge) = ("", "Content-Type: application/merge-patch+json\r\n");
    let operations = r#"[{"op": "replace", "path": "/a", "value": 2}]"#;
    for (method, kind, body, expected, advice) in [
        ("PATCH", plain, "[]", 422, "`{}`"),
        ("PATCH", merge, "[]", 422, "`{}`"),
        ("PATCH", plain, r#"["x"]"#, 422, "PUT"),
        ("PATCH", plain, operations, 415, "application/json-patch+json"),
        ("PATCH", merge, operations, 415, "application/json-patch+json"),
        ("PATCH", plain, r#"[{"op": "add", "at": "/a", "amount": 1}]"#, 415, "POST"),
        ("PUT", JSON_PATCH, operations, 415, "PATCH"),
        ("PATCH", JSON_PATCH, "[]", 200, ""),
    ] {
        let (status, response) = host.request_with(&format!("{method} /documents/a"), kind, body);
        assert!(
            status == expected && response.to_string().contains(advice),
            "{kind} {body}: {status} {response}"
        );
        assert_eq!(host.get("/documents/a"), before);
    }
    host.change("PATCH /documents/a?at=/l", "[]");
    assert_eq!(host.get("/documents/a"), json!({ "a": 1, "l": [] }));
    assert_eq!(host.request_with("PATCH /documents/a", merge, r#"["x"]"#).0, 200);
    assert_eq!(host.get("/documents/a"), json!(["x"]));
}
