//! The laws of delta delivery: reordering, duplication, loss and state transfer.

use alloc::format;
use alloc::vec::Vec;
use core::convert::Infallible;

use super::algebra::{ensure, ensure_same, ensure_same_delta, iter_dots};
use super::bytes::encode_decode;
use super::history::{History, SeededRng};
use super::subject::Subject;
use super::world::{Check, DeltaOf, DocOf, Merges, Observer, TransferState, Update, World, copy};
use crate::clock::{CausalContext, Intervals};
use crate::doc::Delta;
use crate::dot::ReplicaId;
use crate::replica::Replica;

/// Checks that each edit is equivalent to merging its delta, and that a failed edit changes nothing.
pub(super) struct EditCheck<S: Subject>(pub(super) Merges<S::Crdt>);

impl<S: Subject> Observer<S> for EditCheck<S> {
    fn on_edit(&mut self, before: &DocOf<S>, update: &Update<S>, after: &DocOf<S>) -> Check {
        let mut joined = copy(before);
        let changed = (self.0.merge)(&mut joined, update.delta.clone());
        ensure(
            "merging the delta of an edit misreports whether it changed the document",
            changed == (joined != *before),
        )?;
        ensure_same::<S>("x ⊔ mδ(x) and m(x)", &joined, after)?;
        supersedes_seen_only(before, update)?;

        // Make the same edit with the public `update`, as another writer.
        let mut by_update = copy(before);
        let mut other = Replica::new(ReplicaId::from_u128(0xff));
        let delta = by_update.update(&mut other, |editor| {
            for edit in &update.edits {
                S::apply(&editor, edit);
            }
        });
        let mut by_merge = copy(before);
        (self.0.merge)(&mut by_merge, delta);
        ensure_same::<S>("x ⊔ mδ(x) and `update`", &by_merge, &by_update)?;
        an_error_changes_nothing(before, update)
    }
}

/// Checks that a delta has only dots that its writer had seen, plus one contiguous range of new dots. Each conversion of
/// a string adds one more range, under a new replica id.
fn supersedes_seen_only<S: Subject>(before: &DocOf<S>, update: &Update<S>) -> Check {
    let mut seen = before.context();
    for conversion in update.delta.parts().0 {
        let text = conversion.text.context();
        let is_new = before.last_seen(conversion.kind.replica) == 0;
        ensure("a conversion needs one range of dots of a new replica", is_new && text.runs() == 1)?;
        seen.union_with(&text);
    }
    let delta_dots = update.delta.context();
    let new = delta_dots.difference(&seen);
    ensure("an edit supersedes an entry that it has not seen", new.replicas() <= 1)?;
    let has_no_gap = new.iter().all(|(id, dots): (ReplicaId, &Intervals)| {
        let first = dots.iter().next().map_or(0, |(first, _)| first);
        dots.runs() == 1 && seen.get(id).is_none_or(|previous| previous.max() + 1 == first)
    });
    ensure(format_args!("an edit uses the dots {new:?}, which have a gap"), has_no_gap)
}

fn an_error_changes_nothing<S: Subject>(before: &DocOf<S>, update: &Update<S>) -> Check {
    let mut doc = copy(before);
    let mut writer = Replica::new(ReplicaId::from_u128(0xfe));
    let failed = doc.try_update(&mut writer, |editor| {
        for edit in &update.edits {
            S::apply(&editor, edit);
        }
        Err::<Infallible, ()>(())
    });
    ensure("an edit returns an error, but the update succeeds", failed.is_err())?;
    ensure_same::<S>("the document after and before a failed edit", &doc, before)
}

/// Checks that each edit, especially a pure removal, arrives through every delivery mechanism.
pub(super) struct DeliveryCheck<S: Subject>(pub(super) Merges<S::Crdt>);

impl<S: Subject> Observer<S> for DeliveryCheck<S> {
    fn on_edit(&mut self, before: &DocOf<S>, update: &Update<S>, after: &DocOf<S>) -> Check {
        let delta = &update.delta;
        let mut group = before.to_delta();
        group.merge(delta.clone());
        let routes: [(&str, DeltaOf<S>); 7] = [
            ("a delta", delta.clone()),
            ("a delta as bytes", encode_decode(delta)?),
            ("a delta merged with earlier ones", group),
            ("the whole state", after.to_delta()),
            ("the whole state as bytes", encode_decode(&after.to_delta())?),
            ("the difference", after.difference(before)),
            ("what is new since a digest", after.delta_since(&before.digest())),
        ];
        for (route, delta) in routes {
            let mut receiver = copy(before);
            (self.0.merge)(&mut receiver, delta);
            ensure_same::<S>(
                &format!("the receiver and the sender of an edit that was sent as {route}"),
                &receiver,
                after,
            )?;
        }
        let mut receiver = copy(before);
        (self.0.merge_from)(&mut receiver, after);
        ensure_same::<S>(
            "the receiver and the sender of an edit that was sent by `merge_from`",
            &receiver,
            after,
        )?;
        let mut receiver = copy(before);
        let mut transfer = after.walk(&before.context(), usize::MAX);
        while let Some(chunk) = transfer.next_chunk(after, 1, usize::MAX, |_| 0) {
            (self.0.merge)(&mut receiver, chunk);
        }
        ensure_same::<S>(
            "the receiver and the sender of an edit that was sent by state transfer",
            &receiver,
            after,
        )
    }
}

