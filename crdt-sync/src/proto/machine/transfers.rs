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

use std::time::Duration;

use crdt_core::Span;
use crdt_core::clock::CausalContext;
use rand::RngExt;

use super::Machine;
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::document::MaxChunk;
use crate::proto::error::PeerError;
use crate::proto::event::{Event, WalkOutcome, WalkRole};
use crate::proto::frame::{AbortReason, max_spans};
use crate::proto::log::Position;
use crate::proto::peer::anti_entropy::jittered;
use crate::proto::peer::queue::{Abort, Compared};
use crate::proto::peer::{Peer, TooLarge};
use crate::proto::peer_id::PeerId;
use crate::proto::persist::Disk;
use crate::proto::time::Now;
use crate::proto::transfer::admission::Admission;
use crate::proto::transfer::receiver::{DonorState, Piece, Step};

/// The backoff before the next state transfer, if the last one had data that is larger than the peer accepts.
const TOO_LARGE_BACKOFF: Duration = Duration::from_secs(30);

/// A client may fill `max_pending_bytes` divided by this, which reserves capacity for members.
const CLIENT_SHARE: u64 = 4;

/// A state of this many times `walk_entries` is small.
const SMALL_STATE: usize = 64;

/// The size of a browser client's first chunk. A receiver keeps only whole chunks, and a browser's link can end after a
/// few kilobytes.
const BROWSER_FIRST_CHUNK: usize = 4 << 10;

/// The receiver's side.
impl Machine {
    /// Requests a state transfer from a random suitable peer, if none is in progress.
    pub(super) fn maybe_request_transfer(&mut self, now: Now) {
        self.drop_useless_chunks(now);
        // A frozen node could not merge the state.
        if self.state.is_frozen() || !self.receiver.may_request(now.mono) {
            return;
        }
        let Some(donor) = self.choose_donor() else { return };
        let transfer = self.receiver.prepare_request(donor, now.mono, &self.config);
        if let Some(peer) = self.peers.get_mut(&donor) {
            peer.queue.transfer_request = Some(transfer);
            if let Some(timeout) = &mut peer.transfers.short_timeout {
                self.receiver.shorten_timeout(*timeout, now.mono);
                // The next attempt gets more time, because the donor may only be slow.
                *timeout = timeout.saturating_mul(2);
            }
        }
    }

    /// Returns one of the peers whose state this node needs.
    fn choose_donor(&mut self) -> Option<PeerId> {
        let applied = self.state.applied();
        // Each frame leads here, so a satisfied offer must not be compared again.
        for (_, peer) in self.peers.active_mut() {
            peer.transfers.offered.take_if(|offered| applied.is_superset(offered));
        }
        let mut donors: Vec<PeerId> =
            self.peers.active().filter(|(_, peer)| peer.wants_transfer(applied)).map(|(id, _)| *id).collect();
        // The last transfer from this donor was interrupted. It gets another try only if there is no other donor.
        if donors.len() > 1 {
            donors.retain(|id| Some(*id) != self.receiver.stalled_donor);
        }
        // A donor with a fragment of version 0.1.4 would pass it on.
        let is_whole = |id: &PeerId| self.peers.get(id).is_some_and(|peer| !peer.partial);
        if donors.iter().any(is_whole) {
            donors.retain(is_whole);
        }
        if donors.is_empty() {
            return None;
        }
        // The choice is random, so that many new nodes spread over the donors.
        Some(donors[self.rng.random_range(0..donors.len() as u64) as usize])
    }

    /// Starts to receive the requested transfer. `unseen` are the dots of the request that the donor lacks.
    pub(super) fn handle_begin(
        &mut self,
        donor: PeerId,
        transfer: u64,
        state: DonorState,
        unseen: &CausalContext,
        now: Now,
    ) {
        let mut expected = state.updates.clone();
        expected.union_with(&state.parts);
        let Some(common) = self.receiver.begin((donor, transfer), (state, unseen), now.mono, &self.config)
        else {
            return;
        };
        // The pending chunks can be from several donors. They are useful until this node has the updates of all of them.
        let new_ids = expected.difference(self.state.applied());
        self.receiver.unfinished.get_or_insert_default().updates.union_with(&new_ids);
        self.state.doc_mut().begin_pending(&common);
        self.counters.walks_in += 1;
        self.emit(Event::WalkStarted { peer: donor, role: WalkRole::Receiver });
    }

