//! Decides whether a host is the only authority for a name, for example to grant a user name to only one of two
//! requests.
//!
//! The *placement* assigns each document to its replica hosts. A name with one replica host needs no consensus: that
//! host checks that the name is free, and writes it. But each host has its own copy of the placement, and the copies
//! differ while an operator changes them. So the local placement is not enough. Three more conditions must hold:
//!
//! 1. The host has lost no data of the name.
//! 2. No linked host considers itself a replica host.
//! 3. No former replica host can still have the document, or consider itself a replica host.
//!
//! Only the third condition needs responses from all hosts. A host that has always been the only replica host skips it,
//! and so stays available during a partition. That is safe, because a host that gains the name must meet the third
//! condition, which needs this host's response.

use super::context::HostContext;
use super::review::Review;
use super::view::ClusterView;
use crate::proto::readiness::state::Silent;

impl Review {
    /// Returns whether this host is the only replica host of a name, or the only member. With `Ok(true)`, the name is
    /// free unless the host has its document.
    ///
    /// # Errors
    /// Returns the members that may still have the document or consider themselves replica hosts, although the local
    /// placement names only this host. The caller can wait for them and retry.
    pub(crate) fn is_sole_holder(&self, host: &mut impl HostContext, name: &str) -> Result<bool, Silent> {
        let view = &self.view;
        if !is_placed_only_here(view, name) {
            return Ok(false);
        }

        // Otherwise a host with an empty or restored store would grant a name twice.
        self.check_complete_for(name)?;
        check_no_conflict(view, name)?;

        if !host.completeness(|completeness| completeness.has_always_held_alone(name)) {
            // A configured peer that has never responded is on no member list, but can be a former replica host.
            Silent::check(&view.unreached)?;
            // Otherwise the name would look free here while its document is still on a former replica host.
            view.check_handed_over(name)?;
        }
        Ok(true)
    }
}

/// Returns whether the local placement assigns a name to this host only.
fn is_placed_only_here(view: &ClusterView, name: &str) -> bool {
    match view.placement.holders(name) {
        Some(holders) => holders == std::slice::from_ref(&view.local_name),
        // A name that matches no placement rule is replicated on all hosts.
        None => view.members.is_empty() && view.unreached.is_empty(),
    }
}

/// Checks that no linked host's own placement assigns the name to it. Both hosts could otherwise grant the name.
fn check_no_conflict(view: &ClusterView, name: &str) -> Result<(), Silent> {
    let conflicts = view.links().filter(|(peer, link)| {
        // An empty placement gives all names to all hosts. A device, which keeps only the documents that it opens, has no
        // other one. A host sends its placement before the comparison of documents, so until then it can seem empty too.
        let knows_placement = link.is_compared && link.keeps_all == Some(true);
        knows_placement && link.placement.holds(peer, name)
    });
    Silent::check(conflicts.map(|(peer, _)| peer))
}
