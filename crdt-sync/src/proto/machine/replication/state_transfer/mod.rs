//! State transfers in both directions. They serve a peer that lacks updates which the log cannot supply.
//!
//! 1. Each node that finds such a gap *offers* a transfer. The receiver requests it from one of them, the *donor*.
//! 2. The donor sends its state as of the request, in *chunks*, without the entries that the receiver has.
//! 3. The chunks are *pending* beside the document. At the end, one step merges them and the donor's version vector (I14).
//! 4. Push continues with the updates that the donor has applied meanwhile. Its log keeps them until then.
//!
//! Both nodes keep accepting writes. If a transfer is interrupted, its pending chunks stay, and any donor can resume
//! it. The receiver numbers its requests, so that late frames of an earlier transfer do no harm. Settings and events
//! call a transfer a *walk*, and an interruption a *cut*.
//!
//! This file has the timeouts of both sides, the [`donor`] and the [`receiver`]. [`log_or_state`] prefers a transfer to a long backlog.

mod donor;
mod log_or_state;

use std::time::Duration;

use crate::proto::event::{Event, WalkOutcome, WalkRole};
use crate::proto::frame::AbortReason;
use crate::proto::machine::Machine;
use crate::proto::peer::Peer;
use crate::proto::peer::handshake::Phase;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

mod receiver;

/// On a busy link, a donor extends its wait for a response by at most this many times `walk_timeout`.
const MAX_TIMEOUT_EXTENSIONS: u32 = 5;

impl Machine {
    /// Returns the deadline of the state transfer to this node, or the time to request one.
    pub(in crate::proto::machine) fn transfer_due(&self) -> Option<Duration> {
        let applied = self.state.applied();
        // A frozen node requests no transfer, so its timer would fire forever.
        let is_frozen = self.state.is_frozen();
        self.replication
            .receiver
            .due(|| !is_frozen && self.peers.active().any(|(_, peer)| peer.wants_transfer(applied)))
    }

    /// Extends the deadlines of hellos and state transfers whose frames may only be queued behind other data.
    pub(in crate::proto::machine) fn extend_deadlines(&mut self, now: Now) {
        // Without a store, no transfer waits for one.
        let stored = self.storage.stored_end();
        let timeout = self.config.walk_timeout;
        for (id, peer) in self.peers.active_mut() {
            let Some(link) = &peer.activity else { continue };
            // A wait counts from the last progress of the link, in the direction of the awaited frame.
            let sent_at = link.sent.last_progress() + link.timeout_margin();
            let received_at = link.received.last_progress() + link.timeout_margin();
            if let Phase::Greeting { deadline, .. } = &mut peer.phase {
                *deadline = (received_at + self.config.hello_timeout).max(*deadline);
            }

            // This node as the receiver. While its own message waits in the queue, the donor cannot continue.
            if self.replication.receiver.deadline().is_some_and(|deadline| deadline <= now.mono) {
                let progressed_at = if peer.queue.has_receiver_message() { sent_at } else { received_at };
                self.replication.receiver.extend(*id, progressed_at + timeout);
            }

            // This node as the donor.
            let Some(outgoing) = self.state.outgoing(*id).filter(|outgoing| outgoing.deadline <= now.mono)
            else {
                continue;
            };
            // A faster donor may take a transfer over if that wastes nothing. A busy link does not excuse a blocked store.
            let may_yield = peer.transfers.has_other_donors && !outgoing.has_begun();
            let awaits_store = peer.transfers.undurable_until > stored;
            if may_yield || awaits_store {
                continue;
            }
            let progressed_at = if outgoing.awaits_response() {
                // A receiver that has abandoned the transfer never responds, so other traffic must not extend the wait
                // forever.
                sent_at.max(received_at).min(peer.transfers.sent_at + timeout * MAX_TIMEOUT_EXTENSIONS)
            } else {
                sent_at
            };
            self.state.extend_outgoing(*id, progressed_at + timeout);
        }
    }

    /// Stops state transfers in both directions that make no progress.
    pub(in crate::proto::machine) fn drop_stalled_transfers(&mut self, now: Now) {
        // A node receives one transfer at a time, so a stalled donor would block all others.
        if self.replication.receiver.deadline().is_some_and(|deadline| deadline <= now.mono) {
            self.stop_receiving(WalkOutcome::Cut, now);
        }
        let stalled: Vec<PeerId> = self
            .state
            .outgoing_transfers()
            .iter()
            .filter(|(_, outgoing)| outgoing.deadline <= now.mono)
            .map(|(id, _)| *id)
            .collect();
        for id in stalled {
            self.abort_transfer(id, AbortReason::Standstill);
        }
        // The log has kept the updates that were to follow these transfers.
        self.trim();
    }

    /// Restarts the timeouts of the state transfers with a peer.
    pub(crate) fn extend_transfers(&mut self, peer: PeerId, now: Now) {
        let deadline = now.mono + self.config.walk_timeout;
        self.replication.receiver.extend(peer, deadline);
        self.state.extend_outgoing(peer, deadline);
    }

    /// Ends the state transfers of this connection in both directions.
    pub(in crate::proto::machine) fn interrupt_transfers(&mut self, id: PeerId, now: Now) {
        if self.peers.get(&id).is_some_and(Peer::is_client_link) {
            self.replication.receiver.client_slots.forget(id);
        }
        if self.state.stop_outgoing(id).is_some() {
            self.emit_transfer_end(id, WalkRole::Donor, WalkOutcome::Cut);
        }
        if self.replication.receiver.donor() == Some(id) {
            self.stop_receiving(WalkOutcome::Cut, now);
        }
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.transfers.catching_up = None;
        }
    }

    fn emit_transfer_end(&mut self, peer: PeerId, role: WalkRole, outcome: WalkOutcome) {
        self.emit(Event::WalkFinished { peer, role, outcome });
    }
}

impl From<AbortReason> for WalkOutcome {
    fn from(reason: AbortReason) -> Self {
        match reason {
            AbortReason::Busy => Self::Busy,
            AbortReason::Overflow => Self::Overflow,
            AbortReason::Standstill => Self::Cut,
        }
    }
}
