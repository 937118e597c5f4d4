//! Chooses the one host that may create a document: the *owner* of its name (I58).
//!
//! The owner is the replica host with the highest hash of its own name and the document's (rendezvous hashing). An absent
//! member keeps its names, because nobody can know which of them it has created.
//!
//! A name moves only to a new host, away from a retired one, or by a new placement. Each of these events begins an
//! [epoch](super::shares) for the host that gains the name, and so does a new or restored store. The host decides only once it is
//! admitted. It has then compared its documents with every other host, so it has their creations, and they all list it.

use super::context::HostContext;
use super::review::review;
use super::shares;
use super::view::{ClusterView, LinkState, Member};
use crate::proto::membership::name_set::hash;
use crate::proto::readiness::state::Silent;

/// The host that decides the creation of a name, as one host sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// This host decides.
    Local,
    /// This host will decide once it has the data of these members.
    CatchingUp(Silent),
    /// Another host decides.
    Remote {
        /// The name of that host.
        member: String,
        /// The linked hosts that can pass a request to it: that host itself, or relays. Empty while there is no route.
        via: Vec<String>,
    },
}

impl Owner {
    /// Returns the members without which no creation of the name succeeds.
    #[must_use]
    pub fn needed_members(&self) -> &[String] {
        match self {
            Self::Local => &[],
            Self::CatchingUp(silent) => &silent.names,
            Self::Remote { member, .. } => std::slice::from_ref(member),
        }
    }
}

/// Returns the owner of a name.
pub(crate) fn find(host: &mut impl HostContext, name: &str) -> Owner {
    let view = ClusterView::capture(host);
    // A host without a link to such a member would take it for an owner, and its creations would never succeed.
    if view.is_sparse && hosts(&view).any(|(_, member)| never_decides(member)) {
        return Owner::Local;
    }
    let others = hosts(&view).filter(|(_, member)| !never_decides(member)).map(|(other, _)| other);
    let candidates = others.chain([&view.local_name]).filter(|member| view.placement.holds(member, name));
    let owner = candidates.max_by_key(|member| hash(&format!("{member} {name}")));
    match owner.filter(|owner| **owner != view.local_name) {
        Some(owner) => route_to(host, &view, owner),
        None => check_caught_up(host, &view, name).map_or_else(Owner::CatchingUp, |()| Owner::Local),
    }
}

/// Returns the other members that keep all documents.
fn hosts(view: &ClusterView) -> impl Iterator<Item = (&String, &Member)> {
    view.members.iter().filter(|(name, member)| !member.is_device() && !view.departed.contains(*name))
}

fn decides(link: &LinkState) -> bool {
    link.trust().is_some_and(|theirs| theirs.decides_creations)
}

/// Returns whether a member's link shows that it accepts no forwarded creation, like a Rust program or release 0.2.0.
fn never_decides(member: &Member) -> bool {
    // The status message precedes the end of the comparison.
    member.link.as_ref().is_some_and(|link| (link.status.is_some() || link.is_compared) && !decides(link))
}

fn route_to(host: &mut impl HostContext, view: &ClusterView, owner: &String) -> Owner {
    let is_relayed = view.members[owner].is_relayed;
    if is_relayed && view.few_links {
        host.root_input(|engine, now| engine.seek_members(std::slice::from_ref(owner), now));
    }
    let needs_relay = is_relayed && !view.few_links;
    let via = view.links().filter(|(peer, link)| (*peer == owner || needs_relay) && decides(link));
    Owner::Remote { member: owner.clone(), via: via.map(|(peer, _)| peer.clone()).collect() }
}

/// Checks that this host has every document that a former owner of the name has created.
fn check_caught_up(host: &mut impl HostContext, view: &ClusterView, name: &str) -> Result<(), Silent> {
    if !shares::is_admitted(host, view) {
        let review = review(host);
        review.check_complete_for(name)?;
        if review.is_sole_holder(host, name)? {
            return Ok(());
        }
        // Without links to all members, a host is never admitted. It must rely on the data of one complete peer.
        if !view.is_sparse {
            let has_delivered = |link: &LinkState| link.has_same_placement && link.has_arrived();
            let pending = hosts(view).filter(|(_, member)| !member.link.as_ref().is_some_and(has_delivered));
            return Err(Silent { names: pending.map(|(other, _)| other.clone()).collect() });
        }
        Silent::check(&view.differing())?;
    }
    // A comparison omits a document that is still on a former replica host.
    let has_moved = host.completeness(|ours| ours.has_moved(name));
    if has_moved { view.check_handed_over(name) } else { Ok(()) }
}