    /// Processes a piece of a chunk. Returns whether it brought new data.
    pub(super) fn handle_chunk(
        &mut self,
        donor: PeerId,
        transfer: u64,
        piece: Piece<'_>,
        now: Now,
    ) -> Result<bool, PeerError> {
        match self.receiver.chunk((donor, transfer), piece, now.mono, &self.config)? {
            Step::Chunk(bytes) => return self.keep_chunk(donor, &bytes, now),
            Step::Interrupted => self.stop_at_gap(now),
            Step::Part => return Ok(true),
            Step::Ignored | Step::ShortPart | Step::Complete(_) => {}
        }
        Ok(false)
    }

    /// Adds a complete chunk to the pending ones. Returns whether it brought new data.
    fn keep_chunk(&mut self, peer: PeerId, bytes: &[u8], now: Now) -> Result<bool, PeerError> {
        self.state
            .stage(bytes, &self.config.chunk_limits())
            .map_err(|error| PeerError::undecodable(None, &error))?;
        // The clock follows the timestamps now, because the final merge does not read them again.
        self.observe(None, now);
        if !self.state.doc_mut().add_pending(bytes.len()) {
            return Ok(false);
        }
        let is_member = self.peers.get(&peer).is_some_and(|peer| peer.is_member());
        let unfinished = self.receiver.unfinished.get_or_insert_default();
        unfinished.has_member_donor |= is_member;

        // A donor could send chunks forever, so their memory has a limit (I16).
        let found = self.state.doc().pending_bytes() as u64;
        let limit = self.config.max_pending_bytes as u64;
        let allowed = if is_member { limit } else { limit / CLIENT_SHARE };
        if found <= allowed {
            unfinished.last_chunk_at = now.mono;
            return Ok(true);
        }
        // This frees capacity for other donors. But a client must not undo the progress of a member.
        if found > limit || !unfinished.has_member_donor {
            self.stop_receiving(WalkOutcome::Cut, now);
            self.drop_chunks();
        }
        Err(PeerError::LimitExceeded { limit: "max_pending_bytes", found, allowed })
    }

    /// Responds to the donor's request to compare range hashes.
    pub(super) fn handle_compare(
        &mut self,
        donor: PeerId,
        transfer: u64,
        index: u64,
        spans: &[Span],
        now: Now,
    ) {
        let pieces = self.config.transfer_fanout();
        let max_spans = max_spans(&self.config);
        match self.receiver.compare((donor, transfer), index, now.mono, &self.config) {
            Ok(past) => {
                let response = self.state.doc().compare_spans(past, spans, pieces, max_spans);
                self.counters.walk_questions_in += 1;
                if let Some(peer) = self.peers.get_mut(&donor) {
                    peer.queue.compared = Some(Compared { transfer, index, spans: response });
                }
            }
            Err(Step::Interrupted) => self.stop_at_gap(now),
            // The request is a duplicate, or belongs to an earlier transfer.
            Err(_) => {}
        }
    }

    /// Completes the transfer, if all its `chunks` have arrived.
    pub(super) fn handle_end(&mut self, donor: PeerId, transfer: u64, chunks: u64, now: Now) {
        match self.receiver.end((donor, transfer), chunks) {
            Step::Complete(state) => return self.complete_incoming(donor, &state, now),
            Step::Interrupted => self.stop_at_gap(now),
            Step::Ignored | Step::ShortPart | Step::Part | Step::Chunk(_) => {}
        }
        // This node has abandoned the transfer, but the donor's next updates depend on its state.
        self.start_dropping(donor);
    }

