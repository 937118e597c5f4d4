//! Causal order (I15), frame by frame: updates that overtake others, and receivers that drop data.

use std::time::Duration;

use crdt_core::Json;
use crdt_core::json::Request;
use crdt_sync::proto::{Config, FrameError, PeerError, Stored};

use crate::proto::lab::{Lab, SetLab, config, short_log};

/// The first bytes of frames: the version and the kind.
const AFTER: [u8; 2] = [1, 35];
const REWIND: [u8; 2] = [1, 36];
const PULL: [u8; 2] = [1, 38];
const SECOND: Duration = Duration::from_secs(1);

fn named(name: &str) -> Config {
    let mut config = Config::new("lab");
    config.name = name.to_owned();
    config
}

/// Returns a mesh in which `b` has the element 1 of `a`, and `c` lacks it.
fn triangle() -> SetLab {
    let mut lab = SetLab::new(&[], &config());
    for name in ["a", "b", "c"] {
        lab.start(name, &named(name));
    }
    for (one, other) in [("a", "b"), ("a", "c"), ("b", "c")] {
        lab.link(one, other);
    }
    lab.run_for(SECOND);
    lab.insert("a", 1);
    assert!(lab.send_one("a", "b"));
    lab
}

/// Delivers all frames in one direction. Returns how many of them name earlier updates.
fn flush(lab: &mut SetLab, from: &'static str, to: &'static str) -> usize {
    let mut overtaking = 0;
    while lab.enqueue(from, to, 1) == 1 {
        let frame = lab.dequeue(from, to);
        overtaking += usize::from(frame.starts_with(&AFTER));
        lab.inject(from, to, &frame).expect("an honest frame");
    }
    overtaking
}

#[test]
fn an_update_waits_for_its_dependency_and_nothing_is_sent_twice() {
    let mut lab = triangle();
    lab.insert("b", 2);
    assert_eq!(flush(&mut lab, "b", "c"), 1);
    assert!(lab.elements("c").is_empty() && lab.engine("c").held().is_empty());
    lab.insert("c", 3);
    assert_eq!(lab.elements("c"), [3], "a local write never waits");
    assert!(lab.send_one("a", "c"));
    assert_eq!(lab.elements("c"), [1, 2, 3]);
    lab.run_for(10 * SECOND);
    assert_eq!(lab.engine("c").status().counters.duplicates, 0);
}

#[test]
fn an_update_waits_for_the_last_overtaken_update_of_a_writer() {
    let mut lab = triangle();
    assert_eq!(lab.enqueue("a", "c", 1), 1);
    lab.insert("a", 2);
    flush(&mut lab, "a", "b");
    lab.insert("b", 3);
    assert_eq!(flush(&mut lab, "b", "c"), 1);
    lab.deliver("a", "c", 1);
    assert_eq!(lab.elements("c"), [1]);
    flush(&mut lab, "a", "c");
    assert_eq!(lab.elements("c"), [1, 2, 3]);
}

#[test]
fn no_update_follows_one_whose_dependency_has_an_unknown_short_id() {
    let mut lab = triangle();
    lab.insert("b", 2);
    let mut frame = lab.lose("b", "c");
    assert_eq!(frame[..4], [AFTER[0], AFTER[1], 1, 2], "one dependency, with a whole id");
    frame[3] |= 1;
    frame.splice(4..20, [0; 2]);
    lab.inject("b", "c", &frame).expect("a valid frame");
    flush(&mut lab, "a", "c");
    lab.insert("b", 3);
    flush(&mut lab, "b", "c");
    assert_eq!(lab.elements("c"), [1]);
    lab.run_for(SECOND);
    assert_eq!(lab.elements("c"), [1, 2, 3]);
}

#[test]
fn a_lost_writer_stalls_nobody() {
    let mut lab = triangle();
    lab.insert("b", 2);
    flush(&mut lab, "b", "c");
    lab.stop("a");
    lab.run_for(named("b").relay_delay);
    assert_eq!(lab.elements("c"), [1, 2]);
}

#[test]
fn a_receiver_pulls_the_update_that_a_parked_one_waits_for() {
    let mut lab = triangle();
    lab.insert("b", 2);
    flush(&mut lab, "b", "c");
    for shown in [&[][..], &[1, 2]] {
        lab.wait(named("c").relay_delay / 8);
        flush(&mut lab, "c", "b");
        flush(&mut lab, "b", "c");
        assert_eq!(lab.elements("c"), shown);
    }
}

