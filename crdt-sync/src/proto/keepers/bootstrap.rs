//! The state of a host: may it answer from its own data? [`Bootstrap::advance`] makes all transitions.
//!
//! ```text
//! start ─▶ Joining ◀─▶ Complete        any state ─▶ Refused
//! ```
//!
//! # Joining
//!
//! Each start begins a join. The host is `Joining` while one of the rules J1 to J4 applies.
//!
//! | | the host waits | history that the rule prevents |
//! |---|---|---|
//! | J1 | for the first attempt to dial: each peer if it started empty, otherwise until one links | the first peer to answer is empty too |
//! | J2 | for the documents of each linked host | a restarted host denies the documents of its downtime |
//! | J3 | while it is [unsure](Certainty), and has [evidence](Evidence) of a cluster | two new hosts lose their donor, and serve half of its data |
//! | J4 | for a document whose exchange has failed, if it started empty | a new host replaces the only one with that document |
//!
//! | | exception and end | history that the rule prevents |
//! |---|---|---|
//! | J5 | a host that has served documents alone stays ready until a peer shows a new one | an empty host takes the first host out of service |
//! | J6 | the join ends when the host waits for nothing and is not unsure; if it started empty or lacked a document, it also needs a link | a new host starts during a cut, and stays ready when it finds its cluster |
//!
//! After the end of its join, a host is never `Joining` again. Otherwise a network fault could stop a whole cluster.

/// Whether a host may answer from its own data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum HostState {
    #[default]
    Joining,
    Complete,
    Refused,
}

impl HostState {
    pub(crate) fn is_ready(self) -> bool {
        !matches!(self, Self::Joining | Self::Refused)
    }
}

/// The state of a host, and the facts from its past that the transitions need.
#[derive(Debug, Default)]
pub(crate) struct Bootstrap {
    state: HostState,
    certainty: Certainty,
    evidence: Evidence,
    /// `None` after the end of the join, and on a device.
    join: Option<Join>,
    /// Whether configured peers can be members that the roster lacks, because the store was empty.
    doubts_peers: bool,
}

/// How far a host knows that it has lost no data. It only rises.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Certainty {
    /// The store was empty or restored.
    #[default]
    Unsure,
    /// For each line of the placement, the host has got the data of one holder that is sure of it, or of all hosts.
    Joined,
    /// It also has the data of all devices, directly or from a sure host. An intact store starts here.
    Sure,
}

/// The signs that a host is not the first of its cluster. They only rise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    #[default]
    None,
    /// The host must join, its store is restored, or a running peer and this host do not accept each other.
    Cluster,
    /// A peer had a document that the host did not have at all.
    Documents,
}

#[derive(Clone, Copy, Debug)]
struct Join {
    started_empty: bool,
    /// Whether the host was ready because no peer answered.
    was_alone: bool,
}

/// The store of a host at its start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Origin {
    pub(crate) is_empty: bool,
    /// Whether the store says that it is no copy, and has lost nothing.
    pub(crate) is_confirmed: bool,
    /// Whether the store, or its original, was ever confirmed.
    pub(crate) was_sure: bool,
    /// Whether the operator has said that a new store belongs to an existing cluster.
    pub(crate) must_join: bool,
}

impl Origin {
    /// Returns whether the store is neither intact nor restored.
    pub(super) fn is_new(self) -> bool {
        self.is_empty || !self.is_confirmed && !self.was_sure
    }
}

/// The inputs of the state machine.
pub(super) enum Event {
    /// The host has [reviewed](super::review::review) its links.
    Reviewed { links: LinkSummary, proof: Proof },
    /// A peer has found the store older than the tombstones of the cluster.
    Refused,
}

/// The links of a host at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LinkSummary {
    /// The number of linked hosts, and of those whose comparison still runs.
    pub(super) hosts: usize,
    pub(super) comparing: usize,
    /// The highest number of documents that one of them has more of.
    pub(super) missing: usize,
    /// Whether one of them had a document that this host did not have at all.
    pub(super) found_new: bool,
    /// Whether a document of one of them is missing because of a fault.
    pub(super) has_failed: bool,
    /// Whether known peers are neither linked nor found to be down.
    pub(super) awaits_peers: bool,
    /// Whether a configured peer runs, and one side does not accept the other.
    pub(super) is_rejected: bool,
    /// Whether the host has no document.
    pub(super) is_empty: bool,
}

