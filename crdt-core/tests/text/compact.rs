//! In format version 6, the encoding of ordinary data is about as large as the data itself.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use crdt_core::codec::{DecodeError, Limits, Wire, cross_schema, stem_of};
use crdt_core::json::Value;
use crdt_core::{Delta, Doc, Json, List, ListEditor, LwwRegister, Text, UndoLog};
use serde_json::json;

use super::Rng;
use crate::size::scaled;
use crate::support::{replica, through_bytes};

type Cards = List<LwwRegister<u32>>;

const NOTE: &str = "/notes/3f2b8c1e-0000-4000-8000-5a6b7c8d9e0f/body";

fn round_trip<T: Wire>(doc: &Doc<T>) -> Doc<T> {
    let decoded = Doc::decode(&doc.encode_content().unwrap(), &Limits::default()).unwrap();
    assert!(decoded == *doc && decoded.encode_content().unwrap() == doc.encode_content().unwrap());
    decoded
}

fn value(json: &serde_json::Value) -> Value {
    serde_json::from_value(json.clone()).unwrap()
}

#[test]
fn a_paste_at_a_nested_path_takes_its_own_size_and_its_removal_can_be_undone() {
    let paste = "Grüße, 世界 😀\r\n".repeat(100_000);
    let (mut here, mut there, mut me) = (Doc::<Json>::new(), Doc::<Json>::new(), replica(1));
    let mut undo = UndoLog::new();
    let note = |doc: &Doc<Json>| doc.pointer(NOTE).and_then(Json::as_text).map(ToString::to_string);
    let heap = allocation_counter::measure(|| {
        let delta =
            undo.update(&mut here, &mut me, |doc| doc.at(NOTE).unwrap().text().unwrap().push_str(&paste));
        assert!(delta.encode().unwrap().len() < paste.len() + 200);
        there.merge(through_bytes(&delta));
        assert!(note(&round_trip(&there)) == Some(paste.clone()));

        there.merge(through_bytes(&undo.update(&mut here, &mut me, |doc| doc.remove("notes"))));
        assert_eq!(note(&there), None);
        let back = undo.undo(&mut here, &mut me).unwrap();
        assert!(back.encode().unwrap().len() < paste.len() + 200);
        there.merge(through_bytes(&back));
    });
    assert!(note(&there) == Some(paste.clone()));
    assert!(heap.bytes_max < 30 * paste.len() as u64, "{} bytes", heap.bytes_max);
    let _ = undo.undo(&mut here, &mut me).unwrap();
    assert_eq!(note(&here), None, "the step of the paste knows the new dots");
}

#[test]
fn texts_in_lists_take_their_own_size() {
    let (mut doc, line) = (Doc::<Json>::new(), "a line of a notebook\n".repeat(50));
    let delta = doc.update(&mut replica(1), |doc| {
        for _ in 0..100 {
            doc.at("/cells")
                .unwrap()
                .push()
                .unwrap()
                .entry("source")
                .unwrap()
                .text()
                .unwrap()
                .push_str(&line);
        }
    });
    assert!(delta.encode().unwrap().len() < 100 * line.len() * 21 / 20);
    assert_eq!(round_trip(&doc).value(), value(&json!({"cells": vec![json!({"source": line}); 100]})));
}

#[test]
fn records_take_less_than_twice_their_json() {
    let row = |n: u32| json!({"id": n, "name": format!("user {n}"), "done": n.is_multiple_of(2), "at": [13.600000000000001, n]});
    let rows = json!({"rows": (0..1_000).map(row).collect::<Vec<_>>()});
    let mut doc = Doc::<Json>::new();
    let delta = doc.update(&mut replica(1), |doc| doc.set(value(&rows)).unwrap());
    assert!(delta.encode().unwrap().len() < 2 * rows.to_string().len());
    assert_eq!(Doc::from(through_bytes(&delta)).value(), value(&rows));
    assert_eq!(round_trip(&doc).value(), value(&rows));
}

