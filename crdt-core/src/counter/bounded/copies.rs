//! Keeps the changes of a replica that edits several copies of a counter. `replica/accounts.rs` has the rules.

use alloc::vec::Vec;

use super::BoundedCounterEditor;
use super::records::{Line, Lines, Totals};
use crate::dot::{Dot, ReplicaId};
use crate::replica::{Bookings, Debits};

impl Lines {
    /// Returns the dots of the entries that credit or debit a replica.
    fn dots_of(&self, replica: ReplicaId) -> impl Iterator<Item = Dot> + '_ {
        let records = self
            .records
            .iter()
            .filter(move |record| record.line.of == replica || record.line.to == Some(replica));
        records.map(|record| Dot::new(record.line.of, record.dot.seq()))
    }

    /// Returns the rights that a replica has spent or transferred.
    fn debits(&self, replica: ReplicaId) -> u128 {
        let own = self.newest().filter(|record| record.line.of == replica);
        own.map(
            |record| if record.line.to.is_some() { record.totals.added } else { record.totals.subtracted },
        )
        .fold(0, u128::saturating_add)
    }
}

impl BoundedCounterEditor<'_> {
    /// Works like [`add_to_totals`](Self::add_to_totals), but continues no total that another copy may have continued.
    pub(super) fn book(&self, to: Option<ReplicaId>, amounts: Totals) {
        let Some(bookings) = self.bookings() else { return self.add_to_totals(to, amounts) };
        if amounts == Totals::ZERO {
            return;
        }
        let writer = self.tx.replica();
        match bookings.side {
            None => self.add_to_totals(to, amounts),
            // The side account gives each new right to the writer, and takes each spent one from it.
            Some((side, _)) => {
                let is_addition = to.is_none() && amounts.added > 0;
                let (giver, taker) = if is_addition { (side, writer) } else { (writer, side) };
                let units = Totals::added(amounts.added + amounts.subtracted);
                self.rewrite_line(Line { of: side, to }, |before| before.saturating_add(amounts));
                self.rewrite_line(Line { of: giver, to: Some(taker) }, |before| before.saturating_add(units));
            }
        }
        self.remember_debits(bookings);
    }

    /// Returns the rights that the writer has spent or transferred only in other copies.
    pub(super) fn debits_elsewhere(&self) -> u128 {
        let Some((base, debits)) = self.base.zip(self.known_debits()) else { return 0 };
        debits.total.saturating_sub(base.read(|lines| lines.debits(self.tx.replica())))
    }

    /// Returns `None` if the edit tracks no other copies. The constant lets the browser's module omit this file.
    pub(super) fn bookings(&self) -> Option<&Bookings> {
        if cfg!(crdt_client_only) { None } else { self.tx.bookings }
    }

    /// Returns the writer's debits in all copies, before this edit. A counter has no id, so its entries identify it.
    fn known_debits(&self) -> Option<Debits> {
        let accounts = self.bookings().and(self.tx.accounts)?;
        self.base?.read(|lines| {
            let known = lines.dots_of(self.tx.replica()).filter_map(|dot| accounts.debits(dot));
            known.max_by_key(|debits| debits.total)
        })
    }

    /// Records the writer's debits under the old and the new entries, because another copy can have either.
    fn remember_debits(&self, bookings: &Bookings) {
        let writer = self.tx.replica();
        let lines = self.live_lines();
        let mut dots = self
            .base
            .map(|base| base.read(|lines| lines.dots_of(writer).collect::<Vec<_>>()))
            .unwrap_or_default();
        dots.extend(lines.dots_of(writer));
        let origin = self.known_debits().map_or(dots[0], |debits| debits.origin);
        let debits = Debits { origin, total: lines.debits(writer).saturating_add(self.debits_elsewhere()) };
        bookings.debits.borrow_mut().extend(dots.into_iter().map(|dot| (dot, debits)));
    }
}
