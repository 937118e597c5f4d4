//! Backups, restores, and the inspection of closed files.

use std::fs;
use std::path::Path;
use std::time::Duration;

use crdt_core::{BoundedCounter, Dot, LwwMap, ReplicaId};
#[cfg(feature = "host")]
use crdt_sync::Host;
use crdt_sync::certs::Ca;
use crdt_sync::proto::{Batch, Record, Snapshot};
use crdt_sync::status::Health;
use crdt_sync::store::{
    DifferenceKind, DiskFault, DocumentInfo, FaultyStore, NamedBatch, RedbStore, Store, StoreFault, StoreFile,
};
use crdt_sync::{GoneForGood, Node, Reason};

use crate::net::support::{fast_net, loopback, pace, reserved, until};

const LIMIT: Duration = Duration::from_secs(60);

/// Returns a batch with a state of one piece and one record, both of this size.
fn batch(index: u64, size: usize) -> Batch {
    let (mut batch, mut snapshot) = (Batch::default(), Snapshot::default());
    let bytes = vec![index as u8; size];
    (snapshot.first, snapshot.pieces, snapshot.keep_from) = (true, vec![bytes.clone(), vec![1]], Some(0));
    batch.records.push(Record {
        index,
        number: Dot::new(ReplicaId::from_u128(7), index + 1),
        bytes: bytes.into(),
    });
    (batch.snapshot, batch.members) = (Some(snapshot), Some(vec![index as u8]));
    batch
}

fn filled_store(path: &Path, size: usize) -> RedbStore {
    let mut store = RedbStore::open(path).unwrap();
    store.commit(&batch(0, size)).unwrap();
    let named = [("a", 1), ("b", 2)]
        .map(|(name, n)| NamedBatch::new(name, DocumentInfo::new(n, n == 1), batch(n, size)));
    store.commit_documents(&named).unwrap();
    store
}

fn content(store: &mut RedbStore) -> impl PartialEq + use<> {
    let named =
        ["a", "b"].map(|name| (store.load_document(name).unwrap(), store.document_members(name).unwrap()));
    (store.load().unwrap(), store.members().unwrap(), store.documents().unwrap(), named)
}

fn file_count(dir: &Path) -> usize {
    fs::read_dir(dir).unwrap().count()
}

#[test]
fn a_backup_is_a_consistent_snapshot_despite_concurrent_commits() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = filled_store(&dir.path().join("store"), 1_100_000);
    let (before, backup) = (content(&mut store), store.begin_backup().unwrap().unwrap());
    let (size, mut bytes, mut blocks) = (backup.size().unwrap(), Vec::new(), 0);
    let commit = |_| {
        blocks += 1;
        if blocks % 25 == 1 {
            store.commit(&batch(blocks, 100_000)).unwrap();
        }
    };
    assert_eq!(backup.write_to(&mut bytes, commit), Ok(size));
    assert_eq!((bytes.len() as u64, file_count(dir.path())), (size, 1));
    let (restored, copied, mut read) = (dir.path().join("restored"), dir.path().join("copied"), 0);
    RedbStore::restore(&bytes[..], &restored, |bytes| read = bytes).unwrap();
    assert_eq!(read, size);
    assert!(RedbStore::restore(&bytes[..], &restored, |_| {}).unwrap_err().to_string().contains("exists"));
    fs::write(&copied, bytes).unwrap();
    fs::write(dir.path().join("copied.making"), "the rest of an interrupted import").unwrap();
    for path in [&restored, &copied, &copied] {
        assert!(content(&mut RedbStore::open(path).unwrap()) == before);
    }
}

#[test]
fn a_truncated_or_corrupt_backup_is_rejected_and_left_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let (path, mut bytes) = (dir.path().join("store"), Vec::new());
    drop(filled_store(&path, 3));
    StoreFile::open(&path).unwrap().into_backup().write_to(&mut bytes, |_| {}).unwrap();
    let truncated = (1..bytes.len()).map(|length| bytes[..length].to_vec());
    let corrupted = (16..bytes.len()).map(|at| [&bytes[..at], &[bytes[at] ^ 4], &bytes[at + 1..]].concat());
    for (count, bad) in truncated.chain(corrupted).chain([[&bytes[..], &[0]].concat()]).enumerate() {
        fs::write(&path, &bad).unwrap();
        let mut errors = vec![StoreFile::open(&path).unwrap_err()];
        if count % 64 == 0 {
            errors.push(RedbStore::open(&path).unwrap_err());
            errors.push(RedbStore::restore(&bad[..], dir.path().join("new"), |_| {}).unwrap_err());
        }
        assert!(errors.iter().all(|error| matches!(error.fault, StoreFault::BadBackup { .. })), "{errors:?}");
        assert_eq!((fs::read(&path).unwrap(), file_count(dir.path())), (bad, 1));
    }
}

