//! Plausible designs that fail. Each test is the history that breaks one of them.
//!
//! `(o,1)` is update 1 of the writer o. `x@a1` is the element x with the dot a1.

use std::time::Duration;

use crdt_core::clock::Stamp;
use crdt_core::{Doc, LwwMap, LwwRegister, OrSet, Replica, ReplicaId};
use crdt_sync::proto::{Event, Now, WalkOutcome, WalkRole};
use crdt_sync::store::{FaultyStore, Store};

use crate::proto::lab::{Lab, SetLab, config, short_log};

const X: u64 = 7;
const MINUTE: Duration = Duration::from_secs(60);

/// The wrong design reduces an update to its new content when it forwards it. A node can then have the id of
/// the update without its content.
#[test]
fn a_fully_superseded_update_is_forwarded_unchanged() {
    let mut lab = Lab::<LwwRegister<u64>>::new(&["o", "q", "a", "c"], &config());
    lab.budget = 1; // one update a frame
    let now = lab.now;
    lab.engine("o").update(now, |register| register.set(1)).expect("a small write");
    lab.link("o", "q");
    lab.send_one("o", "q");
    lab.engine("q").update(now, |register| register.set(2)).expect("a small write");

    // a gets (q,1) first, and then (o,1), which it replaced. Nothing in (o,1) is new.
    lab.link("q", "a");
    lab.lose("q", "a");
    lab.send_one("q", "a");
    assert_eq!(lab.engine("a").doc().get(), Some(&2));
    lab.link("o", "a");
    lab.send_one("o", "a");
    assert_eq!(lab.engine("a").vector().len(), 2);

    // c gets (o,1) from a, but not (q,1). Then q and a stop.
    lab.link("a", "c");
    lab.lose("a", "c");
    lab.send_one("a", "c");
    lab.stop("a");
    lab.stop("q");
    lab.link("o", "c");
    lab.run_for(MINUTE);
    let vector = lab.engine("o").vector().clone();
    assert_eq!(lab.engine("c").vector(), &vector);
    assert_eq!(lab.engine("c").doc().get(), Some(&1), "the content of (o,1)");
    assert_eq!(lab.engine("o").fingerprint(), lab.engine("c").fingerprint());
    assert!(lab.events("o").iter().all(|event| !matches!(event, Event::Diverged { .. })));
}

/// The wrong design marks the donor's vector at the end of a state transfer as applied. Elements removed in
/// the meantime then stay visible forever.
#[test]
fn a_transfer_marks_only_its_initial_vector_applied() {
    let mut lab = SetLab::new(&["donor", "p", "receiver"], &short_log());
    lab.insert("donor", X);
    lab.link("donor", "p");
    lab.settle();
    lab.fill("donor");
    lab.link("donor", "receiver");
    lab.deliver_chunks("donor", "receiver", 1);

    let removal = lab.remove("p", X);
    lab.until("p", "donor", |lab| !lab.contains("donor", X));
    let complete = |lab: &mut SetLab| lab.engine("receiver").status().counters.walks_in_complete == 1;
    lab.until("donor", "receiver", complete);
    assert!(!lab.engine("receiver").vector().contains(removal), "the walk began before it");
    assert!(lab.contains("receiver", X));

    lab.settle();
    assert!(lab.engine("receiver").vector().contains(removal));
    assert!(!lab.contains("receiver", X));
}

/// Returns a donor on which b has inserted x again. This replaced the insertion by a, which is all that the
/// receiver has.
fn with_reinserted_element() -> SetLab {
    let mut lab = SetLab::new(&["a", "b", "donor", "receiver"], &short_log());
    lab.insert("a", X);
    lab.link("a", "b");
    lab.link("a", "receiver");
    lab.settle();
    lab.stop("a");
    lab.insert("b", X);
    lab.fill("b");
    lab.link("b", "donor");
    lab.settle();
    lab.stop("b");
    assert!(lab.contains("donor", X) && lab.contains("receiver", X));
    lab.link("donor", "receiver");
    lab
}

