//! Escrow rights of a bounded counter after restarts, kills, copies and backups. A sale is a decrement. No unit is sold
//! twice, and none is lost.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crdt_core::BoundedCounter;
#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::certs::Ca;
use crdt_sync::store::{DiskFault, FaultyStore, RedbStore, Store};
use crdt_sync::{Config, GoneForGood, NetConfig, Node, NodeError, Reason, TryError};

use crate::net::support::{LIMIT, until};
use crate::store::file::path;

type Shop = Node<BoundedCounter>;

/// Returns settings with which a shutdown waits long enough on a busy machine.
fn long_drain_net() -> NetConfig {
    let mut net = NetConfig::default();
    net.drain_timeout = LIMIT / 3;
    net
}

async fn start((ca, name): (&Ca, &str), store: impl Store + 'static, peers: &[&Shop]) -> Shop {
    let peers: Vec<_> = peers.iter().map(|peer| peer.local_addr()).collect();
    let identity = ca.issue(name).expect("a name");
    let builder = Node::builder().listen("127.0.0.1:0".parse().unwrap()).identity(identity).peers(peers);
    builder.net(long_drain_net()).store(store).start().await.expect("a node starts with its store")
}

fn authority() -> Ca {
    Ca::generate("shop").expect("a name")
}

fn add(node: &Shop, amount: u64) {
    node.update(|stock| stock.add(amount)).expect("a small write");
}

fn sell(node: &Shop, amount: u64) -> bool {
    match node.try_update(|stock| stock.sub(amount)) {
        Ok(_) => true,
        Err(TryError::Closure(_)) => false,
        Err(error) => unreachable!("{error}"),
    }
}

/// Waits until all data of the node is in its store.
async fn save(node: &Shop) {
    node.durable(&node.token().unwrap(), LIMIT).await.expect("a good disk");
}

fn open(path: &Path) -> RedbStore {
    RedbStore::open(path).expect("a store")
}

fn remove(path: &Path) {
    let _ = fs::remove_file(path.with_extension("redb.starts"));
    fs::remove_file(path).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_node_sells_the_remaining_units_after_each_restart() {
    let (disk, ca) = (FaultyStore::default(), authority());
    let me = (&ca, "a");
    let node = start(me, disk.clone(), &[]).await;
    add(&node, 100);
    assert!(node.shutdown().await);
    // Runs more incarnations than the store lists at once.
    for sold in 0..50 {
        let node = start(me, disk.clone(), &[]).await;
        assert!(!sell(&node, 101 - sold), "start {sold}: a unit too many");
        assert!(sell(&node, 1), "start {sold}: nothing to sell");
        save(&node).await;
        assert!(node.shutdown().await);
    }
    let node = start(me, disk, &[]).await;
    assert_eq!(node.read(|stock| stock.value()), Ok(50));
    assert!(sell(&node, 50) && !sell(&node, 1));
}

/// Only the original file inherits the rights of earlier incarnations. A copy cannot spend them, nor can a backup that
/// replaces the original.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_or_backup_inherits_no_rights_unless_marked_as_moved() {
    let (file, copy, ca) = (path("stock.redb"), path("copy.redb"), authority());
    let me = (&ca, "a");
    let node = start(me, open(&file), &[]).await;
    add(&node, 10);
    assert!(node.shutdown().await);
    drop(node);
    let backup = fs::read(&file).unwrap();
    let starts_backup = fs::read(file.with_extension("redb.starts")).unwrap();
    fs::write(&copy, &backup).unwrap();

    let twin = start(me, open(&copy), &[]).await;
    assert_eq!(twin.read(|stock| stock.value()), Ok(10));
    assert!(!sell(&twin, 1), "the original may sell it");
    assert!(twin.shutdown().await);
    drop(twin);
    let node = start(me, open(&file), &[]).await;
    assert!(sell(&node, 7));
    assert!(node.shutdown().await);
    drop(node);

    // The inodes stay the same, so they do not reveal a backup of one file, or of both.
    for both in [false, true] {
        fs::write(&file, &backup).unwrap();
        if both {
            fs::write(file.with_extension("redb.starts"), &starts_backup).unwrap();
        }
        let node = start(me, open(&file), &[]).await;
        assert!(!sell(&node, 1), "seven of ten are sold");
        assert!(node.shutdown().await);
    }
    let moved = RedbStore::options().moved(true).open(&file).expect("a store");
    let node = start(me, moved, &[]).await;
    assert!(sell(&node, 10), "an operator has decided");
    assert!(node.shutdown().await);
    drop(node);
    remove(&copy);
    remove(&file);
}

