//! One replica edits clones, decoded copies and other documents.

mod bounded;
mod histories;
mod old_rows;
mod sizes;

use crdt_core::clock::CausalContext;
use crdt_core::json::{Error, Request, Value};
use crdt_core::{Delta, Doc, Json, OrMap, PnCounter, Replica, ReplicaId, Text, UndoLog};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::size::cases;

type Counters = Doc<OrMap<u8, PnCounter>>;

fn replica() -> Replica {
    Replica::new(ReplicaId::from_u128(1))
}

fn count(doc: &Counters, key: u8) -> i128 {
    doc.get(&key).map_or(0, PnCounter::value)
}

fn merged(copies: &[Counters]) -> Counters {
    let mut all = Counters::new();
    for copy in copies {
        all.merge_from(copy);
    }
    all
}

proptest! {
    #![proptest_config(cases(1024))]

    #[test]
    fn each_type_shows_the_edits_of_all_copies(bytes in vec(any::<u8>(), 130)) {
        histories::run(&bytes);
    }

    /// Each addition has its own bit, so the value before a removal identifies the additions that it removes.
    #[test]
    fn deltas_between_copies_count_in_any_order(steps in vec((0..8u8, 0..3usize, 0..2u8, 0..4usize), 0..60)) {
        let mut writers = [replica(), Replica::new(ReplicaId::from_u128(2))];
        let mut copies: [Counters; 3] = Default::default();
        let mut deltas: Vec<Delta<_>> = Vec::new();
        let mut expected = [0; 2];
        for (bit, (what, at, key, back)) in steps.into_iter().enumerate() {
            let copy = &mut copies[at];
            if what < 3 {
                expected[usize::from(key)] |= 1 << bit;
                deltas.push(copy.update(&mut writers[0], |map| map.entry(&key).add(1 << bit)));
            } else if what == 3 {
                expected[usize::from(key)] &= !count(copy, key);
                deltas.push(copy.update(&mut writers[back % 2], |map| map.remove(&key)));
            } else if let Some(delta) = deltas.iter().nth_back(back) {
                copy.merge(delta.clone());
            }
        }
        prop_assert_eq!([0, 1].map(|key| count(&merged(&copies), key)), expected);
    }

    #[test]
    fn an_undo_in_one_copy_takes_back_only_its_addition(steps in vec((0..5u8, 0..3usize, 0..3usize), 0..40)) {
        let mut me = replica();
        let mut copies: [Counters; 3] = Default::default();
        let mut logs = [(); 3].map(|()| (UndoLog::new(), Vec::new()));
        for (bit, (what, at, from)) in steps.into_iter().enumerate() {
            let (log, amounts) = &mut logs[at];
            if what < 2 {
                amounts.push(1 << bit);
                let _ = log.update(&mut copies[at], &mut me, |map| map.entry(&0).add(1 << bit));
            } else if what == 2 {
                amounts.pop();
                let _ = log.undo(&mut copies[at], &mut me);
            } else {
                let state = copies[from].to_delta();
                copies[at].merge(state);
            }
        }
        let expected: i128 = logs.iter().flat_map(|(_, amounts)| amounts).sum();
        prop_assert_eq!(count(&merged(&copies), 0), expected);
    }

    #[test]
    fn a_text_keeps_the_order_that_each_copy_has_typed(steps in vec((0..3usize, 0..6usize, 0..40usize), 0..40)) {
        let mut me = replica();
        let mut copies: [Doc<Text>; 3] = Default::default();
        let mut all = Doc::<Text>::new();
        let mut screens = Vec::new();
        for (letter, (at, from, index)) in ('A'..).zip(steps) {
            if let Some(state) = copies.get(from).map(Doc::to_delta) {
                copies[at].merge(state);
            }
            let mut screen = copies[at].to_string();
            let index = index.min(screen.len());
            screen.insert(index, letter);
            all.merge(copies[at].update(&mut me, |text| text.insert(index, &letter.to_string())));
            screens.push(screen);
        }
        for screen in screens {
            let shown: String = all.to_string().chars().filter(|letter| screen.contains(*letter)).collect();
            prop_assert_eq!(shown, screen);
        }
    }
}

#[test]
fn a_copy_with_only_the_latest_write_lacks_writes() {
    let mut me = replica();
    let _ = Counters::new().update(&mut me, |map| map.entry(&0).add(1));
    let mut copy = Counters::new();
    let _ = copy.update(&mut me, |map| map.entry(&1).add(1));
    assert!(copy.lacks_writes_of(&me));
}

#[test]
fn a_request_that_runs_on_two_copies_counts_once() -> Result<(), Error> {
    let mut me = replica();
    let mut copies: [Doc<Json>; 2] = Default::default();
    let request = Request::new(b"key", &Value::Null);
    for copy in &mut copies {
        let _ = copy.try_update(&mut me, |json| {
            json.run_once(&request, || {
                json.entry("note")?.text()?.push_str("paid");
                json.entry("sold")?.add(5)
            })
        })?;
    }
    let [mut all, other] = copies;
    all.merge_from(&other);
    all.merge(all.repair_repeats(&CausalContext::default(), 100));
    assert_eq!(all.to_serde::<serde_json::Value>()?, serde_json::json!({ "note": "paid", "sold": 5 }));
    Ok(())
}

#[test]
fn an_observed_edit_continues_no_run_that_another_copy_has_ended() {
    let mut me = replica();
    let mut first = Counters::new();
    let _ = first.update(&mut me, |map| map.entry(&0).add(1));
    let mut second = first.clone();
    let observed = second.observe();
    let _ = first.update(&mut Replica::new(ReplicaId::from_u128(2)), |map| map.remove(&0));
    second.merge(first.update(&mut me, |map| map.entry(&0).add(10)));
    let _ = second.update_observed(&mut me, &observed, |map| map.entry(&0).add(100));
    assert_eq!(count(&merged(&[first, second]), 0), 110);
}

#[test]
fn overlapping_observed_edits_keep_a_counter_small() {
    let mut me = replica();
    let mut doc = Counters::new();
    for _ in 0..100 {
        let observed = doc.observe();
        for _ in 0..2 {
            let _ = doc.update_observed(&mut me, &observed, |map| map.entry(&0).add(1));
        }
    }
    assert_eq!((count(&doc, 0), doc.to_delta().entries().len()), (200, 2));
}
