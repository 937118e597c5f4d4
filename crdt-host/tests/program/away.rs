//! Requests while a member is unreachable, and on a host that is not ready.

use serde_json::{Value, json};

use crate::regions::cluster;
use crate::{Dir, Host, expect, run, until};

const ALL: &str = "crdt-after: all\r\n";
const LINKED: &str = "Prefer: host=linked\r\n";
const NO_WAIT: &str = "Prefer: wait=0\r\n";
const SESSION: (&str, &str) = ("crdt-session", "crdt-after");
const STOCK: &str = "crdt-kinds: {\"/n\": \"stock\"}\r\n";

fn add(amount: i64) -> String {
    json!([{ "op": "add", "at": "/n", "amount": amount }]).to_string()
}

/// Returns the status of a response, and the `reason` and `members` fields of its body.
fn error_summary((status, body): (u16, Value)) -> Value {
    json!([status, body["reason"], body["members"]])
}

#[test]
fn a_request_that_needs_an_unreachable_member_names_it() {
    let dir = Dir::new();
    let [oslo, lima, tokyo] = cluster(&dir);
    lima.change("POST /admin/cut", "");
    let lost = lima.header("PUT /documents/lost", "", "1", SESSION);
    let early = tokyo.request_with("GET /documents/lost", &format!("{lost}{NO_WAIT}"), "");
    assert_eq!((early.1["session"].clone(), error_summary(early)), (json!(true), json!([503, "busy", null])));
    let cart = tokyo.header("PUT /documents/cart?expires=1&copies=1", "", "1", SESSION);
    let unreachable = json!([503, "away", ["lima"]]);
    until("lima is away", || {
        error_summary(tokyo.request_with("GET /documents/lost", ALL, "")) == unreachable
    });

    until("lima is isolated", || lima.request("GET /documents/never", "").1["isolated"] == true);
    for (host, line, condition, status, isolated) in [
        (&lima, "DELETE /documents/never", "If-Match: *\r\n", 412, json!(true)),
        (&lima, "DELETE /documents/lost", "If-Match: \"old\"\r\n", 412, json!(null)),
        (&tokyo, "GET /documents/never", "", 404, json!(null)),
    ] {
        let response = host.request_with(line, condition, "");
        assert_eq!((response.0, &response.1["isolated"]), (status, &isolated), "{line}");
    }

    until("the expiry", || tokyo.get("/documents/cart").is_null());
    assert_eq!(tokyo.request_with("GET /documents/cart", &cart, "").0, 404);
    let query = r#"{"prefix": "", "selector": {}}"#;
    for (line, headers, body) in [
        ("GET /documents/lost", &*lost, ""),
        ("GET /events/lost", &lost, ""),
        ("PUT /documents/refused", ALL, "1"),
        ("PUT /documents/cart", "", "2"),
        ("PUT /documents/cart?initial=true", "", "2"),
        ("GET /documents", ALL, ""),
        ("GET /changes", ALL, ""),
        ("POST /query", ALL, query),
    ] {
        assert_eq!(error_summary(tokyo.request_with(line, headers, body)), unreachable, "{line}");
    }
    let batch = json!(["cart", "other"].map(|name| json!({ "method": "PUT", "name": name, "body": 3 })));
    let results = &tokyo.request("POST /batch?copies=2", &batch.to_string()).1["results"];
    let result = |at: usize| {
        json!([results[at]["status"], results[at]["body"]["members"], results[at]["body"]["copies"]])
    };
    assert_eq!([result(0), result(1)], [json!([503, ["lima"], null]), json!([202, ["lima"], 1])]);

    let retry_headers = format!("{ALL}crdt-repeat: none\r\nIdempotency-Key: k\r\n");
    assert_eq!(tokyo.request_with("POST /documents/repeated", &retry_headers, &add(-1)).0, 200);
    let fresh = oslo.header("PUT /documents/fresh?commit=gathered", "", "4", SESSION);
    assert_eq!(tokyo.request_with("GET /documents/fresh", &fresh, ""), (200, json!(4)));
    assert_eq!(tokyo.request_with("DELETE /documents/cart", "If-None-Match: *\r\n", "").0, 200);
    tokyo.change("PUT /documents/cart", "5");
    expect(&["status", "--url", &tokyo.url()], 0, "`crdt-host retire --gone-for-good lima`");

    lima.change("POST /admin/heal", "");
    until("lima is back", || tokyo.request_with("GET /documents/refused", ALL, "").0 == 404);
    lima.wait_for("/documents/cart", &json!(5));
}

