//! Bounded counters (`Kind::Stock`): numbers in a JSON document that never fall below zero.
//!
//! A replica may *sell* (subtract) only the units to which it has the escrow rights. An addition is a *delivery*. The
//! register of the node has the id of the counter. If replicas create the value concurrently, the node has several
//! counters, and its value, the *stock*, is their sum.
//!
//! A request with an idempotency key can *run* on several replicas before they synchronize, and must still count once.
//! Each run changes the counter as any other edit does, and leaves a [note](super::node::notes) for each of its
//! operations, or *steps*. A step has the same id in each run. Reads *correct* the counters from these notes:
//!
//! - Only the first run counts. A later one is *void*: its delivery gives no units, and the units of its sale return to its
//!   writer.
//! - No replica may sell the units of a delivery that can still become void.
//!
//! There are two ways to enforce the second rule:
//!
//! - On hosts, the units go into a *pool*, from which the document's replica hosts take their [shares](super::shares).
//! - Elsewhere, and while a member has not announced shares, a *hold* locks them: they are visible, but their writer can
//!   neither sell nor transfer them. The hold is removed once it is causally stable (I35), when all runs are known. Any
//!   number of members may remove it.

use alloc::vec::Vec;

use super::node::notes::{
    self, ACCEPTED, BID, HOLD, Index, Movement, OPEN, RECEIPT, SHARE, START, UNITS, Units, UnitsKey,
};
use super::node::register::Atom;
use super::{Error, Json, JsonEditor, JsonEntry, Kind};
use crate::clock::{CausalContext, Stamp};
use crate::counter::{BoundedCounterEditor, Correction, POOL, PnCounter};
use crate::doc::{Delta, Doc};
use crate::dot::ReplicaId;
use crate::view::{Crdt, KeyedRun, LocalDot, Place};

/// The timestamp of the notes of a pooled delivery. It is constant, because the order of the runs does not matter.
pub(super) const POOLED_STAMP: Stamp = Stamp::from_bits(0);
/// The id of the request that creates a document. All replicas use it, so equal creations are one delivery.
const CREATION_REQUEST: u64 = 0;
/// The error for a number of units that is negative, or exceeds 64 bits.
const OUT_OF_RANGE: Error = Error::Declared { kind: Kind::Stock };

// Edits
impl<'a> JsonEditor<'a> {
    /// Delivers units, or sells them if the amount is negative.
    pub(super) fn add_to_stock(&self, amount: i64) -> Result<(), Error> {
        let Some(request) = self.pooling_request() else { return self.change_units(amount) };
        // One edit can run several requests, and each has a delivery of its own.
        let delivery = self.context.pooled.get().filter(|delivery| delivery.request == request);
        if amount >= 0 {
            return self.deliver_to_pool(request, delivery, amount.unsigned_abs());
        }
        match delivery {
            Some(delivery) => self.sell_from_delivery(delivery, amount),
            None => self.change_units(amount),
        }
    }

    /// Sells units, or delivers them directly to this replica, bypassing the pool.
    fn change_units(&self, amount: i64) -> Result<(), Error> {
        let counters = self.counters();
        let units = amount.unsigned_abs();
        let counter = if amount < 0 {
            self.sell(&counters, units)?
        } else if let Some(first) = counters.first() {
            first.edit().add(units);
            first.id
        } else {
            self.create_stock(amount.into())?
        };

        // A request that is identified by its bytes leaves only a receipt. Its second run counts too, and is a conflict.
        match self.correctable_run().and_then(|_| self.next_step()) {
            Some(step) => self.record_units(step, counter, amount.into()),
            None => self.write_receipt(amount.into()),
        }
        Ok(())
    }

