//! The stores and the export of release 0.1.4. `make.mjs` beside the files describes them.

use std::fs;

use crdt_sync::store::{RedbStore, Store};
use serde_json::{Value, json};

use super::{ALONE, released, unzip};
use crate::{Dir, Host, expect, until};

/// Unpacks the stores of these hosts, and gives them certificates.
pub(super) fn cluster(version: &str, names: [&str; 2]) -> Dir {
    let dir = Dir::new();
    expect(&["certs", "--dir", &dir.join("certs"), names[0], names[1]], 0, "");
    for name in names {
        fs::create_dir(dir.join(name)).unwrap();
        let store = dir.0.join(name).join("documents.redb");
        unzip(&released(&format!("{version}/{name}.redb.gz")), &store);
        RedbStore::options().moved(true).open(store).unwrap().begin_start("", &[]).unwrap();
    }
    dir
}

pub(super) fn start(dir: &Dir, name: &str, more: &[&str]) -> Host {
    let identity = ["--certs", &dir.join("certs"), "--name", name, "--listen", "127.0.0.1:0"];
    Host::start(&dir.0.join(name), &[&ALONE[..], &identity, more].concat())
}

/// Repeats the request while the host waits for its peer.
pub(super) fn add(host: &Host, key: &str, (name, at): (&str, &str), amount: i64) -> (u16, Value) {
    let headers = format!("Idempotency-Key: {key}\r\n");
    let body = json!([{"op": "add", "at": at, "amount": amount}]);
    let mut answer = (503, Value::Null);
    until("an answer", || {
        answer = host.request_with(&format!("POST /documents/{name}"), &headers, &body.to_string());
        answer.0 != 503
    });
    answer
}

#[test]
fn a_taken_share_sells_alone_and_the_open_one_after_its_host_returns() {
    let dir = cluster("0.1.4", ["oslo", "lima"]);
    let oslo = start(&dir, "oslo", &[]);
    assert_eq!(oslo.get("/documents/shelf?at=/pens"), 8);
    // A sale with a key would wait for the peer.
    let sell_alone = || {
        let sale = r#"[{"op": "add", "at": "/pens", "amount": -1}]"#;
        oslo.request_with("POST /documents/shelf", "Prefer: wait=1\r\n", sale).0
    };
    for _ in 0..3 {
        until("a unit of the own share", || sell_alone() == 200);
    }
    assert_eq!(sell_alone(), 503);

    let lima = start(&dir, "lima", &["--peer", &oslo.peer_addr]);
    lima.wait_for("/documents/shelf?at=/pens", &json!(5));
    for (key, amount) in [("delivery", 10), ("order-1", -2)] {
        assert_eq!(add(&lima, key, ("shelf", "/pens"), amount).1["repeated"], true, "{key}");
    }
    assert_eq!(add(&lima, "order-2", ("shelf", "/pens"), -5).0, 200);
    for host in [&oslo, &lima] {
        host.wait_for("/documents/shelf?at=/pens", &json!(0));
        assert_eq!(add(host, "order-3", ("shelf", "/pens"), -1).0, 409);
    }
}

#[test]
fn a_lasting_key_counts_as_a_repeat_without_its_ordinary_claim() {
    let dir = cluster("0.1.4", ["oslo", "lima"]);
    let oslo = start(&dir, "oslo", &[]);
    let _lima = start(&dir, "lima", &["--peer", &oslo.peer_addr]);
    assert_eq!(add(&oslo, "bonus", ("account", "/points"), 50).1["repeated"], true);
    assert_eq!(add(&oslo, "bonus", ("account", "/points"), 60).0, 422);
    assert_eq!(oslo.get("/documents/account"), json!({"open": true, "points": 50, "runs": 2}));
}

#[test]
fn a_fragment_opens_as_partial_and_its_donor_completes_it() {
    const READ: &str = "/documents/records?kinds=true";
    let records: Value = (0..400).map(|number| (format!("r{number}"), format!("{number:.>1000}"))).collect();
    let dir = cluster("0.1.4", ["fragment", "donor"]);
    let fragment = start(&dir, "fragment", &[]);
    let is_named = || fragment.get("/status")["reasons"].to_string().contains("records");
    until("the name of the resting document", is_named);
    let read = fragment.get(READ);
    assert_eq!(read["partial"], true);
    let part = read["value"].as_object().unwrap();
    assert_eq!(part.len(), 195);
    assert!(part.iter().all(|(key, record)| records[key] == *record));

    let donor = start(&dir, "donor", &["--peer", &fragment.peer_addr]);
    let whole = json!({"value": records, "kinds": {}});
    until("the rest of the document", || fragment.get(READ) == whole);
    assert!(donor.get(READ) == whole);
    until("the end of the warning", || !is_named());
    assert!(fragment.stop());
    drop(donor);
    assert!(start(&dir, "fragment", &[]).get(READ) == whole, "the store has the rest");
}

#[test]
fn the_status_names_a_document_whose_rest_exceeds_the_limit_for_pending_chunks() {
    let dir = cluster("0.1.4", ["fragment", "donor"]);
    let fragment = start(&dir, "fragment", &["--max-pending-bytes", "10000"]);
    let _donor = start(&dir, "donor", &["--peer", &fragment.peer_addr]);
    let is_warning =
        |reason: &Value| reason["name"] == "not_received" && reason["text"].to_string().contains("records");
    until("the warning", || fragment.get("/status")["reasons"].as_array().unwrap().iter().any(is_warning));
    until("its cause", || fragment.log().contains("exceeded max_pending_bytes"));
    assert_eq!(fragment.get("/documents/records").as_object().unwrap().len(), 195);
}

#[cfg(feature = "yjs")]
#[test]
fn an_export_keeps_its_values_its_kinds_and_its_deadline() {
    assert_export_is_imported("0.1.4");
}

#[cfg(feature = "yjs")]
pub(super) fn assert_export_is_imported(version: &str) {
    let file = released(&format!("{version}/export.jsonl"));
    let dir = Dir::new();
    let host = Host::start(&dir.0, &["--yjs", "shop/pages/"]);
    expect(&["import", "--url", &host.url(), file.to_str().unwrap()], 0, "2 created");
    let value =
        json!({"days": [{"seats": 3}, {"seats": 4}], "note": "wörld 🌱", "pos": [52.5, 13.4], "views": 7});
    let kinds = json!({"/days/0/seats": "stock", "/note": "text", "/pos": "whole", "/views": "counter"});
    assert_eq!(host.get("/documents/shop/event?kinds=true"), json!({"value": value, "kinds": kinds}));
    assert_eq!(host.exchange("GET /yjs/shop/pages/a", "", "").1, "\x01\x01\x01\0\x04\x01\x01t\x02hi\0");

    // The deadline moves by the duration of the import.
    let (head, _) = host.exchange("GET /documents/shop/event", "", "");
    let deadline: u64 = crate::header(&head, "crdt-expires").unwrap().parse().unwrap();
    let export = fs::read_to_string(file).unwrap();
    let line = export.lines().nth(1).unwrap();
    let exported = serde_json::from_str::<Value>(line).unwrap()["expires"].as_u64().unwrap();
    assert!(deadline.abs_diff(exported) <= 120, "{deadline}");
}
