//! Undo for counters, which reverts a change by adding its inverse.

use alloc::vec::Vec;

use super::bounded::{BoundedCounter, BoundedCounterEditor};
use super::pn::net;
use super::records::{Lists, Record, Runs, last_of_run, records_of_run, restore_marker_test, sum};
use super::runs::{Amounts, RunsEditor, Tally};
use crate::dot::Dot;
use crate::view::Change;

impl RunsEditor<'_> {
    /// Adds the inverse of a change, unless a reset has already removed the change. A grow-only counter keeps its
    /// increments, unless the undo removes their key or list item.
    pub(super) fn take_back(self, change: &Change<'_, Runs>, can_fall: bool) {
        let mut added = to_lists(change.added());
        let mut removed = to_lists(change.removed());
        if !can_fall && change.drops_grow_only() {
            self.remove_recorded_runs(change, &added, &removed);
            removed.runs.retain(|old| last_of_run(&added.runs, old.run).is_none());
            added.runs.clear();
        }
        let seen = self.visible_records();
        if let Some(withheld) = change.withheld().filter(|withheld| !withheld.is_bottom()) {
            // These removed increments must not be restored. A continued run still needs its old tally to compute the
            // difference.
            removed = to_lists(Some(withheld));
            removed.runs.retain(|old| last_of_run(&added.runs, old.run).is_some());
        }
        let competing = self.competing_removals(change, &added, &seen, &mut removed);
        if !added.runs.is_empty() && !added.newest().any(|record| survives_resets(change, &seen, record)) {
            return;
        }
        let written = side_totals(&added, &added);
        let replaced = side_totals(&removed, &added);
        let increase = written.plus.saturating_add(replaced.minus);
        let decrease = written.minus.saturating_add(replaced.plus);
        if increase > decrease && !can_fall {
            return;
        }
        let amount = net(Amounts { plus: increase, minus: decrease });
        if let Some(runs) = removable_runs(change, [&added, &removed, &seen], amount) {
            for run in runs {
                self.remove_run(&seen, run);
            }
            return;
        }
        // Restore steps even if they sum to zero. They keep a counter in its map, and other undo steps refer to their
        // runs.
        let has_steps = !removed.is_empty() || !added.runs.is_empty();
        let is_zero = can_fall && increase == decrease && has_steps;
        let inverse = if is_zero {
            Amounts { plus: 1, minus: 1 }
        } else {
            Amounts { plus: decrease.saturating_sub(increase), minus: increase.saturating_sub(decrease) }
        };
        let new_run = if competing.is_empty() || inverse == Amounts::ZERO {
            // If the change replaced increments by an equal sum, the change's run represents them from now on.
            self.step(inverse).or_else(|| added.runs.last().map(|record| change.current_run_id(record.run)))
        } else {
            Some(self.restore(&seen, inverse, &competing))
        };
        let Some(new_run) = new_run else { return };
        if !can_fall && removed.newest().any(|old| !change.has_recorded(old.run, old.dot.seq())) {
            self.mark_shared(change, new_run);
        }
        for record in removed.newest().filter(|old| added.newest().all(|new| new.run != old.run)) {
            change.rename_run(record.run, new_run);
        }
    }

    /// Removes the increments that the undo log has recorded, as a reset does. A run that may include unrecorded
    /// increments loses only the amount of this change.
    fn remove_recorded_runs(self, change: &Change<'_, Runs>, added: &Lists, removed: &Lists) {
        let seen = self.visible_records();
        let mut remainders = Vec::new();
        for &Record { ref run, tally, dot } in seen.newest() {
            let prefix = seen.longest_prefix(*run);
            let amount = tally.after_prefix(prefix).plus;
            let amount_in = |side: &Lists| {
                let records = side.runs.iter().filter(|record| change.current_run_id(record.run) == *run);
                sum(records.map(|record| Amounts { plus: record.tally.plus, minus: 0 })).plus
            };
            let to_remove = if change.has_recorded(*run, dot.seq()) {
                amount
            } else {
                amount_in(added).saturating_sub(amount_in(removed)).saturating_sub(prefix.plus).min(amount)
            };
            if to_remove > 0 {
                self.remove_run(&seen, *run);
                remainders.push((*run, amount - to_remove));
            }
        }
        for (old, remainder) in remainders {
            if let Some(new) = self.step(Amounts { plus: remainder, minus: 0 }) {
                change.rename_run(old, new);
                self.mark_shared(change, new);
            }
        }
    }

    /// Records that this edit has written increments into a run that the undo log did not record.
    fn mark_shared(self, change: &Change<'_, Runs>, run: Dot) {
        if let Some(newest) = last_of_run(&self.visible_records().runs, run) {
            change.mark_shared(Dot::new(run.replica, newest.dot.seq()));
        }
    }

    /// Returns the change's removals that another replica has also made, or may have made concurrently. Drops from
    /// `removed` the runs that the other replica's undo has already restored.
    ///
    /// Such an undo replaces all equal prefix records that it has seen by a single new one, so the increments are
    /// restored only once.
    fn competing_removals(
        self,
        change: &Change<'_, Runs>,
        added: &Lists,
        seen: &Lists,
        removed: &mut Lists,
    ) -> Vec<Record> {
        let mut competing = Vec::new();
        let mut restored = Vec::new();
        let is_restore_marker = restore_marker_test(&seen.runs, &seen.taken);
        for prefix in &added.taken {
            let is_local = |record: &Record| self.tx.ids().dot(record.dot) == change.added_dot(prefix.dot);
            let equal = || {
                records_of_run(&seen.taken, prefix.run)
                    .iter()
                    .filter(|record| { record.tally } == { prefix.tally })
            };
            let has_remote = equal().any(|record| !is_local(record));
            let is_collected = records_of_run(&seen.taken, prefix.run).is_empty();
            let may_have_remote =
                (is_collected || added.runs.is_empty()) && last_of_run(&removed.runs, prefix.run).is_some();
            let is_replaced = has_remote && !equal().any(is_local);
            if is_replaced || equal().any(|record| !is_local(record) && is_restore_marker(record)) {
                restored.push(prefix.run);
            } else if (has_remote || may_have_remote) && last_of_run(&seen.runs, prefix.run).is_none() {
                competing.push(*prefix);
            }
        }
        removed.runs.retain(|old| restored.binary_search(&old.run).is_err());
        competing
    }
}

