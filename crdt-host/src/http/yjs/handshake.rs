//! Decides which updates of a Hocuspocus client are acknowledged while the client connects.
//!
//! The client counts its unacknowledged messages, and shows "saved" at zero. It connects in three steps:
//!
//! 1. It sends its *state vector*, which has the next clock of each writer, and resets its count to one, for the
//!    difference.
//! 2. It sends the *queue* of its offline updates, which it no longer counts. New edits can follow, and it counts
//!    those.
//! 3. It responds to the host's vector with the *difference*: all edits that the host lacks, including the offline
//!    ones.
//!
//! The client would mistake the ack of a queued update for that of a later edit, so the queue gets none. The other acks
//! are deferred until the difference is written, because only the difference is guaranteed to contain all offline
//! edits.
//!
//! An update of unknown age is acknowledged. With one ack too many, the client shows "saved" too early. With one too
//! few, it would never reach zero.

use super::update::ranges::Vector;
use super::update::run::Id;

/// The writers that a handshake remembers, so that a long vector cannot fill the memory.
const MAX_WRITERS: usize = 64;

/// The state of one client between its vector and its difference.
pub(super) struct Handshake {
    /// A part of the client's vector. An update below it was made before the client connected.
    client_vector: Vector,
    /// The number of acks that wait for the difference.
    deferred_acks: usize,
    /// The last update of the queue, unless a new edit with an id has arrived since.
    last_queued: Option<QueuedUpdate>,
}

/// An update that is older than the client's vector.
#[derive(Clone, Copy)]
struct QueuedUpdate {
    first_id: Id,
    /// The number of deferred acks when the update was counted. Each later one is for a removal after it.
    deferred_acks: usize,
}

impl Handshake {
    /// Starts a handshake when the vector of a client arrives.
    pub(super) fn new(client: &Vector, host: &Vector) -> Self {
        // The queue most likely comes from a writer whose edits the host lacks. But another tab may have delivered the
        // offline edits already, so the other writers fill the remaining capacity.
        let ahead_of_host = client.iter().filter(|(writer, end)| host.get(writer) < Some(end));
        let writers = ahead_of_host.chain(client).take(MAX_WRITERS);
        let client_vector = writers.map(|(writer, end)| (*writer, *end)).collect();
        Self { client_vector, deferred_acks: 0, last_queued: None }
    }

    /// Counts written updates in the order of their arrival, by their first ids. An update that only removes has no id.
    pub(super) fn count(&mut self, first_ids: &[Option<Id>]) {
        for first_id in first_ids {
            match *first_id {
                Some(id) if self.is_queued(id) => self.count_queued(id),
                Some(_) => {
                    self.deferred_acks += 1;
                    // Otherwise a later queued update would cancel the ack of this new edit.
                    self.last_queued = None;
                }
                // Nothing shows the age of a removal. It counts as new, until the next update proves it part of the queue.
                None => self.deferred_acks += 1,
            }
        }
    }

    /// Ends the handshake when the difference arrives. Returns the number of deferred acks.
    pub(super) fn finish(self) -> usize {
        self.deferred_acks
    }

    /// Returns whether the update with this first id was made before the client sent its vector.
    fn is_queued(&self, id: Id) -> bool {
        self.client_vector.get(&id.client).is_some_and(|end| id.clock < *end)
    }

    /// Counts a queued update, which gets no ack.
    fn count_queued(&mut self, first_id: Id) {
        // The queue arrives contiguously and in clock order, so removals between two queued updates belong to it, and
        // lose their acks. If the ids do not increase, the previous update has overtaken the queue, as it can with the
        // client option `flushDelay`. The removals since then may be new, and keep their acks.
        if let Some(previous) = self.last_queued
            && previous.first_id < first_id
        {
            debug_assert!(
                previous.deferred_acks <= self.deferred_acks,
                "the count only rises between two updates of the queue"
            );
            self.deferred_acks = previous.deferred_acks;
        }
        self.last_queued = Some(QueuedUpdate { first_id, deferred_acks: self.deferred_acks });
    }
}
