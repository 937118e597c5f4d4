//! Conflict events for concurrent writes to the same key.

use crdt_core::{Dot, LwwMap};
use crdt_sync::proto::Event;

use crate::proto::lab::{Lab, config};

type Settings = Lab<LwwMap<String, u64>>;

fn write(lab: &mut Settings, name: &str, key: &str, value: u64) {
    let now = lab.now;
    lab.engine(name).update(now, |map| map.insert(key.to_owned(), value)).expect("a small write");
}

/// Returns the reported conflicts of a node, each as the concurrent values, with the visible one first.
/// Conflicts that the node can no longer find are omitted.
fn take_conflicts(lab: &mut Settings, name: &str) -> Vec<Vec<Option<u64>>> {
    let dots = lab.events(name).into_iter().filter_map(|event| match event {
        Event::Conflict { dot, .. } => Some(dot),
        _ => None,
    });
    let dots: Vec<Dot> = dots.collect();
    let doc = lab.engine(name).doc();
    let found = dots.into_iter().filter_map(|dot| doc.conflict_of(dot));
    let values = found.map(|found| {
        let all = std::iter::once(&found.shown).chain(&found.others);
        all.map(|(_, (_, written))| written.value).collect()
    });
    values.collect()
}

#[test]
fn both_nodes_report_the_same_conflict() {
    let mut lab = Settings::new(&["a", "b"], &config());
    write(&mut lab, "a", "volume", 1);
    write(&mut lab, "b", "volume", 2);
    write(&mut lab, "b", "light", 3);
    lab.link("a", "b");
    lab.settle();
    let seen = take_conflicts(&mut lab, "a");
    assert!(seen == [[Some(1), Some(2)]] || seen == [[Some(2), Some(1)]], "{seen:?}");
    assert_eq!(take_conflicts(&mut lab, "b"), seen);
    assert_eq!(lab.engine("a").status().counters.conflicts, 1);
}

#[test]
fn a_causally_later_write_causes_no_conflict_and_resolves_existing_ones() {
    let mut lab = Settings::new(&["a", "b"], &config());
    lab.link("a", "b");
    for value in 0..5 {
        write(&mut lab, if value % 2 == 0 { "a" } else { "b" }, "volume", value);
        lab.settle();
    }
    assert_eq!(lab.engine("a").status().counters.conflicts, 0);
    lab.disconnect("a", "b");
    write(&mut lab, "a", "volume", 10);
    write(&mut lab, "b", "volume", 20);
    lab.link("a", "b");
    lab.settle();
    assert_eq!(lab.engine("b").status().counters.conflicts, 1);
    write(&mut lab, "a", "volume", 30);
    lab.settle();
    assert!(take_conflicts(&mut lab, "b").is_empty(), "it is settled");
    assert_eq!(lab.engine("b").status().counters.conflicts, 1, "and its settlement is none");
}

/// A deferred update causes no conflict until it is applied.
#[test]
fn a_conflict_with_a_deferred_update_is_reported_when_it_is_applied() {
    let mut lab = Settings::new(&["a", "b"], &config());
    write(&mut lab, "a", "volume", 1);
    write(&mut lab, "b", "volume", 2);
    let now = lab.now;
    lab.engine("b").freeze(now);
    lab.link("a", "b");
    lab.settle();
    assert!(take_conflicts(&mut lab, "b").is_empty());
    while lab.engine("b").thaw(now) {}
    assert_eq!(take_conflicts(&mut lab, "b").len(), 1);
    assert_eq!(lab.engine("b").status().counters.conflicts, 1);
}
