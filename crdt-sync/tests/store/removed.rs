//! Backups and compacted files have no removed values, and all others.

use std::path::Path;

use crdt_core::{Crdt, Json, LwwMap, OrSet, PnCounter, Text};
#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::certs::Ca;
use crdt_sync::store::{RedbStore, StoreFile};
use crdt_sync::{Identity, Node, Replicated};

#[cfg(feature = "host")]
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

#[cfg(feature = "host")]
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

#[derive(Crdt)]
struct Account {
    settings: LwwMap<u32, String>,
    notes: Text,
    logins: PnCounter,
}

async fn typed_node<T: Replicated>(identity: Identity, file: &Path) -> Node<T> {
    let builder = Node::builder().listen(support::loopback()).identity(identity);
    builder.store(RedbStore::open(file).unwrap()).start().await.unwrap()
}

/// With `is_in_snapshot`, the values reach the snapshot before their removal. Otherwise only the log has them.
#[tokio::test]
async fn the_compacted_file_of_a_struct_has_no_removed_value() {
    let ca = Ca::generate("test").unwrap();
    for (is_in_snapshot, keys) in [(false, 1), (true, 2_000)] {
        let file = path(&format!("struct-{keys}"));
        let first = typed_node::<Account>(ca.issue("a").unwrap(), &file).await;
        for value in ["overwritten", REMOVED] {
            let written = first.update(|account| {
                (0..keys).for_each(|key| account.settings.insert(key, value.to_owned()));
                account.notes.push_str(value);
                account.logins.add(1);
            });
            first.durable(&written.unwrap().token, LIMIT).await.unwrap();
        }
        if is_in_snapshot {
            first.back_up(path("backup")).await.unwrap();
        }
        let replace = |account: AccountEditor<'_>| {
            account.settings.clear();
            account.settings.insert(keys, KEPT.to_owned());
            account.notes.clear();
            account.notes.push_str("a note");
        };
        let token = first.update(replace).unwrap().token;
        assert!(first.shutdown().await);
        assert!(has_bytes(&file, REMOVED));
        assert!(!RedbStore::compact_file(&file).unwrap().has_history);
        assert_clean(&file);

        // The second start also has a write that follows the compaction.
        for logins in [2, 3] {
            let node = typed_node::<Account>(ca.issue("a").unwrap(), &file).await;
            node.wait_for(&token, LIMIT).await.unwrap();
            let content = node.read(|it| {
                (it.settings.len(), it.settings.get(&keys).cloned(), it.notes.to_string(), it.logins.value())
            });
            assert_eq!(content, Ok((1, Some(KEPT.to_owned()), "a note".to_owned(), logins)));
            node.update(|account| account.logins.add(1)).unwrap();
            assert!(node.shutdown().await);
        }
    }
}

#[tokio::test]
async fn the_compacted_file_of_a_json_node_has_no_overwritten_value() {
    let (ca, file) = (Ca::generate("test").unwrap(), path("json"));
    let first = typed_node::<Json>(ca.issue("a").unwrap(), &file).await;
    for value in [REMOVED, KEPT] {
        let written = first.try_update(|json| json.entry("email")?.set(value)).unwrap();
        first.durable(&written.token, LIMIT).await.unwrap();
    }
    assert!(first.shutdown().await);
    assert!(!RedbStore::compact_file(&file).unwrap().has_history);
    assert_clean(&file);
    let second = typed_node::<Json>(ca.issue("a").unwrap(), &file).await;
    assert_eq!(second.read(|json| json.to_string()), Ok(format!(r#"{{"email":"{KEPT}"}}"#)));
}

#[tokio::test]
async fn a_compaction_reports_the_log_of_a_bare_type_until_a_backup_has_dropped_it() {
    let (ca, file) = (Ca::generate("test").unwrap(), path("bare"));
    let first = node(&ca, &file).await;
    support::add(&first, KEPT);
    first.durable(&support::add(&first, REMOVED), LIMIT).await.unwrap();
    first.update(|set| set.remove(REMOVED)).unwrap();
    first.shutdown().await;
    assert!(RedbStore::compact_file(&file).unwrap().has_history);

    let second = node(&ca, &file).await;
    assert_eq!(second.read(|set| (set.len(), set.contains(KEPT))), Ok((1, true)));
    second.back_up(path("backup")).await.unwrap();
    second.shutdown().await;
    assert!(!RedbStore::compact_file(&file).unwrap().has_history);
    assert_clean(&file);
}

#[test]
fn a_new_store_opens_after_a_compaction() {
    let file = path("new");
    RedbStore::open(&file).unwrap().compact().unwrap();
    assert!(!RedbStore::compact_file(&file).unwrap().has_history);
}

/// Writes documents of each stored kind: JSON with a text, another struct, and a plain type. Each step is its own commit.
#[cfg(feature = "host")]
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

#[cfg(feature = "host")]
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
#[cfg(feature = "host")]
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
#[cfg(feature = "host")]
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