/// The conclusions from the data that the linked members have delivered.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Proof {
    pub(super) certainty: Certainty,
    /// Whether the roster has all members.
    pub(super) knows_members: bool,
}

impl Bootstrap {
    pub(super) fn new(origin: Origin, keeps_all: bool) -> Self {
        let (certainty, evidence) = match origin.is_new() {
            true if origin.must_join => (Certainty::Unsure, Evidence::Cluster),
            true => (Certainty::Unsure, Evidence::None),
            false if origin.is_confirmed => (Certainty::Sure, Evidence::None),
            false => (Certainty::Unsure, Evidence::Cluster),
        };
        Self {
            state: if keeps_all { HostState::Joining } else { HostState::Complete },
            certainty,
            evidence,
            join: keeps_all.then_some(Join { started_empty: origin.is_empty, was_alone: false }),
            // A store without documents can still have the whole roster.
            doubts_peers: origin.is_new() && !origin.was_sure,
        }
    }

    /// Makes the transition for an event.
    pub(super) fn advance(&mut self, event: Event) {
        self.state = match (self.state, event) {
            (HostState::Refused, _) | (_, Event::Refused) => HostState::Refused,
            (_, Event::Reviewed { links, proof }) => {
                self.certainty = self.certainty.max(proof.certainty);
                self.doubts_peers &= !proof.knows_members;
                if self.continue_join(links) { HostState::Joining } else { HostState::Complete }
            }
        };
    }

    pub(crate) fn state(&self) -> HostState {
        self.state
    }

    pub(super) fn certainty(&self) -> Certainty {
        self.certainty
    }

    pub(super) fn doubts_peers(&self) -> bool {
        self.doubts_peers
    }

    /// Returns whether the host is in a join that began with an empty store.
    pub(crate) fn started_empty(&self) -> bool {
        self.join.is_some_and(|join| join.started_empty)
    }

    /// Returns whether the host takes itself for the first of a new cluster, and so needs the data of nobody.
    pub(super) fn is_first(&self) -> bool {
        self.state.is_ready() && self.certainty == Certainty::Unsure && self.evidence == Evidence::None
    }

    pub(super) fn is_settled(&self) -> bool {
        self.join.is_none()
    }

    pub(super) fn may_report_missing(&self) -> bool {
        match self.state {
            HostState::Joining => false,
            HostState::Complete => true,
            HostState::Refused => self.certainty != Certainty::Unsure,
        }
    }

    /// Applies the rules J1 to J6. Returns whether the host must wait.
    fn continue_join(&mut self, links: LinkSummary) -> bool {
        let Some(join) = &mut self.join else { return false };
        if links.found_new {
            self.evidence = Evidence::Documents;
        } else if links.is_rejected {
            self.evidence = self.evidence.max(Evidence::Cluster);
        }
        let is_unsure = self.certainty == Certainty::Unsure;
        let has_lacked = self.evidence == Evidence::Documents;

        let awaits_peers = links.awaits_peers && (join.started_empty || links.hosts == 0); // J1
        let awaits_documents = links.comparing > 0 || links.missing > 0; // J2
        let awaits_donor = is_unsure && self.evidence != Evidence::None; // J3
        let awaits_retry = join.started_empty && links.has_failed; // J4
        if awaits_peers || awaits_documents || awaits_donor || awaits_retry {
            let keeps_serving = join.was_alone && !has_lacked && !links.is_empty; // J5
            return !keeps_serving;
        }
        join.was_alone |= links.hosts == 0;
        let needs_link = join.started_empty || has_lacked; // J6
        if !is_unsure && (links.hosts > 0 || !needs_link) {
            self.join = None;
        }
        false
    }
}

#[cfg(test)]
mod tests;
