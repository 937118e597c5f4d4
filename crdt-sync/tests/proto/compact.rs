//! Log compaction, which merges older updates into groups.
//!
//! The tests compute the expected value from the writes alone.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::codec::Wire;
use crdt_core::{Delta, Dot, LwwMap, OrSet, PnCounter};
use crdt_sync::proto::{Config, Counters, Event, Status};
use crdt_sync::store::FaultyStore;

use crate::proto::lab::{Lab, SetLab, config};

type Counter = Lab<PnCounter>;
type Settings = Lab<LwwMap<u64, u64>>;

/// A log for about 90 small updates. Half of it consists of groups of about 20 updates.
fn compacting_config() -> Config {
    let mut config = config();
    (config.max_update_bytes, config.log_bytes) = (1024, 8 * 1024);
    config
}

/// Increments the counter `times` times. Returns the update ids.
fn add(lab: &mut Counter, name: &str, times: u64) -> Vec<Dot> {
    let now = lab.now;
    let mut add = || lab.engine(name).update(now, |counter| counter.add(1)).expect("a small write");
    (0..times).map(|_| add().update.expect("it changes something")).collect()
}

fn value(lab: &mut Counter, name: &str) -> i128 {
    lab.engine(name).doc().value()
}

fn status<T: Wire>(lab: &mut Lab<T>, name: &str) -> Status {
    lab.engine(name).status()
}

fn counters<T: Wire>(lab: &mut Lab<T>, name: &str) -> Counters {
    status(lab, name).counters
}

/// Returns how often each update was reported as applied.
fn applied_counts<T: Wire>(lab: &mut Lab<T>, name: &str) -> BTreeMap<Dot, u64> {
    let mut counts = BTreeMap::new();
    for event in lab.events(name) {
        if let Event::Applied { update, .. } = event {
            *counts.entry(update).or_default() += 1;
        }
    }
    counts
}

const GROUP: u8 = 19;

#[test]
fn a_compacted_log_retains_several_times_as_many_updates() {
    let (mut counter, mut settings, mut set) = (
        Counter::new(&["a"], &compacting_config()),
        Settings::new(&["a"], &compacting_config()),
        SetLab::new(&["a"], &compacting_config()),
    );
    let now = counter.now;
    add(&mut counter, "a", 5_000);
    for write in 0..5_000 {
        settings.engine("a").update(now, |map| map.insert(write % 4, write)).expect("a small write");
    }
    set.insert_all("a", 0..5_000);
    let statuses = [status(&mut counter, "a"), status(&mut settings, "a"), status(&mut set, "a")];
    for status in &statuses {
        assert!(status.log_bytes <= 8 * 1024, "{status:?}");
        assert_eq!(status.log_len + status.counters.trimmed, 5_000, "{status:?}");
    }
    let [counter, settings, set] = statuses.map(|status| status.log_len);
    // An update costs 64 bytes and its own size, which is at least 26 bytes.
    let plain = 8 * 1024 / 90;
    assert!(counter > 5 * plain && settings > 4 * plain && set > 3 * plain, "{counter} {settings} {set}");
}

#[test]
fn a_new_node_catches_up_from_groups_and_forwards_them() {
    let mut lab = Counter::new(&["a", "b", "c"], &compacting_config());
    let update_ids = add(&mut lab, "a", 400);
    for (from, to) in [("a", "b"), ("b", "c")] {
        lab.link(from, to);
        lab.settle();
        assert_eq!(value(&mut lab, to), 400);
        let once: BTreeMap<Dot, u64> = update_ids.iter().map(|number| (*number, 1)).collect();
        assert_eq!(applied_counts(&mut lab, to), once);
        let Counters { walks_in, in_groups, applied, duplicates, .. } = counters(&mut lab, to);
        assert_eq!((walks_in, applied, duplicates), (0, 400, 0));
        assert!(in_groups > 300, "{in_groups}");
        lab.stop(from);
    }
}

