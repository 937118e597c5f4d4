//! Checks that files and bytes written by the first release load completely.
//!
//! Commit `367846c` made them: its `gossip-node` wrote `released/tokyo.redb`, and its library encoded the document in
//! that file. `crdt-core/tests/golden.txt` has the bytes of all types.

use std::collections::BTreeSet;
use std::path::Path;

use crdt_core::codec::Limits;
use crdt_core::{Delta, Digest, Doc};
use crdt_examples::shop::{Shop, View};
use crdt_sync::proto::{Config, Engine, Now};
use crdt_sync::store::{RedbStore, Store};

const DOCUMENT: &str = "030178ab484789ae1fd70f54ad2fe14e724b020000000401010000000d02a5616c696365a56170706c65000208a3626f\
    62a3666967010a05a46b69776900001703a46369747901a2874b281d000001a75ac3bc72696368000006010006010700\
    0000020403";
const DELTA: &str = "010178ab484789ae1fd70f54ad2fe14e724b0200000004010100020ca5616c696365a56170706c650208a3626f62a366\
    69670209a3626f62a46b6977690316a46369747901a2874b281d000001a75ac3bc7269636801050006010700040103";
const DIGEST: &str = "d10178ab484789ae1fd70f54ad2fe14e724b0200000004010100";
const FINGERPRINT: u128 = 0x58667ef9a0acf21c56567ef55ea9dd4f;

const FACTS: [&str; 6] =
    ["cart alice: apple", "cart bob: fig", "cart bob: kiwi", "likes 7", "order 3", "profile city: Zürich"];

fn bytes(hex: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("two hexadecimal digits");
    (0..hex.len()).step_by(2).map(byte).collect()
}

fn assert_shows(doc: &Doc<Shop>) {
    assert_eq!(View::from(&**doc).facts(), FACTS.map(str::to_owned).into_iter().collect::<BTreeSet<_>>());
}

/// Copies the fixture, because opening a store may change its file.
fn copy(name: &str) -> std::path::PathBuf {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/programs/released/tokyo.redb");
    let copy = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::copy(released, &copy).expect("the file can be copied");
    copy
}

#[test]
fn a_store_file_loads_completely() {
    let mut store = RedbStore::open(copy("whole.redb")).expect("a file of the release");
    let stored = store.load().expect("its content");
    let config = Config::new("gossip-node");
    let engine = Engine::<Shop>::recover(config, [0; 32], Now::default(), &stored).expect("its state");
    assert_shows(engine.doc());
    assert_eq!(engine.fingerprint(), FINGERPRINT);
    assert_eq!(engine.vector().len(), 8, "updates, the removal included");
}

#[test]
fn documents_deltas_and_digests_are_read_and_mean_the_same() {
    let limits = Limits::default();
    let doc = Doc::<Shop>::decode(&bytes(DOCUMENT), &limits).expect("a document");
    assert_shows(&doc);
    let mut merged = Doc::<Shop>::default();
    merged.merge(Delta::decode(&bytes(DELTA), &limits).expect("a delta"));
    assert_shows(&merged);
    let digest = Digest::decode(&bytes(DIGEST), &limits).expect("a digest");
    assert!(doc.delta_since(&digest).is_empty(), "the digest is that of the document");
}
