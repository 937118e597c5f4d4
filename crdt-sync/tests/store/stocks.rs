//! Bounded counters in named documents: escrow rights across kills, file copies, eviction and handover.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use crdt_core::json::{Kind, Kinds};
use crdt_core::{BoundedCounter, Crdt, Json, OrSet, ReplicaId};
use crdt_sync::certs::Ca;
use crdt_sync::host::OpenError;
use crdt_sync::proto::{Batch, Config, Engine, Now, Stored};
use crdt_sync::status::Health;
use crdt_sync::store::{DiskFault, DocumentInfo, FaultyStore, NamedBatch, RedbStore, Store, StoreError};
use crdt_sync::{Host, HostBuilder, NetConfig, Node, WaitError};

use crate::net::support::{LIMIT, fast_net, until};
use crate::store::file::{path, remove_open};
use crate::store::lost::until_replaced;

const NAMES: [&str; 2] = ["pens", "ink"];

#[derive(Crdt)]
struct Shelf {
    stock: BoundedCounter,
    notes: OrSet<String>,
}

fn builder(ca: &Ca, name: &str, peers: &[SocketAddr]) -> HostBuilder {
    let mut net = NetConfig::default();
    (net.dial_backoff_min, net.dial_backoff_max) = (Duration::from_millis(20), Duration::from_millis(200));
    (net.idle_timeout, net.keep_alive) = (Duration::from_secs(2), Duration::from_millis(500));
    net.rest_after = Duration::from_millis(300);
    net.drain_timeout = LIMIT / 3;
    let identity = ca.issue(name).expect("a name");
    Host::builder().listen(([127, 0, 0, 1], 0).into()).identity(identity).peers(peers).net(net)
}

async fn open_all(host: &Host) -> Vec<Node<Shelf>> {
    let mut shelves = Vec::new();
    for name in NAMES {
        shelves.push(host.open(name).await.expect("a document"));
    }
    shelves
}

fn sell(shelf: &Node<Shelf>) -> bool {
    shelf.try_update(|shelf| shelf.stock.sub(1)).is_ok()
}

async fn save(shelf: &Node<Shelf>) {
    shelf.durable(&shelf.token().unwrap(), LIMIT).await.expect("a good disk");
}

/// The environment variable with the child's settings, separated by `|`: its file, the other host's address, and the
/// CA's certificate and key.
const SETTINGS_VAR: &str = "CRDT_SYNC_STOCKS_CHILD";

