//! Undo for counters, which reverts a change by adding its inverse.

use alloc::vec::Vec;

use super::bounded::{BoundedCounter, BoundedCounterEditor};
use super::pn::net;
use super::records::{Lists, Record, Runs, last_of_run, marks_return, of_run, sum};
use super::runs::{Amounts, RunsEditor, Tally};
use crate::dot::Dot;
use crate::view::Change;

impl RunsEditor<'_> {
    /// Adds the inverse of a change, unless a reset has already removed the change. A grow-only counter keeps its
    /// increments, unless the undo removes their key or list item.
    pub(super) fn take_back(self, change: &Change<'_, Runs>, can_fall: bool) {
        let mut added = lists(change.added());
        let mut removed = lists(change.removed());
        if !can_fall && change.drops_growth() {
            self.take_own_runs(change, &added, &removed);
            removed.runs.retain(|old| last_of_run(&added.runs, old.run).is_none());
            added.runs.clear();
        }
        let seen = self.seen();
        if let Some(withheld) = change.withheld().filter(|withheld| !withheld.is_bottom()) {
            // These removed increments must not be restored. A continued run still needs its old tally to compute the
            // difference.
            removed = lists(Some(withheld));
            removed.runs.retain(|old| last_of_run(&added.runs, old.run).is_some());
        }
        let rivals = self.rival_removals(change, &added, &seen, &mut removed);
        if !added.runs.is_empty() && !added.newest().any(|record| still_counts(change, &seen, record)) {
            return;
        }
        let written = totals(&added, &added);
        let replaced = totals(&removed, &added);
        let up = written.plus.saturating_add(replaced.minus);
        let down = written.minus.saturating_add(replaced.plus);
        if up > down && !can_fall {
            return;
        }
        let amount = net(Amounts { plus: up, minus: down });
        if let Some(runs) = whole_runs(change, [&added, &removed, &seen], amount) {
            for run in runs {
                self.take(&seen, run);
            }
            return;
        }
        // Restore steps even if they sum to zero. They keep a counter in its map, and other undo steps refer to their
        // runs.
        let has_steps = !removed.is_empty() || !added.runs.is_empty();
        let is_zero = can_fall && up == down && has_steps;
        let opposite = if is_zero {
            Amounts { plus: 1, minus: 1 }
        } else {
            Amounts { plus: down.saturating_sub(up), minus: up.saturating_sub(down) }
        };
        let new = if rivals.is_empty() || opposite == Amounts::ZERO {
            // If the change replaced increments by an equal sum, the change's run represents them from now on.
            self.step(opposite).or_else(|| added.runs.last().map(|record| change.name(record.run)))
        } else {
            Some(self.restore(&seen, opposite, &rivals))
        };
        let Some(new) = new else { return };
        if !can_fall && removed.newest().any(|old| !change.has_recorded(old.run, old.dot.seq())) {
            self.share(change, new);
        }
        for record in removed.newest().filter(|old| added.newest().all(|new| new.run != old.run)) {
            change.rename_run(record.run, new);
        }
    }

    /// Removes the increments that the undo log has recorded, as a reset does. A run that may include unrecorded
    /// increments loses only the amount of this change.
    fn take_own_runs(self, change: &Change<'_, Runs>, added: &Lists, removed: &Lists) {
        let seen = self.seen();
        let mut rests = Vec::new();
        for &Record { ref run, tally, dot } in seen.newest() {
            let taken = seen.longest_taken(*run);
            let amount = tally.without(taken).plus;
            let part = |side: &Lists| {
                let records = side.runs.iter().filter(|record| change.name(record.run) == *run);
                sum(records.map(|record| Amounts { plus: record.tally.plus, minus: 0 })).plus
            };
            let own = if change.has_recorded(*run, dot.seq()) {
                amount
            } else {
                part(added).saturating_sub(part(removed)).saturating_sub(taken.plus).min(amount)
            };
            if own > 0 {
                self.take(&seen, *run);
                rests.push((*run, amount - own));
            }
        }
        for (old, rest) in rests {
            if let Some(new) = self.step(Amounts { plus: rest, minus: 0 }) {
                change.rename_run(old, new);
                self.share(change, new);
            }
        }
    }

    /// Records that this edit has written increments into a run that the undo log did not record.
    fn share(self, change: &Change<'_, Runs>, run: Dot) {
        if let Some(newest) = last_of_run(&self.seen().runs, run) {
            change.share(Dot::new(run.replica, newest.dot.seq()));
        }
    }

    /// Returns the change's removals that another replica has also made, or may have made concurrently. Drops from
    /// `removed` the runs that the other replica's undo has already restored.
    ///
    /// Such an undo replaces all equal prefix records that it has seen by a single new one, so the increments are
    /// restored only once.
    fn rival_removals(
        self,
        change: &Change<'_, Runs>,
        added: &Lists,
        seen: &Lists,
        removed: &mut Lists,
    ) -> Vec<Record> {
        let mut rivals = Vec::new();
        let mut restored = Vec::new();
        let is_back = marks_return(&seen.runs, &seen.taken);
        for own in &added.taken {
            let is_own = |record: &Record| self.tx.ids().dot(record.dot) == change.added_dot(own.dot);
            let equal =
                || of_run(&seen.taken, own.run).iter().filter(|record| { record.tally } == { own.tally });
            let has_rival = equal().any(|record| !is_own(record));
            let is_freed = of_run(&seen.taken, own.run).is_empty();
            let may_have_rival =
                (is_freed || added.runs.is_empty()) && last_of_run(&removed.runs, own.run).is_some();
            let is_replaced = has_rival && !equal().any(is_own);
            if is_replaced || equal().any(|record| !is_own(record) && is_back(record)) {
                restored.push(own.run);
            } else if (has_rival || may_have_rival) && last_of_run(&seen.runs, own.run).is_none() {
                rivals.push(*own);
            }
        }
        removed.runs.retain(|old| restored.binary_search(&old.run).is_err());
        rivals
    }
}