#[cfg(unix)]
#[test]
fn the_file_of_a_crashed_node_is_read_without_a_change_and_new_files_are_private() {
    use std::os::unix::fs::PermissionsExt;

    let dir = tempfile::tempdir().unwrap();
    let at = |name| dir.path().join(name);
    assert!(StoreFile::open(at("missing")).is_err() && RedbStore::compact_file(at("missing")).is_err());
    assert_eq!(file_count(dir.path()), 0);
    let mut store = filled_store(&at("store"), 5_000);
    assert_eq!(StoreFile::open(at("store")).unwrap_err().fault, StoreFault::InUse);
    let crashed = fs::read(at("store")).unwrap();
    fs::write(at("crashed"), &crashed).unwrap();
    let file = StoreFile::open(at("crashed")).unwrap();
    assert_eq!(RedbStore::open(at("crashed")).unwrap_err().fault, StoreFault::InUse);
    file.into_backup().save(at("backup"), |_| {}).unwrap();
    assert!(fs::read(at("crashed")).unwrap() == crashed);
    // Backups of version 0.1.1 have the same format as the file of a crashed node.
    RedbStore::restore(&crashed[..], at("restored"), |_| {}).unwrap();
    let sizes = RedbStore::compact_file(at("restored")).unwrap();
    assert_eq!(sizes.after, at("restored").metadata().unwrap().len());
    for name in ["store", "backup", "restored"] {
        assert_eq!(at(name).metadata().unwrap().permissions().mode() & 0o777, 0o600, "{name}");
    }
    for name in ["backup", "restored"] {
        assert!(content(&mut RedbStore::open(at(name)).unwrap()) == content(&mut store), "{name}");
    }
}

#[test]
fn a_backup_removes_the_part_file_of_a_killed_one_and_no_other_file() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name| dir.path().join(name);
    let mut store = filled_store(&at("store"), 100_000);
    let [running, next] = [(); 2].map(|()| store.begin_backup().unwrap().unwrap());
    fs::write(at(".video.part"), "the download of another program").unwrap();
    let mut next = Some(next);
    let start_next = |_| {
        let Some(next) = next.take() else { return };
        // A copy has no lock, like the file of a killed process.
        fs::copy(at(".tuesday.part"), at(".monday.part")).unwrap();
        next.save(at("wednesday"), |_| {}).unwrap();
    };
    running.save(at("tuesday"), start_next).unwrap();
    let mut names: Vec<_> = fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, [".video.part", "store", "tuesday", "wednesday"]);
    assert!(fs::read(at("tuesday")).unwrap() == fs::read(at("wednesday")).unwrap());
}

#[cfg(feature = "host")]
async fn host(path: &Path) -> Host {
    let host = Host::builder().listen("127.0.0.1:0".parse().unwrap());
    let host = host.identity(Ca::generate("shop").unwrap().issue("tokyo").unwrap());
    host.store(RedbStore::open(path).unwrap()).start().await.unwrap()
}

#[cfg(feature = "host")]
async fn write(host: &Host, name: &str, size: usize) {
    let document = host.open::<LwwMap<u8, String>>(name).await.unwrap();
    let written = document.update(|map| map.insert(0, "x".repeat(size))).unwrap();
    document.durable(&written.token, LIMIT).await.unwrap();
}

#[tokio::test]
#[cfg(feature = "host")]
async fn closed_files_are_checked_and_compared_by_document() {
    let dir = tempfile::tempdir().unwrap();
    let (path, copy) = (dir.path().join("store"), dir.path().join("backup"));
    let tokyo = host(&path).await;
    write(&tokyo, "changed", 1).await;
    write(&tokyo, "same", 1).await;
    tokyo.back_up(&copy).await.unwrap();
    write(&tokyo, "changed", 2).await;
    write(&tokyo, "new", 1).await;
    tokyo.shutdown().await;
    let garbage = NamedBatch::new("torn", DocumentInfo::default(), batch(9, 9));
    RedbStore::open(&path).unwrap().commit_documents(&[garbage]).unwrap();
    let (mut store, mut backup) = (StoreFile::open(&path).unwrap(), StoreFile::open(&copy).unwrap());
    let checks = store.check().unwrap();
    let checks: Vec<_> =
        checks.iter().map(|it| (it.name.as_str(), it.updates, it.damage.is_some())).collect();
    assert_eq!(checks, [("changed", 2, false), ("new", 1, false), ("same", 1, false), ("torn", 0, true)]);
    let found: Vec<_> =
        backup.compare(&mut store).unwrap().into_iter().map(|it| (it.name, it.kind)).collect();
    let changed = ("changed".to_owned(), DifferenceKind::Differs { only_here: 0, only_there: 1 });
    assert_eq!(found[..2], [changed, ("new".to_owned(), DifferenceKind::OnlyThere)]);
    assert!(matches!(found[2..], [(_, DifferenceKind::DamagedThere(_))]), "{found:?}");
}

