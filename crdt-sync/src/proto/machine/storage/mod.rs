//! Storage: loads a document from its store, builds the batches for the store, and tracks which updates are durable.
//!
//! This file has the durability queries and the requests for an early write. [`recovery`] loads the store, [`batches`] writes it,
//! and [`join`] records an unfinished join. A batch reads the log and the roster, and never changes the document.

mod batches;
mod join;
mod recovery;

use crdt_core::clock::CausalContext;

use super::Machine;
use crate::proto::config::StoreFormat;
use crate::proto::log::Position;
use crate::proto::persist::Disk;
use crate::proto::time::Now;
use crate::proto::token::Token;
use crate::proto::wire::vector;

/// The largest number of runs in a request to store updates. The others are stored a moment later.
const MAX_FLUSH_RUNS: u64 = 256;

impl Machine {
    pub(crate) fn assume_volatile(&mut self) {
        if let Some(disk) = &mut self.disk {
            disk.set_volatile();
        }
    }

    /// Holds back all frames until the store has written a batch. Otherwise a peer could transfer rights to an id that
    /// the next incarnation does not know. The new ids have changed the roster, so there is a batch.
    pub(crate) fn await_id_registration(&mut self) {
        self.awaits_id_registration = self.roster.is_unsaved();
    }

    /// Requests an early write, because a caller waits until everything in the token is durable.
    pub(crate) fn flush_store(&mut self, token: &Token, now: Now) {
        self.now = now.mono;
        let end = self.state.log().end();
        if let Some(disk) = self.disk.as_mut().filter(|disk| !disk.holds(token.updates())) {
            disk.request_flush(end);
        }
    }

    /// Notes that the driver calls [`ask_to_save`](Self::ask_to_save) before it waits for the store of a peer.
    /// Peers then batch this node's updates for their stores.
    pub(crate) fn will_ask_to_save(&mut self) {
        self.requests_flush = true;
    }

    /// Asks the peers to store these updates at once, because a caller waits for it.
    pub(crate) fn ask_to_save(&mut self, token: &Token, now: Now) {
        self.now = now.mono;
        for peer in self.peers.values_mut().filter(|peer| peer.is_member()) {
            peer.mark_urgent(now.mono);
            if !peer.is_live() || !peer.capabilities.requests_flush {
                continue;
            }
            let lacking = token.updates().difference(peer.updates.replicated());
            peer.queue.save.union_with(&vector::truncated(lacking, MAX_FLUSH_RUNS, MAX_FLUSH_RUNS));
        }
    }

    /// Handles the request of a peer to store these updates at once, or when they arrive.
    pub(super) fn handle_flush_request(&mut self, updates: &CausalContext) {
        if let Some(disk) = &mut self.disk {
            disk.request_flush_of(updates);
        }
    }

    /// Returns whether the store still awaits its conversion to the old format. Nothing counts as stored until then.
    pub(crate) fn is_converting(&self) -> bool {
        self.config.store_format == StoreFormat::Old && self.disk.as_ref().is_some_and(Disk::uses_v6)
    }

    /// Returns the log position from which local updates are withheld until they are durable.
    pub(super) fn undurable_from(&self) -> Position {
        self.disk.as_ref().map_or(Position::MAX, Disk::undurable_from)
    }

    pub(crate) fn durable(&self) -> Option<&CausalContext> {
        self.disk.as_ref()?.durable().map(AsRef::as_ref)
    }

    pub(crate) fn is_stored(&self) -> bool {
        !self.is_converting() && self.disk.as_ref().is_none_or(|disk| disk.holds(self.state.held()))
    }

    pub(crate) fn covers_durably(&self, token: &Token) -> bool {
        !self.is_converting() && self.durable().is_some_and(|durable| durable.is_superset(token.updates()))
    }
}

#[cfg(test)]
mod tests;