#[test]
fn a_partly_known_group_is_applied_with_one_event_per_update() {
    let mut lab = SetLab::new(&["a", "b"], &compacting_config());
    lab.link("a", "b");
    lab.insert_all("a", 0..30);
    lab.settle();
    lab.disconnect("a", "b");
    lab.insert_all("a", 30..150);
    lab.remove_all("a", 20..40);
    lab.link("a", "b");
    lab.settle();
    assert_eq!(lab.elements("b"), (0..20).chain(40..150).collect::<Vec<_>>());
    let counts = applied_counts(&mut lab, "b");
    assert!(counts.len() == 170 && counts.values().all(|times| *times == 1), "{counts:?}");
    let Counters { walks_in, in_groups, duplicates, .. } = counters(&mut lab, "b");
    assert_eq!(walks_in, 0);
    assert!(in_groups > 50 && (1..30).contains(&duplicates), "{in_groups} {duplicates}");
    assert_eq!(lab.engine("a").fingerprint(), lab.engine("b").fingerprint());
}

/// A lost group leaves all its updates missing, and the next exchange brings the whole group.
#[test]
fn a_lost_group_is_not_marked_applied_and_is_resent() {
    let mut lab = SetLab::new(&["a", "b"], &compacting_config());
    lab.insert_all("a", 0..200);
    lab.link("a", "b");
    assert_eq!(lab.lose("a", "b")[1], GROUP);
    lab.settle();
    let (shown, vector) = (lab.elements("b"), lab.engine("b").vector().clone());
    assert!(shown.len() < 200 && shown.len() as u64 == vector.len(), "{shown:?} {vector:?}");
    lab.run_for(Duration::from_secs(5));
    assert_eq!(lab.elements("b"), (0..200).collect::<Vec<_>>());
    assert_eq!(counters(&mut lab, "b").walks_in, 0);
}

/// The peer's cursor is in the middle of updates that are then merged.
#[test]
fn a_peer_that_has_half_of_a_group_misses_nothing() {
    for frames in 0..12 {
        let mut lab = SetLab::new(&["a", "b"], &compacting_config());
        lab.budget = 100;
        lab.link("a", "b");
        lab.settle();
        lab.insert_all("a", 0..60);
        lab.enqueue("a", "b", frames);
        lab.deliver("a", "b", frames);
        lab.insert_all("a", 60..200);
        lab.remove_all("a", 50..70);
        lab.run_for(Duration::from_millis(50));
        assert_eq!(lab.elements("b"), (0..50).chain(70..200).collect::<Vec<_>>(), "{frames}");
        let Counters { walks_in, in_groups, .. } = counters(&mut lab, "b");
        assert!(walks_in == 0 && in_groups > 50, "{walks_in} {in_groups}");
        assert_eq!(status(&mut lab, "a").peers[0].lag_updates, Some(0), "{frames}");
    }
}

/// Four nodes write, and some updates depend on those of other nodes.
#[test]
fn groups_of_many_writers_keep_the_order_in_which_they_were_applied() {
    let names = ["a", "b", "c", "d"];
    let mut lab = SetLab::new(&names, &compacting_config());
    for (first, second) in [("a", "b"), ("b", "c"), ("a", "c")] {
        lab.link(first, second);
    }
    for element in 0..150 {
        lab.insert(names[element as usize % 3], element);
        lab.settle();
        lab.remove(names[(element as usize + 1) % 3], element);
        lab.settle();
    }
    // For each element, the newcomer sees the insertion before the removal, or neither.
    lab.connect("a", "d");
    lab.until("a", "d", |lab| counters(lab, "d").in_groups > 0);
    let mut frames = 0;
    while lab.enqueue("a", "d", 1) + lab.enqueue("d", "a", 1) > 0 {
        lab.deliver("a", "d", 1);
        lab.deliver("d", "a", 1);
        frames += 1;
        let (shown, applied) = (lab.elements("d"), lab.engine("d").vector().len());
        assert_eq!(shown.len() as u64, applied % 2, "{shown:?}");
    }
    assert!(frames > 5 && lab.engine("d").vector().len() == 300, "{frames}");
}

