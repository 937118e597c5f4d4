//! The change feed.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;

use serde_json::{Value, json};

use crate::{Dir, Host, expect, run, token, until};

/// A client that keeps a copy of all documents.
#[derive(Clone, Default)]
struct Reader {
    /// The query parameter that resumes the feed. Empty before the first read.
    after: String,
    copy: BTreeMap<String, Value>,
}

impl Reader {
    /// Reads to the end of the feed. Returns the changed names, or the HTTP status of a rejected request.
    fn read(&mut self, host: &Host, query: &str) -> Result<Vec<String>, u16> {
        let mut names = Vec::new();
        loop {
            let (status, page) = host.request(&format!("GET /changes?values=true{query}{}", self.after), "");
            if status != 200 {
                return Err(status);
            }
            for change in page["changes"].as_array().unwrap() {
                let name = change["name"].as_str().unwrap().to_owned();
                match change["kind"] == "deleted" {
                    true => self.copy.remove(&name),
                    false => self.copy.insert(name.clone(), change["value"].clone()),
                };
                names.push(name);
            }
            self.after = format!("&after={}", page["position"].as_str().unwrap());
            if page["more"] == false {
                return Ok(names);
            }
        }
    }

    fn wait_for(&mut self, host: &Host, copy: &Value) {
        until("the copy", || self.read(host, "&wait=1").is_ok() && json!(self.copy) == *copy);
    }
}

