//! The device's wall clock, corrected for its skew against a validating host.
//!
//! The host defers a change with a future timestamp, whereas an early timestamp only loses against concurrent values.
//! This clock therefore errs on the side of running behind.

use crdt_sync::proto::Now;

/// Smaller clock differences are ignored, because they may be network latency.
const TOLERANCE_MS: u64 = 5_000;

pub(super) struct Clock {
    /// How far the host's clock is ahead of the device's.
    lead_ms: i64,
    /// The lead while connected, which compensates for every jump of the device's clock. While disconnected, a jump may
    /// instead mean that the device was suspended.
    linked_lead_ms: Option<i64>,
    /// The wall time minus the monotonic time at the last reading. A change indicates a clock jump.
    origin_ms: i64,
}

impl Clock {
    /// Starts with the lead from an earlier visit. A positive lead is ignored, because a slow clock may have been
    /// corrected since.
    pub(super) fn new(stored_lead_ms: i64, now: Now) -> Self {
        Self { lead_ms: stored_lead_ms.min(0), linked_lead_ms: None, origin_ms: origin_ms(now) }
    }

    /// Returns the corrected wall time for timestamps. A jump of the device's clock towards the host's reduces the
    /// correction.
    pub(super) fn read(&mut self, now: Now) -> u64 {
        let jump = origin_ms(now).saturating_sub(std::mem::replace(&mut self.origin_ms, origin_ms(now)));
        if jump.unsigned_abs() >= TOLERANCE_MS {
            self.lead_ms = self.lead_ms.saturating_sub(jump).clamp(self.lead_ms.min(0), self.lead_ms.max(0));
            self.linked_lead_ms = self.linked_lead_ms.map(|lead| lead.saturating_sub(jump));
        }
        now.wall_ms.saturating_add_signed(self.linked_lead_ms.unwrap_or(self.lead_ms))
    }

    /// Synchronizes with a host whose time is `error_ms` ahead of the last reading. Returns the lead to persist.
    pub(super) fn synchronize(&mut self, error_ms: i64) -> i64 {
        let error_ms = if error_ms.unsigned_abs() < TOLERANCE_MS { 0 } else { error_ms };
        self.lead_ms = self.linked_lead_ms.unwrap_or(self.lead_ms).saturating_add(error_ms);
        *self.linked_lead_ms.insert(self.lead_ms)
    }

    pub(super) fn disconnect(&mut self) {
        self.linked_lead_ms = None;
    }
}

fn origin_ms(now: Now) -> i64 {
    now.wall_ms.wrapping_sub(now.mono.as_millis() as u64).cast_signed()
}
