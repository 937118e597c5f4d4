//! Retries with an `Idempotency-Key`, on one host or on both sides of a partition.

use std::time::Duration;

use serde_json::{Value, json};

use crate::regions::cluster;
use crate::{Dir, Host, until};

const ALL: &str = "crdt-after: all\r\n";
const KEY: &str = "Idempotency-Key: k\r\n";
const STOCK: &str = "crdt-kinds: {\"/seats\": \"stock\"}\r\n";

fn add(at: &str, amount: i64) -> String {
    json!([{ "op": "add", "at": at, "amount": amount }]).to_string()
}

/// Sends a request for the document `name`, asserts status 200, and returns the response body.
fn send(host: &Host, (method, name): (&str, &str), headers: &[&str], body: &str) -> Value {
    let (status, response) =
        host.request_with(&format!("{method} /documents/{name}"), &headers.concat(), body);
    assert_eq!(status, 200, "{method} {name}: {response}");
    response
}

/// Waits until `host` has the changes of all members. Returns the document and the reasons for its conflicts.
fn read_merged(host: &Host, name: &str) -> (Value, Vec<Value>) {
    let read = format!("GET /documents/{name}");
    until("all have answered", || host.request_with(&read, ALL, "").0 == 200);
    let conflicts = host.get(&format!("/documents/{name}?conflicts=true"));
    let reasons = conflicts.as_array().unwrap().iter().map(|conflict| conflict["reason"].clone());
    (host.request(&read, "").1, reasons.collect())
}