/// A restart from the same file simulates a cloned disk, because no node can distinguish the two.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_cloned_disks_rights_go_to_a_peer_and_never_to_the_next_incarnation() {
    let (file, ca) = (path("clones.redb"), authority());
    let clone = || RedbStore::options().cloned_disks(true).open(&file).expect("a store");
    let a = start((&ca, "a"), clone(), &[]).await;
    add(&a, 10);
    a.shutdown().await;
    drop(a);
    let a = start((&ca, "a"), clone(), &[]).await;
    assert_eq!((a.read(|stock| stock.value()), sell_all(&[&a])), (Ok(10), 0));
    let b = start((&ca, "b"), FaultyStore::default(), &[&a]).await;
    add(&a, 7);
    b.wait_for(&a.token().unwrap(), LIMIT).await.expect("they are linked");
    assert!(a.shutdown().await);
    drop(a);
    assert_eq!(sell_all(&[&b]), 7);
    remove(&file);
}

/// If peers saw a sale before it was durable, a crash could restore rights that they know to be spent.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sale_is_not_replicated_before_it_is_durable() {
    let (ca, disk) = (authority(), FaultyStore::default());
    let b = start((&ca, "b"), FaultyStore::default(), &[]).await;
    let a = start((&ca, "a"), disk.clone(), &[&b]).await;
    add(&a, 10);
    b.wait_for(&a.token().unwrap(), LIMIT).await.expect("additions leave at once");
    disk.fail(Some(DiskFault::Full));
    assert!(sell(&a, 4));
    let token = a.token().unwrap();
    assert!(b.wait_for(&token, Duration::from_secs(1)).await.is_err(), "it left before it was durable");
    // A dropped node would still try to store the sale.
    assert!(!a.shutdown().await);

    disk.fail(None);
    let a = start((&ca, "a"), disk, &[&b]).await;
    assert!(sell(&a, 10), "nobody knows of the sale");
    b.wait_for(&a.token().unwrap(), LIMIT).await.expect("it leaves when it is durable");
    assert_eq!(b.read(|stock| stock.value()), Ok(0));
}

/// A peer that lags behind the log needs a state transfer, which must not reveal the sale either.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sale_is_not_sent_in_a_state_transfer_before_it_is_durable() {
    let (ca, disk) = (authority(), FaultyStore::default());
    let b = start((&ca, "b"), FaultyStore::default(), &[]).await;
    let mut config = Config::new("shop");
    (config.max_update_bytes, config.log_bytes) = (1_024, 1_024);
    let a = Node::builder().listen("127.0.0.1:0".parse().unwrap()).identity(ca.issue("a").expect("a name"));
    let a = a.config(config).peers([b.local_addr()]).store(disk.clone()).start().await.expect("it starts");
    add(&a, 10);
    b.wait_for(&a.token().unwrap(), LIMIT).await.expect("additions leave at once");
    disk.fail(Some(DiskFault::Full));
    assert!(sell(&a, 4));
    // These push the sale out of the log.
    (0..100).for_each(|_| add(&a, 1));
    let token = a.token().unwrap();
    assert!(b.wait_for(&token, Duration::from_secs(5)).await.is_err(), "it left before it was durable");
    assert_eq!(b.read(|stock| stock.value()), Ok(10));
    disk.fail(None);
    b.wait_for(&token, LIMIT).await.expect("it leaves when it is durable");
    assert_eq!(b.read(|stock| stock.value()), Ok(106));
}

