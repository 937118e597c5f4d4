//! State transfers: requests, waiting updates, limits, and all ways in which a transfer can end.

use std::time::Duration;

use crdt_core::OrSet;
use crdt_sync::proto::{Config, PeerError, PeerState, WalkOutcome, WalkRole};

use crate::proto::lab::{SetLab, config, short_log};

const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn a_new_node_gets_a_state_that_no_log_holds_any_more() {
    let mut lab = SetLab::new(&["donor", "new"], &short_log());
    lab.insert_all("donor", 0..200);
    lab.remove_all("donor", 0..100);
    lab.link("donor", "new");
    lab.settle();
    assert_eq!(lab.elements("new"), (100..200).collect::<Vec<u64>>());
    assert_eq!(lab.engine("new").fingerprint(), lab.engine("donor").fingerprint());
    let vector = lab.engine("donor").vector().clone();
    assert_eq!(lab.engine("new").vector(), &vector);
    assert!(!lab.engine("new").is_partial());
    assert_eq!(lab.outcomes("new", WalkRole::Receiver), [WalkOutcome::Complete]);
    assert_eq!(lab.outcomes("donor", WalkRole::Donor), [WalkOutcome::Complete]);
}

/// Updates written during a state transfer follow from the log, which keeps them until then.
#[test]
fn writes_during_a_transfer_follow_from_the_log() {
    let mut lab = SetLab::new(&["donor", "new"], &short_log());
    lab.fill("donor");
    lab.link("donor", "new");
    lab.deliver_chunks("donor", "new", 1);
    let mut peak_bytes = 0;
    for element in 0..30 {
        lab.insert("donor", element);
        let _sent = lab.send_one("donor", "new") | lab.send_one("new", "donor");
        peak_bytes = peak_bytes.max(lab.engine("donor").status().log_bytes);
    }
    assert!(peak_bytes > short_log().log_bytes, "{peak_bytes} bytes kept for the walk");
    lab.settle();
    assert_eq!(lab.elements("new").len(), 50);
    assert_eq!(lab.outcomes("new", WalkRole::Receiver), [WalkOutcome::Complete], "one is enough");
    assert_eq!(lab.engine("new").status().counters.applied, 30, "from the log");
    assert!(lab.engine("donor").status().log_bytes <= short_log().log_bytes, "kept no longer");
}

/// If the log has dropped updates that the peer lacks, no newer ones are pushed. The state transfer goes
/// first.
#[test]
fn updates_wait_for_a_pending_transfer() {
    let mut lab = SetLab::new(&["donor", "new"], &short_log());
    lab.fill("donor");
    lab.link("donor", "new");
    lab.until("donor", "new", |lab| lab.engine("new").status().receiving_walk.is_some());
    for element in 0..5 {
        lab.insert("donor", element);
        assert!(lab.send_one("donor", "new"));
        assert!(lab.engine("new").vector().is_empty());
    }
    assert_eq!(lab.engine("donor").status().peers[0].state, PeerState::Reconciling);
    assert_eq!(lab.engine("donor").status().peers[0].lag_bytes, None);
    assert_eq!(lab.engine("donor").status().counters.sent, 0);
    lab.settle();
    assert_eq!(lab.engine("donor").status().peers[0].state, PeerState::Live);
    assert_eq!(lab.engine("donor").status().counters.sent, 5);
}

#[test]
fn a_transfer_restarts_when_the_pinned_log_overflows() {
    let mut bounded = short_log();
    bounded.pinned_bytes = 500;
    let mut lab = SetLab::new(&["donor", "new"], &bounded);
    lab.fill("donor");
    lab.link("donor", "new");
    lab.deliver_chunks("donor", "new", 1);
    lab.insert_all("donor", 0..30);
    assert!(lab.engine("donor").status().log_bytes <= 1_024 + 500);
    lab.run_for(MINUTE);
    assert_eq!(lab.elements("new").len(), 50);
    let outcomes = lab.outcomes("new", WalkRole::Receiver);
    assert_eq!(outcomes, [WalkOutcome::Overflow, WalkOutcome::Complete]);
    assert_eq!(lab.engine("donor").status().counters.walk_overflows, 1);
}

#[test]
fn a_transfer_restarts_when_the_stash_of_removed_entries_overflows() {
    let mut bounded = short_log();
    bounded.walk_stash = 2;
    let mut lab = SetLab::new(&["donor", "new"], &bounded);
    lab.fill("donor");
    lab.link("donor", "new");
    lab.deliver_chunks("donor", "new", 1);
    lab.remove_all("donor", 110..115);
    lab.run_for(MINUTE);
    assert_eq!(lab.engine("new").fingerprint(), lab.engine("donor").fingerprint());
    let outcomes = lab.outcomes("new", WalkRole::Receiver);
    assert_eq!(outcomes, [WalkOutcome::Overflow, WalkOutcome::Complete]);
}

