//! Merges the updates that a peer has pushed.
//!
//! An update can arrive several times, on several links. The version vector decides whether it is new, so each is applied once.
//! [`accept`](Machine::accept) then picks one of four outcomes for a new update:
//!
//! | outcome | when | later |
//! |---|---|---|
//! | applied | usually | |
//! | parked | it names an earlier update that this node lacks (I15) | applied when that one arrives |
//! | deferred | the node is frozen (I26) | applied when the node thaws |
//! | dropped | the node has dropped earlier data of this link, or its buffer is full | sent again after a rewind |

use crdt_core::Dot;

use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::error::PeerError;
use crate::proto::frame::{self, Kind, Packed, Updates, group};
use crate::proto::log::Update;
use crate::proto::machine::Machine;
use crate::proto::peer::Role;
use crate::proto::peer::queue::DigestKind;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;
use crate::proto::wire::Reader;
use crate::proto::wire::vector::Run;

impl Machine {
    /// Processes updates that must not show before the `missing` ones. Returns whether any of them was new.
    pub(in crate::proto::machine) fn handle_updates(
        &mut self,
        id: PeerId,
        (kind, body): (Kind, Reader<'_>),
        missing: &[Dot],
        now: Now,
    ) -> Result<bool, PeerError> {
        let accepted_before = self.accepted_count();
        let result = match kind {
            Kind::Group => self.merge_group(id, body, now),
            _ => self.merge_updates(id, body, missing, now),
        };
        // Check the counter instead of the result: the updates before an invalid one stay applied, and need these steps
        // too.
        if self.accepted_count() > accepted_before {
            self.release_all(now);
            self.after_new_updates(now);
        }
        result
    }

    /// Processes the updates of one frame in order, up to the first invalid one.
    fn merge_updates(
        &mut self,
        id: PeerId,
        body: Reader<'_>,
        missing: &[Dot],
        now: Now,
    ) -> Result<bool, PeerError> {
        let mut updates = Updates::new(body, &self.config);
        let mut buffer = std::mem::take(&mut self.replication.update_buffer);
        // Consecutive updates of one writer are noted in one step, which is cheaper than one by one.
        let mut run = None;
        let mut result = Ok(false);
        // An error must not return at once, because the run and the buffer still need the steps after the loop.
        while let Ok(had_new_data) = result
            && let Some(update) = updates.next(self.state.held())
        {
            result = update.and_then(|(update_id, packed)| {
                let is_new = self.merge_update(id, (update_id, packed), missing, &mut buffer, now)?;
                self.note_received(id, Run::extend(&mut run, update_id));
                Ok(had_new_data || is_new)
            });
        }
        self.note_received(id, run);
        if updates.is_unresolved() {
            self.handle_unresolved(id);
        }
        // Otherwise one large update would keep its memory for the life of the document.
        buffer.shrink_to(self.config.batch_bytes);
        self.replication.update_buffer = buffer;
        result
    }

    /// Accepts one update, unless this node has it. Returns whether it counts as new data.
    fn merge_update(
        &mut self,
        from: PeerId,
        (update_id, packed): (Dot, Packed<'_>),
        missing: &[Dot],
        bytes: &mut Vec<u8>,
        now: Now,
    ) -> Result<bool, PeerError> {
        // An earlier update of this frame can have unblocked a parked one that precedes this one in the sender's log.
        self.release(from, now);
        // The test needs the exact id, because a vector can have gaps. The held updates include the deferred ones, which
        // would otherwise enter the log twice.
        if self.state.held().contains(update_id) {
            self.note_duplicate(from, update_id);
            return Ok(false);
        }
        packed.unpack(bytes);
        if missing.is_empty()
            && let Some(pulls) = self.replication.pulls.get_mut()
        {
            pulls.source = Some(from);
        }
        self.accept(
            Update { id: update_id, group: None, bytes, applied_at: now.mono, is_local: false },
            missing,
            from,
            now,
        )
    }

    /// Applies, defers, parks or drops a new update. Returns whether it counts as new data.
    pub(in crate::proto::machine) fn accept(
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
        // A frozen node with a full buffer drops each update. It skips the two returns below, so that `defer` counts
        // the loss.
        let has_capacity = !self.state.is_full();
        if has_capacity && peer.intake.is_dropping() {
            // The update can depend on dropped data. The sender has made no mistake, so the rate limit exempts a
            // member. A client is not exempt, because it could stay in this state on purpose.
            return Ok(peer.is_member());
        }
        // A parked or deferred update is decoded now too. A later error could no longer end the connection of its sender.
        self.state
            .stage(update.bytes, &self.config.update_limits())
            .map_err(|error| PeerError::undecodable(Some(update.id), &error))?;
        if has_capacity && !missing.is_empty() {
            self.park(&update, missing, from);
            return Ok(true);
        }
        // A client's update may lack entry lengths. The log needs the format that a host without the type can read.
        let delimited = self.state.doc().delimited(update.bytes);
        let update = Update { bytes: delimited.as_deref().unwrap_or(update.bytes), ..update };
        if self.state.is_frozen() {
            self.defer(update, from);
            return Ok(true);
        }
        let new_ids = self.before_apply(Some(update.id), update.group, now);
        self.state.apply(update);
        debug_assert!(update.is_in(self.state.applied()), "the vector has each applied update");
        self.after_apply(update.id, new_ids.as_ref(), from);
        Ok(true)
    }

    /// Processes a *group*, which is several updates merged into one. Applies the whole group if any of its updates is new,
    /// because it cannot be divided (I27).
    fn merge_group(&mut self, id: PeerId, body: Reader<'_>, now: Now) -> Result<bool, PeerError> {
        let (ids, bytes) = group::decode(body, &self.config)?;
        let new_count = ids.difference(self.state.held()).len();
        let has_new_data =
            new_count > 0 && self.accept(Update::group(&ids, bytes, now.mono, false), &[], id, now)?;
        // In a mesh, the writer of an update confirms its acks to all peers. No node does that for a group.
        self.ack_to_all();
        self.counters.in_groups += new_count;
        self.counters.duplicates += ids.len() - new_count;

        // The sender has these updates, so the group must not go back to it. The sender may wait for the ack of their
        // commit.
        let Some(peer) = self.peers.get_mut(&id) else { return Ok(has_new_data) };
        peer.updates.mark_applied(&ids);
        peer.advance_acked(self.state.log());
        peer.require_durable_ack();
        peer.updates.limit(self.state.held(), self.config.max_runs);
        Ok(has_new_data)
    }

    /// Restores a frame of updates that has left out a *stem*, the long path that an earlier frame had, and processes it.
    pub(in crate::proto::machine) fn handle_stem(
        &mut self,
        id: PeerId,
        body: Reader<'_>,
        missing: &[Dot],
        now: Now,
    ) -> Result<bool, PeerError> {
        let Some(peer) = self.peers.get_mut(&id).filter(|peer| peer.capabilities.accepts_v6) else {
            return Err(PeerError::Unexpected { frame: Kind::Stem.name() });
        };
        let Some(frame) = peer.received_stems.decompress(body)? else {
            self.handle_unresolved(id);
            return Ok(false);
        };
        let has_new_data = self.handle_updates(id, frame::open_reassembled(&frame)?, missing, now)?;
        // A few bytes can restore a long frame, so the rate limit counts the restored bytes. The caller must not count it again.
        self.meter_input(id, has_new_data, frame.len())?;
        Ok(true)
    }

    /// Handles a missing stem, or an id prefix that matches no known replica id or several. The rest of the frame is lost.
    pub(in crate::proto::machine) fn handle_unresolved(&mut self, from: PeerId) {
        self.counters.unresolved += 1;
        self.start_dropping(from);
        // Anti-entropy reveals the ids of the lost updates.
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.queue.add_digest(DigestKind::Request);
        }
    }

    /// Records that the peer has these updates, because it sent them.
    pub(in crate::proto::machine) fn note_received(&mut self, from: PeerId, run: Option<Run>) {
        let Some(run) = run else { return };
        let Some(peer) = self.peers.get_mut(&from) else { return };
        peer.updates.mark_received(run);
        if !self.state.held().contains(Dot::new(run.id, run.first)) {
            // The updates are parked or dropped, so their ids need a limit of their own (I16).
            peer.updates.limit(self.state.held(), self.config.max_runs);
            return;
        }
        // A peer does not acknowledge the updates that it has sent.
        peer.advance_acked(self.state.log());
        peer.require_durable_ack();
        if peer.is_client_link() && peer.role == Role::Client {
            // No other member has a link to this client, so its updates are forwarded without waiting for acks.
            for member in self.peers.values_mut().filter(|peer| peer.is_member()) {
                member.relay.forward_eagerly(run.id);
            }
        }
        self.route_ack(from, run);
    }

    pub(in crate::proto::machine) fn note_duplicate(&mut self, from: PeerId, update: Dot) {
        self.counters.duplicates += 1;
        self.prune(from, update);
        self.watch_arrivals(from);
    }

    /// Asks the sender of a duplicate to stop forwarding this writer's updates. If the sender continues, it is probably
    /// the writer itself. The prune then goes to the other peers that have the update.
    fn prune(&mut self, from: PeerId, update: Dot) {
        // A reader is no source of updates, so it must not change the routes of the others.
        if self.peers.get(&from).is_some_and(|peer| peer.role == Role::Reader) {
            return;
        }
        let now = self.now;
        // A client-only build has one link, so it has no other source to prune.
        let ignores_prune = CAN_BE_MEMBER
            && self.peers.get_mut(&from).is_some_and(|peer| peer.relay.record_duplicate(update, now));
        if ignores_prune {
            for (id, peer) in self.peers.iter_mut() {
                if *id != from && peer.updates.known().contains(update) {
                    peer.queue.prune.insert(update.replica);
                }
            }
        } else if let Some(sender) = self.peers.get_mut(&from) {
            sender.queue.prune.insert(update.replica);
        }
    }

    /// Returns how many updates of others were applied or deferred.
    pub(in crate::proto::machine) fn accepted_count(&self) -> u64 {
        self.counters.applied + self.counters.held
    }
}
