//! Numbers that never fall below zero.

use alloc::vec::Vec;

use super::node::notes;
use super::node::register::Atom;
use super::{Error, Json, JsonEditor, Kind};
use crate::counter::{BoundedCounter, BoundedCounterEditor};

/// Returns the id of a stock.
fn id(atom: &Atom) -> Option<u64> {
    if let Atom::Stock(id) = atom { Some(*id) } else { None }
}

/// Returns the ids of the stocks among these values, each once. Stocks that were created at the same time add up.
fn ids<'a>(atoms: impl Iterator<Item = &'a Atom>) -> Vec<u64> {
    let mut ids: Vec<u64> = atoms.filter_map(id).collect();
    crate::sort::ascending(&mut ids);
    ids.dedup();
    ids
}

fn total(units: impl Iterator<Item = u128>) -> i128 {
    i128::try_from(units.fold(0, u128::saturating_add)).unwrap_or(i128::MAX)
}

impl Json {
    /// Returns the number of a stock.
    pub(super) fn units(&self) -> i128 {
        let stocks = self.parts().and_then(|parts| parts.stocks.get());
        let ids = ids(self.held().inner.iter().map(|written| &written.value));
        total(ids.iter().filter_map(|id| stocks?.get(id)).map(BoundedCounter::value))
    }
}

impl<'a> JsonEditor<'a> {
    fn stocks(&self) -> Vec<BoundedCounterEditor<'a>> {
        let ids = self.value.inner.read(|seen| ids(seen.iter().map(|written| &written.value)));
        ids.iter().map(|id| self.stocks.open().entry(id)).collect()
    }

    /// Returns the number of a stock.
    pub(super) fn units(&self) -> i128 {
        total(self.stocks().iter().map(BoundedCounterEditor::value))
    }

    /// Replaces the value here by a new stock. This replica has all its rights.
    pub(super) fn create_stock(&self, units: i128) -> Result<(), Error> {
        let units = u64::try_from(units).map_err(|_| Error::Declared { kind: Kind::Stock })?;
        self.remove_content_except(Kind::Value);
        let writer = self.tx.replica().as_u128();
        let id = notes::hash_of(&[(writer >> 64) as u64, writer as u64, self.tx.next_seq()]);
        self.write(Atom::Stock(id));
        self.stocks.open().entry(&id).add(units);
        Ok(())
    }

    pub(super) fn add_to_stock(&self, amount: i64) -> Result<(), Error> {
        let (stocks, asked, units) = (self.stocks(), amount.unsigned_abs(), self.units());
        match stocks.first() {
            _ if units < -i128::from(amount) => return Err(Error::SoldOut { asked, units: units as u64 }),
            None => return self.create_stock(amount.into()),
            Some(first) if amount >= 0 => {
                first.add(asked);
                return Ok(());
            }
            Some(_) => {}
        }
        let small = |units: u128| u64::try_from(units).unwrap_or(u64::MAX);
        let held = stocks.iter().map(|stock| small(stock.rights())).fold(0, u64::saturating_add);
        let (mut rest, mut lacking) = (asked, asked.saturating_sub(held));
        for stock in &stocks {
            let own = small(stock.rights()).min(rest);
            let more = small(stock.value()).saturating_sub(own).min(lacking);
            // A refused subtraction writes nothing, and makes a node ask its peers for rights.
            if held >= asked || more > 0 {
                _ = stock.sub(own + more);
            }
            (rest, lacking) = (rest - own, lacking - more);
        }
        if held >= asked { Ok(()) } else { Err(Error::Rights { asked, held }) }
    }

    /// Removes the entries of all stocks here. Their ids are never used again.
    pub(super) fn remove_stocks(&self) {
        if !self.stocks.is_untouched() {
            self.stocks.open().iter().for_each(|(_, stock)| stock.discard());
        }
    }
}
