//! Properties of form saves (`set_from`), undo and overwrites, for each type in each nesting.
#![expect(clippy::unwrap_used, reason = "the helpers of a test fail like the test")]

mod examples;
mod plain_tree;
mod samples;
mod shared_growth;

use crdt_core::{Doc, List, OrMap, SetFrom, UndoLog};
use serde_json::{Value, json};

use crate::size::scaled;
use crate::support::replica;
use crate::undo::Rng;
use samples::{Leaves, Record, Sample};

type Map<V> = OrMap<usize, V>;
type Save<T> = fn(<T as crdt_core::Crdt>::Editor<'_>, &Value) -> Result<(), crdt_core::json::Error>;

/// Returns a document after concurrent edits of two users, so with conflicts and leftovers.
fn merged<T: Sample>(rng: &mut Rng) -> Doc<T> {
    let mut users = [1, 2].map(|id| (Doc::<T>::new(), replica(id)));
    for _ in 0..=rng.below(4) {
        for _ in 0..5 {
            let (doc, me) = &mut users[rng.below(2)];
            let _ = doc.update(me, |editor| T::change(&editor, rng));
        }
        let [(here, _), (there, _)] = &mut users;
        Doc::sync(here, there);
    }
    let [(doc, _), _] = users;
    doc
}

/// Leaves out fields of structs, and reverses sets. The keys of maps are numbers.
fn form_of(value: &Value, shows: &mut dyn FnMut(&str) -> bool) -> Value {
    match value {
        Value::Array(items) => items.iter().map(|item| form_of(item, shows)).collect(),
        Value::Object(fields) => {
            let mut form = fields.clone();
            form.retain(|name, _| name.parse::<usize>().is_ok() || shows(name));
            for (name, field) in &mut form {
                *field = form_of(field, shows);
                if name.ends_with("_set") {
                    field.as_array_mut().unwrap().reverse();
                }
            }
            form.into()
        }
        plain => plain.clone(),
    }
}

/// Returns whether `value` has the content of `form`, and otherwise only empty fields.
fn matches_form(value: &Value, form: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.iter().all(|(name, field)| matches_form(field, &form[name])),
        Value::Array(items) if form.is_array() => {
            items.len() == form.as_array().unwrap().len()
                && items.iter().all(|item| form.as_array().unwrap().iter().any(|row| matches_form(item, row)))
        }
        _ => {
            value == form || form.is_null() && [json!(0), json!(false), json!(""), json!([])].contains(value)
        }
    }
}

fn unchanged_form<T: Sample>(save: Save<T>) {
    for seed in 0..scaled(200) {
        let mut rng = Rng(seed);
        let mut doc = merged::<T>(&mut rng);
        let before = json!(*doc);
        let mask = rng.below(1 << 16);
        let form = form_of(&before, &mut |name| match seed % 4 {
            0 => true,
            1 => rng.below(3) > 0,
            _ => (mask >> (name.bytes().map(usize::from).sum::<usize>() % 16)) & 1 == 1,
        });
        let ((), delta) = doc.try_update(&mut replica(3), |editor| save(editor, &form)).unwrap();
        assert_eq!(json!(*doc), before, "seed {seed}: {form}");
        assert!(delta.entries().is_empty(), "seed {seed}: {form} writes into {before}");
    }
}

/// One user removes everything while another one edits. The first then removes the content that is still visible, and
/// saves a new value over the hidden leftovers.
fn new_value<T: Sample>(save: Save<T>) {
    for seed in 0..scaled(100) {
        let mut rng = Rng(seed);
        let mut doc = Doc::<T>::new();
        let mut fill = |doc: &mut Doc<T>, id| {
            doc.update(&mut replica(id), |editor| (0..5).for_each(|_| _ = T::change(&editor, &mut rng)))
        };
        let mut other = Doc::<T>::new();
        other.merge(fill(&mut doc, 1));
        let edits = fill(&mut other, 2);
        let form = form_of(&json!(*doc), &mut |name| name == "author" || rng.below(2) == 0);
        let write = |doc: &mut Doc<T>, id, form: &Value| {
            let _ = doc.try_update(&mut replica(id), |editor| save(editor, form)).unwrap();
        };
        let nothing = json!(*Doc::<T>::new());
        write(&mut doc, 3, &nothing);
        doc.merge(edits);
        write(&mut doc, 4, &nothing);
        write(&mut doc, 5, &form);
        assert!(matches_form(&json!(*doc), &form), "seed {seed}: {form} shows as {}", json!(*doc));
        let mut fresh = Doc::<T>::new();
        write(&mut fresh, 5, &form);
        assert_eq!(json!(*doc), json!(*fresh), "seed {seed}");
    }
}

fn undo_and_redo<T: Sample>() {
    for seed in 0..scaled(200) {
        let mut rng = Rng(seed);
        let is_new = seed % 3 > 0;
        let mut doc = if is_new { Doc::<T>::new() } else { merged(&mut rng) };
        let mut me = replica(3);
        let mut log = UndoLog::new();
        for turn in 0..=rng.below(12) {
            let before = json!(*doc);
            let mut is_structural = false;
            let _ = log.update(&mut doc, &mut me, |editor| is_structural = T::change(&editor, &mut rng));
            let after = json!(*doc);
            if rng.below(6) == 0 {
                log = rmp_serde::from_slice(&rmp_serde::to_vec(&log).unwrap()).unwrap();
                me = replica(10 + turn as u128);
            }
            if !is_structural && rng.below(4) == 0 {
                log.join_last();
            }
            for _ in 0..if is_structural && before != after { rng.below(3) } else { 0 } {
                log.undo(&mut doc, &mut me);
                assert_eq!(json!(*doc), before, "seed {seed}: the undo of {after}");
                log.redo(&mut doc, &mut me);
                assert_eq!(json!(*doc), after, "seed {seed}: the redo from {before}");
            }
        }
        let last = json!(*doc);
        for _ in 0..if is_new { 2 } else { 0 } {
            while log.undo(&mut doc, &mut me).is_some() {}
            assert!(doc.is_empty(), "seed {seed}: {} stays", json!(*doc));
            while log.redo(&mut doc, &mut me).is_some() {}
            assert_eq!(json!(*doc), last, "seed {seed}: all steps again");
        }
    }
}

macro_rules! laws {
    ($($name:ident: $sample:ty,)+) => {$(
        mod $name {
            use super::*;

            #[test]
            fn an_unchanged_form_writes_nothing_whichever_fields_it_shows() {
                unchanged_form::<$sample>(|editor, form| editor.set_from(form));
            }

            #[test]
            fn a_new_value_shows_only_its_own_content() {
                new_value::<$sample>(|editor, form| editor.set_from(form));
            }

            #[test]
            fn undo_and_redo_of_a_creation_or_a_removal_give_the_earlier_values() {
                undo_and_redo::<$sample>();
            }
        }
    )+};
}

laws! {
    structs_in_lists_in_records: Map<Record<List<Leaves>>>,
    structs_in_maps_in_items: List<Record<Map<Leaves>>>,
}

#[cfg(feature = "exhaustive")]
laws! {
    records_in_maps: Map<Map<Record<Leaves>>>,
    records_in_lists: List<List<Record<Leaves>>>,
    counters: List<Map<crdt_core::GCounter>>,
    sets: Map<List<crdt_core::GSet<usize>>>,
    registers: List<crdt_core::MvRegister<usize>>,
    json_values: Map<List<crdt_core::Json>>,
}
