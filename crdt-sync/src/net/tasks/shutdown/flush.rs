//! Waits until the store and the peers have the data of one document.

use crate::net::document::loaded::Loaded;
use crate::net::hub::Hub;
use crate::proto::drain::is_flushed;
use crate::proto::machine::Machine;

impl Loaded {
    /// Waits until the document is flushed, and a peer has stored it.
    pub(super) async fn wait_drained(&self, hub: &Hub) {
        self.wait_flushed(hub).await;
        self.wait_replicated(hub).await;
    }

    /// Waits until the document [is flushed](is_flushed).
    pub(crate) async fn wait_flushed(&self, hub: &Hub) {
        let mut progress = self.progress();
        let mut flushed_at = None;
        loop {
            progress.mark_unchanged();
            // The root also waits for the membership list, which is in the same file. Named documents can still write
            // theirs after the host terminates.
            let needs_roster = self.is_root() && hub.store_handle.is_configured;
            let (updates, is_stored, is_flushed) = self.read(|engine| {
                let updates = engine.status().updates;
                let is_stored = engine.is_drained_to_store() && (!needs_roster || engine.is_roster_stored());
                (updates, is_stored, is_flushed(engine))
            });
            if !is_stored && flushed_at != Some(updates) {
                // Force a commit for each new update count, because transferring escrow rights may have added an
                // update.
                flushed_at = Some(updates);
                self.input(hub, |engine, now| engine.flush_store(&engine.token(), now));
            }
            if is_stored && is_flushed || self.is_deleted() || progress.changed().await.is_err() {
                return;
            }
        }
    }

    /// Waits until a peer has stored the updates that this node must hand off. Returns early if no peer has received
    /// them.
    pub(crate) async fn wait_replicated(&self, hub: &Hub) {
        let mut progress = self.progress();
        let token = self.read(Machine::applied_to_drain);
        if token.updates().is_empty() {
            return;
        }
        self.input(hub, |engine, now| engine.ask_to_save(&token, now));
        loop {
            progress.mark_unchanged();
            let awaits_copy =
                self.read(|engine| engine.replicas_covering(&token) == 0 && engine.is_received(&token));
            if !awaits_copy || progress.changed().await.is_err() {
                return;
            }
        }
    }
}
