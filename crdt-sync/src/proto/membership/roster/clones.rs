//! Other starts that continued from copies of this node's store.

use std::collections::BTreeSet;

use crdt_core::ReplicaId;

/// The replica ids of these starts.
#[derive(Debug, Default)]
pub(in crate::proto) struct Clones {
    /// Those that may still run.
    pub(in crate::proto) running: BTreeSet<ReplicaId>,
    /// Those that never run again, as an operator has said.
    pub(in crate::proto) ended: BTreeSet<ReplicaId>,
}

impl Clones {
    pub(in crate::proto) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.ended.is_empty()
    }

    /// Notes that none of them runs again. Returns whether that is news.
    pub(in crate::proto) fn end(&mut self) -> bool {
        let is_news = !self.running.is_empty();
        self.ended.append(&mut self.running);
        is_news
    }
}