/// Sells forever, and prints each durable sale.
async fn child(settings: &str) {
    let [file, peer, cert, key] = settings.split('|').collect::<Vec<_>>()[..] else {
        unreachable!("four settings")
    };
    let ca = Ca::from_pem("shop", cert, key).expect("an authority");
    let host = builder(&ca, "a", &[peer.parse().unwrap()]).store(RedbStore::open(file).unwrap());
    let host = host.start().await.expect("it starts from its file");
    let shelves = open_all(&host).await;
    loop {
        let mut sold = 0;
        for shelf in &shelves {
            if sell(shelf) {
                save(shelf).await;
                println!("sold one");
                sold += 1;
            }
        }
        if sold == 0 {
            let is_sold_out = |shelf: &Shelf| !shelf.stock.is_empty() && shelf.stock.value() == 0;
            let are_out = shelves.iter().all(|shelf| shelf.read(|shelf| is_sold_out(shelf)).unwrap());
            println!("nothing {}", if are_out { "is left" } else { "to sell here" });
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

#[test]
fn a_killed_host_sells_every_unit_of_its_named_stocks_once() {
    const KILLS: usize = 4;
    let runtime = tokio::runtime::Runtime::new().unwrap();
    if let Ok(settings) = std::env::var(SETTINGS_VAR) {
        return runtime.block_on(child(&settings));
    }
    let (file, ca) = (path("stocks.redb"), Ca::generate("shop").unwrap());
    let host = runtime.block_on(builder(&ca, "b", &[]).store(FaultyStore::default()).start()).unwrap();
    let shelves = runtime.block_on(open_all(&host));
    shelves.iter().for_each(|shelf| _ = shelf.update(|shelf| shelf.stock.add(60)).unwrap());
    let settings = format!("{}|{}|{}|{}", file.display(), host.local_addr(), ca.cert_pem(), ca.key_pem());
    let (mut sold, mut sold_here) = (0, 0);
    for start in 0..=KILLS {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args([
                "--exact",
                "store::stocks::a_killed_host_sells_every_unit_of_its_named_stocks_once",
                "--nocapture",
            ])
            .env(SETTINGS_VAR, &settings)
            .stdout(Stdio::piped())
            .spawn()
            .expect("the test itself can be run");
        let lines = BufReader::new(child.stdout.take().expect("it is piped")).lines().map_while(Result::ok);
        let mut lines = lines.filter(|line| line.contains("sold one") || line.contains("nothing"));
        let (mut new, mut idle_rounds) = (0, 0);
        // The last incarnation sells until it has seen the sales of all units.
        while start == KILLS || new < 12 {
            let line = lines.next().expect("it runs forever");
            if start == KILLS && line.contains("nothing is left")
                || idle_rounds as u128 > LIMIT.as_millis() / 20
            {
                break;
            }
            let is_sale = line.contains("sold one");
            let here = usize::from(start == KILLS && sell(&shelves[idle_rounds % 2]));
            (new, sold_here) = (new + usize::from(is_sale), sold_here + here);
            idle_rounds = if is_sale || here > 0 { 0 } else { idle_rounds + 1 };
        }
        child.kill().expect("it runs");
        // Sales between the last read line and the kill.
        sold += new + lines.filter(|line| line.contains("sold one")).count();
        child.wait().expect("it is ours");
    }
    // The process may have been killed after a sale became durable, but before it was printed.
    let all = sold + sold_here;
    assert!((120 - KILLS..=120).contains(&all), "{sold} and {sold_here} of 120 sold");
    assert!(!shelves.iter().any(sell), "a unit too many");
    runtime.block_on(host.shutdown());
    let _ = std::fs::remove_file(file.with_extension("redb.starts"));
    std::fs::remove_file(&file).unwrap();
}

/// A copy of the file has the same documents, but only the original holds their escrow rights.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_the_file_has_no_rights_in_named_documents() {
    let (file, copy, ca) = (path("shelves.redb"), path("shelves-copy.redb"), Ca::generate("shop").unwrap());
    let open = async |file: &Path| {
        let host = builder(&ca, "a", &[]).store(RedbStore::open(file).unwrap()).start().await.unwrap();
        let shelf = host.open::<Shelf>("pens").await.unwrap();
        (host, shelf)
    };
    let (host, shelf) = open(&file).await;
    shelf.update(|shelf| shelf.stock.add(10)).unwrap();
    assert!(host.shutdown().await);
    drop((host, shelf));
    std::fs::copy(&file, &copy).unwrap();
    for _ in 0..2 {
        let (host, shelf) = open(&copy).await;
        assert_eq!(shelf.read(|shelf| shelf.stock.value()), Ok(10));
        assert!(!sell(&shelf), "the original may sell it");
        assert!(host.shutdown().await);
    }
    let (host, shelf) = open(&file).await;
    assert!((0..10).all(|_| sell(&shelf)) && !sell(&shelf));
    assert!(host.shutdown().await);
    drop((host, shelf));
    for file in [file, copy] {
        let _ = std::fs::remove_file(file.with_extension("redb.starts"));
        std::fs::remove_file(file).unwrap();
    }
}

/// After a downgrade, a release without named documents writes to the unnamed one and preserves the others.
///
/// That program leaves the other documents in the file unchanged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_with_many_documents_still_works_for_a_program_with_one() {
    let (file, ca) = (path("both.redb"), Ca::generate("shop").unwrap());
    let start = async || {
        let node = Node::<OrSet<String>>::builder().listen(([127, 0, 0, 1], 0).into()).net(fast_net());
        node.identity(ca.issue("a").unwrap()).store(RedbStore::open(&file).unwrap()).start().await.unwrap()
    };
    let node = start().await;
    node.update(|set| set.insert("first".to_owned())).unwrap();
    for at in 0..1_000 {
        let shelf = node.host().open::<Shelf>(&format!("shelves/{at}")).await.unwrap();
        shelf.update(|shelf| shelf.notes.insert(format!("note {at}"))).unwrap();
    }
    assert!(node.shutdown().await);
    drop(node);

    // This is all that version 0.1.0 does with a file.
    let (mut store, now) = (RedbStore::open(&file).unwrap(), Now::default());
    let stored = store.load().unwrap();
    let mut old = Engine::<OrSet<String>>::recover(Config::new("shop"), [7; 32], now, &stored).unwrap();
    assert!(old.doc().contains("first"));
    old.update(now, |set| set.insert("second".to_owned())).unwrap();
    while let Some(mut batch) = old.poll_persist() {
        while old.extend_persist(&mut batch) {}
        store.commit(&batch).unwrap();
        old.persisted(now);
    }
    drop(store);

    let node = start().await;
    assert_eq!(node.read(|set| set.len()), Ok(2));
    assert_eq!(node.host().documents().len(), 1_000);
    for at in [0, 500, 999] {
        let shelf = node.host().open::<Shelf>(&format!("shelves/{at}")).await.unwrap();
        assert!(shelf.read(|shelf| shelf.notes.contains(&format!("note {at}"))).unwrap());
    }
    assert!(node.shutdown().await);
    drop(node);
    let _ = std::fs::remove_file(file.with_extension("redb.starts"));
    std::fs::remove_file(file).unwrap();
}

/// Eviction loses no data if the disk is full, the host crashes, or the store file is replaced.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_document_is_evicted_only_when_it_is_durable() {
    let (ca, disk) = (Ca::generate("shop").unwrap(), FaultyStore::default());
    let host = builder(&ca, "a", &[]).store(disk.clone()).start().await.unwrap();
    let write = async |host: &Host, note: &str| {
        let shelf = host.open::<Shelf>("pens").await.unwrap();
        shelf.update(|shelf| shelf.notes.insert(note.to_owned())).unwrap();
    };
    let notes = async |host: &Host| {
        let shelf = host.open::<Shelf>("pens").await.unwrap();
        shelf.read(|shelf| shelf.notes.len()).unwrap()
    };
    write(&host, "one").await;
    until("it rests", || host.resting() == 1).await;
    disk.fail(Some(DiskFault::Full));
    write(&host, "two").await;
    until("the disk is full", || host.status().health != Health::Healthy).await;
    tokio::time::sleep(Duration::from_millis(800)).await;
    assert_eq!(host.resting(), 0, "it stays in memory");
    disk.fail(None);
    until("it rests again", || host.resting() == 1).await;
    assert_eq!(notes(&host).await, 2);

    // Simulates a crash in the middle of a write. Only this write is lost.
    disk.fail(Some(DiskFault::FsyncBeforeWrite));
    write(&host, "three").await;
    let host = builder(&ca, "a", &[]).store(disk.as_of(0)).start().await.unwrap();
    assert_eq!(notes(&host).await, 2);

    let file = path("replaced-at-rest.redb");
    let host = builder(&ca, "b", &[]).store(RedbStore::open(&file).unwrap()).start().await.unwrap();
    write(&host, "one").await;
    until("it rests", || host.resting() == 1).await;
    // A commit of the startup can still be due. It would notice the loss, and close the file that has the document.
    let shelf = host.open::<Shelf>("pens").await.unwrap();
    let notices = shelf.subscribe();
    remove_open(&file);
    std::fs::write(&file, b"another file").unwrap();
    write(&host, "two").await;
    until_replaced(notices).await;
    drop(shelf);
    assert_eq!((host.resting(), notes(&host).await), (0, 2));
    drop(host);
    assert_eq!(std::fs::read(&file).unwrap(), b"another file", "it was not touched");
    std::fs::remove_file(file).unwrap();
}

