//! Paces dials by the durations of successful handshakes.
//!
//! If many nodes start on few cores, their handshakes queue up, time out together, and are repeated. Slow successes come before
//! that collapse. A timeout is no such signal, because a dead member or a NAT causes one too.

use std::time::Duration;

use tokio::time::Instant;

/// The number of concurrent dials to members without overload.
pub(in crate::net) const MAX_DIALS: usize = 16;
/// The limit halves at this duration. The two round trips of a handshake take less, even between continents.
const SLOW: Duration = Duration::from_millis(700);
/// It halves again after each such step, and so reaches 1 long before a handshake times out.
const STEP: Duration = Duration::from_millis(300);
/// A measurement expires, because dials to dead members can fill a lowered limit, and bring no new one.
const LIFETIME: Duration = Duration::from_secs(5);
/// A node behind a NAT waits this long in vain.
const MAX_EXTRA_HEAD_START: Duration = Duration::from_millis(1_900);

/// The latest successful handshakes, in both directions.
#[derive(Default)]
pub(in crate::net) struct HandshakeTimes {
    last_two: [Duration; 2],
    expires_at: Option<Instant>,
}

impl HandshakeTimes {
    pub(in crate::net) fn record(&mut self, duration: Duration, now: Instant) {
        // If all nodes start at once, the handshake with the seed is the only warning before they dial each other.
        let previous = if self.expires_at.is_some() { self.last_two[1] } else { duration };
        self.last_two = [previous, duration];
        self.expires_at = Some(now + LIFETIME);
    }

    /// Returns the limit for all concurrent dials, or `None` without overload.
    pub(in crate::net) fn dial_limit(&self, now: Instant) -> Option<usize> {
        let excess = self.typical(now).checked_sub(SLOW)?;
        let halvings = 1 + excess.as_millis() / STEP.as_millis();
        Some(MAX_DIALS >> halvings.min(MAX_DIALS.ilog2().into()))
    }

    /// Returns how much longer to wait for the first dial of a member with a lower name, which may be queued behind others.
    pub(in crate::net) fn extra_head_start(&self, now: Instant) -> Duration {
        MAX_EXTRA_HEAD_START.min(4 * self.typical(now))
    }

    /// Takes the shorter of two durations, because one slow member is no overload.
    fn typical(&self, now: Instant) -> Duration {
        let is_current = self.expires_at.is_some_and(|at| now < at);
        if is_current { self.last_two[0].min(self.last_two[1]) } else { Duration::ZERO }
    }
}
