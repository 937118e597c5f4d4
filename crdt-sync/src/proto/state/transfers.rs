//! State transfers out of the document: to peers, and to the store as a snapshot.

use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::transfer::Span;

use super::State;
use crate::proto::config::Config;
use crate::proto::document::MaxChunk;
use crate::proto::peer_id::PeerId;
use crate::proto::persist::Header;
use crate::proto::persist::snapshot::{SnapshotStep, SnapshotWriter};
use crate::proto::time::Now;
use crate::proto::transfer::sender::{OutgoingTransfer, Start};

/// The scan of a live entry counts as at least this many bytes of a state.
const ENTRY_COST: usize = 32;

/// Transfers to peers.
impl State {
    /// Starts a state transfer to a peer. An earlier one to the same peer is dropped.
    pub(in crate::proto) fn start_outgoing(
        &mut self,
        peer: PeerId,
        id: u64,
        (receiver, limits): (&CausalContext, MaxChunk),
        now: Now,
        config: &Config,
    ) {
        self.stop_outgoing(peer);
        let start = Start {
            id,
            updates: CausalContext::clone(self.applied.vector()),
            parts: self.applied.fragments().clone(),
            unseen: receiver.difference(&self.doc.context()),
            deadline: now.mono + config.walk_timeout,
            pin: self.applied_end(),
            limits,
        };
        let outgoing = OutgoingTransfer::begin(&mut self.doc, receiver, start, config);
        self.outgoing_transfers.push((peer, outgoing));
    }

    /// Returns whether the chunks of the whole state fit the peer, and have less than `limit` bytes. The work is linear in that limit.
    pub(in crate::proto) fn is_smaller_than(
        &mut self,
        limit: usize,
        chunks: MaxChunk,
        config: &Config,
    ) -> bool {
        if self.doc.live_len() > limit / ENTRY_COST {
            return false;
        }
        let transfer = self.doc.begin_transfer(&CausalContext::default(), 0, chunks);
        let mut budget = limit;
        while budget > 0
            && let Some(chunk) = self.doc.next_chunk(transfer, config.walk_entries, config.batch_bytes)
        {
            budget = match chunk {
                Ok(chunk) if chunks.fits(&chunk) => budget.saturating_sub(chunk.bytes.len()),
                _ => 0,
            };
        }
        self.doc.end_transfer(transfer);
        budget > 0
    }

    pub(in crate::proto) fn stop_outgoing(&mut self, peer: PeerId) -> Option<OutgoingTransfer> {
        let index = self.outgoing_transfers.iter().position(|(to, _)| *to == peer)?;
        let (_, outgoing) = self.outgoing_transfers.remove(index);
        outgoing.end(&mut self.doc);
        Some(outgoing)
    }

    pub(in crate::proto) fn outgoing_transfers(&self) -> &[(PeerId, OutgoingTransfer)] {
        &self.outgoing_transfers
    }

    pub(in crate::proto) fn largest_chunk(&self) -> usize {
        self.largest_chunk
    }

    pub(in crate::proto) fn outgoing(&self, peer: PeerId) -> Option<&OutgoingTransfer> {
        self.outgoing_transfers.iter().find(|(to, _)| *to == peer).map(|(_, outgoing)| outgoing)
    }

    /// Sets a later deadline for a state transfer to this peer.
    pub(in crate::proto) fn extend_outgoing(&mut self, peer: PeerId, deadline: Duration) {
        if let Some((_, outgoing)) = self.outgoing_transfers.iter_mut().find(|(to, _)| *to == peer) {
            outgoing.deadline = deadline;
        }
    }

    /// Returns the next frame of the state transfer to this peer.
    pub(in crate::proto) fn next_piece(
        &mut self,
        peer: PeerId,
        budget: usize,
        first_chunk: usize,
        now: Now,
        config: &Config,
    ) -> Option<Vec<u8>> {
        let (_, outgoing) = self.outgoing_transfers.iter_mut().find(|(to, _)| *to == peer)?;
        let frame = outgoing.next_frame(&mut self.doc, budget, first_chunk, config)?;
        self.largest_chunk = self.largest_chunk.max(outgoing.largest_chunk);
        outgoing.deadline = now.mono + config.walk_timeout;
        Some(frame)
    }

    /// Handles a peer's response to a *compare* frame of its state transfer.
    pub(in crate::proto) fn handle_compared(
        &mut self,
        (peer, id): (PeerId, u64),
        (index, differing): (u64, &[Span]),
        now: Now,
        config: &Config,
    ) {
        let mut transfers = self.outgoing_transfers.iter_mut();
        if let Some((_, outgoing)) = transfers.find(|(to, outgoing)| *to == peer && outgoing.id == id) {
            outgoing.deadline = now.mono + config.walk_timeout;
            outgoing.handle_response(&mut self.doc, index, differing, config);
        }
    }
}

