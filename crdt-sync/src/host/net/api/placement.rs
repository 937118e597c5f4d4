//! Placement of named documents on some of the hosts.

use super::host::Host;
use crate::proto::{Placement, PlacementError};

/// # Placement
impl Host {
    /// Replaces the setting of [`HostBuilder::placement`](crate::HostBuilder::placement). If the placement differs, the
    /// host reconnects to its peers.
    ///
    /// The host drops a document that is no longer assigned to it once all the document's replica hosts have the same
    /// placement and have stored it. An open document stays until its handles are dropped.
    /// [`readiness`](Host::readiness) reports the progress.
    ///
    /// # Errors
    /// If the host has few links, or does not [keep all documents](crate::HostBuilder::keep_all).
    #[doc(alias("rebalance", "reshard", "move"))]
    pub fn place(&self, placement: Placement) -> Result<(), PlacementError> {
        let hub = self.hub();
        if !placement.is_empty() && (hub.few_links || !hub.host.keeps_all) {
            return Err(PlacementError::Unsupported);
        }
        hub.set_placement(placement);
        Ok(())
    }

    /// Returns the other replica hosts of `name`, connected ones first. Omits a connected host whose own placement does
    /// not assign it the name.
    #[must_use]
    #[doc(alias = "replica hosts")]
    pub fn other_holders(&self, name: &str) -> Vec<String> {
        self.hub().view().other_holders(&&**self.hub(), name)
    }
}
