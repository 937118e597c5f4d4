//! Connections: hellos, limits, and errors that name their cause and the side at fault.

use std::time::Duration;

use crdt_core::{Dot, ReplicaId};
use crdt_sync::proto::{Config, Engine, Event, Fault, FrameError, PeerError, PeerId, PeerState};
use crdt_sync::sim::SimRng;
use rand::{RngExt, SeedableRng};

use crate::proto::lab::{BUDGET, SetLab, config, short_log};

/// Connects two nodes. Returns how each of them reacts to the other's hello.
fn exchange_hellos(change: impl FnOnce(&mut Config)) -> (Result<(), PeerError>, Result<(), PeerError>) {
    let mut lab = SetLab::new(&["a"], &config());
    let mut other = config();
    change(&mut other);
    lab.start("b", &other);
    lab.connect("a", "b");
    let (hello_a, hello_b) = (lab.lose("a", "b"), lab.lose("b", "a"));
    (lab.inject("b", "a", &hello_b), lab.inject("a", "b", &hello_a))
}

#[test]
fn compatible_nodes_connect() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    let peer = lab.peer("a", "b");
    assert_eq!(lab.events("a"), [Event::PeerUp { peer, name: "b".into() }]);
    let status = lab.engine("a").status();
    assert_eq!(status.peers[0].state, PeerState::Live);
    lab.disconnect("a", "b");
    assert_eq!(lab.events("a"), [Event::PeerDown { peer, name: "b".into() }]);
    assert!(lab.engine("a").status().peers.is_empty());
}

#[test]
fn a_wrong_cluster_or_node_name_is_rejected() {
    let (at_a, at_b) = exchange_hellos(|config| config.cluster = "elsewhere".into());
    assert_eq!(at_a, Err(PeerError::Cluster { theirs: "elsewhere".into() }));
    assert_eq!(at_b, Err(PeerError::Cluster { theirs: "lab".into() }));

    assert_eq!(at_a.map_err(|error| error.fault()), Err(Fault::Configuration));

    let (at_a, at_b) = exchange_hellos(|config| config.name = "somebody".into());
    let (authenticated, announced) = ("b".into(), "somebody".into());
    assert_eq!(at_a, Err(PeerError::Name { authenticated, announced }));
    assert_eq!(at_b, Ok(()));
}

#[test]
fn a_connection_to_oneself_is_noticed() {
    let mut lab = SetLab::new(&["a"], &config());
    let now = lab.now;
    let engine = lab.engine("a");
    engine.connected(PeerId(1), "a", now);
    engine.connected(PeerId(2), "a", now);
    let hello = engine.poll_transmit(PeerId(1), BUDGET, now).expect("a hello");
    assert_eq!(engine.handle_frame(PeerId(2), &hello, now), Err(PeerError::OwnReflection));
}

#[test]
fn nothing_is_sent_or_accepted_before_the_hello() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.insert("a", 1);
    lab.connect("a", "b");
    assert_eq!(lab.enqueue("a", "b", 10), 1, "a hello and no more");
    let update = [&[0x83][..], &[9; 16], &[0]].concat();
    assert_eq!(lab.inject("a", "b", &update), Err(PeerError::Unexpected { frame: "updates" }));
    let peer = lab.peer("b", "a");
    assert_eq!(lab.engine("b").status().peers[0].state, PeerState::Failed);
    assert_eq!(lab.inject("a", "b", &update), Err(PeerError::UnknownPeer { peer }));
    assert_eq!(lab.enqueue("b", "a", 10), 0, "nothing is said to a peer that was refused");
}

#[test]
fn a_second_hello_is_rejected() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.connect("a", "b");
    let hello = lab.lose("a", "b");
    assert_eq!(lab.inject("a", "b", &hello), Ok(()));
    let result = lab.inject("a", "b", &hello);
    assert_eq!(result, Err(PeerError::Unexpected { frame: "hello" }));
    assert_eq!(result.map_err(|error| error.fault()), Err(Fault::Peer));
}

