//! The pool: units that count towards the value, but belong to no replica until one draws them.
//!
//! The writer of a draw goes into a negative balance, as in a takeover. Versions that do not know the pool therefore
//! still compute correct balances.

use super::{BoundedCounterEditor, POOL};
use crate::dot::ReplicaId;

impl BoundedCounterEditor<'_> {
    /// Changes this edit's contribution to the pool from `before` to `after` units.
    pub(crate) fn pool(&self, before: u64, after: u64) {
        for to in [None, Some(POOL)] {
            self.rewrite(to, |(total, used)| {
                (total.saturating_sub(before.into()).saturating_add(after.into()), used)
            });
        }
    }

    /// Transfers units from the pool to a replica. The writer's id must have no other use, because its balance goes
    /// negative.
    pub(crate) fn draw(&self, to: ReplicaId, units: u64) {
        self.add_to_totals(Some(to), (units.into(), 0));
    }
}