/// The wrong design sends a range of dots with the whole range as causal context. x is then missing until its
/// new dot arrives.
#[test]
fn common_data_stays_visible_after_every_frame_of_a_transfer() {
    let mut lab = with_reinserted_element();
    let mut frames = 0;
    while lab.send_one("receiver", "donor") | lab.send_one("donor", "receiver") {
        frames += 1;
        assert!(lab.contains("receiver", X), "after {frames} frames");
    }
    assert_eq!(lab.engine("receiver").status().counters.walks_in_complete, 1);
    assert_eq!(lab.engine("receiver").fingerprint(), lab.engine("donor").fingerprint());
    assert!(frames > 10, "the walk has many chunks");
}

/// The wrong design sends entries first and removed dots last, both as they are at that time. The entry that
/// replaces x is then behind the cursor, and the old x is removed.
#[test]
fn an_element_reinserted_during_a_transfer_survives_the_donor() {
    for moment in 0..40 {
        let mut lab = with_reinserted_element();
        lab.start("c", &short_log());
        lab.link("donor", "c");
        lab.until("donor", "c", |lab| lab.contains("c", X));
        lab.insert("c", X);
        for _ in 0..moment {
            let _sent = lab.send_one("receiver", "donor") | lab.send_one("donor", "receiver");
        }
        // The donor receives c's insertion in the middle of its state transfer to the receiver.
        while lab.send_one("c", "donor") {}
        let is_done = |lab: &mut SetLab| {
            let is_finish =
                |event: &Event| matches!(event, Event::WalkFinished { role: WalkRole::Receiver, .. });
            assert!(lab.contains("receiver", X), "the donor heard of it after {moment} frames");
            lab.events("receiver").iter().any(is_finish) || moment > 30
        };
        lab.until("donor", "receiver", is_done);
        lab.stop("c");
        lab.stop("donor");
        assert!(lab.contains("receiver", X), "the donor heard of it after {moment} frames");
    }
}

/// With two donors, only the vector that one donor had at the start of one state transfer can be marked as
/// applied.
///
/// The interruption deletes nothing, and no part of the transfer is visible (I14).
#[test]
fn an_interrupted_transfer_restarts_with_another_donor_and_applies_only_its_vector() {
    let mut lab = SetLab::new(&["p", "q", "receiver"], &short_log());
    lab.fill("p");
    lab.insert("p", X);
    lab.fill("q");
    let only_p = lab.insert("p", 1);
    lab.link("p", "receiver");
    lab.deliver_chunks("p", "receiver", 1);
    lab.disconnect("p", "receiver");
    assert!(lab.elements("receiver").is_empty());
    assert!(lab.engine("receiver").vector().is_empty(), "nothing of a cut walk is claimed");

    lab.wait(config().walk_retry);
    lab.link("q", "receiver");
    lab.settle();
    let q = lab.engine("q").vector().clone();
    assert_eq!(lab.engine("receiver").vector(), &q);
    assert_eq!(lab.engine("receiver").fingerprint(), lab.engine("q").fingerprint(), "it shows nothing of p");

    lab.link("p", "receiver");
    lab.run_for(MINUTE);
    assert!(lab.engine("receiver").vector().contains(only_p));
    assert!(!lab.engine("receiver").is_partial());
    assert_eq!(lab.engine("receiver").fingerprint(), lab.engine("p").fingerprint());
}

/// The first phase comes from p, and the second one from q. x@d0 is then removed without q's insertion that
/// replaced it.
#[test]
fn the_second_donor_of_an_interrupted_transfer_sends_live_entries_before_removals() {
    for moment in 0..30 {
        let mut lab = SetLab::new(&["p", "q", "receiver"], &short_log());
        lab.insert("p", X);
        lab.fill("p");
        lab.link("p", "q");
        lab.settle();
        lab.disconnect("p", "q");
        lab.insert("q", X);
        lab.fill("q");

        lab.link("p", "receiver");
        lab.deliver_chunks("p", "receiver", 1);
        for _ in 0..moment {
            let _sent = lab.send_one("receiver", "p") | lab.send_one("p", "receiver");
        }
        lab.stop("p");
        lab.wait(config().walk_retry);
        lab.link("q", "receiver");
        let mut frames = 0;
        while lab.send_one("receiver", "q") | lab.send_one("q", "receiver") {
            frames += 1;
            let has_state = !lab.engine("receiver").vector().is_empty();
            assert_eq!(
                lab.contains("receiver", X),
                has_state,
                "cut after {moment}, then after {frames} frames"
            );
        }
        lab.stop("q");
        assert!(lab.contains("receiver", X));
    }
}

