//! Backward compatibility with data stored by releases 0.1.2 and 0.1.3. `make.mjs`, next to the fixtures, describes
//! them.

mod directories;
mod v0_1_4;
mod v0_1_5;
mod v0_1_8;
mod v0_2_0;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use crdt_core::Json;
use crdt_sync::certs::Ca;
use crdt_sync::proto::{Config, Engine, Now};
use crdt_sync::store::{RedbStore, Store};
use crdt_web::{Client, Entry};
use flate2::read::GzDecoder;
use serde_json::{Value, json};

use crate::replicas::{connect, synchronise};
use crate::{Dir, Host, until};

/// Keeps tombstones for a century, so that they survive as the fixtures age.
const KEEP: [&str; 2] = ["--keep-tombstones", "3153600000"];
/// The store of 0.1.3 has the address of a peer, which the host must not dial.
const ALONE: [&str; 3] = [KEEP[0], KEEP[1], "--only-peers"];

/// Unpacks the store of 0.1.2 and its journal. Returns the path of the store.
fn unpack(dir: &Dir) -> PathBuf {
    unpack_with(dir, "", "documents.redb.journal")
}

fn unpack_with(dir: &Dir, folder: &str, second_file: &str) -> PathBuf {
    for name in ["documents.redb", second_file] {
        unzip(&released(folder).join(format!("{name}.gz")), &dir.0.join(name));
    }
    dir.0.join("documents.redb")
}

pub(crate) fn released(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/program/released").join(path)
}

pub(crate) fn unzip(from: &Path, to: &Path) {
    std::io::copy(&mut GzDecoder::new(File::open(from).unwrap()), &mut File::create(to).unwrap()).unwrap();
}

fn board() -> Value {
    let cards = json!([{"id": 2, "name": "sow"}, {"id": 1, "name": "dig"}]);
    json!({"title": "Garden", "cards": cards, "visits": 17, "note": "Hello wörld 🌱"})
}

