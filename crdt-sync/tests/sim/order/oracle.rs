//! A ledger whose sum is 0, and an oracle that knows each booking with its causal dependencies.

use std::collections::BTreeMap;

use crdt_core::clock::CausalContext;
use crdt_core::{Crdt, Dot, OrMap, PnCounter};
use crdt_sync::proto::Written;
use crdt_sync::sim::SimRng;
use rand::RngExt;

pub(super) type Ledger = OrMap<u8, PnCounter>;

const ACCOUNTS: u8 = 4;

/// An amount that moves between two accounts in one update.
#[derive(Clone, Copy)]
pub(super) struct Booking {
    from: u8,
    to: u8,
    amount: u64,
}

pub(super) fn book(ledger: &<Ledger as Crdt>::Editor<'_>, rng: &mut SimRng) -> Booking {
    let from = rng.random_range(0..ACCOUNTS);
    let to = (from + rng.random_range(1..ACCOUNTS)) % ACCOUNTS;
    let amount = rng.random_range(1..100);
    ledger.entry(&from).sub(amount);
    ledger.entry(&to).add(amount);
    Booking { from, to, amount }
}

#[derive(Default)]
pub(super) struct Oracle {
    /// Each booking with the version vector of its writer just before.
    bookings: BTreeMap<Dot, (Booking, CausalContext)>,
}

impl Oracle {
    pub(super) fn record(&mut self, past: CausalContext, written: &Written<Booking>) {
        let update = written.update.expect("a booking changes the ledger");
        self.bookings.insert(update, (written.value, past));
    }

    /// Checks that a replica has the past of each of its updates, and shows exactly their balances.
    pub(super) fn check(&self, vector: &CausalContext, ledger: &Ledger) -> Result<(), String> {
        let sum: i128 = ledger.iter().map(|(_, account)| account.value()).sum();
        if sum != 0 {
            return Err(format!("the sum is {sum}"));
        }
        let mut balances = [0; ACCOUNTS as usize];
        for (update, (booking, past)) in &self.bookings {
            if !vector.contains(*update) {
                continue;
            }
            if !vector.is_superset(past) {
                return Err(format!("{update:?} shows before {:?}", past.difference(vector)));
            }
            balances[usize::from(booking.from)] -= i128::from(booking.amount);
            balances[usize::from(booking.to)] += i128::from(booking.amount);
        }
        let shown: Vec<i128> =
            (0..ACCOUNTS).map(|key| ledger.get(&key).map_or(0, PnCounter::value)).collect();
        if shown != balances {
            return Err(format!("the balances are {shown:?}, not {balances:?}"));
        }
        Ok(())
    }
}
