//! The readiness state machine: decides whether a host may serve requests from its local data. [`Bootstrap::advance`]
//! makes all transitions.
//!
//! ```text
//!  not ready          │ ready
//!                     │                 all other hosts are away
//! start ─▶ Joining ◀──┼──▶ Complete ───────────────────────────────▶ Isolated
//!             │       │     │    ▲                                    │ ▲  ▲
//!             │       │ new link,│ the documents               new link │  │ no peer
//!             │       │ or pause │ have arrived                       │ │  │ answers
//!             │       │     ▼    │                                    │ │  │
//!             │       │   CatchingUp ◀────────────────────────────────┘ │  │
//!             │       │        └─────────────── the link ends ──────────┘  │
//!             └───────┼────────────────────────────────────────────────────┘
//! any ───▶ Refused    │
//! ```
//!
//! The first row that applies is the state. The driver adds reasons that are not about peers, such as a failing store.
//!
//! | state | applies | ready | a call for a document that the host lacks |
//! |---|---|---|---|
//! | `Refused` | if a peer has found the store older than the tombstones; until the host stops | no | waits if the store is restored |
//! | `Joining` | by the rules J1 to J10 | no | waits |
//! | `CatchingUp` | by the rules C1 to C6 | yes | waits for a moment, until the host knows whether a peer has it |
//! | `Isolated` | if no other host is connected, and one is unreachable | yes | gets "missing"; other hosts should serve first |
//! | `Complete` | otherwise | yes | gets "missing" |
//!
//! A peer is *unreachable* ("away") after [`UNREACHABLE_AFTER`] without a packet, and from this host's startup until
//! their first link. Otherwise a host that restarts during a partition would consider itself complete, and report its
//! peers' documents as missing.
//!
//! A request for one document applies the last three rows to that document's replica hosts only. A device fetches only
//! the documents that it opens. So it never catches up, and its join needs only the responses of its peers.
//!
//! # Joining
//!
//! Each incarnation begins with a join, which applies the [readiness rule](crate::proto::readiness::origin). The host is `Joining` while one of
//! the rules J1 to J4 applies.
//!
//! | | the host waits | failure that the rule prevents |
//! |---|---|---|
//! | J1 | for the first attempt to dial: each peer if it started empty, otherwise until one links | the first peer to respond is empty too |
//! | J2 | for the documents of each linked host | a restarted host reports documents created during its downtime as missing |
//! | J3 | while it is [possibly incomplete](Certainty): if it is new, for clause 3; and for the documents of a lost donor | two new hosts are behind a blocked port, or lose their donor, and serve none or half of the data |
//! | J4 | for a document whose exchange has failed, if it started empty | a new host replaces the only one with that document |
//!
//! | | exception and end | failure that the rule prevents |
//! |---|---|---|
//! | J5 | a host that has served documents alone stays ready until a peer shows a new one | an empty host takes the first host out of service |
//! | J6 | the join ends when the host waits for nothing; if it started empty or is possibly incomplete, it also needs a link | a new host starts during a partition, and stays ready when it finds its cluster |
//! | J7 | a new store records its join before the first document of a peer, and a restart continues that join | a host with a third of the documents restarts, and assumes that it is the first host |
//! | J8 | while an empty host waits by J1, only a complete peer can make it complete | two new hosts meet just before their donor responds, and assume that they are the whole cluster |
//! | J9 | the same holds while a new host waits for clause 3 | two new hosts behind a blocked port vouch for each other |
//! | J10 | a member that has delivered its data during that wait need not stay | a pod of a new cluster is replaced before the last one starts, and no pod ever becomes complete |
//!
//! After the end of its join, a host is never `Joining` again. Otherwise a network fault could stop a whole cluster. So
//! an intact host that has lost its link during the join, and has served alone, only catches up on the next link.
//!
//! # Catching up
//!
//! No host knows which side of a partition has accepted writes, so both sides apply these rules. A host is
//! *outnumbered* if it and its [current](PeerState::Current) peers are at most half of the hosts. While it is behind,
//! such a host advises clients to prefer another one for lists and queries. In a cluster of two, both hosts are
//! outnumbered on each new link, so that fact must never delay a call.
//!
//! | | rule | failure that the rule prevents |
//! |---|---|---|
//! | C1 | a host is behind a new link until the documents of its comparison have arrived | after a partition, a host rejects logins that were created on the other side |
//! | C2 | after a gap of [`PROCESS_PAUSE`] in its own timer, a host is behind all links, and only a later comparison counts | a resumed host takes old packets for live links, and a deletion finds nothing to delete |
//! | C3 | if such a link ends, the peer is unreachable; but a resumed host waits [`UNREACHABLE_AFTER`] for the next link | a resumed host reports documents as missing until it reconnects |
//! | C4 | a call waits for new links at most for [`GRACE`], except for the [lookup](super::lookup) of its own document on a host without a quorum | a restored link blocks the hosts that served during the partition |
//! | C5 | a host is not behind a comparison without progress for [`STALL_TIMEOUT`] | a hung peer, or a constantly changing document, keeps a host behind forever |
//! | C6 | a peer with an empty or restored store counts only while it has a document that the host lacks, or after a pause (C2) | a lone host waits for the join of its first peer |
//!
//! A shorter pause, and a partition that the links survive, are ordinary replication lag.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::proto::readiness::origin::StoreOrigin;
use crate::proto::readiness::state::{Certainty, HostState};

