//! Other incarnations that started from copies of this node's store. They could spend the same escrow rights.

use std::collections::BTreeSet;

use crdt_core::ReplicaId;

/// The replica ids of the cloned incarnations.
#[derive(Debug, Default)]
pub(in crate::proto) struct Clones {
    /// The clones that may still be running.
    pub(in crate::proto) running: BTreeSet<ReplicaId>,
    /// The clones that an operator has declared permanently stopped.
    pub(in crate::proto) ended: BTreeSet<ReplicaId>,
}

impl Clones {
    pub(in crate::proto) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.ended.is_empty()
    }

    /// Marks all clones as permanently stopped. Returns whether anything changed.
    pub(in crate::proto) fn end(&mut self) -> bool {
        let has_changed = !self.running.is_empty();
        self.ended.append(&mut self.running);
        has_changed
    }
}