/// Open tasks are above, finished ones below. Any open task can be finished next.
#[test]
fn a_to_do_list_grows_with_its_items_and_not_with_their_paths() {
    let (mut doc, mut me, mut rng) = (Doc::<Cards>::new(), replica(1), Rng::new(1));
    let (mut model, mut open, edits) = (Vec::new(), 0, scaled(10_000) as u32);
    for number in 0..edits {
        if open < 2 || open < 12 && rng.below(2) == 0 {
            let _ = doc.update(&mut me, |list| list.insert(open).set(number));
            model.insert(open, number);
            open += 1;
        } else {
            let from = rng.below(open);
            open -= 1;
            let _ = doc.update(&mut me, |list| list.move_to(from, open));
            model[from..=open].rotate_left(1);
        }
    }
    let bytes = doc.encode_content().unwrap().len();
    assert!(bytes < 12 * edits as usize, "{bytes} bytes");
    let shown = |doc: &Doc<Cards>| doc.iter().map(|card| *card.get().unwrap()).collect::<Vec<_>>();
    assert_eq!(shown(&round_trip(&doc)), model);
    assert_eq!(shown(&Doc::from(through_bytes(&doc.to_delta()))), model);
    let last = doc.update(&mut me, |list| list.move_to(0, open)).encode().unwrap();
    assert!(last.len() - stem_of(&last).unwrap()[0].len() < 50, "the stem is all that grows");
}

/// Returns the size of the largest of the last 100 updates. The writer restarts after every `session` updates.
fn max_late_update_size<T: Wire>(
    doc: &mut Doc<T>,
    session: usize,
    mut edit: impl FnMut(T::Editor<'_>, usize),
) -> usize {
    let (mut me, mut largest) = (replica(1), 0);
    for step in 0..1_500 {
        if step % session == 0 {
            me = replica(step as u128 + 2);
        }
        let delta = doc.update(&mut me, |editor| edit(editor, step));
        largest = if step < 1_400 { 0 } else { largest.max(delta.encode().unwrap().len()) };
    }
    largest
}

#[test]
fn updates_stay_small_where_two_parts_grow_from_one_border() {
    for session in [usize::MAX, 10] {
        let mut cards = Doc::<Cards>::new();
        let _ = cards.update(&mut replica(1), |list| (0..5).for_each(|_| list.push().set(0)));
        let edit = |list: ListEditor<'_, LwwRegister<u32>>, step: usize| match step % 2 {
            0 => list.insert(5).set(step as u32 + 1),
            _ => list.move_to(0, 5),
        };
        assert!(max_late_update_size(&mut cards, session, edit) < 300);

        let (mut text, mut model) = (Doc::<Text>::new(), String::new());
        let sections = max_late_update_size(&mut text, session, |text, step| {
            text.insert(step.div_ceil(2) * 5, &format!("{step:04}\n"));
            model.insert_str(step.div_ceil(2) * 5, &format!("{step:04}\n"));
        });
        assert!(sections < 300 && text.to_string() == model, "{sections} bytes");

        let (mut text, mut model) = (Doc::<Text>::new(), "Count 0000".to_owned());
        let _ = text.update(&mut replica(1), |text| text.push_str(&model));
        let rows = max_late_update_size(&mut text, session, |text, step| {
            text.replace(0..10, &format!("Count {step:04}"));
            text.insert(10, &format!("\n{step}"));
            model.replace_range(0..10, &format!("Count {step:04}\n{step}"));
        });
        assert!(rows < 300 && text.to_string() == model, "{rows} bytes");
    }
}

#[test]
fn a_word_that_continues_after_a_restart_stays_whole() {
    for ids in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
        let [mut ann, mut restarted, mut bob] = ids.map(replica);
        let (mut here, mut there) = (Doc::<Text>::new(), Doc::<Text>::new());
        there.merge(here.update(&mut ann, |text| text.push_str("say ")));
        let _ = here.update(&mut ann, |text| text.push_str("hel"));
        let _ = here.update(&mut restarted, |text| text.push_str("lo"));
        here.merge(there.update(&mut bob, |text| text.push_str("WORLD")));
        assert_eq!(here.to_string(), "say helloWORLD");
    }
}