/// One node is killed, then all are stopped, and all start again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_stopped_sells_every_unit_once() {
    let (ca, disks) = (authority(), [(); 3].map(|()| FaultyStore::default()));
    let start_all = async || {
        let a = start((&ca, "a"), disks[0].clone(), &[]).await;
        let b = start((&ca, "b"), disks[1].clone(), &[&a]).await;
        let c = start((&ca, "c"), disks[2].clone(), &[&a, &b]).await;
        [a, b, c]
    };
    let nodes = start_all().await;
    add(&nodes[0], 46);
    for node in &nodes {
        sell_singly(node, 5).await;
    }
    for node in &nodes {
        save(node).await;
    }
    let [a, b, c] = nodes;
    b.abort();
    assert!(a.shutdown().await);
    c.shutdown().await;
    drop((a, c));

    // Without peers, each node can immediately spend the rights of its previous incarnation.
    let mut sold_alone = 0;
    for (name, disk) in ["a", "b", "c"].into_iter().zip(&disks) {
        let node = start((&ca, name), disk.clone(), &[]).await;
        sold_alone += u32::from(sell(&node, 1));
        save(&node).await;
        node.abort();
    }
    assert!(sold_alone > 0, "somebody holds the other 31 units");

    let nodes = start_all().await;
    sell_singly(&nodes[0], 31 - sold_alone).await;
    let token = nodes[0].token().unwrap();
    for node in &nodes {
        node.wait_for(&token, LIMIT).await.expect("they are linked");
        until("all have all sales", || node.read(|stock| stock.value()) == Ok(0)).await;
    }
    assert_eq!(sell_all(&nodes.each_ref()), 0);
}

/// A successor sells the units of a retired member. A later restart from the member's store is rejected.
///
/// The retired member receives the reason, and rejects writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_units_of_a_retired_member_are_sold_by_others_and_it_stays_out() {
    let (ca, disks) = (authority(), [(); 2].map(|()| FaultyStore::default()));
    let a = start((&ca, "a"), disks[0].clone(), &[]).await;
    let b = start((&ca, "b"), disks[1].clone(), &[&a]).await;
    add(&a, 46);
    b.wait_for(&a.token().unwrap(), LIMIT).await.expect("they are linked");
    a.abort();
    // The link ends a moment later.
    until("the member is gone", || b.retire("a", GoneForGood).is_ok()).await;
    until("its units are here", || sell(&b, 46)).await;
    assert!(!sell(&b, 1));
    save(&b).await;
    assert!(b.shutdown().await);
    drop(b);

    let b = start((&ca, "b"), disks[1].clone(), &[]).await;
    let a = start((&ca, "a"), disks[0].clone(), &[&b]).await;
    let has_retired_error = || {
        let mut errors = a.status().unwrap().peers.into_iter().filter_map(|peer| peer.last_error);
        errors.any(|error| error.to_string().contains("retired for good"))
    };
    until("it is told why", has_retired_error).await;
    assert_eq!(a.try_update(|stock| stock.sub(1)).err(), Some(TryError::Node(NodeError::Retired)));
    assert!(!a.readiness().is_ready() && a.readiness().reasons.contains(&Reason::Retired));
    assert_eq!((b.status().unwrap().engine.peers.len(), b.read(|stock| stock.value())), (0, Ok(0)));
}

fn is_cloned(node: &Shop) -> bool {
    node.readiness().reasons.contains(&Reason::StoreCloned)
}

/// Returns how many units these nodes can sell at once.
fn sell_all(nodes: &[&Shop]) -> u32 {
    nodes.iter().map(|node| (0..20).filter(|_| sell(node, 1)).count() as u32).sum()
}

