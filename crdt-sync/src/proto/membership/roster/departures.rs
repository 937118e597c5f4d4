//! Departed members: those without a store that have shut down gracefully. They cannot bring data back, so stability
//! rounds skip them. A node also departs if its store is empty, and has never been ready.
//! An [evicted](crate::proto::Config::evict_after) member has the same mark.
//!
//! One bit in the version of a row marks the departure, and a rejoin raises the version past it. So the newer of
//! the two wins a merge, and the row needs no further field.

use super::{MAX_VERSION, Roster, Row};
use crate::proto::config::Config;

/// The version of a row increases by this much when its member departs, and again when it rejoins.
pub(super) const DEPARTED: u64 = 1 << 32;

impl Roster {
    /// Records that a member has departed, or has rejoined.
    pub(in crate::proto) fn set_departed(&mut self, name: &str, has_departed: bool, config: &Config) {
        let Some(row) = self.rows.get(name).filter(|row| row.has_departed() != has_departed) else { return };
        let version = row.version + DEPARTED;
        // A departure must leave enough versions for the rejoin.
        if !has_departed || version + DEPARTED < MAX_VERSION {
            self.merge_row(name, Row { version, ..row.clone() }, None, config);
        }
    }

    /// Returns whether a member has ever rejoined after a departure.
    pub(in crate::proto) fn has_returned(&self, name: &str) -> bool {
        self.rows.get(name).is_some_and(|row| row.version >= 2 * DEPARTED)
    }
}

impl Row {
    pub(super) fn has_departed(&self) -> bool {
        self.version & DEPARTED != 0
    }

    /// Returns the version without the increments for departures and rejoins.
    pub(super) fn ids_version(&self) -> u64 {
        self.version % DEPARTED
    }
}
