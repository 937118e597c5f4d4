//! Frames and datagrams for peers.

use std::borrow::Cow;

use crdt_core::codec::stem_of;

use super::Machine;
use crate::proto::config::{CAN_BE_MEMBER, Config};
use crate::proto::document::{Document, is_tree};
use crate::proto::event::Event;
use crate::proto::frame::{Digest, Frame, UpdatesWriter, after, group, is_told_by_short};
use crate::proto::log::Update;
use crate::proto::peer::Peer;
use crate::proto::peer::handshake::Phase;
use crate::proto::peer::push::Next;
use crate::proto::peer::queue::{Abort, Compared, DigestKind, Message};
use crate::proto::peer_id::PeerId;
use crate::proto::rights::Want;
use crate::proto::time::Now;
use crate::proto::wire::vector::{self, Run};

/// The maximum number of runs in an offer. It only has to show the peer that updates are missing, not which
/// ones.
const OFFERED_RUNS: u64 = 256;
/// Longer frames are sent in parts, if the peer accepts that. A WebSocket of a host takes no longer messages.
const WHOLE_FRAME: usize = 4 << 20;

impl Machine {
    pub(crate) fn poll_transmit(&mut self, peer: PeerId, budget: usize, now: Now) -> Option<Vec<u8>> {
        self.now = now.mono;
        let frame = self.next_frame(peer, budget, now)?;
        self.counters.frames_out += 1;
        Some(frame)
    }

    pub(crate) fn ready(&mut self, now: Now) -> Vec<PeerId> {
        self.now = now.mono;
        let undurable_from = self.undurable_from();
        let is_stopping = self.is_stopping();
        let (log, claims, state) = (self.state.log(), self.state.claims(), &self.state);
        let (members, roster) = (&self.members, &self.roster);
        let ready = |(id, peer): (&PeerId, &mut Peer)| {
            peer.await_durable(undurable_from);
            let has_lines = peer.gathers_until.is_none() && (members.waits(*id) || roster.waits(*id));
            let waits = state.outgoing(*id).is_some() || peer.is_live() && has_lines;
            (peer.is_ready(log, claims, now.mono, is_stopping) || waits).then_some(*id)
        };
        self.peers.iter_mut().filter_map(ready).collect()
    }

    fn next_frame(&mut self, id: PeerId, budget: usize, now: Now) -> Option<Vec<u8>> {
        let peer = self.peers.get_mut(&id)?;
        match peer.phase {
            Phase::Failed { .. } => return None,
            _ if peer.queue.take(Message::Hello) => return self.hello(id),
            _ if CAN_BE_MEMBER && peer.queue.take(Message::Shape) => return self.shape_frame(id),
            Phase::Greeting { .. } if peer.reports_early() => return self.report(id),
            Phase::Greeting { .. } => return None,
            Phase::Live { .. } if self.awaits_listing => return None,
            Phase::Live { .. } => {}
        }
        let (room, in_parts) =
            (peer.accepts.frame_bytes().min(self.config.max_frame), peer.capabilities.limits_each_link);
        let room = if in_parts { room.min(WHOLE_FRAME) } else { room };
        if let Some(part) = peer.parts.next(budget, room) {
            return Some(part);
        }
        let frame = self.whole_frame(id, budget.min(room), now)?;
        if frame.len() <= room || !in_parts {
            return Some(frame);
        }
        let peer = self.peers.get_mut(&id)?;
        peer.parts.begin(frame);
        peer.parts.next(budget, room)
    }

    fn whole_frame(&mut self, id: PeerId, budget: usize, now: Now) -> Option<Vec<u8>> {
        // The roster lists the replica ids of a start before any peer can transfer rights to them.
        let first = self.roster_frame(id).or_else(|| self.vector_frame(id));
        let small = first
            .or_else(|| self.rewind_frame(id))
            .or_else(|| self.control(id))
            .or_else(|| self.mesh_frame(id))
            .or_else(|| self.members_frame(id));
        let small = small.or_else(|| self.changes_frame(id));
        let small = if CAN_BE_MEMBER { small.or_else(|| self.answers_frame(id)) } else { small };
        small.or_else(|| self.updates(id, budget)).or_else(|| self.next_piece(id, budget, now))
    }

