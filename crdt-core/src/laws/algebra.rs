//! The join-semilattice laws of the merge.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Display;

use super::history::History;
use super::subject::Subject;
use super::world::{Check, DeltaOf, DocOf, Observer, World, copy};
use crate::clock::CausalContext;
use crate::doc::Delta;
use crate::dot::Dot;

/// The number of states and deltas of a history that are compared with each other.
const SAMPLE_SIZE: usize = 5;

/// Fails unless two documents are equal in their dots, visible values, bytes and fingerprints.
pub(super) fn ensure_same<S: Subject>(label: &str, left: &DocOf<S>, right: &DocOf<S>) -> Check {
    let shown_left = S::show(left);
    let shown_right = S::show(right);
    if shown_left != shown_right {
        return Err(format!("must be equal: {label}; they show {shown_left:?} and {shown_right:?}"));
    }
    if left != right {
        let left = left.to_delta();
        let right = right.to_delta();
        return Err(format!(
            "must be equal: {label}; they show the same, but their entries are {left:?} and {right:?}"
        ));
    }
    let equal_bytes = left.encode_content().ok() == right.encode_content().ok();
    if !equal_bytes || left.fingerprint() != right.fingerprint() || left.live_len() != right.live_len() {
        let part = if equal_bytes { "fingerprints" } else { "bytes" };
        return Err(format!(
            "must be equal: {label}; the states are equal, but their {part} differ: {:?}",
            left.to_delta()
        ));
    }
    Ok(())
}

/// Fails unless two deltas are equal, also in their bytes.
pub(super) fn ensure_same_delta<S: Subject>(label: &str, left: &DeltaOf<S>, right: &DeltaOf<S>) -> Check {
    if left != right || left.encode().ok() != right.encode().ok() {
        return Err(format!("must be equal: {label}; found {left:?} and {right:?}"));
    }
    Ok(())
}

/// Fails with `message` unless the condition holds. The message is formatted only on failure.
pub(super) fn ensure(message: impl Display, condition: bool) -> Check {
    if condition { Ok(()) } else { Err(message.to_string()) }
}

/// Collects the states during a history.
struct StateRecorder<S: Subject>(Vec<DocOf<S>>);

impl<S: Subject> Observer<S> for StateRecorder<S> {
    fn on_step(&mut self, world: &World<'_, S>, at: usize) -> Check {
        self.0.push(copy(&world.nodes[at].doc));
        Ok(())
    }
}

/// States and deltas from a history.
type Sampled<S> = (Vec<DocOf<S>>, Vec<DeltaOf<S>>);

/// Plays the history and returns some of its states and updates.
fn sample<S: Subject>(world: &mut World<'_, S>, history: &History) -> Result<Sampled<S>, String> {
    let mut states = StateRecorder::<S>(Vec::new());
    world.play(history, &mut states)?;
    states.0.extend(world.nodes.iter().map(|node| copy(&node.doc)));
    let deltas: Vec<_> = world.updates.iter().map(|update| update.delta.clone()).collect();
    Ok((downsample(states.0), downsample(deltas)))
}

/// Returns evenly spread items, including the last one.
fn downsample<T>(items: Vec<T>) -> Vec<T> {
    let stride = items.len().div_ceil(SAMPLE_SIZE).max(1);
    let offset = (stride - items.len() % stride) % stride;
    items
        .into_iter()
        .enumerate()
        .filter(|(at, _)| (at + 1 + offset).is_multiple_of(stride))
        .map(|(_, item)| item)
        .collect()
}

fn grouped<S: Subject>(one: &DeltaOf<S>, other: &DeltaOf<S>) -> DeltaOf<S> {
    let mut group = one.clone();
    group.merge(other.clone());
    group
}

pub(super) fn commutative<S: Subject>(world: &mut World<'_, S>, history: &History) -> Check {
    let (states, deltas) = sample(world, history)?;
    for (at, x) in states.iter().enumerate() {
        for y in &states[at + 1..] {
            ensure_same::<S>("x ⊔ y and y ⊔ x", &world.joined(x, y), &world.joined(y, x))?;
        }
    }
    for (at, one) in deltas.iter().enumerate() {
        for other in &deltas[at + 1..] {
            let group = grouped::<S>(one, other);
            let swapped = grouped::<S>(other, one);
            ensure_same_delta::<S>("two deltas merged in both orders", &group, &swapped)?;
        }
    }
    Ok(())
}