    /// Takes units from the counters in order, and returns the id of the first counter. A rejected sale takes none.
    fn sell(&self, counters: &[Counter<'_>], asked: u64) -> Result<u64, Error> {
        // `SoldOut` means that the total is too small, and `Rights` that only this replica's share is.
        let units = saturate(self.units().unsigned_abs());
        let first = match counters.first() {
            Some(first) if units >= asked => first,
            _ => return Err(Error::SoldOut { asked, units }),
        };

        let held =
            counters.iter().map(|counter| saturate(counter.edit().rights())).fold(0, u64::saturating_add);
        let shortfall = asked.saturating_sub(held);
        let mut remaining = asked;
        for counter in counters.iter().map(Counter::edit) {
            let taken = saturate(counter.rights()).min(remaining);
            // With a shortfall, this exceeds the rights in each counter. A rejected subtraction writes nothing, and
            // makes the node request rights from its peers. It must do so for each counter, because any one can have
            // the units.
            _ = counter.sub(taken + shortfall);
            remaining -= taken;
        }
        if shortfall > 0 {
            return Err(Error::Rights { asked, held });
        }
        debug_assert!(remaining == 0, "a sale with enough rights takes all its units");
        Ok(first.id)
    }

    /// Records that a step of a request has changed the counter with this id. For a delivery, also puts a hold on the
    /// units.
    fn record_units(&self, step: u64, counter: u64, amount: i128) {
        if amount == 0 {
            return;
        }
        let Some(run) = self.tx.run.get() else { return };
        let key = self.unused_units_key(UnitsKey { step, units: amount.unsigned_abs() as u64 });
        let movement = if amount < 0 { Movement::Sale } else { Movement::Delivery };
        // Use the timestamp of the claim, so that all steps have the same first run. Otherwise the sale of one run
        // could count together with the delivery of another one.
        let note = Units { movement, counter }.to_note(run.stamp);
        self.note(key.topic(UNITS)).write(note.clone());

        if movement == Movement::Delivery {
            // Without the hold, the writers of two runs could both sell these units.
            self.note(key.topic(HOLD)).write(note);
            self.stocks.open().entry(&counter).request_escrow_check();
        }
    }

    /// Creates a bounded counter for `set`.
    pub(super) fn assign_stock(&self, units: i128) -> Result<(), Error> {
        if let Some(request) = self.pooling_request() {
            let units = u64::try_from(units).map_err(|_| OUT_OF_RANGE)?;
            let delivery = self.create_pooled_stock(request, creating_step(request));
            self.resize_delivery(delivery, units);
            return Ok(());
        }
        let counter = self.create_stock(units)?;
        match self.correctable_run() {
            Some(run) => self.record_units(creating_step(run.name), counter, units),
            None => self.write_receipt(units),
        }
        Ok(())
    }

    /// Replaces this value by a new bounded counter, and returns its id. This replica gets all escrow rights.
    fn create_stock(&self, units: i128) -> Result<u64, Error> {
        let units = u64::try_from(units).map_err(|_| OUT_OF_RANGE)?;
        self.remove_content_except(Kind::Value);
        // The id comes from a new dot, so the counter inherits no rights from an earlier one at this path.
        let writer = self.tx.replica().as_u128();
        let id = Atom::marked_id(notes::hash_of(&[(writer >> 64) as u64, writer as u64, self.tx.next_seq()]));
        self.write(Atom::Stock(id));
        self.stocks.open().entry(&id).add(units);
        Ok(id)
    }

    /// Handles a `set` of an existing bounded counter. It accepts only the current value, and resolves the conflicts of
    /// the node.
    pub(super) fn assign_units(&self, number: Option<i128>) -> Result<(), Error> {
        let units = self.units();
        if number != Some(units) {
            return Err(Error::Stock { units: u64::try_from(units).unwrap_or(u64::MAX) });
        }
        // Concurrently created counters stay in the register, because they are part of the value.
        self.value.inner.retain(|written| written.value.kind() == Kind::Stock);
        match self.base.zip(self.unchecked_sum()) {
            None => self.remove_number_notes(),
            // Unchecked sales must keep counting, so resolve their conflict with a note instead of removing them.
            Some((base, sum)) if base.has_accepted(sum) => {}
            Some((_, sum)) => self.write_note(ACCEPTED, self.tx.stamp(None), sum),
        }
        Ok(())
    }

    /// Removes the counters here, with their notes. No other request uses their ids again.
    pub(super) fn remove_stocks(&self) {
        self.context.pooled.set(None);
        if self.stocks.is_untouched() {
            return;
        }
        for (_, counter) in self.stocks.open().iter() {
            counter.discard();
        }
        let subjects = [UNITS, HOLD, OPEN, SHARE, BID, notes::subject(ACCEPTED)];
        self.remove_notes(|topic| subjects.contains(&notes::subject(*topic)));
    }

    /// Returns the value of a bounded counter, including the changes of this edit.
    pub(super) fn units(&self) -> i128 {
        balance(
            self.counters().iter().map(|counter| counter.edit().totals()),
            self.unchecked_sum().unwrap_or(0),
        )
    }

    /// Returns the counter with this id.
    pub(super) fn counter(&self, id: u64) -> Counter<'a> {
        // The corrections are those from before the edit. So a request can sell units that it delivers itself: both steps
        // count, or both are void.
        let corrections = self.base.map(|base| base.corrections(id)).unwrap_or_default();
        Counter { id, stored: self.stocks.open().entry(&id), corrections }
    }

