//! A build without the feature `host` beside one with it, in one cluster and on one store.
//!
//! The step `standalone` of `.ci/full` generates the package of this test.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use crdt_core::json::{Kind, Kinds};
use crdt_core::{Json, OrSet};
use full_sync::store::{RedbStore, Store};
use full_sync::{self as full, Host};
use standalone_sync as standalone;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

type Set = OrSet<u32>;

const LIMIT: Duration = Duration::from_secs(60);
/// The time for which a test waits for something that must not happen.
const SHORT: Duration = Duration::from_secs(2);
const STOCK: i64 = 100;

/// The secret and the stores of one cluster.
struct Site {
    secret: String,
    folder: TempDir,
}

/// Returns a builder of either build. The store has the name of the member, unless a `file` is given.
macro_rules! member {
    ($build:ident::$kind:ident, $site:expr, $name:expr, $seed:expr) => {
        member!($build::$kind, $site, $name, $seed, file: $name)
    };
    ($build:ident::$kind:ident, $site:expr, $name:expr, $seed:expr, file: $file:expr) => {
        $build::$kind::builder()
            .listen("127.0.0.1:0".parse().unwrap())
            .identity($build::Identity::from_secret("test", $name, &$site.secret).unwrap())
            .store($build::store::RedbStore::open($site.folder.path().join($file)).unwrap())
            .peers($seed)
    };
}

impl Site {
    fn new() -> Self {
        Self { secret: full::Identity::new_secret(), folder: TempDir::new().unwrap() }
    }

    async fn standalone(&self, name: &str, seed: Option<SocketAddr>) -> standalone::Node<Set> {
        let node = member!(standalone::Node, self, name, seed).start().await.unwrap();
        node.wait_ready(LIMIT).await.unwrap();
        node
    }

    async fn node(&self, name: &str, seed: Option<SocketAddr>) -> full::Node<Set> {
        let node = member!(full::Node, self, name, seed).start().await.unwrap();
        node.wait_ready(LIMIT).await.unwrap();
        node
    }

    async fn host(&self, name: &str, seed: Option<SocketAddr>) -> Host {
        let mut net = full::NetConfig::default();
        net.drain_timeout = LIMIT;
        let host = member!(full::Host, self, name, seed).net(net).keep_all().start().await.unwrap();
        host.wait_ready(LIMIT).await.unwrap();
        host
    }

    /// Starts a standalone node, and two hosts that know only its address.
    async fn hosts_around_a_node(&self) -> (standalone::Node<Set>, [Host; 2]) {
        let node = self.standalone("node", None).await;
        let seed = Some(node.local_addr());
        let hosts = [self.host("host-0", seed).await, self.host("host-1", seed).await];
        until("the mesh is full", || hosts.iter().all(|host| host.status().links.len() == 2)).await;
        (node, hosts)
    }
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let end = Instant::now() + LIMIT;
    while !holds() {
        assert!(Instant::now() < end, "waited in vain until {what}");
        sleep(Duration::from_millis(20)).await;
    }
}

/// Writes to a named document, and waits until one peer has stored that.
async fn share(host: &Host, name: &str) -> full::Node<Set> {
    let document = host.open::<Set>(name).await.unwrap();
    let written = document.update(|set| set.insert(1)).unwrap();
    document.replicated(&written.token, 1, LIMIT).await.unwrap();
    document
}

#[tokio::test]
async fn full_members_join_a_standalone_node_that_is_their_only_donor() {
    let site = Site::new();
    let first = site.standalone("first", None).await;
    first.update(|set| set.insert(1)).unwrap();
    let node = site.node("node", Some(first.local_addr())).await;
    assert_eq!(node.read(|set| set.len()), Ok(1));
    let _host = site.host("host", Some(first.local_addr())).await;

    node.replicated(&node.update(|set| set.insert(2)).unwrap().token, 1, LIMIT).await.unwrap();
    first.replicated(&first.update(|set| set.insert(3)).unwrap().token, 1, LIMIT).await.unwrap();
    assert_eq!((first.read(|set| set.len()), node.read(|set| set.len())), (Ok(3), Ok(3)));
}

