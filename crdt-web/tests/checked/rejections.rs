//! Validation of grouped changes, and of changes that depend on a rejected one.

use std::time::Duration;

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Content, Error, Value};
use crdt_core::{Doc, Json, Replica};
use crdt_sync::proto::{Answer, Checks, GuestKey};

use super::world::{A, B, Edit, World, checks, forge};

const START: &str = r#"{"note": "Our plan.", "title": "old", "todo": ["card"], "doing": ["full"]}"#;

const OVERSIZED_PASTE: Edit<'static> =
    &|doc| doc.at("/note")?.text().map(|text| text.replace(0..9, &"x".repeat(300)));
const BAD_EDIT: Edit<'static> = &|doc| doc.set_at("/other", "bad");

fn keystroke(at: &'static str) -> impl Fn(JsonEditor<'_>) -> Result<(), Error> {
    move |doc| doc.at(at)?.text().map(|text| text.push_str("k"))
}

/// Returns hosts with limits for the values of [`START`], and a tab that has gone offline.
fn board() -> (World, usize) {
    let mut world = World::new();
    let limits = Checks::<Json>::new().rule(|change, doc| {
        let mut note = doc.get("note").map_or(0, Json::size).cast_signed();
        let mut new_cards = 0;
        let mut is_bad = false;
        for write in change.writes() {
            let (path, sign) = (write.path.to_string(), if write.is_removal { -1 } else { 1 });
            match &write.content {
                _ if path == "/log" => is_bad |= write.is_removal,
                Content::Characters(text) if path == "/note" => note += sign * text.len().cast_signed(),
                Content::Position if path.starts_with("/doing") => new_cards += sign,
                content => is_bad |= !write.is_removal && *content == Content::Value("bad".into()),
            }
        }
        let is_valid = (1..=200).contains(&note) && new_cards <= 0 && !is_bad;
        if is_valid { Ok(()) } else { Err("against the rule".into()) }
    });
    world.hosts.iter_mut().for_each(|host| host.checks = Some(limits.clone()));
    world.write(A, &|doc| {
        doc.set(serde_json::from_str::<Value>(START).unwrap())?;
        doc.at("/note")?.text().map(drop)
    });
    let tab = world.open_connected("ann", A);
    world.disconnect(tab);
    (world, tab)
}

/// Asserts the result of offline edits in three runs: alone, after an invalid change to another key, and before one.
/// The tab reloads before it connects.
fn assert_arrives(expected: &str, edits: impl Fn(&mut World, usize)) {
    for bad_edit_first in [None, Some(true), Some(false)] {
        let (mut world, tab) = board();
        if bad_edit_first == Some(true) {
            world.edit(tab, BAD_EDIT);
        }
        edits(&mut world, tab);
        if bad_edit_first == Some(false) {
            world.edit(tab, BAD_EDIT);
        }
        let tab = world.open("ann", world.tabs[tab].store.clone());
        world.connect(tab, B);
        world.run(2);
        world.assert_all(expected);
        assert_eq!(world.tabs[tab].rejected.len(), usize::from(bad_edit_first.is_some()));
    }
}

#[test]
fn a_rebuild_waits_for_a_slow_socket() {
    let (mut world, tab) = board();
    world.edit(tab, BAD_EDIT);
    world.connect(tab, A);
    world.connect_delay = Duration::from_secs(25);
    while !world.connect_delay.is_zero() {
        assert!(world.step());
    }
    let link = world.tabs[tab].link;
    world.run(2);
    world.assert_all(START);
    assert_eq!(world.tabs[tab].link, link, "the rebuild needs no further link");
}

#[test]
fn an_undone_paste_duplicates_nothing() {
    assert_arrives(START, |world, tab| {
        world.edit_undoably(tab, OVERSIZED_PASTE);
        world.undo(tab);
    });
}

#[test]
fn an_oversized_paste_is_accepted_after_it_is_trimmed() {
    assert_arrives(&START.replace("Our plan.", &"x".repeat(150)), |world, tab| {
        world.edit(tab, OVERSIZED_PASTE);
        (0..150).for_each(|_| world.edit(tab, &|doc| doc.at("/note")?.text().map(|text| text.remove(0..1))));
    });
}

#[test]
fn a_bad_value_that_was_removed_brings_no_old_one_back() {
    assert_arrives(&START.replace(r#""title": "old","#, ""), |world, tab| {
        world.edit(tab, &|doc| doc.set_at("/title", "bad"));
        world.edit(tab, &|doc| doc.remove_at("/title"));
    });
}

