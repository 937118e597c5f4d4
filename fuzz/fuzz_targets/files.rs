//! Fuzzes the decoders of stored data and configuration files. The first part of an input selects the decoder.
//!
//! The stored data is journals, backups, local copies, undo logs, anchors and tokens. The configuration is the files of
//! rules, tokens, keys, placements and usage, origins, and the mirror's connection strings and password files.
//!
//! The target adds lengths and checksums as `docs/internals/store-format.md` describes, so that mutated bytes pass
//! those checks.
#![no_main]

#[path = "../../crdt-host/src/cli/mirror/parameters.rs"]
#[expect(dead_code, reason = "only the mirror connects")]
mod parameters;
#[path = "../../crdt-host/src/cli/mirror/passfile.rs"]
#[expect(dead_code, reason = "the input is the text of the file")]
mod passfile;

use std::fmt::Debug;
use std::fs;
use std::sync::LazyLock;

use crdt_core::json::{Kinds, Value};
use crdt_core::{Anchor, Dot, Json, ReplicaId, UndoLog, UniqueId};
use crdt_host::access::Tokens;
use crdt_host::http::{Quotas, UserLimits, parse_origin};
use crdt_host::jwt::{JwtOptions, Verifier};
use crdt_host::placement::PlacementFile;
use crdt_host::rules::Rules;
use crdt_sync::Token;
use crdt_sync::proto::{Batch, Config, Engine, Now, Record};
use crdt_sync::store::{DocumentCheck, RedbStore, Store, StoreFile, fuzzing};
use crdt_web::Client;
use serde::Serialize;
use serde::de::DeserializeOwned;
use siphasher::sip::SipHasher13;
use tempfile::{NamedTempFile, TempDir};

const CLUSTER: &str = "crdt-host";
const EPOCH: u64 = 7;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let (kind, parts) = crdt_fuzz::bytes::parts(input);
    match (kind, &parts[..]) {
        (b"journal", [bodies @ .., tail]) => journal(bodies, tail),
        (b"crash", [bodies @ .., tail]) => crashed_store(bodies, tail),
        (b"backup", entries) => backup(&blocks(entries)),
        (b"blocks", [bytes]) => backup(bytes),
        (b"page", entries) => page(entries),
        (b"undo", [bytes]) => undo_log(bytes),
        (b"value", [json]) => values(json),
        (b"settings", [text]) => settings(text),
        (b"usage", [json]) => drop(Quotas::load(UserLimits::default(), file(json).path())),
        (b"option", [text]) => option(&String::from_utf8_lossy(text)),
        _ => {}
    }
});

fn journal(bodies: &[&[u8]], tail: &[u8]) {
    fuzzing::journal(&journal_file(Vec::new(), EPOCH, bodies, tail), EPOCH);
}

/// Appends an entry with a valid checksum for each body, and then the tail.
fn journal_file(mut file: Vec<u8>, epoch: u64, bodies: &[&[u8]], tail: &[u8]) -> Vec<u8> {
    for body in bodies {
        let checksum = SipHasher13::new_with_keys(epoch, file.len() as u64).hash(body);
        file.extend([&epoch.to_le_bytes()[..], &checksum.to_le_bytes(), &with_length(body)].concat());
    }
    file.extend(tail);
    file
}

/// Opens the store of a crashed node, with these entries in its journal. A reader must see the unnamed document that the replay
/// then stores.
fn crashed_store(bodies: &[&[u8]], tail: &[u8]) {
    static CRASHED: LazyLock<[Vec<u8>; 2]> = LazyLock::new(crashed_files);
    let [database, journal] = &*CRASHED;
    // The first entry follows the id of the file, and begins with the epoch.
    let epoch = u64::from_le_bytes(journal[8..16].try_into().expect("eight bytes"));
    let folder = TempDir::new().expect("a folder");
    let path = folder.path().join("store");
    fs::write(&path, database).expect("a file");
    let journal = journal_file(journal[..8].to_vec(), epoch, bodies, tail);
    fs::write(path.with_extension("journal"), journal).expect("a file");

    let read = StoreFile::open(&path).and_then(|mut file| file.load(""));
    let replayed = RedbStore::options().journal(true).open(&path).and_then(|mut store| store.load());
    assert_eq!(read.ok().flatten(), replayed.ok());
}

/// Returns a database with some records, and its active journal.
fn crashed_files() -> [Vec<u8>; 2] {
    let folder = TempDir::new().expect("a folder");
    let path = folder.path().join("store");
    let mut store = RedbStore::options().journal(true).open(&path).expect("a store");
    for index in 0..10 {
        let mut batch = Batch::default();
        batch.records.push(Record {
            index,
            number: Dot::new(ReplicaId::from_u128(1), index + 1),
            bytes: [7].into(),
        });
        store.commit(&batch).expect("a good disk");
    }
    [path.clone(), path.with_extension("journal")].map(|file| fs::read(file).expect("a file"))
}

