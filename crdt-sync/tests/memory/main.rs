//! The memory of nodes, measured by a counting allocator.

use std::alloc::System;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cap::Cap;
use crdt_core::{LwwMap, OrSet};
use crdt_sync::proto::{Config, Engine, Now, PeerId};

#[global_allocator]
static HEAP: Cap<System> = Cap::new(System, usize::MAX);

/// The tests run one after the other, because they share one heap.
fn turn() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

fn seed(number: u64) -> [u8; 32] {
    let mut seed = [0; 32];
    seed[..8].copy_from_slice(&number.to_le_bytes());
    seed
}

/// Many documents have a few keys.
#[test]
fn an_engine_with_one_key_takes_a_few_kilobytes() {
    let _turn = turn();
    let (now, before) = (Now::default(), HEAP.allocated());
    let engine = Engine::<LwwMap<String, u64>>::new(Config::new("small"), seed(1), now);
    let mut engine = Box::new(engine.expect("a configuration that works"));
    engine.update(now, |map| map.insert("key".into(), 1)).expect("a small write");
    while engine.poll_event().is_some() {}
    let taken = HEAP.allocated() - before;
    assert!(taken <= 6_000, "{taken} bytes");
}

type Set = Engine<OrSet<u64>>;

/// Lets two engines talk until both are silent, and then for some seconds.
fn talk(a: &mut Set, b: &mut Set, link: PeerId, now: &mut Now) {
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
            let (there, back) = (a.poll_datagram(link, *now), b.poll_datagram(link, *now));
            there
                .into_iter()
                .for_each(|bytes| b.handle_datagram(link, &bytes, *now).expect("an honest digest"));
            back.into_iter()
                .for_each(|bytes| a.handle_datagram(link, &bytes, *now).expect("an honest digest"));
        }
        *now = now.after(Duration::from_millis(250));
        a.handle_timeout(*now);
        b.handle_timeout(*now);
        while a.poll_event().is_some() || b.poll_event().is_some() {}
    }
}

/// Each start of a node that writes adds a replica id. The node stores the quiet ids once for all peers.
#[test]
fn a_peer_takes_little_for_replica_ids_that_are_quiet() {
    const IDS: u64 = 2_000;
    let _turn = turn();
    let mut now = Now::default();
    let mut config = Config::new("many");
    config.relay_delay = Duration::ZERO;
    let engine = |number| Set::new(config.clone(), seed(number), now).expect("a configuration that works");
    let (mut node, mut peer) = (engine(1), engine(2));
    for start in 0..IDS {
        // A node that starts, writes once and is gone.
        let (mut pod, link) = (engine(100 + start), PeerId(start));
        pod.update(now, |set| set.insert(start)).expect("a small write");
        node.connected(link, "pod", now);
        pod.connected(link, "node", now);
        let (there, back) = (pod.poll_transmit(link, 65_536, now), node.poll_transmit(link, 65_536, now));
        node.handle_frame(link, &there.expect("a hello"), now).expect("an honest hello");
        pod.handle_frame(link, &back.expect("a hello"), now).expect("an honest hello");
        while let Some(frame) = pod.poll_transmit(link, 65_536, now) {
            node.handle_frame(link, &frame, now).expect("an honest frame");
            if !node.doc().contains(&start) {
                let vector = node.poll_transmit(link, 65_536, now).expect("the rest of a long vector");
                pod.handle_frame(link, &vector, now).expect("an honest frame");
            }
        }
        node.disconnected(link, now);
        while node.poll_event().is_some() {}
    }
    let link = PeerId(IDS);
    node.connected(link, "peer", now);
    peer.connected(link, "node", now);
    talk(&mut node, &mut peer, link, &mut now);
    assert_eq!((node.status().replicas as u64, peer.vector()), (IDS, node.vector()));
    let before = HEAP.allocated();
    node.disconnected(link, now);
    let taken = before - HEAP.allocated();
    // Five flat vectors would take 200 bytes for each id. The forwarding rule remembers 1,024 writers at most.
    let forwarding = 50 * 1_024;
    assert!(taken as u64 <= 10 * IDS + forwarding, "{taken} bytes for {IDS} replica ids");
}

/// A server has many documents, and few of them are in use.
#[cfg(feature = "quic")]
#[test]
fn a_resting_document_takes_little_memory() {
    use crdt_sync::store::{DocumentInfo, MemoryStore, NamedBatch, Store};
    use crdt_sync::{Host, certs::Ca};

    const DOCUMENTS: u64 = 100_000;
    let _turn = turn();
    let mut store = MemoryStore::default();
    for at in 0..DOCUMENTS {
        let document =
            NamedBatch::new(format!("boards/{at}"), DocumentInfo::new(at, true), Default::default());
        store.commit_documents(&[document]).expect("there is memory");
    }
    let identity = Ca::generate("test").and_then(|ca| ca.issue("server")).expect("a name");
    let before = HEAP.allocated();
    let host = Host::builder().listen(([127, 0, 0, 1], 0).into()).identity(identity).store(store).keep_all();
    // Its end frees the memory of all tasks before the next test counts.
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let host = runtime.block_on(host.start()).expect("a host starts on loopback");
    let taken = HEAP.allocated() - before;
    assert_eq!(host.resting() as u64, DOCUMENTS);
    assert!(taken as u64 <= 160 * DOCUMENTS, "{taken} bytes");
}
