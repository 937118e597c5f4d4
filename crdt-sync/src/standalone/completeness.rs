//! Decides whether a node without named documents is complete, and whether it is still *new* by the
//! [readiness rule](crate::proto::readiness::origin).
//!
//! A node is complete when it has the data of one complete member, or of all members. The second needs the response of each
//! configured address, because two new nodes behind a blocked port would otherwise vouch for each other.

use std::collections::{BTreeMap, BTreeSet};

use crate::proto::MemberState;
use crate::proto::machine::{Donor, Machine};
use crate::proto::membership::roster::stored::ReadinessMark;
use crate::proto::readiness::dials::DialStatus;
use crate::proto::readiness::origin::StoreOrigin;
use crate::proto::readiness::state::{Certainty, Standing};
use crate::proto::readiness::status_note::{Trust, prefix_hash};

/// The linked members by name, each with its last announcement, once it has responded to the fence.
pub(super) type Peers = BTreeMap<String, Option<Trust>>;

pub(super) struct Completeness {
    certainty: Certainty,
    is_new: bool,
    /// Whether the node must join an existing cluster, and may not form a new one.
    pub(super) must_join: bool,
    /// Whether the node dials its configured peers only.
    has_fixed_peers: bool,
    /// Whether configured peers can be members that the roster lacks, because the store was empty.
    roster_in_doubt: bool,
    /// The members that have delivered their data while the node waited for an address. They need not stay, or a cluster whose
    /// first pod is replaced before the last one starts would never become complete.
    pub(super) early_donors: BTreeSet<String>,
}

impl Completeness {
    pub(super) fn new(origin: StoreOrigin, has_fixed_peers: bool) -> Self {
        let is_new = origin.needs_responses(false);
        Self {
            certainty: if origin.is_confirmed { Certainty::Complete } else { Certainty::Unknown },
            is_new,
            must_join: origin.must_join && is_new,
            has_fixed_peers,
            // The backup of a complete member has the whole roster.
            roster_in_doubt: !origin.is_confirmed && origin.mark != Some(ReadinessMark::Complete),
            early_donors: BTreeSet::new(),
        }
    }

    pub(super) fn standing(&self) -> Standing {
        Standing {
            is_new: self.is_new,
            lacks_donor: self.certainty == Certainty::Unknown,
            is_complete: self.certainty == Certainty::Complete,
            ..Standing::default()
        }
    }

    /// Returns the announcement for the peers.
    pub(super) fn trust(&self, dials: &DialStatus) -> Trust {
        Trust {
            is_complete: self.certainty == Certainty::Complete,
            roster_in_doubt: self.roster_in_doubt,
            has_fixed_peers: self.has_fixed_peers,
            blocker: dials.blocker,
            // Without a placement, the empty prefix stands for all data.
            incomplete: self.standing().lacks_donor.then(|| prefix_hash("")).into_iter().collect(),
            ..Trust::default()
        }
    }

    /// Makes the transition for the current state of the links.
    pub(super) fn review(&mut self, engine: &Machine, peers: &Peers, dials: &DialStatus) {
        let donors = engine.donors();
        for (name, theirs) in peers {
            let Some((theirs, donor)) = theirs.as_ref().zip(Donor::find(&donors, name)) else {
                self.early_donors.remove(name);
                continue;
            };
            self.early_donors.extend(dials.awaits_addresses.then(|| name.clone()));
            if donor.has_root && theirs.is_complete {
                self.certainty = Certainty::Complete;
                self.roster_in_doubt &= theirs.roster_in_doubt || !donor.has_same_roster;
            } else if donor.has_root && !theirs.incomplete.contains(&prefix_hash("")) {
                self.certainty = self.certainty.max(Certainty::Joined);
            }
        }
        let awaits_responses =
            dials.awaits_addresses || self.is_new && held_back(peers, dials).next().is_some();
        if self.certainty != Certainty::Complete
            && !awaits_responses
            && !self.expects_members(engine, peers, dials)
            && self.has_all_data(engine, peers, &donors)
        {
            self.certainty = Certainty::Complete;
        }
        let lacks_donor = self.certainty == Certainty::Unknown;
        if !lacks_donor {
            self.early_donors.clear();
        }
        self.roster_in_doubt &= lacks_donor || has_unknown_peers(engine, dials);
        self.is_new &= lacks_donor && (awaits_responses || self.must_join && peers.is_empty());
    }

    /// Returns whether the cluster can have members that this node has not met.
    fn expects_members(&self, engine: &Machine, peers: &Peers, dials: &DialStatus) -> bool {
        let has_unreached = self.roster_in_doubt && has_unknown_peers(engine, dials);
        let has_met_none =
            peers.is_empty() && engine.other_members().is_empty() && engine.retired().is_empty();
        // A node that lists only itself expects peers until it is ready, because a cached DNS result can lack them.
        let is_outside = has_met_none && (dials.awaits_root || self.must_join || has_unreached);
        is_outside && self.certainty == Certainty::Unknown
            || self.must_join && has_unreached && !engine.config().few_links
    }

    /// Returns whether each member has delivered its data, or is relayed by one that has.
    fn has_all_data(&self, engine: &Machine, peers: &Peers, donors: &[Donor]) -> bool {
        let is_sparse = (self.has_fixed_peers || engine.config().few_links) && !peers.is_empty();
        let running =
            engine.members().into_iter().filter(|member| is_sparse && member.state == MemberState::Here);
        let relayed: BTreeSet<String> = running.map(|member| member.name).collect();

        engine.present_members().iter().chain(peers.keys()).all(|name| match peers.get(name) {
            Some(theirs) => theirs.is_some() && Donor::find(donors, name).is_some(),
            None => relayed.contains(name) || self.early_donors.contains(name),
        })
    }
}

/// Returns whether a configured peer can be a member that the roster lacks.
fn has_unknown_peers(engine: &Machine, dials: &DialStatus) -> bool {
    // A link can end before the roster has the peer.
    let is_unlisted =
        |name: &String| !engine.other_members().contains(name) && !engine.retired().contains(name);
    !dials.unreached.is_empty() || dials.unlinked.iter().any(is_unlisted)
}

/// Returns the linked members that are held back, or have not announced their state yet.
pub(super) fn held_back<'a>(peers: &'a Peers, dials: &'a DialStatus) -> impl Iterator<Item = &'a String> {
    let holds_back = |theirs: &Trust| theirs.blocker.holds_back(dials.lists_itself);
    peers.iter().filter(move |(_, theirs)| theirs.as_ref().is_none_or(holds_back)).map(|(name, _)| name)
}