/// Returns a block for each entry, and the empty one at the end. An entry is its kind and its body.
fn blocks(entries: &[&[u8]]) -> Vec<u8> {
    let entries = entries.iter().filter_map(|entry| entry.split_at_checked(1));
    let mut blocks = Vec::new();
    let mut checksum = 0;
    for payload in entries.map(|(kind, body)| [kind, &with_length(body)].concat()).chain([Vec::new()]) {
        checksum = SipHasher13::new_with_keys(checksum, 0).hash(&payload);
        blocks.extend(with_length(&payload));
        blocks.extend(checksum.to_le_bytes());
    }
    blocks
}

/// Checks that each document of an accepted backup loads without a panic, and that a copy of the backup has the same
/// documents. Their sizes can differ, because the copy omits removed values.
fn backup(blocks: &[u8]) {
    let Ok(mut original) = StoreFile::open(file(&[b"crdt-sync backup\x01", blocks].concat())) else { return };
    let expected = documents(&mut original);
    let mut copy = Vec::new();
    original.into_backup().write_to(&mut copy, |_| {}).expect("an opened backup is readable");
    assert_eq!(documents(&mut StoreFile::open(file(&copy)).expect("a written backup opens")), expected);
}

/// Returns the check of each document without its size, and its value if it loads.
fn documents(file: &mut StoreFile) -> Vec<(DocumentCheck, Option<Value>)> {
    let mut documents = Vec::new();
    for mut check in file.check().expect("an opened backup is readable") {
        let stored = file.load(&check.name).expect("a readable file").expect("a listed document");
        let engine = Engine::<Json>::recover(Config::new(CLUSTER), [1; 32], Now::default(), &stored);
        let value = engine.ok().map(|mut engine| {
            let value = engine.doc().value();
            let _ = engine.try_update(Now::default(), |json| json.set(1));
            let _ = engine.poll_persist();
            value
        });
        check.bytes = 0;
        documents.push((check, value));
    }
    documents
}

/// Opens a browser client's local storage, given as alternating keys and values. If it opens, reading, editing and
/// storing must not panic.
fn page(parts: &[&[u8]]) {
    let entry = |[key, value]: &[&[u8]; 2]| (String::from_utf8_lossy(key).into_owned(), value.to_vec());
    let entries = parts.as_chunks().0.iter().map(entry).collect();
    if let Ok(mut page) = Client::<Json>::open(CLUSTER, [1; 32], Now::default(), entries) {
        serde_json::to_vec(&**page.doc()).expect("a document has JSON");
        let _ = page.try_update(Now::default(), |json| json.set(1));
        page.next_changes();
    }
}

fn undo_log(bytes: &[u8]) {
    if let Ok(mut log) = rmp_serde::from_slice::<UndoLog<Json>>(bytes) {
        let written = rmp_serde::to_vec(&log).expect("a log has bytes");
        rmp_serde::from_slice::<UndoLog<Json>>(&written).expect("a written log is valid");
        let mut engine = crdt_fuzz::history::undoable(&mut UndoLog::default());
        let _ = engine.undo(Now::default(), &mut log);
        let _ = engine.redo(Now::default(), &mut log);
    }
}

/// Checks the JSON round trip of the small values that an application stores as text.
fn values(json: &[u8]) {
    fn survives<T: Serialize + DeserializeOwned + PartialEq + Debug>(json: &[u8]) {
        if let Ok(value) = serde_json::from_slice::<T>(json) {
            let written = serde_json::to_vec(&value).expect("a value has JSON");
            assert_eq!(serde_json::from_slice(&written).ok(), Some(value));
        }
    }
    survives::<Anchor>(json);
    survives::<Dot>(json);
    survives::<Token>(json);
    survives::<UniqueId>(json);
    let _ = serde_json::from_slice::<Kinds>(json);
}

fn settings(text: &[u8]) {
    let file = file(text);
    let mut options = JwtOptions::default();
    options.keys = Some(file.path().display().to_string());
    (options.issuers, options.audiences) = (vec!["login".into()], vec!["notes".into()]);
    let _ = (Verifier::load(&options), Tokens::load(file.path()), Rules::load(file.path()));
    if let Ok(read) = PlacementFile::load(file.path()) {
        let told = read.placement().to_string();
        assert_eq!(told.parse().as_ref(), Ok(read.placement()), "a peer reads the same placement");
    }
}

fn option(text: &str) {
    let _ = (parameters::Parameters::new(text), passfile::find(text, ["db", "5432", "shop", "mirror"]));
    if let Ok(origin) = parse_origin(text) {
        assert_eq!(parse_origin(&origin).as_ref(), Ok(&origin));
    }
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_le_bytes(), bytes].concat()
}

fn file(content: &[u8]) -> NamedTempFile {
    let file = NamedTempFile::new().expect("a temporary file");
    fs::write(&file, content).expect("a writable file");
    file
}