/// No node can distinguish a clone of its whole disk from the original, before both are in one cluster.
///
/// `readiness` reports the clone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_nodes_with_a_cloned_disk_one_sells_the_rest() {
    let (ca, disk) = (authority(), FaultyStore::default());
    let a = start((&ca, "a"), disk.clone(), &[]).await;
    add(&a, 10);
    assert!(a.shutdown().await);
    drop(a);
    let clone = disk.cloned();
    let a = start((&ca, "a"), disk.clone(), &[]).await;
    let twin = start((&ca, "a"), clone, &[]).await;
    assert!(sell(&a, 3) && sell(&twin, 4), "they have not met");
    let b = start((&ca, "b"), FaultyStore::default(), &[&a]).await;
    let c = start((&ca, "c"), FaultyStore::default(), &[&twin]).await;
    until("links", || [&b, &c].iter().all(|node| node.status().unwrap().links.len() == 1)).await;
    b.add_peer(c.local_addr()).unwrap();
    until("the report", || is_cloned(&a) && is_cloned(&twin)).await;
    let ids = [&a, &twin].map(|node| node.status().unwrap().engine.replica.expect("it has written"));
    let held = |stock: &BoundedCounter| ids.iter().map(|id| stock.rights(*id)).sum::<u128>();
    until("agreement", || [&a, &twin, &b].iter().all(|node| node.read(|stock| held(stock)) == Ok(3))).await;
    assert_eq!(sell_all(&[&a, &twin]), 3);
    add(&a, 5);
    a.shutdown().await;
    twin.shutdown().await;
    drop((a, twin));

    // The operator declares this disk to be the only one in use.
    disk.moved(true);
    let a = start((&ca, "a"), disk, &[&b, &c]).await;
    until("the rest", || sell(&a, 5)).await;
    until("the sale", || b.read(|stock| stock.value()) == Ok(0)).await;
    assert_eq!(sell_all(&[&a, &b, &c]), 0);
}

/// Members reject a second process with the same name, so the clone cannot learn the original's sales.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_clone_sells_nothing() {
    let (ca, disk) = (authority(), FaultyStore::default());
    let a = start((&ca, "a"), disk.clone(), &[]).await;
    add(&a, 10);
    assert!(a.shutdown().await);
    drop(a);
    let clone = disk.cloned();
    let a = start((&ca, "a"), disk, &[]).await;
    let b = start((&ca, "b"), FaultyStore::default(), &[&a]).await;
    until("a link", || a.status().unwrap().links.len() == 1).await;
    let twin = start((&ca, "a"), clone, &[&b]).await;
    until("the report", || is_cloned(&twin)).await;
    assert_eq!((sell_all(&[&twin]), sell_all(&[&a])), (0, 10));
    // The clone is the only process of this name when the original ends.
    a.shutdown().await;
    drop(a);
    until("the sales", || twin.read(|stock| stock.value()) == Ok(0)).await;
    assert_eq!(sell_all(&[&twin, &b]), 0);
}

/// Each named document has its own list of incarnations.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg(feature = "host")]
async fn rights_in_a_named_document_survive_a_restart() {
    let (file, ca) = (path("shops.redb"), authority());
    let host = async || {
        let builder = Host::builder().listen("127.0.0.1:0".parse().unwrap()).net(long_drain_net());
        let builder = builder.identity(ca.issue("a").expect("a name")).store(open(&file));
        builder.start().await.expect("a host starts with its store")
    };
    for sold in 0..3 {
        let host = host().await;
        for (name, stock) in [("ink", 10), ("pens", 20)] {
            let shop: Shop = host.open(name).await.expect("a document");
            if sold == 0 {
                add(&shop, stock);
            }
            assert!(!sell(&shop, stock + 1 - sold), "{name}: a unit too many");
            assert!(sell(&shop, 1), "{name}: nothing to sell");
        }
        host.shutdown().await;
    }
    remove(&file);
}

