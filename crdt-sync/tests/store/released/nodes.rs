//! The stores, backups and tokens of nodes. `make.rs` describes the files.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use crdt_core::{Crdt, LwwMap, OrSet, PnCounter, Text};
use crdt_sync::proto::{Blocker, Config, Engine, Now};
use crdt_sync::store::{RedbStore, Store};
use crdt_sync::{Replicated, Token};
use flate2::read::GzDecoder;
use tempfile::TempDir;

const VERSIONS: [&str; 4] = ["0.1.6", "0.1.8", "0.1.9", "0.2.0"];
/// The versions with a journal, and with a text for tokens.
const SINCE_0_1_9: [&str; 2] = ["0.1.9", "0.2.0"];

#[derive(Crdt)]
struct Shop {
    visits: PnCounter,
    tags: OrSet<String>,
    prices: LwwMap<String, u32>,
    note: Text,
}

pub(super) fn released(version: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("store/released").join(version).join(name)
}

pub(super) fn unzip(version: &str, name: &str) -> impl std::io::Read {
    GzDecoder::new(File::open(released(version, &format!("{name}.gz"))).unwrap())
}

pub(super) fn unpack(version: &str, name: &str, folder: &TempDir) -> PathBuf {
    let path = folder.path().join(name);
    std::io::copy(&mut unzip(version, name), &mut File::create(&path).unwrap()).unwrap();
    path
}

pub(super) fn recover<T: Replicated>(path: &Path) -> Engine<T> {
    let mut store = RedbStore::open(path).unwrap();
    let mut config = Config::new("released");
    config.name = "oslo".to_owned();
    let mut oslo = Engine::recover(config, [9; 32], Now::default(), &store.load().unwrap()).unwrap();
    oslo.recall(&store.members().unwrap()).unwrap();
    oslo
}

fn token(version: &str) -> Token {
    rmp_serde::from_slice(&fs::read(released(version, "token.msgpack")).unwrap()).unwrap()
}

fn assert_shows(oslo: &Engine<Shop>, visits: i128, tags: &[&str], version: &str) {
    let shop = oslo.doc();
    assert_eq!(shop.visits.value(), visits, "{version}");
    assert_eq!(shop.tags.sorted(), tags, "{version}");
    assert_eq!([shop.prices.get("tea"), shop.prices.get("jam")], [Some(&3), None], "{version}");
    assert_eq!(shop.note.to_string(), "Bye wörld 🌱", "{version}");
    assert_eq!(oslo.status().blockers, [Blocker::Away { name: "lima".to_owned() }], "{version}");
}

#[test]
fn the_store_of_a_crashed_node_has_each_durable_write() {
    for version in VERSIONS {
        let folder = TempDir::new().unwrap();
        let path = unpack(version, "oslo.redb", &folder);
        if SINCE_0_1_9.contains(&version) {
            assert!(RedbStore::open(&path).is_err(), "the store needs its journal");
            unpack(version, "oslo.redb.journal", &folder);
        }
        // The first opening replays the journal into the store.
        for _ in 0..2 {
            let oslo = recover(&path);
            assert_shows(&oslo, 205, &["before the crash", "new"], version);
            assert!(oslo.covers(&token(version)), "{version}");
        }
    }
}

#[test]
fn the_backup_of_a_node_has_the_writes_before_it() {
    for version in VERSIONS {
        let folder = TempDir::new().unwrap();
        let path = folder.path().join("oslo.redb");
        RedbStore::restore(unzip(version, "backup"), &path, |_| ()).unwrap();
        let oslo = recover(&path);
        assert_shows(&oslo, 5, &["new"], version);
        assert!(!oslo.covers(&token(version)), "{version}");
    }
}

#[test]
fn the_text_of_a_token_names_the_same_writes() {
    for version in SINCE_0_1_9 {
        let text = fs::read_to_string(released(version, "token.txt")).unwrap();
        assert_eq!(text.parse(), Ok(token(version)), "{version}");
        assert_eq!(token(version).to_string(), text, "{version}");
    }
}
