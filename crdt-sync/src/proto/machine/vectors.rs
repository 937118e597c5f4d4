//! The first exchange of version vectors on a connection, if they are too long for a hello.

use crdt_core::clock::CausalContext;

use super::Machine;
use crate::proto::config::PeerLimits;
use crate::proto::frame::Frame;
use crate::proto::peer_id::PeerId;
use crate::proto::wire::vector::{self, Buckets, Rest};

/// A hello has at most this many replica ids, which take 5 kB. A longer vector takes one more round trip.
const HELLO_IDS: u64 = 256;
/// The hello with a longer vector has this many of its ids. A node of the first release takes them for the whole
/// vector. If the hello had none, an empty node would report equal updates with different states.
const SAMPLE_IDS: usize = 8;

/// Returns a part of the vector for the hello, or `None` if the whole vector fits.
pub(super) fn sample(applied: &CausalContext, accepts: PeerLimits) -> Option<CausalContext> {
    if vector::fits(applied, accepts.replicas.min(HELLO_IDS), accepts.runs) {
        return None;
    }
    let first = applied.iter().take(SAMPLE_IDS).map(|(id, seen)| (id, seen.clone()));
    Some(vector::shortened(first.collect(), accepts.replicas, accepts.runs))
}

impl Machine {
    /// Returns the request for the peer's vector, or the answer to the peer's request.
    pub(super) fn vector_frame(&mut self, id: PeerId) -> Option<Vec<u8>> {
        let peer = self.peers.get_mut(&id)?;
        let held = self.state.held();
        if std::mem::take(&mut peer.waiting.buckets) {
            peer.hashed = Some(held.clone());
            return Some(Frame::Buckets(Buckets::of(held)).encode());
        }
        let buckets = peer.waiting.rest.take()?;
        let durable = self.disk.as_ref().and_then(|disk| disk.durable()).map(AsRef::as_ref);
        peer.owes_vector = false;
        peer.told = CausalContext::clone(held);
        if let Some(durable) = durable {
            peer.told_durable = durable.clone();
        }
        Some(Frame::Rest(buckets.answer(held, durable)).encode())
    }

    /// Processes the peer's vector. An answer without a request is ignored.
    pub(super) fn handle_rest(&mut self, id: PeerId, rest: &Rest) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let Some(hashed) = peer.hashed.take() else { return };
        let updates = rest.vector(&hashed);
        peer.vector_follows = false;
        peer.holdings.reported(&updates);
        if let Some(unstored) = &rest.unstored {
            peer.holdings.stored(&updates.difference(unstored));
        }
        peer.holdings.limit(self.state.held(), self.config.max_runs);
        peer.share(self.state.applied());
        peer.advance_reported(self.state.log());
        if updates == **self.state.applied() {
            // The fingerprint in the hello can be older than this vector.
            peer.waiting.digest.get_or_insert(false);
        }
        self.prefer_state(id);
    }
}
