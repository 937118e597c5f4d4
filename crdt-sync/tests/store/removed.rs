//! Backups and compacted files have no removed values, and all others.

use std::path::Path;

use crdt_core::{Json, LwwMap, OrSet};
use crdt_sync::certs::Ca;
use crdt_sync::store::{RedbStore, StoreFile};
use crdt_sync::{Host, Node};

use crate::net::documents::{self, Board};
use crate::net::support::{self, LIMIT, Set};
use crate::store::file::path;

const REMOVED: &str = "P-7731";
const KEPT: &str = "ann@example.org";
const USERS: usize = 60;

fn has_bytes(file: &Path, text: &str) -> bool {
    std::fs::read(file).unwrap().windows(text.len()).any(|bytes| bytes == text.as_bytes())
}

#[track_caller]
fn assert_clean(file: &Path) {
    assert_eq!([has_bytes(file, KEPT), has_bytes(file, REMOVED)], [true, false], "{}", file.display());
}

async fn node(ca: &Ca, file: &Path) -> Node<Set> {
    support::builder(ca, "a").store(RedbStore::open(file).unwrap()).start().await.unwrap()
}

async fn host(ca: &Ca, file: &Path) -> Host {
    documents::builder(ca, "a", &[]).store(RedbStore::open(file).unwrap()).start().await.unwrap()
}

#[tokio::test]
async fn the_backup_of_a_node_has_no_removed_value() {
    let (ca, file) = (Ca::generate("test").unwrap(), path("store"));
    let first = node(&ca, &file).await;
    support::add(&first, KEPT);
    first.durable(&support::add(&first, REMOVED), LIMIT).await.unwrap();
    first.back_up(path("before")).await.unwrap();
    assert!(has_bytes(&path("before"), REMOVED));
    first.update(|set| set.remove(REMOVED)).unwrap();
    first.shutdown().await;

    // The first removal is from an earlier run, and the second one follows a snapshot with its value.
    let second = node(&ca, &file).await;
    second.back_up(path("restarted")).await.unwrap();
    support::add(&second, REMOVED);
    second.back_up(path("added")).await.unwrap();
    second.update(|set| set.remove(REMOVED)).unwrap();
    second.back_up(path("after")).await.unwrap();
    support::add(&second, "later");
    second.shutdown().await;

    for file in [path("restarted"), path("after")] {
        assert_clean(&file);
        let elements = node(&ca, &file).await.read(|set| set.iter().cloned().collect::<Vec<_>>());
        assert_eq!(elements.unwrap(), [KEPT]);
    }
    let reopened = node(&ca, &file).await;
    assert_eq!(reopened.read(|set| (set.len(), set.contains("later"))), Ok((2, true)));
}

/// Writes documents of each stored kind: JSON with a text, another struct, and a plain type. Each step is its own commit.
async fn write_and_remove(host: &Host) {
    let board = host.open::<Board>("board").await.unwrap();
    let map = host.open::<LwwMap<u8, String>>("map").await.unwrap();
    let mut users = Vec::new();
    for number in 0..USERS {
        users.push(host.open::<Json>(&format!("users/{number}")).await.unwrap());
    }
    for value in [REMOVED, KEPT] {
        for user in &users {
            user.try_update(|json| {
                json.entry("email")?.set(value)?;
                json.entry("note")?.clear();
                json.entry("note")?.text().map(|note| note.insert(0, value))
            })
            .unwrap();
        }
        map.update(|map| map.insert(1, value.to_owned())).unwrap();
        board.update(|board| board.cards.clear()).unwrap();
        board.durable(&documents::add_card(&board, value), LIMIT).await.unwrap();
    }
    let deleted = host.open::<OrSet<String>>("deleted").await.unwrap();
    deleted.durable(&support::add(&deleted, &REMOVED.repeat(20_000)), LIMIT).await.unwrap();
    assert!(host.delete("deleted").await.unwrap());
}

async fn assert_values(ca: &Ca, file: &Path) {
    let host = host(ca, file).await;
    let board = host.open::<Board>("board").await.unwrap();
    assert_eq!(board.read(|board| (board.cards.len(), board.cards.contains(KEPT))), Ok((1, true)));
    let map = host.open::<LwwMap<u8, String>>("map").await.unwrap();
    assert_eq!(map.read(|map| map.get(&1).cloned()), Ok(Some(KEPT.to_owned())));
    for number in 0..USERS {
        let user = host.open::<Json>(&format!("users/{number}")).await.unwrap();
        let expected = format!(r#"{{"email":"{KEPT}","note":"{KEPT}"}}"#);
        assert_eq!(user.read(|json| json.to_string()), Ok(expected));
    }
    host.shutdown().await;
}

#[tokio::test]
async fn backups_and_compacted_files_have_no_removed_value_of_a_named_document() {
    let (ca, file) = (Ca::generate("test").unwrap(), path("store"));
    let running = host(&ca, &file).await;
    write_and_remove(&running).await;
    running.back_up(path("running")).await.unwrap();
    running.shutdown().await;
    assert!(has_bytes(&file, REMOVED));

    let backup = StoreFile::open(&file).unwrap().into_backup();
    assert_eq!(backup.size().unwrap(), backup.save(path("closed"), |_| {}).unwrap());
    RedbStore::compact_file(&file).unwrap();
    let differences = StoreFile::open(&file).unwrap().compare(&mut StoreFile::open(path("running")).unwrap());
    assert!(differences.unwrap().is_empty());
    for file in [path("running"), path("closed"), file] {
        assert_clean(&file);
        assert_values(&ca, &file).await;
    }
}

#[tokio::test]
async fn a_text_that_a_host_has_only_received_stays_compact_in_its_backup() {
    const CHARACTERS: usize = 20_000;
    let ca = Ca::generate("test").unwrap();
    let store = RedbStore::open(path("store")).unwrap();
    let keeper = documents::builder(&ca, "keeper", &[]).keep_all_as::<Json>().store(store);
    let keeper = keeper.start().await.unwrap();
    let writer = documents::host(&ca, "writer", &[&keeper]).await;
    let page = writer.open::<Json>("page").await.unwrap();
    page.try_update(|json| json.entry("body")?.text().map(|body| body.insert(0, &"x".repeat(CHARACTERS))))
        .unwrap();
    for value in [REMOVED, KEPT] {
        let written = page.try_update(|json| json.entry("email")?.set(value)).unwrap();
        page.replicated(&written.token, 1, LIMIT).await.unwrap();
    }
    keeper.back_up(path("backup")).await.unwrap();
    assert_clean(&path("backup"));
    let bytes = path("backup").metadata().unwrap().len();
    assert!(bytes < 2 * CHARACTERS as u64, "{bytes} bytes");
}
