//! Validation of grouped changes, and of changes that depend on a rejected one.

use std::time::Duration;

use crdt_core::json::{Content, Error, Value};
use crdt_core::{Doc, Json, JsonEditor, Replica};
use crdt_sync::proto::{Answer, Checks, GuestKey};

use super::world::{A, B, Edit, World, checks, forge};

const START: &str = r#"{"note": "Our plan.", "title": "old", "todo": ["card"], "doing": ["full"]}"#;

const PASTE: Edit<'static> = &|doc| doc.at("/note")?.text().map(|text| text.replace(0..9, &"x".repeat(300)));
const SPOIL: Edit<'static> = &|doc| doc.set_at("/other", "bad");

fn key(at: &'static str) -> impl Fn(JsonEditor<'_>) -> Result<(), Error> {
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
    let page = world.visit("ann", A);
    world.disconnect(page);
    (world, page)
}

/// Asserts the result of offline edits in three runs: alone, after an invalid change to another key, and before one.
/// The tab reloads before it connects.
fn assert_arrives(expected: &str, edits: impl Fn(&mut World, usize)) {
    for spoiler in [None, Some(true), Some(false)] {
        let (mut world, page) = board();
        if spoiler == Some(true) {
            world.edit(page, SPOIL);
        }
        edits(&mut world, page);
        if spoiler == Some(false) {
            world.edit(page, SPOIL);
        }
        let page = world.open("ann", world.pages[page].store.clone());
        world.connect(page, B);
        world.run(2);
        world.assert_all(expected);
        assert_eq!(world.pages[page].refused.len(), usize::from(spoiler.is_some()));
    }
}

#[test]
fn a_rebuild_waits_for_a_slow_socket() {
    let (mut world, page) = board();
    world.edit(page, SPOIL);
    world.connect(page, A);
    world.opening = Duration::from_secs(25);
    while !world.opening.is_zero() {
        assert!(world.step());
    }
    let link = world.pages[page].link;
    world.run(2);
    world.assert_all(START);
    assert_eq!(world.pages[page].link, link, "the rebuild needs no further link");
}

#[test]
fn a_paste_that_was_undone_doubles_nothing() {
    assert_arrives(START, |world, page| {
        world.edit_undoably(page, PASTE);
        world.undo(page);
    });
}

#[test]
fn a_paste_that_was_cut_to_size_key_by_key_arrives() {
    assert_arrives(&START.replace("Our plan.", &"x".repeat(150)), |world, page| {
        world.edit(page, PASTE);
        (0..150).for_each(|_| world.edit(page, &|doc| doc.at("/note")?.text().map(|text| text.remove(0..1))));
    });
}

#[test]
fn a_bad_value_that_was_removed_brings_no_old_one_back() {
    assert_arrives(&START.replace(r#""title": "old","#, ""), |world, page| {
        world.edit(page, &|doc| doc.set_at("/title", "bad"));
        world.edit(page, &|doc| doc.remove_at("/title"));
    });
}

#[test]
fn a_card_that_went_to_a_full_list_and_back_is_there_once() {
    assert_arrives(START, |world, page| {
        for (from, to) in [("/todo/0", "/doing"), ("/doing/1", "/todo")] {
            world.edit(page, &|doc| doc.remove_at(from).and_then(|()| doc.at(to)?.push()?.set("card")));
        }
    });
}

#[test]
fn a_change_passes_if_a_later_one_makes_it_valid() {
    assert_arrives(&START.replace("Our plan.", "k"), |world, page| {
        world.edit(page, &|doc| doc.at("/note")?.text().map(|text| text.remove(0..9)));
        world.edit(page, &key("/note"));
    });
}

#[test]
fn the_last_good_value_between_bad_ones_stays() {
    let (mut world, page) = board();
    ["bad", "good", "bad"].into_iter().for_each(|title| world.edit(page, &|doc| doc.set_at("/title", title)));
    world.connect(page, A);
    world.run(1);
    world.assert_all(&START.replace("old", "good"));
}

