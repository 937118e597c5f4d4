//! A node trims its log while it loads the store. It must keep the updates that it would keep after loading them all.

use crdt_core::{LwwRegister, Text};
use crdt_sync::proto::{Config, Engine, Now, Stored};
use crdt_sync::store::{MemoryStore, Store};
use crdt_sync::{Identity, Node, Replicated};

const UPDATES: u64 = 60;
const UPDATE_BYTES: usize = 100_000;

fn config() -> Config {
    let mut config = Config::new("test");
    config.store_log_bytes = 64 << 20;
    config
}

/// Returns the length of the log of a restarted node.
async fn log_after_restart<T: Replicated>(write: impl Fn(&mut Engine<T>)) -> u64 {
    let recover =
        |stored: &Stored, seed| Engine::<T>::recover(config(), [seed; 32], Now::default(), stored).unwrap();
    let (mut engine, mut store) = (recover(&Stored::default(), 1), MemoryStore::default());
    for _ in 0..UPDATES {
        write(&mut engine);
        while let Some(batch) = engine.poll_persist() {
            store.commit(&batch).unwrap();
            engine.persisted(Now::default());
        }
    }
    // An engine loads all records, and trims its log afterwards.
    let expected = recover(&store.load().unwrap(), 2).status().log_len;

    let identity = Identity::from_secret("test", "a", &Identity::new_secret()).unwrap();
    let node = Node::<T>::builder().listen("127.0.0.1:0".parse().unwrap()).identity(identity);
    let node = node.config(config()).store(store).start().await.unwrap();
    assert_eq!(node.status().unwrap().engine.log_len, expected);
    expected
}

#[tokio::test]
async fn a_small_document_keeps_4_mib_of_updates() {
    let write = |engine: &mut Engine<LwwRegister<String>>| {
        engine.update(Now::default(), |value| value.set("x".repeat(UPDATE_BYTES))).unwrap();
    };
    assert_eq!(log_after_restart(write).await, (4 << 20) / UPDATE_BYTES as u64);
}

#[tokio::test]
async fn a_document_with_millions_of_entries_keeps_more() {
    let write = |engine: &mut Engine<Text>| {
        let paste = "x".repeat(UPDATE_BYTES);
        engine.update(Now::default(), |text| text.push_str(&paste)).unwrap();
    };
    assert!(log_after_restart(write).await > (5 << 20) / UPDATE_BYTES as u64);
}
