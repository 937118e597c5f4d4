//! Random histories for each undo API, with joined steps, restarts and garbage collection.
//!
//! The variable `UNDO_HISTORIES` sets the number of histories of each test.
#![expect(clippy::unwrap_used, reason = "the helpers of a test fail like the test")]

use std::collections::BTreeSet;

use crdt_core::{Doc, Json};
use serde_json::Value;

use super::subjects::{EditGenerator, Office, Subject, Wrapped};
use super::ways::{UNDO_APIS, UndoApi, User};
use super::{Rng, replica_at};

/// Runs the turns with these numbers, and records a trace. Each turn has its own generator, so a failing history can be
/// shrunk.
type Play = fn(u64, &[u64], &mut Vec<String>) -> Result<(), String>;

/// The character before the first one that a writer marks its values with. Each turn has 100, and each writer 10,000.
const MARKS: u32 = 0x1_0000;

pub(super) fn turn_rng(seed: u64, turn: u64) -> Rng {
    let mut rng = Rng((seed << 8 | turn).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    rng.0 ^= rng.0 >> 29;
    rng
}

/// Runs histories of this many turns. Shrinks the first five that fail, and prints their traces.
pub(super) fn check(play: Play, turns: u64, histories: u64) {
    let histories = std::env::var("UNDO_HISTORIES").map_or(histories, |count| count.parse().unwrap());
    let all: Vec<u64> = (0..turns).collect();
    let fails = |seed, turns: &[u64]| play(seed, turns, &mut Vec::new()).is_err();
    let failed: Vec<u64> = (0..histories).filter(|seed| fails(*seed, &all)).collect();
    for &seed in failed.iter().take(5) {
        let (mut turns, mut trace) = (all.clone(), Vec::new());
        for turn in all.iter().rev().cycle().take(2 * all.len()) {
            let fewer: Vec<u64> = turns.iter().copied().filter(|other| other != turn).collect();
            if fewer.len() < turns.len() && fails(seed, &fewer) {
                turns = fewer;
            }
        }
        let error = play(seed, &turns, &mut trace).unwrap_err();
        println!("seed {seed}, {:?}\n  {}\n  {error}", api_for_seed(seed), trace.join("\n  "));
    }
    assert!(failed.is_empty(), "{} of {histories} histories fail", failed.len());
}

fn api_for_seed(seed: u64) -> UndoApi {
    UNDO_APIS[seed as usize % UNDO_APIS.len()]
}

fn ensure(holds: bool, message: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(message()) }
}

/// Makes one to three edits in one update.
fn change<T: Subject>(editor: &T::Editor<'_>, seed: u64, turn: u64, mark: Option<u32>) {
    let mut generator = EditGenerator { rng: turn_rng(!seed, turn), mark };
    (0..[1, 1, 1, 2, 3][generator.rng.below(5)]).for_each(|_| T::change(&mut generator, editor, seed));
}

/// Returns the number of steps that a user can undo, or redo.
fn steps<T: Subject>(user: &User<T>, is_undo: bool) -> usize {
    let text = format!("{:?}", user.log);
    text.split([' ', ',']).filter_map(|word| word.parse().ok()).nth(usize::from(!is_undo)).unwrap()
}

/// The oracle of one user: the value before each step that can be undone, and after each that can be redone.
#[derive(Default)]
struct Snapshots {
    past: Vec<Value>,
    future: Vec<Value>,
}

impl Snapshots {
    /// Undoes or redoes, and compares the value. The log may skip only steps that nobody can see.
    fn undo_or_redo<T: Subject>(
        &mut self,
        user: &mut User<T>,
        is_undo: bool,
        trace: &mut Vec<String>,
    ) -> Result<bool, String> {
        let (from, to) =
            if is_undo { (&mut self.past, &mut self.future) } else { (&mut self.future, &mut self.past) };
        let before = user.engine.doc.to_json();
        let was_applied = user.undo_or_redo(is_undo);
        let after = user.engine.doc.to_json();
        trace.push(format!("{}: {after}", if is_undo { "undo" } else { "redo" }));
        let mut taken = from.split_off(steps(user, is_undo)).into_iter();
        let expected = if was_applied { taken.next().unwrap() } else { before.clone() };
        ensure(taken.all(|skipped| skipped == before), || "a visible step was skipped".to_owned())?;
        ensure(after == expected, || format!("right is {expected}"))?;
        to.extend(was_applied.then_some(before));
        Ok(was_applied)
    }
}

