//! Timers.

use std::time::Duration;

use rand::RngExt;

use super::Machine;
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::error::PeerError;
use crate::proto::event::WalkOutcome;
use crate::proto::frame::AbortReason;
use crate::proto::log::Position;
use crate::proto::peer::Peer;
use crate::proto::peer::handshake::Phase;
use crate::proto::peer::queue::{DigestKind, Message};
use crate::proto::peer_id::PeerId;
use crate::proto::persist::Disk;
use crate::proto::time::Now;

/// On a busy link, a donor waits this many further times `walk_timeout` for an answer.
const ANSWER_TIMEOUTS: u32 = 5;
/// A new substream has no exchange for this long, because each one wakes the document on both hosts. Substreams lose no frames.
/// Most of them end sooner, and their end compares the documents.
const FIRST_EXCHANGE: Duration = Duration::from_secs(60);

impl Machine {
    pub(crate) fn poll_timeout(&self) -> Option<Duration> {
        let peers = self.peers.iter().filter_map(|(id, peer)| self.peer_due(*id, peer));
        let live = self.peers.values().any(Peer::is_live);
        let rights = self.escrow.due().filter(|_| live);
        let has_store = self.durable().is_some();
        let awaits_report = |peer: &Peer| peer.is_live() && !(has_store && peer.is_patient_guest());
        let report = self.report_at.filter(|_| self.peers.values().any(awaits_report));
        let members = self.members.due().into_iter().chain(self.roster.addresses_due()).min();
        let stability = self.stability_due();
        let absences = self.absences.as_ref().map(|absences| absences.due());
        let mesh = self.mesh.as_ref().and_then(|mesh| mesh.due());
        let own =
            [self.exchange_due(), report, rights, self.transfer_due(), members, stability, mesh, absences];
        let outgoing_transfers =
            self.state.outgoing_transfers().iter().map(|(_, outgoing)| outgoing.deadline);
        peers.chain(own.into_iter().flatten()).chain(outgoing_transfers).min()
    }

    /// Returns the time of the next exchange. A timer without a partner would only wake the document.
    fn exchange_due(&self) -> Option<Duration> {
        let first = self.peers.values().filter(|peer| peer.is_live()).map(first_exchange).min()?;
        Some(self.exchange.due().max(first))
    }

    fn transfer_due(&self) -> Option<Duration> {
        let applied = self.state.applied();
        let frozen = self.state.is_frozen();
        self.receiver.due(|| !frozen && self.peers.values().any(|peer| peer.wants_transfer(applied)))
    }

    fn peer_due(&self, id: PeerId, peer: &Peer) -> Option<Duration> {
        match peer.phase {
            Phase::Greeting { deadline, .. } => Some(deadline),
            Phase::Live { .. } => {
                let offer = self.may_offer(id, peer).then_some(peer.transfers.offer_at);
                let due =
                    offer.into_iter().chain(peer.relay_due(self.state.log())).chain(peer.gathers_until).min();
                if CAN_BE_MEMBER { due.into_iter().chain(peer.reports.late_report_due()).min() } else { due }
            }
            Phase::Failed { .. } => None,
        }
    }

    /// Returns whether the peer needs a state transfer and has not started one.
    fn may_offer(&self, id: PeerId, peer: &Peer) -> bool {
        let is_offered = peer.queue.has(Message::Offer) || peer.owes_answer;
        peer.gap && peer.capabilities.takes_updates && !is_offered && self.state.outgoing(id).is_none()
    }

    pub(crate) fn handle_timeout(&mut self, now: Now) {
        self.now = now.mono;
        self.state.read_clock(now, &self.config);
        self.tell_step();
        if CAN_BE_MEMBER {
            self.follow_links(now);
        }
        self.refuse_silent_peers(now);
        self.drop_standing_transfers(now);
        if CAN_BE_MEMBER {
            self.check_members(now);
            self.retire_absent(now);
            self.mesh_after_timeout();
        }
        self.report_if_due();
        let log = self.state.log();
        for peer in self.peers.values_mut().filter(|peer| peer.is_live()) {
            if CAN_BE_MEMBER && peer.reports.take_late_report(now.mono) {
                peer.report_store();
            }
            peer.gathers_until.take_if(|until| *until <= now.mono);
            peer.relay.woken |= peer.relay_due(log).is_some_and(|due| due <= now.mono);
        }
        if self.exchange.due() <= now.mono {
            self.exchange.restart(now.mono, &mut self.rng);
            self.choose_partner();
            self.watch_limits();
        }
        let ids = self.peers.ids().to_vec();
        ids.into_iter().for_each(|id| self.offer(id));
        if CAN_BE_MEMBER {
            self.escrow_around_timeout(Self::check_stability, now);
        }
        self.seek_transfer(now);
    }

