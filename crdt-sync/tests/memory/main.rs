//! The memory of nodes, measured by a counting allocator.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

mod budget;

use std::alloc::System;
use std::process::Command;
use std::time::Duration;

use cap::Cap;
use crdt_core::{Doc, Dot, GCounter, LwwMap, OrMap, OrSet, Replica, ReplicaId};
use crdt_sync::proto::{Config, Engine, Now, PeerId, Record, Stored};

#[global_allocator]
static HEAP: Cap<System> = Cap::new(System, usize::MAX);

/// Returns true in a process that runs this test alone. Otherwise runs the test in such a process, and returns false.
///
/// The allocator counts all threads. A lock is not enough, because the harness allocates when other tests begin or end.
fn run_isolated() -> bool {
    const ALONE: &str = "CRDT_SYNC_TEST_ALONE";
    if std::env::var_os(ALONE).is_some() {
        return true;
    }
    let thread = std::thread::current();
    let test = thread.name().expect("the harness names the thread after its test");
    let mut child = Command::new(std::env::current_exe().expect("the test itself can be run"));
    let output = child.args(["--exact", test, "--test-threads=1"]).env(ALONE, "1").output().expect("it runs");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(
        printed.contains("test result: ok. 1 passed"),
        "{printed}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    false
}

fn seed(number: u64) -> [u8; 32] {
    let mut seed = [0; 32];
    seed[..8].copy_from_slice(&number.to_le_bytes());
    seed
}

/// Small documents are common, so the fixed overhead of an engine matters.
#[test]
fn an_engine_with_one_key_takes_a_few_kilobytes() {
    if !run_isolated() {
        return;
    }
    // The harness can still allocate about 150 bytes after it has started the test. An average hides them.
    const ENGINES: u64 = 1_000;
    let mut engines = Vec::with_capacity(ENGINES as usize);
    let (now, before) = (Now::default(), HEAP.allocated());
    for number in 0..ENGINES {
        let engine = Engine::<LwwMap<String, u64>>::new(Config::new("small"), seed(number), now);
        let mut engine = Box::new(engine.expect("a configuration that works"));
        engine.update(now, |map| map.insert("key".into(), 1)).expect("a small write");
        while engine.poll_event().is_some() {}
        engines.push(engine);
    }
    let taken = (HEAP.allocated() - before) as u64 / ENGINES;
    assert!(taken <= 6_000, "{taken} bytes for each engine");
}

type Set = Engine<OrSet<u64>>;

/// Exchanges frames and datagrams between two engines for five simulated seconds.
fn exchange(a: &mut Set, b: &mut Set, link: PeerId, now: &mut Now) {
    for _ in 0..20 {
        let mut quiet = false;
        while !quiet {
            quiet = true;
            while let Some(frame) = a.poll_transmit(link, 65_536, *now) {
                b.handle_frame(link, &frame, *now).expect("an honest frame");
                quiet = false;
            }
            while let Some(frame) = b.poll_transmit(link, 65_536, *now) {
                a.handle_frame(link, &frame, *now).expect("an honest frame");
                quiet = false;
            }
            let (a_to_b, b_to_a) = (a.poll_datagram(link, *now), b.poll_datagram(link, *now));
            a_to_b
                .into_iter()
                .for_each(|bytes| b.handle_datagram(link, &bytes, *now).expect("an honest digest"));
            b_to_a
                .into_iter()
                .for_each(|bytes| a.handle_datagram(link, &bytes, *now).expect("an honest digest"));
        }
        *now = now.after(Duration::from_millis(250));
        a.handle_timeout(*now);
        b.handle_timeout(*now);
        while a.poll_event().is_some() || b.poll_event().is_some() {}
    }
}

/// The number of incarnations, each with its own replica id, in a long-lived cluster.
const IDS: u64 = 8_000;

/// Returns a node whose log has dropped almost all writes of `IDS` earlier incarnations. Each write replaced the
/// previous one.
fn old_node(config: &Config) -> Set {
    let (now, mut disk) = (Now::default(), Stored::default());
    let mut first = Set::recover(config.clone(), seed(0), now, &disk).expect("an empty store");
    disk.apply(&first.poll_persist().expect("the first state"));
    let mut doc = Doc::<OrSet<u64>>::default();
    for index in 0..IDS {
        let id = ReplicaId::from_u128(u128::from(index.wrapping_mul(0x9e37_79b9_7f4a_7c15)) << 64);
        let bytes = doc.update(&mut Replica::new(id), |set| set.insert(7)).encode().expect("a number");
        disk.records.push(Record { index, number: Dot::new(id, 1), bytes: bytes.into() });
    }
    Set::recover(config.clone(), seed(1), now, &disk).expect("its own store")
}

fn short_log() -> Config {
    let mut config = Config::new("many");
    (config.relay_delay, config.max_update_bytes, config.log_bytes) = (Duration::ZERO, 1_024, 1_024);
    config
}

/// The document, the applied updates and the updates that the log has dropped each take about 22 bytes for an id.
#[test]
fn inactive_replica_ids_use_little_memory_per_node() {
    if !run_isolated() {
        return;
    }
    let (now, mut disk) = (Now::default(), Stored::default());
    let mut new = Set::recover(short_log(), seed(2), now, &disk).expect("an empty store");
    let mut old = old_node(&short_log());
    old.connected(PeerId(0), "new", now);
    new.connected(PeerId(0), "old", now);
    exchange(&mut old, &mut new, PeerId(0), &mut { now });
    while let Some(batch) = new.poll_persist() {
        disk.apply(&batch);
        new.persisted(now);
    }
    let restarted = Set::recover(short_log(), seed(3), now, &disk).expect("its own store");
    for (name, node) in [("a node that joined", new), ("the same after a start", restarted)] {
        assert_eq!((node.status().replicas as u64, node.doc().sorted()), (IDS, vec![&7]), "{name}");
        let before = HEAP.allocated();
        drop(node);
        let taken = (before - HEAP.allocated()) as u64;
        assert!(taken <= 70 * IDS, "{name}: {} bytes for each id", taken / IDS);
    }
}

/// Each incarnation that writes adds a replica id. The node stores the inactive ids once for all peers.
#[test]
fn inactive_replica_ids_use_little_memory_per_peer() {
    if !run_isolated() {
        return;
    }
    let mut now = Now::default();
    let mut node = old_node(&short_log());
    let mut peer = Set::new(short_log(), seed(2), now).expect("a configuration that works");
    let link = PeerId(IDS);
    node.connected(link, "peer", now);
    peer.connected(link, "node", now);
    exchange(&mut node, &mut peer, link, &mut now);
    assert_eq!((node.status().replicas as u64, peer.vector()), (IDS, node.vector()));
    let before = HEAP.allocated();
    node.disconnected(link, now);
    let taken = before - HEAP.allocated();
    // Five flat vectors would take 200 bytes for each id.
    assert!(taken as u64 <= 10 * IDS, "{taken} bytes for {IDS} replica ids");
}

/// A server has many documents, and few of them are in use.
#[test]
fn an_evicted_document_uses_little_memory() {
    use crdt_sync::store::{DocumentInfo, MemoryStore, NamedBatch, Store};
    use crdt_sync::{Host, certs::Ca};

    const DOCUMENTS: u64 = 100_000;
    if !run_isolated() {
        return;
    }
    let mut store = MemoryStore::default();
    for at in 0..DOCUMENTS {
        let document =
            NamedBatch::new(format!("boards/{at}"), DocumentInfo::new(at, true), Default::default());
        store.commit_documents(&[document]).expect("there is memory");
    }
    let identity = Ca::generate("test").and_then(|ca| ca.issue("server")).expect("a name");
    let before = HEAP.allocated();
    let host = Host::builder().listen(([127, 0, 0, 1], 0).into()).identity(identity).store(store).keep_all();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let host = runtime.block_on(host.start()).expect("a host starts on loopback");
    let taken = HEAP.allocated() - before;
    assert_eq!(host.resting() as u64, DOCUMENTS);
    assert!(taken as u64 <= 190 * DOCUMENTS, "{taken} bytes");
}

/// The peer receives nothing during the first writes, so the log grows far beyond its usual length.
#[test]
fn heap_usage_grows_with_the_number_of_counters_not_increments() {
    if !run_isolated() {
        return;
    }
    let now = Now::default();
    let before = HEAP.allocated();
    let mut engine = Engine::<OrMap<u32, GCounter>>::new(Config::new("heap"), seed(1), now)
        .expect("the configuration is valid");
    engine.connected(PeerId(1), "slow", now);
    for number in 0..75_000 {
        if number == 70_000 {
            assert!(HEAP.allocated() - before > 12_000_000);
            engine.disconnected(PeerId(1), now);
        }
        engine.update(now, |hits| hits.entry(&(number % 1_000)).add(1)).expect("a small write");
        while engine.poll_event().is_some() {}
    }
    let taken = HEAP.allocated() - before;
    assert!(taken <= 10_000_000, "{taken} bytes");
}
