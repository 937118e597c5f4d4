//! Frozen nodes. They store and forward updates, but apply nothing.

use std::ops::Range;
use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::{BoundedCounter, Dot};
use crdt_sync::proto::{Event, PeerState, Token, UpdateError, WalkOutcome, WalkRole};
use crdt_sync::sim::{Cluster, SimConfig};
use crdt_sync::store::FaultyStore;

use crate::proto::lab::{SetLab, config, short_log};

const MINUTE: Duration = Duration::from_secs(60);

fn freeze(lab: &mut SetLab, name: &str) {
    let now = lab.now;
    lab.engine(name).freeze(now);
}

fn thaw(lab: &mut SetLab, name: &str) {
    let now = lab.now;
    while lab.engine(name).thaw(now) {}
}

fn token(updates: &[Dot]) -> Token {
    Token::new(updates.iter().copied().collect::<CausalContext>())
}

fn assert_equal(lab: &mut SetLab, names: &[&str]) {
    let vector = lab.engine(names[0]).vector().clone();
    let (shown, fingerprint) = (lab.elements(names[0]), lab.engine(names[0]).fingerprint());
    for name in names {
        assert_eq!(lab.engine(name).vector(), &vector, "{name}");
        assert_eq!(
            (lab.elements(name), lab.engine(name).fingerprint()),
            (shown.clone(), fingerprint),
            "{name}"
        );
    }
}

/// Inserts some elements and removes others. Each update is forwarded before the log drops it.
fn write(lab: &mut SetLab, name: &str, inserted: Range<u64>, removed: Range<u64>) {
    for element in inserted {
        lab.insert(name, element);
        lab.settle();
    }
    for element in removed {
        lab.remove(name, element);
        lab.settle();
    }
}

/// Returns the number of state transfers and divergences on all nodes.
fn repair_count(lab: &SetLab) -> u64 {
    let counters = lab.engines.iter().map(|(_, engine)| engine.status().counters);
    counters.map(|sums| sums.walks_in + sums.walks_out + sums.diverged).sum()
}

#[test]
fn a_frozen_node_defers_and_forwards_updates() {
    let mut lab = SetLab::line(&config());
    lab.insert("a", 1);
    lab.run_for(config().ack_delay);
    freeze(&mut lab, "b");
    lab.events("b");
    let written = [lab.insert("a", 2), lab.insert("c", 3)];
    assert!(lab.send_one("a", "b"));
    let peers = lab.engine("b").status().peers;
    let to_c = peers.iter().find(|peer| peer.name == "c").expect("they are linked");
    assert_eq!(to_c.lag_updates, Some(1), "it is on its way");
    lab.settle();
    assert_eq!(
        (lab.elements("a"), lab.elements("c")),
        (vec![1, 2, 3], vec![1, 2, 3]),
        "through the frozen one"
    );
    assert_eq!(lab.elements("b"), [1]);

    let (now, token) = (lab.now, token(&written));
    let b = lab.engine("b");
    assert!(!b.covers(&token) && b.held().is_superset(token.updates()));
    let status = b.status();
    assert!(status.frozen && status.held == 2 && status.held_bytes > 0, "{status:?}");
    assert_eq!(b.update(now, |set| set.insert(4)), Err(UpdateError::Frozen));
    assert_eq!(lab.events("b"), [], "nothing was applied");
    freeze(&mut lab, "b");
    assert_eq!(lab.engine("b").status().held, 2, "once is as good as twice");

    thaw(&mut lab, "b");
    let from = [lab.peer("b", "a"), lab.peer("b", "c")].map(Some);
    let applied = written.into_iter().zip(from).map(|(update, from)| Event::Applied { update, from });
    assert_eq!(lab.events("b"), applied.collect::<Vec<_>>());
    assert!(lab.engine("b").covers(&token));
    let status = lab.engine("b").status();
    assert!(!status.frozen && (status.held, status.held_bytes) == (0, 0), "{status:?}");
    lab.insert("b", 4);
    lab.settle();
    assert_equal(&mut lab, &["a", "b", "c"]);
}

