//! How deletions and expiry times affect replication lag and graceful shutdown.

use std::time::Duration;

use crdt_sync::certs::Ca;
use crdt_sync::store::{DiskFault, FaultyStore};
use crdt_sync::{Access, Host, HostBuilder, Notice};
use tokio::time::{sleep, timeout};

use crate::net::documents::builder;
use crate::net::support::{LIMIT, Set, add, fast_net, pace, until};

const HOUR: Duration = Duration::from_secs(3_600);

fn server(ca: &Ca, name: &str, peers: &[&Host], disk: &FaultyStore) -> HostBuilder {
    let mut net = fast_net();
    net.drain_timeout = Duration::from_secs(4);
    builder(ca, name, peers).net(net).keep_all().store(disk.clone())
}

fn lag(host: &Host, peer: &str) -> Option<usize> {
    let mut peers = host.status().peers.into_iter();
    peers.find(|known| known.name.as_deref() == Some(peer))?.lag_documents
}

/// Shuts the host down gracefully. Returns whether the drain completed, the number of documents that only this host
/// has, and the number that no disk has.
async fn drain(host: &Host) -> (bool, usize, usize) {
    let report = host.drain().await;
    (report.is_complete, report.only_here, report.unsaved)
}

/// Gives both hosts three documents.
async fn share(a: &Host, b: &Host) {
    for name in ["erased", "paid", "plain"] {
        let document = a.open::<Set>(name).await.unwrap();
        document.replicated(&add(&document, "x"), 1, LIMIT).await.unwrap();
    }
    until("both can delete", || a.check_deletion().is_ok() && b.check_deletion().is_ok()).await;
    assert!(a.expire("paid", Some(HOUR)).await.unwrap());
    a.deletions_replicated(1, LIMIT).await.unwrap();
    // Both hosts have counted all changes by then.
    sleep(Duration::from_secs(3)).await;
    assert_eq!(lag(a, "b"), Some(0));
}

