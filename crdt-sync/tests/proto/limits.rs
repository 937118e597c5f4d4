//! Limits apply per link, and never reject valid traffic.

use std::time::Duration;

use crdt_core::OrSet;
use crdt_sync::proto::{Config, Event, PeerState, Stored};

use crate::proto::lab::{Lab, SetLab, config};

const MINUTE: Duration = Duration::from_secs(60);

type Texts = Lab<OrSet<String>>;

fn write(lab: &mut Texts, name: &str, text: String) {
    let now = lab.now;
    lab.engine(name).update(now, |set| set.insert(text)).expect("within the limit of the writer");
}

fn has(lab: &mut Texts, name: &str, text: &str) -> bool {
    lab.engine(name).doc().contains(text)
}

/// Returns a configuration for updates of up to 4 KiB and chunks of up to 16 KiB.
fn low_limits() -> Config {
    let mut low = config();
    (low.max_update_bytes, low.max_chunk_bytes) = (4_096, 16_384);
    low
}

#[test]
fn a_limit_is_raised_on_one_node_after_the_other() {
    let mut lab = Texts::new(&["a", "b", "c"], &low_limits());
    for (one, other) in [("a", "b"), ("b", "c"), ("a", "c")] {
        lab.link(one, other);
    }
    write(&mut lab, "a", "before".into());
    lab.run_for(MINUTE);
    let mut raised = low_limits();
    raised.max_update_bytes = 8_192;
    for name in ["a", "b", "c"] {
        lab.start(name, &raised);
        for other in ["a", "b", "c"].into_iter().filter(|other| *other != name) {
            lab.link(name, other);
        }
        write(&mut lab, name, format!("after {name}"));
        lab.run_for(MINUTE);
        for other in ["a", "b", "c"] {
            assert!(has(&mut lab, other, &format!("after {name}")) && has(&mut lab, other, "before"));
            let peers = lab.engine(other).status().peers;
            assert!(peers.iter().all(|peer| peer.state == PeerState::Live), "{peers:?}");
        }
    }
}

/// A peer with a lower limit gets a larger update by a state transfer. Other peers do not have to wait.
#[test]
fn an_update_above_a_peers_limit_reaches_it_and_raises_an_event() {
    let mut lab = Texts::new(&["low"], &low_limits());
    let mut high = low_limits();
    high.max_update_bytes = 16_384;
    lab.start("high", &high);
    lab.link("high", "low");
    let large = "x".repeat(8_000);
    write(&mut lab, "high", large.clone());
    write(&mut lab, "high", "later".into());
    lab.run_for(MINUTE);
    assert!(has(&mut lab, "low", &large) && has(&mut lab, "low", "later"));
    let vector = lab.engine("high").vector().clone();
    assert_eq!(lab.engine("low").vector(), &vector);
    let events = lab.events("high");
    let oversized = events.iter().filter_map(|event| match event {
        Event::TooLarge { name, update, size, allowed, .. } => {
            Some((&name[..], update.is_some(), *size, *allowed))
        }
        _ => None,
    });
    let oversized: Vec<_> = oversized.collect();
    assert!(matches!(oversized[..], [("low", true, 8_000.., 4_096)]), "{oversized:?}");
    assert_eq!(lab.engine("high").status().peers[0].too_large, None, "it has it now");
    // In the other direction, no update is too large.
    write(&mut lab, "low", "y".repeat(4_000));
    lab.run_for(MINUTE);
    assert!(has(&mut lab, "high", &"y".repeat(4_000)));
}

#[test]
fn data_above_the_limit_of_a_peer_waits_for_that_peer_alone() {
    let mut lab = Texts::new(&["low"], &low_limits());
    let mut high = low_limits();
    (high.max_update_bytes, high.max_chunk_bytes) = (65_536, 65_536);
    lab.start("high", &high);
    lab.start("other", &high);
    lab.link("high", "low");
    lab.link("high", "other");
    let large = "x".repeat(30_000);
    write(&mut lab, "high", large.clone());
    write(&mut lab, "high", "later".into());
    lab.run_for(5 * MINUTE);
    assert!(has(&mut lab, "other", &large) && has(&mut lab, "other", "later"));
    assert!(!has(&mut lab, "low", &large));
    let peer = lab.peer("high", "low");
    let peers = lab.engine("high").status().peers;
    let line = peers.iter().find(|line| line.peer == peer).expect("still linked");
    assert!(line.too_large.is_some_and(|size| size > 30_000), "{line:?}");
    let events = lab.events("high").into_iter().filter(|event| matches!(event, Event::TooLarge { .. }));
    assert_eq!(events.count(), 2, "the update, and the part of the walk");
    lab.start("low", &high);
    lab.link("high", "low");
    lab.run_for(MINUTE);
    assert!(has(&mut lab, "low", &large) && has(&mut lab, "low", "later"));
}