/// The wrong design reads only the entries that are live when the cursor passes. It then sends nothing for x,
/// and the receiver marks its insertion as applied. The node that removed x forgets the removal.
#[test]
fn entries_removed_during_a_transfer_are_sent_because_its_vector_covers_them() {
    let mut lab = SetLab::new(&["donor", "receiver"], &short_log());
    lab.fill("donor");
    let addition = lab.insert("donor", X);
    lab.link("donor", "receiver");
    lab.deliver_chunks("donor", "receiver", 1);
    lab.remove("donor", X);
    let complete = |lab: &mut SetLab| lab.engine("receiver").status().counters.walks_in_complete == 1;
    lab.until("donor", "receiver", complete);
    lab.stop("donor");
    assert!(lab.engine("receiver").vector().contains(addition));
    assert!(lab.contains("receiver", X), "its addition is claimed, and nobody has removed it");
}

/// Returns a frame with the first update of a writer. The update has dots of another replica.
fn update_frame(origin: ReplicaId, bytes: &[u8]) -> Vec<u8> {
    [&[0x83][..], origin.as_bytes(), &[0], bytes].concat()
}

/// Gives a and b different content under the same update id.
fn inject_divergence(lab: &mut SetLab) {
    for (victim, element) in [("a", 1u32), ("b", 2)] {
        let mut replica = Replica::new(ReplicaId::from_u128(element.into()));
        let mut set = Doc::<OrSet<u64>>::default();
        let delta = set.update(&mut replica, |set| set.insert(element.into()));
        let bytes = delta.encode().expect("numbers have bytes");
        let frame = update_frame(ReplicaId::from_u128(99), &bytes);
        lab.inject("liar", victim, &frame).expect("a well-formed frame");
    }
}

#[test]
fn the_repair_of_unequal_states_survives_a_restart() {
    let (mut lab, mut disk) = (SetLab::new(&["liar", "b"], &config()), FaultyStore::default());
    lab.start_from("a", &config(), &disk);
    let mut store = |lab: &mut SetLab| {
        let now = lab.now;
        while let Some(batch) = lab.engine("a").poll_persist() {
            disk.commit(&batch).unwrap();
            lab.engine("a").persisted(now);
        }
    };
    lab.link("liar", "a");
    lab.link("liar", "b");
    inject_divergence(&mut lab);
    lab.stop("liar");
    store(&mut lab);
    lab.link("a", "b");
    lab.run_for(MINUTE);
    store(&mut lab);
    lab.stop("a");
    lab.start_from("a", &config(), &disk);
    assert_eq!(lab.elements("a"), [1, 2]);
}

/// The vectors are equal, but the states are not. No exchange of vectors can find this, and no update id is
/// missing.
#[test]
fn equal_vectors_with_unequal_states_are_reported_and_repaired() {
    let mut lab = SetLab::new(&["liar", "a", "b"], &config());
    lab.link("liar", "a");
    lab.link("liar", "b");
    inject_divergence(&mut lab);
    lab.stop("liar");
    lab.link("a", "b");
    lab.run_for(MINUTE);
    for name in ["a", "b"] {
        let events = lab.events(name);
        let diverged = events.iter().filter(|event| matches!(event, Event::Diverged { .. }));
        assert_eq!(diverged.count(), 1, "{name} says so once");
        assert_eq!(lab.engine(name).status().counters.diverged, 1);
        assert_eq!(lab.elements(name), [1, 2], "{name} has both");
    }
    assert_eq!(lab.engine("a").fingerprint(), lab.engine("b").fingerprint());
}

