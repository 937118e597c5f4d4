//! One example for each rule of the table at `UndoLog`.

use crdt_core::inspect::UndoStep;
use crdt_core::{
    BoundedCounter, Doc, GCounter, GSet, Json, List, LwwRegister, Max, MvRegister, OrMap, OrSet, PnCounter,
    Text, UndoLog,
};

use super::replica;

fn names(list: &List<Text>) -> Vec<String> {
    list.iter().map(Text::to_string).collect()
}

#[test]
fn text_that_others_wrote_into_an_undone_insertion_stays() {
    let (mut me, mut other) = (replica(1), replica(2));
    let (mut text, mut undo) = (Doc::<Text>::default(), UndoLog::default());
    let _ = undo.update(&mut text, &mut me, |text| text.push_str("hello"));
    let _ = text.update(&mut other, |text| text.insert(3, "P"));
    undo.undo(&mut text, &mut me);
    assert_eq!(text.to_string(), "P");
    undo.redo(&mut text, &mut me);
    assert_eq!(text.to_string(), "helPlo");
}

#[test]
fn removed_text_comes_back_between_its_neighbours_despite_other_changes() {
    let (mut me, mut other) = (replica(1), replica(2));
    let (mut text, mut undo) = (Doc::<Text>::default(), UndoLog::default());
    let _ = text.update(&mut other, |text| text.push_str("one two three four"));
    let _ = undo.update(&mut text, &mut me, |text| {
        text.remove(8..14);
        text.remove(0..4);
    });
    assert_eq!(text.to_string(), "two four");
    let _ = text.update(&mut other, |text| {
        text.replace(4.., "4");
        text.insert(3, "!");
    });
    undo.undo(&mut text, &mut me);
    assert_eq!(text.to_string(), "one two! three 4");
}

#[test]
fn an_item_that_others_wrote_to_survives_the_undo_of_its_insertion() {
    let (mut me, mut other) = (replica(1), replica(2));
    let (mut list, mut undo) = (Doc::<List<Text>>::default(), UndoLog::default());
    let _ = list.update(&mut me, |list| {
        list.push().push_str("first");
        list.push().push_str("last");
    });
    let _ = undo.update(&mut list, &mut me, |list| list.insert(1).push_str("mine "));
    let _ = list.update(&mut other, |list| list.entry(1).push_str("theirs"));
    undo.undo(&mut list, &mut me);
    assert_eq!(names(&list), ["first", "theirs", "last"]);

    let _ = undo.update(&mut list, &mut me, |list| list.insert(1).push_str("mine"));
    undo.undo(&mut list, &mut me);
    assert_eq!(names(&list), ["first", "theirs", "last"]);
}

#[test]
fn a_removed_item_comes_back_to_its_place_with_its_content() {
    let (mut me, mut other) = (replica(1), replica(2));
    let (mut list, mut undo) = (Doc::<List<Text>>::default(), UndoLog::default());
    let _ = list.update(&mut other, |list| ["a", "b", "c", "d"].map(|name| list.push().push_str(name)));
    let _ = undo.update(&mut list, &mut me, |list| list.move_to(3, 1));
    let _ = undo.update(&mut list, &mut me, |list| {
        list.remove(2);
        list.remove(1);
    });
    assert_eq!(names(&list), ["a", "c"]);
    undo.undo(&mut list, &mut me);
    assert_eq!(names(&list), ["a", "d", "b", "c"]);
    undo.undo(&mut list, &mut me);
    assert_eq!(names(&list), ["a", "b", "c", "d"], "the move is undone too");
}

#[test]
fn a_removed_item_that_others_still_write_to_is_whole_again() {
    let (mut me, mut other) = (replica(1), replica(2));
    let (mut here, mut undo) = (Doc::<List<Text>>::default(), UndoLog::default());
    let _ = here.update(&mut me, |list| ["a", "b", "c"].map(|name| list.push().push_str(name)));
    let mut there = here.clone();
    let removal = undo.update(&mut here, &mut me, |list| list.remove(0));
    here.merge(there.update(&mut other, |list| list.entry(0).push_str("!")));
    there.merge(removal);
    assert_eq!(names(&here), ["b", "c", "!"]);
    undo.undo(&mut here, &mut me);
    assert_eq!(names(&here), ["a!", "b", "c"]);
}