/// A member without a link is *unreachable* after this time without a packet. The delay lets a request outlast a peer's
/// restart.
pub(super) const UNREACHABLE_AFTER: Duration = Duration::from_secs(10);
/// With the default keep-alive and idle timeout, a peer can end its link after a pause of this length.
const PROCESS_PAUSE: Duration = Duration::from_secs(5);
/// How long a new link may delay a call (C4). This is below the request timeouts, so the call still gets a response.
pub(super) const GRACE: Duration = Duration::from_secs(3);
/// The time that a starting host needs to link to its running peers.
const FIRST_LINK_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a host waits for a comparison that makes no progress (C5). This is above the default idle timeout, so a
/// dead link closes first.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// The state of a host, and the facts from its past that the transitions need.
#[derive(Debug, Default)]
pub(crate) struct Bootstrap {
    state: HostState,
    certainty: Certainty,
    evidence: Evidence,
    keeps_all: bool,
    /// Whether no clause of the [readiness rule](crate::proto::readiness::origin) has held yet.
    is_new: bool,
    /// `None` after the end of the join, and on a device.
    join: Option<Join>,
    /// Whether configured peers can be members that the roster lacks, because the store was empty.
    roster_in_doubt: bool,
    /// The other hosts, by name.
    peers: BTreeMap<String, PeerState>,
    /// The time of the last event.
    now: Duration,
    /// The end of the last process pause (C2).
    resumed: Option<Duration>,
}

/// The evidence that a host is not the first of its cluster. The level never decreases.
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
    /// Whether the host became ready without a link.
    was_alone: bool,
    donor: DonorNeed,
}

/// The source that a possibly incomplete host needs for the announced documents (J3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DonorNeed {
    /// The host may serve its stored documents.
    None,
    /// Each member that has announced documents must deliver them.
    Announcers,
    /// The host must be `Joined` once it has evidence of a cluster. It has either met a complete host, whose roster names the
    /// holders of all data, or has forgotten its donors in a restart.
    Cluster,
}

/// This host's sync state with another host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PeerState {
    /// The host has caught up on this link. Later writes do not change that.
    Current {
        link: u64,
    },
    Behind {
        link: u64,
        since: Duration,
        progressed: Duration,
        stage: Stage,
    },
    /// The peer has an empty or restored store, and no document that the host lacks (C6).
    Incomplete {
        link: u64,
    },
    /// The peer is reachable, and the host expects no documents from it.
    Passive,
    Unlinked,
    Unreachable,
}

