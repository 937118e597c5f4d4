//! Placement rules, under which each host stores only some of the documents.

use std::time::Duration;

use crdt_core::LwwMap;
use crdt_sync::certs::Ca;
use crdt_sync::host::{OpenError, PlacementError};
use crdt_sync::status::Blocker;
use crdt_sync::store::{DiskFault, FaultyStore};
use crdt_sync::{Host, Reason, StartError};
use tokio::time::sleep;

use crate::net::documents::builder;
use crate::net::support::{LIMIT, Set, add, has, pace, until};

async fn start(ca: &Ca, name: &str, rules: &str, peers: &[&Host], disk: &FaultyStore) -> Host {
    builder(ca, name, peers).placement(rules.parse().unwrap()).store(disk.clone()).start().await.unwrap()
}

fn place(hosts: [&Host; 2], rules: &str) {
    for host in hosts {
        host.place(rules.parse().unwrap()).unwrap();
    }
}

fn is_handing_over(host: &Host) -> bool {
    host.readiness().reasons.iter().any(|reason| matches!(reason, Reason::HandingOver { .. }))
}

#[tokio::test(start_paused = true)]
async fn a_handover_waits_for_the_new_hosts_disk_and_for_open_handles() {
    pace();
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let a = start(&ca, "a", "eu/ = a", &[], &FaultyStore::default()).await;
    let b = start(&ca, "b", "eu/ = a", &[&a], &disk).await;
    assert!(matches!(b.open::<Set>("eu/1").await, Err(OpenError::Elsewhere { .. })));
    add(&a.open::<Set>("eu/1").await.unwrap(), "first");
    let used = a.open::<Set>("eu/2").await.unwrap();

    disk.fail(Some(DiskFault::Full));
    place([&a, &b], "eu/ = b");
    until("the holder has it in memory", || b.contains("eu/1")).await;
    sleep(Duration::from_secs(1)).await;
    assert!(a.contains("eu/1") && is_handing_over(&a));
    disk.fail(None);
    until("it is dropped", || !a.contains("eu/1")).await;

    add(&used, "late");
    drop(used);
    until("all are dropped", || a.documents().is_empty() && !is_handing_over(&a)).await;
    // Start without peers from a copy of the new replica host's disk, to prove that the data is durable there.
    let b = start(&ca, "c", "", &[], &disk.as_of(0)).await;
    assert!(has(&b.open("eu/1").await.unwrap(), "first") && has(&b.open("eu/2").await.unwrap(), "late"));
}

#[tokio::test(start_paused = true)]
async fn a_former_replica_host_blocks_stability_only_while_it_has_a_copy() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = start(&ca, "a", "eu/ = a b", &[], &FaultyStore::default()).await;
    let b = start(&ca, "b", "eu/ = a b", &[&a], &FaultyStore::default()).await;
    let map = a.open::<LwwMap<u8, u8>>("eu/1").await.unwrap();
    let token = map.update(|map| map.insert(1, 1)).unwrap().token;
    map.replicated(&token, 1, LIMIT).await.unwrap();

    a.place("eu/ = a".parse().unwrap()).unwrap();
    let away = [Blocker::Away { name: "b".to_owned() }];
    until("the copy blocks", || map.status().unwrap().engine.blockers == away).await;
    map.update(|map| map.remove(&1)).unwrap();
    let entries = || map.read(|map| map.stats().live).unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!((entries(), &map.status().unwrap().engine.blockers[..]), (1, &away[..]));

    place([&a, &b], "eu/ = a");
    until("the tombstone of the key is gone", || entries() == 0).await;
    assert!(!b.contains("eu/1"));
}

#[tokio::test(start_paused = true)]
async fn a_newly_assigned_document_is_arriving_until_it_has_content() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = start(&ca, "a", "eu/ = a", &[], &FaultyStore::default()).await;
    let b = start(&ca, "b", "eu/ = a", &[&a], &FaultyStore::default()).await;
    add(&a.open::<Set>("eu/1").await.unwrap(), "first");
    until("they are linked", || !b.members().is_empty() && b.readiness().is_ready()).await;
    b.place("eu/ = b".parse().unwrap()).unwrap();
    let set = b.open::<Set>("eu/1").await.unwrap();
    let differs = Reason::PlacementDiffers { peers: vec!["a".to_owned()] };
    until("the report", || b.readiness().reasons.contains(&differs)).await;
    assert!(b.is_arriving("eu/1") && !a.is_arriving("eu/1"));
    place([&a, &b], "eu/ = b");
    until("it has arrived", || !b.is_arriving("eu/1")).await;
    assert!(has(&set, "first"));
}

#[tokio::test]
async fn placement_requires_a_full_mesh_and_keep_all() {
    let ca = Ca::generate("test").unwrap();
    let started = builder(&ca, "a", &[]).few_links().placement("* = a".parse().unwrap()).start().await;
    assert!(matches!(started, Err(StartError::Placement(PlacementError::Unsupported))));
    let device = builder(&ca, "b", &[]).start().await.unwrap();
    assert_eq!(device.place("* = a".parse().unwrap()), Err(PlacementError::Unsupported));
}
