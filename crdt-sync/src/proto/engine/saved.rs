//! Loads a saved copy into an engine without peers.

use crdt_core::codec::{DecodeError, Wire};

use super::Engine;
use crate::proto::time::Now;

impl<T: Wire> Engine<T> {
    /// Tries to load a saved copy into an empty document. If it returns `false`, use [`import`](Self::import).
    ///
    /// This avoids a decoded delta, which is larger than the document. The content gets no update id, so the engine
    /// must never have a peer or a store. `progress` runs for each entry with a timestamp.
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