/// Only the connection with the bad frame fails. Its earlier updates stay applied, and the rejected update does not
/// count as applied.
#[test]
fn a_bad_frame_ends_its_connection_and_nothing_else() {
    let mut lab = SetLab::new(&["a", "bad", "good"], &config());
    lab.link("a", "bad");
    lab.link("a", "good");
    let good = {
        lab.insert("bad", 1);
        lab.lose("bad", "a")
    };
    let number = Dot::new(ReplicaId::from_bytes([9; 16]), 1);
    // An insertion by a new replica, as update 1. It is no longer the last update in its frame, so it needs a
    // length.
    assert_eq!((good[0], good[17], good.len()), (0x8b, 0, 19));
    let first = [&[0x89][..], &good[1..18], &[1], &good[18..]].concat();
    let broken = [&first[..], &[3], &[9; 16], &[0, 0xff, 0xff, 0xff]].concat();
    match lab.inject("bad", "a", &broken) {
        Err(PeerError::Undecodable { update, reason }) => {
            assert_eq!(update, Some(number));
            assert!(reason.contains("version"), "{reason}");
        }
        other => unreachable!("{other:?}"),
    }
    assert_eq!(lab.elements("a"), [1], "the update before it is applied");
    assert!(!lab.engine("a").vector().contains(number));
    let token = lab.engine("a").token();
    lab.settle();
    assert!(lab.engine("good").covers(&token), "the other peer is served as ever");
    let peer = lab.peer("a", "bad");
    assert_eq!(lab.inject("bad", "a", &good), Err(PeerError::UnknownPeer { peer }));
}

#[test]
fn each_malformed_frame_has_a_specific_error() {
    let cases: [(&[u8], PeerError); 6] = [
        (&[], FrameError::Truncated.into()),
        (&[1], FrameError::Truncated.into()),
        (&[7, 2], FrameError::Version(7).into()),
        (&[1, 77], FrameError::Kind(77).into()),
        (&[1, 4, 0, 0], FrameError::Trailing.into()),
        (&[1, 16, 0], PeerError::Unexpected { frame: "digest" }),
    ];
    for (bytes, error) in cases {
        let mut lab = SetLab::new(&["a", "b"], &config());
        lab.link("a", "b");
        assert_eq!(lab.inject("a", "b", bytes), Err(error.clone()), "{bytes:?}");
        assert_eq!(error.fault(), Fault::Peer);
        assert!(!error.to_string().is_empty());
    }
}

#[test]
fn frames_over_the_limit_are_rejected() {
    let mut small = config();
    (small.max_update_bytes, small.max_replicas, small.max_runs) = (1024, 2, 2);
    small.max_frame = 4096;
    let mut lab = SetLab::new(&["a", "b"], &small);
    lab.link("a", "b");
    let long = vec![1; 4097];
    let result = lab.inject("a", "b", &long);
    assert_eq!(result, Err(PeerError::LimitExceeded { limit: "max_frame", found: 4097, allowed: 4096 }));
}

/// Mutates bytes in the frames of a real exchange. The engine accepts or rejects such frames, but never panics.
/// Afterwards it still serves an honest peer.
#[test]
fn no_changed_frame_makes_an_engine_panic() {
    let mut rng = SimRng::seed_from_u64(1);
    for round in 0..400 {
        let mut lab = SetLab::new(&["a", "b", "honest"], &short_log());
        lab.fill("a");
        lab.link("a", "b");
        lab.link("b", "honest");
        for _ in 0..rng.random_range(0..30u8) {
            let _sent = lab.send_one("a", "b") | lab.send_one("b", "a");
        }
        lab.insert("a", round);
        for (from, to) in [("a", "b"), ("b", "a")] {
            if lab.enqueue(from, to, 1) == 0 {
                continue;
            }
            let mut frame = lab.dequeue(from, to);
            for _ in 0..rng.random_range(1..4u8) {
                let at = rng.random_range(0..frame.len());
                frame[at] = rng.random();
            }
            let _either = lab.inject(from, to, &frame);
        }
        let number = lab.insert("honest", 7_777);
        while lab.send_one("honest", "b") {}
        assert!(lab.engine("b").vector().contains(number), "round {round}");
    }
}

#[test]
fn a_bad_datagram_ends_its_connection_and_an_early_one_is_ignored() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.connect("a", "b");
    let (peer, now) = (lab.peer("b", "a"), lab.now);
    let digest = [&[1, 16, 0][..], &[0; 24]].concat();
    assert_eq!(lab.engine("b").handle_datagram(peer, &digest, now), Ok(()), "it overtook the hello");
    let hello = lab.lose("a", "b");
    lab.inject("a", "b", &hello).expect("an honest frame");
    let result = lab.engine("b").handle_datagram(peer, &digest[..9], now);
    assert_eq!(result, Err(FrameError::Truncated.into()));
    let unknown = PeerError::UnknownPeer { peer };
    assert_eq!(lab.engine("b").handle_datagram(peer, &digest, now), Err(unknown.clone()));
    assert_eq!(unknown.fault(), Fault::Driver);
}