#[tokio::test]
#[cfg(feature = "host")]
async fn ten_small_documents_stay_small_in_the_file_after_thousands_of_writes() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let tokyo = host(&path).await;
    for round in 0..100 {
        let name = format!("busy/{}", round % 10);
        let document = tokyo.open::<LwwMap<u8, String>>(&name).await.unwrap();
        for _ in 0..19 {
            document.update(|map| map.insert(0, "y".repeat(2_000))).unwrap();
        }
        write(&tokyo, &name, 2_000).await;
    }
    // Leaves each document at a different distance from its next snapshot.
    for n in 0..10 {
        for _ in 0..3 * n {
            write(&tokyo, &format!("busy/{n}"), 2_000).await;
        }
    }
    tokyo.shutdown().await;
    let checks = StoreFile::open(&path).unwrap().check().unwrap();
    assert_eq!(checks.len(), 10);
    for (n, check) in (0..).zip(checks) {
        assert_eq!((check.updates, &check.damage), (200 + 3 * n, &None));
        assert!(check.bytes < 55_000, "{} bytes of over 400,000 written", check.bytes);
    }
    let size = path.metadata().unwrap().len();
    assert!(size <= 2_000_000, "{size} bytes");
}

#[tokio::test]
async fn a_backup_over_its_original_has_no_rights() {
    let dir = tempfile::tempdir().unwrap();
    let (path, copy) = (dir.path().join("store"), dir.path().join("backup"));
    let start = async |is_moved| {
        let node = Node::<BoundedCounter>::builder().listen("127.0.0.1:0".parse().unwrap());
        let node = node.identity(Ca::generate("shop").unwrap().issue("tokyo").unwrap());
        node.store(RedbStore::options().moved(is_moved).open(&path).unwrap()).start().await.unwrap()
    };
    let tokyo = start(false).await;
    tokyo.durable(&tokyo.update(|stock| stock.add(100)).unwrap().token, LIMIT).await.unwrap();
    tokyo.back_up(&copy).await.unwrap();
    tokyo.try_update(|stock| stock.sub(60)).unwrap();
    tokyo.shutdown().await;
    assert_eq!(StoreFile::open(&copy).unwrap().check().unwrap()[0].updates, 1);
    for (is_moved, rights) in [(false, 0), (true, 100)] {
        fs::write(&path, fs::read(&copy).unwrap()).unwrap();
        let tokyo = start(is_moved).await;
        assert_eq!(tokyo.update(|stock| (stock.value(), stock.rights())).unwrap().value, (100, rights));
        tokyo.shutdown().await;
    }
}

#[tokio::test]
#[cfg(feature = "host")]
async fn only_the_last_incarnation_holds_rights() {
    let dir = tempfile::tempdir().unwrap();
    for left in [75, 50, 25, 0] {
        let tokyo = host(&dir.path().join("store")).await;
        let stock = tokyo.open::<BoundedCounter>("stock").await.unwrap();
        stock.update(|stock| stock.add(if left == 75 { 100 } else { 0 })).unwrap();
        stock.try_update(|stock| stock.sub(25)).unwrap();
        let local_id = stock.status().unwrap().engine.replica.unwrap();
        let expected = if left > 0 { vec![(local_id, left)] } else { vec![] };
        assert_eq!(stock.read(|stock| (stock.holders(), stock.rights(local_id))), Ok((expected, left)));
        tokyo.shutdown().await;
    }
}

