//! A state transfer becomes visible atomically: also after an interruption, with another donor, and in the store.

use std::ops::Range;
use std::time::Duration;

use crdt_sync::proto::{Config, Event, PeerError, Stored};

use crate::proto::lab::{SetLab, short_log};

const MINUTE: Duration = Duration::from_secs(60);

fn flatten(ranges: impl IntoIterator<Item = Range<u64>>) -> Vec<u64> {
    ranges.into_iter().flatten().collect()
}

/// Gives two nodes the same state, and leaves them without a link.
fn sync(lab: &mut SetLab, a: &'static str, b: &'static str) {
    lab.link(a, b);
    lab.run_for(MINUTE);
    lab.disconnect(a, b);
}

/// Interrupts a state transfer to "new" after this many chunks.
fn interrupt_after(lab: &mut SetLab, donor: &'static str, chunks: usize) {
    lab.link(donor, "new");
    lab.deliver_chunks(donor, "new", chunks);
    lab.disconnect(donor, "new");
    lab.wait(2 * short_log().walk_retry);
}

/// Runs one transfer to "new", and asserts that its value is unchanged until the end. Returns the number of the donor's
/// frames.
fn finish(lab: &mut SetLab, donor: &'static str) -> u64 {
    let counters = |lab: &mut SetLab| lab.engine("new").status().counters;
    let before = counters(lab);
    let shown = lab.elements("new");
    while counters(lab).walks_in_complete == before.walks_in_complete {
        assert_eq!(lab.elements("new"), shown);
        assert!(lab.send_one(donor, "new") | lab.send_one("new", donor));
    }
    counters(lab).frames_in - before.frames_in
}

/// Runs a transfer until "new" rejects a frame. Returns the error.
fn run_until_rejected(lab: &mut SetLab, donor: &'static str) -> PeerError {
    loop {
        while lab.send_one("new", donor) {}
        let frame = lab.lose(donor, "new");
        if let Err(error) = lab.inject(donor, "new", &frame) {
            lab.disconnect(donor, "new");
            lab.wait(2 * short_log().walk_retry);
            return error;
        }
    }
}

/// Covers a receiver whose local state is larger than the transferred part, and one whose state is smaller.
#[test]
fn additions_and_removals_appear_together_beside_local_writes() {
    for end in [130, 400] {
        let mut lab = SetLab::new(&["donor", "new"], &short_log());
        lab.insert_all("donor", 0..100);
        sync(&mut lab, "donor", "new");
        lab.remove_all("donor", 0..10);
        lab.insert_all("donor", 100..end);
        lab.link("donor", "new");
        lab.deliver_chunks("donor", "new", 5);
        assert!(lab.engine("new").status().partial, "programs poll this field to await a transfer");
        lab.insert("new", 1_000);
        lab.remove("new", 50);
        assert_eq!(lab.elements("new"), flatten([0..50, 51..100, 1_000..1_001]));
        lab.events("new");
        lab.engine("new").take_journal();
        finish(&mut lab, "donor");
        assert_eq!(lab.elements("new"), flatten([10..50, 51..end, 1_000..1_001]));
        assert!(!lab.engine("new").status().partial);
        let merges = lab.events("new").into_iter().filter(|event| matches!(event, Event::WalkMerged { .. }));
        assert_eq!(merges.count(), 1);
        let journal = lab.engine("new").take_journal().expect("it was asked for");
        let changes = journal.changes(lab.engine("new").doc());
        let mut changed: Vec<u64> = changes.keys(|_, element| Some(element)).into_iter().copied().collect();
        changed.sort_unstable();
        assert_eq!(changed, flatten([0..10, 100..end]));
    }
}

#[test]
fn another_donor_continues_and_brings_only_its_own_state() {
    let mut lab = SetLab::new(&["first", "second", "new"], &short_log());
    lab.insert_all("first", 0..30);
    sync(&mut lab, "first", "second");
    lab.insert_all("first", 30..100);
    interrupt_after(&mut lab, "first", 90);
    lab.link("second", "new");
    assert!(finish(&mut lab, "second") < 10, "all entries of the second donor were there");
    assert_eq!(lab.elements("new"), Vec::from_iter(0..30));
    lab.link("first", "new");
    assert!(finish(&mut lab, "first") < 20, "ten entries were missing");
    assert_eq!(lab.elements("new"), Vec::from_iter(0..100));
    assert_eq!(lab.pending_bytes("new"), 0);
}

