//! A host's count of its loaded documents, compared with the heap.

use std::time::Duration;

use crdt_core::Json;
use crdt_core::editor::JsonEditor;
use crdt_core::json::Value;
use crdt_sync::certs::Ca;
use crdt_sync::store::RedbStore;
use crdt_sync::{Host, NetConfig};

use crate::{HEAP, run_isolated};

const DOCUMENTS: usize = 40;
const LIMIT: Duration = Duration::from_secs(60);

type Fill = fn(JsonEditor<'_>);

const SHAPES: [(&str, Fill); 5] = [
    ("record", |json| json.set(Value::from([("number", 7)])).unwrap()),
    ("string", |json| json.entry("body").unwrap().set("x".repeat(30_000)).unwrap()),
    ("text", |json| json.entry("body").unwrap().text().unwrap().insert(0, &"word ".repeat(1_000))),
    ("map", |json| (0..100).for_each(|n| json.entry(&format!("key {n}")).unwrap().set(n).unwrap())),
    ("rows", |json| (0..50).for_each(|n| json.push().unwrap().set(Value::from([("id", n)])).unwrap())),
];

async fn cluster(size: usize, folder: &std::path::Path) -> Vec<Host> {
    let ca = Ca::generate("test").unwrap();
    let mut hosts: Vec<Host> = Vec::new();
    for number in 0..size {
        let mut net = NetConfig::default();
        net.rest_after = Duration::from_secs(3_600);
        // The cache and the journal of the store have their own limits.
        let store =
            RedbStore::options().cache_bytes(0).journal(false).open(folder.join(number.to_string())).unwrap();
        let builder = Host::builder().listen("127.0.0.1:0".parse().unwrap()).net(net).store(store);
        let builder = builder.identity(ca.issue(&format!("host-{number}")).unwrap()).keep_all_as::<Json>();
        hosts.push(builder.peers(hosts.iter().map(Host::local_addr)).start().await.unwrap());
    }
    hosts
}

/// Returns the heap that the documents take on all hosts, and the sum of the hosts' counts.
async fn measure(hosts: &[Host], shape: &str, fill: Fill) -> (usize, usize) {
    let counted = || hosts.iter().map(Host::awake_bytes).sum::<usize>();
    let before = (HEAP.allocated(), counted());
    let mut written = Vec::new();
    for number in 0..DOCUMENTS {
        let node = hosts[0].open::<Json>(&format!("{shape}/{number}")).await.unwrap();
        written.push((node.update(fill).unwrap().token, node));
    }
    for (token, node) in written {
        node.durable(&token, LIMIT).await.unwrap();
        node.replicated(&token, hosts.len() - 1, LIMIT).await.unwrap();
    }
    // A host measures its documents about once a second.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    (HEAP.allocated() - before.0, counted() - before.1)
}

async fn compare(size: usize) {
    let folder = tempfile::tempdir().unwrap();
    let hosts = cluster(size, folder.path()).await;
    // The buffers of the store and of the connections grow once, with the first large documents.
    measure(&hosts, "warm-up", SHAPES[1].1).await;
    let mut ratios = Vec::new();
    for (shape, fill) in SHAPES {
        let (heap, counted) = measure(&hosts, shape, fill).await;
        ratios.push((shape, heap / DOCUMENTS / size, heap as f64 / counted as f64));
    }
    // Eviction begins an eighth above the budget, and memory must stay within a quarter above it.
    assert!(ratios.iter().all(|(.., ratio)| (0.4..=1.1).contains(ratio)), "{ratios:.2?}");
}

#[tokio::test]
async fn a_single_host_counts_the_heap_of_its_documents() {
    if run_isolated() {
        compare(1).await;
    }
}

#[tokio::test]
async fn a_host_with_peers_counts_the_heap_of_its_documents() {
    if run_isolated() {
        compare(3).await;
    }
}
