//! Handling of frames and datagrams from peers.

use crdt_core::Dot;

use super::Machine;
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::error::PeerError;
use crate::proto::frame::{self, Digest, Frame, Kind, Level, Packed, Updates, group};
use crate::proto::log::Update;
use crate::proto::peer::Role;
use crate::proto::peer::handshake::Phase;
use crate::proto::peer::queue::{DigestKind, Message};
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;
use crate::proto::transfer::receiver::DonorState;
use crate::proto::wire::Reader;
use crate::proto::wire::vector::Run;

/// The maximum number of replica ids that are kept from an offer.
const OFFERED_IDS: usize = 64;
/// Duplicates in a frame of this size show that several peers send the same backlog. Even in a mesh, all then get a report.
const BULK_FRAME: usize = 8 << 10;

/// The limit for a frame in parts is the larger of two sizes. The first is this many frames of the maximum
/// size, if they are small, and otherwise four.
const JOINED_FRAMES: usize = 16;
const SMALL_FRAMES: usize = 4 << 20;
/// The second is this many bytes for each known replica id: three version vectors, and the same amount again.
const JOINED_BYTES_EACH_ID: usize = 128;

impl Machine {
    pub(crate) fn handle_frame(&mut self, peer: PeerId, frame: &[u8], now: Now) -> Result<(), PeerError> {
        self.now = now.mono;
        self.counters.frames_in += 1;
        let duplicates = self.counters.duplicates;
        let taken = self.process_frame(peer, frame, now);
        if frame.len() >= BULK_FRAME && self.counters.duplicates > duplicates {
            self.report_to_all();
        }
        let taken = taken.and_then(|brought| self.count(peer, brought, frame.len()));
        if taken.is_err() {
            self.fail(peer, now);
        }
        self.escrow_after_input(now);
        if CAN_BE_MEMBER {
            self.advance_rounds();
            self.void_forks(now);
            self.repair_repeats(now);
            self.repair_migrations(now);
        }
        self.seek_transfer(now);
        taken
    }

    /// Counts a frame or datagram towards the sender's limit, unless it brought new data.
    fn count(&mut self, id: PeerId, brought: bool, bytes: usize) -> Result<(), PeerError> {
        let Some(peer) = self.peers.get_mut(&id) else { return Ok(()) };
        peer.owes_answer = false;
        peer.is_heard = true;
        if brought {
            if CAN_BE_MEMBER {
                self.keep_confirmed_shape(id);
            }
            return Ok(());
        }
        self.counters.chatter_in += 1;
        if peer.meter.count(bytes, self.now, &self.config) {
            let (allowed, patience) = (self.config.max_chatter, self.config.chatter_patience);
            return Err(PeerError::Flood { allowed, patience });
        }
        Ok(())
    }

    /// Returns whether the frame brought new data.
    fn process_frame(&mut self, id: PeerId, bytes: &[u8], now: Now) -> Result<bool, PeerError> {
        let phase = self.peers.get(&id).map(|peer| &peer.phase);
        let (kind, mut body) = match phase {
            None | Some(Phase::Failed { .. }) => return Err(PeerError::UnknownPeer { peer: id }),
            Some(_) => frame::open(bytes, &self.config)?,
        };

        match (kind, phase) {
            (Kind::Hello, _) => self.handle_hello(id, bytes, now).map(|()| true),
            (Kind::Shape, _) if CAN_BE_MEMBER => self.handle_shape(id, body.rest(), now).map(|()| true),
            (_, Some(Phase::Greeting { .. })) => Err(PeerError::Unexpected { frame: kind.name() }),
            (Kind::Part, _) => self.handle_part(id, Frame::decode(kind, body)?, now),
            _ => self.process_whole(id, (kind, body), now),
        }
    }