/// With this configuration, no vector fits into a frame. Vectors are sent in parts.
fn small_frames() -> Config {
    let mut few = config();
    (few.max_update_bytes, few.log_bytes, few.max_frame) = (1_024, 4_096, 4_096);
    (few.max_replicas, few.max_runs) = (8, 16);
    few
}

/// A pod writes, crashes and starts again, until there are far more replica ids than the configuration
/// expects.
#[test]
fn unbounded_restarts_cause_no_rejection() {
    let few = small_frames();
    let mut lab = SetLab::new(&["a", "b"], &few);
    lab.link("a", "b");
    for start in 0..600 {
        lab.start("pod", &few);
        lab.link("a", "pod");
        lab.insert("pod", start);
        lab.run_for(Duration::from_secs(10));
        assert!(lab.contains("b", start), "start {start}");
        if start % 100 == 99 {
            // The other two nodes reconnect, and a new node joins.
            lab.disconnect("a", "b");
            lab.link("a", "b");
            lab.start("new", &few);
            lab.link("b", "new");
            lab.run_for(MINUTE);
            assert_eq!(lab.elements("new").len() as u64, start + 1);
            assert_eq!(lab.engine("new").fingerprint(), lab.engine("a").fingerprint());
            assert!(!lab.engine("new").is_partial());
            lab.stop("new");
        }
    }
    assert_eq!(lab.engine("a").status().replicas, 600);
    let near = |event: &Event| matches!(event, Event::NearLimit { limit: "max_replicas", .. });
    assert_eq!(lab.events("a").iter().filter(|event| near(event)).count(), 1);
}

#[test]
fn a_node_opens_its_store_with_any_number_of_replica_ids() {
    let few = small_frames();
    let mut disk = Stored::default();
    let mut lab = SetLab::new(&[], &few);
    for start in 0..100 {
        lab.recover("a", &few, &disk);
        assert_eq!(lab.elements("a").len() as u64, start, "start {start}");
        lab.insert("a", start);
        let now = lab.now;
        while let Some(batch) = lab.engine("a").poll_persist() {
            disk.apply(&batch);
            lab.engine("a").persisted(now);
        }
    }
}

/// The warning comes before any rejection.
#[test]
fn a_nearly_exhausted_limit_is_reported_once() {
    let mut few = config();
    (few.max_replicas, few.max_update_bytes, few.max_peers) = (10, 1_024, 4);
    let mut lab = Texts::new(&["a", "b", "c", "d", "e"], &few);
    let near = |lab: &mut Texts| {
        let events = lab.events("a").into_iter();
        let limits = events.filter_map(|event| match event {
            Event::NearLimit { limit, used, allowed } => Some((limit, used, allowed)),
            _ => None,
        });
        limits.collect::<Vec<_>>()
    };
    write(&mut lab, "a", "x".repeat(700));
    assert_eq!(near(&mut lab), []);
    write(&mut lab, "a", "x".repeat(900));
    let warnings = near(&mut lab);
    assert!(matches!(warnings[..], [("max_update_bytes", 900.., 1_024)]), "{warnings:?}");
    write(&mut lab, "a", "y".repeat(900));
    ["b", "c", "d"].into_iter().for_each(|other| lab.link("a", other));
    lab.run_for(MINUTE);
    assert_eq!(near(&mut lab), [], "three of four links");
    lab.link("a", "e");
    lab.run_for(MINUTE);
    assert_eq!(near(&mut lab), [("max_peers", 4, 4)]);
    let limits = lab.engine("a").status().limits;
    let peers = limits.iter().find(|line| line.limit == "max_peers").expect("a line for each limit");
    assert!((peers.share() - 1.0).abs() < 1e-9);
}
