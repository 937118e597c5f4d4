//! Full scans with `Prefer: use=once`, which must not leave documents in memory.

use std::fs;

use serde_json::{Value, json};

use crate::{Dir, Host, expect, header, run, until};

const ONCE: &str = "Prefer: use=once\r\n";
/// The long idle timeout ensures that only `use=once` evicts a document during a test.
const OPTIONS: [&str; 4] = ["--rest-after", "3600", "--yjs", "pages/*"];

fn loaded_count(host: &Host) -> u64 {
    let status = host.get("/status");
    status["documents"].as_u64().unwrap() - status["documents_resting"].as_u64().unwrap()
}

fn export(host: &Host) -> String {
    let output = run(&["export", "--url", &host.url()]);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn an_import_and_an_export_leave_no_document_in_memory_on_any_host() {
    let dir = Dir::new();
    let certs = dir.join("certs");
    assert!(run(&["certs", "--dir", &certs, "tokyo", "oslo"]).status.success());
    let start = |name: &str, more: &[&str]| {
        Host::start(&dir.0.join(name), &[&["--certs", &certs, "--name", name], &OPTIONS[..], more].concat())
    };
    let tokyo = start("tokyo", &[]);
    let oslo = start("oslo", &["--peer", &tokyo.peer_addr]);
    until("the link", || oslo.request("GET /ready", "").0 == 200);
    let mut lines = vec![r#"{"crdt-export":1}"#.to_owned()];
    lines.extend((10..40).map(|n| format!(r#"{{"name":"n{n}","value":{{"a":[{n}]}}}}"#)));
    lines.push(r#"{"name":"odd","value":{"*":"a","b":"c"},"kinds":{"/*":"text"}}"#.to_owned());
    lines.push(r#"{"name":"pages/a","yjs":"AQEBAAQBAXQCaGkA"}"#.to_owned());
    lines.push(r#"{"name":"stock","value":{"seats":5},"kinds":{"/seats":"stock"}}"#.to_owned());
    lines.push(r#"{"end":33}"#.to_owned());
    let (file, content) = (dir.join("in"), lines.join("\n") + "\n");
    fs::write(&file, &content).unwrap();

    let all_evicted = || [&tokyo, &oslo].iter().all(|host| host.get("/status")["documents_resting"] == 33);
    for summary in ["33 created", "33 existing"] {
        expect(&["import", &file, "--url", &tokyo.url()], 0, summary);
        until("the rest after an import", all_evicted);
    }
    assert_eq!(export(&oslo), content);
    until("the rest after an export", all_evicted);
}

#[test]
fn a_use_once_read_of_an_evicted_document_responds_normally_without_loading_it() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &OPTIONS);
    host.change("PUT /documents/a?expires=3600", r#"{"list": [{"id": 1, "n": 2}]}"#);
    host.change("POST /documents/a", r#"[{"op": "text", "at": "/note", "insert": "hi"}]"#);
    host.change("PUT /documents/second", "1");
    host.change("DELETE /documents/second", "");
    host.change("PUT /documents/second", "2");
    assert!(host.stop());

    let host = Host::start(&dir.0, &OPTIONS);
    let paths = ["a", "a?kinds=true", "a?at=/list/id=1/n", "a?at=/missing", "a?conflicts=true", "missing"];
    let read_all = |prefer: &str| {
        paths.map(|path| {
            let (head, body) = host.exchange(&format!("GET /documents/{path}"), prefer, "");
            let headers = ["crdt-session", "crdt-seen", "crdt-expires", "etag"];
            (head[9..12].to_owned(), headers.map(|name| header(&head, name).map(str::to_owned)), body)
        })
    };
    let once_responses = read_all(ONCE);
    // Check this name separately: it was once deleted, so its session token contains the time.
    let session = host.header("GET /documents/second", ONCE, "", ("crdt-session", "crdt-after"));
    assert_eq!(loaded_count(&host), 0);
    assert_eq!(once_responses[2].2, "2\n");
    assert_eq!(host.request_with("GET /documents/second", &session, ""), (200, json!(2)));
    assert_eq!(once_responses, read_all(""));
    assert_eq!(loaded_count(&host), 2);
    assert_eq!(host.request_with("GET /documents/a", "Prefer: use=twice\r\n", "").0, 400);
}

#[test]
fn a_scan_does_not_evict_a_document_that_others_use() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &OPTIONS);
    host.change("PUT /documents/before", "1");
    let batch = |names: &[&str]| {
        let items = names.iter().map(|name| json!({"method": "PUT", "name": name, "body": 2}));
        assert_eq!(host.request_with("POST /batch", ONCE, &Value::from_iter(items).to_string()).0, 200);
    };
    batch(&["before", "after"]);
    assert_eq!(host.get("/documents/after"), 2);
    // Once this later document is evicted, the host has also considered the earlier ones for eviction.
    batch(&["last"]);
    until("the rest", || host.get("/status")["documents_resting"] != 0);
    batch(&["very last"]);
    until("the next rest", || host.get("/status")["documents_resting"].as_u64() >= Some(2));
    assert_eq!(loaded_count(&host), 2);
}

#[test]
fn a_rejected_first_put_leaves_no_document() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--max-documents", "1"]);
    let kinds = "crdt-kinds: {\"/seats\": \"stock\"}\r\n";
    assert_eq!(host.request_with("PUT /documents/a", kinds, r#"{"seats": "many"}"#).0, 422);
    assert_eq!(host.request_with("PUT /documents/b", "If-Match: *\r\n", "1").0, 412);
    assert_eq!(host.get("/documents"), json!([]));
    host.change("PUT /documents/c", "null");
    assert_eq!(host.get("/documents"), json!(["c"]));
}

#[test]
fn the_reads_of_a_batch_get_their_own_documents_and_see_earlier_changes() {
    let dir = Dir::new();
    let host = Host::start(&dir.0, &OPTIONS);
    // The long values end a bulk read from the store early.
    let value = |n: usize| json!([n, "x".repeat(if n.is_multiple_of(50) { 200_000 } else { 1 })]);
    for n in 0..250 {
        host.change(&format!("PUT /documents/{n}?commit=gathered"), &value(n).to_string());
    }
    assert!(host.stop());

    let host = Host::start(&dir.0, &OPTIONS);
    host.change("PUT /documents/7", "\"loaded\"");
    let get = |n: usize| json!({"method": "GET", "name": n.to_string()});
    let mut items: Vec<_> = (0..=250).map(get).collect();
    items.extend([json!({"method": "PUT", "name": "9", "body": "new"}), get(8), get(9)]);
    let (_, response) = host.request_with("POST /batch", ONCE, &Value::from(items).to_string());
    let results = &response["results"];
    for n in 0..250 {
        assert!(results[n]["body"] == if n == 7 { json!("loaded") } else { value(n) }, "{n}");
    }
    assert_eq!(results[250]["status"], 404);
    assert_eq!([&results[252]["body"], &results[253]["body"]], [&value(8), &json!("new")]);
    assert!(loaded_count(&host) <= 2);
}
