//! Decides which peer may read, write or delete a named document.

use crate::host::net::document::access::Access;
use crate::net::hub::Hub;
use crate::net::link::connection::Link;

impl Hub {
    /// Returns a peer's permission for a named document. Only the document's replica hosts have access.
    pub(crate) fn access(&self, peer: &str, document: &str) -> Access {
        if self.host.placement.holds(peer, document) {
            self.apply_access_rule(peer, document)
        } else {
            Access::None
        }
    }

    /// Returns a peer's permission in a substream. A former replica host retains access for its handoff.
    pub(crate) fn substream_access(&self, link: &Link, document: &str) -> Access {
        if self.allows_substream(link, document) {
            self.apply_access_rule(&link.name, document)
        } else {
            Access::None
        }
    }

    pub(crate) fn apply_access_rule(&self, peer: &str, document: &str) -> Access {
        self.host.access.as_ref().map_or(Access::Write, |rule| rule(peer, document))
    }

    /// Returns whether a peer may delete a document. An access rule needs the name, so it denies the deletion of an
    /// unknown name.
    pub(crate) fn may_delete(&self, peer: &str, document: Option<&str>) -> bool {
        document.map_or(self.host.access.is_none(), |document| {
            self.apply_access_rule(peer, document) == Access::Write
        })
    }

    pub(crate) fn may_see(&self, peer: &str, document: &str) -> bool {
        self.access(peer, document) != Access::None
    }
}
