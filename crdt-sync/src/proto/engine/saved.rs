//! Saved copies in an engine without peers.

use crdt_core::codec::{DecodeError, Wire};

use super::Engine;
use crate::proto::time::Now;

impl<T: Wire> Engine<T> {
    /// Returns whether it has filled an empty document with a saved copy. If not, use [`import`](Self::import).
    ///
    /// This needs no decoded delta, which is larger than the document. The content gets no update id, so the engine must never
    /// have a peer or a store. `progress` runs for each entry with a stamp.
    ///
    /// # Errors
    ///
    /// If the bytes are invalid. The document then has a part of them, and the engine must be dropped.
    #[doc(hidden)]
    pub fn load_saved(
        &mut self,
        now: Now,
        bytes: &[u8],
        progress: &mut dyn FnMut(),
    ) -> Result<bool, DecodeError> {
        self.machine.load_saved(now, bytes, progress)
    }
}