impl PeerState {
    fn is_current(&self) -> bool {
        matches!(self, Self::Current { .. })
    }

    /// Returns whether the peer can have changes for this host, now or after it rejoins.
    fn is_donor(&self) -> bool {
        !matches!(self, Self::Passive | Self::Incomplete { .. })
    }
}

/// The inputs of the state machine.
pub(super) enum Event {
    /// The host has [reviewed](super::review::review) its links.
    Reviewed { now: Duration, links: LinkSummary, proof: Proof, hosts: Vec<(String, Reachability)> },
    /// The one-second timer has fired.
    Tick { now: Duration },
    /// A peer has found the store older than the tombstones of the cluster.
    Refused,
}

/// The links of a host at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LinkSummary {
    /// The number of linked hosts, and of those whose comparison still runs.
    pub(super) hosts: usize,
    pub(super) comparing: usize,
    /// The largest number of documents that are still to arrive from one linked host.
    pub(super) missing: usize,
    /// Whether a linked host had a document that this host lacked entirely.
    pub(super) found_new: bool,
    /// Whether the transfer of a document from a linked host has failed.
    pub(super) has_failed: bool,
    /// Whether known peers are neither linked nor found to be down.
    pub(super) awaits_peers: bool,
    /// Whether a configured peer runs, and one side does not accept the other.
    pub(super) is_rejected: bool,
    /// Whether the host has no document.
    pub(super) is_empty: bool,
    /// Whether clause 3 lacks a response, or a linked member is held back.
    pub(super) awaits_responses: bool,
    /// Whether a member, linked or not, has announced documents and has not delivered them.
    pub(super) awaits_announced: bool,
    /// Whether a linked member keeps all documents, and is complete.
    pub(super) has_complete_host: bool,
}

/// The connectivity to another host at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) enum Reachability {
    Linked {
        comparison: Comparison,
        is_incomplete: bool,
    },
    /// Other members relay it, or one side of the link is not known to keep all documents.
    Passive,
    Unlinked,
    Unreachable,
}

/// The last comparison of all documents on a link.
#[derive(Clone, Copy, Debug)]
pub(super) struct Comparison {
    pub(super) link: u64,
    pub(super) started_at: Option<Duration>,
    /// When the comparison last found a difference, or a document or a chunk of a new one arrived.
    pub(super) progressed: Duration,
    pub(super) stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Comparing,
    /// The peer has documents that this host does not have at all.
    Lacking,
    /// Documents differ. Their hashes do not tell which side has more.
    Differing,
    Arrived,
}

/// The conclusions from the data that the linked members have delivered.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Proof {
    pub(super) certainty: Certainty,
    /// Whether the roster has all members.
    pub(super) knows_members: bool,
}

impl Bootstrap {
    pub(super) fn new(origin: StoreOrigin, keeps_all: bool) -> Self {
        let resumes_join = origin.is_new() && origin.is_joining; // J7
        let (certainty, evidence) = match origin.is_new() {
            true if resumes_join => (Certainty::Unknown, Evidence::Documents),
            true if origin.must_join => (Certainty::Unknown, Evidence::Cluster),
            true => (Certainty::Unknown, Evidence::None),
            false if origin.is_confirmed => (Certainty::Complete, Evidence::None),
            false => (Certainty::Unknown, Evidence::Cluster),
        };
        let resumes_wait = resumes_join && !origin.was_ready(keeps_all);
        let donor = if resumes_wait {
            DonorNeed::Cluster
        } else if origin.is_empty || !origin.was_ready(keeps_all) {
            DonorNeed::Announcers
        } else {
            DonorNeed::None
        };
        let started_empty = origin.is_empty || resumes_wait;
        Self {
            state: if keeps_all { HostState::Joining } else { HostState::Complete },
            certainty,
            evidence,
            keeps_all,
            is_new: origin.needs_responses(keeps_all),
            join: keeps_all.then_some(Join { started_empty, was_alone: false, donor }),
            // A store without documents can still have the whole roster.
            roster_in_doubt: origin.is_new() && !origin.was_confirmed,
            ..Self::default()
        }
    }

