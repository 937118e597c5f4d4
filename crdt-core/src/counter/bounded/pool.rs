//! Units that count, but belong to no replica until one draws them.
//!
//! The writer of a draw pays with a negative balance, as in a takeover. So every version computes the right balances.

use super::{BoundedCounterEditor, POOL};
use crate::dot::ReplicaId;

impl BoundedCounterEditor<'_> {
    /// Changes the units that this edit adds to the pool from one number to another.
    pub(crate) fn pool(&self, before: u64, after: u64) {
        for to in [None, Some(POOL)] {
            self.rewrite(to, |(total, used)| {
                (total.saturating_sub(before.into()).saturating_add(after.into()), used)
            });
        }
    }

    /// Gives units of the pool to a replica. The id of the writer must have no other use.
    pub(crate) fn draw(&self, to: ReplicaId, units: u64) {
        self.grow(Some(to), (units.into(), 0));
    }
}