#[test]
fn a_pull_without_a_response_is_repeated_only_every_ten_seconds() {
    let mut lab = triangle();
    lab.insert("b", 2);
    flush(&mut lab, "b", "c");
    let mut pulls = 0;
    for _ in 0..250 {
        lab.wait(SECOND / 10);
        while lab.enqueue("c", "b", 1) == 1 {
            pulls += usize::from(lab.dequeue("c", "b").starts_with(&PULL));
        }
    }
    assert_eq!(pulls, 3);
    assert!(lab.elements("c").is_empty(), "no timeout ends causal order");
}

#[test]
fn only_a_member_may_pull_and_any_span_is_valid() {
    let mut lab = triangle();
    let longest = [&PULL[..], &[0xff; 9], &[1, 0]].concat();
    assert_eq!(lab.inject("c", "b", &longest), Ok(()));
    flush(&mut lab, "b", "c");
    assert_eq!(lab.elements("c"), [1]);
    lab.start("guest", &config());
    lab.attach("guest", "b");
    lab.settle();
    assert_eq!(lab.inject("guest", "b", &longest), Err(PeerError::Unexpected { frame: "pull" }));
}

#[test]
fn a_node_that_stops_leaves_no_write_parked() {
    let mut lab = triangle();
    lab.insert("b", 2);
    flush(&mut lab, "b", "c");
    let now = lab.now;
    lab.engine("b").leave(now);
    flush(&mut lab, "b", "c");
    assert_eq!(lab.elements("c"), [1, 2]);
}

#[test]
fn parked_updates_end_with_their_link_and_come_again() {
    let mut lab = triangle();
    lab.insert("b", 2);
    flush(&mut lab, "b", "c");
    lab.disconnect("b", "c");
    assert!(lab.send_one("a", "c"));
    assert_eq!(lab.elements("c"), [1]);
    lab.link("b", "c");
    lab.settle();
    assert_eq!(lab.elements("c"), [1, 2]);
}

#[test]
fn an_exchange_does_not_take_a_parked_update_for_lost() {
    let mut lab = triangle();
    lab.insert("b", 2);
    flush(&mut lab, "b", "c");
    let sent = lab.engine("b").status().counters.sent;
    // A thaw starts an exchange.
    let now = lab.now;
    lab.engine("c").freeze(now);
    lab.engine("c").thaw(now);
    assert!(lab.datagram("c", "b") && lab.send_one("b", "c"), "the digests differ, so b asks");
    flush(&mut lab, "c", "b");
    flush(&mut lab, "b", "c");
    assert_eq!(lab.engine("b").status().counters.sent, sent);
}

#[test]
fn a_sender_includes_the_dependency_before_the_peers_buffer_fills() {
    let mut lab = triangle();
    lab.insert_all("b", 2..12_000);
    assert!(flush(&mut lab, "b", "c") > 0);
    assert_eq!(lab.elements("c"), Vec::from_iter(1..12_000));
}

#[test]
fn client_writes_delay_no_write_of_their_node() {
    let mut lab = triangle();
    lab.start("guest", &config());
    lab.attach("guest", "b");
    for element in 2..10 {
        lab.insert("a", 100 + element);
        lab.insert("guest", element);
        lab.settle();
        lab.insert("b", 200 + element);
        lab.settle();
        assert!(lab.contains("c", element) && lab.contains("c", 200 + element));
        lab.run_for(SECOND);
    }
    // The updates of a were forwarded with those of the client. That must not count as a sign of late acks.
    lab.disconnect("a", "c");
    lab.insert("a", 10);
    lab.run_for(named("b").relay_delay);
    assert!(lab.contains("c", 10));
}

#[test]
fn a_write_does_not_wait_for_an_update_from_before_the_link() {
    let mut lab = triangle();
    lab.disconnect("b", "c");
    lab.disconnect("a", "c");
    lab.wait(Duration::from_millis(1));
    lab.link("b", "c");
    lab.settle();
    assert!(lab.elements("c").is_empty(), "it waits");
    lab.insert("b", 2);
    lab.settle();
    assert_eq!(lab.elements("c"), [1, 2]);
}

#[test]
fn a_frozen_node_defers_updates_in_causal_order() {
    let mut lab = triangle();
    let now = lab.now;
    lab.engine("c").freeze(now);
    lab.insert("b", 2);
    flush(&mut lab, "b", "c");
    assert!(lab.engine("c").held().is_empty());
    assert!(lab.send_one("a", "c"));
    assert_eq!(lab.engine("c").held().len(), 2);
}

