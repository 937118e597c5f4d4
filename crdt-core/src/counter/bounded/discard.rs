//! The end of a counter whose name is never used again.

use super::BoundedCounterEditor;

impl BoundedCounterEditor<'_> {
    /// Removes the entries that the edit sees. The rest no longer adds up, so nothing may read this counter again.
    pub(crate) fn discard(&self) {
        for record in self.seen().records {
            self.tx.supersede(record.dot);
            self.scratch.ledger.borrow_mut().remove(record.dot);
        }
    }
}