#[test]
fn a_move_is_undone_unless_others_have_moved_or_removed_the_item_since() {
    let (mut me, mut other) = (replica(1), replica(2));
    let (mut list, mut undo) = (Doc::<List<Text>>::default(), UndoLog::default());
    let _ = list.update(&mut other, |list| ["a", "b", "c", "d"].map(|name| list.push().push_str(name)));
    let _ = undo.update(&mut list, &mut me, |list| list.move_to(0, 3));
    let _ = undo.update(&mut list, &mut me, |list| list.move_to(0, 3));
    let _ = undo.update(&mut list, &mut me, |list| list.move_to(0, 3));
    assert_eq!(names(&list), ["d", "a", "b", "c"]);
    let _ = list.update(&mut other, |list| list.remove(3));
    let _ = list.update(&mut other, |list| list.move_to(2, 0));
    assert_eq!(names(&list), ["b", "d", "a"]);
    assert!(undo.undo(&mut list, &mut me).is_some(), "the last two moves have nothing to take back");
    assert_eq!(names(&list), ["b", "a", "d"], "b stays where the other one moved it");
}

#[test]
fn an_old_value_comes_back_unless_others_have_replaced_or_removed_the_new_one() {
    let (mut me, mut other) = (replica(1), replica(2));
    let (mut title, mut undo) = (Doc::<LwwRegister<&str>>::default(), UndoLog::default());
    let _ = title.update(&mut other, |title| title.set("old"));
    let _ = undo.update(&mut title, &mut me, |title| title.set("new"));
    undo.undo(&mut title, &mut me);
    assert_eq!(title.get(), Some(&"old"));
    undo.redo(&mut title, &mut me);
    let _ = title.update(&mut other, |title| title.set("theirs"));
    assert!(undo.undo(&mut title, &mut me).is_none());
    assert_eq!(title.get(), Some(&"theirs"));

    let _ = undo.update(&mut title, &mut me, |title| title.set("new"));
    let _ = title.update(&mut other, |title| title.clear());
    assert!(undo.undo(&mut title, &mut me).is_none() && title.is_empty());
}

#[test]
fn a_value_that_an_undo_brings_back_loses_against_a_concurrent_one_as_it_would_have() {
    let (mut me, mut other) = (replica(1), replica(2));
    let (mut here, mut undo) = (Doc::<LwwRegister<&str>>::default(), UndoLog::default());
    let _ = here.update(&mut me, |title| title.set("first"));
    let mut there = here.clone();
    let theirs = there.update(&mut other, |title| title.set("theirs"));
    let _ = undo.update(&mut here, &mut me, |title| title.set("mistake"));
    undo.undo(&mut here, &mut me);
    here.merge(theirs);
    assert_eq!(here.get(), Some(&"theirs"));
}

#[test]
fn the_undo_of_a_choice_brings_back_the_conflict() {
    let (mut me, mut other) = (replica(1), replica(2));
    let (mut here, mut there) = (Doc::<MvRegister<&str>>::default(), Doc::<MvRegister<&str>>::default());
    let _ = here.update(&mut me, |email| email.set("a"));
    here.merge(there.update(&mut other, |email| email.set("b")));
    let mut undo = UndoLog::default();
    let _ = undo.update(&mut here, &mut me, |email| email.resolve(|values| values[0]));
    assert_eq!(here.values(), [&"a"]);
    undo.undo(&mut here, &mut me);
    assert_eq!(here.values(), [&"a", &"b"]);
}