#[test]
fn groups_are_persisted_and_forwarded_after_a_restart() {
    let (mut lab, disk) = (Counter::new(&["a", "c"], &compacting_config()), FaultyStore::default());
    lab.start_from("b", &compacting_config(), &disk);
    add(&mut lab, "a", 400);
    lab.link("a", "b");
    lab.settle();
    lab.persist("b", &disk);
    lab.settle();
    let token = lab.engine("a").token();
    assert_eq!(lab.engine("a").replicas_covering(&token), 1, "it is told what the store has");
    lab.stop("a");
    let grouped = disk.content().records.iter().filter(|record| record.bytes[0] == 0).count();
    assert!(grouped > 10, "{grouped}");

    lab.start_from("b", &compacting_config(), &disk);
    assert_eq!((value(&mut lab, "b"), lab.engine("b").vector().len()), (400, 400));
    assert!(lab.engine("b").covers_durably(&token));
    lab.link("b", "c");
    lab.settle();
    assert_eq!(value(&mut lab, "c"), 400);
    assert_eq!((counters(&mut lab, "c").walks_in, counters(&mut lab, "c").in_groups > 300), (0, true));
}

/// A record must stay the same if it is written again. Updates are therefore merged only after they are durable.
#[test]
fn updates_that_the_store_lacks_are_not_merged_into_groups() {
    let (mut lab, disk) = (Counter::new(&[], &compacting_config()), FaultyStore::default());
    let mut config = compacting_config();
    config.store_log_bytes = 1024;
    lab.start_from("a", &config, &disk);
    add(&mut lab, "a", 10);
    lab.persist("a", &disk);
    add(&mut lab, "a", 60);
    let now = lab.now;
    let lost = lab.engine("a").poll_persist().expect("there is something to write");
    add(&mut lab, "a", 25);
    let Counters { compacted, trimmed, .. } = counters(&mut lab, "a");
    assert!(compacted == 0 && (1..10).contains(&trimmed), "the log is full: {compacted} {trimmed}");
    lab.engine("a").persist_failed(now);
    let retry = lab.engine("a").poll_persist().expect("there still is");
    assert_eq!((lost.records.len(), &retry.records[..60]), (60, &lost.records[..]));
    lab.engine("a").persist_failed(now);
    lab.persist("a", &disk);
    for _ in 0..50 {
        add(&mut lab, "a", 10);
        lab.persist("a", &disk);
    }
    assert!(counters(&mut lab, "a").compacted > 300);
    let kept = disk.content().records.len();
    lab.start_from("a", &config, &disk);
    assert_eq!((value(&mut lab, "a"), lab.engine("a").vector().len()), (595, 595));
    assert!(kept < 200, "it does not hold all that groups stand for: {kept}");
}

#[test]
fn a_frozen_node_defers_and_forwards_groups_and_applies_them_on_thaw() {
    let mut lab = SetLab::new(&["a", "b", "c"], &compacting_config());
    lab.link("a", "b");
    lab.link("b", "c");
    lab.insert_all("a", 0..10);
    lab.settle();
    lab.disconnect("a", "b");
    let now = lab.now;
    lab.engine("b").freeze(now);
    lab.insert_all("a", 10..150);
    lab.remove_all("a", 5..15);
    lab.link("a", "b");
    lab.settle();
    let all: Vec<u64> = (0..5).chain(15..150).collect();
    assert_eq!((lab.elements("b"), lab.elements("c")), ((0..10).collect(), all.clone()));
    let status = status(&mut lab, "b");
    assert_eq!((status.updates, status.counters.held, status.counters.walks_in), (10, 150, 0));
    assert!(status.counters.in_groups > 50, "{status:?}");
    lab.events("b");
    while lab.engine("b").thaw(now) {}
    assert_eq!((lab.elements("b"), applied_counts(&mut lab, "b").len()), (all, 150));
    lab.settle();
    assert_eq!(lab.engine("a").fingerprint(), lab.engine("b").fingerprint());
    let vector = lab.engine("a").vector().clone();
    assert_eq!(&vector, lab.engine("b").vector());
}

