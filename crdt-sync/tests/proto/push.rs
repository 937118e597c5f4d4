//! Update delivery: push, acks, and the anti-entropy exchange that repairs losses.

use std::time::Duration;

use crdt_core::OrSetEditor;
use crdt_sync::proto::{Config, Event, PeerId, Token};

use crate::proto::lab::{SetLab, config, short_log};

const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn a_write_reaches_a_peer_that_is_connected_and_through_it_the_next() {
    let mut lab = SetLab::new(&["a", "b", "c"], &config());
    lab.link("a", "b");
    lab.link("b", "c");
    let number = lab.insert("a", 1);
    lab.settle();
    assert_eq!(lab.elements("c"), [1]);
    let from = Some(lab.peer("c", "b"));
    assert!(lab.events("c").contains(&Event::Applied { update: number, from }));
    let local = Event::Applied { update: number, from: None };
    assert!(lab.events("a").contains(&local));
}

#[test]
fn an_update_is_never_sent_back_to_its_sender() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    lab.insert("a", 1);
    lab.run_for(MINUTE);
    assert_eq!(lab.engine("a").status().counters.sent, 1);
    assert_eq!(lab.engine("b").status().counters.sent, 0);
    assert_eq!(lab.engine("a").status().counters.duplicates, 0);
}

#[test]
fn an_update_is_not_sent_to_a_peer_that_acked_it() {
    let mut lab = SetLab::new(&["a", "b", "c"], &config());
    lab.link("a", "b");
    lab.insert("a", 1);
    lab.settle();
    lab.link("a", "c");
    lab.settle();
    lab.link("b", "c"); // both say so in their hellos
    lab.run_for(MINUTE);
    assert_eq!(lab.engine("b").status().counters.sent, 0);
    assert_eq!(lab.engine("c").status().counters.duplicates, 0);
}

#[test]
fn small_updates_travel_together_within_the_budget() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    lab.insert_all("a", 0..200);
    let (peer, now) = (lab.peer("a", "b"), lab.now);
    let frame = lab.engine("a").poll_transmit(peer, 300, now).expect("there is much to send");
    assert!((290..=300).contains(&frame.len()), "{}", frame.len());
    lab.inject("a", "b", &frame).expect("an honest frame");
    let first = lab.elements("b").len();
    assert!((20..200).contains(&first), "{first}");
    let frame = lab.engine("a").poll_transmit(peer, 100_000, now).expect("the rest");
    lab.inject("a", "b", &frame).expect("an honest frame");
    assert_eq!(lab.elements("b").len(), 200);
    assert_eq!(lab.engine("a").poll_transmit(peer, 100_000, now), None);
}

/// The peer accepts every frame, for any budget of the driver and any batch size.
#[test]
fn no_budget_makes_a_frame_exceed_max_frame() {
    let mut config = config();
    (config.max_replicas, config.max_runs, config.max_update_bytes) = (8, 8, 2_048);
    (config.max_frame, config.batch_bytes) = (3_200, 1 << 20);
    let mut lab = SetLab::new(&["a", "b"], &config);
    lab.link("a", "b");
    let now = lab.now;
    for first in (0..3_000).step_by(150) {
        let many = |set: OrSetEditor<'_, u64>| (first..first + 150).for_each(|n| set.insert(n));
        lab.engine("a").update(now, many).expect("a write of ordinary size");
    }
    lab.budget = usize::MAX;
    lab.settle();
    assert_eq!(lab.elements("b").len(), 3_000);
}

/// Updates of other writers wait if the peer may get them from another node. See `Config::relay_delay`.
fn with_relay_delay() -> Config {
    let mut config = config();
    config.relay_delay = DELAY;
    config
}

const DELAY: Duration = Duration::from_millis(50);

fn mesh() -> SetLab {
    let mut lab = SetLab::new(&["a", "b", "c"], &with_relay_delay());
    for (one, other) in [("a", "b"), ("b", "c"), ("a", "c")] {
        lab.link(one, other);
    }
    lab
}

