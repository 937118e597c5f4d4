//! Scenarios of one document, without a network.

use crdt_core::codec::Limits;
use crdt_core::json::{Kind, Kinds, Value};
use crdt_core::{Doc, Json, PnCounter, Replica, ReplicaId};

use crate::{Costs, Result, ensure};

const NOTE: &str = "Buy milk, bread and a newspaper on the way home";

pub(crate) fn row_with_gaps(costs: &mut Costs, gaps: usize, _seed: u64) -> Result {
    request_to_row(costs, 1, gaps + 1)
}

pub(crate) fn row_with_ids(costs: &mut Costs, ids: usize, _seed: u64) -> Result {
    request_to_row(costs, ids, 1)
}

/// Converts each plain string to a text, and edits it.
pub(crate) fn converted_strings(costs: &mut Costs, strings: usize, _seed: u64) -> Result {
    let mut doc = Doc::<Json>::new();
    let mut writer = replica(1);
    let _ = doc.try_update(&mut writer, |json| json.set(tasks(strings, NOTE, 0)))?;
    costs.count_allocations(|| -> Result {
        for task in 0..strings {
            let path = format!("/{task}/note");
            doc.merge(doc.text_conversion(&path));
            let _ =
                doc.try_update(&mut writer, |json| json.at(&path)?.text().map(|text| text.insert(0, "!")))?;
        }
        Ok(())
    })?;
    costs.add("stored bytes", doc.encode()?.len() as u64);
    ensure(doc.to_string() == tasks(strings, &format!("!{NOTE}"), 0).to_string(), "a note is wrong")
}

/// A browser client declares plain strings as texts, and completes one task by setting the whole list.
pub(crate) fn unchanged_strings(costs: &mut Costs, strings: usize, _seed: u64) -> Result {
    let mut doc = Doc::<Json>::new();
    let _ = doc.try_update(&mut replica(1), |json| json.set(tasks(strings, NOTE, 0)))?;
    let kinds = Kinds::default().with("/*/note", Kind::Text)?;
    let edited = tasks(strings, NOTE, 1);
    let ((), delta) = costs.count_allocations(|| {
        doc.try_update(&mut replica(2), |json| {
            json.use_rules_of_page();
            json.with_kinds(&kinds).set(&edited)
        })
    })?;
    costs.add("delta bytes", delta.encode()?.len() as u64);
    ensure(doc.to_string() == edited.to_string(), "a task is wrong")
}

/// Loads, increments and saves a counter. Its writers also wrote to another row, which leaves gaps in the causal context.
fn request_to_row(costs: &mut Costs, writers: usize, writes: usize) -> Result {
    let increment = |row: &mut Doc<PnCounter>, writer: &mut Replica| _ = row.update(writer, |sum| sum.add(1));
    let mut row = Doc::new();
    for mut writer in (1..=writers).map(replica) {
        for _ in 0..writes {
            increment(&mut row, &mut writer);
            increment(&mut Doc::new(), &mut writer);
        }
    }
    ensure(row.stats().gaps == writers * (writes - 1), "the row lacks its gaps")?;
    let stored = row.encode()?;
    let saved = costs.count_allocations(|| -> Result<_> {
        row = Doc::decode(&stored, &Limits::default())?;
        increment(&mut row, &mut replica(writers + 1));
        Ok(row.encode()?)
    })?;
    costs.add("stored bytes", saved.len() as u64);
    ensure(row.value() == (writers * writes + 1) as i128, "the sum is wrong")
}

fn tasks(count: usize, note: &str, done: usize) -> Value {
    let task = |id: usize| [("id", Value::from(id)), ("note", note.into()), ("done", (id < done).into())];
    (0..count).map(task).collect()
}

fn replica(id: usize) -> Replica {
    Replica::new(ReplicaId::from_u128(id as u128))
}