    /// Returns the counters of the stock, ascending by id.
    fn counters(&self) -> Vec<Counter<'a>> {
        let ids =
            self.value.inner.read(|register| counter_ids(register.iter().map(|written| &written.value)));
        ids.into_iter().map(|id| self.counter(id)).collect()
    }

    /// Returns the [unchecked](Json::unchecked_sum) sum from before the edit, unless the edit has removed its counter.
    fn unchecked_sum(&self) -> Option<i128> {
        let base = self.base?;
        if self.has_content(Kind::Counter) { base.unchecked_sum() } else { None }
    }

    /// Returns the current run of an idempotent request, if it writes the notes from which reads correct the counters.
    fn correctable_run(&self) -> Option<KeyedRun> {
        self.tx.run.get().filter(|run| run.holds_units)
    }
}

/// One counter of a stock in an edit.
pub(super) struct Counter<'a> {
    id: u64,
    stored: BoundedCounterEditor<'a>,
    corrections: Vec<Correction>,
}

impl Counter<'_> {
    /// Returns an editor whose rights leave out held units and void deliveries.
    pub(super) fn edit(&self) -> BoundedCounterEditor<'_> {
        self.stored.corrected(&self.corrections)
    }
}

/// The current request's delivery into the pool of one stock. It accumulates all additions of the request to that
/// stock.
#[derive(Clone, Copy)]
pub(super) struct PooledDelivery {
    /// The id of the request.
    request: u64,
    /// The id of the step that began the delivery.
    step: u64,
    /// The id of the counter whose pool has the units.
    counter: u64,
    units: u64,
}

// Deliveries into the pool
impl JsonEditor<'_> {
    /// Returns the id of the current request, if its deliveries go into the pool.
    fn pooling_request(&self) -> Option<u64> {
        // Outside hosts, and while a member has not announced shares, some replica would take none.
        if !self.tx.json.is_upgraded.get() {
            return None;
        }
        let creation = self.tx.json.creation.get().map(|_| CREATION_REQUEST);
        creation.or(self.correctable_run().map(|run| run.name))
    }

    /// Adds units to the delivery that a request has begun here, or begins one.
    fn deliver_to_pool(
        &self,
        request: u64,
        existing: Option<PooledDelivery>,
        units: u64,
    ) -> Result<(), Error> {
        // Each addition consumes a step, even if it joins a delivery, so that later steps have the same ids in each
        // run.
        let step = match self.next_step() {
            Some(step) if request != CREATION_REQUEST => step,
            _ => creating_step(CREATION_REQUEST),
        };
        let delivery = existing.unwrap_or_else(|| self.begin_delivery(request, step));
        let total = delivery.units.checked_add(units).ok_or(OUT_OF_RANGE)?;
        self.resize_delivery(delivery, total);
        Ok(())
    }

    /// Returns an empty delivery into the first counter. Creates the stock if there is none.
    fn begin_delivery(&self, request: u64, step: u64) -> PooledDelivery {
        let first = self.counters().first().map(|counter| counter.id);
        match first {
            Some(counter) => PooledDelivery { request, step, counter, units: 0 },
            None => self.create_pooled_stock(request, step),
        }
    }

    /// Replaces the value here by an empty stock, and returns an empty delivery into it.
    fn create_pooled_stock(&self, request: u64, step: u64) -> PooledDelivery {
        // The id depends only on the step, so all runs create the same counter.
        let counter = Atom::marked_id(notes::hash_of(&[step]));
        self.remove_content_except(Kind::Value);
        self.write(Atom::Stock(counter));
        PooledDelivery { request, step, counter, units: 0 }
    }

    /// Sells units in a request that has delivered some. `amount` is negative.
    fn sell_from_delivery(&self, delivery: PooledDelivery, amount: i64) -> Result<(), Error> {
        let requested = amount.unsigned_abs();
        if self.units() < requested.into() {
            // The ordinary sale reports that the stock is sold out.
            return self.change_units(amount);
        }
        // Only the excess needs this replica's rights. Sell it first, so that a rejection leaves the delivery
        // unchanged.
        if requested > delivery.units {
            self.change_units(amount.saturating_add_unsigned(delivery.units))?;
        }
        // Shrink the delivery. Otherwise the replica hosts would also take shares of the sold units.
        self.resize_delivery(delivery, delivery.units.saturating_sub(requested));
        Ok(())
    }

    /// Changes the number of units in this request's delivery.
    fn resize_delivery(&self, delivery: PooledDelivery, units: u64) {
        if units == delivery.units {
            return;
        }
        self.stocks.open().entry(&delivery.counter).pool(delivery.units, units);

        // The number of units is part of the key, so the notes move to another topic. `UNITS` makes later runs void,
        // and `OPEN` lets the replica hosts take their shares.
        let old_key = self.unused_units_key(UnitsKey { step: delivery.step, units: delivery.units });
        let new_key = self.unused_units_key(UnitsKey { step: delivery.step, units });
        let value = Units { movement: Movement::Delivery, counter: delivery.counter };
        for subject in [UNITS, OPEN] {
            self.note(old_key.topic(subject)).clear();
            if units > 0 {
                self.note(new_key.topic(subject)).write(value.to_note(POOLED_STAMP));
            }
        }
        self.context.pooled.set(Some(PooledDelivery { units, ..delivery }));
    }
}