    /// Completes a transfer: the state of the donor becomes visible in one step.
    fn complete_incoming(&mut self, donor: PeerId, state: &DonorState, now: Now) {
        if self.state.merge_transfer(state) {
            self.emit(Event::WalkMerged { peer: donor });
        }
        self.counters.walks_in_complete += 1;
        if let Some(peer) = self.peers.get_mut(&donor) {
            // These updates are not in the log. Unless they count as acknowledged, the donor itself would seem to have
            // a gap.
            peer.updates.mark_applied(&state.updates);
            // The donor may wait to learn when its updates are durable here.
            peer.require_durable_ack();
            peer.advance_acked(self.state.log());
            // Otherwise this node would request the same repair again. If the states still differ, anti-entropy finds that.
            peer.transfers.diverged = false;
        }
        self.receiver.stop(now.mono, Duration::ZERO);
        self.emit_transfer_end(donor, WalkRole::Receiver, WalkOutcome::Complete);
        // The state can include updates that parked ones wait for.
        self.release_all(now);
        self.after_new_updates(now);
        // Other peers keep offering a transfer until they learn that this node has the updates.
        self.ack_to_all();
    }

    pub(super) fn handle_abort(&mut self, donor: PeerId, transfer: u64, reason: AbortReason, now: Now) {
        // A late abort of an earlier transfer must not end the current one.
        if self.receiver.is_current((donor, transfer)) {
            self.stop_receiving(reason.into(), now);
        }
    }

    /// Ends a transfer that has lost a frame. On such a stream, silence usually means another loss, so a long wait is useless.
    fn stop_at_gap(&mut self, now: Now) {
        if let Some(donor) = self.receiver.donor().and_then(|id| self.peers.get_mut(&id)) {
            donor.transfers.short_timeout = Some(self.config.walk_retry);
        }
        self.stop_receiving(WalkOutcome::Cut, now);
    }

    /// Ends the incoming transfer. The next request follows after a backoff.
    pub(super) fn stop_receiving(&mut self, outcome: WalkOutcome, now: Now) {
        let donor = self.receiver.donor();
        let has_begun = self.receiver.running().is_some();
        // The backoff has jitter, so that many nodes that one donor has rejected do not all retry at once.
        let mut backoff = jittered(self.config.walk_retry, &mut self.rng);
        // After progress, the next transfer starts at once. It has less to do the sooner it begins, because
        // other nodes keep writing.
        if outcome == WalkOutcome::Overflow && self.receiver.made_progress() {
            backoff = Duration::ZERO;
        }
        self.receiver.stop(now.mono, backoff);
        self.receiver.stalled_donor = if outcome == WalkOutcome::Cut { donor } else { None };
        // A transfer without *begin* had no start event, so it gets no end event either, except for a busy donor's
        // rejection.
        if let Some(donor) = donor
            && (has_begun || outcome == WalkOutcome::Busy)
        {
            self.emit_transfer_end(donor, WalkRole::Receiver, outcome);
        }
    }

    fn emit_transfer_end(&mut self, peer: PeerId, role: WalkRole, outcome: WalkOutcome) {
        self.emit(Event::WalkFinished { peer, role, outcome });
    }
}

/// The pending chunks between two transfers.
impl Machine {
    pub(crate) fn has_pending_chunks(&self) -> bool {
        self.state.doc().pending_bytes() > 0
    }

    pub(crate) fn last_chunk_at(&self) -> Option<Duration> {
        self.receiver.unfinished.as_ref().map(|unfinished| unfinished.last_chunk_at)
    }

    /// Returns whether a state transfer with new updates is running, or is about to continue with a linked donor.
    pub(super) fn is_receiving(&self) -> bool {
        let Some(unfinished) = &self.receiver.unfinished else { return false };
        let applied = self.state.applied();
        let has_donor =
            self.receiver.running().is_some() || self.peers.values().any(|peer| peer.wants_transfer(applied));
        has_donor && !applied.is_superset(&unfinished.updates)
    }

    /// Frees the pending chunks if their updates have arrived in another way, or no donor has continued in time.
    fn drop_useless_chunks(&mut self, now: Now) {
        let Some(unfinished) = &self.receiver.unfinished else { return };
        // The request has named the pending entries, so the donor leaves them out.
        if self.receiver.donor().is_some() {
            return;
        }
        // The repair of a divergence brings no update id, but its chunks must survive an interruption too.
        let is_covered =
            !unfinished.updates.is_empty() && self.state.applied().is_superset(&unfinished.updates);
        if is_covered || !self.has_pending_chunks() || unfinished.expiry() <= now.mono {
            self.drop_chunks();
        }
    }

