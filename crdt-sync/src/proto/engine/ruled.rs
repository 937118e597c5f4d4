//! Writes on an engine that a rule can refuse.

use crdt_core::codec::Wire;
use crdt_core::{Doc, Offered};

use super::Engine;
use crate::proto::error::TryUpdateError;
use crate::proto::time::Now;
use crate::proto::token::Written;

impl<T: Wire> Engine<T> {
    /// Edits the document like [`try_update`](Self::try_update), if a rule accepts the change.
    ///
    /// The rule gets the change and the document before it. An edit that fails or changes nothing does not reach the rule.
    ///
    /// # Errors
    ///
    /// The error of the closure or of the rule, or an [`UpdateError`](crate::proto::UpdateError). Nothing was written.
    pub fn try_update_if<R, E>(
        &mut self,
        now: Now,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
        rule: impl FnOnce(&Offered<'_, T>, &Doc<T>) -> Result<(), E>,
    ) -> Result<Written<R>, TryUpdateError<E>> {
        self.machine.try_update_if(now, None, edit, rule)
    }
}
