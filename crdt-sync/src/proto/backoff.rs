//! Exponential backoff.

use std::time::Duration;

/// The delay before the next retry. It doubles with each failure, up to a limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backoff {
    shortest: Duration,
    longest: Duration,
    next: Duration,
}

impl Backoff {
    pub(crate) const fn new(shortest: Duration, longest: Duration) -> Self {
        Self { shortest, longest, next: shortest }
    }

    /// Records a failure and returns the delay before the retry. The caller adds the jitter.
    pub(crate) fn next_delay(&mut self) -> Duration {
        let longer = self.next.saturating_mul(2).min(self.longest);
        std::mem::replace(&mut self.next, longer)
    }

    pub(crate) fn longest(self) -> Duration {
        self.longest
    }

    /// Resets the delay to its minimum.
    pub(crate) fn reset(&mut self) {
        self.next = self.shortest;
    }
}
