//! `POST /batch`: many changes in one request.

use serde_json::{Value, json};

use crate::{Dir, Host, token};

fn add(name: &str, amount: i64) -> Value {
    json!({ "method": "POST", "name": name, "body": [{ "op": "add", "at": "/n", "amount": amount }] })
}

fn statuses(response: &Value) -> Vec<u64> {
    response["results"].as_array().unwrap().iter().map(|result| result["status"].as_u64().unwrap()).collect()
}

#[test]
fn changes_of_each_kind_run_in_order_and_survive_a_kill() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--commit-interval", "3600"]);
    let json_patch = json!({ "Content-Type": "application/json-patch+json" });
    let mut changes = vec![
        json!({ "method": "PUT", "name": "a/ä b?", "body": { "x": 1, "y": 2, "list": [] } }),
        json!({ "method": "PUT", "name": "a/ä b?", "at": "/z", "body": null }),
        json!({ "method": "PATCH", "name": "a/ä b?", "body": { "x": null } }),
        json!({ "method": "PATCH", "name": "a/ä b?", "headers": json_patch,
            "body": [{ "op": "add", "path": "/list/-", "value": 7 }] }),
        json!({ "method": "DELETE", "name": "a/ä b?", "at": "/y" }),
        json!({ "method": "PUT", "name": "gone", "body": 1, "expires": 3600 }),
        json!({ "method": "DELETE", "name": "gone" }),
        json!({ "method": "PUT", "name": "first", "body": 1, "initial": true }),
        json!({ "method": "PUT", "name": "first", "body": 2, "initial": true }),
    ];
    changes.extend((0..100).map(|number| add(&format!("c/{}", number % 40), number)));
    let (status, response) = host.request("POST /batch", &json!(changes).to_string());
    assert_eq!((status, statuses(&response)), (200, vec![200; 109]), "{response}");
    assert_eq!(response["results"][8]["body"], json!({ "stored": true, "copies": 0, "created": false }));
    drop(host);
    let host = Host::start(&dir.0, &[]);
    let session =
        format!("crdt-after: {}\r\n", response["results"][0]["headers"]["crdt-session"].as_str().unwrap());
    let read = host.request_with("GET /documents/a/%C3%A4%20b%3F", &session, "");
    assert_eq!(read, (200, json!({ "z": null, "list": [7] })));
    assert_eq!((host.request("GET /documents/gone", "").0, host.get("/documents/first")), (404, json!(1)));
    for key in 0..40 {
        assert_eq!(host.get(&format!("/documents/c/{key}?at=/n")), (key..100).step_by(40).sum::<i64>());
    }
}

#[test]
fn a_rejected_change_fails_the_request_and_leaves_the_others_written() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let ann = format!("Authorization: Bearer {}\r\n", token(&tokens, "ann", &["own/=write", "open/=read"]));
    let host = Host::start(&dir.0, &["--tokens", &tokens, "--max-user-documents", "2"]);
    let stale = json!({ "method": "PUT", "name": "own/1", "body": 0, "headers": { "if-match": "\"old\"" } });
    let inexact = r#"{"method": "PUT", "name": "own/4", "body": 18446744073709551617}"#;
    let [a, b, c, d, e] = ["own/1", "open/1", "secret", "own/2", "own/3"].map(|name| add(name, 5));
    let (status, response) =
        host.request_with("POST /batch", &ann, &format!("[{a},{b},{c},{stale},{inexact},{d},{e},{a}]"));
    assert_eq!(
        (status, statuses(&response)),
        (422, vec![200, 403, 404, 412, 400, 200, 403, 424]),
        "{response}"
    );
    let error = "6 of 8 changes failed, and 2 are written; index 1: you may only read this document";
    assert_eq!(response["error"], error);
    assert_eq!(host.request_with("GET /documents", &ann, "").1, json!(["own/1", "own/2"]));
    assert_eq!(host.request_with("GET /documents/own/1", &ann, "").1, json!({ "n": 5 }));
    assert_eq!(host.request("POST /batch", "[]").0, 401);
}

