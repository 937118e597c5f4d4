//! The confirmations for Hocuspocus between its vector and its difference.
//!
//! The client counts its unconfirmed messages, and shows "saved" at zero. When it sends its vector, it resets the count to one,
//! for the difference. Then it sends the queue of its offline updates, which it no longer counts. A confirmation for one of
//! those would pass for that of a later edit, so they get none. The others wait for the difference, which has all offline edits.

use super::update::ranges::Vector;
use super::update::run::Id;

/// The writers that a handshake remembers, so that a long vector cannot fill the memory.
const WRITERS: usize = 64;

pub(super) struct Handshake {
    vector: Vector,
    /// The confirmations that wait for the difference.
    pub(super) held: usize,
    /// The last update with clocks, if it is older than the vector, and `held` at that time.
    last_old: Option<(Id, usize)>,
}

impl Handshake {
    pub(super) fn new(client: &Vector, host: &Vector) -> Self {
        // Another tab may have brought the offline edits already, so known writers fill the remaining places.
        let ahead = client.iter().filter(|(writer, end)| host.get(writer) < Some(end));
        let vector = ahead.chain(client).take(WRITERS).map(|(writer, end)| (*writer, *end)).collect();
        Self { vector, held: 0, last_old: None }
    }

    /// Counts written updates, by their first ids. A removal has none, so nothing shows its age.
    ///
    /// The queue arrives in one piece and in the order of its clocks, so it includes the removals between two such updates. Any
    /// other removal gets a confirmation, because the client would never reach zero with one too few. With `flushDelay`, the
    /// last old update and some new ones can overtake the queue.
    pub(super) fn count(&mut self, first_ids: &[Option<Id>]) {
        for first in first_ids {
            match *first {
                Some(id) if self.vector.get(&id.client).is_some_and(|end| id.clock < *end) => {
                    if let Some((last, held)) = self.last_old
                        && last < id
                    {
                        self.held = held;
                    }
                    self.last_old = Some((id, self.held));
                }
                Some(_) => (self.held, self.last_old) = (self.held + 1, None),
                None => self.held += 1,
            }
        }
    }
}
