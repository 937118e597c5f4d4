//! A node's memory and traffic scale with its data, not with the number of writes.

use std::time::Duration;

use crdt_core::{Dot, LwwMap};
use crdt_sync::proto::{AbsentPeer, Event};
use crdt_sync::sim::{Cluster, SimConfig};

use crate::proto::lab::{Lab, config};

type Map = LwwMap<u64, String>;

const SECOND: Duration = Duration::from_secs(1);
/// The bytes of delivered updates that a log keeps.
const RETAINED_BYTES: usize = 4 << 20;
/// A thousand values of this size are more than the log keeps.
const LARGE: usize = 8 << 10;

fn put(lab: &mut Lab<Map>, name: &str, key: u64, bytes: usize) -> Dot {
    let now = lab.now;
    let written = lab.engine(name).update(now, |map| map.insert(key, "x".repeat(bytes))).expect("it fits");
    written.update.expect("an insertion changes something")
}

/// Writes more than the log keeps, and takes the events.
fn flood(lab: &mut Lab<Map>, name: &str) {
    for number in 0..1_000 {
        put(lab, name, number % 10, LARGE);
        lab.events(name);
    }
}

fn absent_peer(lab: &mut Lab<Map>, name: &str) -> AbsentPeer {
    lab.engine(name).status().absent.remove(0)
}

/// In a mesh of six or more, most nodes learn of acks indirectly, through confirmations.
#[test]
fn no_log_keeps_more_than_a_few_megabytes_of_delivered_updates() {
    for (nodes, writers) in [(2, 1), (7, 1), (7, 7)] {
        let mut cluster = Cluster::<Map>::new(SimConfig::quic(nodes), 1).expect("the configuration is valid");
        cluster.run_for(5 * SECOND);
        for number in 0..160 {
            cluster
                .write(number % writers, |map| map.insert(0, "x".repeat(4 * LARGE)))
                .expect("the writer is running");
            cluster.run_for(SECOND / 10);
        }
        cluster.converge(10 * SECOND).expect("they converge");
        for (node, engine) in cluster.engines() {
            let status = engine.status();
            assert!(status.log_bytes <= RETAINED_BYTES, "{node} of {nodes}: {} bytes", status.log_bytes);
            assert_eq!(status.counters.walks_in, 0, "{node} of {nodes}");
        }
    }
}

#[test]
fn the_log_keeps_the_updates_that_a_linked_peer_lacks() {
    let mut lab = Lab::<Map>::new(&["a", "slow"], &config());
    lab.link("a", "slow");
    flood(&mut lab, "a");
    assert_eq!(lab.engine("a").status().log_len, 1_000);
    lab.run_for(5 * SECOND);
    assert_eq!(lab.engine("slow").status().counters.applied, 1_000);
    assert!(lab.engine("a").status().log_bytes <= RETAINED_BYTES);
}

#[test]
fn the_log_keeps_updates_with_unpolled_events() {
    let mut lab = Lab::<Map>::new(&["a"], &config());
    let updates: Vec<Dot> = (0..1_000).map(|_| put(&mut lab, "a", 0, LARGE)).collect();
    assert!(updates.iter().all(|update| lab.engine("a").delta_of(*update).is_some()));
    lab.events("a");
    put(&mut lab, "a", 0, LARGE);
    assert!(lab.engine("a").delta_of(updates[0]).is_none());
}

/// Returns the bytes that a node gets from its peers after it has missed this many writes to 50 keys.
fn bytes_to_catch_up(peers: usize, writes: u64, is_empty: bool) -> usize {
    let names = &["a", "b", "c", "d", "e", "f", "g", "h"][..peers];
    let mut lab = Lab::<Map>::new(names, &config());
    lab.start("back", &config());
    for name in &names[1..] {
        lab.link("a", name);
    }
    lab.link("a", "back");
    put(&mut lab, "a", 0, 100);
    lab.run_for(SECOND);
    lab.disconnect("a", "back");
    if is_empty {
        lab.start("back", &config());
    }
    for number in 0..writes {
        put(&mut lab, "a", number % 50, 100);
    }
    lab.run_for(SECOND);
    for name in names {
        lab.link(name, "back");
    }
    let mut bytes = 0;
    // All peers send before the first ack can reach them.
    for _ in 0..10 {
        for name in names {
            bytes += (0..100).map(|_| lab.send(name, "back", 1 << 20)).sum::<usize>();
        }
        for name in names {
            while lab.send_one("back", name) {}
        }
        lab.wait(SECOND / 100);
    }
    assert_eq!(lab.engine("back").fingerprint(), lab.engine("a").fingerprint());
    bytes
}