/// At first, the updates of each writer also arrive from other nodes. The receiver then asks these to stop.
#[test]
fn in_a_full_mesh_later_updates_come_from_their_writers_alone() {
    let mut lab = mesh();
    for element in 0..6 {
        lab.insert(["a", "b", "c"][element as usize % 3], element);
        lab.run_for(MINUTE);
    }
    let counters = |lab: &mut SetLab, name| {
        let counters = lab.engine(name).status().counters;
        (counters.duplicates, counters.sent)
    };
    let before = ["a", "b", "c"].map(|name| counters(&mut lab, name));
    assert!(before.iter().all(|(duplicates, _)| *duplicates <= 3), "{before:?}");
    for element in 6..27 {
        lab.insert(["a", "b", "c"][element as usize % 3], element);
        lab.run_for(Duration::from_millis(7));
    }
    lab.run_for(MINUTE);
    for (name, (duplicates, sent)) in ["a", "b", "c"].into_iter().zip(before) {
        assert_eq!(lab.elements(name), (0..27).collect::<Vec<u64>>());
        let seven_to_two_peers = (duplicates, sent + 14);
        assert_eq!(counters(&mut lab, name), seven_to_two_peers, "{name}");
    }
}

#[test]
fn an_update_without_another_path_is_forwarded_at_once() {
    let mut lab = SetLab::new(&["a", "b", "c"], &with_relay_delay());
    lab.link("a", "b");
    lab.link("b", "c");
    for element in 1..5 {
        lab.insert("a", element);
        lab.settle();
        assert_eq!(lab.elements("c"), (1..=element).collect::<Vec<u64>>());
    }
    let local = lab.insert("b", 5);
    lab.settle();
    assert_eq!(lab.elements("c"), [1, 2, 3, 4, 5]);
    assert!(lab.engine("c").vector().contains(local));
    assert_eq!(lab.engine("c").status().counters.duplicates, 0);
}

#[test]
fn peers_relay_updates_to_a_node_partitioned_from_the_writer() {
    let mut lab = mesh();
    lab.insert("a", 1);
    lab.run_for(MINUTE);
    lab.disconnect("a", "c");
    lab.insert("a", 2);
    lab.settle();
    assert_eq!(lab.elements("c"), [1], "c may have it from a");
    lab.run_for(DELAY);
    assert_eq!(lab.elements("c"), [1, 2]);
    lab.insert("a", 3);
    lab.settle();
    assert_eq!(lab.elements("c"), [1, 2, 3], "the next one does not wait");
    let before = lab.engine("c").status().counters.duplicates;
    lab.link("a", "c");
    for element in 4..9 {
        lab.insert("a", element);
        lab.run_for(MINUTE);
    }
    let duplicates = lab.engine("c").status().counters.duplicates - before;
    assert!((1..=2).contains(&duplicates), "b passed on {duplicates} more, and was told");
    assert_eq!(lab.elements("c"), (1..9).collect::<Vec<u64>>());
}

/// The direct link to the writer is slower than the path through another node. Without this rule, both copies
/// would arrive forever.
#[test]
fn a_node_linked_to_the_writer_prunes_all_relays() {
    let mut lab = mesh();
    for element in 1..8 {
        lab.insert("a", element);
        lab.enqueue("a", "c", 1);
        lab.send_one("a", "b");
        lab.send_one("b", "c");
        lab.deliver("a", "c", 1);
        lab.run_for(MINUTE);
        assert_eq!(lab.elements("c"), (1..=element).collect::<Vec<u64>>());
    }
    assert_eq!(lab.engine("c").status().counters.duplicates, 3, "a is told twice, and then b");
}

/// A node without a relay delay still reports duplicates to its peers.
#[test]
fn a_node_without_a_relay_delay_reports_duplicates() {
    let mut lab = SetLab::new(&["a", "b"], &with_relay_delay());
    lab.start("c", &config());
    for (one, other) in [("a", "b"), ("b", "c"), ("a", "c")] {
        lab.link(one, other);
    }
    for element in 1..5 {
        lab.insert("a", element);
        lab.run_for(MINUTE);
    }
    assert_eq!(lab.elements("c"), [1, 2, 3, 4]);
    assert!(lab.engine("c").status().counters.duplicates <= 1);
}

#[test]
fn connections_with_nothing_to_send_are_not_ready() {
    let mut lab = SetLab::new(&["a", "b", "c"], &with_relay_delay());
    lab.link("a", "b");
    lab.link("a", "c");
    lab.insert("b", 1);
    lab.run_for(MINUTE);
    let now = lab.now;
    assert_eq!(lab.engine("a").ready(now), []);
    lab.insert("b", 2);
    lab.settle();
    assert_eq!(lab.engine("a").ready(now), [], "it goes to c at its time, and back to b never");
    lab.insert("a", 3);
    let both = [lab.peer("a", "b"), lab.peer("a", "c")];
    assert_eq!(lab.engine("a").ready(now), both);
}

