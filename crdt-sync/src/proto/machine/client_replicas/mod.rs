//! Client replicas: replicas outside the cluster, on links that the application provides.
//!
//! A client either writes updates like a member, or submits changes that its host validates. [`validation`] is the host's
//! side of that, and [`submission`] is the client's side. Without clients, this folder has no effect.
//!
//! It uses from later layers: `connected_as`.

mod submission;
mod validation;

use std::collections::BTreeMap;

use self::submission::Offering;
use super::Machine;
use crate::proto::peer::Role;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;
use crate::proto::token_bucket::TokenBucket;

/// The state for client replicas, on their host or on the client itself.
#[derive(Debug, Default)]
pub(super) struct ClientReplicas {
    /// Whether a validated client has connected since the document was loaded.
    had_clients: bool,
    /// Each user's debt for the validation of rejected changes.
    debts: BTreeMap<String, TokenBucket>,
    /// Set for a client replica that can submit changes for validation.
    offering: Option<Box<Offering>>,
}

impl Machine {
    pub(crate) fn connected_guest(&mut self, peer: PeerId, name: &str, may_write: bool, now: Now) {
        let role = if may_write { Role::Client } else { Role::Reader };
        self.connected_as(peer, (name, role), now);
    }

    pub(crate) fn may_write_at(&self, peer: PeerId) -> Option<bool> {
        self.peers.get(&peer).filter(|peer| peer.is_live()).map(|peer| peer.capabilities.accepts_updates)
    }
}
