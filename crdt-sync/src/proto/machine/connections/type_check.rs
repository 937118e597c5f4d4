//! Checks that two nodes have compatible document types. Until the check passes, the peer gets no data and is on no
//! roster.

use crdt_core::codec::{DecodeError, Shape};

use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::error::{FrameError, PeerError};
use crate::proto::frame::{self, Kind, v6_features};
use crate::proto::machine::{Content, Machine};
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

impl Machine {
    /// Accepts any type from a peer that was just connected, because the host has only guessed the type.
    #[cfg(feature = "quic")]
    pub(crate) fn skip_type_check(&mut self, id: PeerId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.handshake.skip_type_check();
        }
    }

    /// Returns the hello's feature flags that offer the type check.
    pub(in crate::proto::machine) fn shape_features(&self) -> u64 {
        let checks = CAN_BE_MEMBER && self.config.check_type && self.content == Content::Readable;
        if checks { frame::shape_features(&self.state.doc().shape()) } else { 0 }
    }

    /// Returns the frame with this node's shape. If that is too long for the peer, sends the wildcard shape, which fits
    /// all types.
    pub(super) fn shape_frame(&self, id: PeerId) -> Option<Vec<u8>> {
        let whole = frame::shape(&self.state.doc().shape());
        let fits = whole.len() <= self.peers.get(&id)?.limits.frame_bytes();
        Some(if fits { whole } else { frame::shape(&Shape::default()) })
    }

    /// Records the type for the store, once the document has data and this peer's type has proved compatible.
    pub(in crate::proto::machine) fn record_confirmed_shape(&mut self, id: PeerId) {
        if let Some(peer) = self.peers.get_mut(&id)
            && peer.handshake.confirms_type()
            && self.state.doc().live_len() > 0
        {
            peer.handshake.type_recorded();
            self.record_shape();
        }
    }

    pub(super) fn handle_shape(&mut self, id: PeerId, theirs: &[u8], now: Now) -> Result<(), PeerError> {
        let hello = self.peers.get_mut(&id).and_then(|peer| peer.take_unchecked_hello());
        let hello = hello.ok_or(PeerError::Unexpected { frame: Kind::Shape.name() })?;
        self.state.doc().shape().check(theirs).map_err(|error| match error {
            // The peer sees only the beginning of the text, so the field must come early.
            DecodeError::OtherType { reason } => PeerError::OtherType { reason },
            _ => FrameError::Value.into(),
        })?;
        self.accept_hello(id, &hello, now);
        Ok(())
    }

    /// Returns the features of a hello that name the format of updates.
    pub(in crate::proto::machine) fn format_features(&self) -> u64 {
        let doc = self.state.doc();
        if doc.uses_v6() { v6_features(&doc.shape()) } else { 0 }
    }
}
