//! Availability checks while members are unreachable. The rules are in `proto::replica_hosts::absence`.

use super::host::Host;
use crate::proto::Silent;
use crate::proto::replica_hosts::absence::{self, AbsenceCheck, Obstacle};
use crate::proto::replica_hosts::coverage::{Coverage, coverage};
use crate::proto::replica_hosts::lookup::Lookup;

impl Host {
    /// Checks that a wait can still succeed without the unreachable members.
    #[doc(hidden)]
    pub fn check_absence(&self, check: &mut AbsenceCheck) -> Result<(), Silent> {
        check.poll(&mut &**self.hub())
    }

    /// Starts an attempt to spend escrow rights. Call it before each attempt, so that `check` does not confuse the
    /// attempt with another request's.
    #[doc(hidden)]
    pub fn begin_attempt(&self, check: &mut AbsenceCheck) {
        check.begin_attempt(&mut &**self.hub());
    }

    /// Checks that `count` other members can store a change. The error contains the number that can.
    #[doc(hidden)]
    pub fn check_copies(&self, name: &str, count: usize) -> Result<(), (usize, Silent)> {
        absence::check_copies(&mut &**self.hub(), name, count)
    }

    /// Returns whether the host has no member and no configured peer.
    #[doc(hidden)]
    #[must_use]
    pub fn is_single(&self) -> bool {
        absence::is_standalone(&mut &**self.hub())
    }

    /// Returns whether the host is still receiving documents that differed when a link was established.
    #[doc(hidden)]
    #[must_use]
    pub fn is_catching_up(&self) -> bool {
        absence::is_catching_up(&mut &**self.hub())
    }

    /// Checks that a request may be served from local data. Otherwise requests its document from the peers.
    #[doc(hidden)]
    pub fn look_up(&self, lookup: &mut Lookup<'_>) -> Result<(), Silent> {
        lookup.poll(&mut &**self.hub())
    }

    /// Returns how completely this host has replicated its peers' documents under `prefix`.
    #[doc(hidden)]
    #[must_use]
    pub fn coverage(&self, prefix: &str) -> Coverage {
        coverage(&mut &**self.hub(), prefix)
    }

    /// Returns whether the host may report every document that it lacks as nonexistent.
    #[doc(hidden)]
    #[must_use]
    pub fn may_report_missing(&self) -> bool {
        self.coverage("").is_complete()
    }

    /// Like `may_report_missing`, but for one document. It can be true while other documents are still catching up.
    #[doc(hidden)]
    #[must_use]
    pub fn may_report_missing_of(&self, name: &str) -> bool {
        absence::may_report_not_found(&mut &**self.hub(), name)
    }

    /// Like `may_report_missing_of`, but counts the time that a request has already waited in its lookup.
    #[doc(hidden)]
    #[must_use]
    pub fn may_report_missing_after(&self, lookup: &Lookup<'_>) -> bool {
        lookup.may_report_not_found(&mut &**self.hub())
    }

    /// Returns whether the host is ready and connected, so that `look_up` can fetch the missed changes of `name`.
    #[doc(hidden)]
    #[must_use]
    pub fn can_look_up(&self, name: &str) -> bool {
        absence::can_look_up(&mut &**self.hub(), name)
    }

    /// Returns whether the other replica hosts of `name` can have newer data, because this host is starting,
    /// partitioned from them or lagging behind them.
    #[doc(hidden)]
    #[must_use]
    pub fn is_isolated(&self, name: &str) -> bool {
        absence::is_isolated(&mut &**self.hub(), name)
    }

    /// Returns the members that currently block some operations.
    #[doc(hidden)]
    #[must_use]
    pub fn obstacles(&self) -> Vec<(String, Obstacle)> {
        absence::obstacles(&self.hub().view())
    }
}
