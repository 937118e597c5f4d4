//! The expiring keys in the store and the backup of a node of release 0.2.0. `expiring/make.rs` describes the files.

use std::collections::BTreeMap;
use std::fs;

use crdt_core::clock::Stamp;
use crdt_core::{Doc, ExpiringMap, LwwRegister};
use crdt_sync::store::RedbStore;
use tempfile::TempDir;

use super::nodes::{recover, released, unpack, unzip};

type Logins = ExpiringMap<String, LwwRegister<u32>>;

const FOLDER: &str = "expiring";

fn deadlines(name: &str) -> BTreeMap<String, u64> {
    rmp_serde::from_slice(&fs::read(released(FOLDER, name)).unwrap()).unwrap()
}

/// Returns each key that is live at this time, with its value and its deadline.
fn live_at(logins: &Doc<Logins>, wall_ms: u64) -> Vec<(&str, u32, u64)> {
    let live = logins.at(Stamp::from_millis(wall_ms));
    let rows = live.sorted().into_iter();
    rows.map(|(key, login)| (key.as_str(), *login.get().unwrap(), live.expires_at(key).unwrap().millis()))
        .collect()
}

#[test]
fn a_backup_keeps_the_deadlines_and_the_removal_of_expiring_keys() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("oslo.redb");
    RedbStore::restore(unzip(FOLDER, "backup"), &path, |_| ()).unwrap();
    let oslo = recover::<Logins>(&path);

    let inserted = deadlines("inserted.msgpack");
    let all = [("expired", 4), ("extended", 1), ("plain", 2)].map(|(key, value)| (key, value, inserted[key]));
    assert_eq!(live_at(oslo.doc(), inserted["expired"] - 1), all);
    assert_eq!(live_at(oslo.doc(), inserted["expired"] + 1), all[1..]);
    assert_eq!(live_at(oslo.doc(), inserted["extended"] + 1), all[2..]);
}

#[test]
fn a_store_replays_the_extension_and_the_removal_after_its_snapshot() {
    let folder = TempDir::new().unwrap();
    let oslo = recover::<Logins>(&unpack(FOLDER, "oslo.redb", &folder));

    let (inserted, last) = (deadlines("inserted.msgpack"), deadlines("final.msgpack"));
    let live = [("extended", 1), ("late", 5)].map(|(key, value)| (key, value, last[key]));
    assert_eq!(live_at(oslo.doc(), inserted["expired"] + 1), live);
    assert_eq!(live_at(oslo.doc(), inserted["extended"] + 1), live);
    assert_eq!(live_at(oslo.doc(), last["late"] + 1), []);
}