#[test]
fn a_card_that_went_to_a_full_list_and_back_is_there_once() {
    assert_arrives(START, |world, tab| {
        for (from, to) in [("/todo/0", "/doing"), ("/doing/1", "/todo")] {
            world.edit(tab, &|doc| doc.remove_at(from).and_then(|()| doc.at(to)?.push()?.set("card")));
        }
    });
}

#[test]
fn a_change_passes_if_a_later_one_makes_it_valid() {
    assert_arrives(&START.replace("Our plan.", "k"), |world, tab| {
        world.edit(tab, &|doc| doc.at("/note")?.text().map(|text| text.remove(0..9)));
        world.edit(tab, &keystroke("/note"));
    });
}

#[test]
fn the_last_good_value_between_bad_ones_stays() {
    let (mut world, tab) = board();
    ["bad", "good", "bad"].into_iter().for_each(|title| world.edit(tab, &|doc| doc.set_at("/title", title)));
    world.connect(tab, A);
    world.run(1);
    world.assert_all(&START.replace("old", "good"));
}

#[test]
fn undoing_a_rejected_removal_duplicates_nothing() {
    let (mut world, tab) = board();
    world.write(A, &keystroke("/log"));
    world.connect(tab, A);
    world.run(1);
    world.disconnect(tab);
    world.edit_undoably(tab, &|doc| doc.at("/log")?.text().map(|text| text.remove(0..1)));
    world.undo(tab);
    let tab = world.open("ann", world.tabs[tab].store.clone());
    world.connect(tab, A);
    world.run(1);
    world.assert_all(&START.replace('}', r#", "log": "k"}"#));
}

#[test]
fn an_undo_at_any_stage_of_a_rejection_duplicates_nothing() {
    for steps in 0.. {
        let (mut world, tab) = board();
        world.connect(tab, A);
        world.run(1);
        world.edit_undoably(tab, OVERSIZED_PASTE);
        (0..steps).for_each(|_| _ = world.step());
        if world.tabs[tab].rebuilds > 0 {
            return assert!(steps > 1);
        }
        world.undo(tab);
        world.run(1);
        world.assert_all(START);
    }
}

#[test]
fn a_rejection_is_reported_despite_continuous_dependent_edits() {
    let (mut world, tab) = board();
    world.connect(tab, A);
    for _ in 0..60 {
        world.edit(tab, &|doc| doc.remove_at("/title").and_then(|()| doc.set_at("/title", "bad")));
        world.step();
    }
    assert!(!world.tabs[tab].rejected.is_empty());
    world.run(1);
    world.assert_all(START);
}

#[test]
fn a_backlog_takes_few_round_trips_even_with_a_bad_change() {
    for (bad_edit_at, max_rounds) in [(None, 5), (Some(1_700), 70)] {
        let (mut world, tab) = board();
        for count in 0..2_500 {
            world.edit(tab, &keystroke("/free"));
            if Some(count) == bad_edit_at {
                world.edit(tab, BAD_EDIT);
            }
        }
        world.tabs[tab].rounds = 0;
        world.connect(tab, A);
        world.run(0);
        assert!(world.tabs[tab].rounds <= max_rounds, "{}", world.tabs[tab].rounds);
        let bytes = world.tabs[tab].sent + world.tabs[tab].received;
        assert!(bad_edit_at.is_some() || bytes < 300_000, "{bytes}, {} of them sent", world.tabs[tab].sent);
        world.run(1);
        world.assert_all(&START.replace('}', &format!(r#", "free": "{}"}}"#, "k".repeat(2_500))));
    }
}

#[test]
fn a_rejection_downloads_only_the_affected_path() {
    let (mut world, tab) = board();
    world.write(A, &|doc| doc.set_at("/large", "x".repeat(200_000)));
    world.connect(tab, A);
    world.run(1);
    world.tabs[tab].received = 0;
    for _ in 0..10 {
        world.edit(tab, OVERSIZED_PASTE);
        world.run(0);
    }
    assert_eq!((world.tabs[tab].rebuilds, world.tabs[tab].rejected.len()), (10, 10));
    assert!(world.tabs[tab].received < 10_000, "{}", world.tabs[tab].received);
    world.assert_all(&START.replace('}', &format!(r#", "large": "{}"}}"#, "x".repeat(200_000))));
}

#[test]
fn a_rebuild_at_a_host_that_lacks_the_replaced_value_loses_nothing() {
    let (mut world, tab) = board();
    world.partition();
    world.write(A, &|doc| doc.set_at("/title", "new"));
    world.connect(tab, A);
    world.run(1);
    world.edit(tab, &|doc| doc.set_at("/title", "bad"));
    world.rebuild_host = Some(B);
    world.run(1);
    world.link();
    world.run(1);
    world.assert_all(&START.replace("old", "new"));
    assert_eq!(world.tabs[tab].rebuilds, 1);
}

#[test]
fn a_change_counts_once_in_different_groups_at_two_hosts() {
    let (mut world, tab) = board();
    world.partition();
    for host in [A, B] {
        (0..3).for_each(|_| world.edit(tab, &keystroke("/note")));
        world.connect(tab, host);
        world.run(1);
        world.disconnect(tab);
    }
    world.link();
    world.run(30);
    world.assert_all(&START.replace("plan.", "plan.kkkkkk"));
}

#[test]
fn a_group_cannot_give_a_dot_two_contents() {
    let (mut world, key) = (World::new(), GuestKey([1; 32]));
    let [one, two] = [1, 2].map(|value| {
        forge(&Doc::new(), &mut Replica::new(key.id()), &|doc| doc.set_at("/x", value)).encode().unwrap()
    });
    let verdict = world.offer_group("mallory", A, &[key], &[&one, &two]);
    assert_eq!(
        verdict,
        Answer::Refused("invalid batch: two changes add an entry with the same id (dot)".to_owned())
    );
}

/// Returns a tab with a text of 4,000 accepted characters, and 2,000 more that the quota defers.
fn tab_at_quota() -> (World, usize) {
    let mut world = World::new();
    world.hosts[A].checks = Some(checks().quota(5_000));
    let tab = world.open_connected("ann", A);
    for len in [4_000, 2_000] {
        world.edit(tab, &|doc| doc.at("/note")?.text().map(|text| text.push_str(&"x".repeat(len))));
        world.run(1);
    }
    (world, tab)
}

#[test]
fn a_removal_frees_quota_although_it_overlaps_a_deferred_change() {
    let (mut world, tab) = tab_at_quota();
    world.edit(tab, &|doc| doc.at("/note")?.text().map(|text| text.remove(2_101..4_001)));
    world.run(30);
    world.assert_all(&format!(r#"{{"note": "{}"}}"#, "x".repeat(4_100)));
}

#[test]
fn a_waiting_change_is_discarded_with_its_later_edits() {
    let (mut world, tab) = tab_at_quota();
    world.edit(tab, &|doc| doc.at("/note")?.text().map(|text| text.replace(5_000..5_001, "y")));
    assert!(world.tabs[tab].client.drop_waiting());
    world.run(1);
    world.assert_all(&format!(r#"{{"note": "{}"}}"#, "x".repeat(4_000)));
}

#[test]
fn waiting_values_that_exceed_a_group_can_be_removed() {
    let (mut world, tab) = tab_at_quota();
    (0..20).for_each(|more| world.edit(tab, &|doc| doc.set_at("/note", "y".repeat(70_000 + more))));
    world.edit(tab, &|doc| doc.remove_at("/note"));
    world.run(200);
    world.assert_all("{}");
}

#[test]
fn a_shared_timestamp_does_not_tie_good_changes_to_a_bad_one() {
    let (mut world, tab) = board();
    world.edit(tab, &|doc| doc.set_at("/title", "bad").and_then(|()| doc.set_at("/at", 0)));
    (1..=100)
        .for_each(|at| world.edit(tab, &|doc| keystroke("/note")(doc).and_then(|()| doc.set_at("/at", at))));
    world.connect(tab, A);
    world.run(1);
    world.assert_all(
        &START.replace("plan.", &format!("plan.{}", "k".repeat(100))).replace('}', r#", "at": 100}"#),
    );
    assert_eq!(world.tabs[tab].rejected.len(), 1);
}

#[test]
fn edits_in_a_rejected_container_are_reported_and_never_reappear() {
    let (mut world, tab) = board();
    world.edit(tab, &|doc| doc.set_at("/map/a", "bad").and_then(|()| keystroke("/text")(doc)));
    world.edit(tab, &|doc| doc.set_at("/map/b", 1));
    world.edit(tab, &keystroke("/text"));
    world.connect(tab, A);
    world.run(1);
    world.edit(tab, &|doc| doc.set_at("/map/c", 2).and_then(|()| keystroke("/text")(doc)));
    world.run(1);
    world.assert_all(&START.replace('}', r#", "map": {"c": 2}, "text": "k"}"#));
    assert_eq!(world.tabs[tab].rejected.len(), 3);
}