/// The writer's id is the largest part of an update. A frame contains it once, and not several times for each
/// update.
#[test]
fn an_addition_costs_few_bytes_beside_its_element() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    let element = 1; // a number below 128 is one byte
    lab.insert("a", 100);
    lab.enqueue("a", "b", 1);
    let alone = lab.dequeue("a", "b").len();
    assert!(alone - element <= 26, "{alone} bytes in a frame of its own");
    lab.insert_all("a", 0..100);
    lab.enqueue("a", "b", 1);
    let together = lab.dequeue("a", "b").len();
    assert!(together - alone <= (8 + element) * 99, "{together} bytes for a hundred");
}

/// A slow peer only costs a position in the log. When it reads again, it gets the updates in the order in
/// which they were applied.
#[test]
fn frames_for_a_slow_peer_are_built_when_it_reads_them() {
    let mut lab = SetLab::new(&["a", "slow"], &config());
    lab.link("a", "slow");
    lab.insert_all("a", 0..50);
    assert_eq!(lab.engine("a").status().counters.sent, 0);
    let lag = &lab.engine("a").status().peers[0];
    assert_eq!(lag.lag_updates, Some(50));
    assert!(lag.lag_bytes.is_some_and(|bytes| bytes > 50 * 20));
    lab.budget = 1;
    for element in 0..50 {
        assert!(lab.send_one("a", "slow"));
        assert_eq!(lab.elements("slow"), (0..=element).collect::<Vec<u64>>());
    }
}

/// The only change is a removal. It creates no dot, but it has an update id.
#[test]
fn a_removal_alone_is_pushed() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    lab.insert("a", 1);
    lab.settle();
    let removal = lab.remove("a", 1);
    assert!(lab.send_one("a", "b"), "at once");
    assert!(lab.elements("b").is_empty());
    assert!(lab.engine("b").vector().contains(removal));
}

/// The push of a removal is lost, and nothing else changes. The exchange finds the loss.
#[test]
fn a_removal_alone_is_found_by_the_exchange() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    lab.insert("a", 1);
    lab.settle();
    lab.remove("a", 1);
    lab.lose("a", "b");
    lab.settle();
    assert!(lab.contains("b", 1), "it was lost");
    lab.run_for(MINUTE);
    assert!(!lab.contains("b", 1));
    assert_eq!(lab.engine("a").fingerprint(), lab.engine("b").fingerprint());
    assert_eq!(lab.engine("b").status().counters.walks_in, 0, "from the log");
    assert_eq!(lab.engine("a").status().counters.diverged, 0);
}

/// Only a removal is missing, and the donor's log no longer has it. A state transfer brings it.
#[test]
fn a_lone_removal_arrives_by_state_transfer() {
    let mut lab = SetLab::new(&["a", "donor", "receiver"], &short_log());
    lab.insert("a", 1);
    lab.fill("a");
    lab.link("a", "receiver");
    lab.settle();
    lab.disconnect("a", "receiver");
    let removal = lab.remove("a", 1);
    lab.link("a", "donor"); // by a walk: the donor's log never held the removal
    lab.settle();
    lab.stop("a");
    let before = lab.engine("receiver").status();
    let transfers = before.counters.walks_in_complete;
    lab.link("donor", "receiver");
    lab.settle();
    assert!(!lab.contains("receiver", 1));
    assert!(lab.engine("receiver").vector().contains(removal));
    assert_eq!(lab.engine("receiver").status().counters.walks_in_complete, transfers + 1);
    assert_eq!(lab.engine("receiver").status().counters.applied, before.counters.applied);
    assert_eq!(lab.engine("donor").fingerprint(), lab.engine("receiver").fingerprint());
}

#[test]
fn lost_frames_are_repaired_with_no_new_write() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    lab.budget = 1;
    lab.insert_all("a", 0..10);
    for _ in 0..5 {
        lab.lose("a", "b");
        assert!(lab.send_one("a", "b"));
    }
    assert_eq!(lab.elements("b").len(), 5);
    lab.run_for(MINUTE);
    assert_eq!(lab.elements("b").len(), 10);
    let counters = lab.engine("b").status().counters;
    assert_eq!((counters.applied, counters.duplicates), (10, 0), "only what was lost is sent again");
}

