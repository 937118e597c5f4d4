//! Tracks which writers contributed to each copy of a document, so that a deletion can identify the copies to drop.

use std::collections::BTreeSet;

use crdt_core::clock::CausalContext;
use siphasher::sip::SipHasher24;

use crate::proto::machine::Machine;
use crate::proto::peer_id::PeerId;

/// The writers that contributed to one copy of a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lineage {
    /// Hashes of the replica ids in its version vector.
    pub(crate) writers: BTreeSet<u64>,
    /// Whether the copy can have data of other writers too, in a fragment of version 0.1.4.
    pub(crate) is_partial: bool,
}

impl Lineage {
    /// Adds the data of a copy with this version vector.
    fn add(&mut self, vector: &CausalContext, is_partial: bool) {
        self.writers.extend(vector.iter().map(|(writer, _)| SipHasher24::new().hash(writer.as_bytes())));
        self.is_partial |= is_partial;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.writers.is_empty() && !self.is_partial
    }

    pub(crate) fn shares_a_writer(&self, other: &Self) -> bool {
        !self.writers.is_disjoint(&other.writers)
    }
}

impl Machine {
    pub(crate) fn lineage(&self) -> Lineage {
        let mut lineage = Lineage::default();
        lineage.add(self.state.held(), self.state.has_old_fragment());
        // A deletion during a first transfer would otherwise name no writer, and the donor would send the document again.
        if let Some(updates) = self.replication.pending_updates() {
            lineage.add(updates, false);
        }
        lineage
    }

    /// Returns the local lineage plus that of all connected peers, whose data can arrive at any time.
    pub(crate) fn lineage_with_peers(&self) -> Lineage {
        let mut lineage = self.lineage();
        for peer in self.peers.values() {
            lineage.add(peer.updates.applied(), false);
        }
        lineage
    }

    /// Returns the lineage of a peer's copy, or `None` before its hello.
    pub(crate) fn lineage_of(&self, peer: PeerId) -> Option<Lineage> {
        let peer = self.peers.get(&peer).filter(|peer| peer.is_live())?;
        let mut lineage = Lineage::default();
        lineage.add(peer.updates.applied(), peer.partial);
        Some(lineage)
    }
}
