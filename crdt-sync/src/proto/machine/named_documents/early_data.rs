//! Early data: new updates that are sent before the hellos of a substream, so that replicating them takes one round
//! trip.
//!
//! The fields are the feature flags for the document's type, a hash of the version vector before the updates, and an
//! *updates* frame. Delivery is best effort, so a receiver may ignore early data. The handshake then leads to an
//! ordinary push of the updates, or reports the error.

use crdt_core::clock::CausalContext;

use crate::proto::frame::{self, Kind, UpdatesWriter, reads_format};
use crate::proto::machine::Machine;
use crate::proto::peer::handshake::Phase;
use crate::proto::peer::queue::Message;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;
use crate::proto::wire::{Reader, Writer, vector};

/// The largest size of the updates, in bytes.
const MAX_EARLY_BYTES: usize = 32 << 10;

impl Machine {
    /// Returns the updates that a peer without a substream probably lacks: all of a new document, and otherwise the last one.
    pub(crate) fn early_data(&self) -> Option<Vec<u8>> {
        // Escrow rights must wait for the store (I18) and for the roster.
        if self.has_rights() || self.undurable_from() < self.state.log().end() || self.state.is_frozen() {
            return None;
        }
        let log = self.state.log();
        let doc = self.state.doc();
        // A new replica must not see removed values.
        let is_new = self.roster.others().next().is_none() && doc.context().len() == doc.live_len() as u64;
        let mut frame = UpdatesWriter::new();
        let mut ids = CausalContext::default();
        for update in log.since(if is_new { log.start() } else { log.end().checked_sub(1)? }) {
            let is_plain = update.is_local && update.group.is_none() && update.bytes.len() <= MAX_EARLY_BYTES;
            if !is_plain || !frame.push(&update, MAX_EARLY_BYTES, |_| false) {
                return None;
            }
            update.add_to(&mut ids);
        }
        if ids.is_empty() {
            return None;
        }
        let mut writer = Writer::default();
        writer.number(self.format_features() | self.shape_features());
        writer.raw(&vector::hash(&self.state.applied().difference(&ids)).to_le_bytes());
        writer.raw(&frame.finish());
        Some(writer.finish())
    }

    /// Applies and stores the early data of a member, if this node has exactly the updates before them (I15).
    pub(crate) fn handle_early(&mut self, id: PeerId, bytes: &[u8], now: Now) -> Option<()> {
        self.now = now.mono;
        let mut reader = Reader::new(bytes);
        let format = reader.number().ok()?;
        let base_hash = u64::from_le_bytes(reader.array().ok()?);
        let (kind, body) = frame::open(reader.rest(), &self.config).ok()?;
        let is_applicable = kind == Kind::Updates
            && reads_format(self.format_features(), format)
            && !self.peers.get(&id)?.handshake.needs_shapes(format)
            && base_hash == self.state.hash();
        let peer = self.peers.get_mut(&id)?;
        if !is_applicable || !peer.is_member() || !matches!(peer.phase, Phase::Greeting { .. }) {
            return None;
        }
        peer.handshake.accept_early_data(format);
        peer.mark_urgent(now.mono);
        // Stability rounds must include the writer, even if its hello never arrives (I34).
        self.roster.on_hello(id, &peer.name, false, &self.config);
        let result = self.handle_updates(id, (kind, body), &[], now);
        self.record_confirmed_shape(id);
        self.peers.get_mut(&id)?.queue.add(Message::Applied);
        self.flush_store(&self.token(), now);
        result.ok().map(drop)
    }
}
