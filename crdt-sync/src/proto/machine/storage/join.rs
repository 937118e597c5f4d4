//! The record of an unfinished join in the store, and the readiness mark. Updates alone do not show whether a join has ended, because a joining node
//! stores its local writes and a part of the cluster's log.

use crdt_core::clock::CausalContext;

use crate::proto::machine::Machine;
use crate::proto::membership::roster::stored::ReadinessMark;

impl Machine {
    pub(crate) fn readiness_mark(&self) -> Option<ReadinessMark> {
        self.roster.readiness_mark()
    }

    /// Lets the next batch store the mark.
    pub(crate) fn set_readiness_mark(&mut self, mark: ReadinessMark) {
        self.roster.set_readiness_mark(mark);
    }

    /// Returns the awaited updates, if the store has a join that has not ended.
    pub(crate) fn unfinished_join(&self) -> Option<&CausalContext> {
        self.roster.unfinished_join()
    }

    /// Returns whether the store has a join that awaited any update.
    pub(crate) fn awaits_stored_updates(&self) -> bool {
        self.unfinished_join().is_some_and(|awaited| !awaited.is_empty())
    }

    /// Lets the store record that the join has not ended, and that it awaits these updates.
    pub(crate) fn record_join(&mut self, awaited: CausalContext) {
        if self.storage.disk.is_some() {
            self.roster.set_unfinished_join(Some(awaited));
        }
    }

    /// Removes the record as soon as the current updates are durable.
    pub(crate) fn end_join(&mut self) {
        if self.unfinished_join().is_some() {
            self.storage.join_vector.get_or_insert_with(|| self.state.held().clone());
            self.clear_durable_join();
        }
    }

    pub(super) fn clear_durable_join(&mut self) {
        let Some(disk) = &self.storage.disk else { return };
        if self.storage.join_vector.take_if(|updates| disk.holds(updates)).is_some() {
            self.roster.set_unfinished_join(None);
        }
    }
}