/// The restored store does not list the incarnation that spent rights. Its stale membership entry must not replace the
/// entry that lists this incarnation.
#[tokio::test(start_paused = true)]
async fn the_retirement_of_a_restored_node_returns_only_its_unsold_units() {
    type Shop = Node<BoundedCounter>;
    pace();
    let (ca, dir) = (Ca::generate("shop").unwrap(), tempfile::tempdir().unwrap());
    let (file, backup) = (dir.path().join("a"), dir.path().join("backup"));
    let builder = |name| Shop::builder().listen(loopback()).identity(ca.issue(name).unwrap()).net(fast_net());
    let sell = |node: &Shop, amount| node.try_update(|stock| stock.sub(amount)).is_ok();
    let b = builder("b").start().await.unwrap();
    let start = async |is_linked: bool| {
        let a = builder("a").peers(is_linked.then(|| b.local_addr()));
        a.store(RedbStore::open(&file).unwrap()).start().await.unwrap()
    };
    let stop = async |a: Shop| {
        // Gives the nodes time to exchange their membership lists.
        tokio::time::sleep(Duration::from_millis(500)).await;
        a.shutdown().await;
    };
    let a = start(true).await;
    let token = a.update(|stock| stock.add(100)).unwrap().token;
    a.durable(&token, LIMIT).await.unwrap();
    a.back_up(&backup).await.unwrap();
    stop(a).await;
    let a = start(true).await;
    assert!(sell(&a, 60));
    b.wait_for(&a.token().unwrap(), LIMIT).await.unwrap();
    stop(a).await;

    fs::write(&file, fs::read(&backup).unwrap()).unwrap();
    let a = start(false).await;
    a.update(|stock| stock.add(0)).unwrap();
    stop(a).await;
    let a = start(true).await;
    a.wait_for(&b.token().unwrap(), LIMIT).await.unwrap();
    stop(a).await;
    until("it is retired", || b.retire("a", GoneForGood).is_ok()).await;
    until("the rights have moved", || sell(&b, 1)).await;
    assert_eq!(std::iter::repeat_with(|| sell(&b, 1)).take_while(|sold| *sold).count(), 39);
    assert_eq!(b.read(|stock| stock.holders()), Ok(vec![]));
}

#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn a_restored_host_names_its_stranded_rights_and_reclaims_them_once() {
    pace();
    let (ca, dir) = (Ca::generate("shop").unwrap(), tempfile::tempdir().unwrap());
    let builder = |name| Host::builder().listen(loopback()).identity(ca.issue(name).unwrap()).net(fast_net());
    let b = builder("b").start().await.unwrap();
    let start = async |file: &str, is_moved: bool, name: &str| {
        let store = RedbStore::options().moved(is_moved).open(dir.path().join(file)).unwrap();
        let a = builder("a").peers([b.local_addr()]).store(store).start().await.unwrap();
        a.open::<BoundedCounter>(name).await.unwrap()
    };
    let rights = |stock: &Node<BoundedCounter>| stock.update(|stock| stock.rights()).unwrap().value;
    for (name, restored) in [("pens", "backup"), ("ink", "empty")] {
        let remote = b.open::<BoundedCounter>(name).await.unwrap();
        let a = start(name, false, name).await;
        a.replicated(&a.update(|stock| stock.add(100)).unwrap().token, 1, LIMIT).await.unwrap();
        a.back_up(dir.path().join(if restored == "backup" { restored } else { "unused" })).await.unwrap();
        a.replicated(&a.try_update(|stock| stock.sub(60)).unwrap().token, 1, LIMIT).await.unwrap();
        a.host().shutdown().await;

        let a = start(restored, false, name).await;
        let stranded = || a.readiness().reasons.contains(&Reason::RightsStranded { rights: 40 });
        until("the rights are named", stranded).await;
        assert_eq!(rights(&a), 0);
        a.reclaim_rights(GoneForGood).unwrap();
        until("the rights are back", || rights(&a) == 40 && !stranded()).await;
        remote.wait_for(&a.try_update(|stock| stock.sub(10)).unwrap().token, LIMIT).await.unwrap();
        a.host().shutdown().await;

        for is_moved in [false, true] {
            let a = start(restored, is_moved, name).await;
            assert_eq!(rights(&a), 30, "{restored}, {is_moved}");
            a.host().shutdown().await;
        }
    }
}

#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn a_backup_includes_writes_that_await_their_group_commit() {
    pace();
    let dir = tempfile::tempdir().unwrap();
    let options = crdt_sync::store::RedbOptions::default().longest_wait(Duration::from_secs(600));
    let identity = Ca::generate("shop").unwrap().issue("a").unwrap();
    let host = Host::builder().listen(loopback()).identity(identity).net(fast_net());
    let host = host.store(options.open(dir.path().join("a")).unwrap()).start().await.unwrap();
    let prices = host.open::<LwwMap<String, u32>>("prices").await.unwrap();
    prices.update(|prices| prices.insert("tea".to_owned(), 3)).unwrap();
    host.back_up(dir.path().join("backup")).await.unwrap();
    let checks = StoreFile::open(dir.path().join("backup")).unwrap().check().unwrap();
    assert_eq!(
        checks.iter().map(|check| (check.name.as_str(), check.updates)).collect::<Vec<_>>(),
        [("prices", 1)]
    );
}