#[test]
fn a_batch_with_a_malformed_change_writes_nothing() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    for (wrong, cause) in [
        (json!({ "method": "HEAD", "name": "a" }), "HEAD"),
        (json!({ "method": "PUT", "name": "a" }), "`body`"),
        (json!({ "method": "DELETE", "name": "a", "body": null }), "`body`"),
        (json!({ "method": "PUT", "name": "a", "body": 1, "copies": 1 }), "`copies`"),
        (json!({ "method": "PUT", "name": "a", "body": 1, "expires": 0 }), "`expires`"),
        (json!({ "method": "POST", "name": "a", "body": [], "initial": true }), "`initial`"),
        (
            json!({ "method": "PUT", "name": "a", "body": 1, "headers": { "authorization": "x" } }),
            "authorization",
        ),
        (json!(7), "an object"),
    ] {
        let (status, response) = host.request("POST /batch", &json!([add("a", 1), wrong]).to_string());
        let error = response["error"].as_str().unwrap();
        assert!(status == 400 && error.contains("index 1") && error.contains(cause), "{wrong}: {error}");
    }
    assert_eq!(host.request("POST /batch", &json!(vec![add("a", 1); 1001]).to_string()).0, 413);
    let replacement = json!([{ "method": "DELETE", "name": "a" }, add("b", 1), add("a", 1)]);
    let (status, response) = host.request("POST /batch", &replacement.to_string());
    assert!(
        status == 400 && response["error"].as_str().unwrap().contains("index 2: a batch cannot change"),
        "{response}"
    );
    let tokens = format!("crdt-after: {}\r\n", "all,".repeat(33));
    assert_eq!(host.request_with("POST /batch", &tokens, &json!([add("a", 1)]).to_string()).0, 400);
    assert_eq!(host.get("/documents"), json!([]));
    assert_eq!(host.request("POST /batch", &json!(vec![add("a", 1); 1000]).to_string()).0, 200);
    assert_eq!(host.get("/documents/a"), json!({ "n": 1000 }));
}

#[test]
fn a_retried_batch_with_an_idempotency_key_applies_only_the_missing_changes() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/b", r#"{"n": "text"}"#);
    let (key, batch) = ("Idempotency-Key: 1\r\n", json!([add("a", 1), add("a", 1), add("b", 1)]).to_string());
    assert_eq!(statuses(&host.request_with("POST /batch", key, &batch).1), [200, 200, 409]);
    host.change("PUT /documents/b", "{}");
    let (status, response) = host.request_with("POST /batch", key, &batch);
    assert_eq!((status, &response["results"][1]["body"]["repeated"]), (200, &json!(true)));
    // A different batch with the same key must neither count as a retry nor run, even if it only reorders the changes.
    let other = json!([add("b", 1), add("a", 1), add("a", 1)]).to_string();
    assert_eq!(statuses(&host.request_with("POST /batch", key, &other).1), [422, 422, 424]);
    assert_eq!((host.get("/documents/a"), host.get("/documents/b")), (json!({ "n": 2 }), json!({ "n": 1 })));
}

#[test]
fn a_retry_does_not_reorder_the_changes_to_a_document() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    for (name, first) in [
        ("a", json!({ "method": "DELETE", "name": "a", "at": "/x" })),
        ("b", json!({ "method": "PATCH", "name": "b", "body": { "x": null } })),
        (
            "c",
            json!({ "method": "POST", "name": "c", "body": [{ "op": "move", "at": "/x", "from": 0, "to": 1 }] }),
        ),
    ] {
        let batch = json!([first, { "method": "PUT", "name": name, "body": { "x": [1, 2] } }]).to_string();
        let send = || {
            let (status, _) = host.request_with("POST /batch", "Idempotency-Key: 1\r\n", &batch);
            (status, host.get(&format!("/documents/{name}")))
        };
        let result = if name == "b" { (200, json!({ "x": [1, 2] })) } else { (422, Value::Null) };
        assert_eq!([send(), send()], [result.clone(), result], "{name}");
    }
}

#[test]
fn the_headers_and_parameters_of_a_batch_apply_to_each_change() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--max-rate", "1"]);
    let overriding =
        json!({ "method": "PUT", "name": "a", "body": 3, "headers": { "if-none-match": "\"größe\"" } });
    let batch = json!([add("a", 1), overriding, add("a", 1)]).to_string();
    let (_, response) = host.request_with("POST /batch?commit=gathered", "If-None-Match: *\r\n", &batch);
    assert_eq!(statuses(&response), [200, 200, 412]);
    assert_eq!(response["results"][1]["body"]["commit"], "gathered");
    assert!(response["results"][1]["headers"]["etag"].is_string());
    // These 1000 changes count as 100 requests against the rate limit.
    assert_eq!(host.request("POST /batch", &json!(vec![add("b", 1); 1000]).to_string()).0, 200);
    assert_eq!(host.request("GET /documents/b", "").0, 429);
}

#[test]
fn a_key_that_the_json_library_reserves_is_ordinary_data() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let value = r#"{"$serde_json::private::RawValue":"text"}"#;
    host.change("PUT /documents/d", value);
    let (_, response) = host.exchange("POST /batch", "", r#"[{"method": "GET", "name": "d"}]"#);
    assert!(response.contains(value), "{response}");

    let nested = format!(r#"{{"inner":{value},"n":1}}"#);
    for (request, body) in [
        ("PUT /documents/e?return=/inner", nested.as_str()),
        ("POST /query", r#"{"prefix": "e", "selector": {"n": 1}, "fields": ["inner"]}"#),
    ] {
        let (_, response) = host.exchange(request, "", body);
        assert!(response.contains(value), "{request}: {response}");
    }
}
