//! Readiness, status, metrics and graceful shutdown of hosts with named documents.

use std::time::Duration;

use crdt_core::LwwMap;
use crdt_sync::certs::Ca;
use crdt_sync::status::{Health, KnownPeer};
use crdt_sync::store::{DiskFault, FaultyStore, Store};
use crdt_sync::{Host, HostBuilder, NetConfig, Notice};
use tokio::time::{Instant, sleep, timeout};

use crate::net::documents::builder;
use crate::net::support::{LIMIT, Set, add, fast_net, has, pace, reason_names, reserved, until};

type Prices = LwwMap<String, u32>;

/// The number of documents. They do not fit into a single range of a hash comparison.
const DOCUMENTS: usize = 40;

fn server(ca: &Ca, name: &str, peers: &[&Host]) -> HostBuilder {
    builder(ca, name, peers).keep_all().store(FaultyStore::default())
}

/// Writes one element to each document, and waits until all of them are evicted.
async fn fill(host: &Host, element: &str) {
    for at in 0..DOCUMENTS {
        add(&host.open::<Set>(&format!("d/{at}")).await.unwrap(), element);
    }
    until("all documents rest", || host.resting() == host.document_count()).await;
}

/// Counts the documents with this element, without the help of peers.
async fn count(host: &Host, element: &str) -> usize {
    host.cut(None);
    let mut count = 0;
    for name in host.documents() {
        count += usize::from(has(&host.open::<Set>(&name).await.unwrap(), element));
    }
    count
}

fn problems(host: &Host) -> Vec<&'static str> {
    reason_names(&host.readiness())
}

fn peer(host: &Host, name: &str) -> KnownPeer {
    host.status().peers.into_iter().find(|peer| peer.name.as_deref() == Some(name)).expect("a known peer")
}

fn with_drain_timeout(drain_timeout: Duration) -> NetConfig {
    let mut net = fast_net();
    (net.rest_after, net.drain_timeout) = (Duration::from_millis(300), drain_timeout);
    net
}

#[tokio::test(start_paused = true)]
async fn a_host_is_not_ready_until_it_has_the_documents_of_its_peers() {
    pace();
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let old = server(&ca, "old", &[]).start().await.unwrap();
    assert!(old.readiness().is_ready(), "the first host of a cluster");
    fill(&old, "early").await;
    let empty = server(&ca, "empty", &[]).start().await.unwrap();

    let new = server(&ca, "new", &[&empty, &old]).store(disk.clone()).start().await.unwrap();
    assert_eq!((problems(&new)[0], new.readiness().is_ready()), ("joining", false));
    until("it has joined", || new.readiness().is_ready()).await;
    assert_eq!(count(&new, "early").await, DOCUMENTS);
    new.shutdown().await;

    fill(&old, "late").await;
    let restarted = server(&ca, "new", &[&old]).store(disk.clone()).start().await.unwrap();
    assert_eq!((problems(&restarted)[0], restarted.readiness().is_ready()), ("catching_up", false));
    until("it has caught up", || restarted.readiness().is_ready()).await;
    assert_eq!(count(&restarted, "late").await, DOCUMENTS);
    restarted.shutdown().await;

    let alone = server(&ca, "new", &[]).peers([reserved()]).store(disk).start().await.unwrap();
    until("it continues without its peer", || alone.readiness().is_ready()).await;
    assert_eq!(problems(&alone), ["isolated"]);
}