fn run_single_user<T: Subject>(seed: u64, turns: &[u64], trace: &mut Vec<String>) -> Result<(), String> {
    let (mut user, mut oracle) = (User::<T>::new(50, api_for_seed(seed)), Snapshots::default());
    for &turn in turns {
        let (mut rng, before) = (turn_rng(seed, turn), user.engine.doc.to_json());
        match rng.below(20) {
            // Initial data from another replica, which the log does not record.
            0..=9 if turn < 2 => {
                let mut other = replica_at(200 + u128::from(turn), 900);
                let delta =
                    user.engine.doc.update(&mut other, |editor| change::<T>(&editor, seed, turn, None));
                user.engine.sent.push(delta);
                trace.push(format!("start: {}", user.engine.doc.to_json()));
            }
            _ if turn < 2 => {}
            choice @ 0..=9 => {
                let joins = choice < 3 && oracle.future.is_empty() && !oracle.past.is_empty();
                if joins {
                    user.log.join();
                }
                if user.edit(&|editor| change::<T>(&editor, seed, turn, None)) {
                    oracle.past.extend((!joins).then_some(before));
                    oracle.future.clear();
                }
                trace.push(format!("{}: {}", if joins { "join" } else { "edit" }, user.engine.doc.to_json()));
            }
            choice @ 10..=15 => {
                let (is_undo, predicted) = (choice < 14, user.predicts_effect(choice < 14));
                ensure(oracle.undo_or_redo(&mut user, is_undo, trace)? == predicted, || {
                    format!("the log said {predicted}")
                })?;
            }
            choice => {
                if choice < 18 {
                    user.restart(u128::from(turn) + 60 * rng.below(2) as u128, 990 + rng.below(20) as u64);
                } else {
                    user.collect_garbage(choice == 18);
                }
                trace.push((if choice < 18 { "restart" } else { "collect" }).to_owned());
                ensure(user.engine.doc.to_json() == before, || "the value has changed".to_owned())?;
            }
        }
    }
    for is_undo in [true, false] {
        while oracle.undo_or_redo(&mut user, is_undo, trace)? {}
    }
    let mut copy = Doc::<T>::default();
    user.engine.sent.drain(..).rev().for_each(|delta| _ = copy.merge(delta));
    ensure(copy == user.engine.doc && copy.to_json() == user.engine.doc.to_json(), || {
        format!("a copy has {}", copy.to_json())
    })
}

/// Returns the characters of a value that other writers have written.
fn marks_of_others(value: &Value, writer: usize) -> BTreeSet<char> {
    let is_other =
        |mark: &char| (*mark as u32).checked_sub(MARKS).is_some_and(|mark| mark as usize / 10_000 != writer);
    value.to_string().chars().filter(is_other).collect()
}

/// Three users write, undo and merge. No undo hides a value of others, unless one of them has removed it, or the
/// user's own change has made it appear.
fn run_three_users<T: Subject>(seed: u64, turns: &[u64], trace: &mut Vec<String>) -> Result<(), String> {
    let mut users = [101, 102, 103].map(|id| User::<T>::new(id, api_for_seed(seed)));
    let mut exempt: [BTreeSet<char>; 3] = Default::default();
    for &turn in turns {
        let mut rng = turn_rng(seed, turn);
        let (writer, choice) = (rng.below(3), rng.below(20));
        let from = (writer + 1 + rng.below(2)) % 3;
        let [user, other] = users.get_disjoint_mut([writer, from]).unwrap();
        let before = user.engine.doc.to_json();
        let (name, mark) =
            (["edit", "pull", "undo", "redo", "restart"], MARKS + 10_000 * writer as u32 + 100 * turn as u32);
        let name = name[[7, 13, 18, 19].partition_point(|end| *end <= choice)];
        let mut is_predicted = true;
        match name {
            "edit" => _ = user.edit(&|editor| change::<T>(&editor, seed, turn, Some(mark))),
            "pull" => _ = user.engine.doc.merge_from(&other.engine.doc),
            "restart" => user.restart(u128::from(turn) + 1, 1000 + turn),
            _ => is_predicted = user.predicts_effect(name == "undo") == user.undo_or_redo(name == "undo"),
        }
        let after = user.engine.doc.to_json();
        trace.push(format!("{writer} {name} ({from}): {after}"));
        ensure(is_predicted, || "the log predicted the opposite".to_owned())?;
        if name != "pull" {
            for other in (0..3).filter(|other| *other != writer) {
                exempt[other].extend(&marks_of_others(&before, other) - &marks_of_others(&after, other));
            }
        }
        let [before, after] = [before, after].map(|value| marks_of_others(&value, writer));
        let hidden = before.difference(&after).find(|mark| !exempt[writer].contains(mark));
        ensure(name != "undo" || hidden.is_none(), || format!("the undo hides {hidden:?}"))?;
        if name == "edit" || name == "redo" {
            exempt[writer].extend(after.difference(&before));
        }
    }
    let mut copy = Doc::<T>::default();
    users
        .iter()
        .flat_map(|user| user.engine.sent.iter().rev())
        .for_each(|delta| _ = copy.merge(delta.clone()));
    let [first, others @ ..] = &mut users;
    others.iter().for_each(|other| _ = first.engine.doc.merge_from(&other.engine.doc));
    ensure(copy.to_json() == first.engine.doc.to_json(), || format!("a copy has {}", copy.to_json()))
}

#[test]
fn one_user_of_json_goes_through_two_stacks_of_snapshots() {
    check(run_single_user::<Json>, 16, crate::size::scaled(400));
}

#[test]
fn one_user_of_a_handwritten_type_goes_through_two_stacks_of_snapshots() {
    check(run_single_user::<Wrapped>, 16, crate::size::scaled(400));
}

#[test]
fn one_user_of_a_struct_goes_through_two_stacks_of_snapshots() {
    check(run_single_user::<Office>, 16, crate::size::scaled(400));
}

#[test]
fn an_undo_of_json_hides_no_value_of_other_users() {
    check(run_three_users::<Json>, 60, crate::size::scaled(112));
}

#[test]
fn an_undo_of_a_handwritten_type_hides_no_value_of_other_users() {
    check(run_three_users::<Wrapped>, 60, crate::size::scaled(112));
}