    /// Makes the transition for an event.
    pub(super) fn advance(&mut self, event: Event) {
        let is_joining = match (self.state, event) {
            (HostState::Refused, _) | (_, Event::Refused) => {
                self.state = HostState::Refused;
                return;
            }
            (state, Event::Tick { now }) => {
                self.advance_clock(now);
                state == HostState::Joining
            }
            (_, Event::Reviewed { now, links, proof, hosts }) => {
                self.advance_clock(now);
                self.certainty = self.certainty.max(proof.certainty);
                self.roster_in_doubt &= !proof.knows_members;
                self.peers = self.next_peer_states(hosts);
                self.continue_join(links)
            }
        };
        let summary = self.summarise_peers(|_| true);
        self.state = if is_joining {
            HostState::Joining
        } else if summary.awaited.is_some() || summary.is_outnumbered {
            HostState::CatchingUp
        } else if summary.is_partitioned {
            HostState::Isolated
        } else {
            HostState::Complete
        };
        debug_assert!(self.join.is_some() || !is_joining, "a join that has ended does not begin again");
    }

    pub(crate) fn state(&self) -> HostState {
        self.state
    }

    pub(crate) fn certainty(&self) -> Certainty {
        self.certainty
    }

    /// Returns whether no clause of the [readiness rule](crate::proto::readiness::origin) has held yet.
    pub(crate) fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns whether the host is joining, and lacks documents that a member has announced.
    pub(super) fn lacks_announced(&self, links: LinkSummary) -> bool {
        let lacks_documents = self.join.is_some_and(|join| match join.donor {
            DonorNeed::None => false,
            DonorNeed::Announcers => links.awaits_announced,
            DonorNeed::Cluster => links.awaits_announced || self.evidence != Evidence::None,
        });
        lacks_documents && self.certainty == Certainty::Unknown
    }

    pub(super) fn roster_in_doubt(&self) -> bool {
        self.roster_in_doubt
    }

    /// Returns whether the host is in a join that began with an empty store.
    pub(crate) fn started_empty(&self) -> bool {
        self.join.is_some_and(|join| join.started_empty)
    }

    /// Returns whether the host assumes that it is the first of a new cluster. It then waits only for documents that
    /// have moved.
    pub(super) fn is_first(&self) -> bool {
        self.state.is_ready() && self.certainty == Certainty::Unknown && self.evidence == Evidence::None
    }

    /// Returns whether more members can respond soon, so that the data of all known members proves nothing (J8).
    pub(super) fn is_discovering(&self, links: LinkSummary) -> bool {
        self.started_empty() && links.awaits_peers
    }

    /// Returns whether the host has received only some of its peers' documents. The store must record that (J7).
    pub(super) fn is_half_joined(&self) -> bool {
        self.certainty == Certainty::Unknown && self.evidence == Evidence::Documents
    }

    /// Returns the end of the last pause of the process. Earlier comparisons must be repeated (C2).
    pub(super) fn resumed(&self) -> Option<Duration> {
        self.resumed
    }

    /// Returns whether the host is complete for each name, so that a request needs no review.
    pub(super) fn is_settled(&self, now: Duration, has_placement: bool) -> bool {
        // Without a placement, any one peer replicates all documents.
        let has_current_peer = !has_placement && self.peers.values().any(PeerState::is_current);
        self.state == HostState::Complete
            && !self.was_paused(now)
            && (has_current_peer || self.peers.values().all(PeerState::is_current))
    }

    /// Returns whether a document's other replica hosts can have newer data.
    pub(super) fn is_isolated(&self, is_replica: impl Fn(&str) -> bool) -> bool {
        let is_starting = !self.state.is_ready() && self.peers.keys().any(|name| is_replica(name));
        let summary = self.summarise_peers(is_replica);
        is_starting || summary.is_partitioned || summary.is_outnumbered
    }