#[tokio::test(start_paused = true)]
async fn an_empty_host_bootstraps_a_cluster_only_if_no_listed_peer_is_silent() {
    pace();
    let (ca, other) = (Ca::generate("test").unwrap(), Ca::generate("test").unwrap());
    let old = server(&ca, "old", &[]).start().await.unwrap();
    let rejected = server(&other, "rejected", &[&old]).start().await.unwrap();
    old.revoke("revoked");
    let revoked = server(&ca, "revoked", &[&old]).start().await.unwrap();
    let waiting = server(&ca, "waiting", &[]).peers([reserved()]).start().await.unwrap();
    assert!(waiting.wait_ready(Duration::from_secs(7)).await.is_err());
    assert!(old.readiness().is_ready());
    for host in [&rejected, &revoked, &waiting] {
        assert_eq!(problems(host)[..2], ["joining", "isolated"], "{}", host.name());
    }
    assert_eq!(problems(&waiting)[2..], ["awaits_keepers"]);
    waiting.add_peer(old.local_addr()).unwrap();
    until("it has joined", || waiting.readiness().is_ready()).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_host_is_not_ready_while_it_rejects_a_document() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let old = server(&ca, "old", &[]).start().await.unwrap();
    let prices = old.open::<Prices>("a").await.unwrap();
    prices.update(|prices| prices.insert("tea".to_owned(), 3)).unwrap();
    let new = server(&ca, "new", &[]).must_join().start().await.unwrap();
    let wrong = new.open::<crdt_core::OrSet<u64>>("a").await.unwrap();
    let mut notices = wrong.subscribe();
    new.add_peer(old.local_addr()).unwrap();
    let refusal = async { while !matches!(notices.next().await, Some(Notice::Refused { .. })) {} };
    timeout(LIMIT, refusal).await.unwrap();
    until("the exchange has ended", || new.status().documents.missing == 0).await;
    // The `not_received` warning needs the hash comparison, which can finish after the rejection.
    let problems = problems(&new);
    assert!(matches!(problems[..], ["joining"] | ["joining", "not_received"]), "{problems:?}");
}

#[tokio::test(start_paused = true)]
async fn a_drain_hands_over_evicted_documents() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let old = server(&ca, "old", &[]).start().await.unwrap();
    fill(&old, "x").await;
    let new = server(&ca, "new", &[&old]).start().await.unwrap();
    until("they are linked", || !old.status().links.is_empty()).await;
    let report = old.drain().await;
    assert_eq!((report.is_complete, report.only_here, report.unsaved), (true, 0, 0));
    assert_eq!(count(&new, "x").await, DOCUMENTS);
}

#[tokio::test(start_paused = true)]
async fn a_drain_counts_unreplicated_and_unsaved_documents() {
    pace();
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let a = server(&ca, "a", &[]).net(with_drain_timeout(Duration::from_millis(200))).store(disk.clone());
    let a = a.start().await.unwrap();
    fill(&a, "x").await;
    let b = server(&ca, "b", &[&a]).start().await.unwrap();
    until("it has joined", || b.readiness().is_ready()).await;
    until("it has confirmed all", || peer(&a, "b").lag_documents == Some(0)).await;
    a.cut(None);
    for name in ["d/0", "d/1", "volatile/cursors"] {
        add(&a.open::<Set>(name).await.unwrap(), "stored");
    }
    until("all documents rest", || a.resting() == a.document_count()).await;
    disk.fail(Some(DiskFault::Full));
    add(&a.open::<Set>("d/2").await.unwrap(), "lost");
    let report = a.drain().await;
    assert_eq!((report.is_complete, report.only_here, report.unsaved), (false, 3, 1));
}

#[tokio::test(start_paused = true)]
async fn a_drain_ignores_copies_that_a_peer_has_not_persisted() {
    pace();
    let (ca, disk_a, disk_b) =
        (Ca::generate("test").unwrap(), FaultyStore::default(), FaultyStore::default());
    let b = server(&ca, "b", &[]).store(disk_b.clone()).start().await.unwrap();
    let start = async || {
        let a = server(&ca, "a", &[&b]).net(with_drain_timeout(Duration::from_secs(8))).store(disk_a.clone());
        let a = a.start().await.unwrap();
        until("it has joined", || a.readiness().is_ready() && a.status().links.len() == 1).await;
        a
    };
    let write = async |a: &Host, name: &str| {
        add(&a.open::<Set>(name).await.unwrap(), "x");
        until("the peer has received it", || a.resting() == a.document_count()).await;
    };
    let a = start().await;
    write(&a, "stored").await;
    disk_b.fail(Some(DiskFault::Full));
    write(&a, "received").await;
    assert_eq!(a.drain().await.only_here, 1);
    let a = start().await;
    assert_eq!(a.drain().await.only_here, 1, "the comparison confirms no such copy");
    let a = start().await;
    until("all documents rest", || a.resting() == 2).await;
    disk_b.fail(None);
    let report = a.drain().await;
    assert_eq!((report.is_complete, report.only_here), (true, 0));
}

