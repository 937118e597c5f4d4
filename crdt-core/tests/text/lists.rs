//! Concurrent changes of a list, and lists compared with a `Vec`.

use crdt_core::codec::Limits;
use crdt_core::{
    Crdt, Delta, Doc, Dot, EwFlag, List, LwwRegister, Observed, OrMap, PnCounter, Replica, ReplicaId, Text,
};

use super::{Person, Rng, sync_all};

type Titles = List<LwwRegister<String>>;

fn titles(list: &Titles) -> Vec<&str> {
    list.iter().map(|title| title.get().map_or("", String::as_str)).collect()
}

fn shopping() -> Person<Titles> {
    let mut ann = Person::<Titles>::new(1);
    for item in ["milk", "eggs", "bread"] {
        let _ = ann.edit(|list| list.push().set(item.to_owned()));
    }
    ann
}

/// Returns the result of two concurrent edits. Checks both orders of the replica ids and of arrival.
fn merge_concurrent(one: impl Fn(&mut Person<Titles>), other: impl Fn(&mut Person<Titles>)) -> Vec<String> {
    let start = shopping();
    let all = [(2, 3), (3, 2), (1, 9), (9, 1)].map(|(first, second)| {
        let mut people = [start.copy(first), start.copy(second)];
        one(&mut people[0]);
        other(&mut people[1]);
        sync_all(&mut people);
        titles(&people[0].doc).into_iter().map(ToOwned::to_owned).collect::<Vec<_>>()
    });
    assert!(all.iter().all(|shown| *shown == all[0]), "{all:?}");
    all[0].clone()
}

#[test]
fn concurrent_moves_do_not_duplicate_an_item() {
    let start = shopping();
    for (one, other) in [(2, 3), (3, 2)] {
        let mut people = [start.copy(one), start.copy(other)];
        let milk = start.doc.id(0).expect("the list has three items");
        let _ = people[0].edit(|list| list.move_to(0, 2));
        let _ = people[1].edit(|list| list.move_to(0, 1));
        sync_all(&mut people);
        let doc = &people[0].doc;
        assert_eq!(doc.len(), 3);
        let conflicts = doc.find_conflicts();
        assert_eq!((conflicts.len(), conflicts[0].others.len()), (1, 1));
        assert_eq!(conflicts[0].shown.1.item(conflicts[0].shown.0), milk);
        // With equal timestamps, the larger dot decides.
        assert_eq!(
            titles(doc),
            if one > other { ["eggs", "bread", "milk"] } else { ["eggs", "milk", "bread"] }
        );
        // One more move resolves the conflict.
        let _ = people[0].edit(|list| list.move_to(list.index_of(milk).expect("milk is in"), 0));
        assert!(people[0].doc.find_conflicts().is_empty());
        assert_eq!(titles(&people[0].doc), ["milk", "eggs", "bread"]);
    }
}

#[test]
fn concurrent_edits_survive_a_move_or_a_removal_of_their_item() {
    let set = |at: usize, title: &'static str| {
        move |p: &mut Person<Titles>| _ = p.edit(|l| l.entry(at).set(title.into()))
    };
    let remove = |at: usize| move |p: &mut Person<Titles>| _ = p.edit(|list| list.remove(at));
    let shift =
        |from: usize, to: usize| move |p: &mut Person<Titles>| _ = p.edit(|list| list.move_to(from, to));
    assert_eq!(merge_concurrent(shift(0, 2), set(0, "oat milk")), ["eggs", "bread", "oat milk"]);
    assert_eq!(merge_concurrent(remove(0), shift(0, 2)), ["eggs", "bread"]);
    assert_eq!(merge_concurrent(remove(0), set(0, "oat milk")), ["eggs", "bread", "oat milk"]);
    assert_eq!(merge_concurrent(remove(0), remove(0)), ["eggs", "bread"]);
    assert_eq!(merge_concurrent(shift(0, 2), shift(1, 0)), ["eggs", "bread", "milk"]);
}

#[test]
fn a_moved_item_without_content_stays() {
    let mut ann = Person::<List<EwFlag>>::new(1);
    let _ = ann.edit(|list| (0..3).for_each(|_| _ = list.push()));
    let ids: Vec<_> = ann.doc.ids().collect();
    let _ = ann.edit(|list| list.move_to(0, 2));
    let _ = ann.edit(|list| list.move_to(2, 1));
    assert_eq!(ann.doc.ids().collect::<Vec<_>>(), [ids[1], ids[0], ids[2]]);
    assert_eq!(serde_json::to_string(&*ann.doc).expect("a list has JSON"), "[false,false,false]");
}