/// Updates written during a state transfer follow after it. By then, some of them are in groups.
#[test]
fn groups_follow_a_state_transfer() {
    let mut config = compacting_config();
    config.walk_entries = 8;
    let mut lab = SetLab::new(&["a", "b"], &config);
    lab.insert_all("a", 0..2_000);
    lab.link("a", "b");
    lab.deliver_chunks("a", "b", 1);
    lab.insert_all("a", 2_000..2_300);
    lab.remove_all("a", 1_900..2_100);
    lab.settle();
    assert_eq!(lab.elements("b"), (0..1_900).chain(2_100..2_300).collect::<Vec<_>>());
    let Counters { walks_in, walks_in_complete, in_groups, .. } = counters(&mut lab, "b");
    assert_eq!((walks_in, walks_in_complete), (1, 1));
    assert!(in_groups > 300, "{in_groups}");
    assert_eq!(lab.engine("a").fingerprint(), lab.engine("b").fingerprint());
}

#[test]
fn a_conflict_in_a_group_is_reported_once_and_names_an_applied_update() {
    let mut lab = Settings::new(&["a", "b"], &compacting_config());
    let now = lab.now;
    let write = |lab: &mut Settings, name: &str, keys: std::ops::Range<u64>| {
        for key in keys {
            lab.engine(name).update(now, |map| map.insert(key, key)).expect("a small write");
        }
    };
    write(&mut lab, "b", 0..1);
    write(&mut lab, "a", 0..10);
    lab.link("a", "b");
    lab.settle();
    lab.disconnect("a", "b");
    assert_eq!(counters(&mut lab, "b").conflicts, 1);
    write(&mut lab, "b", 50..51);
    write(&mut lab, "a", 10..200);
    lab.events("b");
    lab.link("a", "b");
    lab.settle();
    let events = lab.events("b");
    let conflicts: Vec<Dot> = events
        .iter()
        .filter_map(|event| match event {
            Event::Conflict { update, .. } => Some(*update),
            _ => None,
        })
        .collect();
    assert!(counters(&mut lab, "b").in_groups > 50);
    assert_eq!(conflicts.len(), 1, "the first was told before: {conflicts:?}");
    let is_applied =
        |event: &Event| matches!(event, Event::Applied { update, .. } if *update == conflicts[0]);
    assert!(events.iter().any(is_applied));
}