    /// Returns whether a request for a document of these replica hosts may run without waiting for their document
    /// lists.
    pub(super) fn knows_names(&self, is_replica: impl Fn(&str) -> bool) -> bool {
        self.has_data() && self.summarise_peers(is_replica).awaited != Some(Stage::Comparing)
    }

    /// Returns whether one of these hosts is about to link, because this host has just started or resumed (C3).
    pub(super) fn expects_link(&self, is_replica: impl Fn(&str) -> bool) -> bool {
        let is_dialling = self.state == HostState::Joining && self.now < FIRST_LINK_TIMEOUT;
        is_dialling || self.summarise_peers(is_replica).awaited.is_some()
    }

    /// Returns whether a list or a query should wait for a new link.
    pub(super) fn awaits_documents(&self) -> bool {
        let summary = self.summarise_peers(|_| true);
        // If documents only differ, the larger side more likely has the changes.
        summary.awaited.is_some_and(|stage| stage <= Stage::Lacking || summary.is_outnumbered)
    }

    /// Returns whether a linked host can have documents that no comparison has found yet.
    pub(super) fn is_comparing(&self) -> bool {
        self.peers
            .values()
            .any(|contact| matches!(contact, PeerState::Behind { stage: Stage::Comparing, .. }))
    }

    /// Returns whether the host may serve requests from its local data.
    pub(super) fn has_data(&self) -> bool {
        match self.state {
            HostState::Refused => self.certainty != Certainty::Unknown,
            state => state.is_ready(),
        }
    }

    /// Applies the rules J1 to J6. Returns whether the host must wait.
    fn continue_join(&mut self, links: LinkSummary) -> bool {
        let is_incomplete = self.certainty == Certainty::Unknown;
        let awaits_responses = self.is_new && is_incomplete && links.awaits_responses;
        if !self.keeps_all {
            self.is_new = awaits_responses;
            return false;
        }
        if links.found_new {
            self.evidence = Evidence::Documents;
        } else if links.is_rejected {
            self.evidence = self.evidence.max(Evidence::Cluster);
        }
        if let Some(Join { donor: donor @ DonorNeed::Announcers, .. }) = &mut self.join
            && links.has_complete_host
        {
            *donor = DonorNeed::Cluster;
        }
        let awaits_donor = awaits_responses || self.lacks_announced(links); // J3
        let Some(join) = &mut self.join else { return false };
        let has_lacked = self.evidence == Evidence::Documents;

        let awaits_peers = links.awaits_peers && (join.started_empty || links.hosts == 0); // J1
        let awaits_documents = links.comparing > 0 || links.missing > 0; // J2
        let awaits_retry = join.started_empty && links.has_failed; // J4
        if awaits_peers || awaits_documents || awaits_donor || awaits_retry {
            let keeps_serving = join.was_alone && !has_lacked && !links.is_empty; // J5
            return !keeps_serving;
        }
        self.is_new = false;
        join.was_alone |= links.hosts == 0;
        if links.hosts > 0 || !is_incomplete && !join.started_empty {
            self.join = None; // J6
        }
        false
    }

    fn was_paused(&self, now: Duration) -> bool {
        now >= self.now + PROCESS_PAUSE
    }

    /// Advances the clock. After a process pause, marks the host as behind on all links (C2).
    fn advance_clock(&mut self, now: Duration) {
        if self.was_paused(now) {
            self.resumed = Some(now);
            for peer in self.peers.values_mut() {
                if let PeerState::Current { link }
                | PeerState::Incomplete { link }
                | PeerState::Behind { link, .. } = *peer
                {
                    *peer = PeerState::Behind { link, since: now, progressed: now, stage: Stage::Comparing };
                }
            }
        }
        // Events from two threads can arrive out of order.
        self.now = self.now.max(now);
    }

    fn next_peer_states(&self, hosts: Vec<(String, Reachability)>) -> BTreeMap<String, PeerState> {
        let contacts = hosts.into_iter().map(|(name, reachability)| {
            let contact = self.next_peer_state(self.peers.get(&name).copied(), reachability);
            (name, contact)
        });
        contacts.collect()
    }