/// A removal creates no dot. Only its update id shows that there is something to defer.
#[test]
fn a_lone_removal_is_deferred() {
    let mut lab = SetLab::line(&config());
    lab.insert("a", 1);
    lab.settle();
    freeze(&mut lab, "b");
    lab.remove("a", 1);
    lab.settle();
    assert!(lab.contains("b", 1) && !lab.contains("c", 1));
    thaw(&mut lab, "b");
    assert_equal(&mut lab, &["a", "b", "c"]);
}

#[test]
fn a_repeated_update_is_deferred_once() {
    let mut lab = SetLab::line(&config());
    freeze(&mut lab, "b");
    lab.insert("a", 1);
    let frame = lab.lose("a", "b");
    for _ in 0..2 {
        lab.inject("a", "b", &frame).expect("an honest frame");
    }
    let status = lab.engine("b").status();
    assert_eq!((status.held, status.counters.duplicates), (1, 1));
}

/// Deferred updates count as received. They are not sent again, and their writer does not have to wait for
/// the thaw.
#[test]
fn deferred_updates_are_acked_and_count_as_replicated() {
    let mut lab = SetLab::line(&config());
    freeze(&mut lab, "b");
    let update = lab.insert("a", 1);
    lab.run_for(config().ack_delay);
    assert_eq!(lab.engine("a").replicas_covering(&token(&[update])), 1);
    lab.disconnect("a", "b");
    lab.link("a", "b");
    lab.settle();
    assert_eq!(lab.engine("a").replicas_covering(&token(&[update])), 1, "also by a new connection");
    lab.run_for(MINUTE);
    assert!(lab.engine("a").status().counters.sent <= 2, "no exchange brings it again");
    let status = lab.engine("a").status();
    assert_eq!(status.peers[0].lag_updates, Some(0));
}

/// Fingerprints cover applied updates only. Nodes compare them only if they have applied the same updates.
#[test]
fn a_frozen_node_is_not_taken_for_one_that_diverged() {
    let mut lab = SetLab::line(&config());
    freeze(&mut lab, "b");
    lab.insert_all("a", 0..3);
    lab.settle();
    lab.disconnect("b", "c");
    lab.link("b", "c");
    lab.run_for(MINUTE);
    lab.insert("c", 7);
    freeze(&mut lab, "a");
    lab.run_for(MINUTE);
    assert_eq!(repair_count(&lab), 0);
    thaw(&mut lab, "b");
    thaw(&mut lab, "a");
    lab.run_for(MINUTE);
    assert_equal(&mut lab, &["a", "b", "c"]);
    assert_eq!(repair_count(&lab), 0);
}

/// The state transfer brings the applied updates of the donor, and only these are marked as applied. The
/// donor's deferred updates follow from its log, which keeps all of them.
#[test]
fn a_frozen_donor_sends_its_applied_state_and_then_the_deferred_updates() {
    let mut lab = SetLab::new(&["a", "b"], &short_log());
    lab.link("a", "b");
    write(&mut lab, "a", 0..30, 0..0);
    freeze(&mut lab, "b");
    write(&mut lab, "a", 30..60, 0..20);
    let log = lab.engine("b").status().log_bytes;
    assert!(log > short_log().log_bytes, "{log} bytes: what is held stays");
    lab.start("c", &short_log());
    lab.link("b", "c");
    lab.run_for(MINUTE);
    assert_eq!(lab.elements("c"), (20..60).collect::<Vec<u64>>());
    assert_equal(&mut lab, &["a", "c"]);
    assert_eq!(lab.engine("c").status().counters.applied, 50, "from the log");

    thaw(&mut lab, "b");
    lab.run_for(MINUTE);
    assert_equal(&mut lab, &["a", "b", "c"]);
    assert!(lab.engine("b").status().log_bytes <= short_log().log_bytes, "kept no longer");
    let diverged: u64 = lab.engines.iter().map(|(_, engine)| engine.status().counters.diverged).sum();
    assert_eq!(diverged, 0);
}

