//! Early data: updates that follow *open* before the peer has accepted the substream.

use super::frame::Frame;
use super::substream::HalfState;
use super::{Mux, MuxEvent};
use crate::proto::error::PeerError;

/// The bytes of early data that a link buffers until their documents are loaded and checked. It drops any excess.
const MAX_BUFFERED: usize = 1 << 20;
/// Early data does not follow the schedule. So none is added while this many bytes of other frames wait.
const MAX_QUEUED: usize = 16 << 10;

impl<P: Clone> Mux<P> {
    /// Returns the number of a substream that may get early data now.
    pub(crate) fn pending_open(&self, name: &str) -> Option<u64> {
        let substream = self.substreams.get(name)?;
        let is_pending = (substream.ours, substream.theirs) == (HalfState::Open, HalfState::Unopened);
        let has_capacity = !substream.has_sent_early && self.outbox.bytes() < MAX_QUEUED;
        // Only terms with the deletions of the name protect the receiver (I45).
        let is_accepted = self.shares_deletions() && self.peer_accepts(name);
        (is_pending && has_capacity && is_accepted).then_some(substream.number)
    }

    /// Sends early data, unless the substream from [`pending_open`](Self::pending_open) has ended since, or its *open*
    /// named other deletions than the current ones.
    pub(crate) fn send_early(&mut self, name: &str, (number, deletions): (u64, u64), bytes: &[u8]) {
        if self.pending_open(name) == Some(number)
            && let Some(substream) = self.substreams.get_mut(name)
            && substream.deletions == deletions
        {
            substream.has_sent_early = true;
            self.send(&Frame::Early { number, bytes });
        }
    }

    /// Returns the early data that came before [`begin`](Self::begin).
    pub(crate) fn take_early(&mut self, name: &str) -> Option<Vec<u8>> {
        let bytes = self.substreams.get_mut(name)?.early.take()?;
        self.early_bytes -= bytes.len();
        Some(bytes)
    }

    pub(super) fn handle_early<'a>(
        &mut self,
        number: u64,
        bytes: &[u8],
    ) -> Result<MuxEvent<'a, P>, PeerError> {
        let has_capacity = self.early_bytes + bytes.len() <= MAX_BUFFERED;
        let (_, substream) = self.substream(number, "early")?;
        if substream.ours == HalfState::Unopened && substream.early.is_none() && has_capacity {
            substream.early = Some(bytes.to_vec());
            self.early_bytes += bytes.len();
        }
        self.route_to_engine(number, "early", |peer| MuxEvent::Early(peer, bytes.to_vec()))
    }
}
