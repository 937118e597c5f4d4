//! The neighbours of a node: the members to which it keeps links if it does not link to all.
//!
//! There are four rings. Each has all members in an order of its own, by a keyed hash of their names. A node links
//! to the member before it and to the one after it in each ring, so it has up to eight neighbours. Each ring
//! connects all members. Nodes with equal member lists therefore compute one graph without islands. A member
//! that comes or goes changes only the links next to it.

use std::collections::BTreeSet;
use std::hash::Hasher;
use std::sync::Arc;

use siphasher::sip::SipHasher24;

/// More rings spread updates faster, and each costs two links for each node. With four, an update reaches 1,000
/// nodes in about six steps.
const RINGS: u64 = 4;

/// The other members in the order of each ring, as seen from one node.
#[derive(Debug, Default)]
pub(in crate::proto) struct Rings {
    positions: BTreeSet<RingPosition>,
}

/// The number of a ring, the distance from this node to a member on it, and the member's name.
type RingPosition = (u64, u64, Arc<str>);

impl Rings {
    pub(in crate::proto) fn insert(&mut self, local: &str, name: &str) {
        self.positions.extend(positions(local, name));
    }

    pub(in crate::proto) fn remove(&mut self, local: &str, name: &str) {
        for position in positions(local, name) {
            self.positions.remove(&position);
        }
    }

    /// Returns the neighbours of this node, including at least `min_reachable` reachable members, if that many exist.
    ///
    /// If a neighbour is unreachable, the next members in the same direction are neighbours too, up to a reachable one.
    /// The first stays a neighbour, so the original graph is restored when it rejoins. If no member is reachable, all
    /// are neighbours.
    pub(in crate::proto) fn neighbours(
        &self,
        min_reachable: usize,
        is_reachable: impl Fn(&str) -> bool,
    ) -> BTreeSet<&str> {
        let mut chosen = BTreeSet::new();
        for ring in 0..RINGS {
            let directions: [&mut dyn Iterator<Item = &str>; 2] =
                [&mut self.ring(ring), &mut self.ring(ring).rev()];
            for direction in directions {
                for name in direction {
                    chosen.insert(name);
                    if is_reachable(name) {
                        break;
                    }
                }
            }
        }
        let mut reachable = chosen.iter().filter(|name| is_reachable(name)).count();
        for name in self.ring(0) {
            if reachable >= min_reachable {
                break;
            }
            reachable += usize::from(chosen.insert(name) && is_reachable(name));
        }
        chosen
    }

    fn ring(&self, ring: u64) -> impl DoubleEndedIterator<Item = &str> {
        self.positions
            .range((ring, 0, Arc::default())..(ring + 1, 0, Arc::default()))
            .map(|(.., name)| &**name)
    }
}

fn positions(local: &str, name: &str) -> impl Iterator<Item = RingPosition> {
    let shared: Arc<str> = name.into();
    (0..RINGS).map(move |ring| (ring, hash(ring, name).wrapping_sub(hash(ring, local)), shared.clone()))
}

fn hash(ring: u64, name: &str) -> u64 {
    let mut hasher = SipHasher24::new_with_keys(ring, 0);
    hasher.write(name.as_bytes());
    hasher.finish()
}

#[cfg(test)]
mod tests;