/// The node defers the first updates without a gap. Exchanges do not bring the others again and again.
#[test]
fn updates_over_the_deferral_limit_are_resent_after_the_thaw() {
    let mut small = config();
    small.held_bytes = 400;
    let mut lab = SetLab::line(&small);
    freeze(&mut lab, "b");
    let first = lab.insert("a", 1);
    lab.settle();
    let (now, chatter) = (lab.now, lab.engine("b").status().counters.chatter_in);
    let large = lab.engine("a").update(now, |set| (100..300).for_each(|element| set.insert(element)));
    let large = large.expect("not too large").update.expect("something new");
    let last = lab.insert("a", 2);
    assert!(lab.send_one("a", "b"));
    assert_eq!(lab.engine("b").status().counters.chatter_in, chatter, "no fault of its sender");
    lab.settle();
    let held = lab.engine("b").held().clone();
    assert!(held.contains(first) && !held.contains(large) && !held.contains(last), "no gap: {held:?}");
    assert_eq!(lab.engine("b").status().counters.not_held, 2);

    lab.run_for(MINUTE);
    assert_eq!(lab.elements("c"), [1], "what is not held is not passed on");
    let sent = lab.engine("a").status().counters.sent;
    assert!(sent <= 3, "{sent} updates sent, those that are not kept once");
    assert_eq!(lab.engine("a").status().peers[0].state, PeerState::Live);

    thaw(&mut lab, "b");
    lab.settle();
    assert_eq!(lab.elements("c").len(), 202, "no wait for the next exchange");
    assert_equal(&mut lab, &["a", "b", "c"]);
}

#[test]
fn trimmed_updates_over_the_deferral_limit_arrive_by_state_transfer() {
    let mut small = short_log();
    small.held_bytes = 400;
    let mut lab = SetLab::line(&small);
    freeze(&mut lab, "b");
    write(&mut lab, "a", 0..60, 0..10);
    lab.run_for(MINUTE);
    assert!(lab.engine("b").status().counters.not_held > 40);
    assert_eq!(lab.engine("b").status().counters.walks_in, 0);
    thaw(&mut lab, "b");
    lab.run_for(MINUTE);
    assert_eq!(lab.elements("b"), (10..60).collect::<Vec<u64>>());
    assert_equal(&mut lab, &["a", "b", "c"]);
}

#[test]
fn freezing_interrupts_an_incoming_transfer_and_starts_no_other() {
    let mut lab = SetLab::new(&["donor", "new"], &short_log());
    lab.insert_all("donor", 0..60);
    lab.link("donor", "new");
    lab.deliver_chunks("donor", "new", 6);
    let so_far = lab.elements("new");
    lab.events("new");
    freeze(&mut lab, "new");
    lab.run_for(MINUTE);
    let status = lab.engine("new").status();
    assert_eq!((status.updates, status.receiving_walk, status.counters.walks_in), (0, None, 1));
    assert_eq!(lab.elements("new"), so_far, "the document stays where it is");
    let outcomes = lab.events("new").into_iter().filter_map(|event| match event {
        Event::WalkFinished { role: WalkRole::Receiver, outcome, .. } => Some(outcome),
        _ => None,
    });
    assert_eq!(outcomes.collect::<Vec<_>>(), [WalkOutcome::Cut]);

    thaw(&mut lab, "new");
    lab.run_for(MINUTE);
    assert_equal(&mut lab, &["donor", "new"]);
    assert!(!lab.engine("new").is_partial());
}