/// Returns the encoded removal of every dot that the replica can ever create: the version, one id without
/// entries, and one run of removed dots.
fn removal_of_all_dots(id: ReplicaId) -> Vec<u8> {
    let mut replica = Replica::new(id);
    let mut set = Doc::<OrSet<u64>>::default();
    let _ = set.update(&mut replica, |set| set.insert(1));
    let removal = set.update(&mut replica, |set| set.remove(&1)).encode().expect("it has bytes");
    // The last number of the run is its length beyond the first dot. Here it is zero.
    let (last, rest) = removal.split_last().expect("it is not empty");
    assert_eq!(*last, 0);
    let mut all = rest.to_vec();
    let mut extra_len = (1u64 << 62) - 1;
    while extra_len >= 128 {
        all.push((extra_len & 0x7f) as u8 | 0x80);
        extra_len >>= 7;
    }
    all.push(extra_len as u8);
    all
}

/// Members are trusted, but a faulty member must not stop the writes of another.
#[test]
fn a_writer_switches_ids_when_a_peer_removes_its_future_dots() {
    let mut lab = SetLab::new(&["liar", "a", "b"], &config());
    let first = lab.insert("a", 1);
    lab.link("liar", "a");
    lab.link("a", "b");
    let frame = update_frame(ReplicaId::from_u128(99), &removal_of_all_dots(first.replica));
    lab.inject("liar", "a", &frame).expect("a well-formed frame");
    assert!(lab.elements("a").is_empty(), "the claim removes what it covers");
    let second = lab.insert("a", 2);
    assert_ne!(second.replica, first.replica);
    lab.run_for(MINUTE);
    assert_eq!((lab.elements("a"), lab.elements("b")), (vec![2], vec![2]));
}

/// If two nodes diverge while they are connected, their periodic exchange finds it.
#[test]
fn the_periodic_exchange_finds_unequal_states_under_equal_vectors() {
    let mut lab = SetLab::new(&["liar", "a", "b"], &config());
    lab.link("a", "b");
    lab.link("liar", "a");
    lab.link("liar", "b");
    inject_divergence(&mut lab);
    lab.stop("liar");
    lab.run_for(MINUTE);
    assert_eq!(lab.elements("a"), [1, 2]);
    assert_eq!(lab.elements("b"), [1, 2]);
    assert!(lab.engine("a").status().counters.diverged > 0);
}

/// A node with parts of a state transfer can have another state with an equal vector. This is not an error.
#[test]
fn a_transfer_fragment_is_reconciled_without_counting_as_divergence() {
    let mut lab = SetLab::new(&["other"], &short_log());
    lab.start_with_fragment("receiver", "donor");
    lab.stop("donor"); // its updates are lost with it
    lab.link("receiver", "other");
    lab.run_for(2 * MINUTE);
    for name in ["receiver", "other"] {
        assert!(lab.engine(name).vector().is_empty());
        assert!(lab.engine(name).is_partial(), "{name} says that it holds parts");
        assert_eq!(lab.engine(name).status().counters.diverged, 0, "{name}");
    }
    assert_eq!(lab.engine("receiver").fingerprint(), lab.engine("other").fingerprint());
    assert!(lab.contains("other", 100));
}

/// The wrong design uses one replica id for two incarnations. If peers already know an update id, they drop the new
/// update with that id.
#[test]
fn a_restarted_node_uses_a_new_id_and_recovers_its_earlier_writes() {
    let mut lab = SetLab::new(&["i", "peer"], &config());
    lab.link("i", "peer");
    let before: Vec<_> = (0..10).map(|element| lab.insert("i", element)).collect();
    lab.settle();
    assert_eq!(lab.engine("i").status().replica, Some(before[0].replica));

    lab.start("i", &config());
    assert_eq!(lab.engine("i").status().replica, None, "no id before the first write");
    let after: Vec<_> = (10..20).map(|element| lab.insert("i", element)).collect();
    assert!(before.iter().all(|number| !after.contains(number)), "no number has two meanings");
    assert_ne!(before[0].replica, after[0].replica);
    assert!(after.iter().all(|number| number.replica == after[0].replica), "one id a start");

    lab.link("i", "peer");
    lab.settle();
    let all: Vec<u64> = (0..20).collect();
    assert_eq!(lab.elements("peer"), all);
    assert_eq!(lab.elements("i"), all, "an earlier start is one more origin");
}

