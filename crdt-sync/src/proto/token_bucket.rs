//! A token bucket that stores one point in time, as in the generic cell rate algorithm.

use std::time::Duration;

/// Limits a rate. Costs and debts are times: the debt shrinks by one second in each second.
#[derive(Debug, Default)]
pub(super) struct TokenBucket {
    /// The time at which all earlier costs are paid.
    paid_at: Duration,
}

impl TokenBucket {
    /// Returns the time until all costs are paid.
    pub(super) fn debt(&self, now: Duration) -> Duration {
        self.paid_at.saturating_sub(now)
    }

    pub(super) fn charge(&mut self, cost: Duration, now: Duration) {
        self.paid_at = self.paid_at.max(now).saturating_add(cost);
    }

    /// Undoes an earlier charge.
    #[cfg(any(feature = "quic", feature = "sim"))]
    pub(super) fn refund(&mut self, cost: Duration) {
        self.paid_at = self.paid_at.saturating_sub(cost);
    }
}