#[tokio::test(start_paused = true)]
async fn the_status_includes_writes_lag_and_conflicts_of_evicted_documents() {
    async fn set(host: &Host, price: u32) {
        for name in ["a", "b", "c"] {
            let prices = host.open::<Prices>(name).await.unwrap();
            prices.update(|prices| prices.insert("tea".to_owned(), price)).unwrap();
        }
        until("all documents rest", || host.resting() == 3).await;
    }
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = server(&ca, "a", &[]).start().await.unwrap();
    let b = server(&ca, "b", &[&a]).start().await.unwrap();
    set(&a, 1).await;
    until("it has confirmed all", || a.status().links.len() == 1 && peer(&a, "b").lag_documents == Some(0))
        .await;
    until("it has joined", || b.readiness().is_ready()).await;
    a.cut(None);
    let partitioned_at = Instant::now();
    set(&a, 2).await;
    set(&a, 3).await;
    set(&b, 4).await;
    sleep(Duration::from_secs(1)).await;

    let (status, lag) = (a.status(), peer(&a, "b"));
    assert_eq!((status.documents.total, status.documents.loaded), (3, 0));
    assert_eq!(
        (status.engine.counters.writes, status.engine.updates, status.engine.durable),
        (9, 9, Some(9))
    );
    assert_eq!((lag.lag_documents, lag.lag_updates), (Some(3), Some(6)));
    assert!((Duration::from_secs(1)..=partitioned_at.elapsed()).contains(&lag.lag.unwrap()), "{lag:?}");

    a.heal();
    until("the conflicts are counted", || a.status().conflicts.open == 3 && a.resting() == 3).await;
    let (status, lag) = (a.status(), peer(&a, "b"));
    assert_eq!(
        (status.engine.counters.conflicts, status.engine.counters.applied, status.engine.updates),
        (3, 3, 12)
    );
    assert_eq!((lag.lag_documents, lag.lag_updates, lag.lag), (Some(0), Some(0), None));
    let prices = a.open::<Prices>("b").await.unwrap();
    assert_eq!(prices.conflicts().len(), 1, "the record survives a rest");
    prices.update(|prices| prices.insert("tea".to_owned(), 5)).unwrap();
    until("one is settled", || a.status().conflicts.settled == 1).await;
    assert_eq!(a.status().conflicts.open, 2);
}

