//! Four writers replace, undo and redo the values of two keys. Each number names its writer.
#![expect(clippy::unwrap_used, reason = "the helpers of a test fail like the test")]

use std::collections::BTreeSet;

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Kind, Value};
use crdt_core::{Delta, Doc, Json, UndoLog};

use super::histories::{check, turn_rng};
use super::{Rng, replica_at};

/// Returns the numbers of other writers that show. The last digit is the writer.
fn numbers_of_others(doc: &Json, writer: usize) -> BTreeSet<usize> {
    let text = doc.to_string();
    let numbers = text.split(|letter: char| !letter.is_ascii_digit()).filter_map(|word| word.parse().ok());
    numbers.filter(|number| number % 10 != writer).collect()
}

/// Writes or removes the value at a random path.
fn edit(doc: JsonEditor<'_>, rng: &mut Rng, number: usize) -> Result<(), Error> {
    let is_list = doc.get("q").is_some_and(|value| value.kind() == Some(Kind::List));
    let inner = if is_list { ["/q/0", "/q/-"] } else { ["/q/a", "/q/b"] };
    let path = ["/q", "/q", "/q", inner[0], inner[1], "/p"][rng.below(6)];
    match rng.below(8) {
        0 | 1 => doc.remove_at(path),
        2..5 => doc.at(path)?.set(number),
        5 | 6 => doc.at(path)?.set([("a", number)]),
        _ => doc.at(path)?.set(vec![number]),
    }
}

/// No undo hides a number of others, unless the writer's own edit has made it appear. Deltas arrive in any order.
fn play(seed: u64, turns: &[u64], trace: &mut Vec<String>) -> Result<(), String> {
    let mut docs: [Doc<Json>; 4] = Default::default();
    let mut logs: [UndoLog<Json>; 4] = Default::default();
    let mut sent: [Delta<Json>; 4] = Default::default();
    let mut revealed: [BTreeSet<usize>; 4] = Default::default();
    for &turn in turns {
        let mut rng = turn_rng(seed, turn);
        let writer = [0, 0, 0, 0, 0, 1, 2, 3][rng.below(8)];
        let from = (writer + 1 + rng.below(3)) % 4;
        let [doc, other] = docs.get_disjoint_mut([writer, from]).unwrap();
        let me = &mut replica_at(writer as u128 + 1, if seed.is_multiple_of(2) { 1000 + turn } else { 0 });
        let (log, before) = (&mut logs[writer], numbers_of_others(doc, writer));
        let actions = ["edit", "edit", "pull", "last", "undo", "undo", "redo", "redo"];
        let action = actions[rng.below(if writer == 0 { 8 } else { 5 })];
        let number = 10 * turn as usize + writer;
        let mut delta = None;
        match action {
            "pull" => _ = doc.merge_from(other),
            "last" => _ = doc.merge(sent[from].clone()),
            "undo" => delta = log.undo(doc, me),
            "redo" => delta = log.redo(doc, me),
            _ => delta = log.try_update(doc, me, |doc| edit(doc, &mut rng, number)).ok().map(|made| made.1),
        }
        if let Some(delta) = delta {
            sent[writer] = delta;
        }
        trace.push(format!("{writer} {action} ({from}): {}", doc.value()));
        if action == "edit" {
            revealed[writer].extend(&numbers_of_others(doc, writer) - &before);
        } else if action == "undo"
            && !(&before - &numbers_of_others(doc, writer)).is_subset(&revealed[writer])
        {
            return Err("the undo hides a number".to_owned());
        }
    }
    Ok(())
}

#[test]
fn an_undo_hides_no_number_of_another_writer() {
    check(play, 40, crate::size::scaled(1000));
}

#[test]
fn a_concurrent_number_stays_whenever_it_arrives() {
    for (old, arrival) in
        [Value::from([("a", 1)]), Value::from(vec![1])].iter().flat_map(|old| [(old, 1), (old, 2)])
    {
        let (mut me, mut log, mut doc) = (replica_at(1, 2000), UndoLog::new(), Doc::<Json>::new());
        let ((), number) = doc.stage(&mut replica_at(2, 1000), |doc| doc.at("/q")?.set(7)).unwrap();
        let _ = doc.try_update(&mut me, |doc| doc.at("/q")?.set(old)).unwrap();
        let _ = log.try_update(&mut doc, &mut me, |doc| doc.remove_at("/q")).unwrap();
        for (at, turn) in [UndoLog::undo, UndoLog::redo, UndoLog::undo].into_iter().enumerate() {
            if at == arrival {
                doc.merge(number.clone());
            }
            turn(&mut log, &mut doc, &mut me);
        }
        assert_eq!(doc.to_string(), r#"{"q":7}"#, "{old}, arrival {arrival}");
    }
}