/// Rights would be lost together with a document that only this host forgets.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_gives_its_rights_away_before_it_forgets_a_document() {
    let ca = Ca::generate("shop").unwrap();
    let b = builder(&ca, "b", &[]).store(FaultyStore::default()).start().await.unwrap();
    let a = builder(&ca, "a", &[b.local_addr()]).store(FaultyStore::default()).start().await.unwrap();
    let (shelf, other) = (a.open::<Shelf>("pens").await.unwrap(), b.open::<Shelf>("pens").await.unwrap());
    let added = shelf.update(|shelf| shelf.stock.add(10)).unwrap();
    other.wait_for(&added.token, LIMIT).await.unwrap();
    drop(shelf);
    b.cut(None);
    until("the link is gone", || a.status().links.is_empty()).await;
    assert_eq!(a.forget("pens").await, Err(OpenError::HoldsRights { name: "pens".to_owned() }));
    b.heal();
    until("they are linked", || !a.status().links.is_empty()).await;
    assert_eq!(a.forget("pens").await, Ok(true));
    assert!((0..10).all(|_| sell(&other)) && !sell(&other));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volatile_document_passes_through_a_server_and_reaches_no_store() {
    let (ca, disks) = (Ca::generate("shop").unwrap(), [(); 2].map(|()| FaultyStore::default()));
    let server = builder(&ca, "server", &[]).keep_all().store(disks[0].clone()).start().await.unwrap();
    let ann = builder(&ca, "ann", &[server.local_addr()]).store(disks[1].clone()).start().await.unwrap();
    for (name, durable) in [("volatile/room", Err(WaitError::Volatile)), ("room", Ok(()))] {
        let room = ann.open::<OrSet<u64>>(name).await.unwrap();
        let written = room.update(|room| room.insert(7)).unwrap();
        room.replicated(&written.token, 1, LIMIT).await.unwrap();
        assert_eq!(room.durable(&written.token, LIMIT).await, durable);
    }
    ann.shutdown().await;
    until("both rest", || server.resting() == 2).await;
    assert!(server.contains("volatile/room") && !server.contains("hall") && server.document_count() == 2);
    let bob = builder(&ca, "bob", &[server.local_addr()]).start().await.unwrap();
    let room = bob.open::<OrSet<u64>>("volatile/room").await.unwrap();
    until("the server passes it on", || room.read(|room| room.contains(&7)).unwrap()).await;
    // The member list and the named documents travel on different streams.
    until("the server is a member", || bob.members().iter().any(|member| member.name == "server")).await;
    bob.shutdown().await;
    let _alone = server.open::<OrSet<u64>>("volatile/room").await.unwrap();
    let report = server.drain().await;
    assert_eq!((report.only_here, report.unsaved), (1, 0), "the volatile room does not count as lost");
    for mut disk in disks {
        assert_eq!(disk.documents().unwrap().unwrap().into_keys().collect::<Vec<_>>(), ["room"]);
    }
}