/// If the node is frozen before it sends its request, the state transfer would be useless.
#[test]
fn freezing_cancels_an_unsent_transfer_request() {
    let mut lab = SetLab::new(&["donor", "new"], &short_log());
    lab.insert_all("donor", 0..60);
    lab.link("donor", "new");
    // The donor's offer has arrived, but the request was not sent yet.
    while lab.send_one("donor", "new") {}
    freeze(&mut lab, "new");
    lab.run_for(MINUTE);
    assert_eq!(lab.engine("donor").status().counters.walks_out, 0);
    thaw(&mut lab, "new");
    lab.run_for(MINUTE);
    assert_equal(&mut lab, &["donor", "new"]);
}

/// The deferred updates can be in the store as records alone, or next to a snapshot of the applied ones.
#[test]
fn a_restart_applies_deferred_updates() {
    for snapshot in [false, true] {
        let (mut lab, disk) = (SetLab::new(&["a"], &config()), FaultyStore::default());
        lab.start_from("b", &config(), &disk);
        lab.link("a", "b");
        lab.insert("a", 1);
        lab.settle();
        if !snapshot {
            lab.persist("b", &disk);
        }
        freeze(&mut lab, "b");
        let update = lab.insert("a", 2);
        lab.remove("a", 1);
        lab.settle();
        assert!(!lab.engine("b").is_stored());
        lab.persist("b", &disk);
        lab.settle();
        assert!(lab.engine("b").is_stored() && lab.engine("b").covers_durably(&token(&[update])));
        assert_eq!(lab.engine("a").replicas_covering(&token(&[update])), 1);
        assert_eq!(lab.elements("b"), [1]);

        lab.start_from("b", &config(), &disk);
        assert_eq!(lab.elements("b"), [2], "snapshot: {snapshot}");
        assert!(!lab.engine("b").status().frozen);
        assert_equal(&mut lab, &["a", "b"]);
        lab.insert("b", 3);
        lab.link("a", "b");
        lab.settle();
        assert_equal(&mut lab, &["a", "b"]);
    }
}

/// A large backlog is applied in steps, in its original order. New updates wait in the meantime.
#[test]
fn a_node_thaws_in_steps() {
    let mut steps = config();
    steps.batch_bytes = 500;
    let mut lab = SetLab::line(&steps);
    freeze(&mut lab, "b");
    lab.insert_all("a", 0..30);
    lab.settle();
    let (now, mut shown) = (lab.now, Vec::new());
    while lab.engine("b").thaw(now) {
        shown.push(lab.elements("b"));
        assert!(lab.engine("b").status().frozen);
        if shown.len() == 2 {
            lab.insert("a", 30);
            lab.settle();
        }
    }
    assert!(shown.len() > 3, "{shown:?}");
    let prefix = |shown: &Vec<u64>| *shown == (0..shown.len() as u64).collect::<Vec<_>>();
    assert!(shown.iter().all(prefix) && shown.is_sorted_by_key(Vec::len), "{shown:?}");
    lab.settle();
    assert_eq!(lab.elements("b").len(), 31);
    assert_equal(&mut lab, &["a", "b", "c"]);
}

/// A frozen node cannot write, so it cannot give rights away. Requests wait for the thaw.
#[test]
fn a_node_that_leaves_while_it_is_frozen_hands_its_rights_over_when_it_thaws() {
    let mut cluster =
        Cluster::<BoundedCounter>::new(SimConfig::quic(2), 7).expect("the configuration is valid");
    let sells = |cluster: &mut Cluster<BoundedCounter>, amount| {
        let written = cluster.write(1, |stock| stock.sub(amount)).expect("it is up");
        written.value.is_ok()
    };
    cluster.write(0, |stock| stock.add(100)).expect("it is up");
    cluster.run_for(MINUTE);
    cluster.freeze(0);
    cluster.leave(0);
    cluster.run_for(MINUTE);
    assert!(!sells(&mut cluster, 100), "all rights are at the frozen node");
    cluster.thaw(0);
    cluster.run_for(MINUTE);
    cluster.crash(0);
    assert!(sells(&mut cluster, 100));
}