const DAY: Duration = Duration::from_secs(86_400);

/// The wrong design rejects an update with a wrong timestamp. The update is then missing forever.
#[test]
fn a_stamp_far_ahead_is_merged_and_reported_and_does_not_move_the_clock() {
    let mut lab = Lab::<LwwMap<u64, u64>>::new(&["a", "b"], &config());
    let now = lab.now;
    let ahead = Now { wall_ms: now.after(DAY).wall_ms, ..now };
    lab.link("a", "b");
    let wrong = lab.engine("b").update(ahead, |map| map.insert(1, 10)).expect("a small write");
    lab.settle();
    assert_eq!(lab.engine("a").doc().get(&1), Some(&10), "merged");
    assert!(lab.engine("a").covers(&wrong.token), "and claimed");
    assert_eq!(lab.engine("a").status().counters.drifts, 1);
    let drift = |event: &Event| match event {
        Event::Drift { update, ahead } => Some((*update, *ahead)),
        _ => None,
    };
    let drifts: Vec<_> = lab.events("a").iter().filter_map(drift).collect();
    assert_eq!(drifts, [(wrong.update, DAY)]);

    lab.engine("a").update(now, |map| map.insert(2, 20)).expect("a small write");
    let stamp = lab.engine("a").doc().stamp(&2);
    assert_eq!(stamp, Some(Stamp::from_millis(now.wall_ms)), "a's clock stands where it stood");
    lab.engine("a").update(now, |map| map.insert(1, 11)).expect("a small write");
    assert_eq!(lab.engine("a").doc().get(&1), Some(&11), "one's own write is visible");
    lab.settle();
    assert_eq!(lab.engine("b").doc().get(&1), Some(&11));
}

#[test]
fn a_stamp_within_the_bound_moves_the_clock_also_before_the_first_write() {
    let mut lab = Lab::<LwwMap<u64, u64>>::new(&["a", "b"], &config());
    let now = lab.now;
    let ahead = now.after(config().max_drift);
    lab.link("a", "b");
    lab.engine("b").update(ahead, |map| map.insert(1, 10)).expect("a small write");
    lab.settle();
    lab.engine("a").update(now, |map| map.insert(2, 20)).expect("a small write");
    let first = lab.engine("a").doc().stamp(&1);
    assert!(lab.engine("a").doc().stamp(&2) > first, "a saw it before it wrote");
    assert_eq!(lab.engine("a").status().counters.drifts, 0);
}

/// Timestamps in a state transfer are checked in the same way.
#[test]
fn a_future_timestamp_in_a_transfer_is_merged_and_reported() {
    let mut lab = Lab::<LwwMap<u64, u64>>::new(&["a", "b"], &short_log());
    let now = lab.now;
    let ahead = Now { wall_ms: now.after(DAY).wall_ms, ..now };
    for key in 0..20 {
        lab.engine("b").update(ahead, |map| map.insert(key, 1)).expect("a small write");
    }
    lab.link("a", "b");
    lab.settle();
    assert_eq!(lab.engine("a").doc().len(), 20);
    let finished = Event::WalkFinished {
        peer: lab.peer("a", "b"),
        role: WalkRole::Receiver,
        outcome: WalkOutcome::Complete,
    };
    let events = lab.events("a");
    assert!(events.contains(&finished));
    assert!(events.iter().any(|event| matches!(event, Event::Drift { update: None, .. })));
    lab.engine("a").update(now, |map| map.insert(99, 1)).expect("a small write");
    assert_eq!(lab.engine("a").doc().stamp(&99), Some(Stamp::from_millis(now.wall_ms)));
}
