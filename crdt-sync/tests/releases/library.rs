//! The library of the last release beside this one: stores with a journal, identities from a secret, and a new field
//! with keys that expire.
//!
//! The step `library` of `.ci/full` generates the package of this test.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crdt_core::{ExpiringMap, LwwRegister, OrSet};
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

#[derive(released_core::Crdt)]
#[crdt(crate = released_core)]
struct Before {
    #[crdt(tag = 1)]
    starts: released_core::GSet<usize>,
}

#[derive(crdt_core::Crdt)]
struct After {
    #[crdt(tag = 1)]
    starts: crdt_core::GSet<usize>,
    #[crdt(tag = 2)]
    logins: ExpiringMap<usize, LwwRegister<usize>>,
}

#[test]
fn the_release_neither_loses_nor_revives_a_page_of_a_field_that_it_lacks() {
    #[derive(crdt_core::Crdt)]
    struct Cache {
        #[crdt(tag = 1)]
        starts: crdt_core::GSet<usize>,
        #[crdt(tag = 2)]
        pages: crdt_core::ExpiringLwwMap<u8, u16>,
    }
    let (mut me, day) = (crdt_core::Replica::random(), Duration::from_secs(24 * 3600));
    let (mut early, mut late) = (crdt_core::Doc::<Cache>::new(), crdt_core::Doc::<Cache>::new());
    let _ = early.update(&mut me, |app| (1..=3).for_each(|key| app.pages.insert(key, 200, day)));
    let _ = late.update(&mut me, |app| {
        app.pages.insert(1, 503, Duration::ZERO);
        app.pages.remove(&2);
    });
    late.merge_from(&early);

    let mut old = released_core::Doc::<Before>::decode(&late.encode().unwrap(), &Default::default()).unwrap();
    old.merge(old.collect_tombstones(&old.context()));
    old.merge(old.collect_expired(&old.context(), released_core::clock::Stamp::MAX));
    let back = crdt_core::Doc::<Cache>::decode(&old.encode().unwrap(), &Default::default()).unwrap();
    assert_eq!((back.pages.at(me.now()).sorted(), back.live_len()), (vec![(&3, &200)], 5));
}

/// The secret and the stores of one cluster.
struct Deployment {
    secret: String,
    folder: TempDir,
}

impl Deployment {
    async fn start_released(&self, name: &str, seed: Option<SocketAddr>) -> released_sync::Node<Before> {
        let identity = released_sync::Identity::from_secret("test", name, &self.secret).unwrap();
        let store = released_sync::store::RedbStore::open(self.folder.path().join(name)).unwrap();
        let node = released_sync::Node::builder().listen("127.0.0.1:0".parse().unwrap());
        node.identity(identity).store(store).peers(seed).start().await.unwrap()
    }

    async fn upgrade(&self, old: released_sync::Node<Before>, seed: SocketAddr) -> crdt_sync::Node<After> {
        let name = old.name().to_owned();
        assert!(old.shutdown().await);
        drop(old);
        let identity = crdt_sync::Identity::from_secret("test", &name, &self.secret).unwrap();
        let store = RedbStore::open(self.folder.path().join(name)).unwrap();
        let node = crdt_sync::Node::builder().listen("127.0.0.1:0".parse().unwrap());
        node.identity(identity).store(store).peers([seed]).start().await.unwrap()
    }
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let waiting = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let result = tokio::time::timeout(Duration::from_secs(120), waiting).await;
    assert!(result.is_ok(), "waited in vain until {what}");
}

#[tokio::test]
async fn keys_expire_during_a_rolling_upgrade_from_a_build_without_their_field() {
    const DAY: Duration = Duration::from_secs(24 * 3600);
    let deployment =
        Deployment { secret: crdt_sync::Identity::new_secret(), folder: TempDir::new().unwrap() };
    let a = deployment.start_released("a", None).await;
    let b = deployment.start_released("b", Some(a.local_addr())).await;
    let c = deployment.start_released("c", Some(a.local_addr())).await;
    for (number, node) in [&a, &b, &c].into_iter().enumerate() {
        node.update(|app| app.starts.insert(number)).unwrap();
    }
    let old_entries = |node: &released_sync::Node<Before>| node.read(|app| app.live_len()).unwrap();
    until("the cluster has formed", || [&a, &b, &c].map(old_entries) == [3; 3]).await;

    // The lowest name still runs the release, so the upgraded node must take over the collection.
    let c = deployment.upgrade(c, a.local_addr()).await;
    for (key, ttl) in [(1, Duration::from_secs(1)), (2, DAY), (3, DAY), (4, DAY)] {
        c.update(|app| app.logins.insert(key, ttl).set(10 * key)).unwrap();
    }
    c.update(|app| app.logins.remove(&2)).unwrap();
    // A login has two entries, and a logout has one.
    until("the release has the logins", || [&a, &b].map(old_entries) == [3 + 7; 2]).await;
    until("the release has freed two keys", || [&a, &b].map(old_entries) == [3 + 4; 2]).await;

    let logins = |node: &crdt_sync::Node<After>| -> Vec<(usize, usize)> {
        let read = |app: &After| {
            let live = app.logins.at(node.now()).sorted();
            live.into_iter().map(|(key, login)| (*key, *login.get().unwrap())).collect()
        };
        node.read(|app| read(app)).unwrap()
    };
    let b = deployment.upgrade(b, c.local_addr()).await;
    assert_eq!(logins(&b), [(3, 30), (4, 40)], "the release has stored them");
    b.update(|app| app.logins.remove(&3)).unwrap();
    let a = deployment.upgrade(a, c.local_addr()).await;
    let entries = |node: &crdt_sync::Node<After>| node.read(|app| app.live_len()).unwrap();
    until("the logout is freed", || [&a, &b, &c].map(entries) == [3 + 2; 3]).await;
    for node in [&a, &b, &c] {
        assert_eq!((logins(node), node.read(|app| app.starts.len()).unwrap()), (vec![(4, 40)], 3));
    }
}