/// Hosts close the substream of an idle document. A sale that lacks rights reopens it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg(feature = "host")]
async fn rights_can_be_requested_from_an_idle_host() {
    let ca = authority();
    let mut net = NetConfig::default();
    net.rest_after = Duration::from_millis(100);
    let builder = |name| {
        let builder = Host::builder().listen("127.0.0.1:0".parse().unwrap()).net(net.clone());
        builder.identity(ca.issue(name).expect("a name"))
    };
    let a = builder("a").start().await.expect("a host");
    let b = builder("b").peers([a.local_addr()]).start().await.expect("a host");
    let [owner, seller]: [Shop; 2] = [a.open("ink").await.unwrap(), b.open("ink").await.unwrap()];
    add(&owner, 10);
    seller.wait_for(&owner.token().unwrap(), LIMIT).await.expect("they are linked");
    until("silence", || seller.status().unwrap().engine.peers.is_empty()).await;
    until("a sale", || sell(&seller, 10)).await;
}

/// Sells this many single units. Each sale waits for its rights.
async fn sell_singly(node: &Shop, units: u32) {
    for _ in 0..units {
        until("a sale", || sell(node, 1)).await;
    }
}

/// The environment variable with the store path of the child process.
const STORE_PATH_VAR: &str = "CRDT_SYNC_RIGHTS_CHILD";
/// The child enables the journal for a store with this name.
const KILLED_WITH_JOURNAL: &str = "killed-with-journal.redb";

/// Sells forever, and prints the number of durable sales.
async fn child(path: PathBuf) {
    let has_journal = path.ends_with(KILLED_WITH_JOURNAL);
    let store = RedbStore::options().journal(has_journal).open(&path).expect("a store");
    let node = start((&authority(), "a"), store, &[]).await;
    if node.read(|stock| stock.is_empty()).unwrap() {
        add(&node, 200);
    }
    for sold in 1.. {
        let more = sell(&node, 1);
        save(&node).await;
        let line = if more { format!("sold {sold}") } else { "empty".to_owned() };
        println!("{line}");
    }
}

/// No unit is sold twice.
#[test]
fn a_killed_process_sells_the_rest_after_its_start() {
    if let Ok(path) = std::env::var(STORE_PATH_VAR) {
        return tokio::runtime::Runtime::new().unwrap().block_on(child(path.into()));
    }
    assert_eq!(sell_between_kills(&path("killed.redb")), 0);
    assert!(sell_between_kills(&path(KILLED_WITH_JOURNAL)) > 0);
}

/// Kills and restarts a child until it has sold all units. Returns the number of kills that left a journal.
fn sell_between_kills(path: &Path) -> u32 {
    let (mut sold, mut journals) = (0, 0);
    loop {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args([
                "--exact",
                "store::rights::a_killed_process_sells_the_rest_after_its_start",
                "--nocapture",
            ])
            .env(STORE_PATH_VAR, path)
            .stdout(Stdio::piped())
            .spawn()
            .expect("the test itself can be run");
        let lines = BufReader::new(child.stdout.take().expect("it is piped")).lines().map_while(Result::ok);
        let mut sales = lines.map_while(|line| (!line.contains("empty")).then(|| line.contains("sold ")));
        let before = sales.by_ref().filter(|is_sale| *is_sale).take(60).count();
        child.kill().expect("it runs");
        // Sales between the last read line and the kill.
        sold += before + sales.filter(|is_sale| *is_sale).count();
        child.wait().expect("it is ours");
        journals += u32::from(path.with_extension("redb.journal").exists());
        if before < 60 {
            break;
        }
    }
    // The process may have been killed after a sale became durable, but before it was printed.
    assert!((195..=200).contains(&sold), "{sold} of 200 sold");
    remove(path);
    journals
}
