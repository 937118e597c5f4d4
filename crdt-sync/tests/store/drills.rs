//! A backup that is opened beside its live cluster, after an accidental `clear`.

use std::fs;
use std::net::UdpSocket;
use std::path::Path;

use crdt_sync::proto::{Batch, Snapshot};
use crdt_sync::store::{RedbStore, Store, StoreFile};
use crdt_sync::{Builder, Identity, Node, Reason};

use crate::net::support::{LIMIT, Set, add, has, loopback, until};

/// Has the default settings, so the node dials the members that it knows.
fn builder(name: &str, secret: &str, store: &Path) -> Builder<Set> {
    let identity = Identity::from_secret("shop", name, secret).unwrap();
    Node::builder().listen(loopback()).identity(identity).store(RedbStore::open(store).unwrap())
}

/// Starts two nodes, writes `backup` with an apple, and then clears the set.
async fn cleared_cluster(folder: &Path, secret: &str) -> [Node<Set>; 2] {
    let tokyo = builder("tokyo", secret, &folder.join("tokyo")).start().await.unwrap();
    let oslo = builder("oslo", secret, &folder.join("oslo")).peers([tokyo.local_addr()]);
    let oslo = oslo.start().await.unwrap();
    oslo.wait_ready(LIMIT).await.unwrap();
    tokyo.replicated(&add(&tokyo, "apple"), 1, LIMIT).await.unwrap();
    until("the member is known", || tokyo.status().unwrap().is_here("oslo")).await;
    tokyo.back_up(folder.join("backup")).await.unwrap();
    let cleared = tokyo.update(|set| set.clear()).unwrap();
    oslo.wait_for(&cleared.token, LIMIT).await.unwrap();
    [tokyo, oslo]
}

#[tokio::test]
async fn a_drill_changes_neither_the_backup_nor_the_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Identity::new_secret();
    let [tokyo, oslo] = cleared_cluster(folder.path(), &secret).await;
    let [backup, copy] = ["backup", "copy"].map(|name| folder.path().join(name));
    let bytes = fs::read(&backup).unwrap();

    StoreFile::open(&backup).unwrap().into_backup().restore_as_new(&copy, &[]).unwrap();
    let drill = builder("drill", &Identity::new_secret(), &copy).start().await.unwrap();
    drill.wait_ready(LIMIT).await.unwrap();
    add(&drill, "test write");
    // A live node dials the drill, as it would if a member had had this address.
    tokyo.add_peer(drill.local_addr()).unwrap();
    until("the rejection", || drill.status().unwrap().connections.incoming_failed > 0).await;
    assert!(fs::read(&backup).unwrap() == bytes, "the backup has changed");

    let status = drill.status().unwrap();
    assert_eq!((status.connections.dialled, status.connections.made), (0, 0));
    assert!(status.members.is_empty() && has(&drill, "apple"));
    for node in [&tokyo, &oslo] {
        assert!(!has(node, "test write") && !has(node, "apple"));
        assert!(node.status().unwrap().members.iter().all(|member| member.name != "drill"));
    }
}

#[tokio::test]
async fn a_backup_that_is_opened_as_a_store_survives_and_its_node_dials_only_configured_peers() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name| folder.path().join(name);
    let secret = Identity::new_secret();
    let [tokyo, oslo] = cleared_cluster(folder.path(), &secret).await;
    let bytes = fs::read(at("backup")).unwrap();
    fs::write(at("backup.backup"), "an earlier backup").unwrap();
    for name in ["restored", "rehearsal"] {
        RedbStore::restore(&bytes[..], at(name), |_| {}).unwrap();
    }

    let opened = builder("lima", &secret, &at("backup")).start().await.unwrap();
    add(&opened, "test write");
    let rehearsal = builder("kyiv", &secret, &at("rehearsal")).start().await.unwrap();
    // While this node joins, the other two have the time to do so too.
    let restored =
        builder("rome", &secret, &at("restored")).peers([oslo.local_addr()]).start().await.unwrap();
    until("the removal reaches the restored node", || !has(&restored, "apple")).await;
    for node in [&opened, &rehearsal] {
        assert_eq!(node.status().unwrap().connections.dialled, 0);
        assert!(has(node, "apple") && !has(&oslo, "test write"));
    }

    opened.add_peer(tokyo.local_addr()).unwrap();
    until("the node has joined", || has(&oslo, "test write") && !has(&opened, "apple")).await;
    assert!(opened.shutdown().await);
    assert!(fs::read(at("backup.backup-2")).unwrap() == bytes, "the backup has changed");
    assert_eq!(fs::read(at("backup.backup")).unwrap(), b"an earlier backup");
}

#[tokio::test]
async fn a_node_that_is_restored_as_new_waits_for_a_silent_peer_with_and_without_a_stored_roster() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    let secret = Identity::new_secret();
    let [tokyo, _oslo] = cleared_cluster(folder.path(), &secret).await;
    add(&tokyo, "pear");

    RedbStore::restore(fs::File::open(at("backup")).unwrap(), at("source"), |_| {}).unwrap();
    let stored = RedbStore::open(at("source")).unwrap().load().unwrap();
    let (mut batch, mut snapshot) = (Batch::default(), Snapshot::default());
    (snapshot.first, snapshot.pieces, snapshot.keep_from) = (true, stored.state, Some(0));
    (batch.snapshot, batch.records) = (Some(snapshot), stored.records);
    RedbStore::open(at("no roster")).unwrap().commit(&batch).unwrap();

    let silent = UdpSocket::bind(loopback()).unwrap();
    for (name, source) in [("lima", "backup"), ("quito", "no roster")] {
        StoreFile::open(at(source)).unwrap().into_backup().restore_as_new(at(name), &[]).unwrap();
        let node = builder(name, &secret, &at(name)).peers([silent.local_addr().unwrap()]);
        let node = node.start().await.unwrap();
        assert!(has(&node, "apple"));
        let readiness = node.readiness();
        assert!(readiness.reasons.contains(&Reason::Joining), "{source}: {readiness}");

        node.add_peer(tokyo.local_addr()).unwrap();
        node.wait_ready(LIMIT).await.unwrap();
        assert!(has(&node, "pear") && !has(&node, "apple"));
    }
}
