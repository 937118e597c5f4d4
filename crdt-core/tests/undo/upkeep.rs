//! Undo after garbage collection, in joined steps, and on an older build.
#![expect(clippy::unwrap_used, reason = "the helpers of a test fail like the test")]

use crdt_core::codec::{Limits, Wire};
use crdt_core::json::Value;
use crdt_core::{Crdt, Doc, Json, List, LwwMap, LwwRegister, OrMap, PnCounter, Text, UndoLog};
use serde_json::json;

use super::ways::{UNDO_APIS, UndoApi, User};
use super::{Card, replica};

fn set(user: &mut User<Json>, value: &serde_json::Value) {
    user.edit(&|json| json.set(serde_json::from_value::<Value>(value.clone()).unwrap()).unwrap());
}

fn sync<T: Wire>(ann: &mut User<T>, bob: &mut User<T>) {
    ann.engine.doc.merge_from(&bob.engine.doc);
    bob.engine.doc.merge_from(&ann.engine.doc);
}

#[test]
fn a_removed_key_is_restored_after_garbage_collection() {
    for api in UNDO_APIS {
        let mut ann = User::<LwwMap<u8, u8>>::new(1, api);
        ann.edit(&|map| map.extend([(1, 10), (2, 20)]));
        ann.edit(&|map| _ = map.remove(&2));
        ann.collect_garbage(false);
        assert_eq!(ann.engine.doc.live_len(), 1);
        assert!(ann.undo_or_redo(true));
        assert_eq!(ann.engine.doc.sorted(), [(&1, &10), (&2, &20)]);
    }
}

#[test]
fn a_later_value_of_another_user_stays_after_garbage_collection() {
    let mut ann = User::<LwwMap<u8, u8>>::new(1, UndoApi::Update);
    let _ = ann.engine.doc.update(&mut replica(2), |map| map.insert(1, 10));
    ann.edit(&|map| _ = map.remove(&1));
    ann.collect_garbage(false);
    let _ = ann.engine.doc.update(&mut replica(3), |map| map.insert(1, 30));
    assert!(!ann.undo_or_redo(true));
    assert_eq!(ann.engine.doc.get(&1), Some(&30));
}

#[test]
fn a_record_that_joined_steps_have_replaced_comes_back() {
    for api in UNDO_APIS {
        let (mut ann, first) = (User::new(1, api), json!({"r": {"list": [1, 2]}}));
        set(&mut ann, &first);
        set(&mut ann, &json!({}));
        ann.log.join();
        set(&mut ann, &json!({"r": {"a": 2, "list": 3}}));
        assert!(ann.undo_or_redo(true));
        assert_eq!(json!(*ann.engine.doc), first);
    }
}

#[test]
fn an_item_that_a_concurrent_edit_has_kept_comes_back_in_all_ways() {
    for api in UNDO_APIS {
        let (mut ann, mut bob) = (User::<List<Text>>::new(1, api), User::new(2, api));
        ann.edit(&|list| list.push().push_str("a"));
        sync(&mut ann, &mut bob);
        ann.edit(&|list| list.remove(0));
        bob.edit(&|list| list.entry(0).push_str("kept"));
        sync(&mut ann, &mut bob);
        ann.edit(&|list| list.remove(0));
        assert!(ann.undo_or_redo(true));
        assert_eq!(json!(*ann.engine.doc), json!(["kept"]), "{api:?}");
    }
}

#[test]
fn a_json_that_comes_back_into_a_map_still_hides_fragments() {
    let mut ann = User::<OrMap<u8, Json>>::new(1, UndoApi::Update);
    ann.edit(&|files| files.entry(&1).set([("a", 1)]).unwrap());
    ann.edit(&|files| _ = files.remove(&1));
    assert!(ann.undo_or_redo(true) && ann.engine.doc[&1].hides_fragments());
}