#[test]
fn the_incarnation_of_a_named_document_is_stored_with_the_next_transaction() {
    let (file, [a, b, c]) = (path("listed.redb"), [1, 2, 3].map(ReplicaId::from_u128));
    let mut store = RedbStore::open(&file).unwrap();
    assert_eq!(store.begin_start("pens", &[a]), Ok(Some(vec![])));
    assert_eq!(store.begin_start("pens", &[b]), Ok(Some(vec![a])));
    store.commit_documents(&[]).unwrap();
    assert_eq!(store.begin_start("pens", &[c]), Ok(Some(vec![a, b])));
    drop(store);
    assert_eq!(RedbStore::open(&file).unwrap().begin_start("pens", &[]), Ok(Some(vec![a, b])));
    std::fs::remove_file(file).unwrap();
}

/// A store that keeps nothing. Its transactions for named documents wait for a lock.
struct GatedStore(Arc<tokio::sync::Mutex<()>>);

impl Store for GatedStore {
    fn place(&self) -> String {
        "slow".to_owned()
    }

    fn load(&mut self) -> Result<Stored, StoreError> {
        Ok(Stored::default())
    }

    fn commit(&mut self, _: &Batch) -> Result<(), StoreError> {
        Ok(())
    }

    fn documents(&mut self) -> Result<Option<BTreeMap<String, DocumentInfo>>, StoreError> {
        Ok(Some(BTreeMap::new()))
    }

