//! A removed list item comes back under its id.

use std::collections::BTreeSet;

use crdt_core::clock::Stamp;
use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Value};
use crdt_core::{Crdt, Json, List, LwwRegister, Text};
use serde_json::json;

use super::Rng;
use super::merged::{User, sync, users};

/// Returns two users with the inserted items `[card, 1, 2]`, and empty logs.
fn board() -> (User<Json>, User<Json>) {
    let (mut ann, mut bob) = users::<Json>();
    ann.change(|list| {
        let card = list.push()?;
        card.entry("title")?.text()?.push_str("milk");
        card.entry("likes")?.add(2)?;
        card.entry("tasks")?.push()?.set_at("/done", false)?;
        list.push()?.set(1)?;
        list.push()?.set(2)
    });
    ann.log.clear();
    sync(&mut ann, &mut bob);
    (ann, bob)
}

#[test]
fn a_restored_card_has_the_concurrent_edits_whenever_they_arrive() {
    for arrival in 0..3 {
        let (mut ann, mut bob) = board();
        bob.change(|list| {
            list.at("/0/title")?.text()?.push_str(" and tea");
            list.at("/0/likes")?.add(1)?;
            list.set_at("/0/tasks/0/by", "Bob")
        });
        ann.change(|list| list.remove_item(0));
        match arrival {
            0 => sync(&mut ann, &mut bob),
            1 => assert!(ann.undo() && ann.redo()),
            _ => {}
        }
        ann.undo();
        sync(&mut ann, &mut bob);
        let card = json!({"title": "milk and tea", "likes": 3, "tasks": [{"done": false, "by": "Bob"}]});
        assert_eq!(bob.json(), json!([card, 1, 2]), "arrival {arrival}");
    }
}

#[test]
fn a_host_accepts_the_undo_of_a_client() {
    let (mut host, mut client) = board();
    let before = (host.json(), host.doc.id(0));
    let removal = client.log.update(&mut client.doc, &mut client.me, |list| list.remove_item(0).unwrap());
    for change in [removal, client.log.undo(&mut client.doc, &mut client.me).unwrap()] {
        let screened = host.doc.screen(change.clone(), &[client.me.id()], Stamp::from_bits(u64::MAX), &mut 0);
        assert!(screened.unwrap().is_whole());
        host.doc.merge(change);
    }
    assert_eq!((host.json(), host.doc.id(0)), before);
}

#[test]
fn a_second_undo_leaves_a_card_that_was_restored_moved_and_edited() {
    let (mut ann, mut bob) = board();
    ann.change(|list| list.remove_item(0));
    bob.change(|list| list.remove_item(0));
    ann.undo();
    ann.change(|list| list.remove_at("/0/tasks"));
    ann.change(|list| list.move_item(0, 1));
    sync(&mut ann, &mut bob);
    assert!(!bob.undo());
    assert_eq!(bob.json(), json!([1, {"title": "milk", "likes": 2}, 2]));
}

#[test]
fn concurrent_undos_give_one_item() {
    let (mut ann, mut bob) = board();
    let before = ann.json();
    for user in [&mut ann, &mut bob] {
        user.change(|list| list.remove_item(1));
        user.undo();
    }
    sync(&mut ann, &mut bob);
    assert_eq!(ann.json(), before);
}

#[test]
fn a_later_concurrent_move_counts_and_can_be_undone() {
    let (mut ann, mut bob) = board();
    let before = ann.json();
    bob.change(|list| list.remove_item(1));
    bob.undo();
    ann.change(|list| list.move_item(1, 0));
    sync(&mut ann, &mut bob);
    assert_eq!(ann.json(), json!([1, before[0], 2]));
    ann.undo();
    assert_eq!(ann.json(), before);
}

#[test]
fn a_struct_with_a_required_field_has_the_concurrent_edit() {
    #[derive(Clone, Crdt)]
    struct Task {
        #[crdt(required)]
        author: LwwRegister<u8>,
        title: Text,
    }
    let (mut ann, mut bob) = users::<List<Task>>();
    ann.edit(|list| [1, 2].map(|author| list.push().author.set(author)));
    sync(&mut ann, &mut bob);
    ann.edit(|list| list.remove(0));
    ann.undo();
    bob.edit(|list| list.entry(0).title.push_str("milk"));
    sync(&mut ann, &mut bob);
    let tasks: Vec<_> = ann.doc.iter().map(|task| (task.author.get(), task.title.to_string())).collect();
    assert_eq!(tasks, [(Some(&1), "milk".to_owned()), (Some(&2), String::new())]);
}