/// With this many runs of removed dots, the nodes compare block hashes.
#[test]
fn entries_that_are_removed_between_two_attempts_do_not_appear() {
    let mut config = short_log();
    config.walk_ranges = 4;
    let mut lab = SetLab::new(&["donor", "new"], &config);
    lab.insert_all("donor", 0..1_000);
    interrupt_after(&mut lab, "donor", 900);
    for element in (0..1_000).step_by(10) {
        lab.remove("donor", element);
    }
    lab.link("donor", "new");
    finish(&mut lab, "donor");
    assert!(lab.engine("new").status().counters.walk_questions_in > 0);
    assert_eq!(lab.elements("new"), Vec::from_iter((0..1_000).filter(|element| element % 10 != 0)));
}

#[test]
fn removals_of_an_interrupted_transfer_do_not_affect_the_next_donor() {
    let mut lab = SetLab::new(&["first", "second", "new"], &short_log());
    lab.insert_all("first", 0..30);
    sync(&mut lab, "first", "second");
    lab.remove_all("first", 0..10);
    interrupt_after(&mut lab, "first", 21);
    lab.link("second", "new");
    finish(&mut lab, "second");
    assert_eq!(lab.elements("new"), Vec::from_iter(0..30));
}

#[test]
fn pending_chunks_expire_after_ten_minutes_but_never_during_a_request() {
    let mut lab = SetLab::new(&["donor", "new"], &short_log());
    lab.insert_all("donor", 0..100);
    interrupt_after(&mut lab, "donor", 50);
    assert!(!lab.engine("new").status().partial, "without a donor, there is nothing to await");
    lab.wait(10 * MINUTE);
    assert_eq!(lab.pending_bytes("new"), 0);

    interrupt_after(&mut lab, "donor", 50);
    lab.wait(10 * MINUTE - Duration::from_secs(3));
    lab.link("donor", "new");
    lab.until("donor", "new", |lab| lab.engine("donor").status().donor_walks > 0);
    lab.wait(Duration::from_secs(2));
    assert!(finish(&mut lab, "donor") < 60);
    assert_eq!(lab.elements("new"), Vec::from_iter(0..100));
}

#[test]
fn pending_chunks_are_dropped_when_their_updates_arrive_from_a_log() {
    let mut lab = SetLab::new(&["donor", "new"], &short_log());
    lab.start("writer", &crate::proto::lab::config());
    lab.insert_all("writer", 0..100);
    sync(&mut lab, "writer", "donor");
    interrupt_after(&mut lab, "donor", 50);
    sync(&mut lab, "writer", "new");
    assert_eq!(lab.engine("new").status().counters.walks_in_complete, 0);
    assert_eq!(lab.elements("new"), Vec::from_iter(0..100));
    assert_eq!(lab.pending_bytes("new"), 0);
}

fn with_pending_limit(bytes: usize) -> Config {
    let mut config = short_log();
    config.max_pending_bytes = bytes;
    config
}

#[test]
fn a_member_over_the_pending_limit_is_rejected_without_blocking_others() {
    let mut lab = SetLab::new(&["large", "small", "new"], &with_pending_limit(8_000));
    lab.insert_all("large", 0..100);
    lab.fill("small");
    lab.link("large", "new");
    let error = run_until_rejected(&mut lab, "large");
    assert!(
        matches!(error, PeerError::LimitExceeded { limit: "max_pending_bytes", allowed: 8_000, .. }),
        "{error}"
    );
    assert_eq!(lab.pending_bytes("new"), 0);
    sync(&mut lab, "small", "new");
    assert_eq!(lab.elements("new"), Vec::from_iter(100..120));
}

