//! The consequences of the placement for the links of a host.
//!
//! A link has one setting on each side. A host that gets another one closes its links, and the new ones compare all documents.

use super::Hub;
use crate::net::link::connection::Link;
use crate::net::transport::link_error::Close;
use crate::proto::Placement;

impl Hub {
    /// Returns whether this host holds a name.
    pub(in crate::net) fn holds(&self, name: &str) -> bool {
        self.placed.holds(&self.name, name)
    }

    /// Returns whether the placement allows a substream.
    pub(in crate::net) fn exchanges(&self, link: &Link, name: &str) -> bool {
        let has_document = !self.holds(name) && self.documents.contains(&self.key_of(name));
        let mux = link.substreams.mux();
        self.placed.completeness.read().exchanges(&link.name, &mux.notes, name, has_document)
    }

    /// Replaces the setting.
    pub(in crate::net) fn place(&self, placement: Placement) {
        let is_new = self.placed.completeness.write().place(placement);
        if is_new {
            tracing::info!(node = %self.name, "placement changed");
            // The comparisons have left out the names that a peer did not hold.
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
