//! Counts the hard cases of a history.

use super::coverage::Case;
use super::subject::Subject;
use super::world::{Update, World};
use crate::clock::CausalContext;
use crate::doc::{Delta, Doc};
use crate::dot::Dot;
use crate::view::Crdt;

impl<S: Subject> World<'_, S> {
    /// Counts the hard cases of one edit.
    pub(super) fn count_edit_cases(&mut self, before: &Doc<S::Crdt>, delta: &Delta<S::Crdt>) {
        if delta.entries().is_empty() && !delta.is_empty() {
            self.coverage.record(Case::RemovalOnly);
        }
        self.paths.merge(Delta::new(delta.entries.clone(), CausalContext::default()));
        let context = before.context();
        for (dot, _) in delta.entries() {
            let path = self.paths.siblings(*dot);
            let mut seen = path.into_iter().filter(|dot| context.contains(*dot)).peekable();
            if seen.peek().is_some() && !seen.any(|dot| before.is_live(dot)) {
                self.coverage.record(Case::WrittenAgain);
            }
        }
    }

    /// Counts the hard cases in the current states of the replicas. Only those in `changed` are read again.
    pub(super) fn count_state_cases(&mut self, changed: &[usize]) {
        for at in changed {
            let node = &mut self.nodes[*at];
            node.has_gap = has_gap(&node.doc.context(), self.settings.skipped_dots + 1);
            node.siblings = count_siblings(&node.doc);
        }
        for node in &self.nodes {
            self.coverage.record_many(Case::Gap, usize::from(node.has_gap));
            self.coverage.record_many(Case::Siblings, node.siblings);
        }
    }

    /// Counts the hard cases of concurrent updates.
    pub(super) fn count_update_cases(&mut self) {
        self.coverage.histories += 1;
        self.coverage.updates += self.updates.len() as u64;
        for (number, one) in self.updates.iter().enumerate() {
            for (earlier, other) in self.updates[..number].iter().enumerate() {
                // An earlier update that is not a causal dependency is concurrent.
                if !one.causes.contains(earlier) {
                    let both_remove = !one.delta.dead().intersection(other.delta.dead()).is_empty();
                    self.coverage.record_many(Case::ConcurrentRemovals, usize::from(both_remove));
                    let races = self.write_remove_races(one, other) + self.write_remove_races(other, one);
                    self.coverage.record_many(Case::WriteBesideRemoval, races);
                    self.coverage.record_many(Case::Tie, self.count_ties(one, other));
                }
            }
        }
    }

    /// Counts the writes of one update to paths where the other one removes entries.
    fn write_remove_races(&self, one: &Update<S>, other: &Update<S>) -> usize {
        let written = one.delta.entries().iter().map(|(dot, _)| self.paths.siblings(*dot));
        written.filter(|path| path.iter().any(|dot| other.removes(*dot))).count()
    }

    /// Counts the pairs of writes to one path with the same timestamp.
    fn count_ties(&self, one: &Update<S>, other: &Update<S>) -> usize {
        let stamped = |update: &Update<S>| {
            let entries = Vec::from(update.delta.entries()).into_iter();
            entries.filter_map(|(dot, entry)| Some((dot, S::Crdt::stamp(&entry)?)))
        };
        let pairs = stamped(one).flat_map(|left| stamped(other).map(move |right| (left, right)));
        let tied = pairs.filter(|(left, right)| left.1 == right.1);
        tied.filter(|(left, right)| self.paths.siblings(left.0).contains(&right.0)).count()
    }
}

impl<S: Subject> Update<S> {
    pub(super) fn removes(&self, dot: Dot) -> bool {
        self.delta.dead().contains(dot)
    }
}

/// Returns whether a replica's dots from `first` on have a gap.
fn has_gap(context: &CausalContext, first: u64) -> bool {
    context.iter().any(|(_, seen)| !seen.covers(first, seen.max()))
}

/// Counts the live dots with a sibling of another replica.
fn count_siblings<T: Crdt>(doc: &Doc<T>) -> usize {
    let state = doc.to_delta();
    let dots = state.entries().iter().map(|(dot, _)| *dot);
    dots.filter(|dot| doc.siblings(*dot).iter().any(|other| other.replica != dot.replica)).count()
}
