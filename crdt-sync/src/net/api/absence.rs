//! The members that are away. `proto::keepers::absence` has the rules.

use super::host::Host;
use crate::proto::Silent;
use crate::proto::keepers::absence::{self, AbsenceCheck, Obstacle};
use crate::proto::keepers::coverage::{Coverage, coverage};
use crate::proto::keepers::lookup::Lookup;

impl Host {
    /// Checks that a wait can still end without the members that are away.
    #[doc(hidden)]
    pub fn check_absence(&self, check: &mut AbsenceCheck) -> Result<(), Silent> {
        check.poll(&mut &**self.hub())
    }

    /// Call it before each attempt of a sale, so that the check takes no other sale for this one.
    #[doc(hidden)]
    pub fn begin_attempt(&self, check: &mut AbsenceCheck) {
        check.begin_attempt(&mut &**self.hub());
    }

    /// Checks that this many other members can store a change. The error has the number that can.
    #[doc(hidden)]
    pub fn check_copies(&self, name: &str, count: usize) -> Result<(), (usize, Silent)> {
        absence::check_copies(&mut &**self.hub(), name, count)
    }

    /// Returns whether the host has no member and no configured peer.
    #[doc(hidden)]
    #[must_use]
    pub fn is_single(&self) -> bool {
        absence::is_single(&mut &**self.hub())
    }

    /// Returns whether the host still gets the documents that differed at the start of a link.
    #[doc(hidden)]
    #[must_use]
    pub fn is_catching_up(&self) -> bool {
        absence::is_catching_up(&mut &**self.hub())
    }

    /// Checks that a request may run on the data of this host, and otherwise asks the peers for its document.
    #[doc(hidden)]
    pub fn look_up(&self, lookup: &mut Lookup<'_>) -> Result<(), Silent> {
        lookup.poll(&mut &**self.hub())
    }

    /// Returns how far the host has the documents of its peers, of those with this beginning.
    #[doc(hidden)]
    #[must_use]
    pub fn coverage(&self, prefix: &str) -> Coverage {
        coverage(&mut &**self.hub(), prefix)
    }

    /// Returns whether the host may take each document that it lacks for missing.
    #[doc(hidden)]
    #[must_use]
    pub fn may_report_missing(&self) -> bool {
        self.coverage("").is_complete()
    }

    /// The same for one document, which need not wait for the others.
    #[doc(hidden)]
    #[must_use]
    pub fn may_report_missing_of(&self, name: &str) -> bool {
        absence::may_report_missing_of(&mut &**self.hub(), name)
    }

    /// Returns whether the other keepers of a name should serve its calls, because this host starts, is cut off from them or
    /// is behind them.
    #[doc(hidden)]
    #[must_use]
    pub fn is_isolated(&self, name: &str) -> bool {
        absence::is_isolated(&mut &**self.hub(), name)
    }

    /// Returns the members that block some calls now.
    #[doc(hidden)]
    #[must_use]
    pub fn obstacles(&self) -> Vec<(String, Obstacle)> {
        absence::obstacles(&self.hub().view())
    }
}