#[test]
fn an_isolated_host_rejects_only_requests_that_prefer_a_linked_host() {
    let dir = Dir::new();
    let [_oslo, lima, tokyo] = cluster(&dir);
    lima.change("PUT /documents/d?copies=2", "1");
    lima.change("POST /admin/cut", "");
    let unreachable = json!([503, "away", ["oslo", "tokyo"]]);
    until("lima is isolated", || {
        error_summary(lima.request_with("GET /documents/d", LINKED, "")) == unreachable
    });
    for (line, body) in [
        ("PUT /documents/d", "2"),
        ("DELETE /documents/d", ""),
        ("GET /documents", ""),
        ("GET /changes", ""),
        ("POST /query", r#"{"prefix": "", "selector": {}}"#),
        ("POST /batch", r#"[{"method": "PUT", "name": "d", "body": 3}]"#),
    ] {
        let response = lima.request_with(line, LINKED, body);
        assert_eq!(response.1["isolated"], true, "{line}");
        assert_eq!(error_summary(response), unreachable, "{line}");
        assert_eq!(tokyo.request_with(line, LINKED, body).0, 200, "{line}");
    }
    assert_eq!(lima.get("/documents/d"), 1);
    // The command line relies on this response.
    let (status, receipt) = lima.request_with("PUT /documents/d?copies=1", "Idempotency-Key: k\r\n", "4");
    assert_eq!((status, &receipt["retry"]), (202, &json!(true)));
}

#[test]
fn a_decrement_can_use_the_escrow_rights_of_all_reachable_hosts() {
    let dir = Dir::new();
    let [oslo, lima, tokyo] = cluster(&dir);
    drop(lima);
    for host in [&tokyo, &oslo] {
        until("lima is away", || host.request_with("GET /documents/d", ALL, "").1["reason"] == "away");
    }
    let created = format!("{STOCK}Idempotency-Key: k\r\n");
    assert_eq!(tokyo.request_with("PUT /documents/d", &created, r#"{"n": 30}"#).0, 200);
    tokyo.change("POST /documents/d", &add(-19));
    assert_eq!(error_summary(tokyo.request("POST /documents/d", &add(-2))), json!([503, "away", ["lima"]]));
    oslo.wait_for("/documents/d", &json!({ "n": 11 }));
    oslo.change("POST /documents/d", &add(-1));
}

#[test]
fn a_host_that_is_not_ready_reports_no_document_as_missing() {
    let dir = Dir::new();
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let (certs, peer) = (dir.join("certs"), silent.local_addr().unwrap().to_string());
    expect(&["certs", "--dir", &certs, "tokyo"], 0, "");
    let host = Host::start(&dir.0, &["--certs", &certs, "--name", "tokyo", "--must-join", "--peer", &peer]);
    for (line, condition, body) in [
        ("GET /documents/d", "", ""),
        ("GET /events/d", "", ""),
        ("PUT /documents/d", "", "1"),
        ("PUT /documents/d", "If-None-Match: *\r\n", "1"),
        ("POST /documents/d", "If-Match: *\r\n", "[]"),
    ] {
        assert_eq!(host.request_with(line, &format!("{NO_WAIT}{condition}"), body).0, 503, "{line}");
    }
    let (_, batch) = host.request_with("POST /batch", NO_WAIT, r#"[{"method": "GET", "name": "d"}]"#);
    assert_eq!(batch["results"][0]["status"], 503);
    expect(&["status", "--url", &host.url()], 1, &format!("`crdt-host remove-peer {peer}`"));
}

#[test]
fn a_single_host_keeps_its_escrow_rights_when_it_joins_a_cluster_under_a_new_name() {
    let dir = Dir::new();
    let single = Host::start(&dir.0.join("tokyo"), &[]);
    assert_eq!(single.request_with("PUT /documents/old", STOCK, r#"{"n": 30}"#).0, 200);
    assert!(single.stop());
    let [oslo, _lima, tokyo] = cluster(&dir);
    oslo.change("PUT /documents/login?expires=60", "1");
    assert_eq!(
        oslo.request_with("POST /documents/old", &format!("{ALL}Idempotency-Key: k\r\n"), &add(10)).0,
        200
    );
    until("the sale of all units", || oslo.request("POST /documents/old", &add(-40)).0 == 200);
    assert_eq!(tokyo.get("/status")["blocking_members"], json!([]));
}

#[test]
fn invalid_prefer_and_idempotency_headers_are_rejected() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &[]);
    for (headers, status) in [
        ("Prefer: wait=soon", 400),
        ("Prefer: wait=-1", 400),
        ("Prefer: host=near", 400),
        ("Prefer: host=linked", 200),
        ("crdt-repeat: none", 400),
        ("Idempotency-Key: k\r\ncrdt-repeat: x", 400),
        ("Idempotency-Key: k\r\nPrefer: key=long", 400),
        ("Prefer: key=short", 200),
        ("Idempotency-Key: k\r\ncrdt-key: lasting\r\nPrefer: return=minimal, wait=60.5", 200),
    ] {
        let headers = format!("{headers}\r\n");
        assert_eq!(host.request_with("PUT /documents/d", &headers, "1").0, status, "{headers}");
        let batch =
            host.request_with("POST /batch", &headers, r#"[{"method": "PUT", "name": "e", "body": 1}]"#);
        assert_eq!(batch.0 == 200, status == 200, "{headers}");
    }
}

#[test]
fn a_new_bounded_counter_is_spendable_after_a_scale_in_with_retire_after() {
    let dir = Dir::new();
    let certs = dir.join("certs");
    let names = ["a", "b", "c", "away", "spare"];
    assert!(run(&[&["certs", "--dir", &certs], &names[..]].concat()).status.success());
    let mut hosts: Vec<Host> = Vec::new();
    for name in names {
        let mut options =
            vec!["--certs", &certs, "--name", name, "--retire-after", "2", "--missed-after", "2"];
        options.extend(hosts.iter().flat_map(|peer| ["--peer", &peer.peer_addr]));
        hosts.push(Host::start(&dir.0.join(name), &options));
    }
    for host in &hosts {
        until("all are linked", || host.request("PUT /documents/linked?copies=4", "1").0 == 200);
    }
    for host in hosts.split_off(3) {
        host.change("POST /admin/cut", "");
    }
    let host = &hosts[0];
    until("the retirement", || host.request("POST /admin/retire/spare", "").0 == 200);
    until("no member is away", || host.request_with("GET /documents", ALL, "").0 == 200);
    let delivery = format!("{STOCK}Idempotency-Key: delivery\r\n");
    assert_eq!(host.request_with("PUT /documents/event", &delivery, r#"{"n": 100}"#).0, 200);
    until("all seats sell", || host.request("POST /documents/event", &add(-100)).0 == 200);
    assert_eq!(host.get("/documents/event"), json!({ "n": 0 }));
}

/// Behind a NAT, a member connects from another address than its listed one.
#[test]
fn a_silent_address_is_not_away_right_after_an_unlisted_member_has_connected() {
    let dir = Dir::new();
    let certs = dir.join("certs");
    assert!(run(&["certs", "--dir", &certs, "tokyo", "oslo"]).status.success());
    let start = |name: &str, peer: &str| {
        Host::start(&dir.0.join(name), &["--certs", &certs, "--name", name, "--peer", peer])
    };
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let tokyo = start("tokyo", &address);
    let outcome = || error_summary(tokyo.request_with("GET /documents/d", &format!("{ALL}{NO_WAIT}"), ""));
    until("the address is away", || outcome() == json!([503, "away", [address]]));
    let _oslo = start("oslo", &tokyo.peer_addr);
    until("the address can be that of oslo", || outcome() == json!([503, "busy", null]));
}