#[test]
fn an_element_or_counter_that_others_removed_does_not_come_back() {
    let (mut me, mut other) = (replica(1), replica(2));
    let (mut tags, mut undo) = (Doc::<OrSet<&str>>::default(), UndoLog::default());
    let _ = tags.update(&mut other, |tags| tags.insert("x"));
    let _ = undo.update(&mut tags, &mut me, |tags| tags.insert("x"));
    undo.undo(&mut tags, &mut me);
    assert!(tags.contains("x"), "it was there before");
    undo.redo(&mut tags, &mut me);
    let _ = tags.update(&mut other, |tags| tags.remove("x"));
    assert!(undo.undo(&mut tags, &mut me).is_none() && tags.is_empty());

    let (mut stock, mut undo) = (Doc::<OrMap<String, PnCounter>>::default(), UndoLog::default());
    let _ = undo.update(&mut stock, &mut me, |stock| stock.entry("pens").add(5));
    let _ = stock.update(&mut other, |stock| stock.remove("pens"));
    undo.undo(&mut stock, &mut me);
    assert!(stock.is_empty(), "{stock:?}");
}

#[test]
fn a_counter_gets_the_opposite_and_keeps_the_changes_of_others() {
    let (mut me, mut other) = (replica(1), replica(2));
    let (mut stock, mut undo) = (Doc::<OrMap<String, PnCounter>>::default(), UndoLog::default());
    let value = |stock: &Doc<OrMap<String, PnCounter>>| stock.get("pens").map(PnCounter::value);
    let _ = stock.update(&mut other, |stock| stock.entry("pens").add(100));
    let _ = undo.update(&mut stock, &mut me, |stock| stock.entry("pens").add(5));
    let _ = undo.update(&mut stock, &mut me, |stock| stock.remove("pens"));
    let _ = stock.update(&mut other, |stock| stock.entry("pens").sub(1));
    assert_eq!(value(&stock), Some(-1));
    undo.undo(&mut stock, &mut me);
    assert_eq!(value(&stock), Some(104));
    undo.undo(&mut stock, &mut me);
    assert_eq!(value(&stock), Some(99));
    undo.redo(&mut stock, &mut me);
    undo.redo(&mut stock, &mut me);
    assert_eq!(value(&stock), Some(-1));
}

#[test]
fn the_undo_of_a_bounded_counter_edit_is_limited_by_the_local_rights() {
    let (mut me, mut other) = (replica(1), replica(2));
    let (mut stock, mut undo) = (Doc::<BoundedCounter>::default(), UndoLog::default());
    let _ = undo.update(&mut stock, &mut me, |stock| stock.add(100));
    let _ = undo.update(&mut stock, &mut me, |stock| stock.sub(30).unwrap());
    undo.undo(&mut stock, &mut me);
    assert_eq!(stock.value(), 100);
    let to = other.id();
    let _ = stock.update(&mut me, |stock| stock.transfer(to, 40).unwrap());
    let _ = stock.update(&mut other, |stock| stock.sub(25).unwrap());
    undo.undo(&mut stock, &mut me);
    assert_eq!((stock.value(), stock.rights(to)), (15, 15), "the rights of others are theirs");
}

#[test]
fn types_that_only_grow_keep_their_changes_but_come_back_after_a_removal() {
    let mut me = replica(1);
    let (mut top, mut undo) = (Doc::<Max<u8>>::default(), UndoLog::default());
    let _ = undo.update(&mut top, &mut me, |top| top.raise(7));
    assert!(undo.undo(&mut top, &mut me).is_none());
    assert_eq!(top.get(), Some(&7));

    let (mut seen, mut undo) = (Doc::<OrMap<u8, GSet<u8>>>::default(), UndoLog::default());
    let _ = seen.update(&mut me, |seen| seen.entry(&1).insert(5));
    let _ = undo.update(&mut seen, &mut me, |seen| seen.remove(&1));
    undo.undo(&mut seen, &mut me);
    assert!(seen.get(&1).is_some_and(|set| set.contains(&5)));

    let (mut visits, mut undo) = (Doc::<OrMap<u8, GCounter>>::default(), UndoLog::default());
    let _ = visits.update(&mut me, |visits| visits.entry(&1).add(5));
    let _ = undo.update(&mut visits, &mut me, |visits| visits.remove(&1));
    undo.undo(&mut visits, &mut me);
    assert_eq!(visits.get(&1).map(GCounter::value), Some(5));
}

