//! Two hosts that rejoin after a partition, and a host without peers.

use std::net::UdpSocket;

use serde_json::{Value, json};

use crate::relay::{Relay, Throttled};
use crate::{Dir, Host, expect, header, run, until};

const ORDERS: usize = 60;
const COUNT_POSTS: &str = r#"{"prefix": "posts/", "selector": {}, "limit": 0, "count": true}"#;

fn start(dir: &Dir, name: &str, more: &[&str]) -> Host {
    let certs = dir.join("certs");
    Host::start(&dir.0.join(name), &[&["--certs", &certs, "--name", name, "--only-peers"], more].concat())
}

/// Starts Tokyo, Lima and the relay between them. Both hosts have the document `posts/1`.
fn start_pair(dir: &Dir) -> (Host, Host, Relay) {
    expect(&["certs", "--dir", &dir.join("certs"), "tokyo", "lima"], 0, "");
    let lima = start(dir, "lima", &[]);
    let relay = Relay::to(&lima, Throttled::Host);
    let tokyo = start(dir, "tokyo", &["--peer", &relay.address]);
    until("the link", || tokyo.request("PUT /documents/posts/1?copies=1", "1").0 == 200);
    for host in [&tokyo, &lima] {
        until("all have answered", || {
            host.request_with("GET /documents", "crdt-after: all\r\n", "").0 == 200
        });
    }
    (tokyo, lima, relay)
}

/// Writes orders that do not compress.
fn write_orders(host: &Host) {
    let text = || String::from_iter((0..100).map(|_| crdt_sync::Identity::new_secret()));
    let order = |number| json!({ "method": "PUT", "name": format!("orders/{number}"), "body": text() });
    host.change("POST /batch", &Value::from_iter((0..ORDERS).map(order)).to_string());
}

/// Returns the exit code, the number of orders and the messages of an export.
fn export(host: &Host) -> (i32, usize, String) {
    let output = run(&["export", "--plain", "--prefix", "orders/", "--url", &host.url()]);
    let orders = String::from_utf8(output.stdout).unwrap().lines().count();
    (output.status.code().unwrap(), orders, String::from_utf8(output.stderr).unwrap())
}

#[test]
fn one_of_two_hosts_serves_during_a_transfer_and_marks_responses_incomplete() {
    let dir = Dir::new();
    let (tokyo, lima, relay) = start_pair(&dir);
    tokyo.change("POST /admin/cut", "");
    write_orders(&lima);
    relay.allow(60_000);
    tokyo.change("POST /admin/heal", "");
    until("the comparison", || tokyo.get("/status")["documents_missing"].as_u64() > Some(0));

    let (head, response) = tokyo.exchange("POST /query", "", COUNT_POSTS);
    let marked = json!({ "docs": [], "bookmark": null, "count": 1, "incomplete": true });
    assert_eq!(serde_json::from_str::<Value>(&response).unwrap(), marked);
    assert_eq!(header(&head, "crdt-incomplete"), Some("true"));
    for list in ["GET /documents", "GET /changes"] {
        assert_eq!(header(&tokyo.exchange(list, "", "").0, "crdt-incomplete"), Some("true"), "{list}");
    }
    until("the feed lists an order", || tokyo.exchange("GET /changes", "", "").1.contains("orders/"));
    assert!(!tokyo.exchange("GET /changes?values=true", "", "").1.contains("deleted"));
    // Tokyo owns this name.
    assert_eq!(tokyo.request_with("PUT /documents/logins/0", "If-None-Match: *\r\n", "1").0, 200);
    assert_eq!(tokyo.request("DELETE /documents/logins/ended", "").0, 200);
    let (code, orders, messages) = export(&tokyo);
    assert!(code != 0 && orders < ORDERS && messages.contains("lima"), "{code}, {orders}: {messages}");

    let query = String::from_iter(form_urlencoded::byte_serialize(COUNT_POSTS.as_bytes()));
    let mut events = tokyo.events(&format!("/query/events?q={query}"), "");
    assert!(events.next().unwrap().contains("incomplete"));
    relay.allow(i64::MAX);
    assert!(!events.next().unwrap().contains("incomplete"));
    let all = tokyo.request("POST /query", &COUNT_POSTS.replace("posts/", "orders/")).1;
    assert_eq!(all["count"], ORDERS);
}

