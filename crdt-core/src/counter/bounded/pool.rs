//! The pool: units that count towards the value, but belong to no replica until one draws them.
//!
//! The writer of a draw goes into a negative balance, as in a takeover. Versions that do not know the pool therefore
//! still compute correct balances.

use super::records::Totals;
use super::{BoundedCounterEditor, POOL};
use crate::dot::ReplicaId;

impl BoundedCounterEditor<'_> {
    /// Changes this edit's contribution to the pool from `before` to `after` units.
    pub(crate) fn pool(&self, before: u64, after: u64) {
        for to in [None, Some(POOL)] {
            self.rewrite(to, |totals| Totals {
                added: totals.added.saturating_sub(before.into()).saturating_add(after.into()),
                ..totals
            });
        }
    }

    /// Transfers units from the pool to a replica. The writer's id must have no other use, because its balance goes
    /// negative.
    pub(crate) fn draw(&self, to: ReplicaId, units: u64) {
        self.add_to_totals(Some(to), Totals::added(units.into()));
    }
}
