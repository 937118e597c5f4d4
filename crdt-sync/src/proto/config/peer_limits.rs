//! The limits that a node announces to its peers.

use super::{Config, FRAME_OVERHEAD};
use crate::proto::error::PeerError;

/// The limits that a node announces in its hello. Each peer respects them when it sends to that node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::proto) struct PeerLimits {
    pub(in crate::proto) update_bytes: u64,
    pub(in crate::proto) chunk_bytes: u64,
    /// The maximum number of replicas in a version vector. Only nodes of version 0.1.0 enforce it.
    pub(in crate::proto) replicas: u64,
    pub(in crate::proto) runs: u64,
}

impl PeerLimits {
    pub(in crate::proto) fn new([update_bytes, chunk_bytes, replicas, runs]: [u64; 4]) -> Self {
        Self { update_bytes, chunk_bytes, replicas, runs }
    }

    /// Returns the configuration fields in the order of the hello.
    pub(in crate::proto) fn fields(&self) -> [(&'static str, u64); 4] {
        [
            ("max_update_bytes", self.update_bytes),
            ("max_chunk_bytes", self.chunk_bytes),
            ("max_replicas", self.replicas),
            ("max_runs", self.runs),
        ]
    }

    /// Returns whether each limit is at least as high as the other node's.
    pub(in crate::proto) fn includes(&self, other: &Self) -> bool {
        self.fields().iter().zip(other.fields()).all(|((_, own), (_, other))| *own >= other)
    }

    /// Fails if the limits differ, as nodes of version 0.1.0 do.
    pub(in crate::proto) fn check_equal(&self, theirs: &Self) -> Result<(), PeerError> {
        let mut fields = self.fields().into_iter().zip(theirs.fields());
        let mismatch = fields.find(|((_, ours), (_, theirs))| ours != theirs);
        mismatch.map_or(Ok(()), |((limit, ours), (_, theirs))| {
            Err(PeerError::LimitMismatch { limit, ours, theirs })
        })
    }

    /// Returns the frame size that a node with these limits always accepts. Its configuration was validated.
    pub(in crate::proto) fn frame_bytes(&self) -> usize {
        usize::try_from(min_frame_bytes(self.update_bytes, self.replicas, self.runs)).unwrap_or(usize::MAX)
    }
}

/// Returns the smallest valid `max_frame`. One update must fit, and so must three version vectors at their
/// limits.
pub(super) fn min_frame_bytes(update_bytes: u64, replicas: u64, runs: u64) -> u64 {
    // Each replica takes an id and two counts. Each run takes two integers of at most ten bytes.
    let vector = replicas.saturating_mul(16 + 10).saturating_add(runs.saturating_mul(20));
    vector.saturating_mul(3).max(update_bytes).saturating_add(FRAME_OVERHEAD)
}

impl Config {
    pub(in crate::proto) fn peer_limits(&self) -> PeerLimits {
        let limits = [self.update_bytes(), self.max_chunk_bytes, self.max_replicas, self.max_runs];
        PeerLimits::new(limits.map(|limit| limit as u64))
    }
}
