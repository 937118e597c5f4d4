//! Computes the expected value of a node from the effects of all updates and the updates that it has applied.

use std::collections::{BTreeMap, BTreeSet};

use crdt_core::{Dot, ReplicaId};

use super::board::{Act, Mark};

/// A plain set of update ids. A version vector stores the same ids as ranges.
pub(super) type Numbers = BTreeSet<Dot>;

/// All updates of one run.
#[derive(Debug, Default)]
pub(super) struct Oracle {
    updates: BTreeMap<Dot, Update>,
    /// Updates that no running node had when a node stopped.
    gone: Numbers,
}

#[derive(Debug)]
struct Update {
    act: Act,
    /// The updates that its writer had applied, including this one.
    seen: Numbers,
}

impl Oracle {
    pub(super) fn record(&mut self, number: Dot, act: Act, seen: Numbers) {
        let again = self.updates.insert(number, Update { act, seen });
        assert!(again.is_none(), "{number:?} was given twice");
    }

    /// Checks a node that has these updates. It must show exactly their result.
    pub(super) fn check_whole(&self, covered: &Numbers, (marks, score): (&BTreeSet<Mark>, i128)) {
        let added = self.added(covered);
        let taken = self.taken(covered);
        assert_eq!(*marks, &added - &taken, "what was added and not taken away");
        assert_eq!(score, self.sum(covered), "the sum");
    }

    /// Checks causal consistency: a node has every update that the writers of its updates had seen. Its counter then
    /// includes no part of any other update.
    pub(super) fn check_order(&self, covered: &Numbers, score: i128) {
        let last: BTreeMap<ReplicaId, Dot> = covered.iter().map(|number| (number.replica, *number)).collect();
        // A writer's last update depends on everything that its earlier updates depend on.
        for number in last.values() {
            assert!(covered.is_superset(&self.updates[number].seen), "{number:?} shows before its past");
        }
        assert_eq!(score, self.acts(covered).map(|act| act.amount).sum(), "the sum of whole updates");
    }

    /// Records that a node stopped. Only the updates in these vectors are left.
    pub(super) fn only_left(&mut self, vectors: &[Numbers]) {
        let lost = |number: &&Dot| !vectors.iter().any(|vector| vector.contains(*number));
        self.gone.extend(self.updates.keys().filter(lost));
    }

    /// The number of updates that were lost with a stopped node.
    pub(super) fn lost(&self) -> usize {
        self.gone.len()
    }

    /// Checks the final set of updates. Only updates that were lost with a stopped node may be missing.
    pub(super) fn check_saved(&self, covered: &Numbers) {
        let missing: Vec<_> = self.missing(covered).collect();
        assert!(missing.iter().all(|number| self.gone.contains(number)), "saved, and missing: {missing:?}");
    }

    /// Returns the updates that are not in `covered`.
    pub(super) fn missing(&self, covered: &Numbers) -> impl Iterator<Item = Dot> {
        self.updates.keys().copied().filter(|number| !covered.contains(number))
    }

    /// Counts the concurrent pairs of an addition and a removal at the same key.
    pub(super) fn concurrent_add_and_remove(&self) -> usize {
        let pairs = self.updates.iter().flat_map(|a| self.updates.iter().map(move |b| (a, b)));
        pairs
            .filter(|((add, adder), (remove, remover))| {
                let meet = |mark: Mark| remover.act.taken.iter().any(|taken| taken.meets(mark));
                let apart = !adder.seen.contains(remove) && !remover.seen.contains(add);
                apart && adder.act.added.is_some_and(meet)
            })
            .count()
    }

    fn acts(&self, covered: &Numbers) -> impl Iterator<Item = &Act> {
        covered.iter().map(|number| &self.updates.get(number).expect("somebody wrote it").act)
    }

    fn added(&self, covered: &Numbers) -> BTreeSet<Mark> {
        self.acts(covered).filter_map(|act| act.added).collect()
    }

    /// Returns the sum that a node must show. An entry of a counter has the total of its writer's steps so
    /// far. It therefore includes earlier steps that have not arrived yet.
    fn sum(&self, covered: &Numbers) -> i128 {
        let steps = covered.iter().filter(|number| self.updates[*number].act.amount != 0);
        let last: BTreeMap<ReplicaId, u64> = steps.map(|number| (number.replica, number.seq)).collect();
        let upto = |(id, seq): (&ReplicaId, &u64)| self.updates.range(Dot::new(*id, 1)..=Dot::new(*id, *seq));
        last.iter().flat_map(upto).map(|(_, update)| update.act.amount).sum()
    }

    fn taken(&self, covered: &Numbers) -> BTreeSet<Mark> {
        self.acts(covered).flat_map(|act| act.taken.iter().copied()).collect()
    }
}