fn sell(host: &Host, key: &str, pens: i64) -> (u16, Value) {
    // A retry must have the same bytes as the original request.
    let sale = format!(r#"[{{"op":"add","at":"/pens","amount":-{pens}}}]"#);
    host.request_with("POST /documents/shelf", &format!("Idempotency-Key: {key}\r\n"), &sale)
}

#[test]
fn a_crashed_store_recovers_its_journal_tombstones_and_past_expiry_times() {
    let dir = Dir::new();
    unpack(&dir);
    // Start twice, because the first run replays the journal into the store.
    for _ in 0..2 {
        let host = Host::start(&dir.0, &KEEP);
        assert_eq!(
            host.get("/documents"),
            json!(["boards/42", "late", "sessions/decades", "shelf", "ticks"])
        );
        assert_eq!(host.get("/documents/boards/42"), board());
        assert_eq!(host.get("/documents/late"), json!({"written": "before the kill"}));
        assert_eq!(host.get("/documents/shelf"), json!({"pens": 5, "size": {"w": 1.5, "h": 2}}));
        assert_eq!(host.get("/documents/ticks"), json!({"n": 20}));
        for name in ["deleted", "sessions/minute"] {
            assert_eq!(host.request(&format!("GET /documents/{name}"), "").0, 404, "{name}");
        }
        let (_, absent) = host.request("POST /changes/absent", r#"["deleted", "never"]"#);
        assert_eq!((&absent["deleted"], &absent["unknown"]), (&json!(["deleted"]), &json!(["never"])));
        assert!(host.stop());
    }
}

#[test]
fn stored_idempotency_keys_detect_retries_and_all_escrow_rights_are_spendable() {
    let dir = Dir::new();
    // A copied store has no escrow rights, unless the operator declares that the original is gone.
    let mut store = RedbStore::options().moved(true).open(unpack(&dir)).unwrap();
    store.begin_start("", &[]).unwrap();
    drop(store);

    let host = Host::start(&dir.0, &KEEP);
    for (key, pens) in [("order-1", 3), ("order-2", 2)] {
        let (status, response) = sell(&host, key, pens);
        assert_eq!((status, &response["repeated"]), (200, &json!(true)), "{key}: {response}");
        assert_eq!(sell(&host, key, 1).0, 422, "{key} belongs to another request");
    }
    assert_eq!(host.get("/documents/shelf?at=/pens"), 5);
    assert_eq!(
        [("order-3", 6), ("order-4", 5), ("order-5", 1)].map(|(key, pens)| sell(&host, key, pens).0),
        [409, 200, 409]
    );
    assert_eq!(host.get("/documents/shelf?at=/pens"), 0);
}

#[tokio::test]
async fn a_stored_expiry_time_is_preserved() {
    let dir = Dir::new();
    let store = unpack(&dir);
    let host = Host::start(&dir.0, &KEEP);
    let expected = host.get("/documents/sessions/decades").as_u64().unwrap();
    assert!(host.stop());

    let identity = Ca::generate("crdt-host").and_then(|ca| ca.issue("host")).unwrap();
    let host = crdt_sync::Host::builder().listen(([127, 0, 0, 1], 0).into()).identity(identity);
    let host = host.store(RedbStore::open(store).unwrap()).keep_all().start().await.unwrap();
    let deadline = host.expires_at("sessions/decades").unwrap().duration_since(UNIX_EPOCH).unwrap();
    assert!(deadline.as_secs().abs_diff(expected) <= 2, "{deadline:?} is not {expected}");
    assert_eq!(host.expires_at("late"), None);
    host.shutdown().await;
}

/// Returns the browser client's stored entries, except those that the npm package reads itself.
fn entries() -> Vec<Entry> {
    let rows: Vec<([String; 3], String)> =
        serde_json::from_str(include_str!("released/indexeddb.json")).unwrap();
    let entry = |([_document, _tab, key], hex): ([String; 3], String)| {
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        (key, (0..hex.len()).step_by(2).map(byte).collect())
    };
    rows.into_iter().map(entry).filter(|(key, _)| key != "cluster" && key != "deletions").collect()
}

#[test]
fn the_outbox_of_a_browser_client_reaches_the_host_once() {
    let dir = Dir::new();
    unpack(&dir);
    let host = Host::start(&dir.0, &[&KEEP[..], &["--guests", "checked"]].concat());
    let expected = json!({"cards": board()["cards"], "visits": 117, "note": "Bye wörld 🌱"});
    let value = |client: &Client<Json>| serde_json::to_value(&**client.doc()).unwrap();
    // The second visit has the same entries, as after a failed write to IndexedDB.
    for seed in [1, 2] {
        let client = synchronise(connect(&host, "boards/42", ""), |cluster, now| {
            let client = Client::open(cluster, [seed; 32], now, entries()).unwrap();
            assert_eq!(value(&client), expected, "before the link");
            client
        });
        assert_eq!([value(&client), host.get("/documents/boards/42")], [expected.clone(), expected.clone()]);
    }
}

#[test]
fn held_units_of_0_1_3_sell_once_after_the_absent_member_is_retired() {
    let dir = Dir::new();
    let mut store =
        RedbStore::options().moved(true).open(unpack_with(&dir, "0.1.3", "queries.sqlite")).unwrap();
    store.begin_start("", &[]).unwrap();
    let stored = store.load_document("shelf").unwrap();
    let shelf = Engine::<Json>::recover(Config::new("crdt-host"), [0; 32], Now::default(), &stored).unwrap();
    assert!(shelf.doc().has_held_units());
    drop(store);

    let host = Host::start(&dir.0, &ALONE);
    assert_eq!(host.get("/documents/shelf?at=/pens"), 5);
    assert_eq!(host.request("POST /admin/retire/lima", "").0, 200);
    until("the end of the hold", || sell(&host, "order-1", 5).0 == 200);
    let delivery = r#"[{"op":"add","at":"/pens","amount":5}]"#;
    let (_, response) = host.request_with("POST /documents/shelf", "Idempotency-Key: delivery\r\n", delivery);
    assert_eq!(response["repeated"], true);
    assert_eq!(sell(&host, "order-2", 1).0, 409);
}

#[test]
fn the_query_database_of_0_1_3_is_reused_and_receives_new_writes() {
    let dir = Dir::new();
    unpack_with(&dir, "0.1.3", "queries.sqlite");
    let host = Host::start(&dir.0, &ALONE);
    assert_eq!(host.request("POST /admin/retire/lima", "").0, 200);
    until("readiness", || host.exchange("GET /ready", "", "").0.contains(" 200 "));
    let query = r#"{"prefix": "posts/", "selector": {"author": "ann"}, "sum": ["views"]}"#;
    assert_eq!(host.request("POST /query", query).1["sum"], json!({"views": 101}));
    host.change("PATCH /documents/posts/1", r#"{"author": "ann"}"#);
    assert_eq!(host.request("POST /query", query).1["sum"], json!({"views": 111}));
    assert!(!host.log().contains("making a new copy"), "{}", host.log());
}