// Reads
impl Json {
    /// Returns the value of a bounded counter.
    pub(super) fn units(&self) -> i128 {
        let counters = self.parts().and_then(|parts| parts.stocks.get());
        // Only the counters that the register names count. Others are leftovers of a removed stock.
        let ids = counter_ids(self.register().inner.iter().map(|written| &written.value));
        let totals =
            ids.iter().filter_map(|id| Some(counters?.get(id)?.corrected_totals(&self.corrections(*id))));
        balance(totals, self.unchecked_sum().unwrap_or(0))
    }

    /// Returns the void runs and the holds of the counter with this id.
    fn corrections(&self, counter: u64) -> Vec<Correction> {
        // A node has an index as soon as it has a hold, or a step with two runs.
        let Some(index) = self.note_index() else { return Vec::new() };
        let mut corrections = Vec::new();
        self.add_void_runs(index, counter, &mut corrections);
        self.add_holds(index, counter, &mut corrections);
        corrections
    }

    /// Adds a correction for each run that has changed this counter, and is not the first run of its step.
    fn add_void_runs(&self, index: &Index, counter: u64, corrections: &mut Vec<Correction>) {
        for (topic, runs) in self.indexed_notes(UNITS) {
            let units = UnitsKey::from_topic(topic).units;
            // The latest note comes first, so the last one is that of the first run.
            for (dot, run) in runs.dots().zip(runs.iter()).take(runs.len() - 1) {
                let change = Units::from_note(run);
                if change.counter != counter {
                    continue;
                }
                // The writer of a pooled delivery received no rights from it, so the units are deducted from the pool.
                let owner = if run.stamp == POOLED_STAMP { POOL } else { index.writer(dot) };
                corrections.push(match change.movement {
                    Movement::Sale => Correction::VoidSubtraction(owner, units),
                    Movement::Delivery => Correction::VoidAddition(owner, units),
                });
            }
        }
    }

    /// Adds a correction for each held delivery into this counter.
    fn add_holds(&self, index: &Index, counter: u64, corrections: &mut Vec<Correction>) {
        for (topic, holds) in self.indexed_notes(HOLD) {
            let key = UnitsKey::from_topic(topic);
            let first_run = self.note_cell(key.topic(UNITS)).and_then(|runs| runs.dots().last());
            for (dot, hold) in holds.dots().zip(holds.iter()) {
                // A later run is void already. With its hold, its writer would lose the units twice.
                let is_void = first_run.is_some_and(|first| first.replica() != dot.replica());
                if Units::from_note(hold).counter == counter && !is_void {
                    corrections.push(Correction::Hold(index.writer(dot), key.units));
                }
            }
        }
    }

    /// Calls `each` for the counters of this node in which a replica has rights, or will have them once its holds are
    /// released.
    pub(super) fn stocks_of(&self, holder: ReplicaId, each: &mut dyn FnMut(JsonEntry)) {
        let Some(counters) = self.parts().and_then(|parts| parts.stocks.get()) else { return };
        for (id, counter) in counters.iter() {
            let mut corrections = self.corrections(*id);
            corrections.retain(|correction| !matches!(correction, Correction::Hold(..)));
            counter.corrected_rights_of(holder, &corrections, &mut |at| each(JsonEntry::Stocks((*id, at))));
        }
    }

    /// Returns whether the visible value is a bounded counter with the [mark](Atom::marked_id), which wins against
    /// every concurrent value.
    pub(super) fn is_marked_stock(&self) -> bool {
        self.register().inner.first().is_some_and(|first| first.value.is_marked_stock())
    }