    fn drop_chunks(&mut self) {
        debug_assert!(self.receiver.donor().is_none(), "a transfer builds on the pending chunks");
        self.receiver.unfinished = None;
        self.state.doc_mut().drop_pending();
    }
}

/// The donor's side.
impl Machine {
    /// Starts a state transfer on a peer's request. The start scans the whole document, so the time between
    /// two starts for one peer is limited. A new request ends the previous transfer.
    pub(super) fn handle_request(&mut self, id: PeerId, transfer: u64, context: &CausalContext, now: Now) {
        // A duplicate of an old request must not end the transfer of a newer one.
        if self.peers.get(&id).is_none_or(|peer| transfer <= peer.transfers.last_request) {
            return;
        }
        if self.state.stop_outgoing(id).is_some() {
            self.emit_transfer_end(id, WalkRole::Donor, WalkOutcome::Cut);
        }
        let is_early = self.peers.get(&id).is_some_and(|peer| now.mono < peer.transfers.next_start);
        let may_start = !is_early && self.acquire_transfer_slot(id, now);
        // The state can include a local update that moved rights. It must not be sent before that update is durable
        // (I18).
        let undurable_until = self.disk.as_mut().map_or(0, |disk| disk.hold_state(self.state.applied_end()));
        let Some(peer) = self.peers.get_mut(&id) else { return };
        // The peer has given up the previous transfer, so it needs neither the updates after it nor its abort.
        peer.transfers.last_request = transfer;
        peer.transfers.catching_up = None;
        peer.queue.abort = None;
        if !may_start {
            peer.queue.abort = Some(Abort { transfer, reason: AbortReason::Busy });
            return;
        }
        peer.transfers.next_start = now.mono.saturating_add(self.config.walk_retry / 2);
        peer.transfers.undurable_until = undurable_until;
        self.state.start_outgoing(id, transfer, (context, max_chunk(peer)), now, &self.config);
        self.counters.walks_out += 1;
        self.emit(Event::WalkStarted { peer: id, role: WalkRole::Donor });
    }

    /// Returns whether a slot is available for a transfer to this peer. Members and clients have separate slots.
    fn acquire_transfer_slot(&mut self, id: PeerId, now: Now) -> bool {
        let is_member = |id: &PeerId| self.peers.get(id).is_some_and(|peer| peer.is_member());
        let served: Vec<PeerId> = self
            .state
            .outgoing_transfers()
            .iter()
            .map(|(receiver, _)| *receiver)
            .filter(|receiver| is_member(receiver) == is_member(&id))
            .collect();
        // A client serves no clients of its own.
        if !CAN_BE_MEMBER || is_member(&id) {
            return served.len() < self.config.max_donor_walks;
        }
        // Small states skip the limit, because new clients arrive in bursts and such a transfer ends quickly.
        if self.state.doc().live_len() <= self.config.walk_entries.saturating_mul(SMALL_STATE) {
            return true;
        }
        let name_of = |id| self.peers.get(&id).map_or("", |peer| peer.name.as_str());
        let admission = self.receiver.client_slots.admit(id, &served, name_of, now.mono, &self.config);
        if let Admission::Preempt(displaced) = admission {
            self.abort_transfer(displaced, AbortReason::Busy);
        }
        admission != Admission::Wait
    }