    /// Returns the next small frame. The most urgent ones come first.
    fn control(&mut self, id: PeerId) -> Option<Vec<u8>> {
        self.follow_with_store(id);
        let peer = self.peers.get_mut(&id)?;
        let queue = &mut peer.queue;
        if peer.handshake.owes_vector() && queue.has_answer() {
            // The answer names all updates, even if the request for the vector was lost.
            peer.handshake.vector_sent();
            queue.add(Message::Durable);
        }
        let all =
            queue.answer_all.take().or_else(|| queue.answer.take_if(|_| !peer.capabilities.limits_each_link));
        let frame = if let Some(id) = all {
            peer.reports.restart_from(self.state.held().as_ref().clone());
            queue.answer = None;
            queue.cancel(Message::Applied);
            Frame::Vector { id, updates: self.state.held().as_ref().clone() }
        } else if let Some(id) = queue.answer.take() {
            let updates = self.state.missing(peer.reports.told());
            peer.reports.add(&updates);
            queue.cancel(Message::Applied);
            Frame::News { id, hash: self.state.held_hash(), updates }
        } else if queue.take(Message::Limits) {
            Frame::Limits(self.config.accepts())
        } else if let Some(Abort { transfer, reason }) = queue.abort.take() {
            Frame::Abort { id: transfer, reason }
        } else if queue.take(Message::Writer)
            && let Some(id) = self.state.replica()
        {
            Frame::Writer { id, leaving: self.escrow.is_leaving() }
        } else if !queue.save.is_empty() {
            Frame::Save(std::mem::take(&mut queue.save))
        } else if !queue.wants.is_empty() {
            return Some(want_frame(&mut queue.wants, &self.config));
        } else if let Some(id) = queue.request.take() {
            let mut context = self.state.doc().context();
            context.union_with(&self.state.doc().pending_dots());
            if !peer.capabilities.limits_each_link {
                context = vector::shortened(context, peer.accepts.replicas, peer.accepts.runs);
            }
            self.receiver.requested(id, &context);
            Frame::Request { id, context }
        } else if let Some(Compared { transfer, index, spans }) = queue.compared.take() {
            Frame::Compared { id: transfer, index, spans }
        } else if queue.take(Message::AskAll) {
            queue.cancel(Message::Ask);
            Frame::All { id: peer.ask() }
        } else if queue.take(Message::Ask) {
            Frame::Ask { id: peer.ask() }
        } else if !queue.prune.is_empty() {
            Frame::Prune(std::mem::take(&mut queue.prune))
        } else if queue.take(Message::Offer) {
            peer.owes_answer = peer.is_substream;
            let lacking = self.state.walked(peer).difference(peer.holdings.known());
            Frame::Offer(vector::shortened(lacking, OFFERED_RUNS, OFFERED_RUNS))
        } else {
            return self.report(id);
        };
        Some(frame.encode())
    }

