//! Independent, seeded random number streams for a simulation.

use std::hash::Hasher;
use std::time::Duration;

use rand::SeedableRng;
use siphasher::sip::SipHasher13;

use super::SimRng;

/// The purpose of a random number stream.
#[derive(Clone, Copy, Debug)]
#[repr(u8)]
pub(super) enum RngStream {
    /// How far the clock of a node is ahead.
    Skew,
    /// The seed of a starting engine.
    Start,
    /// The time at which two nodes connect.
    Reconnect,
    /// Latency, loss and order of the messages between two nodes.
    Link,
    /// The times at which two nodes notice the end of their connection.
    Notice,
    /// The duration of a disk write.
    Disk,
    /// Whether the batch that a crash interrupted is on the disk.
    Crash,
    /// The order of the nodes in a ring of links.
    Ring,
    /// The member that a node without links dials.
    Seed,
}

/// Derives a generator from the seed, the purpose, a pair of nodes and the virtual time.
///
/// Its output does not depend on earlier draws. This keeps shrinking stable: if a run is repeated without one of its
/// steps, only the effects of that step change.
pub(super) fn derive_rng(seed: u64, stream: RngStream, nodes: (usize, usize), at: Duration) -> SimRng {
    let mut hash = SipHasher13::default();
    let at = u64::try_from(at.as_nanos()).unwrap_or(u64::MAX);
    for number in [seed, stream as u64, nodes.0 as u64, nodes.1 as u64, at] {
        hash.write_u64(number);
    }
    SimRng::seed_from_u64(hash.finish())
}
