//! The methods of `Node` that only `crdt-host` and the tests need.
//!
//! They are hidden from the rustdoc, and promise nothing: any release can change or remove them.

use crdt_core::{Delta, Doc, Observed, Offered};

use super::node::Node;
use crate::net::error::{NodeError, TryError};
use crate::net::replicated::Replicated;
use crate::proto::Written;

#[doc(hidden)]
impl<T: Replicated> Node<T> {
    /// Like [`read`](Self::read), but also passes whether the document contains an incomplete state transfer merged by
    /// version 0.1.4.
    pub fn read_with_partial<R>(&self, read: impl FnOnce(&Doc<T>, bool) -> R) -> Result<R, NodeError> {
        self.read_engine(|engine| read(engine.doc(), engine.erased().has_old_fragment()))
    }

    /// Edits the document like [`try_update_observed`](Node::try_update_observed), if a rule accepts the change. The rule gets
    /// the present document.
    ///
    /// # Errors
    /// As [`try_update_if`](Node::try_update_if).
    pub fn try_update_observed_if<R, E>(
        &self,
        observed: &Observed,
        edit: impl FnOnce(T::Editor<'_>) -> Result<R, E>,
        rule: impl FnOnce(&Offered<'_, T>, &Doc<T>) -> Result<(), E>,
    ) -> Result<Written<R>, TryError<E>> {
        Ok(self.write(|engine, now| engine.try_update_if(now, Some(observed), edit, rule))??)
    }

    /// Withholds the next update from peers until it is durable, so that a crash loses it everywhere or nowhere.
    pub fn withhold_next_update(&self) -> Result<(), NodeError> {
        self.write(|engine, _| engine.erased_mut().withhold_next_update())
    }

    /// Writes initial content like [`initialize`](Node::initialize), if a rule accepts it.
    ///
    /// # Errors
    /// As [`try_update_if`](Node::try_update_if).
    pub fn initialize_if<E>(
        &self,
        content: Delta<T>,
        rule: impl FnOnce(&Offered<'_, T>, &Doc<T>) -> Result<(), E>,
    ) -> Result<Written<()>, TryError<E>> {
        Ok(self.write(|engine, now| engine.initialize_if(now, content, rule))??)
    }
}