pub(super) fn any_order<S: Subject>(world: &mut World<'_, S>, history: &History) -> Check {
    world.play(history, &mut ())?;
    let full = world.merge_all();
    let mut states = DocOf::<S>::default();
    for node in &world.nodes {
        world.merge_from(&mut states, &node.doc);
    }
    ensure_same::<S>("the merge of all states, and the merge of all deltas", &states, &full)?;
    let deltas: Vec<_> = world.updates.iter().map(|update| update.delta.clone()).collect();
    let mut rng = SeededRng::new(world.settings.seed);
    for round in 0..3 {
        let mut order = deltas.clone();
        order.extend(deltas.iter().take(round * 2).cloned());
        rng.shuffle(&mut order);
        if round == 0 {
            order.reverse();
        }
        let mut one_by_one = DocOf::<S>::default();
        let mut in_groups = DocOf::<S>::default();
        let mut group = DeltaOf::<S>::default();
        for delta in order {
            world.merge(&mut one_by_one, delta.clone());
            group.merge(delta);
            if rng.below(3) == 0 {
                world.merge(&mut in_groups, core::mem::take(&mut group));
            }
        }
        world.merge(&mut in_groups, group);
        ensure_same::<S>(
            "the state after shuffled and duplicated deltas, and after the original order",
            &one_by_one,
            &full,
        )?;
        ensure_same::<S>("the state after grouped deltas, and after separate ones", &in_groups, &full)?;
    }
    let group = deltas.into_iter().fold(DeltaOf::<S>::default(), |mut group, delta| {
        group.merge(delta);
        group
    });
    ensure_same_delta::<S>("the merge of all deltas, and the whole state", &group, &full.to_delta())
}

/// Loses some deltas, and repairs the loss with a whole state, a difference and a state transfer.
pub(super) fn loss_is_repaired<S: Subject>(world: &mut World<'_, S>, history: &History) -> Check {
    world.play(history, &mut ())?;
    let full = world.merge_all();
    let mut rng = SeededRng::new(world.settings.seed);
    let mut partial = DocOf::<S>::default();
    for update in &world.updates {
        if rng.below(2) == 0 {
            world.merge(&mut partial, update.delta.clone());
        }
    }
    let repairs = [
        ("the whole state", full.to_delta()),
        ("the difference", full.difference(&partial)),
        ("what is new since a digest", full.delta_since(&partial.digest())),
    ];
    for (route, repair) in repairs {
        let mut repaired = copy(&partial);
        world.merge(&mut repaired, repair);
        ensure_same::<S>(
            &format!("a replica that lost deltas and then received {route}, and one that lost none"),
            &repaired,
            &full,
        )?;
    }
    let mut repaired = copy(&partial);
    let mut transfer = full.walk(&partial.context(), usize::MAX);
    while let Some(chunk) = transfer.next_chunk(&full, 2, usize::MAX, |_| 0) {
        world.merge(&mut repaired, chunk);
    }
    ensure_same::<S>(
        "a replica that lost deltas and then received a state transfer, and one that lost none",
        &repaired,
        &full,
    )
}

pub(super) fn difference<S: Subject>(world: &mut World<'_, S>, history: &History) -> Check {
    world.play(history, &mut ())?;
    let docs: Vec<_> = world.nodes.iter().map(|node| copy(&node.doc)).collect();
    for x in &docs {
        ensure("a state differs from itself", x.difference(x).is_empty())?;
        for y in &docs {
            let diff = y.difference(x);
            ensure_same_delta::<S>("difference and delta_since", &diff, &y.delta_since(&x.digest()))?;
            let mut joined = copy(x);
            world.merge(&mut joined, diff.clone());
            ensure_same::<S>("x ⊔ difference(y, x) and x ⊔ y", &joined, &world.joined(x, y))?;
            ensure_minimal(world, x, &diff, &joined)?;
        }
    }
    Ok(())
}

/// Checks that no part of a difference can be left out.
fn ensure_minimal<S: Subject>(
    world: &World<'_, S>,
    x: &DocOf<S>,
    diff: &DeltaOf<S>,
    joined: &DocOf<S>,
) -> Check {
    let without_an_entry = (0..diff.entries().len()).map(|at| {
        let mut entries = diff.entries().to_vec();
        entries.remove(at);
        Delta::new(entries, diff.dead.clone())
    });
    let without_a_dot = iter_dots(diff.dead()).map(|dot| {
        let dead = diff.dead().difference(&CausalContext::from_iter([dot]));
        Delta::new(diff.entries.clone(), dead)
    });
    for smaller in without_an_entry.chain(without_a_dot) {
        let mut other = copy(x);
        world.merge(&mut other, smaller.clone());
        ensure(
            format_args!("the difference {diff:?} is not minimal: {smaller:?} is enough"),
            other != *joined,
        )?;
    }
    Ok(())
}

/// Checks the receiver after every chunk of a state transfer.
pub(super) struct TransferCheck;

impl<S: Subject> Observer<S> for TransferCheck {
    fn on_chunk(&mut self, transfer: &TransferState<'_, S>) -> Check {
        if transfer.complete {
            return ensure_same::<S>(
                "the receiver of a state transfer, and its merge with the sender's state at the start",
                transfer.current,
                transfer.expected,
            );
        }
        let before = S::facts(transfer.before);
        let after = S::facts(transfer.expected);
        let now = S::facts(transfer.current);
        let vanished = before.intersection(&after).find(|fact| !now.contains(*fact));
        ensure(
            format_args!("{vanished:?} is missing during a state transfer, although both ends show it"),
            vanished.is_none(),
        )
    }
}
