//! Limits the readers that overtake a waiting writer, so that the writer does not starve.
//!
//! The writer needs a moment without readers. So overtaking readers pass one at a time, in the *first lane*. If one of them
//! is slow, the others pass it in the *second lane*, which is also the entrance to the first. So no reader enters after the
//! slow one has left, until the second lane is empty too. The writer waits for at most two reads after those that it met.

use std::cell::Cell;
use std::time::Duration;

use parking_lot::{ReentrantMutex, ReentrantMutexGuard};
use tokio::time::Instant;

use crate::net::env;

/// A reader in the first lane counts as slow after this time.
const SLOW_READ: Duration = Duration::from_micros(500);

/// Each lane is reentrant, because a closure may read its document again.
#[derive(Default)]
pub(super) struct Lanes {
    first: ReentrantMutex<()>,
    /// Holds the time of the last entry into the first lane.
    second: ReentrantMutex<Cell<Option<Instant>>>,
}

/// The right to overtake. It ends when this value is dropped.
pub(super) struct Lane<'a> {
    _first: Option<ReentrantMutexGuard<'a, ()>>,
    _second: Option<ReentrantMutexGuard<'a, Cell<Option<Instant>>>>,
}

impl Lanes {
    /// Takes a lane. Returns `None` if the second one is still occupied after the timeout.
    pub(super) fn enter(&self, timeout: Option<Duration>) -> Option<Lane<'_>> {
        let second = match timeout {
            Some(timeout) => self.second.try_lock_for(timeout)?,
            None => self.second.lock(),
        };
        // A slow reader in the second lane would block all others, so a reader prefers a short wait for the first.
        let patience =
            second.get().map_or(Duration::ZERO, |entered_at| SLOW_READ.saturating_sub(entered_at.elapsed()));
        let Some(first) = self.first.try_lock_for(patience) else {
            return Some(Lane { _first: None, _second: Some(second) });
        };
        second.set(Some(env::instant()));
        Some(Lane { _first: Some(first), _second: None })
    }

    /// Keeps all other threads from overtaking.
    #[cfg(test)]
    pub(super) fn close(&self) -> Lane<'_> {
        Lane { _first: None, _second: Some(self.second.lock()) }
    }
}
