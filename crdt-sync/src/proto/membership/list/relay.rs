//! Limits the rate at which a node in a large mesh passes on the lines of others.
//!
//! If each node sent each line to all peers at once, one lost link would cost 2 N² frames: for the mark, and for its
//! refutation. On busy machines, these frames make further links time out, and the overload never ends.
//!
//! So only the author of a line sends it at once. Each other node serves one random peer at a time, with all the lines that
//! this peer lacks. Each line still crosses each link. A peer in a mesh has many such sources, so the first one comes soon.

use std::time::Duration;

use rand::{Rng, RngExt};

use super::Members;
use crate::proto::peer_id::PeerId;

/// With at most this many links, a node passes on each line at once.
pub(super) const MANY_PEERS: usize = 16;
/// The time between two turns.
pub(super) const PAUSE: Duration = Duration::from_millis(100);

impl Members {
    pub(in crate::proto) fn set_in_mesh(&mut self, peer: PeerId, is_in_mesh: bool) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        link.is_in_mesh = is_in_mesh;
        if !is_in_mesh {
            // This node may now be its only source.
            link.rows.append(&mut link.deferred);
        }
    }

    /// Releases the deferred lines of this peer. Returns whether all lines were sent to it.
    pub(in crate::proto) fn flush(&mut self, peer: PeerId) -> bool {
        let Some(link) = self.links.get_mut(&peer) else { return true };
        link.rows.append(&mut link.deferred);
        link.rows.is_empty()
    }

    /// Releases the deferred lines of one peer. Call it after each [check](Self::check) that was due.
    pub(in crate::proto) fn relay(&mut self, now: Duration, rng: &mut impl Rng) {
        let mut waiting: Vec<_> = self.links.values_mut().filter(|link| !link.deferred.is_empty()).collect();
        if waiting.is_empty() {
            return;
        }
        let link = waiting.swap_remove(rng.random_range(0..waiting.len() as u64) as usize);
        link.rows.append(&mut link.deferred);
        if !waiting.is_empty() {
            self.call_at(now + PAUSE);
        }
    }
}
