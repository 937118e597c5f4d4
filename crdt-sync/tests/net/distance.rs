//! Replication over links with high latency, low bandwidth and packet loss. The clock is paused, so machine load
//! affects no duration.

use std::time::Duration;

use crdt_core::BoundedCounter;
use crdt_sync::certs::Ca;
use crdt_sync::options::Congestion;
use crdt_sync::proto::Config;
use crdt_sync::store::{DiskFault, FaultyStore};
use crdt_sync::{Access, Host, HostBuilder};
use tokio::time::{Instant, sleep};

use crate::net::proxy::{Conditions, IDEAL, Proxy};
use crate::net::support::{LIMIT, Set, add, builder, fast_net, has, loopback, noise, pace, until};

const SECOND: Duration = Duration::from_secs(1);
const ROUND_TRIP: Duration = Duration::from_millis(200);
const HIGH_LATENCY: Conditions = Conditions { latency: Duration::from_millis(100), ..IDEAL };
const LOW_BANDWIDTH: Conditions = Conditions { bytes_per_second: 125_000.0, ..HIGH_LATENCY };

fn server(ca: &Ca, name: &str) -> HostBuilder {
    let mut config = Config::new("test");
    config.walk_timeout = 2 * SECOND;
    let host = Host::builder().listen(loopback()).identity(ca.issue(name).unwrap());
    host.net(fast_net()).config(config).store(FaultyStore::default()).keep_all_as::<Set>()
}

async fn join(new: HostBuilder, old: &Host, conditions: Conditions) -> (Host, Proxy) {
    let proxy = Proxy::start(old.local_addr(), 1).await;
    proxy.set_conditions(conditions);
    (new.peers([proxy.address]).start().await.unwrap(), proxy)
}

async fn import(host: &Host, count: usize, size: usize) {
    for at in 0..count {
        add(&host.open(&format!("pages/{at}")).await.unwrap(), &noise(at, size));
    }
}

/// Returns the round trips until a peer has stored a write.
async fn round_trips_to_replicate(host: &Host, name: &str) -> f64 {
    let (started_at, node) = (Instant::now(), host.open(name).await.unwrap());
    node.replicated(&add(&node, "tea"), 1, LIMIT).await.unwrap();
    started_at.elapsed().div_duration_f64(ROUND_TRIP)
}

/// Returns the time that a new node needs to fetch a document with `rows` elements of 10 kB.
async fn time_to_fetch(rows: usize, conditions: Conditions, congestion: Congestion) -> Duration {
    let (ca, mut net) = (Ca::generate("test").unwrap(), fast_net());
    net.congestion = congestion;
    let old = builder(&ca, "old").net(net).start().await.unwrap();
    for at in 0..rows {
        add(&old, &noise(at, 10_000));
    }
    let (started_at, proxy) = (Instant::now(), Proxy::start(old.local_addr(), 1).await);
    proxy.set_conditions(conditions);
    let new = builder(&ca, "new").peers([proxy.address]).start().await.unwrap();
    new.wait_for(&old.token().unwrap(), LIMIT).await.unwrap();
    assert!((0..rows).all(|at| has(&new, &noise(at, 10_000))));
    assert_eq!(new.status().unwrap().connections.made, 1);
    started_at.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_join_ends_on_a_slow_link_with_loss_and_shows_its_progress() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let old = server(&ca, "old").start().await.unwrap();
    import(&old, 12, 70_000).await;
    let (new, proxy) = join(server(&ca, "new"), &old, Conditions { loss_rate: 0.01, ..LOW_BANDWIDTH }).await;
    let progress = || Some(new.status().documents).map(|documents| (documents.missing, documents.expected));
    until("half has arrived", || matches!(progress(), Some((4..=8, 12)))).await;
    assert!(!new.readiness().is_ready());
    until("it is ready", || new.readiness().is_ready()).await;
    assert_eq!(progress(), Some((0, 0)));
    assert!(proxy.bytes_seen()[1] < 12 * 70_000 * 5 / 4, "{:?}", proxy.bytes_seen());
    for at in 0..12 {
        assert!(has(&new.open(&format!("pages/{at}")).await.unwrap(), &noise(at, 70_000)));
    }
}

/// The retransmission of a lost packet takes longer than `walk_timeout`.
#[tokio::test(start_paused = true)]
async fn packet_loss_with_bufferbloat_does_not_restart_a_transfer() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let old = server(&ca, "old").start().await.unwrap();
    import(&old, 1, 200_000).await;
    let deep = Conditions {
        loss_rate: 0.03,
        bytes_per_second: 12_500.0,
        max_queue_delay: 15 * SECOND,
        ..HIGH_LATENCY
    };
    let (new, proxy) = join(server(&ca, "new"), &old, deep).await;
    until("it is ready", || new.readiness().is_ready()).await;
    assert!(has(&new.open("pages/0").await.unwrap(), &noise(0, 200_000)));
    assert!(proxy.bytes_seen()[1] < 260_000, "{:?}", proxy.bytes_seen());
}

