//! Compares the memory usage of a process that loads a store with one that writes the same data itself.
#![cfg(target_os = "linux")]

use std::path::Path;
use std::process::Command;

use crdt_core::LwwMap;
use crdt_sync::Node;
use crdt_sync::certs::Ca;
use crdt_sync::proto::{Config, Engine, Now, Stored};
use crdt_sync::store::{RedbStore, Store};

use crate::store::file::path;
use crate::store::size;

type Map = Engine<LwwMap<u64, String>>;

/// The environment variable with the child's store path. If it is empty, the child runs without a store.
const STORE_PATH_VAR: &str = "CRDT_SYNC_MEMORY_CHILD";
const TEST: &str = "store::memory::a_start_from_a_store_takes_little_more_memory_than_the_data";

fn keys() -> u64 {
    size(6_000, 24_000)
}

fn config() -> Config {
    let mut config = Config::new("memory");
    // The same proportions as the defaults have for 200 MB of data.
    (config.log_bytes, config.store_log_bytes) = size((2 << 20, 512 << 10), (8 << 20, 2 << 20));
    config
}

fn value(key: u64) -> String {
    format!("{key:0>1000}")
}

fn fill(engine: &mut Map, mut after_each: impl FnMut(&mut Map)) {
    for key in 0..keys() {
        engine.update(Now::default(), |map| map.insert(key, value(key))).expect("a small write");
        if key % 512 == 0 || key + 1 == keys() {
            after_each(engine);
        }
    }
}

fn persist(engine: &mut Map, store: &mut RedbStore) {
    while let Some(mut batch) = engine.poll_persist() {
        while engine.extend_persist(&mut batch) {}
        store.commit(&batch).expect("a good disk");
        engine.persisted(Now::default());
    }
}

/// Returns the resident memory in kB, without the code of the program.
fn resident_kb() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("it is Linux");
    let line = status.lines().find(|line| line.starts_with("RssAnon")).expect("the memory of this process");
    line.split_whitespace().nth(1).and_then(|kib| kib.parse().ok()).expect("a number")
}

/// Starts a node with the data, and prints its resident memory.
async fn child(store_path: &str) {
    let identity = Ca::generate("memory").and_then(|ca| ca.issue("a")).expect("a name");
    let builder = Node::<LwwMap<u64, String>>::builder().listen("127.0.0.1:0".parse().unwrap());
    let mut builder = builder.identity(identity).config(config());
    if !store_path.is_empty() {
        builder = builder.store(
            RedbStore::options().cache_bytes(size(256 << 10, 1 << 20)).open(store_path).expect("a store"),
        );
    }
    let node = builder.start().await.expect("a node starts");
    if store_path.is_empty() {
        for key in 0..keys() {
            node.update(|map| map.insert(key, value(key))).expect("a small write");
        }
    }
    assert_eq!(node.read(|map| map.len() as u64), Ok(keys()));
    println!("resident {}", resident_kb());
}

fn measure_child(store_path: &Path) -> u64 {
    let test = std::env::current_exe().expect("the test itself can be run");
    let child =
        Command::new(test).args(["--exact", TEST, "--nocapture"]).env(STORE_PATH_VAR, store_path).output();
    let stdout = String::from_utf8_lossy(&child.expect("it runs").stdout).into_owned();
    let resident = stdout.lines().find_map(|line| line.split("resident ").nth(1)?.trim().parse().ok());
    resident.expect("the child says how much it is")
}

#[test]
fn a_start_from_a_store_takes_little_more_memory_than_the_data() {
    if let Ok(from) = std::env::var(STORE_PATH_VAR) {
        return tokio::runtime::Runtime::new().unwrap().block_on(child(&from));
    }
    let path = path("memory.redb");
    let mut store = RedbStore::open(&path).expect("a new store");
    let mut engine = Map::recover(config(), [1; 32], Now::default(), &Stored::default()).expect("it is new");
    fill(&mut engine, |engine| persist(engine, &mut store));
    drop((store, engine));
    let (without, with) = (measure_child(Path::new("")), measure_child(&path));
    eprintln!("{without} kB without a store, {with} kB with one");
    assert!(with * 10 <= without * 13, "{with} kB with a store, {without} kB without");
}