#[cfg(feature = "derive")]
impl super::PnCounterEditor<'_> {
    /// Resets the counter if its value is zero, and all its runs belong to this replica or satisfy `is_writer`.
    pub(crate) fn drop_undone(&self, is_writer: &dyn Fn(crate::dot::ReplicaId) -> bool) {
        let seen = self.runs.seen();
        let is_own = |writer| writer == self.runs.tx.replica() || is_writer(writer);
        if net(seen.totals()) == 0 && seen.newest().all(|record| is_own(record.run.replica)) {
            self.runs.reset();
        }
    }
}

/// Returns whether the steps up to a record that the change added have survived all resets.
fn still_counts(change: &Change<'_, Runs>, seen: &Lists, added: &Record) -> bool {
    let run = change.name(added.run);
    // A later removal takes restored increments first, because they are at the start of their new run.
    let count = if run == added.run { added.tally.count } else { 1 };
    seen.newest().any(|record| record.run == run) && seen.longest_taken(run).count < count
}

/// Returns the runs that an undo can remove entirely. The counter then disappears if the change created it.
///
/// `amount` is the sum of the change.
fn whole_runs(
    change: &Change<'_, Runs>,
    [added, removed, seen]: [&Lists; 3],
    amount: i128,
) -> Option<Vec<Dot>> {
    let is_taken = |record: &Record| record.tally.count <= seen.longest_taken(record.run).count;
    if added.runs.is_empty() {
        return None;
    }
    let are_old_runs_over = removed.is_empty()
        || removed.newest().all(|old| is_taken(old) && last_of_run(&added.runs, old.run).is_some());
    if !are_old_runs_over {
        return None;
    }
    let shown = || seen.newest().filter(|record| !is_taken(record));
    let is_first = added.runs.iter().any(|record| change.is_first(record.dot, false));
    let runs: Vec<&Record> = if is_first && shown().all(|record| change.is_writer(record.run.replica)) {
        // Later changes and their undos can be in other runs, for example after a restart.
        shown().collect()
    } else {
        shown().filter(|record| last_of_run(&added.runs, record.run).is_some()).collect()
    };
    let totals = sum(runs.iter().map(|record| record.tally.without(seen.longest_taken(record.run))));
    if runs.is_empty() || net(totals) != amount {
        return None;
    }
    Some(runs.iter().map(|record| record.run).collect())
}

/// Returns the sums of the added or the removed side of an undo step. If unrecorded changes have interrupted a merged
/// step, each side has one tally for each part of that step.
fn totals(side: &Lists, added: &Lists) -> Amounts {
    let is_part = |pair: &&[Record]| pair[0].run == pair[1].run && of_run(&added.runs, pair[0].run).len() > 1;
    let earlier = side.runs.windows(2).filter(is_part).map(|pair| pair[0].tally.without(Tally::default()));
    sum(earlier.chain([side.totals()]))
}

fn lists(runs: Option<&Runs>) -> Lists {
    runs.map_or_else(Lists::default, |runs| runs.read(None, Lists::new))
}

/// Undoes a change of a bounded counter: adds back subtracted units, or subtracts added ones as far as the local escrow
/// rights allow.
pub(super) fn take_back_rights(editor: &BoundedCounterEditor<'_>, change: &Change<'_, BoundedCounter>) {
    let totals = |counter: Option<&BoundedCounter>| counter.map_or((0, 0), BoundedCounter::totals);
    let (made, used) = totals(change.added());
    let (old_made, old_used) = totals(change.removed()).max(totals(change.withheld()));
    let made = made.saturating_sub(old_made);
    let used = used.saturating_sub(old_used);
    let amount = |amount: u128| u64::try_from(amount).unwrap_or(u64::MAX);
    if used >= made {
        editor.add(amount(used - made));
    } else if editor.sub(amount((made - used).min(editor.value()))).is_err() {
        // The failed subtraction has recorded the shortfall, so that the node can request those rights.
        let sold = editor.sub(amount(editor.rights()));
        debug_assert!(sold.is_ok(), "the replica has the rights");
    }
}