#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn a_host_that_may_lack_data_gives_no_backup() {
    pace();
    let (dir, ca) = (tempfile::tempdir().unwrap(), Ca::generate("shop").unwrap());
    let builder = |name| {
        let mut net = fast_net();
        net.drain_timeout = Duration::from_millis(300);
        Host::builder().listen(loopback()).identity(ca.issue(name).unwrap()).net(net).keep_all()
    };
    let assert_no_backup = async |host: &Host, why: &str| {
        let fault = host.back_up(dir.path().join("backup")).await.unwrap_err().fault;
        assert!(matches!(&fault, StoreFault::Incomplete { reason } if reason.contains(why)), "{fault}");
        assert_eq!(host.begin_backup().await.unwrap_err().fault, fault);
        assert!(!dir.path().join("backup").exists());
    };
    let joining = builder("a").must_join().peers([reserved()]);
    let joining = joining.store(RedbStore::open(dir.path().join("a")).unwrap()).start().await.unwrap();
    assert_no_backup(&joining, "its peers").await;
    joining.begin_partial_backup().await.unwrap().save(dir.path().join("forced"), |_| {}).unwrap();

    let disk = FaultyStore::default();
    let failing = builder("b").store(disk.clone()).start().await.unwrap();
    let prices = failing.open::<LwwMap<String, u32>>("prices").await.unwrap();
    disk.fail(Some(DiskFault::Full));
    prices.update(|prices| prices.insert("tea".to_owned(), 3)).unwrap();
    until("the failure", || failing.status().health != Health::Healthy).await;
    assert_no_backup(&failing, "its store fails").await;
}

#[tokio::test(start_paused = true)]
#[cfg(feature = "host")]
async fn restore_as_new_keeps_expiry_times_and_counters_but_no_members() {
    pace();
    let (dir, ca) = (tempfile::tempdir().unwrap(), Ca::generate("shop").unwrap());
    let start = async |name, file: &str, peer: Option<&Host>| {
        let host =
            Host::builder().listen(loopback()).identity(ca.issue(name).unwrap()).net(fast_net()).keep_all();
        let host =
            host.peers(peer.map(Host::local_addr)).store(RedbStore::open(dir.path().join(file)).unwrap());
        host.start().await.unwrap()
    };
    let a = start("a", "a", None).await;
    let b = start("b", "b", Some(&a)).await;
    a.deletions_replicated(1, LIMIT).await.unwrap();
    until("it can delete", || a.check_deletion().is_ok()).await;
    b.shutdown().await;
    for name in ["eu/tea", "eu/gone", "am/tea"] {
        a.open::<BoundedCounter>(name).await.unwrap().update(|stock| stock.add(40)).unwrap();
        assert!(a.expire(name, Some(Duration::from_secs(3_600))).await.unwrap());
    }
    assert!(a.delete("eu/gone").await.unwrap());
    let deadline = a.expires_at("eu/tea");
    a.shutdown().await;

    let backup = StoreFile::open(dir.path().join("a")).unwrap().into_backup();
    backup.restore_as_new(dir.path().join("new"), &["eu/"]).unwrap();
    let a = start("a", "new", None).await;
    assert_eq!((a.documents(), a.tombstone_count()), (vec!["eu/tea".to_owned()], 1));
    assert!(deadline.is_some() && a.expires_at("eu/tea") == deadline);
    assert_eq!(a.check_deletion(), Ok(()));
    assert!(a.status().peers.is_empty() && a.members().is_empty());
    let tea = a.open::<BoundedCounter>("eu/tea").await.unwrap();
    assert!(tea.try_update(|stock| stock.sub(1)).is_err(), "a copy has no rights");
    tea.reclaim_rights(GoneForGood).unwrap();
    until("all units sell", || tea.try_update(|stock| stock.sub(40)).is_ok()).await;
}

#[test]
fn a_copy_of_a_confirmed_file_is_not_confirmed() {
    let dir = tempfile::tempdir().unwrap();
    let [original, copy] = ["original", "copy"].map(|name| dir.path().join(name));
    let mut store = RedbStore::open(&original).unwrap();
    assert!(!store.is_confirmed());
    store.confirm().unwrap();
    store.commit(&batch(0, 10)).unwrap();
    drop(store);
    fs::copy(&original, &copy).unwrap();
    assert_eq!([original, copy].map(|path| RedbStore::open(path).unwrap().is_confirmed()), [true, false]);
}
