//! Causal order (I15): a node applies an update only after all that precede it in the sender's log.
//!
//! The sender knows three kinds of earlier updates: the receiver has reported them, they were sent before, or the frame
//! names them. So the receiver has two duties:
//!
//! - It *parks* an update until it has the named ones.
//! - If it drops data that was sent, it accepts no further update on that link until the sender has *rewound*.

use crdt_core::Dot;
use crdt_core::clock::CausalContext;

use super::Machine;
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::error::PeerError;
use crate::proto::frame::{self, Frame, Kind, after};
use crate::proto::log::Update;
use crate::proto::peer::intake::{Intake, ParkedUpdate};
use crate::proto::peer::queue::Message;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;
use crate::proto::wire::Reader;
use crate::proto::wire::vector::Run;

/// Parking.
impl Machine {
    /// Processes a frame of updates that names earlier ones. Returns whether it brought new data.
    pub(super) fn handle_after(
        &mut self,
        id: PeerId,
        mut body: Reader<'_>,
        now: Now,
    ) -> Result<bool, PeerError> {
        if !self.peers.get(&id).is_some_and(|peer| peer.capabilities.parks) {
            return Err(PeerError::Unexpected { frame: Kind::After.name() });
        }
        let held = self.state.held();
        let Some(mut missing) = after::names(&mut body, held)? else {
            self.miss(id);
            return Ok(false);
        };
        missing.retain(|update| !held.contains(*update));
        match frame::open_joined(body.rest())? {
            (Kind::Updates, updates) => self.handle_updates(id, (Kind::Updates, updates), &missing, now),
            (Kind::Stem, stem) => self.handle_stem(id, stem, &missing, now),
            (kind, _) => Err(PeerError::Unexpected { frame: kind.name() }),
        }
    }

    /// Parks a valid update. A sender stays within the limit unless its stream loses frames.
    pub(super) fn park(&mut self, update: &Update<'_>, missing: &[Dot], from: PeerId) {
        if !self.peers.get_mut(&from).is_some_and(|peer| peer.intake.park(update, missing)) {
            self.start_dropping(from);
        }
    }

    /// Accepts the parked updates of all links that lack nothing. Call it after the node has got new updates.
    pub(super) fn release_all(&mut self, now: Now) {
        while CAN_BE_MEMBER && let Some(id) = self.ready_link() {
            self.release(id, now);
        }
    }

    fn ready_link(&self) -> Option<PeerId> {
        let held = self.state.held();
        self.peers.iter().find(|(_, peer)| peer.intake.is_ready(held)).map(|(id, _)| *id)
    }

    /// Accepts the parked updates of one link that lack nothing.
    pub(super) fn release(&mut self, from: PeerId, now: Now) {
        let mut run = None;
        while CAN_BE_MEMBER
            && let Some(peer) = self.peers.get_mut(&from)
            && let Some(ParkedUpdate { number, bytes, .. }) = peer.intake.take_ready(self.state.held())
        {
            if self.state.held().contains(number) {
                self.note_duplicate(from, number);
            } else {
                let update = Update { number, group: None, bytes: &bytes, at: now.mono, own: false };
                self.accept(update, &[], from, now).expect("a parked update was checked when it arrived");
            }
            self.received(from, Run::extend(&mut run, number));
        }
        self.received(from, run);
    }
}

/// Rewinding.
impl Machine {
    /// Notes that this node has dropped data that the peer counts as delivered.
    ///
    /// A peer up to version 0.1.5 cannot rewind on request. Its later updates are accepted, and an exchange repairs the loss.
    pub(super) fn start_dropping(&mut self, id: PeerId) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if peer.capabilities.rewinds && !peer.intake.is_dropping() {
            peer.intake = Intake::Dropping;
            peer.rewinds.requested += 1;
            peer.queue.add(Message::Rewind);
        }
    }

    /// Returns the next frame *rewind* or *rewound* for a peer. The answer must leave before any further update.
    pub(super) fn rewind_frame(&mut self, id: PeerId) -> Option<Vec<u8>> {
        let peer = self.peers.get_mut(&id)?;
        if peer.queue.take(Message::Rewound) {
            return Some(Frame::Rewound { id: peer.rewinds.performed }.encode());
        }
        // A frozen node without room would only drop the data again. It asks when it thaws.
        if !peer.queue.take(Message::Rewind) || self.state.is_full() {
            return None;
        }
        // The whole vector also shows the peer which short ids are ambiguous here.
        peer.reports.restart_from(CausalContext::clone(self.state.held()));
        Some(Frame::Rewind { id: peer.rewinds.requested, updates: peer.reports.told().clone() }.encode())
    }

    /// Starts again from the updates that the peer has reported, as after a hello. A repeated request only gets its answer.
    pub(super) fn handle_rewind(&mut self, id: PeerId, request: u64, updates: &CausalContext) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.queue.add(Message::Rewound);
        peer.holdings.reported(updates);
        if request > peer.rewinds.performed {
            peer.rewinds.performed = request;
            peer.forget_sent(self.state.log());
            self.prefer_state(id);
        }
        self.handle_report(id);
    }

    pub(super) fn handle_rewound(&mut self, id: PeerId, request: u64) {
        if let Some(peer) = self.peers.get_mut(&id)
            && peer.intake.is_dropping()
            && request == peer.rewinds.requested
        {
            peer.intake = Intake::open();
            peer.queue.cancel(Message::Rewind);
        }
    }
}