#[test]
fn the_undo_of_a_refused_removal_doubles_nothing() {
    let (mut world, page) = board();
    world.write(A, &key("/log"));
    world.connect(page, A);
    world.run(1);
    world.disconnect(page);
    world.edit_undoably(page, &|doc| doc.at("/log")?.text().map(|text| text.remove(0..1)));
    world.undo(page);
    let page = world.open("ann", world.pages[page].store.clone());
    world.connect(page, A);
    world.run(1);
    world.assert_all(&START.replace('}', r#", "log": "k"}"#));
}

#[test]
fn an_undo_at_any_moment_of_a_refusal_doubles_nothing() {
    for steps in 0.. {
        let (mut world, page) = board();
        world.connect(page, A);
        world.run(1);
        world.edit_undoably(page, PASTE);
        (0..steps).for_each(|_| _ = world.step());
        if world.pages[page].rebuilds > 0 {
            return assert!(steps > 1);
        }
        world.undo(page);
        world.run(1);
        world.assert_all(START);
    }
}

#[test]
fn a_page_that_keeps_building_on_a_refused_change_learns_of_it() {
    let (mut world, page) = board();
    world.connect(page, A);
    for _ in 0..60 {
        world.edit(page, &|doc| doc.remove_at("/title").and_then(|()| doc.set_at("/title", "bad")));
        world.step();
    }
    assert!(!world.pages[page].refused.is_empty());
    world.run(1);
    world.assert_all(START);
}

#[test]
fn a_backlog_takes_few_round_trips_even_with_a_bad_change() {
    for (spoiler, most_rounds) in [(None, 5), (Some(1_700), 70)] {
        let (mut world, page) = board();
        for count in 0..2_500 {
            world.edit(page, &key("/free"));
            if Some(count) == spoiler {
                world.edit(page, SPOIL);
            }
        }
        world.pages[page].rounds = 0;
        world.connect(page, A);
        world.run(0);
        assert!(world.pages[page].rounds <= most_rounds, "{}", world.pages[page].rounds);
        let bytes = world.pages[page].sent + world.pages[page].received;
        assert!(spoiler.is_some() || bytes < 300_000, "{bytes}, {} of them sent", world.pages[page].sent);
        world.run(1);
        world.assert_all(&START.replace('}', &format!(r#", "free": "{}"}}"#, "k".repeat(2_500))));
    }
}

#[test]
fn a_refusal_downloads_only_its_own_place() {
    let (mut world, page) = board();
    world.write(A, &|doc| doc.set_at("/large", "x".repeat(200_000)));
    world.connect(page, A);
    world.run(1);
    world.pages[page].received = 0;
    for _ in 0..10 {
        world.edit(page, PASTE);
        world.run(0);
    }
    assert_eq!((world.pages[page].rebuilds, world.pages[page].refused.len()), (10, 10));
    assert!(world.pages[page].received < 10_000, "{}", world.pages[page].received);
    world.assert_all(&START.replace('}', &format!(r#", "large": "{}"}}"#, "x".repeat(200_000))));
}

#[test]
fn a_rebuild_at_a_host_that_lacks_the_replaced_value_loses_nothing() {
    let (mut world, page) = board();
    world.cut();
    world.write(A, &|doc| doc.set_at("/title", "new"));
    world.connect(page, A);
    world.run(1);
    world.edit(page, &|doc| doc.set_at("/title", "bad"));
    world.detour = Some(B);
    world.run(1);
    world.link();
    world.run(1);
    world.assert_all(&START.replace("old", "new"));
    assert_eq!(world.pages[page].rebuilds, 1);
}

#[test]
fn a_change_counts_once_in_different_groups_at_two_hosts() {
    let (mut world, page) = board();
    world.cut();
    for host in [A, B] {
        (0..3).for_each(|_| world.edit(page, &key("/note")));
        world.connect(page, host);
        world.run(1);
        world.disconnect(page);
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
    assert_eq!(verdict, Answer::Refused("two changes of a group add the same dot".to_owned()));
}

/// Returns a tab with a text of 4,000 accepted characters, and 2,000 more that the quota defers.
fn page_at_the_quota() -> (World, usize) {
    let mut world = World::new();
    world.hosts[A].checks = Some(checks().quota(5_000));
    let page = world.visit("ann", A);
    for len in [4_000, 2_000] {
        world.edit(page, &|doc| doc.at("/note")?.text().map(|text| text.push_str(&"x".repeat(len))));
        world.run(1);
    }
    (world, page)
}

#[test]
fn a_removal_makes_room_although_it_touches_a_waiting_change() {
    let (mut world, page) = page_at_the_quota();
    world.edit(page, &|doc| doc.at("/note")?.text().map(|text| text.remove(2_101..4_001)));
    world.run(30);
    world.assert_all(&format!(r#"{{"note": "{}"}}"#, "x".repeat(4_100)));
}

#[test]
fn a_waiting_change_is_discarded_with_its_later_edits() {
    let (mut world, page) = page_at_the_quota();
    world.edit(page, &|doc| doc.at("/note")?.text().map(|text| text.replace(5_000..5_001, "y")));
    assert!(world.pages[page].client.drop_waiting());
    world.run(1);
    world.assert_all(&format!(r#"{{"note": "{}"}}"#, "x".repeat(4_000)));
}

#[test]
fn waiting_values_that_exceed_a_group_can_be_removed() {
    let (mut world, page) = page_at_the_quota();
    (0..20).for_each(|more| world.edit(page, &|doc| doc.set_at("/note", "y".repeat(70_000 + more))));
    world.edit(page, &|doc| doc.remove_at("/note"));
    world.run(200);
    world.assert_all("{}");
}

#[test]
fn a_shared_timestamp_does_not_tie_good_changes_to_a_bad_one() {
    let (mut world, page) = board();
    world.edit(page, &|doc| doc.set_at("/title", "bad").and_then(|()| doc.set_at("/at", 0)));
    (1..=100).for_each(|at| world.edit(page, &|doc| key("/note")(doc).and_then(|()| doc.set_at("/at", at))));
    world.connect(page, A);
    world.run(1);
    world.assert_all(
        &START.replace("plan.", &format!("plan.{}", "k".repeat(100))).replace('}', r#", "at": 100}"#),
    );
    assert_eq!(world.pages[page].refused.len(), 1);
}

#[test]
fn edits_in_a_refused_container_are_reported_and_never_show_later() {
    let (mut world, page) = board();
    world.edit(page, &|doc| doc.set_at("/map/a", "bad").and_then(|()| key("/text")(doc)));
    world.edit(page, &|doc| doc.set_at("/map/b", 1));
    world.edit(page, &key("/text"));
    world.connect(page, A);
    world.run(1);
    world.edit(page, &|doc| doc.set_at("/map/c", 2).and_then(|()| key("/text")(doc)));
    world.run(1);
    world.assert_all(&START.replace('}', r#", "map": {"c": 2}, "text": "k"}"#));
    assert_eq!(world.pages[page].refused.len(), 3);
}

#[test]
fn a_host_without_groups_gets_no_undo_of_a_refused_change() {
    let (mut world, page) = board();
    world.pages[page].has_old_hosts = true;
    world.edit_undoably(page, PASTE);
    world.undo(page);
    ["bad", "good"].into_iter().for_each(|title| world.edit(page, &|doc| doc.set_at("/title", title)));
    (0..3).for_each(|_| world.edit(page, &key("/free")));
    world.connect(page, A);
    world.run(1);
    world.assert_all(&START.replace("old", "good").replace('}', r#", "free": "kkk"}"#));
    assert_eq!(world.pages[page].refused.len(), 2);
}