#[test]
fn clients_get_a_quarter_of_the_limit_and_evict_no_member_chunks() {
    let mut lab = SetLab::new(&["member", "small", "large", "new"], &with_pending_limit(80_000));
    lab.insert_all("member", 0..60);
    lab.fill("small");
    lab.insert_all("large", 200..400);
    interrupt_after(&mut lab, "member", 50);
    lab.attach("small", "new");
    finish(&mut lab, "small");
    lab.attach("large", "new");
    let error = run_until_rejected(&mut lab, "large");
    assert!(
        matches!(error, PeerError::LimitExceeded { limit: "max_pending_bytes", allowed: 20_000, .. }),
        "{error}"
    );
    assert_eq!(lab.elements("new"), Vec::from_iter(100..120));
    lab.link("member", "new");
    assert!(finish(&mut lab, "member") < 30, "ten entries were missing");
    assert_eq!(lab.elements("new"), flatten([0..60, 100..120]));
}

/// An older snapshot can be under way when the transfer ends.
#[test]
fn the_store_gets_no_later_update_before_the_state_of_a_transfer() {
    let mut config = short_log();
    config.store_batch_bytes = 60;
    for earlier_batches in [1, usize::MAX] {
        let mut lab = SetLab::new(&["donor"], &config);
        let mut stored = Stored::default();
        let commit = |lab: &mut SetLab, stored: &mut Stored| {
            let now = lab.now;
            stored.apply(&lab.engine("new").poll_persist()?);
            lab.engine("new").persisted(now);
            Some(())
        };
        lab.recover("new", &config, &stored);
        lab.insert_all("new", 0..5);
        assert!((0..earlier_batches).map_while(|_| commit(&mut lab, &mut stored)).count() > 0);
        lab.fill("donor");
        sync(&mut lab, "donor", "new");
        lab.insert("new", 120);
        let states = [Vec::new(), Vec::from_iter(0..5), flatten([0..5, 100..121])];
        while commit(&mut lab, &mut stored).is_some() {
            lab.recover("restarted", &config, &stored);
            assert!(states.contains(&lab.elements("restarted")), "{:?}", lab.elements("restarted"));
        }
        assert_eq!(lab.elements("restarted"), states[2]);
    }
}

#[test]
fn after_a_failed_batch_a_local_write_is_stored_with_the_transferred_state() {
    let mut config = short_log();
    config.store_batch_bytes = 60;
    let mut lab = SetLab::new(&["donor"], &config);
    lab.recover("new", &config, &Stored::default());
    let now = lab.now;
    while lab.engine("new").poll_persist().is_some() {
        lab.engine("new").persisted(now);
    }
    lab.fill("donor");
    sync(&mut lab, "donor", "new");
    let local_update = lab.insert("new", 1);
    let now = lab.now;
    assert!(lab.engine("new").poll_persist().unwrap().records.is_empty());
    lab.engine("new").persist_failed(now);
    while let Some(batch) = lab.engine("new").poll_persist() {
        let ends_the_state = batch.snapshot.is_some_and(|snapshot| snapshot.keep_from.is_some());
        assert_eq!(batch.records.iter().any(|record| record.number == local_update), ends_the_state);
        lab.engine("new").persisted(now);
    }
    let token = lab.engine("new").token();
    assert!(lab.engine("new").covers_durably(&token));
}

#[test]
fn a_fragment_of_an_old_store_passes_to_a_peer_and_completes_on_both() {
    let mut lab = SetLab::new(&["new"], &short_log());
    lab.start_with_fragment("old", "donor");
    sync(&mut lab, "old", "new");
    for name in ["old", "new"] {
        assert!(lab.engine(name).is_partial());
        assert_eq!(lab.elements(name), [100, 101, 102]);
        sync(&mut lab, "donor", name);
        assert!(!lab.engine(name).is_partial());
        assert_eq!(lab.elements(name), Vec::from_iter(100..120));
    }
}

#[test]
fn only_a_link_that_has_lost_a_frame_gets_a_short_timeout() {
    let retry = short_log().walk_retry;
    for is_same_link in [true, false] {
        let mut lab = SetLab::new(&["donor", "new"], &short_log());
        lab.fill("donor");
        lab.link("donor", "new");
        lab.deliver_chunks("donor", "new", 1);
        lab.lose("donor", "new");
        lab.settle();
        if !is_same_link {
            lab.disconnect("donor", "new");
            lab.link("donor", "new");
        }
        lab.wait(2 * retry);
        lab.deliver_chunks("donor", "new", 1);
        lab.wait(retry);
        assert_eq!(lab.engine("new").status().receiving_walk.is_none(), is_same_link);
    }
}