/// Only a complete donor ends the wait for a silent address.
#[tokio::test]
async fn each_build_inherits_the_completeness_of_the_other() {
    let site = Site::new();
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let silent = silent.local_addr().unwrap();
    let first = site.node("first", None).await;
    first.update(|set| set.insert(1)).unwrap();

    let peers = [first.local_addr(), silent];
    let second: standalone::Node<Set> =
        member!(standalone::Node, site, "second", peers).start().await.unwrap();
    second.wait_ready(LIMIT).await.unwrap();
    assert_eq!(second.read(|set| set.len()), Ok(1));
    assert!(first.shutdown().await);

    let peers = [second.local_addr(), silent];
    let third: full::Node<Set> = member!(full::Node, site, "third", peers).start().await.unwrap();
    third.wait_ready(LIMIT).await.unwrap();
    assert_eq!(third.read(|set| set.len()), Ok(1));
}

/// The order of the names decides which side sends its roster first.
#[tokio::test]
async fn a_standalone_node_is_not_complete_before_it_has_the_roster_of_its_seed() {
    let join = async |name| {
        let site = Site::new();
        let donor = site.node("donor", None).await;
        donor.update(|set| set.insert(1)).unwrap();
        // A host passes on the roster, but never the document of the nodes.
        let seed = site.host("seed", Some(donor.local_addr())).await;
        donor.abort();
        let new: standalone::Node<Set> =
            member!(standalone::Node, site, name, [seed.local_addr()]).start().await.unwrap();
        until("the link", || !new.members().unwrap().is_empty()).await;
        new.update(|set| set.insert(2)).unwrap();
        sleep(SHORT).await;
        new.shutdown().await;
        drop(new);
        let mut store = RedbStore::open(site.folder.path().join(name)).unwrap();
        assert!(!store.is_confirmed(), "{name} vouches for data that it lacks");
    };
    tokio::join!(join("a"), join("z"));
}

#[tokio::test]
async fn a_standalone_node_joins_through_a_host_with_documents() {
    let site = Site::new();
    let host = site.host("host", None).await;
    for number in 0..300 {
        host.open::<Set>(&format!("sets/{number}")).await.unwrap().update(|set| set.insert(1)).unwrap();
    }
    let donor = site.node("donor", Some(host.local_addr())).await;
    donor.update(|set| set.insert(1)).unwrap();
    let new = site.standalone("new", Some(host.local_addr())).await;
    assert_eq!(new.read(|set| set.len()), Ok(1));
    donor.replicated(&donor.update(|set| set.insert(2)).unwrap().token, 1, LIMIT).await.unwrap();
    assert!(new.shutdown().await && host.readiness().is_ready());
}

#[tokio::test]
async fn hosts_replicate_delete_and_shut_down_beside_a_standalone_node() {
    let site = Site::new();
    let (_node, [here, there]) = site.hosts_around_a_node().await;
    let kept = share(&here, "kept").await;
    let result = kept.replicated(&kept.token().unwrap(), 2, SHORT).await;
    assert!(matches!(result, Err(full::WaitError::NotReplicated { replicas: 1, .. })), "{result:?}");

    share(&here, "deleted").await;
    assert_eq!(here.delete("deleted").await, Ok(true));
    until("the deletion has arrived", || there.documents() == ["kept"]).await;

    let started = Instant::now();
    assert!(here.shutdown().await);
    assert!(started.elapsed() < LIMIT / 2, "the shutdown waits for the node");
}

#[tokio::test]
async fn a_standalone_node_is_no_copy_for_the_shutdown_of_a_host() {
    let site = Site::new();
    let node = site.standalone("node", None).await;
    let host = site.host("host", Some(node.local_addr())).await;
    host.open::<Set>("named").await.unwrap().update(|set| set.insert(1)).unwrap();
    host.open::<Set>("deleted").await.unwrap().update(|set| set.insert(1)).unwrap();
    assert_eq!(host.delete("deleted").await, Ok(true));
    let report = host.drain().await;
    assert_eq!((report.is_complete, report.only_here), (false, 2));
}

