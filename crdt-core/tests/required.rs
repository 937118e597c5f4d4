//! Structs with a required field leave no fragments in maps and lists.

use crdt_core::codec::{Limits, Wire};
use crdt_core::{Crdt, Doc, EwFlag, List, LwwRegister, OrMap, PnCounter, SetFrom, Text, UndoLog};
use serde_json::{Value, json};

use crate::support::replica;

#[derive(Clone, Crdt)]
struct Task {
    #[crdt(required, tag = 1)]
    author: LwwRegister<u8>,
    done: EwFlag,
}

/// The same struct in a build without the attribute.
#[derive(Crdt)]
struct OldTask {
    author: LwwRegister<u8>,
    done: EwFlag,
}

#[derive(Clone, Crdt)]
struct Page {
    #[crdt(required)]
    name: Text,
    body: Text,
}

/// Returns a document after a creation, and after two concurrent edits. The log has the first of those.
fn merged<T: Crdt + Clone>(edits: [fn(T::Editor<'_>); 3]) -> (Doc<T>, UndoLog<T>) {
    let (mut here, mut log) = (Doc::<T>::default(), UndoLog::new());
    let _ = here.update(&mut replica(1), edits[0]);
    let mut there = here.clone();
    let _ = log.update(&mut here, &mut replica(2), edits[1]);
    here.merge(there.update(&mut replica(3), edits[2]));
    (here, log)
}

#[test]
fn a_removed_key_stays_removed_despite_a_concurrent_edit_until_the_undo() {
    let (mut tasks, mut log) = merged::<OrMap<u8, Task>>([
        |tasks| tasks.entry(&1).author.set(7),
        |tasks| _ = tasks.remove(&1),
        |tasks| tasks.entry(&1).done.enable(),
    ]);
    assert!(tasks.is_empty() && tasks.get(&1).is_none() && tasks.iter().count() == 0);
    assert!(tasks.leftovers().map(|(key, task)| (*key, task.done.is_enabled())).eq([(1, true)]));
    let _ = tasks.update(&mut replica(4), |tasks| assert!(tasks.is_empty() && !tasks.contains_key(&1)));
    let old =
        Doc::<OrMap<u8, OldTask>>::decode(&tasks.encode_content().unwrap(), &Limits::default()).unwrap();
    assert!(old[&1].done.is_enabled() && old[&1].author.is_empty(), "the bytes are the same");

    log.undo(&mut tasks, &mut replica(4));
    assert!(tasks[&1].author.get() == Some(&7) && tasks[&1].done.is_enabled());
    assert_eq!(tasks.leftovers().count(), 0);
}

#[test]
fn a_removed_item_stays_removed_despite_a_concurrent_edit_until_the_undo() {
    let (mut tasks, mut log) = merged::<List<Task>>([
        |tasks| (7..9).for_each(|author| tasks.push().author.set(author)),
        |tasks| tasks.remove(0),
        |tasks| tasks.entry(0).done.enable(),
    ]);
    let shown = |tasks: &List<Task>| -> Vec<_> {
        tasks.iter().map(|task| (task.author.get().copied(), task.done.is_enabled())).collect()
    };
    assert_eq!(shown(&tasks), [(Some(8), false)]);
    assert!(tasks.leftovers().map(|(_, task)| task.done.is_enabled()).eq([true]));
    log.undo(&mut tasks, &mut replica(4));
    assert_eq!(shown(&tasks), [(Some(7), true), (Some(8), false)]);
    log.redo(&mut tasks, &mut replica(5));
    assert_eq!(shown(&tasks), [(Some(8), false)]);
}

#[test]
fn the_removal_of_an_outer_key_drops_the_leftovers_in_it() {
    let (mut boards, _) = merged::<OrMap<u8, List<Task>>>([
        |boards| boards.entry(&1).push().author.set(7),
        |boards| _ = boards.remove(&1),
        |boards| boards.entry(&1).entry(0).done.enable(),
    ]);
    assert!(boards.is_empty() && boards.leftovers().count() == 1);
    let _ = boards.update(&mut replica(4), |boards| boards.drop_leftovers());
    assert!(boards.is_bottom());
}

#[test]
fn the_undo_of_a_creation_keeps_the_required_field_for_the_edits_of_others() {
    let (mut me, mut log) = (replica(1), UndoLog::new());
    let mut tasks = Doc::<OrMap<u8, Task>>::default();
    let _ = log.update(&mut tasks, &mut me, |tasks| [1, 2].map(|key| tasks.entry(&key).author.set(7)));
    let _ = tasks.update(&mut replica(2), |tasks| tasks.entry(&1).done.enable());
    log.undo(&mut tasks, &mut me);
    assert!(tasks.keys().eq([&1]) && tasks[&1].done.is_enabled());

    let (mut pages, mut log) = (Doc::<List<Page>>::default(), UndoLog::new());
    let _ = log.update(&mut pages, &mut me, |pages| ["a", "b"].map(|name| pages.push().name.push_str(name)));
    let _ = pages.update(&mut replica(2), |pages| pages.entry(1).body.push_str("theirs"));
    log.undo(&mut pages, &mut me);
    assert!(pages.len() == 1 && pages[0].name == "b" && pages[0].body == "theirs");
}

/// A build with one more field, and with authors that `Task` cannot read.
#[derive(Crdt)]
struct CountedTask {
    #[crdt(required)]
    author: LwwRegister<u16>,
    done: EwFlag,
    likes: PnCounter,
}

impl CountedTaskEditor<'_> {
    fn create(&self, author: u16) {
        self.author.set(author);
        self.likes.add(5);
    }
}

fn load<A: Wire, B: Wire>(doc: &Doc<A>) -> Option<Doc<B>> {
    Doc::decode(&doc.encode().ok()?, &Limits::default()).ok()
}

#[test]
fn a_removed_counter_in_an_unknown_field_shows_no_key() {
    let (mut me, mut new) = (replica(1), Doc::<OrMap<u8, CountedTask>>::new());
    let _ = new.update(&mut me, |tasks| (0..100).for_each(|id| tasks.entry(&id).create(7)));
    let mut running: Doc<OrMap<u8, Task>> = load(&new).unwrap();
    let _ = new.update(&mut me, |tasks| tasks.retain(|id, _| *id >= 50));
    let loaded = load(&new).unwrap();
    running.merge_from(&loaded);
    for mut old in [running, loaded] {
        assert_eq!((old.len(), old.iter().count(), old.leftovers().count()), (50, 50, 0));
        let _ = old.update(&mut replica(2), |tasks| assert!(tasks.len() == 50 && !tasks.contains_key(&0)));
        assert!(load(&old).as_ref() == Some(&new), "the tombstones are kept");
    }

    let _ = new.update(&mut me, |tasks| tasks.entry(&0).create(1000));
    let mut old: Doc<OrMap<u8, Task>> = load(&new).unwrap();
    assert!(old.contains_key(&0), "an unreadable value shows its record");
    let _ = old.update(&mut replica(2), |tasks| assert!(tasks.remove(&0) && !tasks.contains_key(&0)));
}

#[test]
fn a_removed_counter_in_an_unknown_field_shows_no_item() {
    let (mut me, mut new) = (replica(1), Doc::<List<CountedTask>>::new());
    let _ = new.update(&mut me, |tasks| (0..10).for_each(|author| tasks.push().create(author)));
    let mut running: Doc<List<Task>> = load(&new).unwrap();
    let _ = new.update(&mut me, |tasks| tasks.truncate(2));
    let loaded = load(&new).unwrap();
    running.merge_from(&loaded);
    for old in [running, loaded] {
        assert!(old.iter().map(|task| task.author.get()).eq([Some(&0), Some(&1)]));
        assert!(load(&old).as_ref() == Some(&new), "the tombstones are kept");
    }
}

/// Returns a document that got an edit, then saved a form, and only then got the creation of the edited record.
fn saved_between<T: Crdt>([create, edit]: [fn(T::Editor<'_>); 2], form: &Value) -> Doc<T>
where
    for<'a> T::Editor<'a>: SetFrom,
{
    let (mut there, mut here) = (Doc::<T>::new(), Doc::<T>::new());
    let creation = there.update(&mut replica(1), create);
    here.merge(there.update(&mut replica(2), edit));
    assert!(here.try_update(&mut replica(3), |all| all.set_from(form)).is_ok());
    here.merge(creation);
    here
}

#[test]
fn a_form_keeps_an_edit_that_arrived_before_its_record() {
    let tasks = saved_between::<OrMap<u8, Task>>(
        [|tasks| tasks.entry(&1).author.set(7), |tasks| tasks.entry(&1).done.enable()],
        &json!({ "2": { "author": 8 } }),
    );
    assert!(tasks.len() == 2 && tasks[&1].done.is_enabled());
}

#[test]
fn a_form_keeps_an_edit_that_arrived_before_its_item() {
    let boards = saved_between::<OrMap<u8, List<Task>>>(
        [|boards| boards.entry(&1).push().author.set(7), |boards| boards.entry(&1).entry(0).done.enable()],
        &json!({ "1": [{ "author": 8 }] }),
    );
    assert!(boards[&1].iter().any(|task| task.author.get() == Some(&7) && task.done.is_enabled()));
}

#[test]
fn a_form_that_creates_a_record_again_drops_its_leftovers() {
    let (mut tasks, _) = merged::<OrMap<u8, Task>>([
        |tasks| tasks.entry(&1).author.set(7),
        |tasks| _ = tasks.remove(&1),
        |tasks| tasks.entry(&1).done.enable(),
    ]);
    let _ =
        tasks.try_update(&mut replica(4), |tasks| tasks.set_from(&json!({ "1": { "author": 8 } }))).unwrap();
    assert!(!tasks[&1].done.is_enabled());
}
