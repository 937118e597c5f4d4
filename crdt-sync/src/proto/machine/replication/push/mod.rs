//! Push: a node sends each peer the updates that it lacks, in the order of its log.
//!
//! This file builds the frames of the sender, and [`receive`] handles them. [`Peer::next`] selects each update, and
//! `peer::relay` decides when a node forwards those of other writers.

mod receive;

use std::borrow::Cow;
use std::ops::Range;

use crdt_core::Dot;
use crdt_core::clock::CausalContext;
use crdt_core::codec::stem_of;

use crate::proto::document::{Document, is_v6};
use crate::proto::frame::{UpdatesWriter, after, can_use_short_id, group};
use crate::proto::log::{Log, Position, Update};
use crate::proto::machine::Machine;
use crate::proto::peer::Peer;
use crate::proto::peer::push::Next;
use crate::proto::peer_id::PeerId;
use crate::proto::wire::vector::Run;

/// The state that push depends on, besides that of the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PushInputs {
    log_end: Position,
    generation: u64,
    undurable_from: Position,
    is_stopping: bool,
}

impl PushInputs {
    /// Returns whether the change since `before` can produce output for an idle peer. Updates of other writers cannot,
    /// because they are forwarded only after a vector response.
    fn affects_idle_peers(self, before: Self, log: &Log) -> bool {
        self != Self { log_end: self.log_end, ..before }
            || before.log_end < log.unmerged_start()
            || log.since(before.log_end).any(|update| update.is_local)
    }
}

impl Machine {
    /// Returns a frame with updates that the peer lacks, as many as fit, in the order in which this node
    /// applied them. If it skips updates that the peer may get elsewhere, the frame names them.
    ///
    /// If the peer lacks an update that the log has dropped, no newer update is sent. A state transfer has to
    /// come first.
    pub(in crate::proto::machine) fn updates_frame(&mut self, id: PeerId, budget: usize) -> Option<Vec<u8>> {
        let undurable_from = self.undurable_from();
        let is_stopping = self.is_stopping();
        let peer = self.peers.get_mut(&id)?;
        // With only a sample of its vector, the peer would seem to lack almost everything.
        if peer.vector_follows() || !peer.capabilities.accepts_updates {
            return None;
        }
        let log = self.state.log();
        let held = self.state.held();
        peer.await_durable(undurable_from);
        peer.refresh_gap(log, self.state.not_in_log(), self.state.generation());

        let mut frame = UpdatesFrame::new(budget.min(self.config.batch_bytes).min(self.config.max_frame));
        while !frame.is_closed() {
            let (positions, update) = match peer.next(log, self.now, is_stopping) {
                Next::Send(positions, update) => (positions, update),
                Next::NeedsTransfer if frame.is_empty() => {
                    self.emit_too_large(id);
                    self.offer_transfer(id);
                    return self.control_frame(id);
                }
                // The updates before a gap leave first, and the next poll finds the gap again.
                Next::NeedsTransfer | Next::Nothing => break,
            };
            let Some(bytes) = bytes_for(peer, &update, self.state.doc()) else {
                // The update becomes a gap, so no later one passes it (I15).
                update.add_to(&mut peer.skipped);
                continue;
            };
            let update = Update { bytes: &bytes, ..update };
            // A group, which is several updates merged into one, has its own frame.
            if let Some(ids) = update.group {
                if !frame.is_empty() {
                    break;
                }
                peer.advance_past(positions, &update);
                peer.mark_group_sent(ids);
                peer.transfers.check_caught_up(peer.cursor());
                self.counters.sent += ids.len();
                return Some(group::encode(ids, update.bytes));
            }
            if !frame.add(peer, positions, &update, held) {
                break;
            }
        }
        peer.transfers.check_caught_up(peer.cursor());
        self.counters.sent += frame.writer.count();
        frame.finish(peer)
    }

    /// Wakes the idle peers of a mesh, if a change since the last call can produce output for them.
    pub(in crate::proto::machine) fn wake_idle_peers(&mut self, undurable_from: Position, is_stopping: bool) {
        let Some(mesh) = self.replication.mesh.get_mut() else { return };
        let log = self.state.log();
        let inputs = PushInputs {
            log_end: log.end(),
            generation: self.state.generation(),
            undurable_from,
            is_stopping,
        };
        if mesh.push_inputs.replace(inputs).is_none_or(|before| inputs.affects_idle_peers(before, log)) {
            self.peers.wake_all();
        }
    }
}