#[test]
fn a_host_rejects_conditions_and_deletions_until_it_has_the_changes_of_a_linked_peer() {
    let dir = Dir::new();
    let (tokyo, lima, relay) = start_pair(&dir);
    tokyo.change("PUT /documents/account?copies=1", r#"{"credit": 1}"#);
    let credit = "/documents/account?at=/credit";
    let if_match = tokyo.header(&format!("GET {credit}"), "", "", ("etag", "If-Match"));
    let seen = tokyo.header(&format!("GET {credit}"), "", "", ("crdt-seen", "crdt-seen"));
    tokyo.change("POST /admin/cut", "");
    let note = String::from_iter((0..5_000).map(|_| crdt_sync::Identity::new_secret()));
    lima.change("PUT /documents/account", &json!({ "credit": 100, "note": note }).to_string());
    relay.allow(60_000);
    tokyo.change("POST /admin/heal", "");
    until("the comparison", || tokyo.get("/status")["documents_missing"].as_u64() > Some(0));

    assert_eq!(tokyo.request_with("GET /documents", "Prefer: host=linked\r\n", "").1["isolated"], true);
    let put = format!("PUT {credit}");
    let patch = r#"[{"op": "test", "path": "/credit", "value": 1}, {"op": "remove", "path": "/credit"}]"#;
    for (line, headers, body) in [
        (put.as_str(), if_match.as_str(), "2"),
        (&put, &seen, "2"),
        ("PATCH /documents/account", "Content-Type: application/json-patch+json\r\n", patch),
        ("DELETE /documents/account", "", ""),
    ] {
        let (head, response) = tokyo.exchange(line, &format!("{headers}Prefer: wait=0.1\r\n"), body);
        assert!(head.starts_with("HTTP/1.1 503") && response.contains("lima"), "{line}: {head} {response}");
        assert_eq!(header(&head, "retry-after"), Some("1"));
    }
    let batch = r#"[{"method": "DELETE", "name": "account"}]"#;
    assert_eq!(
        tokyo.request_with("POST /batch", "Prefer: wait=0.1\r\n", batch).1["results"][0]["status"],
        503
    );
    assert_eq!(tokyo.request_with(&format!("GET {credit}"), "Prefer: wait=0.1\r\n", ""), (200, json!(1)));
    let view = r#"[{"op": "add", "at": "/views", "amount": 1}]"#;
    assert_eq!(tokyo.request_with("POST /documents/account", "Prefer: host=linked\r\n", view).0, 200);

    relay.allow(i64::MAX);
    until("the condition fails", || tokyo.request_with(&put, &if_match, "2").0 == 412);
    assert_eq!(tokyo.get(credit), 100);
}

#[test]
fn an_export_includes_recent_writes_of_another_host_or_names_that_host() {
    let dir = Dir::new();
    let (tokyo, lima, relay) = start_pair(&dir);
    relay.allow(0);
    write_orders(&lima);
    let (code, orders, messages) = export(&tokyo);
    assert!(code != 0 && orders < ORDERS && messages.contains("lima"), "{code}, {orders}: {messages}");
    relay.allow(i64::MAX);
    until("a whole export", || {
        let (code, orders, messages) = export(&tokyo);
        assert!(code != 0 || orders == ORDERS, "{orders} orders: {messages}");
        code == 0
    });
    drop(lima);
    let (code, orders, messages) = export(&tokyo);
    assert_eq!((code, orders), (3, ORDERS));
    assert!(messages.contains("no answer from lima"), "{messages}");
    expect(&["export", "--force", "--prefix", "posts/", "--url", &tokyo.url()], 0, "exported 1 document");
}

#[test]
fn one_of_two_partitioned_hosts_rejects_requests_if_it_knows_that_it_is_behind() {
    let dir = Dir::new();
    let (tokyo, lima, relay) = start_pair(&dir);
    tokyo.change("POST /admin/cut", "");
    write_orders(&lima);
    relay.allow(60_000);
    tokyo.change("POST /admin/heal", "");
    until("the comparison", || tokyo.get("/status")["documents_missing"].as_u64() > Some(0));
    tokyo.change("POST /admin/cut", "");
    let query = |host: &Host| host.request_with("POST /query", "Prefer: host=linked\r\n", COUNT_POSTS);
    until("lima is away", || query(&tokyo).1["reason"] == "away");
    until("lima serves", || query(&lima).0 == 200);
    assert_eq!(tokyo.request("POST /query", COUNT_POSTS).1["incomplete"], true);
}

#[test]
fn a_host_that_is_not_ready_reports_starting_in_its_rejection() {
    let dir = Dir::new();
    expect(&["certs", "--dir", &dir.join("certs"), "tokyo"], 0, "");
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let tokyo = start(&dir, "tokyo", &["--must-join", "--peer", &silent.local_addr().unwrap().to_string()]);
    let (status, response) = tokyo.request_with("GET /documents/d", "Prefer: host=linked\r\n", "");
    assert_eq!(json!([status, response["isolated"], response["starting"]]), json!([503, true, true]));
}

#[test]
fn a_single_host_reports_that_it_cannot_replicate() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    let (status, receipt) = host.request("PUT /documents/d?copies=1", "1");
    assert_eq!((status, &receipt["copies"]), (202, &json!(0)));
    assert!(receipt["waiting"].as_str().unwrap().contains("the only host"), "{receipt}");
    assert_eq!(host.get("/documents/d"), 1);
}