#[test]
fn a_retry_with_reformatted_json_gets_the_original_response() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let initial = || send(&host, ("PUT", "d?initial=true"), &["Idempotency-Key: first\r\n"], "1");
    assert_eq!(initial(), json!({ "stored": true, "copies": 0, "created": true }));
    assert_eq!(initial(), json!({ "stored": true, "copies": 0, "created": true, "repeated": true }));
    assert_eq!(send(&host, ("PUT", "d?initial=true"), &[KEY], "1")["created"], false);

    let headers = host.header("GET /documents/d", "", "", ("etag", "If-Match")) + KEY;
    let put = |body| host.header("PUT /documents/d", &headers, body, ("etag", "ETag"));
    let first = put(r#"{"a":"x/y","b":1}"#);
    host.change("PUT /documents/d", "2");
    assert_eq!((put(r#"{ "b": 1, "a": "x\/y" }"#), host.get("/documents/d")), (first, json!(2)));
    assert_eq!(host.request_with("PUT /documents/d", &headers, r#"{"a":"x/y","b":2}"#).0, 422);

    for batch in [
        r#"[{"method":"POST","name":"n","body":[{"op":"add","at":"","amount":5}]}]"#,
        r#"[ { "name": "n", "body": [ { "amount": 5, "at": "", "op": "add" } ], "method": "POST" } ]"#,
    ] {
        let (_, response) = host.request_with("POST /batch", KEY, batch);
        assert_eq!(
            (&response["results"][0]["status"], host.get("/documents/n")),
            (&json!(200), json!(5)),
            "{response}"
        );
    }
}

#[test]
fn a_single_host_can_spend_an_idempotent_increment_of_a_bounded_counter() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    send(&host, ("POST", "d"), &[KEY, STOCK], &add("/seats", 2));
    assert_eq!([0; 3].map(|_| host.request("POST /documents/d", &add("/seats", -1)).0), [200, 200, 409]);
}

#[test]
fn requests_that_run_on_both_sides_of_a_partition_count_once() {
    let dir = Dir::new();
    let [near, far, _] = &cluster(&dir);
    send(near, ("PUT", "delivered?copies=2"), &[STOCK], r#"{"seats": 0}"#);
    send(near, ("PUT", "order?copies=2"), &[], r#"{"status": "new"}"#);
    far.change("POST /admin/cut", "");
    send(near, ("PUT", "early"), &[STOCK], r#"{"seats": 5}"#);
    send(far, ("POST", "early"), &[], &add("/seats", -1));
    for (host, payment, cents) in [
        (near, r#"[{"op":"add","at":"/paid","amount":100}]"#, 100),
        (far, r#"[{"amount": 100, "at": "\/paid", "op": "add"}]"#, 7),
    ] {
        send(host, ("POST", "spelled"), &[KEY], payment);
        send(host, ("POST", "reused"), &[KEY], &add("/paid", cents));
        send(host, ("POST", "delivered"), &[KEY, STOCK], &add("/seats", 100));
        send(host, ("PUT", "created"), &[KEY, STOCK], r#"{"seats": 50}"#);
        send(host, ("POST", "noted"), &[KEY], r#"[{"op": "text", "at": "/note", "insert": "once"}]"#);
        send(host, ("PATCH", "order"), &[KEY], r#"{"status": "paid"}"#);
        if cents == 100 {
            send(host, ("PATCH", "order"), &[], r#"{"status": "shipped"}"#);
        }
    }
    far.change("POST /admin/heal", "");

    assert_eq!(read_merged(near, "spelled"), (json!({ "paid": 100 }), vec![]));
    assert_eq!(read_merged(near, "reused"), (json!({ "paid": 100 }), vec![json!("reused")]));
    assert_eq!(read_merged(near, "noted"), (json!({ "note": "once" }), vec![]));
    assert_eq!(read_merged(near, "order").0, json!({ "status": "shipped" }));
    for (name, seats, conflicts) in
        [("delivered", 100, vec![]), ("created", 50, vec![]), ("early", 4, vec![json!("unchecked")])]
    {
        assert_eq!(read_merged(far, name), (json!({ "seats": seats }), conflicts));
        let sell = |units: i64| far.request(&format!("POST /documents/{name}"), &add("/seats", -units)).0;
        assert_eq!([sell(seats + 1), sell(seats), sell(1)], [409, 200, 409], "{name}");
    }
}

#[test]
fn a_key_lasts_unless_its_request_prefers_a_short_one() {
    const SHORT: &str = "Prefer: return=minimal, key=short\r\n";
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--keep-keys", "1", "--commit", "gathered", "--max-rate", "100000"]);
    let item = |at: &str, headers: Value| {
        let body: Value = add(at, 1).parse().unwrap();
        json!({ "method": "POST", "name": "d", "body": body, "headers": headers })
    };
    let batch = |key: &str, headers: &str, items: Vec<Value>| {
        let headers = format!("Idempotency-Key: {key}\r\n{headers}");
        assert_eq!(host.request_with("POST /batch", &headers, &json!(items).to_string()).0, 200);
    };
    let pay_in_each_way = |kind: &str, headers: &str| {
        let key = format!("Idempotency-Key: {kind}\r\n");
        send(&host, ("POST", "d"), &[&key, headers], &add(&format!("/{kind}/single"), 1));
        let items = vec![
            item(&format!("/{kind}/first"), json!({})),
            item(&format!("/{kind}/later"), json!({})),
            item(&format!("/{kind}/own"), json!({ "idempotency-key": format!("{kind}-item") })),
        ];
        batch(&format!("{kind}-batch"), headers, items);
    };
    let pay_all = || {
        pay_in_each_way("plain", "");
        // A client of 0.2.0 sends this header with a key of its application.
        pay_in_each_way("marked", "crdt-key: lasting\r\n");
        let marked = json!({ "idempotency-key": "marked-alone", "crdt-key": "lasting" });
        batch("another-batch", "", vec![item("/alone", marked)]);
        pay_in_each_way("short", SHORT);
    };
    let once = json!({ "single": 1, "first": 1, "later": 1, "own": 1 });
    pay_all();
    pay_all();
    assert_eq!(host.get("/documents/d?at=/short"), once);

    std::thread::sleep(Duration::from_millis(1100));
    // A document keeps its latest keys regardless of their age, and drops the others at random times.
    let mut round = 0;
    until("the end of the short keys", || {
        round += 1;
        batch(&format!("views-{round}"), SHORT, vec![item("/views", json!({})); 300]);
        pay_all();
        host.get("/documents/d?at=/short").as_object().unwrap().values().all(|count| count != 1)
    });
    let found = ["plain", "marked"].map(|kind| host.get(&format!("/documents/d?at=/{kind}")));
    assert_eq!(found, [once.clone(), once]);
    assert_eq!(host.get("/documents/d?at=/alone"), 1);
}
