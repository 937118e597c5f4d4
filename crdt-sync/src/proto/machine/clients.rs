//! Client replicas: replicas outside the cluster, on links that the application provides.

use super::Machine;
use crate::proto::error::PeerError;
use crate::proto::frame;
use crate::proto::peer::Role;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

impl Machine {
    pub(crate) fn connected_guest(&mut self, peer: PeerId, name: &str, may_write: bool, now: Now) {
        let role = if may_write { Role::Client } else { Role::Reader };
        self.connected_as(peer, (name, role), now);
    }

    /// Handles a frame or a datagram.
    pub(crate) fn handle_message(&mut self, peer: PeerId, bytes: &[u8], now: Now) -> Result<(), PeerError> {
        if frame::is_datagram(bytes) {
            self.handle_datagram(peer, bytes, now)
        } else {
            self.handle_frame(peer, bytes, now)
        }
    }

    /// Returns the next frame or datagram.
    pub(crate) fn poll_message(&mut self, peer: PeerId, budget: usize, now: Now) -> Option<Vec<u8>> {
        self.poll_transmit(peer, budget, now).or_else(|| self.poll_datagram(peer, now))
    }

    /// Restarts the timeouts of the state transfers with a peer.
    pub(crate) fn extend_transfers(&mut self, peer: PeerId, now: Now) {
        let deadline = now.mono + self.config.walk_timeout;
        self.receiver.extend(peer, deadline);
        self.state.extend_outgoing(peer, deadline);
    }

    pub(crate) fn may_write_at(&self, peer: PeerId) -> Option<bool> {
        self.peers.get(&peer).filter(|peer| peer.is_live()).map(|peer| peer.capabilities.accepts_updates)
    }
}