pub(super) fn associative<S: Subject>(world: &mut World<'_, S>, history: &History) -> Check {
    let (states, deltas) = sample(world, history)?;
    for (first, x) in states.iter().enumerate() {
        let y = &states[(first + 1) % states.len()];
        let z = &states[(first + 2) % states.len()];
        let left = world.joined(&world.joined(x, y), z);
        let right = world.joined(x, &world.joined(y, z));
        ensure_same::<S>("(x ⊔ y) ⊔ z and x ⊔ (y ⊔ z)", &left, &right)?;
    }
    for (first, x) in deltas.iter().enumerate() {
        let y = &deltas[(first + 1) % deltas.len()];
        let z = &deltas[(first + 2) % deltas.len()];
        let left = grouped::<S>(&grouped::<S>(x, y), z);
        let right = grouped::<S>(x, &grouped::<S>(y, z));
        ensure_same_delta::<S>("three deltas merged in both groupings", &left, &right)?;
        let mut one_by_one = copy(&states[first % states.len()]);
        let mut at_once = copy(&one_by_one);
        for delta in [x, y, z] {
            world.merge(&mut one_by_one, delta.clone());
        }
        world.merge(&mut at_once, left);
        ensure_same::<S>(
            "the state after three separate deltas, and after their merged delta",
            &one_by_one,
            &at_once,
        )?;
    }
    Ok(())
}

pub(super) fn idempotent<S: Subject>(world: &mut World<'_, S>, history: &History) -> Check {
    let (states, deltas) = sample(world, history)?;
    for x in &states {
        let mut twice = copy(x);
        ensure("x ⊔ x reports a change", !world.merge_from(&mut twice, x))?;
        ensure("x ⊔ x, as a delta, reports a change", !world.merge(&mut twice, x.to_delta()))?;
        ensure_same::<S>("x ⊔ x and x", &twice, x)?;
        for delta in &deltas {
            let mut once = copy(x);
            world.merge(&mut once, delta.clone());
            let mut again = copy(&once);
            ensure("merging a delta again reports a change", !world.merge(&mut again, delta.clone()))?;
            ensure_same::<S>("the state after merging a delta twice, and once", &again, &once)?;
        }
    }
    deltas
        .iter()
        .try_for_each(|delta| ensure_same_delta::<S>("d ⊔ d and d", &grouped::<S>(delta, delta), delta))
}

pub(super) fn bottom<S: Subject>(world: &mut World<'_, S>, history: &History) -> Check {
    let (states, deltas) = sample(world, history)?;
    let empty = DocOf::<S>::default();
    ensure("a fresh document has entries or dots", empty.live_len() == 0 && empty.to_delta().is_empty())?;
    ensure("a fresh value is not bottom", crate::view::Crdt::is_bottom(&*empty))?;
    for x in &states {
        let mut joined = copy(x);
        let changed = world.merge_from(&mut joined, &empty) | world.merge(&mut joined, Delta::default());
        ensure("x ⊔ ⊥ reports a change", !changed)?;
        ensure_same::<S>("x ⊔ ⊥ and x", &joined, x)?;
        ensure_same::<S>("⊥ ⊔ x and x", &world.joined(&empty, x), x)?;
        let is_bottom = crate::view::Crdt::is_bottom(&**x);
        ensure(
            "`is_bottom` is wrong: it must hold exactly for values without entries",
            is_bottom == (x.live_len() == 0),
        )?;
    }
    for node in &world.nodes {
        // Use the original, not a copy: removed entries may have left something behind.
        let is_bottom = crate::view::Crdt::is_bottom(&*node.doc);
        ensure(
            "`is_bottom` is wrong after the removal of all entries",
            is_bottom == (node.doc.live_len() == 0),
        )?;
    }
    for delta in &deltas {
        ensure_same_delta::<S>("d ⊔ ⊥ and d", &grouped::<S>(delta, &Delta::default()), delta)?;
        ensure_same_delta::<S>("⊥ ⊔ d and d", &grouped::<S>(&Delta::default(), delta), delta)?;
    }
    Ok(())
}

