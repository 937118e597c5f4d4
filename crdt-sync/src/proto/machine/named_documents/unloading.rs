//! Evicts an idle document from memory: its size, the conditions, and the state that outlives its machine.

use crate::proto::escrow::PredecessorRights;
use crate::proto::machine::Machine;
use crate::proto::state::Writer;

/// The memory of a loaded document without data, in bytes: its machine, its part of the driver, and the allocator's overhead.
const BASE_MEMORY: usize = 18 << 10;
/// The further memory for each peer with which the document is open.
const PEER_MEMORY: usize = 2_560;

/// The replica id, and the escrow rights of earlier incarnations, while a document is evicted. Both are moved, and
/// never copied or stored (I7).
pub(crate) struct ParkedWriter {
    writer: Writer,
    inherited: Option<Box<PredecessorRights>>,
}

impl Machine {
    /// Returns whether the document can be evicted: the store has everything, and nothing depends on this machine.
    /// Escrow rights depend on it if the store does not list the incarnations that hold them.
    pub(crate) fn can_evict(&self) -> bool {
        let is_busy = self.state.is_frozen() || self.state.is_saving() || self.escrow().blocks_eviction();
        let has_state = self.storage.has_state(self.state.generation());
        let is_stored = has_state && self.is_stored() && self.roster.is_saved();
        !is_busy && self.peers.is_empty() && is_stored
    }

    /// Returns about how much memory the machine takes, in bytes.
    pub(crate) fn memory(&self) -> usize {
        BASE_MEMORY + self.rough_memory() + self.state.doc().heap_bytes()
    }

    /// Returns the part of [`memory`](Self::memory) that is known without reading entries. A document does not count the
    /// content of its strings, so its size in the store stands for that.
    pub(crate) fn rough_memory(&self) -> usize {
        let data = self.state.log().bytes() + self.state.doc().pending_bytes() + self.storage.stored_bytes();
        // With peers, the measured heap is larger by about one copy of the log.
        let in_transit = if self.peers.is_empty() { 0 } else { self.state.log().bytes() };
        data + in_transit + PEER_MEMORY * self.peers.len()
    }

    /// Takes the replica id out of a machine that is being evicted.
    pub(crate) fn park_writer(&mut self) -> Option<ParkedWriter> {
        let inherited = self.escrow.park();
        Some(ParkedWriter { writer: self.state.take_writer()?, inherited })
    }

    /// Continues to write under the replica id of an earlier machine. Returns `false` if the document lacks a write of that
    /// id, whose dots would then be used twice (I7).
    pub(crate) fn resume(&mut self, parked: ParkedWriter) -> bool {
        let resumes = self.state.resume(parked.writer);
        if resumes {
            self.escrow_mut().after_reload(parked.inherited);
        }
        resumes
    }
}