#[test]
fn an_item_whose_place_was_removed_has_an_index_and_can_be_moved() {
    let mut ann = Person::<Titles>::new(1);
    let _ = ann.edit(|list| list.push().set("old".into()));
    let mut people = [ann.copy(2), ann.copy(3)];
    let _ = people[0].edit(|list| list.remove(0));
    let _ = people[1].edit(|list| list.entry(0).set("edited".into()));
    sync_all(&mut people);
    let id = people[0].doc.id(0);
    assert_eq!((people[0].doc.len(), people[0].doc.index_of(id.expect("it is in"))), (1, Some(0)));
    let _ = people[0].edit(|list| list.push().set("new".into()));
    assert_eq!(titles(&people[0].doc), ["edited", "new"]);
    let _ = people[1].edit(|list| list.insert(0).set("first".into()));
    sync_all(&mut people);
    assert_eq!(titles(&people[0].doc), ["first", "edited", "new"]);
    let _ = people[1].edit(|list| list.clear());
    sync_all(&mut people);
    assert!(people[0].doc.is_empty());
    assert_eq!(people[0].doc.live_len(), 0);
}

#[test]
fn a_removed_counter_leaves_no_item() {
    let mut ann = Person::<List<PnCounter>>::new(1);
    let _ = ann.edit(|list| list.push().add(3));
    let mut bob = ann.copy(2);
    let _ = bob.edit(|list| list.entry(0).add(2));
    let mut people = [ann, bob];
    let _ = people[0].edit(|list| list.remove(0));
    assert!(people[0].doc.is_empty());
    sync_all(&mut people);
    assert_eq!(people[0].doc.iter().map(PnCounter::value).collect::<Vec<_>>(), [2]);
}

/// Applies the changes since an older state to the ids that a component shows.
fn assert_changes<V>(before: &List<V>, after: &List<V>) {
    let (mut shown, new): (Vec<Dot>, Vec<Dot>) = (before.ids().collect(), after.ids().collect());
    let changes = after.changes_since(before);
    for change in &changes {
        let inserted = new[change.at..change.at + change.inserted].iter().copied();
        shown.splice(change.at..change.at + change.removed, inserted);
    }
    assert_eq!(shown, new);
    assert_eq!(changes.is_empty(), before.ids().eq(after.ids()));
}

/// Compares a list of unique numbers with a `Vec`, with one or several operations per update.
#[test]
fn a_list_reads_like_a_vec() {
    for seed in 1..=crate::size::scaled(300) {
        let mut rng = Rng::new(seed);
        let mut ann = Person::<List<LwwRegister<u64>>>::new(1 + u128::from(seed % 2));
        let mut bob = Doc::<List<LwwRegister<u64>>>::default();
        let mut model = Vec::new();
        for round in 0..20 {
            let count = if seed % 3 == 0 { 1 } else { 1 + rng.below(8) };
            let before = List::clone(&bob);
            bob.merge(ann.edit(|list| {
                for edit in 0..count as u64 {
                    let (len, value) = (model.len(), round * 100 + edit);
                    let at = rng.below(len + 1);
                    match rng.below(5) {
                        0 if at < len => {
                            list.remove(at);
                            model.remove(at);
                        }
                        1 | 2 if at < len => {
                            let to = rng.below(len);
                            list.move_to(at, to);
                            let item = model.remove(at);
                            model.insert(to, item);
                        }
                        3 if at < len => {
                            list.entry(at).set(value);
                            model[at] = value;
                        }
                        _ => {
                            list.insert(at).set(value);
                            model.insert(at, value);
                        }
                    }
                    let read: Vec<_> = (0..list.len()).filter_map(|at| list.entry(at).get()).collect();
                    assert_eq!(read, model, "seed {seed}");
                    let ids = (0..list.len()).map(|at| list.id(at).and_then(|id| list.index_of(id)));
                    assert!(ids.eq((0..model.len()).map(Some)));
                }
            }));
            assert_changes(&before, &bob);
            for doc in [&ann.doc, &bob] {
                assert_eq!(doc.iter().filter_map(|item| item.get().copied()).collect::<Vec<_>>(), model);
            }
        }
        let bytes = bob.encode_content().expect("numbers have bytes");
        assert_eq!(Doc::decode(&bytes, &Limits::default()).as_ref(), Ok(&ann.doc));
    }
}

