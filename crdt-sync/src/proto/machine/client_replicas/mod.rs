//! Client replicas: replicas outside the cluster, on links that the application provides.
//!
//! A client either writes updates like a member, or submits changes that its host validates. [`validation`] is the host's
//! side of that, and [`submission`] is the client's side. A cluster without clients uses nothing in this folder.

pub(super) mod submission;
pub(super) mod validation;

use super::Machine;
use crate::proto::peer::Role;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

impl Machine {
    pub(crate) fn connected_guest(&mut self, peer: PeerId, name: &str, may_write: bool, now: Now) {
        let role = if may_write { Role::Client } else { Role::Reader };
        self.connected_as(peer, (name, role), now);
    }

    pub(crate) fn may_write_at(&self, peer: PeerId) -> Option<bool> {
        self.peers.get(&peer).filter(|peer| peer.is_live()).map(|peer| peer.capabilities.accepts_updates)
    }
}
