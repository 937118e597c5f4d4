//! Hundreds of replicas that write once. Those without entries leave the id table of a document.

use crdt_core::clock::CausalContext;
use crdt_core::codec::Limits;
use crdt_core::{Delta, Doc, Dot, OrSet, Replica, ReplicaId, Text};

const INCARNATIONS: u64 = 400;

/// Returns the replica of an incarnation, with a pseudo-random id.
fn replica(incarnation: u64) -> Replica {
    Replica::new(ReplicaId::from_u128(u128::from(incarnation.wrapping_mul(0x9e37_79b9_7f4a_7c15))))
}

/// Each incarnation replaces the element of the previous one, except that every 50th element stays.
fn history() -> (Doc<OrSet<u8>>, Vec<Delta<OrSet<u8>>>) {
    let mut doc = Doc::<OrSet<u8>>::default();
    let element =
        |incarnation: u64| if incarnation.is_multiple_of(50) { (incarnation / 50) as u8 } else { 255 };
    let write = |start| doc.update(&mut replica(start), |set| set.insert(element(start)));
    let deltas = (0..INCARNATIONS).map(write).collect();
    (doc, deltas)
}

#[test]
fn a_late_copy_brings_no_entry_of_an_ended_replica_back() {
    let (mut doc, deltas) = history();
    let fingerprint = doc.fingerprint();
    for delta in deltas {
        assert!(!doc.merge(delta));
    }
    assert_eq!(doc.sorted(), [&0, &1, &2, &3, &4, &5, &6, &7, &255]);
    assert_eq!((doc.live_len(), doc.fingerprint()), (9, fingerprint));
    let all: CausalContext = (0..INCARNATIONS).map(|start| Dot::new(replica(start).id(), 1)).collect();
    assert_eq!((doc.context(), doc.stats().replicas, doc.stats().gaps), (all, INCARNATIONS as usize, 0));
}

#[test]
fn an_ended_replica_continues_after_its_last_dot() {
    let (mut doc, _) = history();
    let mut there = doc.clone();
    // A replica without a memory of its own dots.
    let delta = doc.update(&mut replica(7), |set| set.insert(100));
    assert_eq!(delta.entries(), [(Dot::new(replica(7).id(), 2), 100)]);
    assert!(there.merge(delta) && there.contains(&100));
    assert_eq!((there.last_seen(replica(7).id()), there.last_seen(replica(8).id())), (2, 1));
}

/// Nodes of the first release compare fingerprints, and there each replica has its own part of the sum.
#[test]
fn the_fingerprint_is_the_sum_of_those_of_the_replicas() {
    let (mut doc, _) = history();
    let _ = doc.update(&mut replica(7), |set| set.insert(100));
    let alone = |incarnation: u64| {
        let (mut me, mut alone) = (replica(incarnation), Doc::<OrSet<u8>>::default());
        let _ = alone.update(&mut me, |set| set.insert(0));
        if !doc.is_live(Dot::new(me.id(), 1)) {
            let _ = alone.update(&mut me, |set| set.remove(&0));
        }
        if incarnation == 7 {
            let _ = alone.update(&mut me, |set| set.insert(0));
        }
        alone.fingerprint()
    };
    assert_eq!(doc.fingerprint(), (0..INCARNATIONS).map(alone).fold(0, u128::wrapping_add));
}

#[test]
fn removals_of_ended_replicas_propagate_with_every_sync_method() {
    let (doc, deltas) = history();
    let old = || Doc::from(deltas[1].clone());
    let (mut by_state, mut by_digest, mut by_transfer, mut by_deltas) = (old(), old(), old(), old());
    by_state.merge_from(&doc);
    by_digest.merge(doc.delta_since(&by_digest.digest()));
    let mut transfer = doc.walk(&by_transfer.context(), 0);
    while let Some(chunk) = transfer.next_chunk(&doc, 30, usize::MAX, |_| 0) {
        by_transfer.merge(chunk);
    }
    for delta in deltas.iter().rev() {
        by_deltas.merge(delta.clone());
    }
    let by_bytes = Doc::decode(&doc.encode().unwrap(), &Limits::default()).unwrap();
    for there in [by_state, by_digest, by_transfer, by_deltas, by_bytes] {
        assert_eq!((there.live_len(), there.fingerprint()), (9, doc.fingerprint()));
        assert_eq!(there.encode(), doc.encode());
        assert!(doc.difference(&there).is_empty() && there.difference(&doc).is_empty());
    }
}

/// The replicas that stay get new positions in the table.
#[test]
fn a_text_keeps_its_order_while_its_writers_come_and_go() {
    let (mut here, mut there) = (Doc::<Text>::default(), Doc::<Text>::default());
    let mut expected = String::new();
    for incarnation in 0..INCARNATIONS {
        let (at, word) = (incarnation as usize * 7 % (expected.len() + 1), incarnation.to_string());
        expected.insert_str(at, &word);
        there.merge(here.update(&mut replica(incarnation), |text| text.insert(at, &word)));
        if expected.len() > 30 {
            expected.drain(..10);
            here.merge(there.update(&mut replica(incarnation + 1), |text| text.remove(0..10)));
        }
        assert_eq!((here.to_string(), there.to_string()), (expected.clone(), expected.clone()));
    }
    let decoded = Doc::<Text>::decode(&here.encode().unwrap(), &Limits::default()).unwrap();
    assert_eq!((decoded.to_string(), decoded.fingerprint()), (expected, there.fingerprint()));
}