#[test]
fn a_transfer_that_overflows_after_much_progress_restarts_without_a_delay() {
    let mut bounded = short_log();
    bounded.pinned_bytes = 500;
    let mut lab = SetLab::new(&["donor", "new"], &bounded);
    lab.insert_all("donor", 100..150);
    lab.link("donor", "new");
    lab.deliver_chunks("donor", "new", 20);
    lab.insert_all("donor", 0..30);
    lab.run_for(Duration::ZERO);
    assert_eq!(lab.outcomes("new", WalkRole::Receiver), [WalkOutcome::Overflow, WalkOutcome::Complete]);
    assert_eq!(lab.elements("new"), Vec::from_iter((0..30).chain(100..150)));
}

/// Large chunks are sent in pieces that fit into frames.
#[test]
fn a_chunk_may_be_larger_than_a_frame_budget() {
    let mut config = short_log();
    config.walk_entries = 1_000;
    let mut lab = SetLab::new(&["donor", "new"], &config);
    lab.insert_all("donor", 0..300);
    lab.budget = 50;
    lab.link("donor", "new");
    lab.settle();
    assert_eq!(lab.elements("new").len(), 300);
    assert!(lab.engine("new").status().counters.frames_in > 20);
}

/// Lets an empty node join a donor with 9,192 elements and one entry per chunk. Returns the frames that it has received.
fn frames_of_a_join(receiver: &Config) -> u64 {
    let mut lab = SetLab::new(&["donor"], &short_log());
    lab.start("new", receiver);
    lab.insert_all("donor", 0..9_192);
    lab.link("donor", "new");
    lab.settle();
    assert_eq!(lab.elements("new"), Vec::from_iter(0..9_192));
    assert_eq!(lab.outcomes("new", WalkRole::Receiver), [WalkOutcome::Complete]);
    lab.engine("new").status().counters.frames_in
}

#[test]
fn a_long_transfer_has_longer_chunks_unless_the_receiver_could_reject_them() {
    let mut low_limit = short_log();
    low_limit.max_chunk_bytes = low_limit.max_update_bytes + 4 * low_limit.batch_bytes - 1;
    for (receiver, chunks) in [(short_log(), 8_192 + 1_000 / 4), (low_limit, 9_192)] {
        let frames = frames_of_a_join(&receiver);
        assert!((chunks..chunks + 16).contains(&frames), "{frames} frames for {chunks} chunks");
    }
}

#[test]
fn a_node_with_two_donors_receives_only_one_transfer() {
    let mut lab = SetLab::new(&["a", "b", "new"], &short_log());
    lab.fill("a");
    lab.link("a", "b");
    lab.settle();
    lab.link("a", "new");
    lab.link("b", "new");
    lab.run_for(MINUTE);
    assert_eq!(lab.engine("new").fingerprint(), lab.engine("a").fingerprint());
    assert_eq!(lab.engine("new").status().counters.walks_in, 1);
}

#[test]
fn a_donor_limits_concurrent_transfers_and_serves_the_rest_later() {
    let mut config = short_log();
    config.max_donor_walks = 1;
    let mut lab = SetLab::new(&["donor", "x", "y"], &config);
    lab.fill("donor");
    lab.link("donor", "x");
    lab.link("donor", "y");
    lab.deliver_chunks("donor", "x", 1);
    for _ in 0..5 {
        let _sent = lab.send_one("donor", "y") | lab.send_one("y", "donor");
    }
    assert_eq!(lab.engine("donor").status().donor_walks, 1);
    assert_eq!(lab.outcomes("y", WalkRole::Receiver), [WalkOutcome::Busy]);
    lab.run_for(MINUTE);
    assert_eq!(lab.elements("x").len(), 20);
    assert_eq!(lab.elements("y").len(), 20);
}

#[test]
fn a_lost_piece_interrupts_a_transfer_and_a_retry_completes() {
    let mut lab = SetLab::new(&["donor", "new"], &short_log());
    lab.fill("donor");
    lab.link("donor", "new");
    lab.deliver_chunks("donor", "new", 1);
    lab.lose("donor", "new");
    lab.settle();
    assert_eq!(lab.outcomes("new", WalkRole::Receiver), [WalkOutcome::Cut]);
    assert!(lab.engine("new").vector().is_empty(), "nothing of it is claimed");
    assert!(lab.elements("new").is_empty());
    assert!(lab.engine("new").status().partial);
    lab.run_for(MINUTE);
    assert_eq!(lab.outcomes("new", WalkRole::Receiver), [WalkOutcome::Complete]);
    assert_eq!(lab.engine("new").fingerprint(), lab.engine("donor").fingerprint());
    assert!(!lab.engine("new").is_partial());
}

/// Each test run loses another frame of the transfer, from its request to its end.
#[test]
fn a_transfer_recovers_from_the_loss_of_any_frame() {
    for lost in 0..30 {
        let mut lab = SetLab::new(&["donor", "new"], &short_log());
        lab.fill("donor");
        lab.link("donor", "new");
        for turn in 0..lost {
            let _sent =
                if turn % 2 == 0 { lab.send_one("donor", "new") } else { lab.send_one("new", "donor") };
        }
        for (from, to) in [("donor", "new"), ("new", "donor")] {
            if lab.enqueue(from, to, 1) == 1 {
                lab.drop_wire(from, to);
            }
        }
        lab.run_for(2 * MINUTE);
        assert_eq!(lab.elements("new").len(), 20, "a frame lost after {lost}");
        assert_eq!(lab.engine("new").fingerprint(), lab.engine("donor").fingerprint());
    }
}