    /// Returns the sum that replicas added to a plain counter here, because they had not seen the marked bounded
    /// counter. No escrow rights limited these changes, so they are *unchecked*. Returns `None` if there is no such
    /// counter.
    pub(super) fn unchecked_sum(&self) -> Option<i128> {
        if !self.is_marked_stock() || !self.has_content(Kind::Counter) {
            return None;
        }
        let added = self.parts()?.count.get().map_or(0, PnCounter::value);
        // A `set` of the counter has added its number too, but is neither a sale nor a delivery.
        let starts: i128 = self.notes_on(START).map(notes::number).sum();

        let mut duplicates = 0;
        for (topic, runs) in self.notes() {
            if notes::subject(*topic) != RECEIPT {
                continue;
            }
            // A request counts once. If one of its runs has found the stock, it counts there and not here.
            let counted_here = if self.has_counterpart(*topic, runs) { 0 } else { 1 };
            duplicates += runs.iter().skip(counted_here).map(notes::number).sum::<i128>();
        }
        Some(added.saturating_sub(starts + duplicates))
    }

    /// Returns whether a `set` has resolved the conflict of this [unchecked](Self::unchecked_sum) sum.
    pub(super) fn has_accepted(&self, sum: i128) -> bool {
        self.notes_on(ACCEPTED).any(|note| notes::number(note) == sum)
    }

    /// Returns whether a bounded counter in this subtree has units that are locked until they are causally stable.
    #[doc(hidden)]
    #[must_use]
    pub fn has_held_units(&self) -> bool {
        let mut has_any = false;
        self.for_each_held_delivery(&mut |_| has_any = true);
        has_any
    }

    /// Calls `each` with the dots of the holds of each delivery, here and below.
    fn for_each_held_delivery(&self, each: &mut dyn FnMut(&mut dyn Iterator<Item = LocalDot>)) {
        let Some(parts) = self.parts() else { return };
        // Each node counts the entries of the stocks below it, so the walk skips all parts of the document without one.
        if !self.has_rights() {
            return;
        }
        for (_, holds) in self.indexed_notes(HOLD) {
            each(&mut Place::dots(holds));
        }
        let values = parts.map.get().into_iter().flat_map(|map| map.values());
        for child in values.chain(parts.list.get().into_iter().flatten()) {
            child.json.for_each_held_delivery(each);
        }
    }
}

impl Doc<Json> {
    /// Returns the part of [`collect_tombstones`](Doc::collect_tombstones) that releases held units, with about `limit`
    /// dots.
    #[doc(hidden)]
    pub fn release_units(&self, stable: &CausalContext, limit: usize) -> Delta<Json> {
        let mut released = Vec::new();
        self.for_each_held_delivery(&mut |holds| {
            let holds: Vec<_> = holds.map(|dot| self.ids().dot(dot)).collect();
            // Release the holds of a delivery together, and only when all members have each of its runs. Otherwise a
            // writer could sell units before it learns that its run is void.
            if released.len() < limit && holds.iter().all(|dot| stable.contains(*dot)) {
                released.extend(holds);
            }
        });
        crate::sort::ascending(&mut released);
        Delta::new(Vec::new(), released.into_iter().collect())
    }
}

/// Returns the id of the step in which a request creates a bounded counter with `set`.
///
/// It is not one of the [numbered steps](JsonEditor::next_step), because another run may find an existing counter and
/// write nothing. The later steps of the two runs would then have different ids.
fn creating_step(request: u64) -> u64 {
    !request
}

/// Returns the counter ids in these register values, sorted and deduplicated.
fn counter_ids<'a>(atoms: impl Iterator<Item = &'a Atom>) -> Vec<u64> {
    let mut ids: Vec<u64> =
        atoms.filter_map(|atom| if let Atom::Stock(id) = atom { Some(*id) } else { None }).collect();
    crate::sort::ascending(&mut ids);
    // Each run of a pooled creation writes the same id, and its counter must count once.
    ids.dedup();
    ids
}

/// Computes the value of a stock from the delivered and sold units of each counter, and from its
/// [unchecked](Json::unchecked_sum) sum.
fn balance(totals: impl Iterator<Item = (u128, u128)>, unchecked: i128) -> i128 {
    // Clamp only the overall difference at zero. A single counter is negative if it has sold a share of a delivery that
    // counts in another one.
    let mut delivered = 0u128;
    let mut sold = 0u128;
    for (counter_delivered, counter_sold) in totals {
        delivered = delivered.saturating_add(counter_delivered);
        sold = sold.saturating_add(counter_sold);
    }
    let units = i128::try_from(delivered.saturating_sub(sold)).unwrap_or(i128::MAX);
    // Unchecked sales have taken units. Unchecked additions give none, because no replica has rights to them.
    units.saturating_add(unchecked.min(0)).max(0)
}

fn saturate(units: u128) -> u64 {
    u64::try_from(units).unwrap_or(u64::MAX)
}