#[test]
fn a_document_of_many_incarnations_loads_through_serde() {
    let mut doc = Doc::<Text>::new();
    (1..=5_000).for_each(|start| _ = doc.update(&mut replica(start), |text| text.push_str("x")));
    let back: Doc<Text> = serde_json::from_str(&serde_json::to_string(&doc).unwrap()).unwrap();
    assert_eq!(back.to_string(), "x".repeat(5_000));
}

#[test]
fn many_entries_under_long_keys_need_padding_to_load_untrusted() {
    let (mut doc, key, zeros) = (Doc::<Json>::new(), "k".repeat(1_000), json!(vec![0; 2_500]));
    let path = format!("/{key}").repeat(8);
    let _ = doc.update(&mut replica(1), |doc| doc.at(&path).unwrap().set(value(&zeros)).unwrap());
    assert_eq!(round_trip(&doc).pointer(&path).map(Json::value), Some(value(&zeros)));

    let bytes = doc.encode_content().unwrap();
    let unpadded = &bytes[..bytes.iter().rposition(|byte| *byte != 0).unwrap() + 8];
    let error = Delta::<Json>::decode(unpadded, &Limits::default()).unwrap_err();
    assert!(matches!(error, DecodeError::Malformed { rule } if rule.contains("long keys")), "{error}");
    assert_eq!(Delta::<Json>::decode(unpadded, &Limits::TRUSTED).unwrap(), doc.to_delta());
}

/// Deltas with overlapping runs, against the same characters one by one in the old format.
#[test]
fn runs_merge_like_their_single_characters() {
    for seed in 0..scaled(120) {
        let (mut doc, mut me, mut rng, mut deltas) =
            (Doc::<Text>::new(), replica(1), Rng::new(seed), Vec::new());
        for _ in 0..12 {
            let at = rng.below(doc.len() + 1);
            let to = at + rng.below(6).min(doc.len() - at);
            deltas.push(doc.update(&mut me, |text| text.replace(at..to, &"aé😀bc".repeat(rng.below(3)))));
            deltas.push(doc.to_delta());
        }
        let (mut joined, mut merged, mut singly) = (Delta::default(), Doc::<Text>::new(), Doc::<Text>::new());
        for _ in 0..6 {
            let delta = &deltas[rng.below(deltas.len())];
            joined.merge(through_bytes(delta));
            merged.merge(through_bytes(delta));
            singly.merge(Delta::decode(&cross_schema::encode(delta).unwrap(), &Limits::default()).unwrap());
            assert_eq!(joined.encode().unwrap(), singly.to_delta().encode().unwrap(), "seed {seed}");
            assert_eq!(
                (merged.to_string(), merged.fingerprint()),
                (singly.to_string(), singly.fingerprint())
            );
            assert_eq!(joined.entries().len(), singly.len());
        }
    }
}

#[test]
fn the_old_format_has_a_text_that_a_removal_hides() {
    let (mut ann, mut here) = (replica(1), Doc::<Json>::new());
    let _ =
        here.try_update(&mut ann, |doc| doc.at("/note")?.text().map(|note| note.push_str("seen"))).unwrap();
    let mut there = here.clone();
    let _ = here.try_update(&mut ann, |doc| doc.remove_at("/note")).unwrap();
    let typed = there
        .try_update(&mut replica(2), |doc| doc.at("/note")?.text().map(|note| note.push_str(" and typed")));
    here.merge(typed.unwrap().1);
    let loaded = Doc::<Json>::decode(&cross_schema::encode_doc(&here).unwrap(), &Limits::default()).unwrap();
    assert_eq!((loaded.get("note").is_none(), loaded.conflicts_at("").len()), (true, 1));
    assert_eq!(loaded, here);
}