#[test]
fn frames_that_come_twice_or_late_do_no_harm() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    lab.budget = 1;
    lab.insert("a", 1);
    lab.remove("a", 1);
    let (first, second) = (lab.lose("a", "b"), lab.lose("a", "b"));
    for frame in [&second, &first, &first, &second] {
        lab.inject("a", "b", frame).expect("an honest frame");
        assert!(lab.elements("b").is_empty(), "what is removed does not come back");
    }
    assert_eq!(lab.engine("b").status().counters.duplicates, 2);
    assert_eq!(lab.engine("a").fingerprint(), lab.engine("b").fingerprint());
}

/// A new connection starts without any knowledge of the peer, even if the previous one had a peer of the same
/// name.
#[test]
fn assumptions_about_a_peer_end_with_the_connection() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    lab.insert_all("a", 0..5);
    lab.enqueue("a", "b", 10); // on the wire, and never there
    lab.disconnect("a", "b");
    lab.link("a", "b");
    lab.settle();
    assert_eq!(lab.elements("b").len(), 5);
    lab.start("b", &config());
    lab.link("a", "b");
    lab.settle();
    assert_eq!(lab.elements("b").len(), 5);
}

#[test]
fn a_peer_covers_a_token_once_it_has_acked() {
    let mut lab = SetLab::new(&["a", "b", "c"], &config());
    lab.link("a", "b");
    lab.link("a", "c");
    let now = lab.now;
    let token = lab.engine("a").update(now, |set| set.insert(1)).expect("a small write").token;
    assert_eq!(lab.engine("a").replicas_covering(&token), 0, "others, not oneself");
    lab.settle();
    assert!(lab.engine("b").covers(&token));
    assert_eq!(lab.engine("a").replicas_covering(&token), 0, "not reported yet");
    lab.run_for(config().ack_delay);
    assert_eq!(lab.engine("a").replicas_covering(&token), 2);
    assert_eq!(lab.engine("b").replicas_covering(&token), 1, "b knows of a");
    lab.stop("c");
    assert_eq!(lab.engine("a").replicas_covering(&token), 1, "c may have lost it");
}

#[test]
fn a_peer_without_a_store_acks_at_once_if_a_caller_waits() {
    for is_sent_first in [false, true] {
        let mut lab = SetLab::new(&["a", "b"], &config());
        ["a", "b"].into_iter().for_each(|name| lab.engine(name).will_ask_to_save());
        lab.link("a", "b");
        let now = lab.now;
        let token = lab.engine("a").update(now, |set| set.insert(1)).expect("a small write").token;
        if is_sent_first {
            lab.settle();
        }
        lab.engine("a").ask_to_save(&token, now);
        lab.settle();
        assert_eq!((lab.now, lab.engine("a").replicas_covering(&token)), (now, 1));

        let unawaited = lab.engine("a").update(now, |set| set.insert(2)).expect("a small write").token;
        lab.settle();
        assert_eq!(lab.engine("a").replicas_covering(&unawaited), 0, "other acks still wait");
    }
}

#[test]
fn anti_entropy_repairs_a_lost_ack() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    let now = lab.now;
    let token = lab.engine("a").update(now, |set| set.insert(1)).expect("a small write").token;
    lab.settle();
    lab.wait(config().ack_delay);
    lab.lose("b", "a");
    lab.settle();
    assert_eq!(lab.engine("a").replicas_covering(&token), 0);
    lab.run_for(MINUTE);
    assert_eq!(lab.engine("a").replicas_covering(&token), 1);
}

#[test]
fn a_name_counts_once_however_many_connections_it_has() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    lab.insert("a", 1);
    lab.run_for(MINUTE);
    let (token, now) = (lab.engine("a").token(), lab.now);
    let (to_b, to_a) = (PeerId(1_000), PeerId(1_001));
    lab.engine("a").connected(to_b, "b", now);
    lab.engine("b").connected(to_a, "a", now);
    let hello = lab.engine("b").poll_transmit(to_a, 1_000, now).expect("a hello");
    lab.engine("a").handle_frame(to_b, &hello, now).expect("an honest frame");
    assert_eq!(lab.engine("a").status().peers.len(), 2);
    assert_eq!(lab.engine("a").replicas_covering(&token), 1);
}

#[test]
fn acks_are_batched() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    for element in 0..100 {
        lab.insert("a", element);
        lab.settle();
    }
    let before = lab.engine("b").status().counters.frames_out;
    lab.run_for(config().ack_delay);
    assert_eq!(lab.engine("b").status().counters.frames_out, before + 1);
    let token = lab.engine("a").token();
    assert_eq!(lab.engine("a").replicas_covering(&token), 1);
}

