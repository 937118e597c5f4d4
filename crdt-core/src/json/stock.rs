//! Numbers that never fall below zero.
//!
//! A stock is one or more bounded counters. A request with a key changes them as any other edit does, and leaves notes from
//! which reads *correct* the counters:
//!
//! - A later run of the request is void. Its delivery gives no units, and the units of its sale return to its writer.
//! - On hosts, the units of a delivery go into a pool, from which the keepers take their [shares](super::shares).
//! - Elsewhere, and beside version 0.1.3, they are *held*: they show, but their writer can neither sell them nor give them
//!   away. The hold goes after an agreement (I35), when all runs are known. Any number of members may make that removal.

use alloc::vec::Vec;

use super::node::notes::{
    self, ACCEPTED, BID, HOLD, Movement, OPEN, RECEIPT, SHARE, START, UNITS, Units, UnitsKey,
};
use super::node::register::Atom;
use super::{Error, Json, JsonEditor, JsonEntry, Kind};
use crate::clock::{CausalContext, Stamp};
use crate::counter::{BoundedCounterEditor, Correction, POOL, PnCounter};
use crate::doc::{Delta, Doc};
use crate::dot::ReplicaId;
use crate::view::{Crdt, LocalDot, Place};

/// The stamp of the notes of a delivery into the pool. The order of its runs does not matter.
const POOLED: Stamp = Stamp::from_bits(0);
/// The step of each stock in the creation of a document. So equal creations are one delivery.
const CREATED: u64 = 0;

/// The delivery of the present request into the pool of one stock.
#[derive(Clone, Copy)]
pub(super) struct Pooled {
    request: u64,
    step: u64,
    counter: u64,
    units: u64,
}

/// Returns the ids of the stocks among these values, each once. Stocks that were created at the same time add up.
fn ids<'a>(atoms: impl Iterator<Item = &'a Atom>) -> Vec<u64> {
    let mut ids: Vec<u64> =
        atoms.filter_map(|atom| if let Atom::Stock(id) = atom { Some(*id) } else { None }).collect();
    crate::sort::ascending(&mut ids);
    ids.dedup();
    ids
}

/// Returns the sum of the counters, less the sales that have passed them by. One counter is negative if it has sold a share of
/// a delivery that counts in another one.
fn total(totals: impl Iterator<Item = (u128, u128)>, unchecked: i128) -> i128 {
    let (made, used) =
        totals.fold((0u128, 0u128), |sum, it| (sum.0.saturating_add(it.0), sum.1.saturating_add(it.1)));
    let sum = i128::try_from(made.saturating_sub(used)).unwrap_or(i128::MAX);
    sum.saturating_add(unchecked.min(0)).max(0)
}

impl Json {
    /// Returns the number of a stock.
    pub(super) fn units(&self) -> i128 {
        let stocks = self.parts().and_then(|parts| parts.stocks.get());
        let ids = ids(self.held().inner.iter().map(|written| &written.value));
        let totals = |id: &u64| Some(stocks?.get(id)?.corrected_totals(&self.corrections(*id)));
        total(ids.iter().filter_map(totals), self.unchecked().unwrap_or(0))
    }

    /// Returns the void runs and the holds of the counter with this id.
    fn corrections(&self, stock: u64) -> Vec<Correction> {
        let Some(index) = self.note_index() else { return Vec::new() };
        let mut corrections = Vec::new();
        for (topic, runs) in self.indexed_notes(UNITS) {
            let units = UnitsKey::of(topic).units;
            let later = runs.dots().zip(runs.iter()).take(runs.len() - 1);
            corrections.extend(later.filter(|(_, run)| Units::of(run).counter == stock).map(|(dot, run)| {
                let void = match Units::of(run).movement {
                    Movement::Sale => Correction::VoidSale,
                    Movement::Delivery => Correction::VoidDelivery,
                };
                void(if run.stamp == POOLED { POOL } else { index.writer(dot) }, units)
            }));
        }
        for (topic, holds) in self.indexed_notes(HOLD) {
            let key = UnitsKey::of(topic);
            let first = self.note_place(key.topic(UNITS)).and_then(|runs| runs.dots().last());
            let counts = |dot: &LocalDot| first.is_none_or(|first| first.replica() == dot.replica());
            let held = holds
                .dots()
                .zip(holds.iter())
                .filter(|(dot, hold)| Units::of(hold).counter == stock && counts(dot));
            corrections.extend(held.map(|(dot, _)| Correction::Hold(index.writer(dot), key.units)));
        }
        corrections
    }