#[test]
fn a_silent_peer_is_rejected_after_the_hello_timeout() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.connect("a", "b");
    let peer = lab.peer("a", "b");
    lab.enqueue("a", "b", 1);
    lab.wait(config().hello_timeout - Duration::from_millis(1));
    assert_eq!(lab.engine("a").poll_refused(), None);
    lab.wait(Duration::from_millis(1));
    assert_eq!(lab.engine("a").poll_refused(), Some((peer, PeerError::HelloTimeout)));
    assert_eq!(lab.engine("a").poll_refused(), None, "once");
}

#[test]
fn peers_beyond_max_peers_are_rejected() {
    let mut one = config();
    one.max_peers = 1;
    let mut lab = SetLab::new(&["a", "b"], &one);
    lab.link("a", "b");
    let (late, now) = (PeerId(1_000), lab.now);
    lab.engine("a").connected(late, "c", now);
    let rejection = Some((late, PeerError::TooManyPeers { allowed: 1 }));
    assert_eq!(lab.engine("a").poll_refused(), rejection);
    assert_eq!(lab.engine("a").poll_transmit(late, BUDGET, now), None);
    lab.engine("a").disconnected(late, now);
    lab.insert("a", 1);
    lab.settle();
    assert_eq!(lab.elements("b"), [1], "those who were there first stay");
}

#[test]
fn events_that_nobody_polls_are_dropped_and_counted() {
    let mut few = config();
    few.max_events = 10;
    let mut lab = SetLab::new(&["a"], &few);
    let numbers: Vec<Dot> = (0..25).map(|element| lab.insert("a", element)).collect();
    let events = lab.events("a");
    assert_eq!(events[0], Event::Lost { events: 15 });
    assert_eq!(events.len(), 11);
    assert_eq!(events[1], Event::Applied { update: numbers[15], from: None });
    assert_eq!(lab.engine("a").status().counters.events_lost, 15);
}

#[test]
fn an_invalid_configuration_is_rejected_with_the_field_name() {
    let bad_field = |change: fn(&mut Config)| {
        let mut config = config();
        change(&mut config);
        let engine = Engine::<crdt_core::OrSet<u64>>::new(config, [0; 32], Default::default());
        engine.err().map(|error| error.field)
    };
    assert_eq!(bad_field(|_| {}), None);
    assert_eq!(bad_field(|config| config.cluster.clear()), Some("cluster"));
    assert_eq!(bad_field(|config| config.name = "n".repeat(256)), Some("name"));
    assert_eq!(bad_field(|config| config.max_update_bytes = 10), Some("max_update_bytes"));
    assert_eq!(bad_field(|config| config.max_frame = 1 << 20), Some("max_frame"));
    assert_eq!(bad_field(|config| config.batch_bytes = 0), Some("batch_bytes"));
    assert_eq!(bad_field(|config| config.log_bytes = 10), Some("log_bytes"));
    assert_eq!(bad_field(|config| config.max_chunk_bytes = 10), Some("max_chunk_bytes"));
    assert_eq!(bad_field(|config| config.max_replicas = 0), Some("max_replicas"));
    assert_eq!(bad_field(|config| config.max_runs = 10), Some("max_runs"));
    assert_eq!(bad_field(|config| config.walk_entries = 0), Some("walk_entries"));
    assert_eq!(bad_field(|config| config.max_donor_walks = 0), Some("max_donor_walks"));
    assert_eq!(bad_field(|config| config.max_peers = 0), Some("max_peers"));
    assert_eq!(bad_field(|config| config.max_chatter = 99), Some("max_chatter"));
    assert_eq!(bad_field(|config| config.max_events = 0), Some("max_events"));
    assert_eq!(bad_field(|config| config.exchange_every = Duration::ZERO), Some("exchange_every"));
    let idle = bad_field(|config| config.exchange_every_idle = config.exchange_every / 2);
    assert_eq!(idle, Some("exchange_every_idle"));
    assert_eq!(bad_field(|config| config.walk_timeout = Duration::ZERO), Some("walk_timeout"));
    assert_eq!(bad_field(|config| config.walk_retry = Duration::ZERO), Some("walk_retry"));
    assert_eq!(bad_field(|config| config.ack_delay = Duration::from_secs(9)), Some("ack_delay"));
    assert_eq!(bad_field(|config| config.hello_timeout = Duration::ZERO), Some("hello_timeout"));
}
