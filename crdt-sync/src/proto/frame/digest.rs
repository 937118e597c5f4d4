//! The anti-entropy datagram.

use super::{FrameError, Kind, open, start};
use crate::proto::config::Config;
use crate::proto::error::PeerError;

/// Hashes of a node's applied updates and of its state, in 27 bytes.
///
/// Lost, repeated or reordered digests do no harm. Equal version vectors mean equal states, regardless of the
/// time of each digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Digest {
    /// Whether this digest responds to another one. A response triggers no further response.
    pub(crate) is_response: bool,
    /// Whether the state may include parts of updates that are not in the version vector.
    pub(crate) partial: bool,
    /// Whether all updates in the version vector are durable.
    pub(crate) durable: bool,
    /// The hash of the version vector.
    pub(crate) vector: u64,
    /// The fingerprint of the state.
    pub(crate) fingerprint: u128,
}

impl Digest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = start(Kind::Digest);
        writer.u8(u8::from(self.is_response) | u8::from(self.partial) << 1 | u8::from(self.durable) << 2);
        writer.raw(&self.vector.to_le_bytes());
        writer.raw(&self.fingerprint.to_le_bytes());
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8], config: &Config) -> Result<Self, PeerError> {
        let (kind, mut reader) = open(bytes, config)?;
        if kind != Kind::Digest {
            return Err(PeerError::Unexpected { frame: kind.name() });
        }
        let flags = reader.u8()?;
        if flags > 7 {
            return Err(FrameError::Value.into());
        }
        let vector = reader.array()?;
        let fingerprint = reader.array()?;
        reader.finish()?;
        Ok(Self {
            is_response: flags & 1 != 0,
            partial: flags & 2 != 0,
            durable: flags & 4 != 0,
            vector: u64::from_le_bytes(vector),
            fingerprint: u128::from_le_bytes(fingerprint),
        })
    }
}