/// Wraps `inner` in a frame that depends on one update of each writer. `header` is twice that update's sequence number.
fn after(writers: &[u8], header: u8, inner: &[u8]) -> Vec<u8> {
    let mut frame = [&AFTER[..], &[writers.len() as u8]].concat();
    for writer in writers {
        frame.push(header);
        frame.extend([*writer; 16]);
    }
    [&frame, inner].concat()
}

/// Returns two linked nodes, and a frame of updates of `mallory` that has not arrived.
fn pair() -> (SetLab, Vec<u8>) {
    let mut lab = SetLab::new(&["a", "mallory"], &config());
    lab.link("a", "mallory");
    lab.insert("mallory", 1);
    let frame = lab.lose("mallory", "a");
    (lab, frame)
}

#[test]
fn a_malformed_frame_gets_an_error_with_its_cause() {
    let (_, updates) = pair();
    let too_many =
        PeerError::LimitExceeded { limit: "the number of overtaken writers", found: 129, allowed: 128 };
    let cases = [
        (AFTER.to_vec(), FrameError::Truncated.into()),
        (after(&[], 2, &updates), FrameError::Order.into()),
        (after(&[8, 7], 2, &updates), FrameError::Order.into()),
        (after(&[7, 7], 2, &updates), FrameError::Order.into()),
        (after(&[7], 0, &updates), FrameError::Number.into()),
        ([&AFTER[..], &[1], &[0xff; 9], &[1]].concat(), FrameError::Number.into()),
        ([&AFTER[..], &[0x81, 1]].concat(), too_many),
        (after(&[7], 2, &[]), FrameError::Truncated.into()),
        (after(&[7], 2, &after(&[8], 2, &updates)), PeerError::Unexpected { frame: "after" }),
        (after(&[7], 2, &[1, 4, 1]), PeerError::Unexpected { frame: "ask" }),
    ];
    for (frame, error) in cases {
        assert_eq!(pair().0.inject("mallory", "a", &frame), Err(error), "{frame:?}");
    }
    let no_number = [&updates[..updates.len() - 1], &[0xc1]].concat();
    let error = pair().0.inject("mallory", "a", &after(&[7], 2, &no_number));
    assert!(matches!(error, Err(PeerError::Undecodable { .. })), "{error:?}");
}

#[test]
fn a_client_cannot_park_updates() {
    let (mut lab, updates) = pair();
    lab.start("guest", &config());
    lab.attach("guest", "a");
    lab.settle();
    let error = lab.inject("guest", "a", &after(&[7], 2, &updates));
    assert_eq!(error, Err(PeerError::Unexpected { frame: "after" }));
}

#[test]
fn a_link_parks_at_most_one_mebibyte() {
    let (mut lab, updates) = pair();
    let frame = after(&Vec::from_iter(1..=100), 2, &updates);
    let mut parked = 0;
    while lab.enqueue("a", "mallory", 1) == 0 {
        assert!(parked * frame.len() <= 1 << 20);
        lab.inject("mallory", "a", &frame).expect("a valid frame");
        parked += 1;
    }
    let request = lab.dequeue("a", "mallory");
    assert!(request.starts_with(&REWIND) && parked > 100 && lab.elements("a").is_empty());
    lab.inject("a", "mallory", &request).expect("an honest frame");
    lab.settle();
    assert_eq!(lab.elements("a"), [1]);
}

#[test]
fn no_update_builds_on_an_abandoned_transfer() {
    for connect in [SetLab::connect, SetLab::attach] {
        let mut lab = SetLab::new(&["donor", "new"], &short_log());
        lab.fill("donor");
        connect(&mut lab, "new", "donor");
        lab.deliver_chunks("donor", "new", 3);
        lab.insert("donor", 120);
        let frames = lab.enqueue("donor", "new", usize::MAX);
        lab.wait(short_log().walk_timeout);
        lab.deliver("donor", "new", frames);
        assert!(lab.elements("new").is_empty(), "{:?}", lab.elements("new"));
        lab.run_for(3 * short_log().walk_retry);
        assert_eq!(lab.elements("new"), Vec::from_iter(100..=120));
    }
}

/// Returns a lab whose `reader` was frozen, and could defer only some of the elements 0 to 9 of `a`.
fn thawed() -> SetLab {
    let mut config = config();
    config.held_bytes = 300;
    let mut lab = SetLab::new(&["a", "reader"], &config);
    lab.link("a", "reader");
    let now = lab.now;
    lab.engine("reader").freeze(now);
    lab.insert_all("a", 0..10);
    lab.settle();
    while lab.engine("reader").thaw(now) {}
    lab
}

