//! Per-user quotas.

use std::time::Instant;

use crdt_web::Client;
use serde_json::{Value, json};

use crate::replicas::{close_frame, connect, open, synchronise};
use crate::sign_in::{signed, start};
use crate::{Dir, Host, expect, token, until};

const OK: (u16, &str) = (200, "");
const OVER_DOCUMENT_QUOTA: (u16, &str) = (403, "--max-user-documents");
const OVER_BYTE_QUOTA: (u16, &str) = (403, "--max-user-bytes");

fn users() -> [String; 2] {
    ["ann", "bob"].map(|name| signed(&json!({ "sub": name, "rights": "*=write" })))
}

/// Returns an object with one string of this length.
fn object(key: &str, len: usize) -> String {
    json!({ key: "x".repeat(len) }).to_string()
}

#[test]
fn documents_count_for_their_creator_until_they_are_deleted_also_after_a_restart() {
    let (dir, [ann, bob]) = (Dir::new(), users());
    let options = ["--max-user-documents", "2", "--guests", "open"];
    let host = start(&dir, &options);
    host.check(
        &ann,
        "POST /documents/failed",
        r#"[{"op": "move", "at": "/a", "from": 0, "to": 1}]"#,
        (409, ""),
    );
    host.check(&ann, "PUT /documents/a", "{}", OK);
    open(&host, "b", &ann, 2);
    host.check(&ann, "PUT /documents/c", "{}", OVER_DOCUMENT_QUOTA);
    host.check(&bob, "PUT /documents/shared", "{}", OK);
    assert!(host.stop());

    let host = start(&dir, &options);
    for (line, body) in [("PUT /documents/c?initial=true", "{}"), ("PATCH /documents/c", r#"{"a": null}"#)] {
        host.check(&ann, line, body, OVER_DOCUMENT_QUOTA);
    }
    let (code, reason) = close_frame(&mut connect(&host, "c", &ann));
    assert!(code == 4429 && reason.contains(OVER_DOCUMENT_QUOTA.1), "{code} {reason}");
    host.check(&ann, "PATCH /documents/shared", r#"{"a": 1}"#, OK);
    assert!(connect(&host, "a", &ann).read().unwrap().is_text());
    host.check(&bob, "DELETE /documents/a", "", OK);
    until("the free place", || host.request_as(&ann, "PUT /documents/c", "{}").0 == 200);
    host.check(&bob, "PUT /documents/a", "{}", OK);
    host.check(&bob, "PUT /documents/d", "{}", OVER_DOCUMENT_QUOTA);
}

#[test]
fn emptied_documents_count_beyond_a_second_limit() {
    let (dir, [ann, _]) = (Dir::new(), users());
    let host = start(&dir, &["--max-user-documents", "2"]);
    let empty =
        |name| host.check(&ann, &format!("POST /documents/{name}"), r#"[{"op": "remove", "at": ""}]"#, OK);
    for name in ["a", "b", "c", "d"] {
        host.check(&ann, &format!("PUT /documents/{name}"), "1", OK);
        empty(name);
    }
    host.check(&ann, "PUT /documents/e", "1", OVER_DOCUMENT_QUOTA);
    for name in ["a", "b"] {
        host.check(&ann, &format!("PUT /documents/{name}"), "1", OK);
    }
    host.check(&ann, "PUT /documents/c", "1", OVER_DOCUMENT_QUOTA);
    host.check(&ann, "DELETE /documents/a", "", OK);
    host.check(&ann, "PUT /documents/e", "1", OK);
}

#[test]
fn a_client_without_changes_uses_document_quota_only_while_connected() {
    let (dir, [ann, _]) = (Dir::new(), users());
    let host = start(&dir, &["--max-user-documents", "1"]);
    let mut idle = connect(&host, "idle", &ann);
    assert!(idle.read().unwrap().is_text());
    host.check(&ann, "PUT /documents/a", "1", OVER_DOCUMENT_QUOTA);
    drop(idle);
    until("the free place", || host.request_as(&ann, "PUT /documents/a", "1").0 == 200);
}

#[test]
fn concurrent_requests_do_not_exceed_a_limit() {
    let (dir, [ann, bob]) = (Dir::new(), users());
    let host = &start(&dir, &["--max-user-documents", "5", "--max-user-bytes", "35000"]);
    let written = |token: &str, len| {
        std::thread::scope(|scope| {
            let put = |n| {
                scope.spawn(move || {
                    host.request_as(token, &format!("PUT /documents/{len}/{n}"), &object("a", len))
                })
            };
            let requests: Vec<_> = (0..20).map(put).collect();
            requests
                .into_iter()
                .map(|request| request.join().unwrap().0)
                .filter(|status| *status == 200)
                .count()
        })
    };
    assert_eq!((written(&ann, 1), written(&bob, 10_000)), (5, 3));
}

#[test]
fn bytes_are_freed_by_overwriting_removal_and_deletion_and_survive_a_crash() {
    let (dir, [ann, bob]) = (Dir::new(), users());
    let options = ["--max-user-bytes", "10000"];
    let host = start(&dir, &options);
    for _ in 0..5 {
        host.check(&ann, "PUT /documents/a", &object("a", 7000), OK);
    }
    host.check(&ann, "PUT /documents/b", &object("a", 7000), OVER_BYTE_QUOTA);
    host.check(&bob, "PATCH /documents/a", &object("b", 9000), OK);
    host.check(&bob, "DELETE /documents/a?at=/b", "", OK);
    host.check(&ann, "PATCH /documents/a", r#"{"a": null}"#, OK);
    host.check(&ann, "PUT /documents/last", &object("a", 7000), OK);
    // A new document's row can reach `usage.json` before its byte count does.
    let has_bytes = |row: &Value| row["document"] == "last" && row["bytes"]["ann"].as_u64() >= Some(7000);
    until("the file", || {
        let file = std::fs::read(dir.join("usage.json")).unwrap_or_default();
        serde_json::from_slice::<Vec<Value>>(&file).is_ok_and(|rows| rows.iter().any(has_bytes))
    });
    drop(host);

    let host = start(&dir, &options);
    host.check(&ann, "PUT /documents/b", &object("a", 7000), OVER_BYTE_QUOTA);
    host.check(&ann, "DELETE /documents/last", "", OK);
    host.check(&ann, "PUT /documents/b", &object("a", 7000), OK);
    let patch = format!("Authorization: Bearer {ann}\r\nContent-Type: application/json-patch+json\r\n");
    let copy = |to| json!([{ "op": "copy", "from": "/a", "path": to }]).to_string();
    let copies = ["/b", "/c"].map(|to| host.request_with("PATCH /documents/b", &patch, &copy(to)).0);
    assert_eq!(copies, [200, 403], "a copy counts with its size");
}

#[test]
fn a_user_at_the_limit_can_read_remove_and_delete_but_not_add() {
    let (dir, [ann, _]) = (Dir::new(), users());
    let host = start(&dir, &["--max-user-bytes", "0", "--max-user-documents", "0"]);
    let backend = signed(&json!({ "sub": "backend", "rights": "*=write unlimited" }));
    host.check(&backend, "PUT /documents/a", r#"{"a": 1, "b": 2, "c": 3, "m": {"n": 4}}"#, OK);
    host.check(&backend, "POST /documents/a", r#"[{"op": "text", "at": "/t", "insert": "abc"}]"#, OK);
    for added in [r#"{"z": 1}"#, r#"{"z": {"y": null}}"#, r#"{"a": {}}"#] {
        host.check(&ann, "PATCH /documents/a", added, OVER_BYTE_QUOTA);
    }
    host.check(&ann, "PATCH /documents/a", r#"{"m": {"n": null}}"#, OK);
    host.check(&ann, "DELETE /documents/a?at=/a", "", OK);
    let operations = r#"[{"op": "remove", "at": "/b"}, {"op": "text", "at": "/t", "index": 0, "remove": 1}]"#;
    host.check(&ann, "POST /documents/a", operations, OK);
    let patch = format!("Authorization: Bearer {ann}\r\nContent-Type: application/json-patch+json\r\n");
    assert_eq!(host.request_with("PATCH /documents/a", &patch, r#"[{"op": "remove", "path": "/c"}]"#).0, 200);
    host.check(&ann, "GET /documents/a", "", (200, r#"{"m":{},"t":"bc"}"#));
    host.check(&ann, "DELETE /documents/a", "", OK);
}

#[test]
fn changes_and_sockets_of_one_user_do_not_limit_another() {
    let dir = Dir::new();
    let tokens = dir.join("tokens");
    let [ann, bob] = ["ann", "bob"].map(|name| token(&tokens, name, &["*=write"]));
    let limits = ["--max-user-changes", "1", "--max-user-sockets", "2", "--commit", "gathered"];
    let host = Host::start(&dir.0, &[&["--tokens", &tokens][..], &limits].concat());
    let started_at = Instant::now();
    let responses: Vec<_> =
        (0..100).map(|n| host.request_as(&ann, "PUT /documents/a", &n.to_string())).collect();
    let (written, rejected): (Vec<_>, Vec<_>) = responses.into_iter().partition(|response| response.0 == 200);
    assert!(
        (10..=11 + started_at.elapsed().as_secs()).contains(&(written.len() as u64)),
        "{}",
        written.len()
    );
    assert!(rejected.iter().all(|(status, text)| *status == 429 && text.contains("--max-user-changes")));
    host.check(&bob, "PUT /documents/a", "1", OK);

    let (mut client, mut events) = (connect(&host, "a", &ann), host.events("/events/a", &ann));
    assert!(client.read().unwrap().is_text() && events.next().is_some());
    host.check(&ann, "GET /events/a", "", (429, "--max-user-sockets"));
    let (code, reason) = close_frame(&mut connect(&host, "a", &ann));
    assert!(code == 4429 && reason.contains("--max-user-sockets"), "{code} {reason}");
    assert!(connect(&host, "a", &bob).read().unwrap().is_text());
    drop(client);
    until("the free place", || connect(&host, "a", &ann).read().unwrap().is_text());
}

#[test]
fn the_defaults_limit_signed_tokens_and_not_the_token_file() {
    let (dir, [ann, _]) = (Dir::new(), users());
    let tokens = dir.join("tokens");
    let app = token(&tokens, "app", &["*=write"]);
    let host = start(&dir, &["--tokens", &tokens, "--max-documents", "20", "--max-followers", "10"]);
    let put = |token: &str, prefix: &str| {
        [0, 1, 2].map(|n| host.request_as(token, &format!("PUT /documents/{prefix}{n}"), "1").0)
    };
    assert_eq!([put(&ann, "a"), put(&app, "b")], [[200, 200, 403], [200; 3]]);
    let mut clients = [&ann, &app, &app].map(|token| connect(&host, "a0", token));
    assert!(clients.iter_mut().all(|page| page.read().unwrap().is_text()));
    assert_eq!(close_frame(&mut connect(&host, "a0", &ann)).0, 4429);
}

#[test]
fn a_user_creates_1000_documents_on_a_host_without_options() {
    let (dir, [ann, _]) = (Dir::new(), users());
    let host = start(&dir, &["--commit", "gathered", "--max-rate", "100000", "--max-user-changes", "100000"]);
    for n in 0..1000 {
        host.check(&ann, &format!("PUT /documents/{n}"), "1", OK);
    }
    host.check(&ann, "PUT /documents/more", "1", OVER_DOCUMENT_QUOTA);
}

#[test]
fn a_retry_succeeds_even_if_the_original_request_used_up_the_quota() {
    let (dir, [ann, _]) = (Dir::new(), users());
    let host = start(&dir, &["--max-user-bytes", "1500"]);
    let body = json!([{ "op": "insert", "at": "/items/-", "value": "x".repeat(900) }]).to_string();
    let send = |key: &str| {
        let headers = format!("Authorization: Bearer {ann}\r\nIdempotency-Key: {key}\r\n");
        let (status, response) = host.request_with("POST /documents/a", &headers, &body);
        (status, response["repeated"] == true)
    };
    assert_eq!([send("first"), send("first"), send("second")], [(200, false), (200, true), (403, false)]);
}

#[test]
fn an_idempotency_key_or_expiry_needs_quota_if_its_change_removes_nothing() {
    let (dir, [ann, _]) = (Dir::new(), users());
    let host = start(&dir, &["--max-user-bytes", "0"]);
    let backend = signed(&json!({ "sub": "backend", "rights": "*=write unlimited" }));
    host.check(&backend, "PUT /documents/a", r#"{"a": 1, "b": 2, "c": {"d": 3}}"#, OK);
    let send = |key: &str, line: &str, more: &str, body: &str| {
        host.request_with(
            line,
            &format!("Authorization: Bearer {ann}\r\nIdempotency-Key: {key}\r\n{more}"),
            body,
        )
        .0
    };
    let patch = "Content-Type: application/json-patch+json\r\n";
    for (line, more, body) in [
        ("PATCH /documents/a", "", r#"{"absent": null, "c": {"absent": null}}"#),
        ("PATCH /documents/a", patch, r#"[{"op": "test", "path": "/a", "value": 1}]"#),
        ("POST /documents/a", "", "[]"),
    ] {
        assert_eq!(send("k", line, more, body), 403, "{body}");
    }
    host.check(&ann, "PATCH /documents/a", r#"{"absent": null}"#, OK);
    host.check(&ann, "POST /documents/a?expires=1000", "[]", OVER_BYTE_QUOTA);
    assert_eq!(send("1", "PATCH /documents/a", "", r#"{"absent": null, "c": {"d": null}}"#), 200);
    assert_eq!(send("1", "PATCH /documents/a", "", r#"{"absent": null, "c": {"d": null}}"#), 200);
    assert_eq!(send("2", "DELETE /documents/a?at=/a", "", ""), 200);
    assert_eq!(send("3", "DELETE /documents/a", "", ""), 200);

    let operator = signed(&json!({ "sub": "operator", "rights": "operator *=read" }));
    let backup_bytes = || {
        let mut stream = host.send("GET /backup", &format!("Authorization: Bearer {operator}\r\n"), "");
        std::io::copy(&mut stream, &mut std::io::sink()).unwrap()
    };
    let before = backup_bytes();
    let absent: Vec<_> =
        (0..300).map(|n| json!({ "method": "DELETE", "name": format!("absent/{n}") })).collect();
    assert_eq!(send("4", "POST /batch", "", &json!(absent).to_string()), 200);
    assert!(backup_bytes() < before + 300, "the deletion of an absent name stores nothing");
}

#[test]
fn a_limit_of_bytes_or_changes_validates_browsers_or_fails_the_start() {
    for (limit, is_checked) in
        [("--max-user-bytes", true), ("--max-user-changes", true), ("--max-user-documents", false)]
    {
        let dir = Dir::new();
        let tokens = dir.join("tokens");
        let ann = token(&tokens, "ann", &["*=write"]);
        let options = ["--tokens", &tokens, limit, "10000"];
        let host = Host::start(&dir.0, &options);
        let client = synchronise(connect(&host, "a", &ann), |cluster, now| {
            Client::open(cluster, [1; 32], now, Vec::new()).unwrap()
        });
        assert_eq!(client.is_checked(), is_checked, "{limit}");
        if is_checked {
            let open = ["--data", &dir.join("open"), "--http", "127.0.0.1:0", "--guests", "open"];
            for command in [&["doctor"][..], &[]] {
                expect(&[command, &options, &open].concat(), 1, &format!("{limit} needs --guests checked"));
            }
        }
    }
}