#[test]
fn joined_changes_are_one_step_and_a_new_change_drops_the_undone_steps() {
    let mut me = replica(1);
    let (mut text, mut undo) = (Doc::<Text>::default(), UndoLog::default());
    for (word, letters) in ["cat", "dog"].map(|word| (word, word.chars())) {
        for (at, letter) in letters.enumerate() {
            if at > 0 {
                undo.join();
            }
            let _ = undo.update(&mut text, &mut me, |text| text.push_str(&letter.to_string()));
        }
        assert!(text.to_string().ends_with(word));
    }
    undo.join();
    let _ = undo.update(&mut text, &mut me, |text| text.remove(4..5));
    assert_eq!(text.to_string(), "catdg");
    undo.undo(&mut text, &mut me);
    assert_eq!(text.to_string(), "cat");
    let _ = undo.update(&mut text, &mut me, |text| text.push_str("s"));
    assert!(!undo.can_redo() && undo.redo(&mut text, &mut me).is_none());
    undo.undo(&mut text, &mut me);
    undo.undo(&mut text, &mut me);
    assert!(text.is_empty() && !undo.can_undo());
}

#[test]
fn a_log_works_after_a_restart_with_a_new_replica_and_forgets_its_oldest_steps() {
    let (mut before, mut after) = (replica(1), replica(7));
    let (mut text, mut undo) = (Doc::<Text>::default(), UndoLog::with_steps(2));
    for word in ["one ", "two ", "three "] {
        let _ = undo.update(&mut text, &mut before, |text| text.push_str(word));
    }
    let bytes = text.encode().expect("a text has bytes");
    let mut text = Doc::<Text>::decode(&bytes, &crdt_core::codec::Limits::default()).expect("own bytes");
    while undo.undo(&mut text, &mut after).is_some() {}
    assert_eq!(text.to_string(), "one ");
    while undo.redo(&mut text, &mut after).is_some() {}
    assert_eq!(text.to_string(), "one two three ");
}

#[test]
fn a_json_document_undoes_changes_at_any_depth() {
    let (mut me, mut other) = (replica(1), replica(2));
    let (mut board, mut undo) = (Doc::<Json>::default(), UndoLog::default());
    let value = |board: &Doc<Json>| format!("{:?}", board.value());
    let _ = board.try_update(&mut me, |board| board.at("/cards")?.set(vec!["dig", "sow"])).expect("a list");
    let before = value(&board);
    let _ =
        undo.try_update(&mut board, &mut me, |board| board.at("/cards/0")?.set("water")).expect("an item");
    let _ = undo.try_update(&mut board, &mut me, |board| board.at("/visits")?.add(3)).expect("a counter");
    let _ = board.try_update(&mut other, |board| board.at("/title")?.set("Garden")).expect("a title");
    while undo.undo(&mut board, &mut me).is_some() {}
    let _ = board.update(&mut other, |board| board.remove("title"));
    assert_eq!(value(&board), before);
}

#[test]
fn an_edit_that_fails_is_no_step() {
    let mut me = replica(1);
    let (mut tags, mut undo) = (Doc::<OrSet<u8>>::default(), UndoLog::default());
    let rejected = undo.try_update(&mut tags, &mut me, |tags| {
        tags.insert(1);
        Err::<(), _>("no")
    });
    assert!(rejected.is_err() && tags.is_empty() && !undo.can_undo());
}

#[test]
fn a_redo_beside_a_concurrent_insertion_counts_the_element_once() {
    let mut doc = Doc::<OrSet<u8>>::default();
    let mut me = replica(1);
    let mut log = UndoLog::default();
    let _ = log.update(&mut doc, &mut me, |set| set.insert(7));
    let mut other = Doc::<OrSet<u8>>::default();
    let _ = other.update(&mut replica(2), |set| set.insert(7));
    doc.merge_from(&other);
    let _ = log.undo(&mut doc, &mut me).unwrap();

    let redone = log.redo_in(
        &mut doc,
        |doc| doc,
        |doc, redo| {
            let (len, change) = doc.stage(&mut me, |set| {
                redo(set);
                Ok::<_, ()>(set.len())
            })?;
            assert_eq!(len, 1);
            Ok::<_, ()>(UndoStep::new(doc, &change))
        },
    );
    assert_eq!(redone, Ok(true));
}
