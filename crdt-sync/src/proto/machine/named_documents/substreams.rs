//! Peers on a link that the document shares with other documents.

use std::time::Duration;

use crate::proto::machine::Machine;
use crate::proto::peer::queue::Message;
use crate::proto::peer_id::PeerId;

/// The assumed minimum size of a state transfer, which the log cannot measure.
const STATE_BYTES: usize = 64 << 10;
/// The estimate reads this many updates, and extrapolates to the others.
const SAMPLE: usize = 32;

/// The data that an engine has for a peer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pending {
    /// The estimated size. Frames without updates do not count.
    pub(crate) bytes: usize,
    /// The time of the oldest unsent update, or else of the last update. It is not before the start of the substream.
    pub(crate) since: Duration,
    /// Whether a caller or a timer on either side waits for it.
    pub(crate) is_urgent: bool,
    /// Whether the hello of the peer is missing, so that the estimate is the whole document.
    pub(crate) is_guess: bool,
    /// See [`Machine::has_vector_request`].
    pub(crate) has_vector_request: bool,
}

impl Machine {
    /// Returns whether a peer's digest is that of a document without updates. It is inverted while the store lacks the document.
    pub(crate) fn is_empty_digest(state: u64) -> bool {
        [state, !state].contains(&Self::empty_state_hash())
    }

    /// Marks a connected peer as a substream, which loses no datagrams. With `has_other_donors`, the engine offers its
    /// backlog as a state transfer. The peer accepts only one transfer, whereas each donor would push its log.
    pub(crate) fn mark_substream(&mut self, peer: PeerId, has_other_donors: bool) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.is_substream = true;
            peer.transfers.has_other_donors = has_other_donors;
        }
    }

    /// Returns whether a request for the peer's version vector waits to be sent. It overtakes the data of other documents, because
    /// a caller that needs the peer's updates should not wait until the peer has ours.
    pub(crate) fn has_vector_request(&self, id: PeerId) -> bool {
        self.peers.get(&id).is_some_and(|peer| peer.is_live() && peer.queue.has(Message::RequestVector))
    }

    /// Returns the data that waits for a peer, without encoding it.
    pub(crate) fn pending(&self, id: PeerId, now: Duration) -> Option<Pending> {
        let peer = self.peers.get(&id)?;
        let log = self.state.log();
        let known = peer.updates.known();
        let from = peer.cursor().max(log.start());
        let mut bytes = 0;
        let mut oldest = None;
        for update in log.since(from).take(SAMPLE).filter(|update| !update.is_in(known)) {
            bytes += update.bytes.len();
            oldest.get_or_insert(update.applied_at);
        }
        bytes = bytes.saturating_mul((log.end().saturating_sub(from) as usize).div_ceil(SAMPLE));
        if !known.is_superset(self.state.not_in_log()) {
            bytes = bytes.max(STATE_BYTES);
            oldest = Some(peer.relay.connected_at);
        }
        let since =
            oldest.or_else(|| Some(log.get(log.end().checked_sub(1)?)?.0.applied_at)).unwrap_or_default();
        let queue = &peer.queue;
        let blocks_peer = queue.has_receiver_message() || queue.abort.is_some();
        Some(Pending {
            bytes,
            since: since.max(peer.relay.connected_at),
            is_urgent: now < peer.urgent_until
                || !queue.rights_requests.is_empty()
                || blocks_peer && bytes > 0,
            is_guess: !peer.is_live(),
            has_vector_request: self.has_vector_request(id),
        })
    }
}
