//! Session tokens after a crash.

use serde_json::json;

use crate::{Dir, Host, expect, until};

const READ: &str = "GET /documents/d";
const SESSION: (&str, &str) = ("crdt-session", "crdt-after");
const VIEW: &str = r#"[{"op": "add", "at": "/views", "amount": 1}]"#;
/// An update that no request waits for stays in memory.
const LATE_COMMITS: [&str; 2] = ["--commit-interval", "3600"];

/// Kills a host after each `write`, which returns the header with its token. Each run is a new writer, so the sixth one
/// raises the floor.
fn check_tokens_after_kills(write: impl Fn(&Host) -> String) {
    let dir = Dir::new();
    let mut host = Host::start(&dir.0, &LATE_COMMITS);
    for views in 1..=6 {
        let session = write(&host);
        drop(host);
        host = Host::start(&dir.0, &LATE_COMMITS);
        assert_eq!(host.get("/documents/d"), json!({ "views": views }));
        // With time to wait, the host would also serve a token with lost updates.
        let (status, response) = host.request_with(READ, &format!("{session}Prefer: wait=0\r\n"), "");
        assert_eq!(status, 200, "run {views}: {response}");
    }
}

#[test]
fn the_token_of_a_stored_write_names_only_stored_updates() {
    check_tokens_after_kills(|host| host.header("POST /documents/d", "", VIEW, SESSION));
}

#[test]
fn the_token_of_a_stored_write_in_a_batch_names_only_stored_updates() {
    check_tokens_after_kills(|host| {
        let batch = format!(r#"[{{"method": "POST", "name": "d", "body": {VIEW}}}]"#);
        let result = &host.request("POST /batch", &batch).1["results"][0];
        assert_eq!(result["body"]["stored"], true, "{result}");
        format!("crdt-after: {}\r\n", result["headers"]["crdt-session"].as_str().unwrap())
    });
}

#[test]
fn a_single_host_serves_the_token_of_a_lost_write() {
    let dir = Dir::new();
    // The first start commits its readiness at some time, and with it all earlier writes.
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/d", "0");
    assert!(host.stop());
    let host = Host::start(&dir.0, &LATE_COMMITS);
    host.change("PUT /documents/d", "1");
    let [changed, created] = ["d", "new"]
        .map(|name| host.header(&format!("PUT /documents/{name}?commit=gathered"), "", "2", SESSION));
    drop(host);
    let host = Host::start(&dir.0, &[]);
    assert_eq!(host.request_with(READ, &changed, ""), (200, json!(1)));
    assert_eq!(host.request_with("GET /documents/new", &created, "").0, 404);
    assert_eq!(host.request_with("PUT /documents/d", &changed, "3").0, 200);
    let query = json!({ "prefix": "new", "after": { "new": created["crdt-after: ".len()..].trim() } });
    assert_eq!(host.query(&query)["docs"], json!([]));
}

#[test]
fn the_token_of_a_lost_write_is_served_only_after_all_members_have_answered() {
    let dir = Dir::new();
    let certs = dir.join("certs");
    expect(&["certs", "--dir", &certs, "tokyo", "oslo"], 0, "");
    let start = |name: &str, more: &[&str]| {
        Host::start(&dir.0.join(name), &[&["--certs", &certs, "--name", name], more].concat())
    };
    let oslo = start("oslo", &[]);
    let options = [&LATE_COMMITS[..], &["--peer", &oslo.peer_addr]].concat();
    let tokyo = start("tokyo", &options);
    until("a copy", || tokyo.request("PUT /documents/d?copies=1", "1").0 == 200);
    tokyo.change("POST /admin/cut", "");
    tokyo.change("PUT /documents/d", "2");
    let lost = tokyo.header("PUT /documents/d?commit=gathered", "", "3", SESSION);
    drop(tokyo);
    assert_eq!(oslo.request_with(READ, &format!("{lost}Prefer: wait=1\r\n"), "").0, 503);

    let tokyo = start("tokyo", &options);
    for host in [&oslo, &tokyo] {
        let mut response = (503, json!(null));
        until("all members have answered", || {
            response = host.request_with(READ, &lost, "");
            response.0 != 503
        });
        assert_eq!(response, (200, json!(2)), "the stored write is part of the session");
    }
}
