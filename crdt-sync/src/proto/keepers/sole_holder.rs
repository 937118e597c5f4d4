//! Whether a host alone decides about a name, for example to give a user name to only one of two requests.
//!
//! The *placement* is the setting that says which hosts *hold* a name, and so keep its document. A name with one holder needs
//! no agreement: that host finds the name free, and writes it. But each host has its own copy of the placement, and these
//! differ while an operator changes them. So the own placement is not enough. Three more conditions must hold:
//!
//! 1. The host has lost no data of the name.
//! 2. No linked host takes itself for a holder.
//! 3. No former holder can still have the document, or take itself for a holder.
//!
//! Only the third one needs answers of all hosts. A host that has always been the only holder skips it, and so works during
//! a cut. That is safe, because a host that gains the name must meet the third condition, which needs this host's answer.

use super::context::HostContext;
use super::review::Review;
use super::view::{ClusterView, Silent};

impl Review {
    /// Returns whether this host is the only holder of a name, or the only member. With `Ok(true)`, a name for which the host
    /// has no document is free.
    ///
    /// # Errors
    /// If the own placement says so, but these members may still have the document or take themselves for holders. The
    /// caller can wait for them, and ask again.
    pub(crate) fn is_sole_holder(&self, host: &mut impl HostContext, name: &str) -> Result<bool, Silent> {
        let view = &self.view;
        if !is_placed_only_here(view, name) {
            return Ok(false);
        }

        // Otherwise a host with an empty or restored store would give a name again that it gave before.
        self.check_sure_of(name)?;
        check_no_rival(view, name)?;

        if !host.completeness(|completeness| completeness.has_always_held_alone(name)) {
            // A configured peer that has never answered is on no list of members, but can be a former holder.
            Silent::check(&view.unreached)?;
            // Otherwise the name would look free here while its document is still on a former holder.
            view.check_handed_over(name)?;
        }
        Ok(true)
    }
}

/// Returns whether the placement of this host gives a name to no other one.
fn is_placed_only_here(view: &ClusterView, name: &str) -> bool {
    match view.placement.holders(name) {
        Some(holders) => holders == std::slice::from_ref(&view.own),
        // All hosts hold a name that no line of the placement matches.
        None => view.members.is_empty() && view.unreached.is_empty(),
    }
}

/// Checks that no linked host holds a name by its own placement. Both hosts could otherwise give the name.
fn check_no_rival(view: &ClusterView, name: &str) -> Result<(), Silent> {
    let rivals = view.links().filter(|(peer, link)| {
        // An empty placement gives all names to all hosts. A device, which keeps only the documents that it opens, has no
        // other one. A host sends its placement before the comparison of documents, so until then it can seem empty too.
        let has_told_placement = link.is_compared && link.keeps_all == Some(true);
        has_told_placement && link.placement.holds(peer, name)
    });
    Silent::check(rivals.map(|(peer, _)| peer))
}