#[test]
fn a_restored_item_stays_when_it_is_cleared() {
    let (mut ann, _) = users::<List<Text>>();
    ann.edit(|list| list.push().push_str("milk"));
    ann.edit(|list| list.remove(0));
    ann.undo();
    ann.edit(|list| list.entry(0).clear());
    assert_eq!(ann.json(), json!([""]));

    let (mut ann, _) = board();
    ann.change(|list| list.remove_item(0));
    ann.undo();
    ann.change(|list| list.item(0).map(|card| card.clear()));
    assert_eq!(ann.json(), json!([null, 1, 2]));
}

/// Changes a list or one of its nested lists. With `has_blanks`, items can be without a value.
fn edit(list: JsonEditor<'_>, rng: &mut Rng, has_blanks: bool) -> Result<(), Error> {
    let len = list.size();
    let number = rng.below(1 << 30) as i64;
    match rng.below(if len == 0 { 3 } else { 12 }) {
        0 if has_blanks => list.insert(rng.below(len + 1)).map(drop),
        0 | 1 => list.insert(rng.below(len + 1))?.set(number),
        2 => list.insert(rng.below(len + 1))?.push()?.set(number),
        3 | 4 => list.remove_item(rng.below(len)),
        5..=7 => list.move_item(rng.below(len), rng.below(len)),
        8 if has_blanks => list.item(rng.below(len)).map(|item| item.clear()),
        _ => {
            let item = list.item(rng.below(len))?;
            if matches!(item.value(), Value::List(_)) {
                edit(item, rng, has_blanks)
            } else {
                item.set(number)
            }
        }
    }
}

#[test]
fn undo_and_redo_return_to_the_values_and_ids_of_snapshots() {
    for seed in 0..crate::size::scaled(200) {
        let (mut ann, _) = board();
        let mut rng = Rng(seed);
        let has_blanks = seed % 2 == 0;
        let snapshot =
            |ann: &User<Json>| (ann.json(), (!has_blanks).then(|| ann.doc.ids().collect::<Vec<_>>()));
        let mut snapshots = vec![snapshot(&ann)];
        let mut at = 0;
        for round in 0..6 {
            for _ in 0..rng.below(7) {
                let change = |list: JsonEditor<'_>| edit(list, &mut rng, has_blanks).unwrap();
                if !ann.log.update(&mut ann.doc, &mut ann.me, change).is_empty() {
                    at += 1;
                    snapshots.truncate(at);
                    snapshots.push(snapshot(&ann));
                }
            }
            for target in [(); 2].map(|()| rng.below(snapshots.len())) {
                while at != target {
                    assert!(if target < at { ann.undo() } else { ann.redo() }, "seed {seed}");
                    at = if target < at { at - 1 } else { at + 1 };
                    assert_eq!(snapshot(&ann), snapshots[at], "seed {seed}, round {round}");
                }
                ann.log = rmp_serde::from_slice(&rmp_serde::to_vec(&ann.log).unwrap()).unwrap();
            }
        }
    }
}

#[test]
fn two_users_never_see_a_card_twice_or_emptied() {
    for seed in 0..crate::size::scaled(200) {
        let (mut ann, mut bob) = users::<Json>();
        ann.change(|list| list.set(Value::List(Vec::new())));
        ann.log.clear();
        sync(&mut ann, &mut bob);
        let mut rng = Rng(seed);
        for step in 0..40 {
            let user = if rng.below(2) == 0 { &mut ann } else { &mut bob };
            let len = user.doc.size();
            match rng.below(10) {
                0 | 1 if len < 2 => user.change(|list| list.push()?.set(json!({"id": step, "n": 0}))),
                2 | 3 if len > 0 => user.change(|list| list.remove_item(rng.below(len))),
                4 if len > 0 => user.change(|list| list.move_item(rng.below(len), 0)),
                5 if len > 0 => user.change(|list| list.set_at("/0/n", step)),
                6 => _ = user.redo(),
                _ => _ = user.undo(),
            }
            if seed % 2 == 0 || rng.below(2) == 0 {
                sync(&mut ann, &mut bob);
            }
            let shown = ann.json();
            let cards = shown.as_array().unwrap();
            // If a write is concurrent with a removal and both are undone, neither undo brings back the old value.
            let whole = cards.iter().filter(|card| seed % 2 == 1 || card["n"].is_number());
            let ids: BTreeSet<_> = whole.filter_map(|card| card["id"].as_u64()).collect();
            assert_eq!(ids.len(), cards.len(), "seed {seed}, step {step}: {shown}");
        }
    }
}
