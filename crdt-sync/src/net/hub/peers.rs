//! Connects peers to the engine of a loaded document, and disconnects them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Hub;
use crate::net::document::loaded::{Loaded, PeerSink};
use crate::net::transport::link_error::Disconnect;
use crate::proto::machine::Machine;
use crate::proto::{DeletionMark, Now, PeerId};

impl Loaded {
    /// Adds a peer, which `connect` connects to the engine. From now on, the engine wakes `sink` when it has data for
    /// the peer. The caller takes this data with [`output`](Loaded::output) and passes received frames to
    /// [`input`](Loaded::input).
    pub(crate) fn attach(
        &self,
        hub: &Hub,
        peer: PeerId,
        sink: Arc<dyn PeerSink>,
        connect: impl FnOnce(&mut Machine, Now),
    ) {
        self.sinks().insert(peer, sink);
        self.attach_count.fetch_add(1, Ordering::Relaxed);
        let is_assumed = self.is_type_assumed.load(Ordering::Relaxed) && !self.has_handles();
        self.input(hub, |engine, now| {
            connect(engine, now);
            if is_assumed {
                engine.skip_type_check(peer);
            }
        });
    }

    /// Returns whether a peer's copy belongs to a deleted document, and disconnects the peer if so. This check is for
    /// peers that receive no tombstones.
    ///
    /// Returns `None` while the peer's lineage is unknown. Until then, call it under the engine's lock after each input
    /// from the peer.
    pub(crate) fn reject_deleted_copy(
        &self,
        hub: &Hub,
        (engine, now): (&mut Machine, Now),
        (peer, mark): (PeerId, DeletionMark),
    ) -> Option<bool> {
        let lineage = engine.lineage_of(peer)?;
        let key = hub.key_of(&self.name);
        let tombstones = hub.tombstones.lock();
        let is_suspect = tombstones.contains(&key) || tombstones.is_stale(mark, now.wall_ms);
        let is_deleted =
            is_suspect && tombstones.is_deleted_copy(&key, (&lineage, mark), &engine.lineage(), now.wall_ms);
        drop(tombstones);
        if is_deleted {
            engine.disconnected(peer, now);
        }
        Some(is_deleted)
    }

    /// Disconnects a peer from the engine.
    pub(crate) fn detach(&self, hub: &Hub, peer: PeerId) {
        self.detach_for(hub, peer, Disconnect::Closed);
    }

    /// Like [`detach`](Self::detach), with the cause for the log.
    pub(in crate::net) fn detach_for(&self, hub: &Hub, peer: PeerId, cause: Disconnect) {
        self.sinks().remove(&peer);
        self.input(hub, |engine, now| {
            if self.is_root()
                && let Some(name) = engine.greeted_name(peer)
            {
                tracing::info!(peer = %name, link = peer.0, cause = cause.name(), "peer down");
            }
            engine.disconnected(peer, now);
        });
    }
}