/// Bytes that name the dot of a move as the id of an item.
#[test]
fn an_item_with_the_id_of_a_move_is_an_item_of_its_own() {
    // Dot 1: an insertion. Dot 2: content of item 3. Dot 3: a move of item 1.
    let entries: [&[u8]; 3] = [&[0, 0], &[2, 3, 0xc0], &[1, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0]];
    let bytes = [&[1, 1][..], &[7; 16], &[1, 0, 2, 0], &entries.concat()].concat();
    let list =
        Doc::<List<EwFlag>>::decode(&bytes, &Limits::default()).expect("it is a document like any other");
    let ids: Vec<_> = list.ids().map(|id| id.seq).collect();
    assert_eq!(ids, [1, 3]);
    assert!(list.ids().enumerate().all(|(at, id)| list.id(at) == Some(id) && list.index_of(id) == Some(at)));
    assert_eq!(list.iter().map(EwFlag::is_enabled).collect::<Vec<_>>(), [false, true]);
}

/// Long histories of three replicas. Deltas arrive late, twice and out of order.
#[test]
fn replicas_of_a_list_agree_and_show_each_item_once() {
    let mut contested = 0;
    for seed in 1..=crate::size::scaled(200) {
        let mut rng = Rng::new(seed);
        let mut people = [3, 1, 2].map(Person::<List<PnCounter>>::new);
        let mut sent = Vec::new();
        for _ in 0..80 {
            let person = &mut people[rng.below(3)];
            let len = person.doc.len();
            match rng.below(3) {
                0 if !sent.is_empty() => {
                    for _ in 0..rng.below(8) {
                        let delta: &Delta<List<PnCounter>> = &sent[rng.below(sent.len())];
                        person.doc.merge(delta.clone());
                    }
                }
                1 if len > 1 => {
                    let (from, to) = (rng.below(len), rng.below(len));
                    sent.push(person.edit(|list| list.move_to(from, to)));
                }
                _ if len == 0 || rng.below(3) == 0 => {
                    sent.push(person.edit(|list| list.insert(rng.below(len + 1)).add(1)));
                }
                _ => {
                    let at = rng.below(len);
                    let remove = rng.below(4) == 0;
                    sent.push(
                        person.edit(|list| if remove { list.remove(at) } else { list.entry(at).add(1) }),
                    );
                }
            }
            contested += people.iter().map(|person| person.doc.find_conflicts().len()).sum::<usize>();
        }
        sync_all(&mut people);
        sent.iter().for_each(|delta| _ = people[0].doc.merge(delta.clone()));
        sync_all(&mut people);
        let ids: Vec<_> = people[0].doc.ids().collect();
        for person in &people {
            assert!(person.doc.ids().eq(ids.iter().copied()), "seed {seed}");
            assert!(ids.iter().enumerate().all(|(at, id)| person.doc.index_of(*id) == Some(at)));
        }
        let whole = Doc::from(people[0].doc.to_delta());
        assert!(whole.ids().eq(ids), "seed {seed}");
    }
    assert!(contested > 100, "two live moves of one item are common: {contested}");
}

#[test]
fn an_edit_from_a_stale_view_changes_only_observed_items() {
    let mut ann = shopping();
    let observed: Observed = ann.doc.observe();
    let mut bob = ann.copy(2);
    ann.doc.merge(bob.edit(|list| list.insert(0).set("tea".into())));
    ann.doc.merge(bob.edit(|list| list.move_to(1, 3)));
    assert_eq!(titles(&ann.doc), ["tea", "eggs", "bread", "milk"]);
    let Person { doc, me } = &mut ann;
    let _ = doc.update_observed(me, &observed, |list| {
        assert_eq!(list.len(), 3);
        list.remove(0);
    });
    assert_eq!(titles(doc), ["tea", "bread", "milk"]);

    let mut text = Doc::<Text>::default();
    let _ = text.update(me, |text| text.push_str("one two"));
    let observed = text.observe();
    let _ = text.update(me, |text| text.insert(3, " and a half"));
    let _ = text.update_observed(me, &observed, |text| {
        assert_eq!(text.to_string(), "one two");
        text.replace(4..7, "three");
        text.remove(..3);
    });
    assert_eq!(text.to_string(), " and a half three");
}

#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
enum Status {
    Open,
    Waiting,
}

#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
enum OldStatus {
    Open,
}

