//! The time that the driver supplies, and the detection of wall clock steps.

use std::time::Duration;

/// The current time. The driver passes it with every input.
///
/// The engine never reads a clock. `mono` drives its timers and must never go back. `wall_ms` only sets the
/// timestamps of last-write-wins entries. It may jump, and it differs between nodes.
///
/// ```
/// use crdt_sync::proto::Now;
/// use std::time::Duration;
///
/// let start = Now { mono: Duration::ZERO, wall_ms: 1_700_000_000_000 };
/// let later = start.after(Duration::from_millis(250));
/// assert_eq!(later.mono, Duration::from_millis(250));
/// assert_eq!(later.wall_ms, 1_700_000_000_250);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Now {
    /// Monotonic time since an arbitrary start, which stays the same for the life of an engine.
    pub mono: Duration,
    /// Milliseconds since the Unix epoch, according to this machine.
    pub wall_ms: u64,
}

impl Now {
    /// Returns both clocks, advanced by `elapsed`.
    #[must_use]
    pub fn after(self, elapsed: Duration) -> Self {
        let ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        Self { mono: self.mono.saturating_add(elapsed), wall_ms: self.wall_ms.saturating_add(ms) }
    }
}

/// Detects backward steps of this node's wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClockStepDetector {
    /// The latest wall time since the last step.
    latest: u64,
}

impl ClockStepDetector {
    /// Records the current time. Returns the size of a backward step if it exceeds `tolerance`.
    pub(super) fn read(&mut self, now: Now, tolerance: Duration) -> Option<Duration> {
        if now.wall_ms >= self.latest {
            self.latest = now.wall_ms;
            return None;
        }
        let back = Duration::from_millis(self.latest - now.wall_ms);
        if back <= tolerance {
            return None;
        }
        self.latest = now.wall_ms;
        Some(back)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_back_is_reported_once_and_small_ones_add_up() {
        let (mut steps, minute) = (ClockStepDetector::default(), Duration::from_secs(60));
        let mut read = |wall_ms| steps.read(Now { mono: Duration::ZERO, wall_ms }, minute);
        assert_eq!([1_000_000, 9_000_000, 8_950_000].map(&mut read), [None; 3]);
        assert_eq!(read(8_900_000), Some(Duration::from_millis(100_000)));
        assert_eq!([8_900_000, 8_850_000, 8_900_001].map(&mut read), [None; 3]);
        assert_eq!(read(0), Some(Duration::from_millis(8_900_001)));
    }
}