    /// Moves the deadlines of hellos and state transfers whose frames may only be queued behind other data.
    fn follow_links(&mut self, now: Now) {
        let (stored, limit) =
            (self.disk.as_ref().map_or(Position::MAX, Disk::cursor), self.config.walk_timeout);
        for (id, peer) in self.peers.iter_mut() {
            let Some(link) = &peer.activity else { continue };
            let [sent, received] =
                [&link.sent, &link.received].map(|flow| flow.progressed() + link.allowance());
            if let Phase::Greeting { deadline, .. } = &mut peer.phase {
                *deadline = (received + self.config.hello_timeout).max(*deadline);
            }
            if self.receiver.deadline().is_some_and(|deadline| deadline <= now.mono) {
                let is_our_turn = peer.queue.has_receiver_message();
                self.receiver.extend(*id, if is_our_turn { sent } else { received } + limit);
            }
            let Some(outgoing) = self.state.outgoing(*id).filter(|it| it.deadline <= now.mono) else {
                continue;
            };
            // A faster donor may take a transfer over if that wastes nothing. A busy link does not excuse a blocked store.
            let may_yield = peer.transfers.has_other_donors && !outgoing.has_begun();
            if !may_yield && peer.transfers.undurable_until <= stored {
                let progressed = match outgoing.awaits_answer() {
                    // A receiver that has given the transfer up never answers.
                    true => sent.max(received).min(peer.transfers.sent_at + limit * ANSWER_TIMEOUTS),
                    false => sent,
                };
                self.state.extend_outgoing(*id, progressed + limit);
            }
        }
    }

    fn refuse_silent_peers(&mut self, now: Now) {
        let silent =
            |peer: &Peer| matches!(peer.phase, Phase::Greeting { deadline, .. } if deadline <= now.mono);
        let silent = self.peers.iter().filter(|(_, peer)| silent(peer));
        let silent: Vec<PeerId> = silent.map(|(id, _)| *id).collect();
        for id in silent {
            self.fail(id, now);
            self.refused.push_back((id, PeerError::HelloTimeout));
        }
    }

    /// Stops state transfers in both directions that make no progress.
    fn drop_standing_transfers(&mut self, now: Now) {
        if self.receiver.deadline().is_some_and(|deadline| deadline <= now.mono) {
            self.stop_receiving(WalkOutcome::Cut, now);
        }
        let standing =
            self.state.outgoing_transfers().iter().filter(|(_, outgoing)| outgoing.deadline <= now.mono);
        let standing: Vec<PeerId> = standing.map(|(id, _)| *id).collect();
        for id in standing {
            self.abort(id, AbortReason::Standstill);
        }
        self.trim();
    }

    /// Starts an exchange with a random peer. Guests start it themselves, unless they are nodes.
    fn choose_partner(&mut self) {
        let now = self.now;
        let is_partner = |peer: &Peer| {
            peer.is_live()
                && (peer.is_member() || peer.capabilities.is_attached_node)
                && !peer.owes_answer
                && first_exchange(peer) <= now
        };
        let live = self.peers.values().filter(|peer| is_partner(peer)).count() as u64;
        if live == 0 {
            return;
        }
        let chosen = self.rng.random_range(0..live) as usize;
        if let Some(peer) = self.peers.values_mut().filter(|peer| is_partner(peer)).nth(chosen) {
            peer.queue.add_digest(DigestKind::Question);
        }
    }

    /// Offers a state transfer to a peer that needs one. Repeats the offer until the peer accepts it or no
    /// longer needs it.
    pub(super) fn offer(&mut self, id: PeerId) {
        let Some(peer) = self.peers.get(&id).filter(|peer| peer.is_live()) else { return };
        if !self.may_offer(id, peer) || peer.transfers.offer_at > self.now {
            return;
        }
        let again = self.now.saturating_add(self.config.walk_retry);
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.transfers.offer_at = again;
            peer.queue.add(Message::Offer);
        }
    }
}

/// Returns the time from which a peer can be the partner of an exchange.
fn first_exchange(peer: &Peer) -> Duration {
    if peer.is_substream { peer.relay.since + FIRST_EXCHANGE } else { Duration::ZERO }
}