/// Returns a pseudorandom number.
fn scattered(number: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Returns a long pseudorandom string.
fn blob(number: u64) -> String {
    (1..8).map(|part| format!("{:016x}", scattered(number * 8 + part))).collect()
}

#[test]
fn a_log_without_superseded_data_is_not_compacted_in_vain() {
    let mut config = compacting_config();
    config.max_update_bytes = 8 * 1024;
    let mut lab = Lab::<OrSet<String>>::new(&["a"], &config);
    let now = lab.now;
    let insert = |lab: &mut Lab<OrSet<String>>, element: String| {
        lab.engine("a").update(now, |set| set.insert(element)).expect("a small write");
    };
    (0..500).for_each(|number| insert(&mut lab, blob(number)));
    let full = status(&mut lab, "a");
    assert_eq!(full.counters.compacted, 0);
    assert!(full.log_bytes > 7 * 1024, "it is all there for what came last: {full:?}");
    (0..2_000).for_each(|_| insert(&mut lab, "again".to_owned()));
    let after = status(&mut lab, "a");
    assert!(after.counters.compacted > 500 && after.log_len > 300, "{after:?}");
}

/// An update can be too large for a group. The updates after it must still be merged.
#[test]
fn a_large_update_stays_separate_while_others_are_grouped() {
    let mut config = compacting_config();
    (config.max_update_bytes, config.log_bytes) = (8 * 1024, 16 * 1024);
    let mut lab = Lab::<LwwMap<u64, String>>::new(&["a", "b"], &config);
    let now = lab.now;
    let write = |lab: &mut Lab<LwwMap<u64, String>>, key, value: String| {
        lab.engine("a").update(now, |map| map.insert(key, value)).expect("it fits");
    };
    (0..100).for_each(|number| write(&mut lab, number % 3, number.to_string()));
    write(&mut lab, 7, "long".repeat(750));
    (0..200).for_each(|number| write(&mut lab, number % 3, number.to_string()));
    let a = status(&mut lab, "a");
    assert_eq!((a.log_len, a.counters.trimmed), (301, 0), "{a:?}");
    lab.link("a", "b");
    lab.settle();
    assert_eq!(lab.engine("b").doc().get(&7).map(String::len), Some(3_000));
    assert_eq!(lab.engine("b").doc().get(&1), Some(&"199".to_owned()));
    let Counters { walks_in, in_groups, applied, .. } = counters(&mut lab, "b");
    assert!(walks_in == 0 && applied == 301 && in_groups > 150, "{in_groups}");
}

#[test]
fn a_truncated_group_or_one_with_too_many_ids_is_rejected_without_effect() {
    let mut lab = SetLab::new(&["a", "b"], &compacting_config());
    lab.insert_all("a", 0..200);
    lab.link("a", "b");
    let group = lab.lose("a", "b");
    assert_eq!(group[1], GROUP);
    // The group starts after the version and the kind: a count, an id, the number of runs, and a run.
    let mut too_many_ids = group.clone();
    too_many_ids.splice(21..22, [0xff, 0x7f]);
    for wrong in [group[..group.len() - 1].to_vec(), group[..10].to_vec(), too_many_ids] {
        lab.inject("a", "b", &wrong).expect_err("it is wrong");
        assert_eq!(lab.engine("b").vector().len(), 0);
        lab.disconnect("a", "b");
        lab.link("a", "b");
    }
    let delta = Delta::<OrSet<u64>>::decode(&group[22..], &Default::default());
    assert!(delta.is_ok_and(|delta| delta.entries().len() > 10), "the rest of it is a delta");
    lab.inject("a", "b", &group).expect("it is right");
    assert!(lab.engine("b").vector().len() > 10);
}

/// Together, the updates of a group can exceed the size limit of an update.
#[test]
fn no_group_exceeds_the_update_size_limit() {
    let mut config = compacting_config();
    config.log_bytes = 64 * 1024;
    let mut lab = SetLab::new(&["a", "b"], &config);
    for number in 1..=2_000 {
        lab.insert("a", scattered(number));
    }
    let Counters { compacted, trimmed, .. } = counters(&mut lab, "a");
    assert!(compacted == 0 && trimmed > 1_000, "{compacted} {trimmed}");
    lab.link("a", "b");
    lab.settle();
    assert_eq!(lab.elements("b").len(), 2_000);
}

/// A node that lacks an update merges others. These groups must not include the id of the missing one.
#[test]
fn a_group_with_a_gap_does_not_mark_the_missing_updates_applied() {
    let mut lab = SetLab::new(&["a", "b", "c"], &compacting_config());
    lab.link("a", "b");
    lab.insert("a", 0);
    lab.settle();
    let missing = lab.insert("a", 1);
    lab.lose("a", "b");
    for element in 2..150 {
        lab.insert("a", element);
        lab.settle();
    }
    assert!(counters(&mut lab, "b").compacted > 50);
    let expected: Vec<u64> = (0..150).filter(|element| *element != 1).collect();
    lab.disconnect("a", "b");
    lab.link("b", "c");
    lab.settle();
    assert_eq!((lab.elements("c"), counters(&mut lab, "c").walks_in), (expected, 0));
    assert!(!lab.engine("c").vector().contains(missing));
    lab.link("a", "c");
    lab.settle();
    assert_eq!((lab.elements("c"), lab.elements("b")), ((0..150).collect(), (0..150).collect()));
    assert_eq!(counters(&mut lab, "c").walks_in, 0);
}

/// Deferred updates are applied one by one, in their original form.
#[test]
fn deferred_updates_are_not_merged_into_groups() {
    let mut lab = SetLab::new(&["a", "b"], &compacting_config());
    lab.link("a", "b");
    lab.insert_all("a", 0..20);
    lab.settle();
    let now = lab.now;
    lab.engine("b").freeze(now);
    for element in 20..200 {
        lab.insert("a", element);
        lab.settle();
    }
    let b = status(&mut lab, "b");
    assert!(b.counters.compacted == 0 && b.log_bytes > 8 * 1024 && b.held == 180, "{b:?}");
    lab.events("b");
    while lab.engine("b").thaw(now) {}
    assert_eq!((lab.elements("b"), applied_counts(&mut lab, "b").len()), ((0..200).collect(), 180));
    assert!(counters(&mut lab, "b").compacted > 100);
}