#[test]
fn a_stalled_transfer_releases_its_slot() {
    let mut config = short_log();
    config.max_donor_walks = 1;
    let mut lab = SetLab::new(&["donor", "stuck", "new"], &config);
    lab.fill("donor");
    lab.link("donor", "stuck");
    lab.deliver_chunks("donor", "stuck", 1);
    lab.wait(config.walk_timeout); // nothing is taken from the donor's stream
    assert_eq!(lab.engine("donor").status().donor_walks, 0);
    assert_eq!(lab.outcomes("donor", WalkRole::Donor), [WalkOutcome::Cut]);
    assert_eq!(lab.outcomes("stuck", WalkRole::Receiver), [WalkOutcome::Cut]);
    lab.link("donor", "new");
    lab.run_for(MINUTE);
    assert_eq!(lab.elements("new").len(), 20);
    assert_eq!(lab.elements("stuck").len(), 20, "also who was stuck");
}

#[test]
fn a_node_can_be_receiver_and_donor_at_once() {
    let mut lab = SetLab::new(&["a", "b", "c"], &short_log());
    lab.fill("a");
    lab.fill("b");
    lab.link("b", "c");
    lab.deliver_chunks("b", "c", 1);
    lab.link("a", "b"); // both lack what the other's log lost
    lab.run_for(MINUTE);
    for name in ["a", "b", "c"] {
        assert_eq!(lab.engine(name).vector().len(), 40, "{name}");
        assert_eq!(lab.engine(name).status().counters.diverged, 0);
    }
    assert_eq!(lab.engine("a").fingerprint(), lab.engine("c").fingerprint());
}

#[test]
fn an_undecodable_chunk_ends_the_connection() {
    let mut lab = SetLab::new(&["donor", "new"], &short_log());
    lab.fill("donor");
    lab.link("donor", "new");
    lab.until("donor", "new", |lab| lab.engine("new").status().receiving_walk.is_some());
    let garbage = [1, 9, 1, 0, 1, 0xff];
    let result = lab.inject("donor", "new", &garbage);
    assert!(matches!(result, Err(PeerError::Undecodable { update: None, .. })), "{result:?}");
    assert_eq!(lab.outcomes("new", WalkRole::Receiver), [WalkOutcome::Cut]);
    assert!(lab.engine("new").vector().is_empty());
}

/// The stash and the log are too small for a state transfer during writes. After the writes, the nodes must
/// still become equal.
#[test]
fn transfers_complete_under_the_smallest_limits_once_writing_stops() {
    let mut config: Config = short_log();
    (config.walk_stash, config.pinned_bytes) = (0, 0);
    let mut lab = SetLab::new(&["donor", "new"], &config);
    lab.link("donor", "new");
    for element in 0..200 {
        lab.insert("donor", element);
        if element % 3 == 0 {
            lab.remove("donor", element);
        }
    }
    lab.run_for(MINUTE);
    assert_eq!(lab.engine("new").fingerprint(), lab.engine("donor").fingerprint());
}

#[test]
fn no_transfer_is_needed_while_the_log_has_all_missing_updates() {
    let mut lab = crate::proto::lab::Lab::<OrSet<u64>>::new(&["a", "b"], &config());
    lab.insert_all("a", 0..500);
    lab.link("a", "b");
    lab.settle();
    assert_eq!(lab.elements("b").len(), 500);
    assert_eq!(lab.engine("b").status().counters.walks_in, 0);
}

/// A delayed copy of a request must not end the state transfer that it started.
#[test]
fn a_duplicate_request_does_not_end_a_transfer() {
    let mut lab = SetLab::new(&["donor", "new"], &short_log());
    lab.fill("donor");
    lab.link("donor", "new");
    assert!(lab.send_one("donor", "new"), "an offer");
    let request = lab.lose("new", "donor");
    lab.inject("new", "donor", &request).expect("an honest frame");
    lab.deliver_chunks("donor", "new", 1);
    lab.inject("new", "donor", &request).expect("an honest frame");
    lab.settle();
    assert_eq!(lab.outcomes("donor", WalkRole::Donor), [WalkOutcome::Complete]);
    assert_eq!(lab.elements("new").len(), 20);
}

/// The start of a state transfer scans the whole document. A peer that requests transfers all the time has to
/// wait.
#[test]
fn transfer_requests_are_rate_limited() {
    let mut lab = SetLab::new(&["donor", "greedy"], &short_log());
    lab.fill("donor");
    lab.link("donor", "greedy");
    for id in 1..=50 {
        lab.inject("greedy", "donor", &[1, 7, id, 0]).expect("a well-formed frame");
    }
    assert_eq!(lab.engine("donor").status().counters.walks_out, 1);
    lab.wait(short_log().walk_retry);
    lab.inject("greedy", "donor", &[1, 7, 51, 0]).expect("a well-formed frame");
    assert_eq!(lab.engine("donor").status().counters.walks_out, 2);
}
