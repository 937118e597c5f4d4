//! Copies of the document outside the engine: in a user interface, and in a file.

use crdt_core::codec::Wire;
use crdt_core::{Delta, Journal};

use super::Engine;
use crate::proto::error::UpdateError;
use crate::proto::time::Now;
use crate::proto::token::Written;

impl<T: Wire> Engine<T> {
    /// Returns the changes of the document since the last call, by own writes and by peers.
    ///
    /// The first call starts the journal and returns `None`. From then on, removed entries collect until the next call.
    pub fn take_journal(&mut self) -> Option<Journal<T>> {
        self.machine.take_journal()
    }

    /// Merges a delta that came by another way than a peer, such as a saved copy of the document. Its new part becomes
    /// an update of this node, which may exceed `max_update_bytes`.
    ///
    /// # Errors
    ///
    /// As [`update`](Self::update).
    pub fn import(&mut self, now: Now, delta: Delta<T>) -> Result<Written<()>, UpdateError> {
        self.machine.import(now, delta)
    }
}