pub(super) fn inflationary<S: Subject>(world: &mut World<'_, S>, history: &History) -> Check {
    let (states, _) = sample(world, history)?;
    for x in &states {
        for y in &states {
            let mut joined = copy(x);
            let changed = world.merge_from(&mut joined, y);
            ensure("a merge misreports whether it changed the document", changed == (joined != *x))?;
            let mut by_delta = copy(x);
            let changed = world.merge(&mut by_delta, y.to_delta());
            ensure(
                "merging a delta misreports whether it changed the document",
                changed == (by_delta != *x),
            )?;
            for part in [x, y] {
                ensure("x ⊔ y lacks dots of x or y", joined.context().is_superset(&part.context()))?;
                let lost = part.difference(&joined);
                ensure(format_args!("x ⊔ y lacks {lost:?} of its parts"), lost.is_empty())?;
            }
        }
    }
    Ok(())
}

/// Checks the merge against its specification, computed with plain sets of dots.
pub(super) fn set_algebra<S: Subject>(world: &mut World<'_, S>, history: &History) -> Check {
    let (states, deltas) = sample(world, history)?;
    let states: Vec<_> = states.into_iter().map(|state| state.to_delta()).collect();
    for x in &states {
        for y in states.iter().chain(&deltas) {
            let mut joined: DocOf<S> = x.clone().into();
            world.merge(&mut joined, y.clone());
            let (live_x, seen_x) = dots::<S>(x);
            let (live_y, seen_y) = dots::<S>(y);
            let mut live: BTreeSet<Dot> = live_x.intersection(&live_y).copied().collect();
            live.extend(live_x.difference(&seen_y));
            live.extend(live_y.difference(&seen_x));
            let expected = (live, seen_x.union(&seen_y).copied().collect());
            let got = dots::<S>(&joined.to_delta());
            ensure(
                format_args!("x ⊔ y has (live dots, seen dots) = {got:?}; expected {expected:?}"),
                got == expected,
            )?;
        }
    }
    Ok(())
}

/// Returns the live dots and the seen dots, one by one.
fn dots<S: Subject>(delta: &DeltaOf<S>) -> (BTreeSet<Dot>, BTreeSet<Dot>) {
    let live: BTreeSet<Dot> = delta.entries().iter().map(|(dot, _)| *dot).collect();
    let seen = live.iter().copied().chain(iter_dots(delta.dead())).collect();
    (live, seen)
}

/// Returns every dot of a context.
pub(super) fn iter_dots(context: &CausalContext) -> impl Iterator<Item = Dot> + '_ {
    let runs = context.iter().flat_map(|(id, seen)| seen.iter().map(move |run| (id, run)));
    runs.flat_map(|(id, (first, last))| (first..=last).map(move |seq| Dot::new(id, seq)))
}

/// Checks that no replica forgets a dot or resurrects a removed one. Stores the seen and the dead dots of each replica.
#[derive(Default)]
pub(super) struct DeadDotCheck(Vec<(CausalContext, CausalContext)>);

impl<S: Subject> Observer<S> for DeadDotCheck {
    fn on_step(&mut self, world: &World<'_, S>, at: usize) -> Check {
        self.0.resize_with(world.nodes.len(), Default::default);
        let (seen, dead) = &mut self.0[at];
        let state = world.nodes[at].doc.to_delta();
        ensure("a replica forgot a dot", state.context().is_superset(seen))?;
        let resurrected = state.entries().iter().find(|(dot, _)| dead.contains(*dot));
        ensure(
            format_args!("the removed entry {:?} has reappeared", resurrected.map(|(dot, _)| *dot)),
            resurrected.is_none(),
        )?;
        *seen = state.context();
        *dead = state.dead().clone();
        Ok(())
    }
}