/// A frame of updates for one peer, under construction.
struct UpdatesFrame {
    writer: UpdatesWriter,
    budget: usize,
    /// The last consecutive updates of one writer. The peer's sets get them in one step, which is cheaper than one by one.
    open_run: Option<Run>,
    /// The earlier updates that the peer must have before those of this frame.
    dependencies: Vec<Dot>,
    /// The encoded dependencies, which precede the updates.
    header: Vec<u8>,
    stem: Option<Stem>,
}

/// The deepest path in the only update of a frame. The frame leaves out the bytes that an earlier stem had too.
struct Stem {
    update_len: usize,
    /// The byte ranges of the stem, and of the fields and keys above it, within the update.
    ranges: [Range<usize>; 2],
}

impl UpdatesFrame {
    fn new(budget: usize) -> Self {
        let writer = UpdatesWriter::new();
        Self { writer, budget, open_run: None, dependencies: Vec::new(), header: Vec::new(), stem: None }
    }

    /// Adds the result of [`Peer::next`], and notes it as sent. Returns `false` if it must wait for the next frame.
    fn add(
        &mut self,
        peer: &mut Peer,
        positions: Range<Position>,
        update: &Update<'_>,
        held: &CausalContext,
    ) -> bool {
        // A frame has at most one stem and one dependency list. An update with a stem or other dependencies starts a
        // new frame.
        let stem_ranges = stem_of(update.bytes);
        let has_other_deps =
            peer.is_cluster_link() && peer.dependencies(positions.start) != self.dependencies;
        if !self.is_empty() && (stem_ranges.is_some() || has_other_deps) {
            return false;
        }
        let has_short_id = |writer| can_use_short_id(writer, peer.updates.applied(), held);
        if has_other_deps {
            self.dependencies = peer.dependencies(positions.start).to_vec();
            self.header = after::encode_header(&self.dependencies, has_short_id);
        }
        if !self.writer.push(update, self.budget.saturating_sub(self.header.len()), has_short_id) {
            debug_assert!(
                !self.is_empty(),
                "the first update always fits, so a large one cannot block the link"
            );
            return false;
        }

        peer.advance_past(positions, update);
        if self.dependencies.is_empty() && peer.has_waiting_updates() {
            // The search may have listed this update as waiting. It must count as sent at once, or the next update that
            // overtakes the waiting ones would still name it. An overtaking update is never in that list, so its run
            // may stay open.
            peer.mark_sent(Run::single(update.id));
        } else if let Some(ended) = Run::extend(&mut self.open_run, update.id) {
            peer.mark_sent(ended);
        }
        self.stem = stem_ranges.map(|ranges| Stem { update_len: update.bytes.len(), ranges });
        true
    }

    /// Returns the bytes of the frame, unless it has no update.
    fn finish(self, peer: &mut Peer) -> Option<Vec<u8>> {
        if let Some(run) = self.open_run {
            peer.mark_sent(run);
        }
        if self.is_empty() {
            return None;
        }
        let mut frame = self.writer.finish();
        if let Some(Stem { update_len, ranges }) = self.stem {
            // The update is at the end of the frame, which gives the offset of the stem in the frame.
            let start = frame.len() - update_len;
            let ranges = ranges.map(|range| start + range.start..start + range.end);
            frame = peer.sent_stems.compress(frame, ranges);
        }
        Some(if self.header.is_empty() { frame } else { [self.header, frame].concat() })
    }

    fn is_empty(&self) -> bool {
        self.writer.count() == 0
    }

    /// Returns whether no further update may join the frame.
    fn is_closed(&self) -> bool {
        self.stem.is_some()
    }
}

/// Returns the bytes of an update in a format that the peer reads, or `None` if these exceed its limit.
fn bytes_for<'a>(peer: &Peer, update: &Update<'a>, doc: &dyn Document) -> Option<Cow<'a, [u8]>> {
    let max_bytes = usize::try_from(peer.limits.update_bytes).unwrap_or(usize::MAX);
    if peer.capabilities.accepts_v6 || !is_v6(update.bytes) {
        return (update.bytes.len() <= max_bytes).then_some(update.bytes.into());
    }
    // The peer lacks the compact format, and gets the same delta in the old one (I12). The ids of a group need room too.
    let ids_bytes = if update.group.is_some() { update.cost() - update.bytes.len() } else { 0 };
    doc.in_old_format(update.bytes, max_bytes.saturating_sub(ids_bytes)).map(Cow::from)
}
