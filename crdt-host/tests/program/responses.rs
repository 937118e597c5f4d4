//! Returned values and expiry times in responses, and reads in a batch.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::{Dir, Host, expect, header, token, until};

const ADD: &str = r#"[{"op": "add", "at": "/n", "amount": 1}]"#;

fn batch(host: &Host, headers: &str, items: &Value) -> (u16, Vec<Value>) {
    let (status, response) = host.request_with("POST /batch", headers, &items.to_string());
    (status, response["results"].as_array().cloned().unwrap_or_default())
}

fn statuses(results: &[Value]) -> Vec<u64> {
    results.iter().map(|result| result["status"].as_u64().unwrap()).collect()
}

#[test]
fn a_write_returns_its_resulting_value_and_a_retry_returns_the_current_value() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let add =
        |headers| host.request_with("POST /documents/d?return=/n", headers, ADD).1["value"].as_u64().unwrap();
    assert_eq!(add("Idempotency-Key: k\r\n"), 1);
    let mut values: Vec<u64> = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..8).map(|_| scope.spawn(|| add(""))).collect();
        writers.into_iter().map(|writer| writer.join().unwrap()).collect()
    });
    values.sort_unstable();
    assert_eq!(values, [2, 3, 4, 5, 6, 7, 8, 9]);
    assert_eq!(add("Idempotency-Key: k\r\n"), 9);
}

