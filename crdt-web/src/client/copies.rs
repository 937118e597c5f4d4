//! Change events, undo and saved copies of a client.

use crdt_core::codec::Wire;
use crdt_core::inspect::UndoStep;
use crdt_core::{Delta, Journal};
use crdt_sync::proto::{Now, UpdateError};

use super::Client;

impl<T: Wire> Client<T> {
    /// Returns the changes since the last call. The first call starts the journal, and returns `None`.
    pub fn take_journal(&mut self) -> Option<Journal<T>> {
        self.engine.take_journal()
    }

    /// Works like [`update`](Client::update), and also returns the step for undo logs.
    ///
    /// # Errors
    /// As [`update`](Client::update).
    pub fn update_as_step(
        &mut self,
        now: Now,
        is_undo: bool,
        edit: &mut dyn FnMut(T::Editor<'_>) -> bool,
    ) -> Result<UndoStep<T>, UpdateError> {
        let now = self.engine_time(now);
        let written = self.engine.update_as_step(now, is_undo, edit)?;
        self.write_token = self.engine.token();
        self.record_edit();
        Ok(written.value)
    }

    /// Fills a client that will never have a link or a store: see [`Engine::load_saved`](crdt_sync::proto::Engine::load_saved).
    #[cfg(target_arch = "wasm32")]
    pub(crate) fn load(
        &mut self,
        now: Now,
        bytes: &[u8],
        progress: &mut dyn FnMut(),
    ) -> Result<bool, crdt_core::codec::DecodeError> {
        let now = self.engine_time(now);
        self.engine.load_saved(now, bytes, progress)
    }

    /// Merges a saved copy of the document. The node gets its new part as a change of this replica.
    ///
    /// # Errors
    /// As [`update`](Client::update).
    pub fn import(&mut self, now: Now, delta: Delta<T>) -> Result<(), UpdateError> {
        let now = self.engine_time(now);
        // The entries have other writers' ids, so a validating host must receive them through `Rebuild::Conversion`.
        self.set_validated(false);
        self.engine.import(now, delta)?;
        self.write_token = self.engine.token();
        Ok(())
    }
}