#[cfg(feature = "derive")]
impl super::PnCounterEditor<'_> {
    /// Resets the counter if its value is zero, and all its runs belong to this replica or satisfy `is_writer`.
    pub(crate) fn drop_undone(&self, is_writer: &dyn Fn(crate::dot::ReplicaId) -> bool) {
        let seen = self.runs.visible_records();
        let is_local = |writer| writer == self.runs.tx.replica() || is_writer(writer);
        if net(seen.totals()) == 0 && seen.newest().all(|record| is_local(record.run.replica)) {
            self.runs.reset();
        }
    }
}

/// Returns whether the steps up to a record that the change added have survived all resets.
fn survives_resets(change: &Change<'_, Runs>, seen: &Lists, added: &Record) -> bool {
    let run = change.current_run_id(added.run);
    // A later removal takes restored increments first, because they are at the start of their new run.
    let count = if run == added.run { added.tally.count } else { 1 };
    seen.newest().any(|record| record.run == run) && seen.longest_prefix(run).count < count
}

/// Returns the runs that an undo can remove entirely. The counter then disappears if the change created it.
///
/// `amount` is the sum of the change.
fn removable_runs(
    change: &Change<'_, Runs>,
    [added, removed, seen]: [&Lists; 3],
    amount: i128,
) -> Option<Vec<Dot>> {
    let is_removed = |record: &Record| record.tally.count <= seen.longest_prefix(record.run).count;
    if added.runs.is_empty() {
        return None;
    }
    let old_runs_removed = removed.is_empty()
        || removed.newest().all(|old| is_removed(old) && last_of_run(&added.runs, old.run).is_some());
    if !old_runs_removed {
        return None;
    }
    let visible = || seen.newest().filter(|record| !is_removed(record));
    let is_first = added.runs.iter().any(|record| change.is_first(record.dot, false));
    let runs: Vec<&Record> = if is_first && visible().all(|record| change.is_writer(record.run.replica)) {
        // Later changes and their undos can be in other runs, for example after a restart.
        visible().collect()
    } else {
        visible().filter(|record| last_of_run(&added.runs, record.run).is_some()).collect()
    };
    let totals = sum(runs.iter().map(|record| record.tally.after_prefix(seen.longest_prefix(record.run))));
    if runs.is_empty() || net(totals) != amount {
        return None;
    }
    Some(runs.iter().map(|record| record.run).collect())
}

/// Returns the sums of the added or the removed side of an undo step. If unrecorded changes have interrupted a merged
/// step, each side has one tally for each part of that step.
fn side_totals(side: &Lists, added: &Lists) -> Amounts {
    let is_part =
        |pair: &&[Record]| pair[0].run == pair[1].run && records_of_run(&added.runs, pair[0].run).len() > 1;
    let earlier =
        side.runs.windows(2).filter(is_part).map(|pair| pair[0].tally.after_prefix(Tally::default()));
    sum(earlier.chain([side.totals()]))
}

fn to_lists(runs: Option<&Runs>) -> Lists {
    runs.map_or_else(Lists::default, |runs| runs.read(None, Lists::new))
}

/// Undoes a change of a bounded counter: adds back subtracted units, or subtracts added ones as far as the local escrow
/// rights allow.
pub(super) fn undo_bounded(editor: &BoundedCounterEditor<'_>, change: &Change<'_, BoundedCounter>) {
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
        let result = editor.sub(amount(editor.rights()));
        debug_assert!(result.is_ok(), "the replica has the rights");
    }
}
