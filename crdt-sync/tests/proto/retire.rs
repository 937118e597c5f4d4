//! Members that an operator has retired, and causal stability among the remaining ones.

use std::time::Duration;

use crdt_core::{BoundedCounter, Doc, LwwMap, Replica, ReplicaId};
use crdt_sync::proto::{Blocker, Event, GoneForGood, MemberState, PeerError, PeerId, RetireError};
use crdt_sync::store::{FaultyStore, Store};

use crate::proto::lab::{BUDGET, Lab, config, named};

const MINUTE: Duration = Duration::from_secs(60);

type Settings = LwwMap<u64, u64>;

/// Returns linked nodes with these names.
fn lab<T: crdt_core::codec::Wire>(names: &[&'static str]) -> Lab<T> {
    let mut lab = Lab::<T>::new(&[], &config());
    names.iter().for_each(|name| lab.start(name, &named(name)));
    for (index, one) in names.iter().enumerate() {
        names[..index].iter().for_each(|other| lab.connect(one, other));
    }
    lab.settle();
    lab
}

fn retire<T: crdt_core::codec::Wire>(lab: &mut Lab<T>, node: &str, member: &str) -> Result<(), RetireError> {
    let now = lab.now;
    lab.engine(node).retire(member, GoneForGood, now)
}

fn away(name: &str) -> Blocker {
    Blocker::Away { name: name.to_owned() }
}

#[test]
fn all_members_reject_a_retired_name_even_after_a_full_restart() {
    let mut disks = [(); 3].map(|()| FaultyStore::default());
    let mut lab = lab::<Settings>(&["d"]);
    for (name, disk) in ["a", "b", "c"].into_iter().zip(&disks) {
        lab.start_from(name, &named(name), disk);
        lab.connect(name, "d");
    }
    lab.connect("a", "b");
    lab.connect("b", "c");
    lab.settle();
    assert_eq!(retire(&mut lab, "a", "d"), Err(RetireError::Linked { name: "d".to_owned() }));
    assert_eq!(retire(&mut lab, "a", "e"), Err(RetireError::Unknown { name: "e".to_owned() }));
    assert_eq!(retire(&mut lab, "a", "a"), Err(RetireError::Own { name: "a".to_owned() }));
    lab.stop("d");
    assert_eq!(retire(&mut lab, "a", "d"), Ok(()));
    lab.settle();
    assert_eq!(retire(&mut lab, "b", "d"), Ok(()), "it is retired already");
    let is_retirement =
        |event: &Event| matches!(event, Event::Member(it) if it.state == MemberState::Retired);
    assert!(lab.events("c").iter().any(is_retirement));
    for (name, disk) in ["a", "b", "c"].into_iter().zip(&disks) {
        lab.persist(name, disk);
        lab.stop(name);
    }
    lab.start("d", &named("d"));
    for (name, disk) in ["a", "b", "c"].into_iter().zip(&mut disks) {
        lab.start_from(name, &named(name), disk);
        lab.engine(name).recall(&disk.members().unwrap()).expect("a good disk");
        lab.connect(name, "d");
        let rejection = lab.engine(name).poll_refused().map(|(_, error)| error);
        assert_eq!(rejection, Some(PeerError::Retired { name: "d".to_owned() }));
    }
}

#[test]
fn a_link_to_a_member_that_another_node_retires_ends() {
    let mut lab = lab::<Settings>(&["a", "b", "c"]);
    lab.disconnect("a", "c");
    assert_eq!(retire(&mut lab, "a", "c"), Ok(()));
    let peer = lab.peer("b", "c");
    lab.send_one("a", "b");
    let rejection = lab.engine("b").poll_refused();
    assert_eq!(rejection, Some((peer, PeerError::Retired { name: "c".to_owned() })));
}

/// The store of a retired member can have updates that would bring removed keys back, or use rights again.
#[test]
fn the_store_of_a_retired_member_is_rejected_under_another_name() {
    let mut lab = lab::<Settings>(&["a", "b"]);
    let (mut disk, now) = (FaultyStore::default(), lab.now);
    lab.stop("b");
    lab.recover("b", &named("b"), &disk.content());
    lab.connect("a", "b");
    lab.settle();
    lab.engine("b").update(now, |map| map.insert(1, 1)).unwrap();
    lab.persist("b", &disk);
    lab.stop("b");
    assert_eq!(retire(&mut lab, "a", "b"), Ok(()));
    lab.start_from("new", &named("new"), &disk);
    lab.engine("new").recall(&disk.members().unwrap()).expect("a good disk");
    lab.connect("a", "new");
    for (from, to) in [("a", "new"), ("new", "a")] {
        lab.enqueue(from, to, 1);
        lab.deliver(from, to, 1);
    }
    assert_eq!(lab.enqueue("new", "a", 1), 1);
    let first = lab.dequeue("new", "a");
    let result = lab.inject("new", "a", &first);
    assert_eq!(result, Err(PeerError::RetiredStore { name: "b".to_owned() }));
    assert!(lab.engine("a").doc().is_empty(), "it brought nothing");
}

#[test]
fn the_rights_of_retired_members_are_reclaimed_after_a_stability_round() {
    let mut lab = lab::<BoundedCounter>(&["a", "b", "c", "d"]);
    let now = lab.now;
    lab.engine("a").update(now, |stock| stock.add(100)).unwrap();
    lab.engine("d").update(now, |stock| stock.add(11)).unwrap();
    lab.settle();
    lab.stop("a");
    assert_eq!(retire(&mut lab, "b", "a"), Ok(()));
    lab.stop("c");
    lab.run_for(MINUTE);
    assert_eq!(lab.engine("b").status().blockers, [away("c")]);
    let now = lab.now;
    assert!(lab.engine("b").try_update(now, |stock| stock.sub(100)).is_err(), "c may have seen sales");

    // The successor is retired before it has the rights, so its own successor gets them.
    lab.stop("b");
    assert_eq!(retire(&mut lab, "d", "b"), Ok(()));
    assert_eq!(retire(&mut lab, "d", "c"), Ok(()));
    lab.run_for(MINUTE);
    assert_eq!(lab.engine("d").status().blockers, []);
    let now = lab.now;
    assert!(lab.engine("d").try_update(now, |stock| stock.sub(112)).is_err());
    lab.engine("d").try_update(now, |stock| stock.sub(111)).expect("all rights are here");
}

#[test]
fn tombstones_are_collected_when_every_member_has_the_removal() {
    let mut lab = lab::<Settings>(&["a", "b", "c"]);
    for key in 0..1_000 {
        let now = lab.now;
        lab.engine("b").update(now, |map| map.insert(key, key)).unwrap();
    }
    lab.settle();
    lab.stop("c");
    let now = lab.now;
    lab.engine("a").update(now, |map| map.retain(|key, _| *key < 10)).unwrap();
    lab.run_for(10 * MINUTE);
    assert_eq!(lab.engine("b").doc().stats().live, 1_000, "c may bring an older write");
    assert_eq!(lab.engine("b").status().blockers, [away("c")]);
    lab.start("c", &named("c"));
    lab.connect("a", "c");
    lab.connect("b", "c");
    lab.run_for(MINUTE);
    for name in ["a", "b", "c"] {
        let doc = lab.engine(name).doc();
        assert_eq!((doc.len(), doc.stats().live), (10, 10), "{name}");
    }
}

/// A hundred thousand keys come and go, and a thousand stay.
#[test]
fn a_garbage_collected_map_is_about_as_small_as_a_new_one() {
    let mut lab = lab::<Settings>(&["a", "b"]);
    for first in (0..100_000).step_by(1_000) {
        let now = lab.now;
        let written = lab.engine("a").update(now, |map| {
            map.retain(|_, _| false);
            map.extend((first..first + 1_000).map(|key| (key, key)));
        });
        written.expect("a write below the limit");
        lab.settle();
    }
    assert_eq!(lab.engine("b").doc().stats().live, 100_000);
    lab.run_for(2 * MINUTE);
    let mut fresh = Doc::<Settings>::default();
    let mut replica = Replica::new(ReplicaId::from_u128(1));
    let _ = fresh.update(&mut replica, |map| map.extend((99_000..100_000).map(|key| (key, key))));
    for name in ["a", "b"] {
        let doc = lab.engine(name).doc();
        assert_eq!(doc.sorted(), fresh.sorted());
        let (memory, bytes) = (doc.stats().bytes, doc.encode_content().expect("numbers").len());
        let (new_memory, new_bytes) = (fresh.stats().bytes, fresh.encode_content().expect("numbers").len());
        assert!(memory * 5 <= new_memory * 6, "{name}: {memory} bytes of memory, {new_memory} for a new map");
        assert!(bytes * 5 <= new_bytes * 6, "{name}: {bytes} bytes, {new_bytes} for a new map");
    }
}

/// Nodes of version 0.1.0 keep no roster, so an unlisted member may exist and be unreachable.
#[test]
fn an_old_node_or_store_blocks_garbage_collection_until_a_retirement() {
    let mut lab = lab::<Settings>(&["a", "b"]);
    lab.start("old", &config());
    lab.connect("old", "b");
    let now = lab.now;
    lab.engine("a").update(now, |map| map.insert(1, 1)).unwrap();
    lab.engine("a").update(now, |map| map.remove(&1)).unwrap();
    lab.run_for(MINUTE);
    assert!(lab.engine("b").status().blockers.contains(&Blocker::OldVersion { name: "old".to_owned() }));
    assert_eq!(lab.engine("a").status().blockers, [away("old")]);
    lab.disconnect("old", "b");
    lab.run_for(MINUTE);
    assert_eq!(retire(&mut lab, "a", "old"), Ok(()));
    // This disk has data, and no list of members.
    let disk = FaultyStore::default();
    lab.stop("b");
    lab.recover("b", &named("b"), &disk.content());
    lab.connect("a", "b");
    lab.settle();
    lab.persist("b", &disk);
    lab.start_from("b", &named("b"), &disk);
    lab.connect("a", "b");
    lab.run_for(MINUTE);
    assert_eq!(lab.engine("a").status().blockers, [Blocker::Unlisted]);
    assert_eq!(lab.engine("a").doc().stats().live, 1);
    let now = lab.now;
    lab.engine("b").retire_unlisted(GoneForGood, now);
    lab.run_for(MINUTE);
    assert_eq!((lab.engine("a").status().blockers, lab.engine("a").doc().stats().live), (vec![], 0));
}

/// A browser client can stay offline for a long time, and may never reconnect.
#[test]
fn clients_block_garbage_collection_unless_configured_otherwise() {
    for collects in [false, true] {
        let (mut lab, mut host_config, link) = (lab::<Settings>(&[]), named("a"), PeerId(1 << 32));
        host_config.free_beside_guests = collects;
        lab.start("a", &host_config);
        lab.start("browser", &config());
        let now = lab.now;
        lab.engine("a").connected_guest(link, "alice", true, now);
        lab.engine("browser").connected(link, "a", now);
        let hello = lab.engine("browser").poll_transmit(link, BUDGET, now).expect("a hello");
        lab.engine("a").handle_frame(link, &hello, now).expect("a guest");
        lab.engine("a").update(now, |map| map.insert(1, 1)).unwrap();
        lab.engine("a").update(now, |map| map.remove(&1)).unwrap();
        lab.engine("a").disconnected(link, now);
        lab.run_for(MINUTE);
        let (blockers, live) = if collects { (vec![], 0) } else { (vec![Blocker::Guests], 1) };
        assert_eq!((lab.engine("a").status().blockers, lab.engine("a").doc().stats().live), (blockers, live));
    }
}
