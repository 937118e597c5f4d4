//! The confirmations for Hocuspocus between its vector and its difference.
//!
//! The client counts its unconfirmed messages, and shows "saved" at zero. When it sends its vector, it resets the count to one,
//! for the difference. Then it sends the queue of its offline updates, which it no longer counts. A confirmation for one of
//! those would pass for that of a later edit, so they get none. The others wait for the difference, which has all offline edits.

use super::update::ranges::{Ranges, Vector};

/// The writers that a handshake remembers, so that a long vector cannot fill the memory.
const WRITERS: usize = 64;

pub(super) struct Handshake {
    vector: Vector,
    /// The confirmations that wait for the difference.
    pub(super) held: usize,
    /// Their number at the first update of the queue.
    before_queue: Option<usize>,
}

impl Handshake {
    pub(super) fn new(client: &Vector, host: &Vector) -> Self {
        // Another tab may have brought the offline edits already, so known writers fill the remaining places.
        let ahead = client.iter().filter(|(writer, end)| host.get(writer) < Some(end));
        let vector = ahead.chain(client).take(WRITERS).map(|(writer, end)| (*writer, *end)).collect();
        Self { vector, held: 0, before_queue: None }
    }

    /// Returns whether an update is surely of the queue. A removal has no clock that shows its age.
    pub(super) fn is_queued(&self, update: &Ranges) -> bool {
        update.begins_before(&self.vector)
    }

    /// Counts written updates. The queue arrives in one piece, so it includes the removals between its other updates. A removal
    /// at one of its ends gets a confirmation, because the client would never reach zero with one too few.
    pub(super) fn count(&mut self, are_queued: &[bool]) {
        for is_queued in are_queued {
            self.held = if *is_queued { *self.before_queue.get_or_insert(self.held) } else { self.held + 1 };
        }
    }
}