/// Snapshots for the store.
impl State {
    /// Starts a snapshot of the current state.
    pub(in crate::proto) fn start_snapshot(&mut self, config: &Config) {
        let updates = CausalContext::clone(self.applied.vector());
        let parts = self.applied.fragments().clone();
        let header =
            Header { end: self.applied_end(), updates, fragments: parts, uses_v6: self.doc.uses_v6() };
        self.stop_saving();
        let encoded = self.take_only_update();
        self.saving =
            Some(SnapshotWriter::begin(&mut self.doc, (header, encoded), self.applied.generation(), config));
    }

    /// Returns whether the updates in the log alone give this state.
    pub(in crate::proto) fn is_all_in_log(&self) -> bool {
        let has_all = self.log.unmerged_start() == 0
            && self.applied.not_in_log().is_empty()
            && self.applied.fragments().is_empty();
        has_all && self.applied.generation() == 0 && self.frozen.is_none()
    }

    /// Starts a snapshot of the empty state before the first update. The log then follows it as records.
    pub(in crate::proto) fn start_empty_snapshot(&mut self, config: &Config) {
        debug_assert!(self.is_all_in_log());
        let header = Header {
            end: 0,
            updates: CausalContext::default(),
            fragments: CausalContext::default(),
            uses_v6: self.doc.uses_v6(),
        };
        self.stop_saving();
        self.take_only_update();
        self.saving = Some(SnapshotWriter::begin(
            &mut self.doc,
            (header, Some(Vec::new())),
            self.applied.generation(),
            config,
        ));
    }

    pub(in crate::proto) fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    /// Returns the next piece of the snapshot. Any other result ends the snapshot.
    pub(in crate::proto) fn next_snapshot_step(&mut self, config: &Config) -> SnapshotStep {
        if let Some(piece) = self.saving.as_mut().and_then(|saving| saving.next(&mut self.doc, config)) {
            return SnapshotStep::Piece(piece);
        }
        self.stop_saving()
    }

    pub(in crate::proto) fn stop_saving(&mut self) -> SnapshotStep {
        self.saving.take().map_or(SnapshotStep::Failed, |saving| saving.end(&mut self.doc))
    }
}

#[cfg(test)]
mod tests {
    use crdt_core::{Doc, Dot, OrSet, Replica, ReplicaId};

    use super::*;
    use crate::proto::document::Typed;
    use crate::proto::state::applied::Source;

    #[test]
    fn a_transfer_ends_with_its_peer_or_its_snapshot() {
        let (config, peer, nothing) = (Config::new("c"), PeerId(1), CausalContext::default());
        let mut typed = State::new(Typed::<OrSet<u64>>::new([0; 16]));
        let state: &mut State = &mut typed;
        let max_chunk = MaxChunk { bytes: 1024, uses_v6: false, is_for_client: false };
        for id in [1, 2] {
            state.start_outgoing(peer, id, (&nothing, max_chunk), Now::default(), &config);
            state.start_snapshot(&config);
        }
        assert_eq!(typed.doc().transfers(), 2, "one to the peer and one to the store");
        let state: &mut State = &mut typed;
        assert!(state.stop_outgoing(peer).is_some());
        while let SnapshotStep::Piece(_) = state.next_snapshot_step(&config) {}
        assert_eq!(typed.doc().transfers(), 0);
    }

    /// A store that began with an empty snapshot would lose the fragment.
    #[test]
    fn the_log_does_not_give_a_state_with_the_fragment_of_an_update() {
        let mut typed = State::new(Typed::<OrSet<u64>>::new([0; 16]));
        let state: &mut State = &mut typed;
        assert!(state.is_all_in_log());
        let fragments = &[Dot::new(ReplicaId::from_u128(1), 1)].into_iter().collect();
        state.applied.advance(Source::Transfer {
            updates: &CausalContext::default(),
            fragments,
            has_changed: true,
        });
        assert!(!state.is_all_in_log());
    }

    #[test]
    fn a_state_is_smaller_than_a_limit_only_if_its_chunks_are() {
        let config = Config::new("c");
        let delta =
            Doc::<OrSet<String>>::new().update(&mut Replica::random(), |set| set.insert("x".repeat(5_000)));
        let mut typed = State::new(Typed::<OrSet<String>>::new([0; 16]));
        let state: &mut State = &mut typed;
        state.doc_mut().merge_stored(&delta.encode().unwrap(), &mut |_| ()).unwrap();
        let chunks = MaxChunk { bytes: 1 << 20, uses_v6: false, is_for_client: false };
        assert!(state.is_smaller_than(6_000, chunks, &config));
        assert!(!state.is_smaller_than(4_000, chunks, &config));
        assert!(!state.is_smaller_than(6_000, MaxChunk { bytes: 4_000, ..chunks }, &config));
    }
}
