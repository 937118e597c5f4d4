//! Two users remove the same content, and both undo that.

use crdt_core::{Json, List, OrMap, Text};
use serde_json::json;

use super::merged::{User, sync, users};

fn with_text(content: &str) -> (User<Text>, User<Text>) {
    let (mut ann, mut bob) = users::<Text>();
    ann.edit(|text| text.push_str(content));
    ann.log.clear();
    sync(&mut ann, &mut bob);
    (ann, bob)
}

#[test]
fn any_two_removed_ranges_of_a_text_come_back_once() {
    let ranges = || (0..6).flat_map(|from| (from + 1..=6).map(move |to| from..to));
    for (hers, his) in ranges().flat_map(|hers| ranges().map(move |his| (hers.clone(), his))) {
        let (mut ann, mut bob) = with_text("def");
        ann.edit(|text| text.insert(0, "abc"));
        ann.log.clear();
        // Later rounds remove the copies of earlier ones.
        for round in 0..4 {
            sync(&mut ann, &mut bob);
            ann.edit(|text| text.remove(hers.clone()));
            bob.edit(|text| text.remove(his.clone()));
            std::mem::swap(&mut ann, &mut bob);
            sync(&mut ann, &mut bob);
            ann.undo();
            sync(&mut ann, &mut bob);
            bob.undo();
            assert_eq!(bob.json(), "abcdef", "{hers:?} and {his:?} in round {round}");
        }
    }
}

#[test]
fn the_second_undo_leaves_the_edits_of_a_restored_text() {
    let (mut ann, mut bob) = with_text("buy milk today");
    ann.edit(|text| text.clear());
    bob.edit(|text| text.clear());
    ann.undo();
    ann.edit(|text| text.replace(4..8, "tea"));
    sync(&mut ann, &mut bob);
    assert!(!bob.log.would_undo(&bob.doc, bob.me.id()) && !bob.undo());
    assert_eq!(bob.json(), "buy tea today");
}

#[test]
fn a_text_comes_back_once_after_a_redo() {
    let (mut ann, mut bob) = with_text("milk");
    ann.edit(|text| text.clear());
    bob.edit(|text| text.clear());
    assert!(ann.undo() && ann.redo() && bob.undo());
    sync(&mut ann, &mut bob);
    ann.undo();
    assert_eq!(ann.json(), "milk");
}

#[test]
fn the_removal_of_one_of_two_concurrent_copies_can_be_undone() {
    let (mut ann, mut bob) = with_text("milk");
    for user in [&mut ann, &mut bob] {
        user.edit(|text| text.clear());
        user.undo();
    }
    sync(&mut ann, &mut bob);
    ann.edit(|text| text.remove(..4));
    ann.edit(|text| text.clear());
    assert!(ann.undo() && ann.undo());
    assert_eq!(ann.json(), "milkmilk");
}

#[test]
fn items_come_back_once_although_one_has_moved_since() {
    let (mut ann, mut bob) = users::<List<Text>>();
    ann.edit(|list| ["a", "b", "c", "d"].map(|name| list.push().push_str(name)));
    for expected in [["b", "c", "d", "a"], ["c", "d", "a", "b"]] {
        sync(&mut ann, &mut bob);
        ann.edit(|list| [0, 0].map(|at| list.remove(at)));
        bob.edit(|list| [0, 0, 0].map(|at| list.remove(at)));
        ann.undo();
        ann.edit(|list| list.move_to(0, 3));
        sync(&mut ann, &mut bob);
        bob.undo();
        assert_eq!(bob.json(), json!(expected));
    }
}

#[test]
fn a_key_comes_back_once_with_the_content_that_only_the_second_user_had() {
    let (mut ann, mut bob) = users::<OrMap<char, Text>>();
    ann.edit(|map| map.entry(&'a').push_str("milk"));
    sync(&mut ann, &mut bob);
    bob.edit(|map| map.entry(&'a').push_str(" today"));
    ann.edit(|map| map.remove(&'a'));
    bob.edit(|map| map.remove(&'a'));
    ann.undo();
    sync(&mut ann, &mut bob);
    bob.undo();
    assert_eq!(bob.json(), json!({"a": "milk today"}));
}

#[test]
fn a_json_text_that_was_restored_and_rewritten_stays() {
    let (mut ann, mut bob) = users::<Json>();
    ann.change(|root| root.entry("a")?.text().map(|text| text.push_str("milk")));
    sync(&mut ann, &mut bob);
    ann.edit(|root| root.remove("a"));
    bob.edit(|root| root.remove("a"));
    ann.undo();
    ann.change(|root| root.entry("a")?.text().map(|text| text.replace(.., "tea")));
    sync(&mut ann, &mut bob);
    bob.undo();
    assert_eq!(bob.json(), json!({"a": "tea"}));
}
