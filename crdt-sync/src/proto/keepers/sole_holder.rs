//! Whether a host alone decides about a name, so that it can give the name once without an agreement.
//!
//! A host that has gained a name waits until all members have the same placement and have handed over. So a host that has
//! always been the only holder need not wait for anybody: no other host can take its place without its confirmation.

use super::context::HostContext;
use super::review::Review;
use super::view::{Linked, Silent};

impl Review {
    /// Returns whether this host is the only holder of a name, or the only member.
    ///
    /// # Errors
    /// If it is, but these members may still have the document or take themselves for holders.
    pub(crate) fn is_sole_holder(&self, host: &mut impl HostContext, name: &str) -> Result<bool, Silent> {
        let view = &self.view;
        let is_sole = match view.placement.holders(name) {
            Some(holders) => holders == std::slice::from_ref(&view.own),
            None => view.members.is_empty() && view.unreached.is_empty(),
        };
        if !is_sole {
            return Ok(false);
        }
        self.check_sure_of(name)?;
        let is_rival = |other: &str, link: &Linked| {
            link.is_compared && link.keeps_all == Some(true) && link.placement.holds(other, name)
        };
        Silent::check(view.links().filter(|(other, link)| is_rival(other, link)).map(|(other, _)| other))?;
        if !host.completeness(|ours| ours.has_always_held_alone(name)) {
            Silent::check(&view.unreached)?;
            view.check_handed_over(name)?;
        }
        Ok(true)
    }
}
