//! Connects peers to the engine of a loaded document, and disconnects them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Hub;
use crate::net::document::loaded::{Loaded, PeerSink};
use crate::net::transport::link_error::Disconnect;
use crate::proto::machine::Machine;
use crate::proto::{Now, PeerId};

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
        self.input(hub, connect);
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
