//! Replica ids that a frame abbreviates to a prefix.

use std::collections::BTreeMap;

use crdt_core::OrSet;
use crdt_sync::proto::{Engine, Event};

use crate::proto::lab::{Lab, SetLab, config};

/// Returns two nodes whose ids start with the same two bytes. Such pairs are rare.
fn colliding_engines(lab: &SetLab) -> [Engine<OrSet<u64>>; 2] {
    let start = |seed: u64| {
        let mut bytes = [9; 32];
        bytes[..8].copy_from_slice(&seed.to_le_bytes());
        let mut engine = Engine::<OrSet<u64>>::new(config(), bytes, lab.now).expect("a good configuration");
        let written = engine.update(lab.now, |set| set.insert(0)).expect("a small write");
        (written.update.expect("an insertion changes something").replica.as_u128() >> 112, engine)
    };
    let mut seen = BTreeMap::new();
    for seed in 0..10_000 {
        let (prefix, engine) = start(seed);
        if let Some(before) = seen.insert(prefix, engine) {
            return [before, seen.remove(&prefix).expect("it was just put there")];
        }
    }
    unreachable!("hundreds of ids have two alike among 65,536")
}

/// Returns a lab with a writer `a`, a `reader` that has acknowledged the first write, and a node `like` with the same
/// id prefix as `a`.
fn lab() -> SetLab {
    let mut lab = Lab::new(&["reader"], &config());
    let [a, like] = colliding_engines(&lab);
    lab.engines.extend([("a", a), ("like", like)]);
    lab.link("a", "reader");
    lab.settle();
    lab.run_for(config().ack_delay);
    lab
}

fn unresolved(lab: &mut SetLab) -> u64 {
    lab.engine("reader").status().counters.unresolved
}

/// Inserts an element on `a` and delivers it to `reader`. Returns the length of the frame.
fn send_insert(lab: &mut SetLab, element: u64) -> usize {
    lab.insert("a", element);
    let frame = lab.lose("a", "reader");
    lab.inject("a", "reader", &frame).expect("an honest frame");
    frame.len()
}

#[test]
fn an_id_is_sent_in_full_until_the_peer_acks_one_of_its_updates() {
    let mut lab = SetLab::new(&["a", "reader"], &config());
    lab.link("a", "reader");
    assert_eq!(send_insert(&mut lab, 1), 1 + 16 + 1 + 1);
    assert_eq!(send_insert(&mut lab, 2), 1 + 16 + 1 + 1, "it was sent, and may be lost");
    lab.run_for(config().ack_delay);
    assert_eq!(send_insert(&mut lab, 3), 1 + 2 + 1 + 1);
    lab.disconnect("a", "reader");
    lab.start("reader", &config());
    lab.link("a", "reader");
    lab.enqueue("a", "reader", 1);
    let all = lab.dequeue("a", "reader").len();
    assert_eq!(all, 1 + 16 + 1 + 1 + 1 + 2 * 2, "another reader, which has nothing");
}

#[test]
fn an_update_with_an_ambiguous_id_is_dropped_and_sent_again() {
    let mut lab = lab();
    assert_eq!(send_insert(&mut lab, 1), 5);
    assert!(lab.contains("reader", 1));
    lab.link("like", "reader");
    assert!(lab.send_one("like", "reader"));
    for element in 2..5 {
        assert_eq!(send_insert(&mut lab, element), 5, "a has not heard of the other id");
    }
    assert_eq!((lab.elements("reader"), unresolved(&mut lab)), (vec![0, 1], 3));
    lab.events("reader");
    // No time passes, so the reader did not wait for the next exchange.
    lab.settle();
    assert_eq!((lab.elements("reader"), unresolved(&mut lab)), ((0..5).collect(), 3));
    let applied = |event: &Event| matches!(event, Event::Applied { .. });
    assert_eq!(lab.events("reader").iter().filter(|event| applied(event)).count(), 3);
    assert_eq!(send_insert(&mut lab, 5), 19, "now it has");
    lab.settle();
    assert_eq!((lab.elements("like"), unresolved(&mut lab)), ((0..6).collect(), 3));
    assert_eq!(lab.engine("a").fingerprint(), lab.engine("reader").fingerprint());
    assert_eq!(lab.engine("reader").status().counters.duplicates, 0, "only what was lost came again");
}

#[test]
fn no_update_builds_on_one_with_an_ambiguous_id() {
    let mut lab = lab();
    lab.link("like", "reader");
    assert!(lab.send_one("like", "reader"));
    send_insert(&mut lab, 1);
    lab.start("b", &config());
    lab.link("a", "b");
    lab.until("a", "b", |lab| lab.contains("b", 1));
    lab.insert("b", 2);
    lab.until("a", "b", |lab| lab.contains("a", 2));
    assert!(lab.send_one("a", "reader"), "this frame has the whole id of b");
    assert_eq!(lab.elements("reader"), [0]);
    lab.settle();
    assert_eq!(lab.elements("reader"), [0, 1, 2]);
}

/// The request to rewind and the datagram that requests an exchange can be lost, too.
#[test]
fn anti_entropy_repairs_an_ambiguous_update_if_all_requests_are_lost() {
    let mut lab = lab();
    lab.link("like", "reader");
    assert!(lab.send_one("like", "reader"));
    send_insert(&mut lab, 2);
    let (peer, now) = (lab.peer("reader", "a"), lab.now);
    assert!(lab.engine("reader").poll_datagram(peer, now).is_some());
    lab.lose("reader", "a");
    lab.settle();
    assert!(!lab.contains("reader", 2));
    lab.run_for(std::time::Duration::from_secs(60));
    assert_eq!((lab.elements("reader"), unresolved(&mut lab)), (vec![0, 2], 1));
}

/// An honest node uses a prefix only if the peer knows the id.
#[test]
fn an_update_with_an_unknown_prefix_is_dropped_and_triggers_a_digest() {
    let mut lab = SetLab::new(&["a", "mallory"], &config());
    lab.link("a", "mallory");
    for _ in 0..3 {
        lab.inject("mallory", "a", &[0x9b, 7, 7, 0, 1]).expect("a frame that is as lost");
    }
    let counters = lab.engine("a").status().counters;
    assert_eq!((counters.unresolved, counters.applied, counters.chatter_in), (3, 0, 3));
    assert!(lab.datagram("a", "mallory") && !lab.datagram("a", "mallory"), "one for all of them");
    lab.settle();
    assert!(lab.elements("a").is_empty());
}