async fn delete_and_clear_expiry(host: &Host) {
    assert!(host.delete("erased").await.unwrap());
    assert!(host.expire("paid", None).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn deletions_and_expiry_changes_count_as_lag_until_the_peer_stores_them() {
    pace();
    let (ca, disk_a, disk_b) =
        (Ca::generate("test").unwrap(), FaultyStore::default(), FaultyStore::default());
    let a = server(&ca, "a", &[], &disk_a).start().await.unwrap();
    let b = server(&ca, "b", &[&a], &disk_b).start().await.unwrap();
    share(&a, &b).await;
    assert_eq!(drain(&b).await, (true, 0, 0));
    until("the link is gone", || a.status().links.is_empty()).await;
    delete_and_clear_expiry(&a).await;
    assert_eq!(lag(&a, "b"), Some(2));
    assert_eq!(drain(&a).await, (false, 2, 0));

    let a = server(&ca, "a", &[], &disk_a).start().await.unwrap();
    assert_eq!(lag(&a, "b"), Some(2));
    assert_eq!(drain(&a).await, (false, 3, 0), "no peer has reported anything since the start");

    let a = server(&ca, "a", &[], &disk_a).start().await.unwrap();
    let b = server(&ca, "b", &[&a], &disk_b).start().await.unwrap();
    until("they are linked", || a.status().links.len() == 1).await;
    assert_eq!(drain(&a).await, (true, 0, 0));
    let copy = server(&ca, "b", &[], &disk_b.as_of(0)).start().await.unwrap();
    assert_eq!((copy.documents(), copy.expires_at("paid")), (vec!["paid".into(), "plain".into()], None));
    drop(b);
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_is_not_replicated_until_the_peer_persists_it() {
    pace();
    let (ca, disk_a, disk_b) =
        (Ca::generate("test").unwrap(), FaultyStore::default(), FaultyStore::default());
    let b = server(&ca, "b", &[], &disk_b).start().await.unwrap();
    let start = async || {
        let a = server(&ca, "a", &[&b], &disk_a).start().await.unwrap();
        until("they are linked", || a.status().links.len() == 1).await;
        a
    };
    let a = start().await;
    share(&a, &b).await;
    disk_b.fail(Some(DiskFault::Full));
    delete_and_clear_expiry(&a).await;
    sleep(Duration::from_secs(3)).await;
    assert_eq!((b.contains("erased"), lag(&a, "b")), (false, Some(2)));
    assert_eq!(drain(&a).await, (false, 2, 0));
    assert_eq!(drain(&start().await).await, (false, 2, 0), "equal hashes confirm no such copy");

    let a = start().await;
    assert!(a.delete("plain").await.unwrap());
    sleep(Duration::from_secs(3)).await;
    assert_eq!(lag(&a, "b"), Some(1));
    disk_b.fail(None);
    until("the peer has stored it", || lag(&a, "b") == Some(0)).await;
    assert_eq!(drain(&a).await, (true, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_no_disk_and_no_peer_has_is_unsaved() {
    pace();
    let (ca, disk_a) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let a = server(&ca, "a", &[], &disk_a).start().await.unwrap();
    let b = server(&ca, "b", &[&a], &FaultyStore::default()).start().await.unwrap();
    share(&a, &b).await;
    a.cut(None);
    until("the link is gone", || a.status().links.is_empty()).await;
    disk_a.fail(Some(DiskFault::Full));
    assert!(a.delete("erased").await.unwrap());
    assert_eq!(drain(&a).await, (false, 1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_of_a_single_host_counts_as_only_here_if_its_disk_has_it() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let with_disk = server(&ca, "a", &[], &FaultyStore::default());
    let without_disk = builder(&ca, "b", &[]);
    for (host, only_here) in [(with_disk, 1), (without_disk, 0)] {
        let host = host.start().await.unwrap();
        add(&host.open::<Set>("erased").await.unwrap(), "x");
        assert!(host.delete("erased").await.unwrap());
        assert_eq!(drain(&host).await, (true, only_here, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_the_disk_of_a_single_host_lacks_is_unsaved() {
    pace();
    let disk = FaultyStore::default();
    let host = server(&Ca::generate("test").unwrap(), "a", &[], &disk).start().await.unwrap();
    let document = host.open::<Set>("erased").await.unwrap();
    document.durable(&add(&document, "x"), LIMIT).await.unwrap();
    disk.fail(Some(DiskFault::Full));
    assert!(host.delete("erased").await.unwrap());
    assert_eq!(drain(&host).await, (false, 1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_peer_without_access_does_not_count_as_a_replica_of_a_deletion() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let rule = |_: &str, name: &str| if name == "secret" { Access::None } else { Access::Write };
    let a = server(&ca, "a", &[], &FaultyStore::default()).access(rule).start().await.unwrap();
    let b = server(&ca, "b", &[&a], &FaultyStore::default()).start().await.unwrap();
    share(&a, &b).await;
    add(&a.open::<Set>("secret").await.unwrap(), "x");
    assert!(a.delete("secret").await.unwrap());
    assert_eq!(lag(&a, "b"), Some(0));
    delete_and_clear_expiry(&a).await;
    assert_eq!(drain(&a).await, (false, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn hosts_that_keep_only_their_own_documents_hand_over_their_deletions() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = builder(&ca, "a", &[]).start().await.unwrap();
    let b = builder(&ca, "b", &[&a]).start().await.unwrap();
    for name in ["erased", "paid", "plain"] {
        add(&b.open::<Set>(name).await.unwrap(), "y");
    }
    share(&a, &b).await;
    delete_and_clear_expiry(&a).await;
    assert_eq!(drain(&a).await, (true, 0, 0));
    assert_eq!((b.contains("erased"), b.expires_at("paid")), (false, None));
}

#[tokio::test(start_paused = true)]
async fn a_drain_ignores_documents_that_arrive_during_it() {
    pace();
    let (ca, disk_a, disk_b) =
        (Ca::generate("test").unwrap(), FaultyStore::default(), FaultyStore::default());
    let a = server(&ca, "a", &[], &disk_a).start().await.unwrap();
    let b = server(&ca, "b", &[&a], &disk_b).start().await.unwrap();
    share(&a, &b).await;
    // The peer cannot store these deletions, so the drain keeps waiting for them.
    disk_b.fail(Some(DiskFault::Full));
    for name in a.documents() {
        assert!(a.delete(&name).await.unwrap());
    }
    a.deletions_durable(LIMIT).await.unwrap();
    disk_a.fail(Some(DiskFault::Full));
    let write = async {
        sleep(Duration::from_secs(1)).await;
        add(&b.open::<Set>("late").await.unwrap(), "x");
        until("it has arrived", || a.contains("late")).await;
    };
    assert_eq!(tokio::join!(drain(&a), write).0, (false, 3, 0));
}

#[tokio::test(start_paused = true)]
async fn hosts_that_get_a_change_just_before_their_link_have_no_lag() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = server(&ca, "a", &[], &FaultyStore::default()).start().await.unwrap();
    let b = server(&ca, "b", &[&a], &FaultyStore::default()).start().await.unwrap();
    let c = server(&ca, "c", &[&a, &b], &FaultyStore::default()).start().await.unwrap();
    until("all are linked", || c.status().links.len() == 2 && a.status().links.len() == 2).await;
    c.cut(Some("b"));
    until("the link is gone", || b.status().links.len() == 1).await;
    let document = a.open::<Set>("cart").await.unwrap();
    document.replicated(&add(&document, "x"), 2, LIMIT).await.unwrap();
    c.heal();
    sleep(Duration::from_secs(5)).await;
    assert_eq!((c.status().links.len(), lag(&b, "c"), lag(&c, "b")), (2, Some(0), Some(0)));
    assert_eq!(drain(&b).await, (true, 0, 0));
}

/// Three linked hosts run steps: `w` (write), `d` (delete) or `r` (stop and restart), with a host and a document.
async fn assert_drains_complete(script: &str) {
    pace();
    let (ca, disks, mut hosts) = (Ca::generate("test").unwrap(), <[FaultyStore; 3]>::default(), Vec::new());
    let start = async |at: usize, hosts: &[Host]| {
        let peers: Vec<_> =
            hosts.iter().enumerate().filter(|(of, _)| *of != at).map(|(_, host)| host).collect();
        server(&ca, &format!("h{at}"), &peers, &disks[at]).start().await.unwrap()
    };
    for at in 0..3 {
        hosts.push(start(at, &hosts).await);
    }
    let is_healthy = |host: &Host| {
        host.readiness().is_ready() && host.status().links.len() == 2 && host.check_deletion().is_ok()
    };
    for step in script.split(' ') {
        until("all are linked", || hosts.iter().all(is_healthy)).await;
        let (at, name): (usize, _) = (step[1..2].parse().unwrap(), &step[2..]);
        assert!(name.is_empty() || hosts[at].catch_up(name, LIMIT).await);
        match &step[..1] {
            "w" => _ = add(&hosts[at].open::<Set>(name).await.unwrap(), step),
            "d" => assert!(hosts[at].delete(name).await.unwrap()),
            _ => {
                assert_eq!(drain(&hosts[at]).await, (true, 0, 0), "{step}");
                hosts[at] = start(at, &hosts).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_completes_while_a_deleted_name_is_reused() {
    assert_drains_complete("w0c d2c w2c r1").await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_completes_soon_after_a_peer_restarts() {
    assert_drains_complete("w0b w0c r0 w2a w1a d2c w2c d1a r1b").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slowly_opened_substream_has_no_frames_rejected() {
    let ca = Ca::generate("test").unwrap();
    let slow = |_: &str, _: &str| {
        tokio::task::block_in_place(|| std::thread::sleep(Duration::from_millis(100)));
        Access::Write
    };
    let a = builder(&ca, "a", &[]).keep_all().start().await.unwrap();
    let b = builder(&ca, "b", &[&a]).keep_all().access(slow).start().await.unwrap();
    until("they have compared", || a.status().links.len() == 1 && b.readiness().is_ready()).await;
    let mut opened = Vec::new();
    for at in 0..12 {
        let document = a.open::<Set>(&at.to_string()).await.unwrap();
        opened.push((document.subscribe(), add(&document, "x"), document));
        // The peer sends frames of some documents while it begins others.
        sleep(Duration::from_millis(23)).await;
    }
    for (mut notices, token, document) in opened {
        document.replicated(&token, 1, LIMIT).await.unwrap();
        while let Ok(Some(notice)) = timeout(Duration::ZERO, notices.next()).await {
            assert!(!matches!(notice, Notice::Refused { .. }), "{notice:?}");
        }
    }
}
