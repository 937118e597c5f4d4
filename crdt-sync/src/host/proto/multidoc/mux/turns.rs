//! The output of a [`Mux`]: first its own frames, then the turns of the documents.

use std::ops::Bound;
use std::sync::Arc;

use super::frame::{Frame, SubstreamParams};
use super::substream::HalfState;
use super::{MAX_FRAGMENTED, Mux};
use crate::proto::machine::named_documents::substreams::Pending;
use crate::proto::names::Key;

/// The next output for the peer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next<P> {
    /// A whole frame.
    Frame(Vec<u8>),
    /// Ask this engine for its pending data, and call [`Mux::enqueue`].
    Measure(Arc<str>, P),
    /// Poll this engine, wrap its frames with [`wrap_frame`](super::wrap_frame) and this number, and call
    /// [`Mux::end_turn`].
    Engine(Arc<str>, u64, P),
    /// Send the tombstone of this document.
    Tombstone(Key),
}

impl<P: Clone> Mux<P> {
    /// Records that the engine may have something to send to the peer.
    pub(crate) fn wake(&mut self, name: &str) {
        self.outbox.wake(name);
        let mut from_name = self.substreams.range_mut::<str, _>((Bound::Included(name), Bound::Unbounded));
        if let Some((key, substream)) =
            from_name.next().filter(|(key, substream)| ***key == *name && !substream.is_ready)
        {
            substream.is_ready = true;
            self.ready.push_back(key.clone());
        }
    }

    /// Lets a document overtake others until it has sent its data, because a caller on either side waits for it.
    pub(crate) fn prioritise(&mut self, name: &str) {
        if let Some(params) = self.deferred.get(name).copied().filter(|params| !params.is_used) {
            self.deferred.remove(name);
            self.open(name, SubstreamParams { is_used: true, ..params });
        }
        if let Some(substream) = self.substreams.get_mut(name) {
            substream.is_awaited = true;
            self.wake(name);
        }
    }

    /// Schedules a document according to its pending data.
    pub(crate) fn enqueue(&mut self, name: &Arc<str>, mut pending: Pending) {
        let Some(substream) = self.substreams.get_mut(name) else { return };
        if pending.is_guess && (substream.is_used || substream.is_awaited) {
            // Only the hello of the peer tells whether a change of a large document is small.
            pending.bytes = 0;
        }
        pending.bytes += substream.outgoing.as_ref().map_or(0, |(frame, sent)| frame.len() - sent);
        pending.is_urgent |= substream.is_awaited;
        substream.is_awaited &= pending.is_guess || pending.bytes > 0;
        if pending.has_vector_request && substream.outgoing.is_none() {
            pending.bytes = 0;
        }
        self.schedule.insert(name, pending);
    }

    /// Returns the next output. A part of a long frame has `budget` bytes.
    pub(crate) fn next(&mut self, budget: usize) -> Option<Next<P>> {
        if let Some(frame) = self.outbox.pop_express() {
            return Some(Next::Frame(frame));
        }
        while let Some(name) = self.outbox.pop_ready(self.has_queued_tombstones()) {
            if let Some(next) = self.start_turn(name, budget) {
                return Some(next);
            }
        }
        if let Some(frame) = self.outbox.pop_ordinary() {
            return Some(Next::Frame(frame));
        }
        if let Some(key) = self.deletions.queued.pop_first() {
            return Some(Next::Tombstone(key));
        }
        if let Some(number) = self.deletions.deferred_ack.take() {
            return Some(Next::Frame(Frame::Synced(number).encode()));
        }
        // Documents that become ready meanwhile wait for the next turn, so that a busy writer cannot prevent it.
        let mut unmeasured = self.unmeasured.take().unwrap_or(self.ready.len());
        while (unmeasured > 0 || self.schedule.is_empty())
            && let Some(name) = self.ready.pop_front()
        {
            unmeasured = unmeasured.saturating_sub(1);
            let Some(substream) = self.substreams.get_mut(&name) else { continue };
            substream.is_ready = false;
            let Some(peer) = substream.peer.clone() else { continue };
            if self.ready.is_empty() && self.schedule.is_empty() {
                return self.start_turn(name, budget);
            }
            self.unmeasured = Some(unmeasured);
            return Some(Next::Measure(name, peer));
        }
        while let Some((first, is_bulk)) = self.schedule.first() {
            // At the limit of fragmented frames, finish one first. Another long frame would be sent whole, and block
            // the link.
            let must_wait =
                is_bulk && self.fragmenting.len() >= MAX_FRAGMENTED && !self.fragmenting.contains(first);
            let name = if must_wait { &self.fragmenting[0] } else { first }.clone();
            self.schedule.remove(&name);
            if let Some(next) = self.start_turn(name, budget) {
                return Some(next);
            }
        }
        if self.ready.is_empty() { None } else { self.next(budget) }
    }

    /// Ends a turn in which an engine has sent `bytes`. `last` is its next frame, if it has more. A long frame is
    /// fragmented, so that other documents can overtake it. Returns the frame if the caller should send it whole.
    pub(crate) fn end_turn(
        &mut self,
        name: &Arc<str>,
        bytes: usize,
        last: Option<Vec<u8>>,
        budget: usize,
    ) -> Option<Vec<u8>> {
        let Some(frame) = last else {
            self.charge(name, bytes);
            return None;
        };
        self.wake(name);
        match self.substreams.get_mut(name) {
            Some(open)
                if open.ours == HalfState::Open
                    && frame.len() > 2 * budget
                    && self.fragmenting.len() < MAX_FRAGMENTED =>
            {
                open.outgoing = Some((frame, 0));
                self.fragmenting.push(name.clone());
                None
            }
            _ => {
                self.charge(name, bytes + frame.len());
                Some(frame)
            }
        }
    }

    fn charge(&mut self, name: &str, bytes: usize) {
        self.outbox.charge(name, bytes);
        self.schedule.charge(bytes);
    }

    fn start_turn(&mut self, name: Arc<str>, budget: usize) -> Option<Next<P>> {
        let substream =
            self.substreams.get_mut(&name).filter(|substream| substream.ours == HalfState::Open)?;
        let Some(part) = substream.next_part(budget) else {
            return Some(Next::Engine(name, substream.number, substream.peer.clone()?));
        };
        if substream.outgoing.is_none() {
            self.fragmenting.retain(|parted| *parted != name);
        }
        self.charge(&name, part.len());
        self.wake(&name);
        Some(Next::Frame(part))
    }
}
