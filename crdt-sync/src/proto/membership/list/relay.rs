//! Limits the rate at which a node in a large mesh forwards the rows of other members.
//!
//! If each node sent each row to all peers at once, one lost link would cost 2 N² frames: for the mark, and for its
//! refutation. On busy machines, these frames make further links time out, and the overload never ends.
//!
//! So only the author of a row sends it at once. Each other node serves one random peer at a time, with all the rows
//! that this peer lacks. Each row still crosses each link. A peer in a mesh has many such sources, so the first copy
//! arrives soon.

use std::time::Duration;

use rand::{Rng, RngExt};

use super::Members;
use crate::proto::peer_id::PeerId;

/// With at most this many links, a node forwards each row at once.
pub(super) const MANY_PEERS: usize = 16;
/// The time between serving two peers.
pub(super) const INTERVAL: Duration = Duration::from_millis(100);

impl Members {
    pub(in crate::proto) fn set_in_mesh(&mut self, peer: PeerId, is_in_mesh: bool) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        link.is_in_mesh = is_in_mesh;
        if !is_in_mesh {
            // This node may now be the peer's only source.
            link.rows.append(&mut link.deferred);
        }
    }

    /// Releases the deferred rows of this peer. Returns whether all rows were sent to it.
    pub(in crate::proto) fn flush(&mut self, peer: PeerId) -> bool {
        let Some(link) = self.links.get_mut(&peer) else { return true };
        link.rows.append(&mut link.deferred);
        link.rows.is_empty()
    }

    /// Releases the deferred rows of one random peer. Call this after each [check](Self::check) that was due.
    pub(in crate::proto) fn relay(&mut self, now: Duration, rng: &mut impl Rng) {
        let mut waiting: Vec<_> = self.links.values_mut().filter(|link| !link.deferred.is_empty()).collect();
        if waiting.is_empty() {
            return;
        }
        let link = waiting.swap_remove(rng.random_range(0..waiting.len() as u64) as usize);
        link.rows.append(&mut link.deferred);
        if !waiting.is_empty() {
            self.schedule_check(now + INTERVAL);
        }
    }
}
