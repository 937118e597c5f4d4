//! The failed dials to one address since its last link, and which of them deserve a warning.

use std::time::Duration;

use tokio::time::Instant;

use crate::net::transport::link_error::{Cause, LinkError};

/// A planned restart that takes less than this causes no warning.
pub(in crate::net) const PLANNED_RESTART: Duration = Duration::from_secs(60);

/// A series of failed dials.
#[derive(Clone, Debug)]
pub(in crate::net) struct Outage {
    /// Until this time, silence is expected.
    quiet_until: Instant,
    /// Whether a handshake was rejected. A later timeout does not disprove that a cluster runs at the address.
    has_rejected: bool,
    /// The cause in the last warning.
    reported: Option<Cause>,
    /// The number of failures since that warning.
    failures: u64,
}

impl Outage {
    pub(in crate::net) fn new(quiet_until: Instant) -> Self {
        Self { quiet_until, has_rejected: false, reported: None, failures: 0 }
    }

    /// Records a failure. Returns whether the log lacks a warning about it.
    pub(in crate::net) fn record(&mut self, error: &LinkError, now: Instant) -> bool {
        self.failures += 1;
        self.has_rejected |= error.is_rejection();
        let is_expected = now < self.quiet_until && !error.is_rejection();
        !is_expected && self.reported != Some(error.cause())
    }

    /// Records a warning. Returns the number of failures that it covers.
    pub(in crate::net) fn report(&mut self, error: &LinkError) -> u64 {
        self.reported = Some(error.cause());
        std::mem::take(&mut self.failures)
    }

    pub(in crate::net) fn has_rejected(&self) -> bool {
        self.has_rejected
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::env;

    #[test]
    fn a_dial_failure_is_reported_only_when_the_error_changes() {
        let now = env::instant();
        let mut outage = Outage::new(now);
        assert!(outage.record(&LinkError::Timeout, now));
        assert_eq!(outage.report(&LinkError::Timeout), 1);
        assert!(!outage.record(&LinkError::Timeout, now));
        assert!(outage.record(&LinkError::Unresolved, now));
        assert_eq!(outage.report(&LinkError::Unresolved), 2);
    }

    #[test]
    fn a_restart_excuses_silence_for_a_while_but_no_rejection() {
        let now = env::instant();
        let mut outage = Outage::new(now + PLANNED_RESTART);
        assert!(!outage.record(&LinkError::Timeout, now) && !outage.has_rejected());
        assert!(outage.record(&LinkError::RefusedByPeer { reason: String::new() }, now));
        assert!(outage.record(&LinkError::Timeout, now + PLANNED_RESTART) && outage.has_rejected());
    }
}
