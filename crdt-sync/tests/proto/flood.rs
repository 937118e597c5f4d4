//! Peers that send much redundant traffic.

use std::time::Duration;

use crdt_sync::proto::{Config, Event, PeerError, WalkOutcome};

use crate::proto::lab::{SetLab, config, short_log};

const FLOOD_TIMEOUT: Duration = Duration::from_secs(5);

fn strict() -> Config {
    let mut strict = config();
    (strict.max_chatter, strict.chatter_patience) = (100, FLOOD_TIMEOUT);
    strict
}

/// Floods b, no faster than b reads, until it rejects the peer. Returns the number of frames sent and the elapsed time.
fn flood(lab: &mut SetLab, mut send: impl FnMut(&mut SetLab) -> Result<(), PeerError>) -> (u64, Duration) {
    let (peer, start) = (lab.peer("b", "a"), lab.now.mono);
    for sent in 1..10_000 {
        if let Err(error) = send(lab) {
            assert_eq!(error, PeerError::Flood { allowed: 100, patience: FLOOD_TIMEOUT });
            return (sent, lab.now.mono - start);
        }
        let (now, other) = (lab.now, lab.peer("b", "c"));
        assert_eq!(lab.engine("b").pause(other, now), None, "others are read as before");
        if let Some(pause) = lab.engine("b").pause(peer, now) {
            lab.now = now.after(pause);
        }
    }
    unreachable!("it is never refused");
}

#[test]
fn a_peer_that_sends_only_redundant_frames_is_throttled_and_then_rejected() {
    let digest = [&[1, 16, 1][..], &[0; 24]].concat();
    let mut known = SetLab::line(&strict());
    known.insert("a", 1);
    known.enqueue("a", "b", 1);
    let known = known.dequeue("a", "b");
    let frames: [(&str, &[u8]); 5] = [
        ("questions", &[1, 4, 7]),
        ("reports", &[1, 3, 0]),
        ("requests for a walk", &[1, 7, 1, 0]),
        ("pieces of no walk", &[1, 9, 1, 0, 0, 5]),
        ("what is known", &known),
    ];
    for (what, frame) in frames {
        let mut lab = SetLab::line(&strict());
        let (sent, elapsed) = flood(&mut lab, |lab| lab.inject("a", "b", frame));
        assert!((500..=1_000).contains(&sent), "{what}: {sent}");
        assert!((FLOOD_TIMEOUT..FLOOD_TIMEOUT * 2).contains(&elapsed), "{what}: {elapsed:?}");
        lab.disconnect("a", "b");
        let number = lab.insert("c", 9);
        lab.run_for(Duration::from_secs(1));
        assert!(lab.engine("b").vector().contains(number), "{what}: others are served as before");
    }
    let mut lab = SetLab::line(&strict());
    let (sent, _) = flood(&mut lab, |lab| {
        let (peer, now) = (lab.peer("b", "a"), lab.now);
        lab.engine("b").handle_datagram(peer, &digest, now)
    });
    assert!((500..=1_000).contains(&sent), "digests: {sent}");
}

/// Any amount of new data at once is allowed.
#[test]
fn a_peer_that_sends_new_data_is_not_slowed() {
    let mut strict = strict();
    strict.max_update_bytes = 1_024;
    let mut lab = SetLab::new(&["a", "b"], &strict);
    lab.budget = 1;
    lab.link("a", "b");
    lab.insert_all("a", 0..2_000);
    lab.settle();
    let (peer, now) = (lab.peer("b", "a"), lab.now);
    assert_eq!(lab.engine("b").pause(peer, now), None);
    let counters = lab.engine("b").status().counters;
    assert_eq!((counters.applied, counters.chatter_in), (2_000, 0));

    strict.log_bytes = 1_024;
    strict.walk_entries = 1;
    let mut lab = SetLab::new(&["a", "b"], &strict);
    lab.insert_all("a", 0..2_000);
    lab.link("a", "b");
    lab.settle();
    let (peer, now) = (lab.peer("b", "a"), lab.now);
    assert_eq!(lab.engine("b").pause(peer, now), None);
    assert_eq!(lab.elements("b").len(), 2_000);
    let counters = lab.engine("b").status().counters;
    assert!(counters.frames_in > 2_000 && counters.chatter_in < 20, "{counters:?}");
}

/// Each range hash request costs a scan of the document. The receiver must abandon a donor that sends endless requests
/// and no data.
#[test]
fn a_donor_that_sends_endless_requests_is_abandoned() {
    let mut lab = SetLab::new(&["donor", "new"], &short_log());
    lab.fill("donor");
    lab.link("donor", "new");
    lab.until("donor", "new", |lab| lab.engine("new").status().receiving_walk.is_some());
    lab.events("new");
    for index in 0..65 {
        assert!(lab.engine("new").status().receiving_walk.is_some(), "after {index} questions");
        lab.inject("donor", "new", &[1, 14, 1, index, 0]).expect("a well-formed frame");
    }
    let finished = |event: &Event| matches!(event, Event::WalkFinished { outcome: WalkOutcome::Cut, .. });
    assert!(lab.events("new").iter().any(finished));
    assert_eq!(lab.engine("new").status().counters.walk_questions_in, 64);
}