    fn next_peer_state(&self, last: Option<PeerState>, reachability: Reachability) -> PeerState {
        let has_just_resumed = self.resumed.is_some_and(|at| self.now < at + UNREACHABLE_AFTER);
        match (last, reachability) {
            // The peer can have become complete during the pause.
            (_, Reachability::Linked { comparison, is_incomplete }) => {
                self.linked_peer_state(last, comparison, is_incomplete && !has_just_resumed)
            }
            (_, Reachability::Passive) => PeerState::Passive,
            // C3. The next link begins another comparison.
            (Some(PeerState::Behind { link, since, progressed, .. }), _) if has_just_resumed => {
                PeerState::Behind { link, since, progressed, stage: Stage::Comparing }
            }
            (None | Some(PeerState::Behind { .. } | PeerState::Unreachable), _)
            | (_, Reachability::Unreachable) => PeerState::Unreachable,
            (_, Reachability::Unlinked) => PeerState::Unlinked,
        }
    }

    fn linked_peer_state(
        &self,
        last: Option<PeerState>,
        comparison: Comparison,
        is_incomplete: bool,
    ) -> PeerState {
        let link = comparison.link;
        let (since, progressed) = match last {
            Some(PeerState::Current { link: known }) if known == link => return PeerState::Current { link },
            Some(PeerState::Behind { link: known, since, progressed, .. }) if known == link => {
                (since, progressed.max(comparison.progressed))
            }
            _ => (self.start_of_grace(), self.now),
        };
        let is_outdated = comparison.started_at < self.resumed; // C2
        let stage = if is_outdated { Stage::Comparing } else { comparison.stage };
        let is_stalled = self.now >= progressed + STALL_TIMEOUT; // C5
        if stage == Stage::Arrived || is_stalled {
            PeerState::Current { link }
        } else if is_incomplete && stage != Stage::Lacking {
            PeerState::Incomplete { link } // C6
        } else {
            PeerState::Behind { link, since, progressed, stage } // C1
        }
    }

    /// Returns the start of the grace period for a new link. The link shares a running period, because a call would
    /// otherwise wait for one rejoining peer after the other (C4).
    fn start_of_grace(&self) -> Duration {
        let running = self.peers.values().filter_map(|contact| match contact {
            PeerState::Behind { since, .. } if self.is_in_grace(*since) => Some(*since),
            _ => None,
        });
        running.min().unwrap_or(self.now)
    }

    fn is_in_grace(&self, since: Duration) -> bool {
        self.now < since + GRACE
    }

    fn summarise_peers(&self, includes: impl Fn(&str) -> bool) -> PeerSummary {
        let contacts = || self.peers.iter().filter(|(name, _)| includes(name)).map(|(_, contact)| *contact);
        let current = contacts().filter(PeerState::is_current).count();
        let others = contacts().filter(PeerState::is_donor).count() - current;
        let is_behind = contacts().any(|contact| matches!(contact, PeerState::Behind { .. }));
        let awaited = contacts().filter_map(|contact| match contact {
            PeerState::Behind { since, stage, .. } if self.is_in_grace(since) => Some(stage),
            _ => None,
        });
        PeerSummary {
            is_partitioned: contacts()
                .all(|contact| matches!(contact, PeerState::Unlinked | PeerState::Unreachable))
                && contacts().any(|contact| contact == PeerState::Unreachable),
            is_outnumbered: is_behind && current < others,
            awaited: awaited.min(),
        }
    }
}

/// A host's sync state relative to all other hosts, or to the replica hosts of one document.
struct PeerSummary {
    is_partitioned: bool,
    /// Whether the host is behind a link, and is outnumbered.
    is_outnumbered: bool,
    /// The earliest stage of the links that may still delay a call (C4).
    awaited: Option<Stage>,
}

#[cfg(test)]
mod tests;