#[tokio::test(start_paused = true)]
async fn open_conflicts_count_after_a_restart_and_in_documents_that_nobody_has_opened() {
    async fn set(host: &Host, name: &str, price: u32) {
        let prices = host.open::<Prices>(name).await.unwrap();
        prices.update(|prices| prices.insert("tea".to_owned(), price)).unwrap();
    }
    pace();
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let a = server(&ca, "a", &[]).store(disk.clone()).start().await.unwrap();
    let b = server(&ca, "b", &[]).start().await.unwrap();
    for (name, host, price) in [("x", &a, 1), ("x", &b, 2), ("y", &a, 1), ("y", &b, 2), ("calm", &a, 1)] {
        set(host, name, price).await;
    }
    add(&a.open::<Set>("another type").await.unwrap(), "x");
    let relay = server(&ca, "relay", &[&a, &b]).count_conflicts::<Prices>().start().await.unwrap();
    let has = |host: &Host, open| host.status().conflicts.open == open && host.resting() == 4;
    until("all count two", || has(&relay, 2) && has(&a, 2)).await;
    a.shutdown().await;
    set(&b, "y", 3).await;
    until("one is settled", || has(&relay, 1)).await;

    let a = server(&ca, "a", &[]).store(disk).count_conflicts::<Prices>();
    let mut net = fast_net();
    net.dial_members = false;
    let a = a.net(net).start().await.unwrap();
    until("the store is counted", || has(&a, 2)).await;
    let x = a.open::<Prices>("x").await.unwrap();
    until("the conflict is listed", || x.conflicts().len() == 1 && a.status().conflicts.open == 2).await;
    set(&a, "x", 3).await;
    until("it is settled", || a.status().conflicts.open == 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_host_knows_the_lag_of_an_absent_peer() {
    pace();
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let b = server(&ca, "b", &[]).start().await.unwrap();
    let start = || server(&ca, "a", &[&b]).store(disk.clone()).start();
    let a = start().await.unwrap();
    fill(&a, "x").await;
    until("it has confirmed all", || a.status().links.len() == 1 && peer(&a, "b").lag_documents == Some(0))
        .await;
    b.cut(None);
    until("the link is gone", || a.status().links.is_empty()).await;
    for name in ["d/0", "d/1"] {
        add(&a.open::<Set>(name).await.unwrap(), "y");
    }
    a.shutdown().await;

    let a = start().await.unwrap();
    let lag = peer(&a, "b");
    assert_eq!((a.status().peers.len(), lag.lag_documents, lag.lag.is_some()), (1, Some(2), true));
    fill(&a, "z").await;
    assert_eq!(peer(&a, "b").lag_documents, Some(DOCUMENTS));
    b.heal();
    until("it has caught up", || peer(&a, "b").lag_documents == Some(0) && peer(&a, "b").lag.is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn a_draft_reaches_no_store_and_no_peer_until_somebody_writes() {
    pace();
    let (ca, mut disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let a = server(&ca, "a", &[]).store(disk.clone()).start().await.unwrap();
    let mut drafts = Vec::new();
    for name in ["here", "never", "there"] {
        let draft = a.open_draft::<Set>(name).await.unwrap();
        drafts.push((draft.attach("page").unwrap(), draft));
    }
    let b = server(&ca, "b", &[&a]).start().await.unwrap();
    until("it has joined", || b.readiness().is_ready()).await;
    assert_eq!((a.document_count(), b.document_count(), a.contains("here")), (0, 0, false));
    let here = &drafts[0].1;
    here.replicated(&add(here, "x"), 1, LIMIT).await.unwrap();
    let token = add(&b.open::<Set>("there").await.unwrap(), "x");
    drafts[2].1.wait_for(&token, LIMIT).await.unwrap();
    assert_eq!(a.drafts(), ["never"]);
    drop(drafts);
    until("the draft is gone", || a.drafts().is_empty() && a.resting() == 2).await;
    let stored: Vec<String> = disk.documents().unwrap().unwrap().into_keys().collect();
    for names in [stored, a.documents(), b.documents()] {
        assert_eq!(names, ["here", "there"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_stays_unhealthy_until_all_accepted_writes_are_durable() {
    pace();
    let (ca, disk) = (Ca::generate("test").unwrap(), FaultyStore::default());
    let host = server(&ca, "a", &[]).store(disk.clone()).start().await.unwrap();
    let set = host.open::<Set>("a").await.unwrap();
    set.durable(&add(&set, "first"), LIMIT).await.unwrap();
    let mut notices = set.subscribe();
    disk.fail(Some(DiskFault::Full));
    let token = add(&set, "second");
    let mut healths = Vec::new();
    let collect = async {
        loop {
            if let Some(Notice::Health(health)) = notices.next().await {
                healths.push(health == Health::Healthy);
                // Any input to the unnamed document's engine wakes the store's other writer task.
                host.retire("nobody", crdt_sync::GoneForGood).unwrap_err();
            }
        }
    };
    timeout(Duration::from_secs(1), collect).await.unwrap_err();
    assert_eq!((healths, problems(&host)), (vec![false], vec!["store_failing"]));
    disk.fail(None);
    set.durable(&token, LIMIT).await.unwrap();
    until("the store works again", || problems(&host).is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn replicating_an_evicted_document_needs_no_retry() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = server(&ca, "a", &[]).start().await.unwrap();
    let path = tempfile::tempdir().unwrap();
    // This store batches updates for a minute, unless a peer requests a commit.
    let options = crdt_sync::store::RedbOptions::default().longest_wait(Duration::from_secs(60));
    let b =
        server(&ca, "b", &[&a]).store(options.open(path.path().join("b")).unwrap()).start().await.unwrap();
    until("it has joined", || b.readiness().is_ready()).await;
    let set = a.open::<Set>("new").await.unwrap();
    // The timeout is below one second, after which the request would be retried.
    set.replicated(&add(&set, "x"), 1, Duration::from_millis(900)).await.unwrap();
}

/// Other threads run the tasks of a host while it starts.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_with_a_pending_dial_does_not_bootstrap_a_cluster() {
    let (ca, silent) = (Ca::generate("test").unwrap(), reserved());
    let mut net = fast_net();
    net.handshake_timeout = LIMIT;
    for _ in 0..20 {
        let host = server(&ca, "a", &[]).net(net.clone()).peers([silent]).start().await.unwrap();
        add(&host.open::<Set>("a").await.unwrap(), "x");
        assert_eq!(problems(&host)[0], "joining");
    }
}