#[tokio::test]
async fn a_named_document_expires_beside_a_standalone_node() {
    let site = Site::new();
    let (_node, hosts) = site.hosts_around_a_node().await;
    let document = share(&hosts[0], "session").await;
    assert_eq!(hosts[0].expire("session", Some(Duration::from_secs(1))).await, Ok(true));
    until("it is deleted", || document.is_deleted()).await;
    until("no host has it", || hosts.iter().all(|host| host.all_documents().is_empty())).await;
}

#[tokio::test]
async fn a_host_catches_up_beside_a_standalone_node() {
    let site = Site::new();
    let node = site.standalone("node", None).await;
    let host = site.host("host", Some(node.local_addr())).await;
    host.open::<Set>("named").await.unwrap().update(|set| set.insert(1)).unwrap();
    assert_eq!(host.hear_all(LIMIT).await, Ok(()));
    assert!(host.catch_up("named", LIMIT).await);
}

#[tokio::test]
async fn the_tombstones_of_a_named_document_are_collected_beside_a_standalone_node() {
    let site = Site::new();
    let (_node, hosts) = site.hosts_around_a_node().await;
    let mut copies = Vec::new();
    for host in &hosts {
        copies.push(host.open::<crdt_core::LwwMap<u8, u8>>("map").await.unwrap());
    }
    copies[0].update(|map| (0..2).for_each(|key| map.insert(key, 0))).unwrap();
    let removed = copies[0].update(|map| map.remove(&0)).unwrap();
    assert_eq!(copies[0].read(|map| map.live_len()), Ok(2));
    copies[1].wait_for(&removed.token, LIMIT).await.unwrap();
    until("the collection", || copies.iter().all(|copy| copy.read(|map| map.live_len()) == Ok(1))).await;
}

#[tokio::test]
async fn a_store_and_its_backup_keep_the_named_documents_and_deletions() {
    let site = Site::new();
    let host = site.host("a", None).await;
    for name in ["deleted", "expiring", "kept"] {
        host.open::<Set>(name).await.unwrap().update(|set| set.insert(7)).unwrap();
    }
    assert_eq!(host.delete("deleted").await, Ok(true));
    assert_eq!(host.expire("expiring", Some(100 * LIMIT)).await, Ok(true));
    let (mark, deadline) = (host.deletion_mark("deleted"), host.expires_at("expiring"));
    assert!(host.compare_deletions("kept", mark).is_ne() && deadline.is_some());
    assert!(host.shutdown().await);
    drop(host);

    let node = site.standalone("a", None).await;
    node.durable(&node.update(|set| set.insert(1)).unwrap().token, LIMIT).await.unwrap();
    node.back_up(site.folder.path().join("backup")).await.unwrap();
    assert!(node.shutdown().await);
    drop(node);

    for file in ["a", "backup"] {
        let node: full::Node<Set> =
            member!(full::Node, site, "a", None::<SocketAddr>, file: file).start().await.unwrap();
        let host = node.host();
        assert_eq!(node.read(|set| set.contains(&1)), Ok(true), "{file}");
        assert_eq!(host.documents(), ["expiring", "kept"], "{file}");
        assert!(host.compare_deletions("deleted", mark).is_eq(), "{file}");
        assert_eq!(host.expires_at("expiring"), deadline, "{file}");
        for name in host.documents() {
            assert_eq!(host.open::<Set>(&name).await.unwrap().read(|set| set.contains(&7)), Ok(true));
        }
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_standalone_node_hands_over_the_rights_of_a_json_document() {
    let site = Site::new();
    let mut net = standalone::NetConfig::default();
    net.drain_timeout = LIMIT;
    let leaver: standalone::Node<Json> =
        member!(standalone::Node, site, "leaver", None::<SocketAddr>).net(net).start().await.unwrap();
    let heir: full::Node<Json> =
        member!(full::Node, site, "heir", [leaver.local_addr()]).start().await.unwrap();
    heir.wait_ready(LIMIT).await.unwrap();
    let kinds = Kinds::default().with("/tea", Kind::Stock).unwrap();
    let written = leaver.try_update(|json| json.with_kinds(&kinds).at("/tea")?.add(STOCK)).unwrap();
    leaver.replicated(&written.token, 1, LIMIT).await.unwrap();
    assert!(leaver.shutdown().await);
    until("the heir sells all", || heir.try_update(|json| json.at("/tea")?.add(-STOCK)).is_ok()).await;
}