#[test]
fn no_update_builds_on_those_that_a_frozen_node_has_dropped() {
    let mut lab = thawed();
    lab.insert("a", 10);
    flush(&mut lab, "a", "reader");
    assert_eq!(lab.elements("reader"), [0, 1, 2]);
    lab.settle();
    assert_eq!(lab.elements("reader"), Vec::from_iter(0..=10));
    assert_eq!(lab.engine("reader").status().counters.duplicates, 0);
}

#[test]
fn anti_entropy_repairs_a_lost_rewind_request_or_response() {
    for (from, to) in [("reader", "a"), ("a", "reader")] {
        let mut lab = thawed();
        if from == "a" {
            assert!(lab.send_one("reader", "a"));
        }
        assert!(matches!(lab.lose(from, to)[..], [1, 36 | 37, ..]));
        lab.run_for(10 * SECOND);
        assert_eq!(lab.elements("reader"), Vec::from_iter(0..10));
    }
}

/// The store of `b` never ends its batch, so the request stays at the head of its log.
#[test]
fn updates_behind_one_that_waits_for_the_store_keep_their_order_and_their_timer() {
    for has_client_edit in [true, false] {
        let mut lab = Lab::<Json>::new(&["guest"], &config());
        lab.start("a", &named("a"));
        lab.recover("b", &named("b"), &Stored::default());
        lab.start("c", &named("c"));
        for (one, other) in [("a", "b"), ("a", "c"), ("b", "c")] {
            lab.link(one, other);
        }
        lab.attach("guest", "b");
        let set = |lab: &mut Lab<Json>, name, path| {
            let now = lab.now;
            lab.engine(name).try_update(now, |json| json.set_at(path, true)).expect("a small write");
        };
        // From then on, b forwards the updates of its client at once.
        set(&mut lab, "guest", "/visited");
        lab.run_for(3 * SECOND);
        lab.disconnect("a", "c");
        let now = lab.now;
        let request = Request::new(b"key", &1.into());
        let written =
            lab.engine("b").try_update(now, |json| json.run_once(&request, || json.entry("request")?.add(1)));
        written.expect("a small write");
        set(&mut lab, "a", "/ticket");
        lab.settle();
        assert!(lab.engine("c").doc().get("ticket").is_none(), "it waits");
        if has_client_edit {
            set(&mut lab, "guest", "/paid");
            lab.settle();
        } else {
            lab.run_for(SECOND);
        }
        let shown = ["request", "ticket", "paid"].map(|key| lab.engine("c").doc().get(key).is_some());
        assert_eq!(shown, [false, true, has_client_edit]);
    }
}

#[test]
fn an_update_with_two_dependencies_waits_for_both() {
    let mut lab = triangle();
    lab.start("d", &named("d"));
    lab.link("d", "b");
    lab.link("d", "c");
    lab.insert("d", 2);
    flush(&mut lab, "d", "b");
    lab.insert("b", 3);
    assert_eq!(flush(&mut lab, "b", "c"), 1);
    flush(&mut lab, "a", "c");
    assert_eq!(lab.elements("c"), [1]);
    flush(&mut lab, "d", "c");
    assert_eq!(lab.elements("c"), [1, 2, 3]);
}

#[test]
fn a_state_transfer_releases_the_updates_that_wait_for_its_content() {
    let mut lab = triangle();
    lab.insert("b", 2);
    flush(&mut lab, "b", "c");
    let mut config = short_log();
    "donor".clone_into(&mut config.name);
    lab.start("donor", &config);
    lab.link("donor", "a");
    flush(&mut lab, "a", "donor");
    lab.fill("donor");
    lab.link("donor", "c");
    lab.until("donor", "c", |lab| lab.engine("c").status().counters.walks_in_complete == 1);
    assert_eq!(lab.elements("c"), Vec::from_iter([1, 2].into_iter().chain(100..120)));
}

#[test]
fn the_response_to_an_earlier_rewind_request_does_not_reopen_a_link() {
    const REWOUND: [u8; 2] = [1, 37];
    let mut lab = thawed();
    lab.insert("a", 10);
    lab.inject("a", "reader", &[&REWOUND[..], &[0]].concat()).expect("a valid frame");
    flush(&mut lab, "a", "reader");
    assert_eq!(lab.elements("reader"), [0, 1, 2]);
    lab.settle();
    assert_eq!(lab.elements("reader"), Vec::from_iter(0..=10));
}
