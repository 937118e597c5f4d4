//! Applies the placement to a host's links.
//!
//! Each side's placement is fixed for the lifetime of a link. When its placement changes, a host closes its links, and
//! the new links compare all documents.

use super::Hub;
use crate::net::link::connection::Link;
use crate::net::transport::link_error::Close;
use crate::proto::Placement;

impl Hub {
    /// Returns whether the placement assigns `name` to this host.
    pub(in crate::net) fn holds(&self, name: &str) -> bool {
        self.placed.holds(&self.name, name)
    }

    /// Returns whether the placement allows a substream.
    pub(in crate::net) fn exchanges(&self, link: &Link, name: &str) -> bool {
        let has_document = !self.holds(name) && self.documents.contains(&self.key_of(name));
        let mux = link.substreams.mux();
        self.placed.completeness.read().exchanges(&link.name, &mux.notes, name, has_document)
    }

    /// Replaces the placement, and reconnects if it has changed.
    pub(in crate::net) fn place(&self, placement: Placement) {
        let is_new = self.placed.completeness.write().place(placement);
        if is_new {
            tracing::info!(node = %self.name, "placement changed");
            // Earlier comparisons skipped the names that were not assigned to the peer, so they must be repeated.
            self.each_link(|link| {
                link.close(Close::Redundant, "the placement has changed");
                link.substreams.backlog.lock().restart();
            });
            for backlog in self.absent.lock().values_mut() {
                backlog.restart();
            }
            self.placed.changed.notify_one();
            self.placed.needs_review.notify_one();
            self.retry_now();
        }
    }
}
