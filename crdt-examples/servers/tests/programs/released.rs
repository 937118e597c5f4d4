//! Checks that data stored by release 0.1.1 loads completely. `released/make.mjs` describes the files.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crdt_core::Json;
use crdt_host::documents::Documents;
use crdt_sync::certs::Ca;
use crdt_sync::proto::{Config, Engine, Now};
use crdt_sync::store::{RedbStore, StoreFile};
use crdt_sync::{Host, NetConfig};
use crdt_web::{Client, Entry};
use serde_json::{Value, json};

const CLUSTER: &str = "crdt-host";
pub(crate) const STOPPED: &str = "data/documents.redb";
pub(crate) const KILLED: &str = "killed.redb";

fn board() -> Value {
    json!({"title": "Garden", "cards": [{"name": "sow"}, {"name": "dig"}], "visits": 7, "note": "Hello wörld 🌱"})
}

/// Copies a store file into a folder. A store changes the file that it opens.
pub(crate) fn copy(name: &str, dir: &Path) -> PathBuf {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/programs/released").join(name);
    let path = dir.join(released.file_name().expect("a file name"));
    fs::copy(released, &path).expect("the file can be copied");
    path
}

fn value(document: &Json) -> Value {
    serde_json::to_value(document.pointer("")).expect("a document is JSON")
}

/// Starts a host on the store as `crdt-host` does, and checks all its documents.
async fn assert_host_shows(store: &Path, expected: &[(&str, Value)]) {
    let identity = Ca::generate(CLUSTER).and_then(|ca| ca.issue("host")).expect("a certificate");
    // After this time, a shutdown no longer waits until the store is closed.
    let mut net = NetConfig::default();
    net.drain_timeout = Duration::from_secs(120);
    let host = Host::builder().listen(([127, 0, 0, 1], 0).into()).identity(identity).net(net);
    let host = host.store(RedbStore::open(store).expect("the store opens")).keep_all();
    let documents = Documents::new(host.start().await.expect("the host starts"), 100);
    assert_eq!(documents.host().document_count(), expected.len());
    for (name, expected) in expected {
        let node = documents.find(name).await.expect("the document opens").expect("the document exists");
        assert_eq!(&node.read(|document| value(document)).expect("the node runs"), expected, "{name}");
    }
    documents.host().shutdown().await;
}

#[tokio::test]
async fn the_data_directory_of_a_host_loads_completely() {
    let dir = tempfile::tempdir().expect("a folder");
    let store = copy(STOPPED, dir.path());
    let expected = [
        ("boards/42", board()),
        ("deleted", Value::Null),
        ("städte/zürich", json!([1, -2.5, null, "three"])),
    ];
    assert_host_shows(&store, &expected).await;
    // The first start may have changed the file.
    assert_host_shows(&store, &expected).await;
}

#[tokio::test]
async fn the_named_documents_of_a_killed_host_load_completely() {
    let dir = tempfile::tempdir().expect("a folder");
    let store = copy(KILLED, dir.path());
    let expected = [
        ("boards/42", board()),
        ("deleted", Value::Null),
        ("late", json!({"written": "before the kill"})),
        ("städte/zürich", json!([-2.5, null, "three"])),
    ];
    for (name, expected) in &expected {
        let stored = StoreFile::open(&store).and_then(|mut file| file.load(name)).expect("the file is read");
        let stored = stored.expect("the document exists");
        let engine = Engine::<Json>::recover(Config::new(CLUSTER), [0; 32], Now::default(), &stored);
        assert_eq!(&value(engine.expect("the document opens").doc()), expected, "{name}");
    }
    assert_host_shows(&store, &expected).await;
}

/// Returns the entries of each tab, without the name of the cluster. The npm package reads that entry itself.
fn tabs() -> Vec<Vec<Entry>> {
    let entries: Vec<([String; 3], String)> =
        serde_json::from_str(include_str!("released/indexeddb.json")).expect("keys and values");
    let mut tabs = BTreeMap::<String, Vec<Entry>>::new();
    for ([_document, tab, key], hex) in entries {
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("two hexadecimal digits");
        if key != "cluster" {
            tabs.entry(tab).or_default().push((key, (0..hex.len()).step_by(2).map(byte).collect()));
        }
    }
    tabs.into_values().collect()
}

#[test]
fn indexeddb_entries_load_with_the_offline_edits_of_both_tabs() {
    let [one, other] = tabs().try_into().expect("two tabs");
    let expected =
        json!({"cards": [{"name": "sow"}, {"name": "dig"}], "visits": 117, "note": "Bye wörld 🌱"});
    for (local, closed) in [(one.clone(), other.clone()), (other, one)] {
        let mut client =
            Client::<Json>::open(CLUSTER, [1; 32], Now::default(), local).expect("the entries open");
        client.merge([2; 32], Now::default(), closed).expect("the entries of the other tab open");
        assert_eq!(value(client.doc()), expected);
    }
}