    /// Returns a frame with updates that the peer lacks, as many as fit, in the order in which this node
    /// applied them. If it skips updates that the peer may get elsewhere, the frame names them.
    ///
    /// If the peer lacks an update that the log has dropped, no newer update is sent. A state transfer has to
    /// come first.
    fn updates(&mut self, id: PeerId, budget: usize) -> Option<Vec<u8>> {
        let undurable_from = self.undurable_from();
        let is_stopping = self.is_stopping();
        let peer = self.peers.get_mut(&id)?;
        if peer.vector_follows() || !peer.capabilities.takes_updates {
            return None;
        }
        let (log, ids) = (self.state.log(), self.state.held());
        peer.await_durable(undurable_from);
        peer.refresh_gap(log, self.state.lost(), self.state.claims());
        let budget = budget.min(self.config.batch_bytes).min(self.config.max_frame);
        let mut frame = UpdatesWriter::new();
        let mut run = None;
        let mut stem = None;
        let mut names = Vec::new();
        let mut head = Vec::new();
        while stem.is_none() {
            let (place, update) = match peer.next(log, self.now, is_stopping) {
                Next::Send(place, update) => (place, update),
                Next::NeedsTransfer if frame.count() == 0 => {
                    self.tell_too_large(id);
                    self.offer(id);
                    return self.control(id);
                }
                Next::NeedsTransfer | Next::Nothing => break,
            };
            let Some(bytes) = bytes_for(peer, &update, self.state.doc()) else {
                update.add_to(&mut peer.skipped);
                continue;
            };
            let (update, range) = (Update { bytes: &bytes, ..update }, stem_of(&bytes));
            // A group or an update with a stem has its own frame, and all updates of a frame have the same names.
            let has_other_names = CAN_BE_MEMBER && peer.names(place.start) != names;
            if frame.count() > 0 && (update.group.is_some() || range.is_some() || has_other_names) {
                break;
            }
            if let Some(numbers) = update.group {
                peer.pass(place, &update);
                peer.sent_group(numbers);
                peer.transfers.caught_up(peer.cursor);
                self.counters.sent += numbers.len();
                return Some(group::encode(numbers, update.bytes));
            }
            let is_told = |id| is_told_by_short(id, peer.holdings.applied(), ids);
            if has_other_names {
                names = peer.names(place.start).to_vec();
                head = after::head(&names, is_told);
            }
            if !frame.push(&update, budget.saturating_sub(head.len()), is_told) {
                break;
            }
            peer.pass(place, &update);
            if names.is_empty() && peer.has_waiting_updates() {
                // The next search must not take this update for a waiting one.
                peer.sent(Run::of(update.number));
            } else if let Some(ended) = Run::extend(&mut run, update.number) {
                peer.sent(ended);
            }
            stem = range.map(|ranges| (bytes.len(), ranges));
        }
        run.into_iter().for_each(|run| peer.sent(run));
        peer.transfers.caught_up(peer.cursor);
        self.counters.sent += frame.count();
        let mut frame = (frame.count() > 0).then(|| frame.finish())?;
        if let Some((len, ranges)) = stem {
            let start = frame.len() - len;
            frame =
                peer.sent_stems.shorten(frame, ranges.map(|range| start + range.start..start + range.end));
        }
        Some(if head.is_empty() { frame } else { [head, frame].concat() })
    }

    pub(crate) fn poll_datagram(&mut self, peer: PeerId, now: Now) -> Option<Vec<u8>> {
        self.now = now.mono;
        let peer =
            self.peers.get_mut(&peer).filter(|peer| peer.is_live() && !peer.queue.has(Message::Shape))?;
        let answer = peer.queue.take_digest()? == DigestKind::Answer;
        peer.owes_answer |= peer.is_substream && !answer;
        let digest = Digest {
            answer,
            partial: self.state.has_old_fragment(),
            durable: self.durable() == Some(self.state.applied()),
            vector: self.state.hash(),
            fingerprint: self.state.doc().fingerprint(),
        };
        self.counters.datagrams_out += 1;
        Some(digest.encode())
    }

    pub(crate) fn poll_event(&mut self) -> Option<Event> {
        self.events.pop()
    }
}

/// Returns the bytes of an update in a format that the peer reads, or `None` if these exceed its limit.
fn bytes_for<'a>(peer: &Peer, update: &Update<'a>, doc: &dyn Document) -> Option<Cow<'a, [u8]>> {
    let most = usize::try_from(peer.accepts.update_bytes).unwrap_or(usize::MAX);
    if peer.capabilities.takes_trees || !is_tree(update.bytes) {
        return (update.bytes.len() <= most).then_some(update.bytes.into());
    }
    let ids = if update.group.is_some() { update.cost() - update.bytes.len() } else { 0 };
    doc.in_old_format(update.bytes, most.saturating_sub(ids)).map(Cow::from)
}

/// Returns a request for as many of these rights as fit, and for at least one counter.
fn want_frame(wants: &mut Vec<Want>, config: &Config) -> Vec<u8> {
    // The two levels and a length take at most 25 bytes.
    let mut left = config.batch_bytes.min(config.max_frame);
    let fits = |want: &&Want| {
        left = left.saturating_sub(want.place.len() + 32);
        left > 0
    };
    let rest = wants.split_off(wants.iter().take_while(fits).count().max(1));
    let asked = std::mem::replace(wants, rest);
    Frame::Want(asked.iter().map(|want| (want.levels, &want.place[..])).collect()).encode()
}