#[test]
fn each_kind_of_change_returns_a_value_if_there_is_one() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let first = r#"{"a": null, "list": [{"id": 7, "b": 1}], "w": {"x": [5]}}"#;
    for (line, body, value) in [
        ("PUT /documents/d?initial=true&return=/w/x", first, Some(json!([5]))),
        ("PUT /documents/d?initial=true&return=/a", "1", Some(Value::Null)),
        ("PATCH /documents/d?at=/list/0&return=/list/id=7", r#"{"b": 2}"#, Some(json!({ "id": 7, "b": 2 }))),
        ("DELETE /documents/d?at=/list&return=/list", "", None),
        ("DELETE /documents/d?at=/w&return=", "", Some(json!({ "a": null }))),
        ("DELETE /documents/d?return=", "", None),
    ] {
        let (status, response) = host.request(line, body);
        assert_eq!((status, response.get("value")), (200, value.as_ref()), "{line}");
    }
    let whole =
        host.request_with("PUT /documents/d?return=/w/x/0", "crdt-kinds: {\"/w\": \"whole\"}\r\n", first);
    assert_eq!(whole.1["value"], 5);

    host.change("PUT /documents/e", r#"{"a": 1}"#);
    let seen = host.header("GET /documents/e", "", "", ("crdt-seen", "crdt-seen"));
    host.change("PATCH /documents/e", r#"{"theirs": 1}"#);
    let stale = host.request_with("PUT /documents/e?return=", &seen, r#"{"a": 2}"#);
    assert_eq!(stale.1["value"], json!({ "a": 2, "theirs": 1 }));
    for line in ["GET /documents/e?return=/a", "GET /events/e?return=/a", "PUT /documents/e?return=a"] {
        assert_eq!(host.request(line, "1").0, 400, "{line}");
    }
}

#[test]
fn a_response_includes_the_expiry_time_of_its_document() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let expiry = |line, body| header(&host.exchange(line, "", body).0, "crdt-expires").map(str::to_owned);
    let (before, set, after) = (now(), expiry("PUT /documents/d?expires=600", "1"), now());
    assert!((before + 600..=after + 600).contains(&set.as_ref().unwrap().parse().unwrap()), "{set:?}");
    for (line, body) in [("GET /documents/d", ""), ("HEAD /documents/d", ""), ("PUT /documents/d", "2")] {
        assert_eq!(expiry(line, body), set, "{line}");
    }
    let (_, results) = batch(&host, "", &json!([{ "method": "GET", "name": "d" }]));
    assert_eq!(results[0]["headers"]["crdt-expires"], json!(set));
    assert_eq!(expiry("PUT /documents/d?expires=never", "3"), None);
    assert_eq!(expiry("GET /documents/d", ""), None);
}

#[test]
fn a_retry_sets_the_expiry_time_if_only_the_write_was_stored() {
    let dir = Dir::new();
    let certs = dir.join("certs");
    expect(&["certs", "--dir", &certs, "tokyo", "oslo"], 0, "");
    let start = |name: &str, more: &[&str]| {
        Host::start(&dir.0.join(name), &[&["--certs", &certs, "--name", name, "--yjs", "y*"], more].concat())
    };
    let tokyo = start("tokyo", &[]);
    let oslo = start("oslo", &["--peer", &tokyo.peer_addr]);
    until("a link", || tokyo.request("PUT /documents/linked?copies=1&expires=600", "1").0 == 200);
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    for (number, retry_host) in [&tokyo, &oslo].into_iter().enumerate() {
        for (line, body) in [
            (format!("PUT /documents/a{number}?copies=1"), "1"),
            (format!("PUT /documents/b{number}?copies=1&initial=true"), "1"),
            (format!("POST /yjs/y{number}?copies=1"), "\x01\x01\x01\0\x04\x01\x01t\x02hi\0"),
        ] {
            let expiry = |host: &Host, expires| {
                let (head, body) = host.exchange(&format!("{line}{expires}"), "Idempotency-Key: k\r\n", body);
                assert_eq!(&head[9..12], "200", "{line}: {body}");
                header(&head, "crdt-expires").map(|time| time.parse::<u64>().unwrap())
            };
            // This leaves the same state as a crash between storing the write and storing its expiry time.
            assert_eq!(expiry(&tokyo, ""), None);
            let (before, set, after) = (now(), expiry(retry_host, "&expires=600"), now());
            // Allow some slack: a host adjusts its clock to its peers' clocks, and link latency affects that estimate.
            assert!((Some(before + 590)..=Some(after + 610)).contains(&set), "{line}: {set:?}");
            assert_eq!(expiry(&tokyo, "&expires=9000"), set, "{line}");
        }
    }
}

#[test]
fn return_minimal_omits_the_etag_of_a_conditional_write() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let minimal = "If-Match: *\r\nPrefer: wait=5, return=minimal\r\n";
    assert_eq!(host.request_with("PATCH /documents/d", minimal, "{}").0, 412);
    host.change("PUT /documents/d", "{}");
    for (headers, has_tag) in [(minimal, false), ("If-Match: *\r\n", true)] {
        let (head, _) = host.exchange("PATCH /documents/d", headers, r#"{"a": 1}"#);
        assert!(head.contains(" 200 ") && header(&head, "etag").is_some() == has_tag, "{head}");
    }
}

#[test]
fn batch_reads_run_in_order_and_a_missing_value_does_not_fail_the_batch() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/a", r#"{"n": 1}"#);
    let (head, _) = host.exchange("GET /documents/a", "", "");
    let items = json!([
        { "method": "GET", "name": "a" },
        { "method": "GET", "name": "a", "headers": { "If-None-Match": header(&head, "etag") } },
        { "method": "GET", "name": "b" },
        { "method": "PUT", "name": "b", "body": [4], "return": "/0" },
        { "method": "GET", "name": "b", "at": "/0" },
        { "method": "DELETE", "name": "a" },
        { "method": "GET", "name": "a" },
    ]);
    let (status, results) = batch(&host, "Idempotency-Key: k\r\n", &items);
    assert_eq!((status, statuses(&results)), (200, vec![200, 304, 404, 200, 200, 200, 404]));
    assert_eq!(results[0]["body"], json!({ "n": 1 }));
    for name in ["etag", "crdt-seen", "crdt-session"] {
        assert_eq!(results[0]["headers"][name], header(&head, name).unwrap(), "{name}");
    }
    assert_eq!((&results[3]["body"]["value"], &results[4]["body"]), (&json!(4), &json!(4)));
    for (field, value) in
        [("body", json!(1)), ("expires", json!(5)), ("return", json!("")), ("unique", json!(true))]
    {
        assert_eq!(
            batch(&host, "", &json!([{ "method": "GET", "name": "b", field: value }])).0,
            400,
            "{field}"
        );
    }
}

#[test]
fn batch_reads_respect_user_permissions() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let user = |name, right| format!("Authorization: Bearer {}\r\n", token(&tokens, name, &[right]));
    let (ann, bob) = (user("ann", "*=write"), user("bob", "open/*=read"));
    let host = Host::start(&dir.0.join("data"), &["--tokens", &tokens]);
    let names = ["open/1", "secret"];
    assert_eq!(
        batch(&host, &ann, &json!(names.map(|name| json!({ "method": "PUT", "name": name, "body": 1 })))).0,
        200
    );
    for headers in [bob.clone(), format!("{bob}crdt-after: all\r\n")] {
        let (status, results) =
            batch(&host, &headers, &json!(names.map(|name| json!({ "method": "GET", "name": name }))));
        assert_eq!((status, statuses(&results)), (200, vec![200, 404]));
        assert_eq!(results[1]["headers"], json!({}));
    }
    assert_eq!(host.request_with("POST /documents/secret?return=", &bob, "[]").0, 404);
}

#[test]
fn the_total_size_of_values_in_a_batch_response_is_limited() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/large", &json!("x".repeat(1_000_000)).to_string());
    let mut items = vec![json!({ "method": "GET", "name": "large" }); 18];
    items.push(json!({ "method": "PUT", "name": "a", "body": 1, "return": "" }));
    items.push(json!({ "method": "PUT", "name": "b", "body": 1 }));
    let (mut status, mut results) = (0, Vec::new());
    until("a batch within its time limit", || {
        (status, results) = batch(&host, "", &json!(items));
        !statuses(&results).contains(&503)
    });
    assert_eq!((status, statuses(&results)), (422, [vec![200; 17], vec![413, 413, 200]].concat()));
    assert_eq!(host.get("/documents"), json!(["b", "large"]));
}