#[test]
fn a_rejoin_costs_about_one_state_regardless_of_writes_and_peers() {
    let state = 50 * 100;
    for (peers, writes) in [(1, 1_000), (2, 100), (8, 100), (8, 1_000)] {
        for is_empty in [false, true] {
            let bytes = bytes_to_catch_up(peers, writes, is_empty);
            assert!(bytes < 2 * state, "{bytes} bytes from {peers} peers after {writes} writes");
        }
    }
}

/// A frozen node accepts no state transfer, but it stores and forwards updates.
#[test]
fn a_short_backlog_and_that_of_a_frozen_node_come_from_the_log() {
    for (writes, is_frozen) in [(10, false), (1_000, true)] {
        let mut lab = Lab::<Map>::new(&["a", "b", "back"], &config());
        lab.link("a", "b");
        lab.link("a", "back");
        put(&mut lab, "a", 0, 100);
        lab.run_for(SECOND);
        lab.disconnect("a", "back");
        for _ in 0..writes {
            put(&mut lab, "a", 0, 100);
        }
        if is_frozen {
            let now = lab.now;
            lab.engine("back").freeze(now);
        }
        lab.run_for(SECOND);
        lab.link("a", "back");
        lab.run_for(SECOND);
        assert_eq!(lab.engine("a").status().peers[1].lag_updates, Some(0));
        assert!(!lab.events("back").iter().any(|event| matches!(event, Event::WalkStarted { .. })));
    }
}

#[test]
fn the_lag_of_an_absent_peer_keeps_its_age_when_the_log_drops_its_updates() {
    let mut lab = Lab::<Map>::new(&["a", "b"], &config());
    lab.link("a", "b");
    put(&mut lab, "a", 0, 100);
    lab.run_for(SECOND);
    lab.disconnect("a", "b");
    lab.run_for(60 * SECOND);
    let peer = absent_peer(&mut lab, "a");
    assert_eq!((peer.lag_updates, peer.lag_bytes, peer.lag), (0, Some(0), None));
    let mut bytes = 0;
    for key in 0..200 {
        let update = put(&mut lab, "a", key, key as usize);
        bytes += lab.engine("a").delta_of(update).unwrap().encode().unwrap().len() as u64;
    }
    assert_eq!(absent_peer(&mut lab, "a").lag_bytes, Some(bytes));
    lab.run_for(7 * SECOND);
    flood(&mut lab, "a");
    let peer = absent_peer(&mut lab, "a");
    assert_eq!((peer.lag_updates, peer.lag_bytes, peer.lag), (1_200, None, Some(7 * SECOND)));
}

#[test]
fn an_absent_peer_does_not_lack_its_own_updates_that_arrive_by_another_one() {
    let mut lab = Lab::<Map>::new(&["a", "b", "c"], &config());
    put(&mut lab, "b", 0, 100);
    lab.link("a", "b");
    lab.disconnect("a", "b");
    lab.link("b", "c");
    lab.link("a", "c");
    lab.run_for(60 * SECOND);
    assert_eq!(lab.engine("a").doc().len(), 1);
    let peer = absent_peer(&mut lab, "a");
    assert_eq!((peer.lag_updates, peer.lag), (0, None));
    put(&mut lab, "a", 1, 100);
    let peer = absent_peer(&mut lab, "a");
    assert_eq!((peer.lag_updates, peer.lag), (1, Some(Duration::ZERO)));
}