    /// Calls `each` for the counters of this node in which a replica has rights, or will have them after its holds.
    pub(super) fn stocks_of(&self, holder: ReplicaId, each: &mut dyn FnMut(JsonEntry)) {
        for (id, stock) in
            self.parts().and_then(|parts| parts.stocks.get()).iter().flat_map(|stocks| stocks.iter())
        {
            let mut corrections = self.corrections(*id);
            corrections.retain(|correction| !matches!(correction, Correction::Hold(..)));
            stock.corrected_rights_of(holder, &corrections, &mut |at| each(JsonEntry::Stocks((*id, at))));
        }
    }

    /// Returns whether a stock with the [mark](Atom::marked_id) shows here.
    pub(super) fn is_marked_stock(&self) -> bool {
        self.held().inner.first().is_some_and(|first| first.value.is_marked_stock())
    }

    /// Returns the sum of the additions that replicas made to a counter here, because they did not know the marked stock.
    pub(super) fn unchecked(&self) -> Option<i128> {
        if !self.is_marked_stock() || !self.has(Kind::Counter) {
            return None;
        }
        let added = self.parts()?.count.get().map_or(0, PnCounter::value);
        let starts: i128 = self.notes_on(START).map(notes::number).sum();
        // A request counts once, and in the stock if one of its runs has found that.
        let receipts = self.notes().filter(|(topic, _)| notes::subject(**topic) == RECEIPT);
        let copies =
            receipts.flat_map(|(topic, runs)| runs.iter().skip(usize::from(!self.has_twin(*topic, runs))));
        Some(added.saturating_sub(starts + copies.map(notes::number).sum::<i128>()))
    }

    /// Returns whether a `set` has ended the conflict of this [unchecked](Self::unchecked) sum.
    pub(super) fn has_accepted(&self, sum: i128) -> bool {
        self.notes_on(ACCEPTED).any(|note| notes::number(note) == sum)
    }

    /// Calls `each` with the dots of the holds of each delivery, here and below.
    fn holds(&self, each: &mut dyn FnMut(&mut dyn Iterator<Item = LocalDot>)) {
        let Some(parts) = self.parts().filter(|_| self.has_rights()) else { return };
        self.indexed_notes(HOLD).for_each(|(_, holds)| each(&mut Place::dots(holds)));
        let values = parts.map.get().into_iter().flat_map(|map| map.values());
        values.chain(parts.list.get().into_iter().flatten()).for_each(|child| child.json.holds(each));
    }

    /// Returns whether a stock here or below has units that wait for an agreement.
    #[doc(hidden)]
    #[must_use]
    pub fn has_held_units(&self) -> bool {
        let mut has_any = false;
        self.holds(&mut |_| has_any = true);
        has_any
    }
}

impl Doc<Json> {
    /// Returns the part of [`collect_tombstones`](Doc::collect_tombstones) that releases held units, with about `most` dots.
    #[doc(hidden)]
    pub fn release_units(&self, stable: &CausalContext, most: usize) -> Delta<Json> {
        let mut dots = Vec::new();
        self.holds(&mut |holds| {
            let holds: Vec<_> = holds.map(|dot| self.ids().dot(dot)).collect();
            if dots.len() < most && holds.iter().all(|dot| stable.contains(*dot)) {
                dots.extend(holds);
            }
        });
        crate::sort::ascending(&mut dots);
        Delta::new(Vec::new(), dots.into_iter().collect())
    }
}

/// One counter of a stock in an edit.
pub(super) struct Counter<'a> {
    id: u64,
    stored: BoundedCounterEditor<'a>,
    corrections: Vec<Correction>,
}

impl Counter<'_> {
    pub(super) fn edit(&self) -> BoundedCounterEditor<'_> {
        self.stored.corrected(&self.corrections)
    }
}