#[test]
fn a_counter_that_two_users_removed_is_restored_once_after_garbage_collection() {
    for first_is_early in [false, true] {
        let (mut ann, mut bob) =
            (User::<OrMap<u8, PnCounter>>::new(1, UndoApi::Update), User::new(2, UndoApi::Update));
        let _ = ann.engine.doc.update(&mut replica(3), |counts| counts.entry(&1).add(5));
        sync(&mut ann, &mut bob);
        ann.edit(&|counts| _ = counts.remove(&1));
        bob.edit(&|counts| _ = counts.remove(&1));
        sync(&mut ann, &mut bob);
        if !first_is_early {
            bob.collect_garbage(false);
            assert_eq!(bob.engine.doc.live_len(), 0);
        }
        assert!(bob.undo_or_redo(true));
        bob.collect_garbage(false);
        sync(&mut ann, &mut bob);
        assert!(!ann.undo_or_redo(true));
        assert_eq!(ann.engine.doc[&1].value(), 5);
        ann.edit(&|counts| _ = counts.remove(&1));
        ann.collect_garbage(false);
        assert_eq!(ann.engine.doc.live_len(), 0);
    }
}

/// [`Card`] in an older build.
#[derive(Crdt)]
struct OldCard {
    #[crdt(tag = 1)]
    name: Text,
}

/// Removes the key 1 on an older build. Returns the document of the newer one after it has loaded the log, and undone that.
fn undone_by_the_newer_build<Old: Wire + crdt_core::view::Reset, New: Wire>(
    mut new: Doc<OrMap<u8, New>>,
) -> Doc<OrMap<u8, New>> {
    let mut old = Doc::<OrMap<u8, Old>>::decode(&new.encode_content().unwrap(), &Limits::default()).unwrap();
    let (mut log, mut me) = (UndoLog::new(), replica(2));
    let _ = log.update(&mut old, &mut me, |map| map.remove(&2));
    assert!(log.can_undo() && log.undoes_all());
    let _ = log.update(&mut old, &mut me, |map| map.remove(&1));
    assert!(!log.undoes_all());
    let mut log: UndoLog<OrMap<u8, New>> = rmp_serde::from_slice(&rmp_serde::to_vec(&log).unwrap()).unwrap();
    new = Doc::decode(&old.encode_content().unwrap(), &Limits::default()).unwrap();
    assert!(new.is_empty() && log.undoes_all() && log.undo(&mut new, &mut me).is_some());
    new
}

#[test]
fn an_older_build_reports_that_it_cannot_restore_an_unknown_field() {
    let mut new = Doc::<OrMap<u8, Card>>::default();
    let _ = new.update(&mut replica(1), |cards| {
        [1, 2].iter().for_each(|key| cards.entry(key).name.push_str("dig"));
        cards.entry(&1).votes.add(3);
    });
    let card = &undone_by_the_newer_build::<OldCard, _>(new)[&1];
    assert_eq!((card.name.to_string(), card.votes.value()), ("dig".to_owned(), 3));
}

#[test]
fn an_older_build_reports_that_it_cannot_restore_an_unreadable_value() {
    let mut new = Doc::<OrMap<u8, LwwRegister<u16>>>::default();
    let _ = new.update(&mut replica(1), |sizes| (sizes.entry(&1).set(1000), sizes.entry(&2).set(1)));
    assert_eq!(undone_by_the_newer_build::<LwwRegister<u8>, _>(new)[&1].get(), Some(&1000));
}

#[test]
fn an_undo_prefers_the_local_value_to_a_concurrent_one_with_the_same_timestamp() {
    #[derive(Crdt)]
    struct Both {
        one: LwwRegister<u8>,
        many: LwwMap<u8, u8>,
    }
    let write = |both: BothEditor<'_>, value| (both.one.set(value), both.many.insert(0, value));
    for (ann, bob) in [(1, 2), (2, 1)] {
        let (mut ann, mut doc, mut log) = (replica(ann), Doc::<Both>::new(), UndoLog::new());
        let late = Doc::<Both>::new().update(&mut replica(bob), |both| write(both, 9));
        let _ = [1, 2].map(|value| log.update(&mut doc, &mut ann, |both| write(both, value)));
        doc.merge(late);
        for value in [1, 9] {
            let _ = log.undo(&mut doc, &mut ann).unwrap();
            assert_eq!((doc.one.get(), doc.many.get(&0)), (Some(&value), Some(&value)));
        }
    }
}