/// If a peer receives an update, it knows that the sender has it.
#[test]
fn updates_sent_to_a_peer_are_not_acked_to_it() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    lab.insert("a", 1);
    lab.settle();
    let before = lab.engine("a").status().counters.frames_out;
    lab.run_for(config().ack_delay);
    assert_eq!(lab.engine("a").status().counters.frames_out, before);
    let token = lab.engine("b").token();
    assert_eq!(lab.engine("b").replicas_covering(&token), 1, "b knows it all the same");
}

/// One digest and its response inform both sides.
#[test]
fn a_digest_is_answered_once() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    while lab.engine("a").status().counters.datagrams_out == 0 {
        let due = lab.engine("a").poll_timeout().expect("there is a peer");
        let now = lab.now.after(due.saturating_sub(lab.now.mono));
        lab.now = now;
        lab.engine("a").handle_timeout(now);
        lab.datagram("a", "b");
    }
    assert!(lab.datagram("b", "a"), "an answer");
    assert!(!lab.datagram("a", "b"), "which is not answered");
}

#[test]
fn a_rejected_peer_no_longer_counts_as_a_replica() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    lab.insert("a", 1);
    lab.run_for(MINUTE);
    let token = lab.engine("a").token();
    assert_eq!(lab.engine("a").replicas_covering(&token), 1);
    assert!(lab.inject("b", "a", &[1, 77]).is_err());
    assert_eq!(lab.engine("a").replicas_covering(&token), 0);
}

/// Two converged, idle nodes back off to one digest and its response about every 15 s.
#[test]
fn an_idle_cluster_is_quiet_and_wakes_at_a_write() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    lab.insert("a", 1);
    lab.run_for(10 * MINUTE);
    let sent = |lab: &mut SetLab| {
        let (a, b) = (lab.engine("a").status().counters, lab.engine("b").status().counters);
        (a.frames_out + b.frames_out, a.datagrams_out + b.datagrams_out)
    };
    let (frames, datagrams) = sent(&mut lab);
    lab.run_for(60 * MINUTE);
    let (more_frames, more_datagrams) = sent(&mut lab);
    assert_eq!(more_frames, frames, "no frame in an hour");
    let datagrams = more_datagrams - datagrams;
    assert!((2 * 200..2 * 2 * 300).contains(&datagrams), "{datagrams} in an hour");

    lab.insert("a", 2);
    lab.lose("a", "b");
    lab.run_for(Duration::from_secs(5));
    assert!(lab.contains("b", 2), "a write makes exchanges brisk again");
}

#[test]
fn a_delta_is_readable_while_it_is_in_the_log() {
    let mut lab = SetLab::new(&["a", "b"], &short_log());
    lab.link("a", "b");
    let first = lab.insert("a", 1);
    let removal = lab.remove("a", 1);
    lab.settle();
    let delta = lab.engine("b").delta_of(first).expect("it is in the log");
    assert_eq!((delta.entries().len(), delta.entries()[0].1, delta.dead().is_empty()), (1, 1, true));
    let inserted = delta.entries()[0].0;
    let delta = lab.engine("b").delta_of(removal).expect("it is in the log");
    assert!(delta.entries().is_empty() && delta.dead().contains(inserted) && delta.dead().len() == 1);
    lab.fill("a");
    lab.settle();
    assert_eq!(lab.engine("a").delta_of(first), None, "the log has forgotten it");
}

/// No peer keeps anything for a node whose outage outlasts the log.
#[test]
fn the_log_stays_within_its_size_limit() {
    let mut lab = SetLab::new(&["a"], &short_log());
    lab.insert_all("a", 0..1_000);
    let status = lab.engine("a").status();
    assert!(status.log_bytes <= 1_024 && status.log_len >= 5, "{status:?}");
    assert_eq!(status.counters.trimmed, 1_000 - status.log_len);
    assert_eq!(status.updates, 1_000);
}

#[test]
fn a_token_round_trips_and_invalid_bytes_are_rejected() {
    let mut lab = SetLab::new(&["a"], &config());
    lab.insert("a", 1);
    let token = lab.engine("a").token();
    let bytes = rmp_serde::to_vec(&token).expect("a token has bytes");
    assert_eq!(rmp_serde::from_slice::<Token>(&bytes).ok(), Some(token));
    let id = [vec![0xc4, 16], vec![7; 16]].concat();
    let empty_run = [&[0x91, 0x92][..], &id, &[0x92, 5, 4]].concat();
    assert!(rmp_serde::from_slice::<Token>(&empty_run).is_err());
}
