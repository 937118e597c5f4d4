//! Counters that can be set.
//!
//! A counter's value is its latest *start value* plus the additions that no `set` has seen. For example, `set(10)` and
//! a concurrent `add(1)` give 11.
//!
//! A start value is a plain integer, or a metadata note together with an increment of the same amount. So the
//! increments alone give the same number, unless two start values are concurrent.

use alloc::vec::Vec;

use super::node::notes::{self, Note, Notes, RECEIPT, START};
use super::node::register::Atom;
use super::{Error, Json, JsonEditor, Kind};
use crate::clock::Stamp;
use crate::counter::PnCounter;
use crate::register::{Latest, Stamped};
use crate::view::{Change, Crdt, Place};

/// Returns the latest start value, minus the increments of all start values. A plain integer counts as a start value
/// only if the document hides fragments, because older stored documents must keep their values.
fn offset(atoms: &[&Stamped<Atom>], starts: &[&Note], hides_fragments: bool) -> i128 {
    let atoms = if hides_fragments { atoms } else { &[] };
    let plain = atoms.iter().filter_map(|atom| Some((atom.stamp, atom.value.integer()?)));
    let noted = starts.iter().map(|start| (start.stamp, notes::number(start)));
    plain.chain(noted.clone()).max().map_or(0, |(_, start)| start)
        - noted.map(|(_, start)| start).sum::<i128>()
}

/// Returns the total that duplicate executions of one addition have contributed.
fn duplicate_amount<'a>(receipts: impl Iterator<Item = &'a Note>) -> i128 {
    receipts.skip(1).map(notes::number).sum()
}

impl Json {
    /// Returns the value of a counter.
    pub(super) fn count(&self) -> i128 {
        let added = self.parts().and_then(|parts| parts.count.get()).map_or(0, PnCounter::value);
        let atoms: Vec<_> = self.register().inner.iter().collect();
        let starts: Vec<_> = self.notes_on(START).collect();
        let receipts = self.indexed_notes(RECEIPT);
        let duplicates: i128 = receipts.map(|(_, cell)| duplicate_amount(cell.iter())).sum();
        added.saturating_add(offset(&atoms, &starts, self.hides_fragments()) - duplicates)
    }
}

impl JsonEditor<'_> {
    /// Adds to a counter or a [bounded counter](Kind::Stock). The amount can be negative. A plain integer becomes a
    /// counter, and so does a node without a value.
    ///
    /// # Errors
    /// If this node has a value of another kind. If a bounded counter has too few units, or this replica lacks the
    /// escrow rights to them.
    pub fn add(&self, amount: i64) -> Result<(), Error> {
        let plain = self.value.inner.read(|seen| Some((seen.first()?.stamp, seen.first()?.value.integer()?)));
        match (self.kind(), plain, self.declared_kind()) {
            (Some(Kind::Stock), ..) | (None, _, Some(Kind::Stock)) => return self.add_to_stock(amount),
            // Do not convert the value: each replica would create a bounded counter with rights to all units.
            (Some(found), _, Some(needed @ Kind::Stock)) => return Err(Error::Kind { found, needed }),
            (Some(Kind::Value), Some((stamp, start)), _) => {
                // Keep the old timestamp, so that a concurrent write wins as it would against the integer.
                self.reset_counter(stamp, start);
                self.increment_by(amount.into());
            }
            (Some(Kind::Counter), ..) => {
                self.ensure_kind(Atom::Counter);
                self.increment_by(amount.into());
            }
            _ => {
                self.declare(Atom::Counter)?;
                self.increment_by(amount.into());
            }
        }
        self.write_receipt(amount.into());
        Ok(())
    }

    /// Records the amount that an idempotent request has added, so that reads can detect a duplicate execution.
    pub(super) fn write_receipt(&self, amount: i128) {
        // An amount of zero needs no receipt, but uses up its step too.
        if let Some(step) = self.next_step()
            && amount != 0
        {
            let stamp = self.stamp_of_run().unwrap_or_else(|| self.tx.stamp(None));
            self.write_note(self.unused_topic(notes::receipt_topic(step)), stamp, amount);
        }
    }

    /// Makes this node a counter with this value. Additions that this replica has not seen count on top of it.
    pub(super) fn assign_count(&self, number: i128) {
        if self.kind() != Some(Kind::Counter) || self.count() != number {
            return self.reset_counter(self.stamp(), number);
        }
        self.remove_content_except(Kind::Counter);
        if self.value.inner.read(|seen| seen.iter().any(|seen| seen.value != Atom::Counter) && seen.len() > 1)
        {
            self.reset_counter(self.stamp(), number);
        }
    }

    fn reset_counter(&self, stamp: Stamp, number: i128) {
        self.remove_content_except(Kind::Value);
        self.write_stamped(stamp, Atom::Counter);
        self.write_note(START, stamp, number);
        self.increment_by(number);
    }

    fn increment_by(&self, amount: i128) {
        let count = self.count.open();
        let size = amount.unsigned_abs() as u64;
        if amount < 0 { count.sub(size) } else { count.add(size) }
    }

    /// Returns the value of a counter, including the changes of this edit.
    pub(super) fn count(&self) -> i128 {
        let receipts = self.base.into_iter().flat_map(|base| base.indexed_notes(RECEIPT));
        let duplicates: i128 = receipts
            .map(|(topic, _)| self.note(topic).read(|seen| duplicate_amount(seen.iter().copied())))
            .sum();
        let hides = self.hides_fragments();
        let offset =
            self.value.inner.read(|atoms| self.note(START).read(|starts| offset(atoms, starts, hides)));
        self.count.open().value().saturating_add(offset - duplicates)
    }

    /// Removes the start values and the receipts, which describe the increments.
    pub(super) fn remove_number_notes(&self) {
        // Avoid the scan if possible: a root map has no receipts, but many other notes.
        if !self.count.is_untouched() || !self.stocks.is_untouched() {
            self.remove_notes(|topic| *topic == START || notes::subject(*topic) == RECEIPT);
        } else if !self.notes.is_untouched() {
            self.note(START).clear();
        }
    }

    /// Undoes changes to the start value. Other notes stay, because they record past requests.
    pub(super) fn undo_start_value(&self, change: &Change<'_, Notes>) {
        let change = change.part(|notes| notes.get(&START));
        if !change.is_empty() {
            Place::<Note, Latest>::take_back(&self.note(START), &change);
        }
    }
}
