//! The wall clock of a device, corrected by that of a host that checks changes.
//!
//! A change with a time ahead of the host waits. One with an earlier time only loses against concurrent values. So in doubt,
//! this clock is behind.

use crdt_sync::proto::Now;

/// A smaller difference between two clocks may be the delay of the network.
const TOLERANCE_MS: u64 = 5_000;

pub(super) struct Clock {
    /// The lead of the host's clock over that of the device.
    lead_ms: i64,
    /// That lead while there is a link. It makes up for each step of the device's clock. Without a link, a step may be a sleep.
    linked_lead_ms: Option<i64>,
    /// The wall time minus the monotonic time, at the last reading.
    origin_ms: i64,
}

impl Clock {
    /// Starts with the lead of an earlier visit. A clock that was behind may have been put right since.
    pub(super) fn new(stored_lead_ms: i64, now: Now) -> Self {
        Self { lead_ms: stored_lead_ms.min(0), linked_lead_ms: None, origin_ms: origin_ms(now) }
    }

    /// Returns the time for stamps. A step of the device's clock towards that of the host uses up the correction.
    pub(super) fn read(&mut self, now: Now) -> u64 {
        let step = origin_ms(now).saturating_sub(std::mem::replace(&mut self.origin_ms, origin_ms(now)));
        if step.unsigned_abs() >= TOLERANCE_MS {
            self.lead_ms = self.lead_ms.saturating_sub(step).clamp(self.lead_ms.min(0), self.lead_ms.max(0));
            self.linked_lead_ms = self.linked_lead_ms.map(|lead| lead.saturating_sub(step));
        }
        now.wall_ms.saturating_add_signed(self.linked_lead_ms.unwrap_or(self.lead_ms))
    }

    /// Follows a host whose time is ahead of the last reading by `error_ms`. Returns the lead for the store.
    pub(super) fn link(&mut self, error_ms: i64) -> i64 {
        let error_ms = if error_ms.unsigned_abs() < TOLERANCE_MS { 0 } else { error_ms };
        self.lead_ms = self.linked_lead_ms.unwrap_or(self.lead_ms).saturating_add(error_ms);
        *self.linked_lead_ms.insert(self.lead_ms)
    }

    pub(super) fn unlink(&mut self) {
        self.linked_lead_ms = None;
    }
}

fn origin_ms(now: Now) -> i64 {
    now.wall_ms.wrapping_sub(now.mono.as_millis() as u64).cast_signed()
}