#[test]
fn a_position_survives_a_kill_and_a_compaction_but_no_restore() {
    let dir = Dir::new();
    let [data, backup, restored] = ["data", "backup", "restored"].map(|name| dir.join(name));
    let (host, mut reader) = (Host::start(data.as_ref(), &[]), Reader::default());
    for name in ["a", "b", "c", "a", "volatile/d"] {
        host.change(&format!("POST /documents/{name}"), r#"[{"op": "add", "at": "/n", "amount": 1}]"#);
    }
    assert_eq!(reader.read(&host, "&limit=2").unwrap(), ["a", "b", "c"]);
    expect(&["backup", "--url", &host.url(), &backup], 0, "");
    host.change("DELETE /documents/b", "");
    host.change("PUT /documents/c", "7");
    drop(host);
    expect(&["compact", "--data", &data], 0, "");
    let host = Host::start(data.as_ref(), &[]);
    assert_eq!(reader.read(&host, "").unwrap(), ["b", "c"]);
    assert_eq!(json!(reader.copy), json!({ "a": { "n": 2 }, "c": 7 }));
    assert_eq!(host.get("/status")["documents_resting"], 2);
    let absent = host.request("POST /changes/absent", r#"["a", "b", "z"]"#);
    assert_eq!(absent, (200, json!({ "deleted": ["b"], "unknown": ["z"], "complete": true })));

    expect(&["restore", "--data", &restored, &backup], 0, "");
    assert_eq!(reader.read(&Host::start(restored.as_ref(), &[]), ""), Err(410));
}

#[test]
fn an_older_copy_of_the_file_continues_only_positions_from_before_the_copy() {
    let dir = Dir::new();
    let (file, copy) = (dir.join("documents.redb"), dir.join("copy"));
    let (host, mut early) = (Host::start(&dir.0, &[]), Reader::default());
    host.change("PUT /documents/a", "1");
    early.read(&host, "").unwrap();
    host.signal("-STOP");
    fs::copy(&file, &copy).unwrap();
    host.signal("-CONT");
    host.change("PUT /documents/a", "2");
    let mut late = early.clone();
    late.read(&host, "").unwrap();
    drop(host);

    fs::rename(&copy, &file).unwrap();
    let host = Host::start(&dir.0, &[]);
    host.change("PUT /documents/b", "1");
    host.change("PUT /documents/c", "1");
    assert_eq!(late.read(&host, ""), Err(410));
    assert_eq!(early.read(&host, "").unwrap(), ["b", "c"]);
}

#[test]
fn large_evicted_values_are_paginated() {
    let dir = Dir::new();
    let (host, mut reader) = (Host::start(&dir.0, &[]), Reader::default());
    let copy: BTreeMap<_, _> =
        (0..7).map(|n| (n.to_string(), json!(n.to_string().repeat(900_000)))).collect();
    copy.iter().for_each(|(name, value)| host.change(&format!("PUT /documents/{name}"), &value.to_string()));
    drop(host);
    let host = Host::start(&dir.0, &[]);
    assert_eq!(host.get("/changes?values=true")["changes"].as_array().unwrap().len(), 5);
    assert_eq!(reader.read(&host, "").unwrap().len(), 7);
    assert!(reader.copy == copy);
}

#[test]
fn a_value_of_the_feed_survives_a_kill() {
    let dir = Dir::new();
    let (host, mut reader) = (Host::start(&dir.0, &["--commit-interval", "600"]), Reader::default());
    host.change("PUT /documents/a", "1");
    host.change("PUT /documents/a?commit=gathered", "2");
    reader.read(&host, "").unwrap();
    drop(host);
    assert_eq!(Host::start(&dir.0, &[]).get("/documents/a"), reader.copy["a"]);
}

#[test]
fn the_feed_includes_peer_changes_and_an_expiry_while_a_member_is_unreachable() {
    let dir = Dir::new();
    let certs = dir.join("certs");
    assert!(run(&["certs", "--dir", &certs, "tokyo", "oslo"]).status.success());
    let start = |name: &str, more: &[&str]| {
        Host::start(&dir.0.join(name), &[&["--certs", &certs, "--name", name], more].concat())
    };
    let (tokyo, mut reader) = (start("tokyo", &[]), Reader::default());
    let oslo = start("oslo", &["--peer", &tokyo.peer_addr]);
    oslo.change("PUT /documents/a?copies=1", "1");
    oslo.change("PUT /documents/b", "2");
    reader.wait_for(&tokyo, &json!({ "a": 1, "b": 2 }));
    assert_eq!(reader.clone().read(&oslo, ""), Err(410));
    until("the deletion", || oslo.request("DELETE /documents/a", "").0 == 200);
    reader.wait_for(&tokyo, &json!({ "b": 2 }));
    drop(oslo);
    tokyo.change("PUT /documents/b?expires=2", "3");
    reader.wait_for(&tokyo, &json!({}));
}

#[test]
fn the_feed_is_filtered_by_prefix_and_permissions() {
    let dir = Dir::new();
    let file = dir.join("tokens");
    let all = format!("Authorization: Bearer {}\r\n", token(&file, "all", &["*=write", "operator"]));
    let restricted = format!("&token={}", token(&file, "ann", &["a/*=read", "a/secret*=none", "b*=read"]));
    let host = Host::start(&dir.0.join("data"), &["--tokens", &file]);
    for name in ["a/1", "a/secret", "b", "c"] {
        assert_eq!(host.request_with(&format!("PUT /documents/{name}"), &all, "1").0, 200);
    }
    assert_eq!(Reader::default().read(&host, ""), Err(401));
    assert_eq!(Reader::default().read(&host, &format!("{restricted}&prefix=a/")).unwrap(), ["a/1"]);
    let mut reader = Reader::default();
    assert_eq!(reader.read(&host, &restricted).unwrap(), ["a/1", "b"]);
    assert_eq!(reader.read(&host, &format!("{restricted}&prefix=a/")), Err(410));
    assert_eq!(host.request_with(&format!("GET /changes?limit=1{}", reader.after), &all, "").0, 410);
    for query in ["after=x", "after=", "wait=51", "limit=0", "values=1"] {
        assert_eq!(host.request_with(&format!("GET /changes?{query}"), &all, "").0, 400, "{query}");
    }
    assert_eq!(host.request_with("DELETE /documents/c", &all, "").0, 200);
    assert_eq!(reader.read(&host, &restricted), Ok(Vec::new()));
    let absent = host.request(&format!("POST /changes/absent?{}", &restricted[1..]), r#"["c", "a/secret"]"#);
    assert_eq!(absent.1["unknown"], json!(["c", "a/secret"]));

    let mut waiting = host.send(&format!("GET /changes?wait=50{restricted}{}", reader.after), "", "");
    until("the request waits", || host.request_with("GET /status", &all, "").1["event_streams"] == 1);
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("b*=read", "c*=read")).unwrap();
    host.signal("-HUP");
    let mut response = String::new();
    waiting.read_to_string(&mut response).unwrap();
    assert!(response.contains("permissions have changed"), "{response}");
    assert_eq!(reader.read(&host, &restricted), Err(410));
}

#[test]
fn a_mirror_rejects_invalid_options_and_prints_no_password() {
    expect(&["mirror"], 2, "--database");
    for url in ["postgresql://ann:hunter2@localhost/shop", "password=hunter2 hunter2=1"] {
        assert!(!expect(&["mirror", "--database", url], 1, "--database").contains("hunter2"));
    }
    expect(&["mirror", "--database", "host=localhost", "--table", &"t".repeat(55)], 1, "1 to 54 bytes");
    expect(&["--table", "t"], 2, "no effect");
}
