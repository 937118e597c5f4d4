//! Anti-entropy: digests, and the answers about the updates that a peer has.

use super::Machine;
use crate::proto::event::Event;
use crate::proto::frame::{Digest, Level};
use crate::proto::peer::known_updates::Answer;
use crate::proto::peer::queue::{DigestKind, Message};
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

impl Machine {
    /// Draws the consequences of a report or an answer.
    pub(super) fn handle_report(&mut self, id: PeerId) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.vector_arrived();
        peer.holdings.limit(self.state.held(), self.config.max_runs);
        peer.follow_report(self.state.log(), self.now);
        self.mesh_after_report(id, Level::Applied);
    }

    /// Processes the peer's answer about the updates that it has.
    pub(super) fn handle_answer(&mut self, id: PeerId, answer: Answer) {
        self.handle_report(id);
        let Some(peer) = self.peers.get_mut(&id) else { return };
        match answer {
            Answer::Expected => {}
            Answer::Lost => {
                peer.rewind(self.state.log().start());
                // A confirmation can have overtaken the answer, which has now replaced it.
                peer.reported = peer.cursor;
                peer.advance_reported(self.state.log());
            }
            Answer::Unclear => peer.queue.add(Message::AskAll),
        }
        peer.share(self.state.applied());
        self.mesh_after_answer(id);
    }

    /// Compares the peer's digest with this node's version vector and state.
    pub(super) fn handle_digest(&mut self, id: PeerId, digest: Digest, now: Now) {
        let equal = digest.vector == self.state.hash();
        let settled = now.mono.saturating_sub(self.confirmation_time());
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.partial = digest.partial;
        if !digest.answer {
            peer.queue.add_digest(DigestKind::Answer);
        }
        if equal {
            peer.holdings.reported(self.state.applied());
            peer.advance_reported(self.state.log());
            if digest.durable {
                peer.holdings.stored(self.state.applied());
            }
            peer.share(self.state.applied());
            self.compare_states(id, digest.fingerprint, digest.partial);
        } else {
            peer.transfers.diverged_reported = false;
            self.counters.differences += 1;
            // Vectors often differ by updates in transit. In a mesh, the answer would name each active writer.
            if !peer.is_confirmed_until(self.state.log(), settled) {
                peer.queue.add(Message::Ask);
                self.exchange.changed(&self.config, now.mono, &mut self.rng);
            }
        }
    }

    /// Compares the states of two nodes that have applied the same updates. They must be equal.
    pub(super) fn compare_states(&mut self, id: PeerId, theirs: u128, their_parts: bool) {
        let (ours, partial) = (self.state.doc().fingerprint(), self.state.has_old_fragment() || their_parts);
        let Some(peer) = self.peers.get_mut(&id) else { return };
        // The changes of a checked guest are in its state, and in no vector.
        if peer.checked.is_some() || self.offering.as_ref().is_some_and(|offering| offering.is_ahead) {
            return;
        }
        if ours == theirs {
            (peer.transfers.diverged, peer.transfers.diverged_reported) = (false, false);
            self.exchange.found_equal(&self.config);
            return;
        }
        peer.transfers.diverged = true;
        if !partial && !std::mem::replace(&mut peer.transfers.diverged_reported, true) {
            self.counters.diverged += 1;
            self.tell(Event::Diverged { peer: id, ours, theirs });
        }
    }
}