    /// Returns the next frame of the state transfer to this peer, if there is one. Returns `None` while the
    /// transfer waits for the store.
    pub(super) fn next_piece(&mut self, id: PeerId, budget: usize, now: Now) -> Option<Vec<u8>> {
        let stored = self.disk.as_ref().map_or(Position::MAX, Disk::cursor);
        if self.peers.get(&id)?.transfers.undurable_until > stored {
            return None;
        }
        // Only a browser client submits changes to a host.
        let first_chunk = if self.offering.is_some() { BROWSER_FIRST_CHUNK } else { usize::MAX };
        let piece = self.state.next_piece(id, budget, first_chunk, now, &self.config);
        let outgoing = self.state.outgoing(id)?;
        if piece.is_some() {
            self.peers.get_mut(&id)?.transfers.sent_at = now.mono;
        }
        // A transfer fails if a chunk is too large for the peer, or if it must keep too many entries that were removed meanwhile.
        if outgoing.has_overflowed(self.state.doc()) {
            self.abort_transfer(id, AbortReason::Overflow);
        } else if outgoing.is_ended() {
            self.complete_outgoing(id);
        }
        piece
    }

    /// Ends a completely sent transfer. Updates that were applied since its start follow from the log. The
    /// log keeps them until the peer has them.
    fn complete_outgoing(&mut self, id: PeerId) {
        let Some(outgoing) = self.state.stop_outgoing(id) else { return };
        let log = self.state.log();
        if let Some(peer) = self.peers.get_mut(&id) {
            // The peer gets the vector from the start of the transfer. The present one has updates that no chunk had.
            peer.updates.mark_all_sent(&outgoing.updates);
            peer.cursor = peer.cursor.max(outgoing.pin);
            // A gap can remain, if this node has itself received a state meanwhile.
            peer.refresh_gap(log, self.state.not_in_log(), self.state.generation());
            // Otherwise the trim below could drop the next updates, and the peer would need another transfer.
            peer.transfers.catching_up = Some(log.end());
            peer.too_large = None;
            peer.too_large_chunk = None;
            peer.skipped = CausalContext::default();
        }
        self.emit_transfer_end(id, WalkRole::Donor, WalkOutcome::Complete);
        self.trim();
    }

    /// Aborts the state transfer to this peer, and notifies the peer.
    pub(super) fn abort_transfer(&mut self, id: PeerId, reason: AbortReason) {
        let Some(outgoing) = self.state.stop_outgoing(id) else { return };
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.queue.abort = Some(Abort { transfer: outgoing.id, reason });
            if reason == AbortReason::Overflow {
                // The log may still work.
                peer.skipped = CausalContext::default();
            }
            if let Some(size) = outgoing.too_large() {
                // A retry soon would give the same result, and each transfer scans the whole document.
                peer.transfers.next_start = self.now.saturating_add(TOO_LARGE_BACKOFF);
                peer.too_large_chunk.get_or_insert(TooLarge { update: None, size, is_reported: false });
            } else if reason == AbortReason::Overflow && outgoing.made_progress() {
                // The receiver asks again at once, and its request must not count as too early.
                peer.transfers.next_start = self.now;
            }
        }
        self.emit_too_large(id);
        if reason == AbortReason::Overflow {
            self.counters.walk_overflows += 1;
        }
        self.emit_transfer_end(id, WalkRole::Donor, reason.into());
    }

    /// Ends the state transfers of this connection in both directions.
    pub(super) fn interrupt_transfers(&mut self, id: PeerId, now: Now) {
        if CAN_BE_MEMBER {
            self.receiver.client_slots.forget(id);
        }
        if self.state.stop_outgoing(id).is_some() {
            self.emit_transfer_end(id, WalkRole::Donor, WalkOutcome::Cut);
        }
        if self.receiver.donor() == Some(id) {
            self.stop_receiving(WalkOutcome::Cut, now);
        }
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.transfers.catching_up = None;
        }
    }
}

/// Returns the size and the format of the chunks that a peer accepts.
pub(super) fn max_chunk(peer: &Peer) -> MaxChunk {
    let to_usize = |limit| usize::try_from(limit).unwrap_or(usize::MAX);
    // A peer of version 0.1.0 applies its limit for updates to the number of entries in a chunk.
    let entries =
        if peer.capabilities.per_link_limits { usize::MAX } else { to_usize(peer.limits.update_bytes) };
    MaxChunk {
        bytes: to_usize(peer.limits.chunk_bytes),
        entries,
        uses_v6: peer.capabilities.accepts_v6,
        is_for_client: !peer.is_member(),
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
