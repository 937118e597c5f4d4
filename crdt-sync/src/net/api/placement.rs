//! Placement of named documents on some of the hosts.

use super::host::Host;
use crate::proto::duties::moves;
use crate::proto::{Placement, PlacementError};

/// # Placement
impl Host {
    /// Replaces the setting of [`HostBuilder::placement`](crate::HostBuilder::placement). If it is another one, the host makes
    /// its links again.
    ///
    /// The host drops a document that it no longer holds when all its holders have the same setting and have stored it. A
    /// document with a handle stays until that is dropped. [`readiness`](Host::readiness) reports the progress.
    ///
    /// # Errors
    /// If the host has few links, or does not [keep all documents](crate::HostBuilder::keep_all).
    #[doc(alias("rebalance", "reshard", "move"))]
    pub fn place(&self, placement: Placement) -> Result<(), PlacementError> {
        let hub = self.hub();
        if !placement.is_empty() && (hub.few_links || !hub.keeps_all) {
            return Err(PlacementError::Unsupported);
        }
        hub.place(placement);
        Ok(())
    }

    /// Returns whether the placement gives a name to this host.
    #[must_use]
    pub fn holds(&self, name: &str) -> bool {
        self.hub().holds(name)
    }

    /// Returns the other hosts that hold a name, those with a link first. It leaves out a linked host whose own setting
    /// does not give it the name.
    #[must_use]
    pub fn other_holders(&self, name: &str) -> Vec<String> {
        self.hub().view().other_holders(&&**self.hub(), name)
    }

    /// Returns whether the placement has newly given a name to this host, and its document may still be on other hosts only.
    /// A read would then miss it. A write is not lost, but is concurrent with the whole document.
    #[must_use]
    pub fn is_arriving(&self, name: &str) -> bool {
        moves::is_arriving(&mut &**self.hub(), name)
    }
}