    fn begin_start(&mut self, _: &str, _: &[ReplicaId]) -> Result<Option<Vec<ReplicaId>>, StoreError> {
        Ok(Some(Vec::new()))
    }

    fn commit_documents(&mut self, _: &[NamedBatch]) -> Result<(), StoreError> {
        drop(self.0.blocking_lock());
        Ok(())
    }
}

/// After a crash, the rights of a replica id that the store does not list would be stranded.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_gets_no_rights_before_its_store_lists_its_id() {
    let (ca, disk) = (Ca::generate("shop").unwrap(), Arc::new(tokio::sync::Mutex::new(())));
    let a = builder(&ca, "a", &[]).start().await.unwrap().open::<Shelf>("pens").await.unwrap();
    let stocked = a.update(|shelf| shelf.stock.add(10)).unwrap();
    let blocked = disk.lock().await;
    let b = builder(&ca, "b", &[a.local_addr()]).store(GatedStore(disk.clone())).start().await.unwrap();
    let b = b.open::<Shelf>("pens").await.unwrap();
    b.wait_for(&stocked.token, LIMIT).await.unwrap();
    for _ in 0..25 {
        assert!(!sell(&b));
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    drop(blocked);
    until("it gets rights", || sell(&b)).await;
}

/// Adds 12 units each to a JSON counter and a typed one, and waits for replication and eviction. Returns how many of
/// each the server can then sell while partitioned.
async fn units_sellable_alone(configure_peer: fn(HostBuilder) -> HostBuilder) -> (usize, usize) {
    let ca = Ca::generate("shop").unwrap();
    let a = builder(&ca, "a", &[]).keep_all().store(FaultyStore::default()).start().await.unwrap();
    let b = configure_peer(builder(&ca, "b", &[a.local_addr()])).start().await.unwrap();
    let open = async |host: &Host| {
        (host.open::<Json>("tea").await.unwrap(), host.open::<Shelf>("pens").await.unwrap())
    };
    let ((tea, pens), peer_handles) = (open(&a).await, open(&b).await);
    let kinds = Kinds::default().with("", Kind::Stock).unwrap();
    let token = tea.try_update(|tea| tea.with_kinds(&kinds).add(12)).unwrap().token;
    tea.replicated(&token, 1, LIMIT).await.unwrap();
    pens.replicated(&pens.update(|shelf| shelf.stock.add(12)).unwrap().token, 1, LIMIT).await.unwrap();
    drop((tea, pens, peer_handles));
    until("both rest", || a.resting() == 2).await;
    a.cut(None);
    let (tea, pens) = open(&a).await;
    let sells_tea = |_: &u8| tea.try_update(|tea| tea.add(-1)).is_ok();
    ((0..20).filter(sells_tea).count(), (0..20).filter(|_| sell(&pens)).count())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_json_counters_share_rights_and_only_with_a_durable_keep_all_host() {
    assert_eq!(units_sellable_alone(|host| host.keep_all().store(FaultyStore::default())).await, (6, 12));
    assert_eq!(units_sellable_alone(|device| device.store(FaultyStore::default())).await, (12, 12));
    assert_eq!(units_sellable_alone(HostBuilder::keep_all).await, (12, 12));
}