/// An older build that cannot decode a value keeps the item, its position and the value.
#[test]
fn an_item_with_a_value_that_this_build_cannot_read_stays() {
    let mut ann = Person::<List<LwwRegister<Status>>>::new(1);
    let _ = ann.edit(|list| {
        list.push().set(Status::Open);
        list.push().set(Status::Waiting);
    });
    let bytes = ann.doc.encode_content().expect("a status has bytes");
    let mut old =
        Doc::<List<LwwRegister<OldStatus>>>::decode(&bytes, &Limits::default()).expect("it is kept");
    assert_eq!(old.iter().map(LwwRegister::get).collect::<Vec<_>>(), [Some(&OldStatus::Open), None]);
    assert_eq!((old.unreadable().len(), old.fingerprint()), (1, ann.doc.fingerprint()));
    assert_eq!(old.unreadable()[0].path_text(), "\"3\"");
    let mut me = Replica::new(ReplicaId::from_u128(2));
    let moved = old.update(&mut me, |list| list.move_to(1, 0)).encode().expect("a move has bytes");
    ann.doc.merge(Delta::decode(&moved, &Limits::default()).expect("it is read"));
    assert_eq!(ann.doc.get(0).and_then(LwwRegister::get), Some(&Status::Waiting));
    let _ = old.update(&mut me, |list| list.remove(0));
    assert_eq!((old.len(), old.unreadable_len()), (1, 0));
}

#[derive(Crdt, serde::Serialize)]
struct Task {
    name: Text,
    done: EwFlag,
}

#[derive(Crdt, serde::Serialize)]
struct Note {
    title: LwwRegister<String>,
    body: Text,
    tasks: List<Task>,
}

#[test]
fn notes_with_texts_and_tasks_are_edited_in_one_update_and_serialise_as_they_look() {
    let (mut me, mut notes) = (Replica::new(ReplicaId::from_u128(1)), Doc::<OrMap<String, Note>>::default());
    let delta = notes.update(&mut me, |notes| {
        let note = notes.entry("trip");
        note.body.insert(0, "Take the cat");
        note.body.replace(9..12, "dog");
        note.tasks.push().name.push_str("passport");
        note.tasks.insert(0).name.push_str("tickets");
        note.tasks.move_to(0, 1);
        note.tasks.entry(1).done.enable();
    });
    let mut other = Doc::<OrMap<String, Note>>::default();
    other.merge(delta);
    let expected = r#"{"trip":{"title":null,"body":"Take the dog","tasks":[{"name":"passport","done":false},{"name":"tickets","done":true}]}}"#;
    assert_eq!(serde_json::to_string(&*other).expect("notes have JSON"), expected);
    assert!(other.stats().bytes > 0);
    let _ = notes.update(&mut me, |notes| notes.remove("trip"));
    assert_eq!((notes.len(), notes.live_len()), (0, 0));
}

#[test]
fn an_edit_that_panics_changes_nothing() {
    let mut ann = Person::<Text>::new(1);
    let _ = ann.edit(|text| text.push_str("abc"));
    type Edit = fn(&crdt_core::TextEditor<'_>);
    let edits: [Edit; 3] = [|text| text.insert(4, "x"), |text| text.remove(2..4), |text| text.remove(..=3)];
    for edit in edits {
        let Person { doc, me } = &mut ann;
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let _ = doc.update(me, |text| {
                text.push_str("");
                text.remove(0..1);
                text.insert(0, "y");
                edit(&text);
            });
        }));
        assert!(result.is_err());
        assert_eq!(doc.to_string(), "abc");
    }
}

#[test]
fn a_retained_list_reads_like_a_retained_vec() {
    let mut ann = shopping();
    let mut seen = Vec::new();
    let _ = ann.edit(|list| {
        list.push().set("jam".to_owned());
        list.retain(|title| {
            seen.push(title.get().unwrap_or_default());
            seen.len() % 2 == 0
        });
    });
    assert_eq!(seen, ["milk", "eggs", "bread", "jam"], "each item once, in the order of the list");
    let left: Vec<&str> =
        (&ann.doc).into_iter().filter_map(|title| title.get()).map(String::as_str).collect();
    assert_eq!(left, ["eggs", "jam"]);
    assert_eq!(ann.doc[1].get(), Some(&"jam".to_owned()));
    assert!(std::panic::catch_unwind(|| ann.doc[2].get().is_some()).is_err());
}
