//! Detects jumps of the local wall clock, and clock skew between writers.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::net::env;
use crate::proto::Now;

/// Records the latest anomaly of the local clock, and of other writers' clocks.
pub(in crate::net) struct ClockWatch {
    /// A larger change of `offset` counts as a clock step.
    tolerance_ms: i64,
    /// Wall-clock time minus monotonic time, in milliseconds.
    offset: AtomicI64,
    anomalies: Mutex<ClockAnomalies>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(in crate::net) struct ClockAnomalies {
    /// The last step of this machine's clock: by how many milliseconds, and when.
    pub(in crate::net) step: Option<(i64, Instant)>,
    /// The skew of the last timestamp that was too far in the future, and when it arrived.
    pub(in crate::net) ahead: Option<(Duration, Instant)>,
}

impl ClockWatch {
    pub(in crate::net) fn new(now: Now, tolerance: Duration) -> Self {
        let tolerance_ms = i64::try_from(tolerance.as_millis()).unwrap_or(i64::MAX);
        Self { tolerance_ms, offset: AtomicI64::new(offset(now)), anomalies: Mutex::default() }
    }

    /// Compares wall-clock and monotonic time. Records a step and returns it in milliseconds, but tolerates gradual
    /// slewing.
    pub(in crate::net) fn detect_step(&self, now: Now) -> Option<i64> {
        let new = offset(now);
        let old = self.offset.load(Ordering::Relaxed);
        // Rounding changes the offset twice per millisecond. Skip those stores, because all threads read this atomic.
        if new.abs_diff(old) <= 1 {
            return None;
        }
        self.offset.store(new, Ordering::Relaxed);
        let step_ms = new.saturating_sub(old);
        if step_ms.saturating_abs() <= self.tolerance_ms {
            return None;
        }
        self.anomalies.lock().step = Some((step_ms, env::instant()));
        Some(step_ms)
    }

    /// Records a timestamp that is too far in the future.
    pub(in crate::net) fn record_skew(&self, ahead: Duration) {
        let mut anomalies = self.anomalies.lock();
        anomalies.ahead = Some((ahead, env::instant()));
    }

    pub(in crate::net) fn anomalies(&self) -> ClockAnomalies {
        *self.anomalies.lock()
    }
}

fn offset(now: Now) -> i64 {
    let ms = |ms: u128| i64::try_from(ms).unwrap_or(i64::MAX);
    ms(now.wall_ms.into()).saturating_sub(ms(now.mono.as_millis()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(mono_ms: u64, wall_ms: u64) -> Now {
        Now { mono: Duration::from_millis(mono_ms), wall_ms }
    }

    #[test]
    fn detects_steps_in_both_directions_but_not_slewing() {
        let clock = ClockWatch::new(at(0, 1_000_000), Duration::from_secs(60));
        assert_eq!(clock.detect_step(at(5_000, 1_005_000)), None, "it runs");
        for minute in 1..100 {
            let slowly = minute * 59_000;
            assert_eq!(clock.detect_step(at(5_000, 1_005_000 + slowly)), None, "it is corrected slowly");
        }
        let right = 1_005_000 + 99 * 59_000;
        assert_eq!(clock.detect_step(at(6_000, right + 3_600_000 + 1_000)), Some(3_600_000));
        assert_eq!(clock.detect_step(at(9_000, right + 4_000)), Some(-3_600_000));
        assert_eq!(clock.anomalies().step.map(|(by, _)| by), Some(-3_600_000));
        assert_eq!(clock.detect_step(at(9_000, 0)), Some(-((right + 4_000) as i64)), "the battery is empty");
    }
}
