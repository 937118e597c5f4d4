//! Applies the placement to a host's links.
//!
//! Each side's placement is fixed for the lifetime of a link. When its placement changes, a host closes its links, and
//! the new links compare all documents.

use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::transport::link_error::Close;
use crate::proto::Placement;

impl Hub {
    /// Returns whether the placement assigns `name` to this host.
    pub(crate) fn holds(&self, name: &str) -> bool {
        self.host.placement.holds(&self.name, name)
    }

    /// Returns whether the placement allows a substream.
    pub(crate) fn allows_substream(&self, link: &Link, name: &str) -> bool {
        let has_document = !self.holds(name) && self.host.documents.contains(&self.key_of(name));
        let mux = link.named.mux();
        self.host.placement.completeness.read().allows_substream(&link.name, &mux.notes, name, has_document)
    }

    /// Replaces the placement, and reconnects if it has changed.
    pub(crate) fn set_placement(&self, placement: Placement) {
        let is_new = self.host.placement.completeness.write().set_placement(placement);
        if is_new {
            tracing::info!(node = %self.name, "placement changed");
            // Earlier comparisons skipped the names that were not assigned to the peer, so they must be repeated.
            self.each_link(|link| {
                link.close(Close::Redundant, "the placement has changed");
                link.named.backlog.lock().restart();
            });
            for backlog in self.host.offline_backlogs.lock().values_mut() {
                backlog.restart();
            }
            self.host.placement.changed.notify_one();
            self.needs_review.notify_one();
            self.retry_now();
        }
    }
}
