//! The library of the last release beside this one: stores with a journal, and identities from a secret.
//!
//! The step `library` of `.ci/full` generates the package of this test.

use std::fs;
use std::path::{Path, PathBuf};

use crdt_core::OrSet;
use crdt_sync::proto::{Config, Engine, Now, Stored};
use crdt_sync::store::{RedbStore, Store};
use released_sync::store::Store as _;
use tempfile::TempDir;

const WRITES: u64 = 30;

/// Commits each element by itself, and returns a copy of the files of the open store.
fn write_and_copy(path: &Path, mut commit: impl FnMut(&mut RedbStore, crdt_sync::proto::Batch)) -> PathBuf {
    let mut store = RedbStore::options().journal(true).open(path).unwrap();
    let mut engine =
        Engine::<OrSet<u64>>::recover(Config::new("test"), [1; 32], Now::default(), &Stored::default())
            .unwrap();
    for element in 0..WRITES {
        engine.update(Now::default(), |set| set.insert(element)).unwrap();
        while let Some(batch) = engine.poll_persist() {
            commit(&mut store, batch);
            engine.persisted(Now::default());
        }
    }
    let crashed = path.with_file_name("crashed");
    fs::copy(path, &crashed).unwrap();
    fs::copy(path.with_extension("journal"), crashed.with_extension("journal")).unwrap();
    crashed
}

fn assert_release_reads_all(stored: &released_sync::proto::Stored) {
    use released_sync::proto::{Config, Engine, Now};
    let engine =
        Engine::<released_core::OrSet<u64>>::recover(Config::new("test"), [2; 32], Now::default(), stored)
            .unwrap();
    let mut elements: Vec<u64> = engine.doc().iter().copied().collect();
    elements.sort_unstable();
    assert_eq!(elements, Vec::from_iter(0..WRITES));
}

#[test]
fn the_release_opens_the_store_of_a_node_and_replays_its_journal() {
    let folder = TempDir::new().unwrap();
    let closed = folder.path().join("closed");
    let crashed = write_and_copy(&closed, |store, batch| store.commit(&batch).unwrap());
    for path in [closed, crashed] {
        assert_release_reads_all(&released_sync::store::RedbStore::open(path).unwrap().load().unwrap());
    }
}

#[test]
fn the_release_replays_a_journal_of_named_documents() {
    use crdt_sync::store::{DocumentInfo, NamedBatch};

    let folder = TempDir::new().unwrap();
    let crashed = write_and_copy(&folder.path().join("closed"), |store, batch| {
        store.commit_documents(&[NamedBatch::new("a", DocumentInfo::default(), batch)]).unwrap();
    });
    let mut store = released_sync::store::RedbStore::open(&crashed).unwrap();
    assert_release_reads_all(&store.load_document("a").unwrap());
}

#[tokio::test]
async fn nodes_with_one_secret_link_in_both_directions() {
    let (secret, loopback) = (crdt_sync::Identity::new_secret(), "127.0.0.1:0".parse().unwrap());
    for release_dials in [false, true] {
        let current = crdt_sync::Node::<crdt_core::GCounter>::builder().listen(loopback);
        let current = current.identity(crdt_sync::Identity::from_secret("test", "current", &secret).unwrap());
        let released = released_sync::Node::<released_core::GCounter>::builder().listen(loopback);
        let released =
            released.identity(released_sync::Identity::from_secret("test", "released", &secret).unwrap());
        let (current, released) = if release_dials {
            let current = current.start().await.unwrap();
            let released = released.peers([current.local_addr()]).start().await.unwrap();
            (current, released)
        } else {
            let released = released.start().await.unwrap();
            (current.peers([released.local_addr()]).start().await.unwrap(), released)
        };
        current.update(|count| count.add(1)).unwrap();
        released.update(|count| count.add(2)).unwrap();
        let converged = async {
            while current.read(|count| count.value()) != Ok(3)
                || released.read(|count| count.value()) != Ok(3)
            {
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(60), converged).await.unwrap();
    }
}
