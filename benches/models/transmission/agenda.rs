//! An event queue in virtual time.

use std::collections::BTreeMap;

/// Future events. Those with the same time keep the order in which they were added.
pub(crate) struct EventQueue<E> {
    events: BTreeMap<(u64, u64), E>,
    added: u64,
}

impl<E> EventQueue<E> {
    pub(crate) fn new() -> Self {
        Self { events: BTreeMap::new(), added: 0 }
    }

    pub(crate) fn add(&mut self, at: u64, event: E) {
        self.added += 1;
        self.events.insert((at, self.added), event);
    }

    /// Takes the next event with its time, unless it comes after `end`.
    pub(crate) fn next_until(&mut self, end: u64) -> Option<(u64, E)> {
        let first = self.events.first_entry().filter(|first| first.key().0 <= end)?;
        Some((first.key().0, first.remove()))
    }
}
