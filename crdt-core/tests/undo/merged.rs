//! Undo in states that only merges, restarts and large removals produce.
#![expect(clippy::unwrap_used, reason = "the helpers of a test fail like the test")]

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Value};
use crdt_core::{
    Crdt, Doc, Json, List, LwwMap, LwwRegister, Max, OrMap, PnCounter, Replica, ReplicaId, Side, Text,
    UndoLog,
};
use serde_json::json;

use super::{Card, replica_at};

/// A writer with a copy of the document.
pub(super) struct User<T: Crdt> {
    pub(super) doc: Doc<T>,
    pub(super) me: Replica,
    pub(super) log: UndoLog<T>,
}

impl<T: Crdt> User<T> {
    pub(super) fn edit<R>(&mut self, edit: impl FnOnce(T::Editor<'_>) -> R) {
        let _ = self.log.update(&mut self.doc, &mut self.me, edit);
    }

    pub(super) fn undo(&mut self) -> bool {
        self.log.undo(&mut self.doc, &mut self.me).is_some()
    }

    pub(super) fn redo(&mut self) -> bool {
        self.log.redo(&mut self.doc, &mut self.me).is_some()
    }

    pub(super) fn json(&self) -> serde_json::Value
    where
        T: serde::Serialize,
    {
        serde_json::to_value(&*self.doc).unwrap()
    }
}

impl User<Json> {
    pub(super) fn change(&mut self, edit: impl FnOnce(JsonEditor<'_>) -> Result<(), Error>) {
        let _ = self.log.try_update(&mut self.doc, &mut self.me, edit).unwrap();
    }

    fn set(&mut self, pointer: &str, value: serde_json::Value) {
        self.change(|root| root.at(pointer)?.set(serde_json::from_value::<Value>(value).unwrap()));
    }
}

/// Returns Ann and Bob. The clock of Ann is ahead.
pub(super) fn users<T: Crdt>() -> (User<T>, User<T>) {
    let user = |id, millis| User { doc: Doc::default(), me: replica_at(id, millis), log: UndoLog::new() };
    (user(1, 2000), user(2, 1000))
}

pub(super) fn sync<T: Crdt>(ann: &mut User<T>, bob: &mut User<T>) {
    ann.doc.merge_from(&bob.doc);
    bob.doc.merge_from(&ann.doc);
}

/// Ann removes the first two items while Bob types into them. So they stay, at the end.
fn with_kept_items() -> (User<List<Text>>, User<List<Text>>) {
    let (mut ann, mut bob) = users::<List<Text>>();
    ann.edit(|list| ["a", "b", "c"].map(|name| list.push().push_str(name)));
    sync(&mut ann, &mut bob);
    ann.edit(|list| [0, 0].map(|at| list.remove(at)));
    bob.edit(|list| [(0, "X"), (1, "Y")].map(|(at, name)| list.entry(at).push_str(name)));
    sync(&mut ann, &mut bob);
    assert_eq!(ann.json(), json!(["c", "X", "Y"]));
    (ann, bob)
}

#[test]
fn a_kept_item_comes_back_under_its_id() {
    let (mut ann, _) = with_kept_items();
    let ids: Vec<_> = ann.doc.ids().collect();
    ann.edit(|list| list.entry(0).push_str(" essay"));
    ann.edit(|list| list.remove(1));
    for _ in 0..2 {
        assert!(ann.undo());
        assert_eq!(ann.json(), json!(["c essay", "X", "Y"]));
        assert_eq!(ann.doc.ids().collect::<Vec<_>>(), ids);
        assert!(ann.redo());
        assert_eq!(ann.json(), json!(["c essay", "Y"]));
    }
}

#[test]
fn kept_items_go_back_through_all_their_places() {
    let (mut ann, _) = with_kept_items();
    ann.edit(|list| list.move_to(2, 0));
    ann.edit(|list| list.move_to(2, 1));
    ann.edit(|list| list.remove(0));
    for before in [["Y", "X", "c"], ["Y", "c", "X"], ["c", "X", "Y"]] {
        assert!(ann.undo());
        assert_eq!(ann.json(), json!(before));
    }
}

#[test]
fn an_edit_of_a_kept_item_is_undone_although_the_item_came_back_under_a_new_id_too() {
    let (mut ann, mut bob) = users::<List<Text>>();
    ann.edit(|list| list.push().push_str("a"));
    sync(&mut ann, &mut bob);
    ann.edit(|list| list.remove(0));
    assert!(ann.undo());
    bob.edit(|list| list.entry(0).push_str("X"));
    sync(&mut ann, &mut bob);
    ann.edit(|list| list.entry(1).push_str("!"));
    assert!(ann.undo());
    assert_eq!(ann.json(), json!(["a", "X"]));
}

#[test]
fn the_undo_of_the_edit_that_kept_an_item_lets_it_go() {
    let (mut ann, mut bob) = users::<List<LwwRegister<char>>>();
    ann.edit(|list| list.push().set('x'));
    sync(&mut ann, &mut bob);
    ann.edit(|list| list.remove(0));
    bob.edit(|list| list.entry(0).set('X'));
    sync(&mut ann, &mut bob);
    assert!(bob.undo());
    assert_eq!(bob.json(), json!([]));
}

#[test]
fn named_items_go_back_through_their_creation_move_and_removal_under_their_ids() {
    let (mut ann, _) = users::<Json>();
    ann.edit(|root| root.hide_fragments());
    let mut states = Vec::new();
    for items in [
        json!([{"id": 1}, "a"]),
        json!([{"id": 1}, {"id": 2}, "a"]),
        json!([{"id": 2}, "a", {"id": 1}]),
        json!(["a"]),
    ] {
        ann.set("", items.clone());
        states.push((items, ann.doc.ids().collect::<Vec<_>>()));
    }
    for state in states.iter().rev().skip(1) {
        assert!(ann.undo());
        assert_eq!(&(ann.json(), ann.doc.ids().collect()), state);
    }
    for state in &states[1..] {
        assert!(ann.redo());
        assert_eq!(&(ann.json(), ann.doc.ids().collect()), state);
    }
}

#[test]
fn a_container_that_replaced_a_value_stays_for_the_content_of_others() {
    let (mut ann, mut bob) = users::<Json>();
    bob.set("", json!({"text": "plain", "map": [1]}));
    sync(&mut ann, &mut bob);
    ann.change(|root| {
        root.remove("text");
        root.entry("text")?.text()?.push_str("draft");
        root.entry("map")?.set([("ann", 1)])
    });
    sync(&mut ann, &mut bob);
    bob.change(|root| {
        root.entry("text")?.text()?.push_str(" by Bob");
        root.at("/map/bob")?.set(2)
    });
    sync(&mut ann, &mut bob);
    assert!(ann.undo());
    assert_eq!(ann.json(), json!({"text": " by Bob", "map": {"bob": 2}}));
    assert!(ann.doc.get("map").unwrap().others().is_empty());
}

/// Ann makes a change, Bob edits the result, and Ann undoes. Returns the value, if the undo has had an effect.
fn undone_after_an_edit(
    start: serde_json::Value,
    change: impl FnOnce(JsonEditor<'_>) -> Result<(), Error>,
    edit: impl FnOnce(&mut User<Json>),
) -> Option<serde_json::Value> {
    let (mut ann, mut bob) = users::<Json>();
    bob.set("", start);
    sync(&mut ann, &mut bob);
    ann.change(change);
    sync(&mut ann, &mut bob);
    edit(&mut bob);
    sync(&mut ann, &mut bob);
    ann.undo().then(|| ann.json())
}

#[test]
fn a_new_record_stays_whole_for_the_edits_of_others_or_goes_whole() {
    let task = || Value::from([("title", Value::from("milk")), ("done", false.into())]);
    let push = |root: JsonEditor<'_>| root.at("/tasks/-")?.set(task());
    let empty = || json!({"tasks": []});
    for path in ["/tasks/0/done", "/tasks/0/new"] {
        assert_eq!(undone_after_an_edit(empty(), push, |bob| bob.set(path, json!(true))), None);
    }
    let toggle = |bob: &mut User<Json>| {
        [true, false].into_iter().for_each(|done| bob.set("/tasks/0/done", json!(done)))
    };
    assert_eq!(undone_after_an_edit(empty(), push, toggle), Some(empty()));

    let write = |root: JsonEditor<'_>| root.at("/task")?.set(task());
    assert_eq!(undone_after_an_edit(json!({}), write, |bob| bob.set("/task/done", json!(true))), None);
    let beside = undone_after_an_edit(json!({}), write, |bob| bob.set("/task/bob", json!(1)));
    assert_eq!(beside, Some(json!({"task": {"bob": 1}})));
}

#[test]
fn a_record_goes_back_to_its_old_list_only_if_others_have_left_its_copy() {
    let start = || json!({"todo": [{"title": "milk", "n": 1}], "done": []});
    let carry = |root: JsonEditor<'_>| {
        root.at("/done/-")?.set(root.at("/todo/0")?.value())?;
        root.remove_at("/todo/0")
    };
    let back = undone_after_an_edit(start(), carry, |bob| bob.set("/done/-", json!(7)));
    assert_eq!(back, Some(json!({"todo": [{"title": "milk", "n": 1}], "done": [7]})));
    assert_eq!(undone_after_an_edit(start(), carry, |bob| bob.set("/done/0/n", json!(2))), None);
    assert_eq!(
        undone_after_an_edit(start(), carry, |bob| bob.change(|root| root.remove_at("/done/0"))),
        None
    );
}

#[test]
fn a_map_that_two_created_goes_with_the_second_undo() {
    let (mut ann, mut bob) = users::<Json>();
    ann.set("", json!({}));
    sync(&mut ann, &mut bob);
    ann.set("/map/ann", json!(1));
    bob.set("/map/bob", json!(2));
    sync(&mut ann, &mut bob);
    assert!(ann.undo());
    assert_eq!(ann.json(), json!({"map": {"bob": 2}}));
    sync(&mut ann, &mut bob);
    assert!(bob.undo());
    assert_eq!(bob.json(), json!({}));
}

#[test]
fn a_part_of_a_json_value_that_another_writer_removed_stays_away() {
    for (removed, left) in [("/card", json!({})), ("", json!(null))] {
        let (mut ann, mut bob) = users::<Json>();
        bob.set("", json!({"card": {"p": 1, "q": 2}}));
        sync(&mut ann, &mut bob);
        ann.change(|root| root.remove_at("/card/p"));
        sync(&mut ann, &mut bob);
        bob.change(|root| root.remove_at(removed));
        sync(&mut ann, &mut bob);
        assert!(!ann.undo());
        assert_eq!(ann.json(), left);
    }
}

#[test]
fn a_part_of_a_key_is_restored_only_after_a_local_removal_of_the_key() {
    for is_local in [true, false] {
        let (mut ann, mut bob) = users::<OrMap<u8, Card>>();
        bob.edit(|cards| (cards.entry(&1).name.push_str("dig"), cards.entry(&1).votes.add(1)));
        sync(&mut ann, &mut bob);
        ann.edit(|cards| cards.entry(&1).name.remove(..));
        sync(&mut ann, &mut bob);
        (if is_local { &mut ann } else { &mut bob }).edit(|cards| cards.remove(&1));
        sync(&mut ann, &mut bob);
        while ann.undo() {}
        assert_eq!(ann.doc.get(&1).map(|card| card.name.to_string()), is_local.then(|| "dig".to_owned()));
    }
}

#[test]
fn the_winner_goes_back_to_its_own_value_and_not_to_one_that_lost() {
    let (mut ann, mut bob) = users::<LwwRegister<&str>>();
    bob.edit(|title| title.set("oldest"));
    ann.edit(|title| title.set("first"));
    ann.edit(|title| title.set("second"));
    sync(&mut ann, &mut bob);
    assert!(ann.undo() && ann.json() == "first");
    assert!(ann.undo() && ann.json() == "oldest");
    assert!(ann.redo() && ann.json() == "first");
    assert!(ann.redo() && ann.json() == "second");

    let (mut ann, mut bob) = users::<LwwMap<u8, &str>>();
    bob.edit(|map| map.insert(1, "oldest"));
    ann.edit(|map| map.insert(1, "first"));
    ann.edit(|map| map.insert(1, "second"));
    sync(&mut ann, &mut bob);
    assert!(ann.undo());
    assert_eq!(ann.doc.get(&1), Some(&"first"));
}

#[test]
fn anchors_are_at_their_characters_again_on_every_replica() {
    let (mut ann, mut bob) = users::<Text>();
    bob.edit(|text| text.push_str("the cat sat"));
    bob.edit(|text| text.insert(4, "big "));
    sync(&mut ann, &mut bob);
    let mut anchors = Vec::new();
    for range in [0..11, 0..11, 5..9, 0..15, 2..6] {
        let sides = (0..=15).flat_map(|at| [(at, Side::Before), (at, Side::After)]);
        anchors.extend(sides.map(|(at, side)| (at, ann.doc.anchor(at, side))));
        ann.edit(|text| text.remove(range));
        assert!(ann.undo());
        sync(&mut ann, &mut bob);
        for (at, anchor) in &anchors {
            assert_eq!((ann.doc.index_of(anchor), bob.doc.index_of(anchor)), (*at, *at));
            bob.edit(|text| assert_eq!(text.index_of(anchor), *at));
        }
    }
}

#[test]
fn undo_and_redo_in_turn_do_not_lengthen_the_updates() {
    let (mut ann, mut bob) = users::<Text>();
    bob.edit(|text| text.push_str("the cat sat"));
    sync(&mut ann, &mut bob);
    ann.edit(|text| text.replace(4..7, "dog"));
    let mut round = || {
        ann.undo();
        ann.log.redo(&mut ann.doc, &mut ann.me).unwrap().encode().unwrap().len()
    };
    let sizes: Vec<usize> = (0..200).map(|_| round()).collect();
    assert!(sizes[199] <= sizes[1] + 8, "{sizes:?}");
}

#[test]
fn a_counter_that_two_removed_comes_back_once() {
    let (mut ann, mut bob) = users::<Json>();
    bob.change(|root| root.entry("n")?.add(5));
    sync(&mut ann, &mut bob);
    ann.change(|root| root.remove_at("/n"));
    bob.change(|root| root.remove_at("/n"));
    bob.log = {
        let saved = serde_json::to_string(&bob.log).unwrap();
        serde_json::from_str(&saved).unwrap()
    };
    sync(&mut ann, &mut bob);
    assert!(bob.undo());
    sync(&mut ann, &mut bob);
    assert!(!ann.undo());
    assert_eq!(ann.json(), json!({"n": 5}));
}

#[test]
fn a_new_counter_goes_with_its_last_step() {
    let (mut ann, mut bob) = users::<OrMap<String, PnCounter>>();
    ann.edit(|counts| counts.entry("n").add(1));
    ann.edit(|counts| counts.entry("n").add(2));
    ann.me = replica_at(3, 3000);
    ann.edit(|counts| counts.entry("n").add(7));
    sync(&mut ann, &mut bob);
    bob.edit(|counts| counts.entry("n").add(20));
    assert!(bob.undo());
    sync(&mut ann, &mut bob);
    for before in [json!({"n": 3}), json!({"n": 1}), json!({})] {
        assert!(ann.undo());
        assert_eq!(ann.json(), before);
    }
}

#[test]
fn a_counter_that_was_replaced_by_an_equal_one_still_goes_with_its_first_step() {
    let (mut ann, _) = users::<OrMap<u8, PnCounter>>();
    ann.edit(|counts| counts.entry(&1).add(3));
    ann.edit(|counts| (counts.remove(&1), counts.entry(&1).add(3), counts.entry(&2).add(1)));
    assert!(ann.undo() && ann.undo());
    assert_eq!(ann.json(), json!({}));
}

#[test]
fn a_log_predicts_whether_an_undo_has_an_effect() {
    let (mut ann, mut bob) = users::<LwwRegister<u8>>();
    let id = ReplicaId::from_u128(1);
    ann.edit(|title| title.set(1));
    assert!(ann.log.would_undo(&ann.doc, id) && !ann.log.would_redo(&ann.doc, id));
    assert!(ann.undo() && ann.log.would_redo(&ann.doc, id) && ann.redo());
    sync(&mut ann, &mut bob);
    bob.edit(|title| title.set(2));
    sync(&mut ann, &mut bob);
    assert!(ann.log.can_undo() && !ann.log.would_undo(&ann.doc, id));

    let (mut ann, _) = users::<Max<u8>>();
    ann.edit(|top| top.raise(7));
    assert!(!ann.log.would_undo(&ann.doc, id));
}

#[test]
fn a_saved_log_of_another_version_is_rejected() {
    let mut saved = serde_json::to_value(UndoLog::<Text>::new()).unwrap();
    saved["version"] = json!(2);
    let error = serde_json::from_value::<UndoLog<Text>>(saved).unwrap_err();
    assert_eq!(error.to_string(), "unsupported version 2 of an undo log");
}

#[test]
fn an_undo_of_the_first_addition_or_key_press_keeps_the_plain_value() {
    let (mut ann, mut bob) = users::<Json>();
    let edit = |amount, word| {
        move |root: JsonEditor<'_>| {
            root.at("/t")?.text()?.push_str(word);
            root.at("/n")?.add(amount)
        }
    };
    ann.set("", json!({ "n": 10, "t": "hi" }));
    ann.change(edit(5, "A"));
    assert!(ann.undo() && ann.json() == json!({ "n": 10, "t": "hi" }));
    ann.change(edit(5, "A"));
    sync(&mut ann, &mut bob);
    bob.change(edit(1, "B"));
    sync(&mut ann, &mut bob);
    assert!(ann.undo());
    assert_eq!(ann.json(), json!({ "n": 11, "t": "hiB" }));
    assert!(ann.redo());
    assert_eq!(ann.json(), json!({ "n": 16, "t": "hiAB" }));
    sync(&mut ann, &mut bob);
    assert!(bob.undo());
    assert_eq!(bob.json(), json!({ "n": 15, "t": "hiA" }));
}

#[test]
fn a_joined_step_leaves_the_unrecorded_additions_between_its_own() {
    for start in [0, 100] {
        let (mut ann, _) = users::<PnCounter>();
        ann.edit(|count| count.add(start));
        for _ in 0..3 {
            ann.edit(|count| count.add(1));
            let _ = ann.doc.update(&mut ann.me, |count| count.add(10));
            ann.log.join();
        }
        ann.undo();
        assert_eq!(ann.doc.value(), i128::from(start) + 30);
    }
}
