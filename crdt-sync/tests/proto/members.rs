//! The member list, with new, moved and unreachable nodes.

use std::time::Duration;

use crdt_core::OrSet;
use crdt_sync::proto::{Config, Event, GoneForGood, Member, MemberState, PeerError};

use crate::proto::lab::{Lab, SetLab, config};

const MISSED_AFTER: Duration = Duration::from_secs(10);

fn named(name: &str) -> Config {
    let mut config = config();
    name.clone_into(&mut config.name);
    config.missed_after = MISSED_AFTER;
    config
}

fn lab(names: &[&'static str]) -> SetLab {
    let mut lab = Lab::<OrSet<u64>>::new(&[], &config());
    names.iter().for_each(|name| lab.start(name, &named(name)));
    lab
}

/// Links two nodes whose sockets see each other at the addresses `NAME:1`.
fn link(lab: &mut SetLab, a: &'static str, b: &'static str) {
    lab.connect(a, b);
    for (local, remote) in [(a, b), (b, a)] {
        let (peer, now) = (lab.peer(local, remote), lab.now);
        lab.engine(local).saw(peer, format!("{remote}:1"), now);
    }
    lab.settle();
}

/// Returns the name, the addresses and the state of each member that a node knows, as one text.
fn table(lab: &mut SetLab, name: &str) -> String {
    let line = |member: &Member| match member.state {
        MemberState::Here => format!("{}={}", member.name, member.addresses.join("+")),
        _ => format!("{} missed", member.name),
    };
    lab.engine(name).members().iter().map(line).collect::<Vec<_>>().join(" ")
}

#[test]
fn nodes_that_know_one_seed_learn_where_the_others_are() {
    let mut lab = lab(&["seed", "a", "b", "c"]);
    ["a", "b", "c"].into_iter().for_each(|name| link(&mut lab, name, "seed"));
    assert_eq!(table(&mut lab, "a"), "b=b:1 c=c:1 seed=seed:1");
    assert_eq!(table(&mut lab, "c"), "a=a:1 b=b:1 seed=seed:1");
    let names = lab.events("a").into_iter().filter_map(|event| match event {
        Event::Member(member) => Some(member.name),
        _ => None,
    });
    assert!(names.collect::<Vec<_>>().contains(&"c".to_owned()));
}

#[test]
fn a_stopped_seed_becomes_unreachable_and_rejoins_at_another_address() {
    let mut lab = lab(&["seed", "a", "b"]);
    link(&mut lab, "a", "seed");
    link(&mut lab, "b", "seed");
    link(&mut lab, "a", "b");
    lab.stop("seed");
    lab.run_for(MISSED_AFTER / 2);
    assert_eq!(table(&mut lab, "a"), "b=b:1 seed=seed:1", "a short break is nothing");
    lab.run_for(MISSED_AFTER);
    assert_eq!(table(&mut lab, "a"), "b=b:1 seed missed");
    assert_eq!(table(&mut lab, "b"), "a=a:1 seed missed");

    let mut moved = named("seed");
    moved.advertise = vec!["elsewhere:7".to_owned()];
    lab.start("seed", &moved);
    link(&mut lab, "seed", "b");
    lab.run_for(MISSED_AFTER);
    assert_eq!(table(&mut lab, "a"), "b=b:1 seed=elsewhere:7");
    assert_eq!(table(&mut lab, "seed"), "a=a:1 b=b:1");
}

#[test]
fn a_member_that_one_node_cannot_reach_corrects_the_false_alarm_once() {
    let mut lab = lab(&["a", "b", "c"]);
    link(&mut lab, "a", "b");
    link(&mut lab, "b", "c");
    link(&mut lab, "a", "c");
    lab.disconnect("a", "b");
    lab.run_for(10 * MISSED_AFTER);
    assert_eq!(table(&mut lab, "a"), "b=b:1 c=c:1");
    assert_eq!(table(&mut lab, "c"), "a=a:1 b=b:1");
    let alarms = lab
        .events("c")
        .into_iter()
        .filter(|event| matches!(event, Event::Member(member) if member.state == MemberState::Missed));
    assert!(alarms.count() <= 2, "each side of the cut gives one alarm at most");
}

/// The alarm and its correction travel on the same links, and no time passes in between.
#[test]
fn a_false_alarm_is_an_event_and_ends_as_soon_as_the_member_reads_it() {
    let mut lab = lab(&["a", "b", "c"]);
    link(&mut lab, "a", "b");
    link(&mut lab, "b", "c");
    link(&mut lab, "a", "c");
    lab.run_for(MISSED_AFTER);
    lab.events("c");
    lab.disconnect("a", "b");
    for _ in 0..40 {
        lab.run_for(MISSED_AFTER / 10);
        assert_eq!(table(&mut lab, "c"), "a=a:1 b=b:1");
    }
    let states = lab.events("c").into_iter().filter_map(|event| match event {
        Event::Member(member) if member.name == "b" => Some(member.state),
        _ => None,
    });
    assert_eq!(states.collect::<Vec<_>>(), [MemberState::Missed, MemberState::Here]);
}

/// Such a node reports no other member.
#[test]
fn a_node_that_loses_most_of_its_links_at_once_suspects_itself() {
    let names = ["a", "b", "c", "d", "e"];
    let mut lab = lab(&names);
    for (index, one) in names.into_iter().enumerate() {
        names[..index].iter().for_each(|other| link(&mut lab, one, other));
    }
    names[1..].iter().for_each(|other| lab.disconnect("a", other));
    lab.run_for(2 * MISSED_AFTER);
    assert_eq!(table(&mut lab, "a"), "b=b:1 c=c:1 d=d:1 e=e:1");
    assert_eq!(table(&mut lab, "b"), "a missed c=c:1 d=d:1 e=e:1");
    link(&mut lab, "a", "e");
    lab.run_for(MISSED_AFTER);
    assert_eq!(table(&mut lab, "b"), "a=a:1 c=c:1 d=d:1 e=e:1");
}

#[test]
fn peers_announce_a_node_that_keeps_no_member_list() {
    let mut lab = lab(&["a", "b"]);
    lab.start("old", &config());
    link(&mut lab, "old", "a");
    link(&mut lab, "a", "b");
    assert_eq!(table(&mut lab, "b"), "a=a:1 old=old:1");
    assert_eq!(table(&mut lab, "old"), "");
    lab.disconnect("old", "a");
    lab.run_for(2 * MISSED_AFTER);
    assert_eq!(table(&mut lab, "b"), "a=a:1 old missed");
    link(&mut lab, "old", "b");
    assert_eq!(table(&mut lab, "a"), "b=b:1 old=old:1");
}

#[test]
fn a_member_that_dies_with_its_only_peer_eventually_becomes_unreachable() {
    let mut lab = lab(&["a", "b", "c"]);
    link(&mut lab, "a", "b");
    link(&mut lab, "b", "c");
    lab.stop("c");
    lab.stop("b");
    lab.run_for(10 * MISSED_AFTER);
    assert_eq!(table(&mut lab, "a"), "b missed c missed");
}

/// Returns a membership frame: kind 24, no address, no hash, and these entries.
fn frame(entries: &[Vec<u8>]) -> Vec<u8> {
    let mut frame = vec![1, 24, 0, 0];
    let mut count = entries.len();
    while count >= 0x80 {
        frame.push(count as u8 | 0x80);
        count >>= 7;
    }
    frame.push(count as u8);
    for entry in entries {
        frame.push(0);
        frame.push(u8::try_from(entry.len()).expect("a short line"));
        frame.extend(entry);
    }
    frame
}

fn entry(name: &str, version: u8, state: u8, rest: &[u8]) -> Vec<u8> {
    let mut entry = vec![u8::try_from(name.len()).expect("a short name")];
    entry.extend(name.as_bytes());
    entry.extend([version, state]);
    entry.extend([7; 4]);
    entry.extend([1, 5]);
    entry.extend(b"far:1");
    entry.extend(rest);
    entry
}

#[test]
fn the_member_list_stays_bounded_and_keeps_real_members_during_a_flood() {
    let mut lab = lab(&["a", "b"]);
    let mut small = named("c");
    small.max_members = 100;
    lab.start("c", &small);
    link(&mut lab, "a", "c");
    link(&mut lab, "b", "c");
    let invented: Vec<_> = (0..10_000).map(|at| entry(&format!("x{at}"), 1, 0, &[])).collect();
    lab.inject("b", "c", &frame(&invented)).expect("members are trusted");
    let members = lab.engine("c").members();
    assert_eq!(members.len(), 99, "the node itself is the hundredth");
    assert!(members.iter().any(|member| member.name == "a"));
}

#[test]
fn entries_of_later_versions_are_skipped_and_malformed_ones_rejected() {
    let mut lab = lab(&["a", "b"]);
    link(&mut lab, "a", "b");
    let entries = [entry("later", 1, 9, &[]), entry("longer", 1, 0, b"more"), entry("two words", 1, 0, &[])];
    lab.inject("b", "a", &frame(&entries)).expect("a sound frame");
    assert_eq!(table(&mut lab, "a"), "b=b:1 longer=far:1");
    let truncated = frame(&[vec![9, b'a']]);
    assert!(matches!(lab.inject("b", "a", &truncated), Err(PeerError::Malformed { .. })));
}

#[test]
fn a_claim_about_a_node_is_corrected_by_the_node_itself() {
    let mut lab = lab(&["a", "b"]);
    link(&mut lab, "a", "b");
    lab.run_for(MISSED_AFTER);
    lab.inject("b", "a", &frame(&[entry("a", 100, 1, &[])])).expect("a sound frame");
    lab.run_for(MISSED_AFTER);
    lab.inject("a", "b", &frame(&[entry("a", 100, 1, &[])])).expect("a sound frame");
    assert_eq!(table(&mut lab, "b"), "a=a:1");
}

/// All nodes write before any ack arrives. Each update comes only from its writer.
#[test]
fn nodes_that_are_linked_to_all_members_forward_no_copies_of_new_writers() {
    let names = ["a", "b", "c", "d"];
    let mut lab = Lab::<OrSet<u64>>::new(&[], &config());
    for (index, name) in names.into_iter().enumerate() {
        let mut config = named(name);
        config.relay_delay = Duration::from_millis(50);
        lab.start(name, &config);
        names[..index].iter().for_each(|other| link(&mut lab, name, other));
    }
    for element in 0..40 {
        lab.insert(names[element as usize % 4], element);
    }
    lab.settle();
    for name in names {
        assert_eq!(lab.elements(name), (0..40).collect::<Vec<u64>>(), "{name}");
        assert_eq!(lab.engine(name).status().counters.duplicates, 0, "{name}");
    }
}

/// A successor that has a retired member's sale, but not its roster entry, would sell the unit again.
#[test]
fn changes_of_a_large_roster_are_batched_but_no_update_overtakes_them() {
    let mut lab = lab(&["seed", "heir", "new"]);
    for number in 0..40 {
        let name: &str = format!("member-{number}").leak();
        lab.start(name, &named(name));
        link(&mut lab, "seed", name);
        lab.stop(name);
    }
    link(&mut lab, "seed", "heir");
    let is_listed = |lab: &mut SetLab| {
        let now = lab.now;
        lab.engine("heir").retire("new", GoneForGood, now).is_ok()
    };
    link(&mut lab, "seed", "new");
    assert!(!is_listed(&mut lab), "the line waits for further ones");
    lab.insert("new", 1);
    lab.until("new", "seed", |lab| lab.contains("seed", 1));
    lab.until("seed", "heir", |lab| lab.contains("heir", 1));
    assert!(is_listed(&mut lab));
}