impl<'a> JsonEditor<'a> {
    /// The corrections are those from before the edit. So a request can sell units that it delivers itself: both steps
    /// count, or both are void.
    pub(super) fn stock(&self, id: u64) -> Counter<'a> {
        let corrections = self.base.map(|base| base.corrections(id)).unwrap_or_default();
        Counter { id, stored: self.stocks.open().entry(&id), corrections }
    }

    fn stocks(&self) -> Vec<Counter<'a>> {
        let ids = self.value.inner.read(|seen| ids(seen.iter().map(|written| &written.value)));
        ids.into_iter().map(|id| self.stock(id)).collect()
    }

    fn unchecked(&self) -> Option<i128> {
        self.base.filter(|_| self.has(Kind::Counter))?.unchecked()
    }

    /// Returns the number of a stock.
    pub(super) fn units(&self) -> i128 {
        total(self.stocks().iter().map(|stock| stock.edit().totals()), self.unchecked().unwrap_or(0))
    }

    /// Replaces the value here by a new stock, and returns its id. This replica has all its rights.
    fn create_stock(&self, units: i128) -> Result<u64, Error> {
        let units = u64::try_from(units).map_err(|_| Error::Declared { kind: Kind::Stock })?;
        self.remove_content_except(Kind::Value);
        let writer = self.tx.replica().as_u128();
        let id = Atom::marked_id(notes::hash_of(&[(writer >> 64) as u64, writer as u64, self.tx.next_seq()]));
        self.write(Atom::Stock(id));
        self.stocks.open().entry(&id).add(units);
        Ok(id)
    }

    /// Creates a stock for `set`.
    pub(super) fn assign_stock(&self, units: i128) -> Result<(), Error> {
        if let Some(request) = self.pooling() {
            let units = u64::try_from(units).map_err(|_| Error::Declared { kind: Kind::Stock })?;
            self.pool(self.create_pooled(request, !request), units);
            return Ok(());
        }
        let id = self.create_stock(units)?;
        match self.tx.run.get().filter(|run| run.holds_units) {
            // Another run may find the stock and write nothing, so this takes none of the numbered steps.
            Some(run) => self.note_units(!run.name, id, units),
            None => self.write_receipt(units),
        }
        Ok(())
    }

    /// Accepts the present number of a stock, and ends its conflicts.
    pub(super) fn assign_units(&self, number: Option<i128>) -> Result<(), Error> {
        let units = self.units();
        if number != Some(units) {
            return Err(Error::Stock { units: u64::try_from(units).unwrap_or(u64::MAX) });
        }
        self.value.inner.retain(|seen| seen.value.kind() == Kind::Stock);
        match self.base.zip(self.unchecked()) {
            None => self.remove_number_notes(),
            Some((base, sum)) if base.has_accepted(sum) => {}
            Some((_, sum)) => self.write_note(ACCEPTED, self.tx.stamp(None), sum),
        }
        Ok(())
    }

    pub(super) fn add_to_stock(&self, amount: i64) -> Result<(), Error> {
        let Some(request) = self.pooling() else { return self.change_units(amount) };
        let (own, asked) =
            (self.place.pooled.get().filter(|own| own.request == request), amount.unsigned_abs());
        if amount >= 0 {
            let step = self.next_step().filter(|_| request != CREATED).unwrap_or(!CREATED);
            let first = || Some(Pooled { request, step, counter: self.stocks().first()?.id, units: 0 });
            let own = own.or_else(first).unwrap_or_else(|| self.create_pooled(request, step));
            self.pool(own, own.units.checked_add(asked).ok_or(Error::Declared { kind: Kind::Stock })?);
            return Ok(());
        }
        // A request that sells units of its own delivery delivers fewer. Otherwise the keepers would take these too.
        let Some(own) = own.filter(|_| self.units() >= asked.into()) else {
            return self.change_units(amount);
        };
        if asked > own.units {
            self.change_units(amount.saturating_add_unsigned(own.units))?;
        }
        self.pool(own, own.units.saturating_sub(asked));
        Ok(())
    }

    /// Returns the name of the request, if its deliveries go into the pool.
    fn pooling(&self) -> Option<u64> {
        let keyed = self.tx.run.get().filter(|run| run.holds_units).map(|run| run.name);
        self.tx.json.creation.get().map(|_| CREATED).or(keyed).filter(|_| self.tx.json.is_upgraded.get())
    }

    /// Replaces the value here by an empty stock, which is the same in each run.
    fn create_pooled(&self, request: u64, step: u64) -> Pooled {
        let counter = Atom::marked_id(notes::hash_of(&[step]));
        self.remove_content_except(Kind::Value);
        self.write(Atom::Stock(counter));
        Pooled { request, step, counter, units: 0 }
    }

    /// Gives the delivery of this request another number of units.
    fn pool(&self, own: Pooled, units: u64) {
        if units == own.units {
            return;
        }
        self.stocks.open().entry(&own.counter).pool(own.units, units);
        let old = self.unused_units_key(UnitsKey { step: own.step, units: own.units });
        let new = self.unused_units_key(UnitsKey { step: own.step, units });
        let delivery = Units { movement: Movement::Delivery, counter: own.counter };
        for subject in [UNITS, OPEN] {
            self.note(old.topic(subject)).clear();
            if units > 0 {
                self.note(new.topic(subject)).write(delivery.stamped(POOLED));
            }
        }
        self.place.pooled.set(Some(Pooled { units, ..own }));
    }

    /// Sells units, or delivers them to this replica.
    fn change_units(&self, amount: i64) -> Result<(), Error> {
        let (stocks, asked) = (self.stocks(), amount.unsigned_abs());
        let id = match stocks.first() {
            _ if amount < 0 => self.sell(&stocks, asked)?,
            None => self.create_stock(amount.into())?,
            Some(first) => {
                first.edit().add(asked);
                first.id
            }
        };
        match self.tx.run.get().filter(|run| run.holds_units).and_then(|_| self.next_step()) {
            Some(step) => self.note_units(step, id, amount.into()),
            None => self.write_receipt(amount.into()),
        }
        Ok(())
    }

    /// Takes units from the counters, and returns the id of the first one.
    fn sell(&self, stocks: &[Counter<'_>], asked: u64) -> Result<u64, Error> {
        let small = |units: u128| u64::try_from(units).unwrap_or(u64::MAX);
        let units = small(self.units().unsigned_abs());
        let first = stocks.first().filter(|_| units >= asked).ok_or(Error::SoldOut { asked, units })?;
        let held = stocks.iter().map(|stock| small(stock.edit().rights())).fold(0, u64::saturating_add);
        let (mut rest, lacking) = (asked, asked.saturating_sub(held));
        for stock in stocks.iter().map(Counter::edit) {
            let own = small(stock.rights()).min(rest);
            // A refused subtraction writes nothing, and makes a node ask its peers for rights. Any counter can have the
            // units that are within reach.
            _ = stock.sub(own + lacking);
            rest -= own;
        }
        if held >= asked { Ok(first.id) } else { Err(Error::Rights { asked, held }) }
    }

    /// Notes that a step of a request has changed the counter with this id, and holds the units of a delivery.
    fn note_units(&self, step: u64, id: u64, amount: i128) {
        let Some(run) = self.tx.run.get().filter(|_| amount != 0) else { return };
        let key = self.unused_units_key(UnitsKey { step, units: amount.unsigned_abs() as u64 });
        let movement = if amount < 0 { Movement::Sale } else { Movement::Delivery };
        // With the stamp of the claim, all steps have the same first run.
        let note = Units { movement, counter: id }.stamped(run.stamp);
        self.note(key.topic(UNITS)).write(note.clone());
        if amount > 0 {
            self.note(key.topic(HOLD)).write(note);
            self.stocks.open().entry(&id).draw_attention();
        }
    }

    /// Removes the entries of all stocks here. No other request uses their ids again.
    pub(super) fn remove_stocks(&self) {
        self.place.pooled.set(None);
        if !self.stocks.is_untouched() {
            self.stocks.open().iter().for_each(|(_, stock)| stock.discard());
            let subjects = [UNITS, HOLD, OPEN, SHARE, BID, notes::subject(ACCEPTED)];
            self.remove_notes(|topic| subjects.contains(&notes::subject(*topic)));
        }
    }
}
