//! Status: the report for operators, and whether this node is in sync with its peers.
//!
//! This file only reads. [`warnings`] emits events about limits and unreadable values.
//!
//! A status query scans neither the log nor the vectors of disconnected peers, because it holds the document lock and runs every
//! few seconds. Instead, the node keeps log offsets, and a few counts per disconnected peer.

mod warnings;

use std::time::Duration;

use crdt_core::clock::CausalContext;

use super::Machine;
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::peer::handshake::Phase;
use crate::proto::peer::{Peer, Role};
use crate::proto::peer_id::PeerId;
use crate::proto::status::{PeerState, PeerStatus, Status};

/// The state behind the warnings, which keeps their events from repeating.
#[derive(Debug, Default)]
pub(super) struct Warnings {
    /// One bit for each limit with an active warning, by its index in the status.
    near_limits: u16,
    /// Size in bytes of the largest update written here.
    largest_update: usize,
    /// The number of records that a new required field hid when the document was loaded.
    hidden_records: usize,
    /// The number of unreadable entries that no event has reported yet.
    unreported: u64,
    /// When the next event about unreadable entries may come.
    next_event_at: Duration,
}

impl Machine {
    /// Returns the status of a peer, and whether this node has all of the peer's updates. Returns `None` until the
    /// peer's version vector has arrived.
    pub(crate) fn sync_status(&self, id: PeerId, now: Duration) -> Option<(PeerStatus, bool)> {
        let peer = self.peers.get(&id).filter(|peer| peer.is_live_with_vector())?;
        let mut status = self.peer_status(id, peer, now);
        status.lag_updates = self.drain_lag(peer).or(status.lag_updates);
        let has_all =
            peer.role == Role::Reader || !self.state.has_old_fragment() && status.missing_updates == Some(0);
        Some((status, has_all))
    }

    /// Returns whether this node and all connected peers have the same updates, and nothing is under way.
    pub(crate) fn is_settled(&self) -> bool {
        let is_busy = self.state.is_frozen()
            || self.state.has_old_fragment()
            || self.replication.running_donor().is_some()
            || self.escrow.needs_rebalance() && !self.peers.is_empty()
            || self.stability.is_running();
        !is_busy
            && self.state.outgoing_transfers().is_empty()
            && self.peers.values().all(|peer| self.is_in_sync_with(peer))
    }

    /// Returns whether neither side has data that the other one needs.
    fn is_in_sync_with(&self, peer: &Peer) -> bool {
        let has_sent_all =
            !peer.capabilities.accepts_updates || self.state.missing(peer.updates.applied()).is_empty();
        let has_received_all = peer.role == Role::Reader || peer.updates.ahead_by(self.state.held()) == 0;
        peer.is_live_with_vector() && has_sent_all && has_received_all && !peer.transfers.diverged
    }

    pub(crate) fn status(&self) -> Status {
        self.status_at(self.now)
    }

    /// Returns the status at this time, which may be later than the last input.
    pub(crate) fn status_at(&self, now: Duration) -> Status {
        let (held, held_bytes) = self.state.deferred_usage();
        Status {
            replica: self.state.replica(),
            updates: self.state.applied().len(),
            durable: self.durable().map(CausalContext::len),
            replicas: self.state.applied().replicas(),
            log_len: self.state.log().len(),
            log_bytes: self.state.log().bytes(),
            unreadable: self.state.doc().unreadable_len(),
            expired: self.expired_keys(),
            hidden_records: self.warnings.hidden_records,
            partial: self.awaits_state(),
            store_cloned: self.escrow().is_store_cloned(),
            stranded_rights: self.escrow.stranded_rights(),
            frozen: self.state.is_frozen(),
            held,
            held_bytes,
            receiving_walk: self.replication.running_donor(),
            donor_walks: self.state.outgoing_transfers().len(),
            limits: self.limits_in_use(),
            peers: self.peer_statuses(|peer| peer.is_member(), now),
            guests: self.peer_statuses(|peer| !peer.is_member(), now),
            absent: if CAN_BE_MEMBER { self.absent_peers(now) } else { Vec::new() },
            blockers: self.blockers(),
            counters: self.counters,
        }
    }

    fn peer_statuses(&self, include: impl Fn(&Peer) -> bool, now: Duration) -> Vec<PeerStatus> {
        let peers = self.peers.iter().filter(|(_, peer)| include(peer));
        peers.map(|(id, peer)| self.peer_status(*id, peer, now)).collect()
    }

    fn peer_status(&self, id: PeerId, peer: &Peer, now: Duration) -> PeerStatus {
        let state = match peer.phase {
            Phase::Greeting { .. } => PeerState::Greeting,
            Phase::Live { .. } if peer.gap => PeerState::Reconciling,
            Phase::Live { .. } => PeerState::Live,
            Phase::Failed { .. } => PeerState::Failed,
        };
        let live = peer.is_live_with_vector();
        let applied = peer.updates.applied();
        let lag_updates = live.then(|| self.state.missing(applied).len());
        let lacking = self.state.log().lag(applied, peer.acked(), lag_updates.unwrap_or(0));
        PeerStatus {
            peer: id,
            name: peer.name.clone(),
            state,
            lag_updates,
            lag_bytes: (live && state == PeerState::Live).then_some(lacking.bytes),
            lag: lacking.since.map(|since| now.saturating_sub(since)),
            missing_updates: live.then(|| peer.updates.ahead_by(self.state.held())),
            partial: peer.partial,
            too_large: peer.too_large_chunk.or(peer.too_large).map(|large| large.size),
        }
    }
}
