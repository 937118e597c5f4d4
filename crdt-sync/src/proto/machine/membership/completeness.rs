//! Decides whether this node has the data of its cluster, and lists the members from which it has or can get that data.

use crdt_core::clock::CausalContext;

use crate::proto::machine::{Content, Machine};
use crate::proto::peer_id::PeerId;

/// A member whose data of this document has arrived.
#[derive(Debug)]
pub(crate) struct Donor {
    pub(crate) name: String,
    /// Whether the member was known to be complete when the link came up.
    pub(crate) is_complete: bool,
    /// Whether it has this document, or this node has none either.
    pub(crate) has_root: bool,
    pub(crate) has_same_roster: bool,
}

impl Donor {
    /// Returns the first donor with this name, from a list that is sorted by name.
    pub(crate) fn find<'a>(donors: &'a [Self], name: &str) -> Option<&'a Self> {
        let index = donors.partition_point(|donor| donor.name.as_str() < name);
        donors.get(index).filter(|donor| donor.name == name)
    }
}

/// A connected member from which a joining node can get its first data.
pub(crate) struct Source<'a> {
    pub(crate) id: PeerId,
    pub(crate) name: &'a str,
    /// `None` until its whole version vector has arrived.
    pub(crate) updates: Option<&'a CausalContext>,
    /// Whether its hello announced that it has the complete data of its cluster.
    pub(crate) is_complete: bool,
    /// A `Host` has no unnamed document.
    pub(crate) has_document: bool,
}

impl Machine {
    pub(crate) fn set_complete(&mut self, is_complete: bool) {
        self.membership.may_be_incomplete = !is_complete;
    }

    /// Makes later hellos announce this node as possibly incomplete, even if it has caught up with all members that it
    /// knows.
    pub(crate) fn set_joining(&mut self, is_joining: bool) {
        self.membership.is_joining = is_joining;
    }

    /// Returns whether a node without named documents is known to be complete. It becomes so by catching up with one
    /// complete member, or with all members.
    pub(crate) fn check_sure(&mut self) -> bool {
        if self.membership.may_be_incomplete {
            let donors = self.donors();
            let has_all_members = self.roster.others().all(|name| Donor::find(&donors, name).is_some());
            let is_complete =
                donors.iter().any(|donor| has_all_members || donor.is_complete && donor.has_root);
            self.membership.may_be_incomplete = !is_complete;
        }
        !self.membership.may_be_incomplete
    }

    /// Returns the linked members whose updates this node has, sorted by name.
    pub(crate) fn donors(&self) -> Vec<Donor> {
        let has_no_document = self.content == Content::NoDocument;
        let mut donors = Vec::new();
        for (id, peer) in self.peers.iter() {
            if !peer.is_member() || !peer.is_live_with_vector() || self.state.has_old_fragment() {
                continue;
            }
            if has_no_document || peer.updates.ahead_by(self.state.held()) == 0 {
                donors.push(Donor {
                    name: peer.name.clone(),
                    is_complete: !peer.capabilities.may_be_incomplete,
                    has_root: has_no_document || !peer.capabilities.has_no_document,
                    has_same_roster: self.roster.is_shared_with(*id),
                });
            }
        }
        donors.sort_by(|left, right| left.name.cmp(&right.name));
        donors
    }

    /// Returns the connected members whose hello has arrived.
    pub(crate) fn sources(&self) -> impl Iterator<Item = Source<'_>> {
        let members = self.peers.iter().filter(|(_, peer)| peer.is_member() && peer.is_live());
        members.map(|(id, peer)| Source {
            id: *id,
            name: &peer.name,
            updates: (!peer.vector_follows()).then(|| peer.updates.applied()),
            is_complete: !peer.capabilities.may_be_incomplete && !peer.capabilities.has_no_document,
            has_document: !peer.capabilities.has_no_document,
        })
    }

    /// Returns whether this node has received everything that one of its peers had.
    pub(crate) fn has_caught_up_with_any(&self) -> bool {
        let held = self.state.held();
        if self.state.has_old_fragment() {
            return false;
        }
        self.peers.values().any(|peer| peer.is_live_with_vector() && peer.updates.ahead_by(held) == 0)
    }

    /// Returns whether the document has a fragment of version 0.1.4 whose rest no connected member has.
    pub(crate) fn is_stuck(&self) -> bool {
        if !self.has_old_fragment() {
            return false;
        }
        let mut members = self.peers.values().filter(|peer| peer.is_member());
        members.all(|peer| peer.is_live() && peer.updates.ahead_by(self.state.held()) == 0)
    }
}
