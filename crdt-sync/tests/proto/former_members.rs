//! Rosters with many departed and retired members.

use std::ops::Range;
use std::time::Duration;

use crdt_core::LwwMap;
use crdt_sync::proto::{Blocker, Event, PeerError};

use crate::proto::lab::{BUDGET, Lab, named};

type MapLab = Lab<LwwMap<u64, u64>>;

fn varint(mut value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 128 {
        bytes.push(value as u8 | 128);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}

fn with_len(bytes: &[u8]) -> Vec<u8> {
    [&varint(bytes.len() as u64), bytes].concat()
}

/// Starts a node whose stored roster has these pods. Each tenth one is retired, and the others have departed.
fn start(lab: &mut MapLab, name: &'static str, pods: Range<u64>) {
    let mut stored =
        [vec![2, 0], with_len(name.as_bytes()), vec![0, 0], varint(pods.end - pods.start)].concat();
    for pod in pods {
        let state =
            if pod % 10 == 0 { b"\0\0\x03\x01a\0".to_vec() } else { [varint(1 << 32), vec![0, 0]].concat() };
        stored.extend(with_len(&[with_len(format!("pod-{pod}").as_bytes()), state].concat()));
    }
    lab.start(name, &named(name));
    lab.engine(name).recall(&stored).expect("a sound roster");
}

/// Links a node to the others at once. Returns the bytes on these links.
fn join(lab: &mut MapLab, name: &'static str, others: &[&'static str]) -> usize {
    for other in others {
        lab.connect(name, other);
    }
    let mut round =
        || others.iter().map(|other| lab.send(name, other, BUDGET) + lab.send(other, name, BUDGET)).sum();
    let bytes = std::iter::repeat_with(&mut round).take_while(|bytes: &usize| *bytes > 0).sum();
    lab.settle();
    bytes
}

fn collects_garbage(lab: &mut MapLab, name: &str) -> bool {
    let now = lab.now;
    lab.engine(name).update(now, |map| map.insert(1, 1)).expect("a small write");
    lab.engine(name).update(now, |map| map.remove(&1)).expect("a small write");
    lab.run_for(Duration::from_secs(25));
    lab.engine(name).doc().live_len() == 0
}

fn rejects(lab: &mut MapLab, name: &'static str, pod: &'static str) -> bool {
    lab.start(pod, &named(pod));
    lab.connect(name, pod);
    let is_rejected = matches!(lab.engine(name).poll_refused(), Some((_, PeerError::Retired { .. })));
    lab.stop(pod);
    is_rejected
}

#[test]
fn a_hundred_thousand_former_members_stop_no_collection_and_stay_out_of_handshakes() {
    let mut lab = MapLab::new(&[], &named("a"));
    start(&mut lab, "a", 0..100_000);
    start(&mut lab, "b", 0..0);
    let first = join(&mut lab, "b", &["a"]);
    assert!(lab.events("b").iter().filter(|event| matches!(event, Event::Member(_))).count() < 300);
    start(&mut lab, "c", 0..0);
    let second = join(&mut lab, "c", &["a", "b"]);
    assert!(second < first + 5_000, "{first} bytes with one link, and {second} with two");
    assert!(rejects(&mut lab, "c", "pod-99990"));
    assert!(collects_garbage(&mut lab, "c"));

    lab.disconnect("b", "a");
    lab.disconnect("b", "c");
    lab.until("a", "c", |lab| lab.engine("c").depart());
    lab.stop("c");
    let rejoin = join(&mut lab, "b", &["a"]);
    assert!(rejoin < 10_000, "{rejoin} bytes for one missed departure");
    assert_eq!(lab.engine("b").status().blockers, []);
    assert!(collects_garbage(&mut lab, "b"));
}

#[test]
fn archives_that_overlap_reach_each_node_of_a_line() {
    for [a, b, c] in [[0..500, 250..750, 500..1_000], [0..20, 20..40, 40..1_000], [0..990, 0..0, 990..1_000]]
    {
        let mut lab = MapLab::new(&[], &named("a"));
        start(&mut lab, "a", a);
        start(&mut lab, "b", b);
        start(&mut lab, "c", c);
        join(&mut lab, "b", &["a"]);
        join(&mut lab, "b", &["c"]);
        assert!(rejects(&mut lab, "a", "pod-990") && rejects(&mut lab, "c", "pod-0"));
        join(&mut lab, "a", &["c"]);
        assert!(collects_garbage(&mut lab, "b"));
    }
}

/// Returns a node `c` that has a part of the archive from `a`, and a link to `b`.
fn half_pulled() -> MapLab {
    let mut lab = MapLab::new(&[], &named("a"));
    start(&mut lab, "a", 0..20_000);
    start(&mut lab, "b", 0..20_000);
    start(&mut lab, "c", 0..0);
    lab.connect("c", "a");
    lab.until("c", "a", |lab| rejects(lab, "c", "pod-0"));
    lab.connect("c", "b");
    while lab.send_one("c", "b") | lab.send_one("b", "c") {}
    assert!(!rejects(&mut lab, "c", "pod-9990"));
    lab
}

#[test]
fn another_peer_completes_an_interrupted_pull() {
    let mut lab = half_pulled();
    lab.disconnect("c", "a");
    lab.settle();
    assert!(rejects(&mut lab, "c", "pod-9990"));
}

#[test]
fn retired_members_are_rejected_even_if_the_archive_source_hangs() {
    let mut lab = half_pulled();
    lab.start("pod-9980", &named("pod-9980"));
    lab.link("c", "pod-9980");
    while lab.send_one("c", "b") | lab.send_one("b", "c") {}
    assert!(matches!(lab.engine("c").poll_refused(), Some((_, PeerError::Retired { .. }))));
    for _ in 0..15 {
        lab.wait(Duration::from_secs(1));
        while lab.send_one("c", "b") | lab.send_one("b", "c") {}
    }
    assert!(rejects(&mut lab, "c", "pod-9990"));
}

#[test]
fn a_departed_member_that_returns_counts_again() {
    let mut lab = MapLab::new(&[], &named("a"));
    start(&mut lab, "a", 0..1_000);
    start(&mut lab, "pod-7", 0..0);
    join(&mut lab, "pod-7", &["a"]);
    lab.stop("pod-7");
    assert_eq!(lab.engine("a").status().blockers, [Blocker::Away { name: "pod-7".to_owned() }]);
    assert!(!collects_garbage(&mut lab, "a"));
}