#[tokio::test(start_paused = true)]
async fn an_empty_host_is_not_ready_while_its_new_link_stalls() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let old = server(&ca, "old").start().await.unwrap();
    import(&old, 20, 100).await;
    let (new, proxy) = join(server(&ca, "new"), &old, HIGH_LATENCY).await;
    until("the link is up", || new.status().links.len() == 1).await;
    proxy.set_conditions(Conditions { drop_upstream: true, drop_downstream: true, ..HIGH_LATENCY });
    sleep(6 * SECOND).await;
    assert_eq!((new.readiness().is_ready(), new.document_count()), (false, 0));
    proxy.set_conditions(HIGH_LATENCY);
    until("it is ready", || new.readiness().is_ready()).await;
    assert_eq!(new.document_count(), 20);
}

#[tokio::test(start_paused = true)]
async fn a_catch_up_does_not_block_writes_and_listings() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let old = server(&ca, "old").start().await.unwrap();
    import(&old, 150, 20_000).await;
    let (new, proxy) = (server(&ca, "new").start().await.unwrap(), Proxy::start(old.local_addr(), 1).await);
    sleep(SECOND).await;
    proxy.set_conditions(LOW_BANDWIDTH);
    new.add_peer(proxy.address).unwrap();
    sleep(5 * SECOND).await;
    for _ in 0..2 {
        let rounds = round_trips_to_replicate(&old, "orders").await;
        assert!(rounds < 10.0, "{rounds} round trips");
    }
    let post = noise(0, 100_000);
    add(&old.open("posts/1").await.unwrap(), &post);
    new.hear_links_below("posts/", 8 * SECOND).await.unwrap();
    assert!(has(&new.open("posts/1").await.unwrap(), &post));
    let busy = new.hear_links_below("pages/", 3 * SECOND).await.unwrap_err();
    assert_eq!(busy.names, ["old"]);
    proxy.set_conditions(Conditions { drop_downstream: true, ..LOW_BANDWIDTH });
    new.hear_links_below("pages/", 4 * SECOND).await.expect("a silent link holds up no list");
}

#[tokio::test(start_paused = true)]
async fn a_new_document_replicates_in_one_round_trip_if_the_writer_has_access() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let rule = |_: &str, name: &str| if name == "prices" { Access::Read } else { Access::Write };
    let old = server(&ca, "old").access(rule).start().await.unwrap();
    let (new, _proxy) = join(server(&ca, "new"), &old, HIGH_LATENCY).await;
    sleep(2 * SECOND).await;
    let rounds = round_trips_to_replicate(&new, "orders").await;
    assert!(rounds < 1.5, "{rounds} round trips");
    assert!(has(&old.open("orders").await.unwrap(), "tea"));

    let prices = new.open("prices").await.unwrap();
    assert!(prices.replicated(&add(&prices, "free"), 1, SECOND).await.is_err());
    assert!(!has(&old.open("prices").await.unwrap(), "free"));
}

#[tokio::test(start_paused = true)]
async fn late_packets_do_not_slow_a_node_down() {
    pace();
    let took = time_to_fetch(
        200,
        Conditions { reorder_rate: 0.02, bytes_per_second: 2_500_000.0, ..HIGH_LATENCY },
        Congestion::Cubic,
    )
    .await;
    assert!(took < 7 * SECOND, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn bbr_keeps_its_throughput_under_packet_loss() {
    pace();
    let took = time_to_fetch(
        300,
        Conditions { loss_rate: 0.01, bytes_per_second: 1_250_000.0, ..HIGH_LATENCY },
        Congestion::Bbr,
    )
    .await;
    assert!(took < 12 * SECOND, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_frozen_host_confirms_a_catch_up_from_two_peers() {
    pace();
    let ca = Ca::generate("test").unwrap();
    let a = server(&ca, "a").start().await.unwrap();
    let b = server(&ca, "b").peers([a.local_addr()]).start().await.unwrap();
    let node = a.open("orders").await.unwrap();
    let token = add(&node, &noise(0, 5_000));
    node.replicated(&token, 1, LIMIT).await.unwrap();
    sleep(SECOND).await;
    let c = server(&ca, "c").start().await.unwrap();
    let frozen = c.open::<Set>("orders").await.unwrap();
    frozen.freeze().unwrap();
    c.add_peer(a.local_addr()).unwrap();
    c.add_peer(b.local_addr()).unwrap();
    node.replicated(&token, 2, 5 * SECOND).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_escrow_decrement_is_not_sent_as_early_data_before_it_is_durable() {
    pace();
    let (ca, disk, mut config) = (Ca::generate("test").unwrap(), FaultyStore::default(), Config::new("test"));
    config.move_rights = false;
    let old = server(&ca, "old").keep_all_as::<BoundedCounter>().start().await.unwrap();
    let mut net = fast_net();
    net.rest_after = SECOND / 2;
    let shop = || server(&ca, "shop").net(net.clone()).config(config.clone()).store(disk.clone());
    let first = shop().start().await.unwrap();
    first.open::<BoundedCounter>("seats").await.unwrap().update(|seats| seats.add(5)).unwrap();
    assert!(first.shutdown().await);

    let (second, _proxy) = join(shop(), &old, HIGH_LATENCY).await;
    let seats = second.open::<BoundedCounter>("seats").await.unwrap();
    seats.replicated(&seats.update(|seats| seats.add(5)).unwrap().token, 1, LIMIT).await.unwrap();
    until("the substream has ended", || seats.status().unwrap().engine.peers.is_empty()).await;
    disk.fail(Some(DiskFault::Full));
    let sale = seats.try_update(|seats| seats.sub(1)).unwrap().token;
    assert!(seats.replicated(&sale, 1, SECOND).await.is_err());
}