    fn process_whole(
        &mut self,
        id: PeerId,
        (kind, body): (Kind, Reader<'_>),
        now: Now,
    ) -> Result<bool, PeerError> {
        match kind {
            Kind::Updates | Kind::Group => self.handle_updates(id, (kind, body), &[], now),
            Kind::Stem => self.handle_stem(id, body, &[], now),
            Kind::After if CAN_BE_MEMBER => self.handle_after(id, body, now),
            Kind::Changes if CAN_BE_MEMBER => self.handle_changes(id, body, now),
            Kind::Answers => self.handle_answers(id, body),
            _ => self.handle_other(id, Frame::decode(kind, body)?, now),
        }
    }

    /// Restores a frame of updates, and processes it.
    pub(super) fn handle_stem(
        &mut self,
        id: PeerId,
        body: Reader<'_>,
        missing: &[Dot],
        now: Now,
    ) -> Result<bool, PeerError> {
        let peer = self.peers.get_mut(&id).filter(|peer| peer.capabilities.takes_trees);
        let peer = peer.ok_or(PeerError::Unexpected { frame: Kind::Stem.name() })?;
        let Some(frame) = peer.received_stems.restore(body)? else {
            self.miss(id);
            return Ok(false);
        };
        let brought = self.handle_updates(id, frame::open_joined(&frame)?, missing, now)?;
        // The limit for redundant traffic counts the restored bytes.
        self.count(id, brought, frame.len()).map(|()| true)
    }

    /// Takes one part of a frame. After the last part, processes the whole frame.
    fn handle_part(&mut self, id: PeerId, part: Frame<'_>, now: Now) -> Result<bool, PeerError> {
        let (Frame::Part { last, bytes }, Some(peer)) = (part, self.peers.get_mut(&id)) else {
            return Ok(false);
        };
        // An honest peer knows about as many replicas as this node. If it knows more, this node is new and
        // the first size applies.
        let known = self.state.held().replicas().saturating_mul(JOINED_BYTES_EACH_ID);
        let frame = self.config.max_frame;
        let most = (frame.min(SMALL_FRAMES) * JOINED_FRAMES).max(frame.saturating_mul(4)).max(known);
        let Some(frame) = peer.parts.add(last, bytes, most)? else { return Ok(false) };
        match frame::open_joined(&frame)? {
            (kind @ (Kind::Hello | Kind::Part), _) => Err(PeerError::Unexpected { frame: kind.name() }),
            whole => self.process_whole(id, whole, now),
        }
    }

    /// Processes updates that must not show before the `missing` ones. Returns whether any of them was new.
    pub(super) fn handle_updates(
        &mut self,
        id: PeerId,
        (kind, body): (Kind, Reader<'_>),
        missing: &[Dot],
        now: Now,
    ) -> Result<bool, PeerError> {
        let before = self.came();
        let brought = match kind {
            Kind::Group => self.merge_group(id, body, now),
            _ => self.merge_updates(id, body, missing, now),
        };
        if self.came() > before {
            self.release_all(now);
            self.grown(now);
        }
        brought
    }

    fn merge_updates(
        &mut self,
        id: PeerId,
        body: Reader<'_>,
        missing: &[Dot],
        now: Now,
    ) -> Result<bool, PeerError> {
        let mut updates = Updates::new(body, &self.config);
        let mut unpacked = std::mem::take(&mut self.unpacked);
        let mut run = None;
        let mut brought = Ok(false);
        while let Ok(had_news) = brought
            && let Some(update) = updates.next(self.state.held())
        {
            brought = update.and_then(|update| {
                let is_news = self.merge_update(id, update, missing, &mut unpacked, now)?;
                self.received(id, Run::extend(&mut run, update.0));
                Ok(had_news || is_news)
            });
        }
        self.received(id, run);
        if updates.is_unresolved() {
            self.miss(id);
        }
        // Frees the extra memory after a large update.
        unpacked.shrink_to(self.config.batch_bytes);
        self.unpacked = unpacked;
        brought
    }

    /// Processes a group of merged updates. Applies the whole group if any of its updates is new. Otherwise
    /// does nothing.
    fn merge_group(&mut self, id: PeerId, body: Reader<'_>, now: Now) -> Result<bool, PeerError> {
        let (numbers, bytes) = group::decode(body, &self.config)?;
        let news = numbers.difference(self.state.held()).len();
        let brought =
            news > 0 && self.accept(Update::group(&numbers, bytes, now.mono, false), &[], id, now)?;
        // Nobody confirms a group.
        self.report_to_all();
        self.counters.in_groups += news;
        self.counters.duplicates += numbers.len() - news;
        let Some(peer) = self.peers.get_mut(&id) else { return Ok(brought) };
        peer.holdings.reported(&numbers);
        peer.advance_reported(self.state.log());
        peer.await_store();
        peer.holdings.limit(self.state.held(), self.config.max_runs);
        Ok(brought)
    }

    /// Handles a missing stem, or an id prefix that matches no known replica id or several. The rest of the frame is lost.
    pub(super) fn miss(&mut self, from: PeerId) {
        self.counters.unresolved += 1;
        self.start_dropping(from);
        // The exchange tells this node the ids of the lost updates, and lets a peer up to version 0.1.5 send them again.
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.queue.add_digest(DigestKind::Question);
        }
    }

    /// Returns how many updates of others were applied or deferred.
    fn came(&self) -> u64 {
        self.counters.applied + self.counters.held
    }

    fn merge_update(
        &mut self,
        from: PeerId,
        (number, packed): (Dot, Packed<'_>),
        missing: &[Dot],
        bytes: &mut Vec<u8>,
        now: Now,
    ) -> Result<bool, PeerError> {
        // An earlier update of this frame can have freed a parked one that precedes this one in the sender's log.
        self.release(from, now);
        if self.state.held().contains(number) {
            self.note_duplicate(from, number);
            return Ok(false);
        }
        packed.unpack(bytes);
        self.accept(Update { number, group: None, bytes, at: now.mono, own: false }, missing, from, now)
    }

    /// Applies, defers, parks or drops a new update. Returns whether it counts as new data.
    pub(super) fn accept(
        &mut self,
        update: Update<'_>,
        missing: &[Dot],
        from: PeerId,
        now: Now,
    ) -> Result<bool, PeerError> {
        let peer = self.peers.get(&from).ok_or(PeerError::UnknownPeer { peer: from })?;
        if peer.role == Role::Reader {
            return Err(PeerError::ReadOnly);
        }
        // A frozen node without room drops the update in `defer`, which counts it.
        let has_room = !self.state.is_full();
        if has_room && peer.intake.is_dropping() {
            // The sender has made no mistake. But a guest could stay in this state on purpose.
            return Ok(peer.is_member());
        }
        let staged = self.state.stage(update.bytes, &self.config.update_limits());
        staged.map_err(|error| PeerError::undecodable(Some(update.number), &error))?;
        if CAN_BE_MEMBER && has_room && !missing.is_empty() {
            self.park(&update, missing, from);
            return Ok(true);
        }
        // The update of a guest may be in another form.
        let delimited = self.state.doc().delimited(update.bytes);
        let update = Update { bytes: delimited.as_deref().unwrap_or(update.bytes), ..update };
        if self.state.is_frozen() {
            self.defer(update, from);
            return Ok(true);
        }
        let news = self.will_apply(Some(update.number), update.group, now);
        self.state.apply(update);
        self.has_applied(update.number, news.as_ref(), from);
        Ok(true)
    }

    /// Records that the peer has these updates, because it sent them.
    pub(super) fn received(&mut self, from: PeerId, run: Option<Run>) {
        let Some(run) = run else { return };
        let Some(peer) = self.peers.get_mut(&from) else { return };
        peer.holdings.received(run);
        if !self.state.held().contains(Dot::new(run.id, run.first)) {
            // The updates are parked or dropped, so their ids need a limit of their own (I16).
            peer.holdings.limit(self.state.held(), self.config.max_runs);
            return;
        }
        // A peer sends no report about its own updates.
        peer.advance_reported(self.state.log());
        peer.await_store();
        if CAN_BE_MEMBER && peer.role == Role::Guest {
            // No other member has a link to this guest.
            for member in self.peers.values_mut().filter(|peer| peer.is_member()) {
                member.relay.adopt(run.id);
            }
        }
        self.address_report(from, run);
    }

    pub(super) fn note_duplicate(&mut self, from: PeerId, update: Dot) {
        self.counters.duplicates += 1;
        self.prune(from, update);
    }

    /// Tells the sender of a duplicate to stop forwarding this writer's updates. If it does not stop, it is
    /// probably the writer itself. Then the other peers that have the update are told instead.
    fn prune(&mut self, from: PeerId, update: Dot) {
        if self.peers.get(&from).is_some_and(|peer| peer.role == Role::Reader) {
            return;
        }
        let origin = update.replica;
        let now = self.now;
        // A guest has one link, so it has no other source to stop.
        let insists =
            CAN_BE_MEMBER && self.peers.get_mut(&from).is_some_and(|peer| peer.relay.insists(update, now));
        for (id, peer) in self.peers.iter_mut() {
            let is_sender = *id == from;
            let stops =
                if insists { !is_sender && peer.holdings.known().contains(update) } else { is_sender };
            if stops {
                peer.queue.prune.insert(origin);
            }
        }
    }

    fn handle_other(&mut self, id: PeerId, frame: Frame<'_>, now: Now) -> Result<bool, PeerError> {
        let Some(peer) = self.peers.get_mut(&id) else { return Err(PeerError::UnknownPeer { peer: id }) };
        match frame {
            Frame::Members(_) | Frame::Roster(_) if !CAN_BE_MEMBER || !peer.is_member() => {
                return Err(PeerError::Unexpected { frame: "members" });
            }
            Frame::Members(body) => return self.handle_members(id, body, now),
            Frame::Roster(body) => return self.handle_roster(id, body, now),
            Frame::Mesh { .. } | Frame::Confirm(_) if !CAN_BE_MEMBER || peer.capabilities.tag.is_none() => {
                return Err(PeerError::Unexpected { frame: "mesh" });
            }
            Frame::Mesh { is_inside, needs_reporters } => self.handle_mesh(id, is_inside, needs_reporters),
            Frame::Confirm(confirmation) => self.handle_confirmation(id, &confirmation)?,
            Frame::Rewind { .. } | Frame::Rewound { .. } if !peer.capabilities.rewinds => {
                return Err(PeerError::Unexpected { frame: Kind::Rewind.name() });
            }
            Frame::Rewind { id: request, updates } => self.handle_rewind(id, request, &updates),
            Frame::Rewound { id: request } => self.handle_rewound(id, request),
            Frame::Save(updates) => {
                peer.hurry(now.mono);
                peer.await_store();
                self.save_soon(&updates);
                self.report_directly(id, &updates);
            }
            Frame::Writer { id: writer, leaving } => self.handle_writer(id, (writer, leaving))?,
            Frame::Want(wants) => {
                peer.hurry(now.mono);
                self.handle_wants(id, wants, now)?;
            }
            frame => return self.handle_exchange(id, frame, now),
        }
        Ok(false)
    }

    /// Processes a frame about the updates that one side has or lacks.
    fn handle_exchange(&mut self, id: PeerId, frame: Frame<'_>, now: Now) -> Result<bool, PeerError> {
        let Some(peer) = self.peers.get_mut(&id) else { return Err(PeerError::UnknownPeer { peer: id }) };
        match frame {
            Frame::Applied(updates) => {
                peer.holdings.reported(&updates);
                self.handle_report(id);
            }
            Frame::Durable(updates) => {
                peer.holdings.stored(&updates);
                peer.holdings.limit(self.state.held(), self.config.max_runs);
                self.mesh_after_report(id, Level::Stored);
            }
            Frame::Buckets(buckets) => {
                peer.queue.rest = peer.handshake.owes_vector().then(|| Box::new(buckets))
            }
            Frame::Rest(rest) => self.handle_rest(id, &rest),
            Frame::Prune(origins) => peer.handle_prune(&origins, self.state.log(), now.mono, &self.config),
            // If its space for deferred updates is full, the node does not answer. The peer would otherwise
            // send the missing updates again and again, and the node would drop them.
            Frame::Ask { id } => {
                peer.queue.answer = Some(id).filter(|_| !self.state.is_full());
                // A stream that loses frames can lose the request or its answer.
                peer.repeat_rewind();
            }
            Frame::All { id } => peer.queue.answer_all = Some(id).filter(|_| !self.state.is_full()),
            Frame::Vector { id: question, updates } => {
                let answer = peer.holdings.answered(question, updates);
                self.handle_answer(id, answer);
            }
            Frame::News { id: question, hash, updates } => {
                let answer = peer.holdings.answered_news(question, &updates, hash, self.state.held());
                self.handle_answer(id, answer);
            }
            Frame::Limits(accepts) => peer.set_limits(accepts, self.config.max_update_bytes),
            Frame::Offer(updates) => {
                // In a mesh, the peer may only lack a report.
                if peer.mesh.is_some() {
                    peer.queue.add(Message::Applied);
                }
                // A few ids are enough to know that a state transfer is needed.
                let lacking = updates.difference(self.state.applied());
                peer.transfers.offered =
                    Some(lacking.iter().take(OFFERED_IDS).map(|(id, seqs)| (id, seqs.clone())).collect());
            }
            Frame::Request { id: transfer, context } => self.handle_request(id, transfer, &context, now),
            Frame::Begin { id: transfer, updates, parts, unseen } => {
                self.handle_begin((id, transfer), DonorState { updates, parts }, &unseen, now);
            }
            Frame::Compare { id: transfer, index, spans } => {
                self.handle_question((id, transfer), index, &spans, now)
            }
            Frame::Compared { id: transfer, index, spans } => {
                self.state.answered((id, transfer), (index, &spans), now, &self.config);
            }
            Frame::Chunk { id: transfer, index, last, bytes } => {
                return self.handle_chunk((id, transfer), (index, last, bytes), now);
            }
            Frame::End { id: transfer, chunks } => self.handle_end((id, transfer), chunks, now),
            // `handle_other` and `process_frame` handle these kinds.
            Frame::Members(_) | Frame::Roster(_) | Frame::Part { .. } => {}
            Frame::Mesh { .. }
            | Frame::Confirm(_)
            | Frame::Rewind { .. }
            | Frame::Rewound { .. }
            | Frame::Save(_)
            | Frame::Writer { .. }
            | Frame::Want(_) => {}
            Frame::Abort { id: transfer, reason } => self.handle_abort((id, transfer), reason, now),
        }
        Ok(false)
    }

    pub(crate) fn handle_datagram(
        &mut self,
        peer: PeerId,
        datagram: &[u8],
        now: Now,
    ) -> Result<(), PeerError> {
        self.now = now.mono;
        self.counters.datagrams_in += 1;
        let taken = self.process_datagram(peer, datagram, now);
        let taken = taken.and_then(|()| self.count(peer, false, datagram.len()));
        if taken.is_err() {
            self.fail(peer, now);
        }
        self.seek_transfer(now);
        taken
    }

    fn process_datagram(&mut self, id: PeerId, bytes: &[u8], now: Now) -> Result<(), PeerError> {
        let digest = match self.peers.get(&id).map(|peer| &peer.phase) {
            None | Some(Phase::Failed { .. }) => return Err(PeerError::UnknownPeer { peer: id }),
            // The datagram overtook the hello.
            Some(Phase::Greeting { .. }) => return Ok(()),
            Some(Phase::Live { .. }) => Digest::decode(bytes, &self.config)?,
        };
        self.handle_digest(id, digest, now);
        Ok(())
    }
}
