//! Readiness of the unnamed document: decides whether a node that started empty may serve requests from its local data.
//!
//! ```text
//!  not ready        │ ready
//!                   │   ┌──▶ Alone ──┐     it lists only itself
//! start ─▶ Waiting ◀┼───┼──▶ Empty ──┤     no peer has data
//!                   │   └────────────┴──▶ Ended
//! ```
//!
//! A node without peers starts in `Ended`. So does a node that has data and has been ready, unless its store lists awaited
//! updates. The rules implement the [readiness rule](super::origin), as those of a host do. The state machine
//! is separate, because a node proves completeness with version vectors, and a host with a comparison of documents.
//!
//! | | the node waits | failure that the rule prevents |
//! |---|---|---|
//! | N1 | for the first attempt to dial each configured address, and for the hello on each link; while no peer is complete, also for each discovered member | the first peer to respond is new too |
//! | N2 | for the updates that each linked member had at first, also beyond the end of the link; later writes add nothing | a new peer has only its own first write |
//! | N3 | for one dial timeout after startup, unless a peer is [complete](super::state::Certainty) and does not wait itself, and a member list has arrived | a DNS lookup fails; its only peer is new, and has yet to find the others; its seed crashes, and it knows no other member |
//! | N4 | for clause 3, if it is new and no peer is complete; after a member was held back, also for the data that this member has got since | two new pods behind a blocked port become ready, and a deployment stops the others |
//!
//! | | exception and end | failure that the rule prevents |
//! |---|---|---|
//! | N5 | N2 ends [`STRAGGLER_TIMEOUT`] after a complete peer has delivered its data, and at once for a lost link; while a link exists, N1 has the same limit | one hung member keeps all new nodes out of service |
//! | N6 | the join ends only with a link and with data; until then, a peer with data resumes it | a node starts during a partition, and stays ready when it finds its cluster |
//! | N7 | N2 ends for a lost link when each member is linked, retired or departed | the only donor is gone, and the node is never ready |
//! | N8 | the store keeps the updates of N2 until the join has ended, and a restart treats them as those of a lost link | a node restarts with a part of the data, and is ready |
//! | N9 | N4 spares a node that has written data while its own certificate is not valid | an expiry or a wrong clock takes a device's own data out of service |
//!
//! After the end, the node never waits again. Otherwise a network fault could stop a whole cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt_core::clock::CausalContext;

use super::origin::StoreOrigin;
use crate::proto::machine::{Machine, Source};
use crate::proto::peer_id::PeerId;
use crate::proto::readiness::status_note::JoinBlocker;

/// How long a join waits for the remaining members (N5). This is above the default idle timeout, so a dead link closes
/// first.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(20);

/// The state of a join. [`Join::advance`] makes all transitions.
#[derive(Debug, Default)]
pub(crate) enum Join {
    /// The node is not ready.
    Waiting(Wait),
    /// The node is ready, and has had no link.
    Alone,
    /// Neither this node nor these linked members had data.
    Empty(BTreeSet<PeerId>),
    #[default]
    Ended,
}

/// The progress of a node that is not ready.
#[derive(Debug, Default)]
pub(crate) struct Wait {
    /// Whether no clause of the readiness rule has held yet.
    is_new: bool,
    /// Whether clause 3 needs a link.
    must_join: bool,
    /// The blocker that the node announces.
    blocker: JoinBlocker,
    /// The linked members that were held back, until this node has the updates that they had afterwards.
    outdated: BTreeSet<PeerId>,
    /// Those of them that are no longer held back.
    released: BTreeSet<PeerId>,
    /// The numbers of the requests for their version vectors.
    requests: BTreeMap<PeerId, u64>,
    /// For each linked member with data, its updates that this node lacked when it first saw them.
    awaited: BTreeMap<PeerId, CausalContext>,
    /// The awaited updates of members whose links have closed.
    from_lost_links: CausalContext,
    /// When the first complete peer had delivered its data.
    delivered_at: Option<Duration>,
    /// When the node last lacked data of a linked member.
    last_behind_at: Duration,
}

/// A node's progress in connecting to its peers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Dials {
    pub(crate) untried: Untried,
    /// Whether a discovered member has no link, and no dial to it has failed.
    pub(crate) has_untried_members: bool,
    /// The number of links. The engine learns of a new one a moment later.
    pub(crate) links: usize,
    /// Whether the node is younger than the time limit of one dial.
    pub(crate) is_starting: bool,
    /// The configured addresses that are silent, or that reject the node.
    pub(crate) unanswered: Unanswered,
    /// The links whose members are held back, or have not announced their state yet.
    pub(crate) held_back: BTreeSet<PeerId>,
    /// Whether the node's own certificate has expired, or is not valid yet.
    pub(crate) has_invalid_certificate: bool,
}

/// The configured addresses that have no link, and at which no dial has failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Untried {
    #[default]
    None,
    /// The node does not dial them now, for example because it has few links.
    Postponed,
    Dialling,
}

/// The configured addresses whose response clause 3 lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Unanswered {
    #[default]
    None,
    /// The node has not dialled them, because it has few links. That does not hold it back.
    Postponed,
    Dialled,
}

impl Join {
    /// Returns the state of a node at its start.
    pub(crate) fn new(engine: &Machine, origin: StoreOrigin) -> Self {
        let has_data = !engine.vector().is_empty() && !engine.has_old_fragment();
        let is_new = origin.needs_responses(false);
        if !is_new && (!origin.has_peers || has_data && !origin.awaits_updates) {
            return Self::Ended;
        }
        Self::Waiting(Wait {
            is_new,
            must_join: origin.must_join,
            blocker: JoinBlocker::Data,
            from_lost_links: engine.unfinished_join().cloned().unwrap_or_default(), // N8
            ..Wait::default()
        })
    }

    /// Passes the state to the engine, for its hellos and its store, and sends the requests that are due.
    pub(crate) fn publish(&mut self, engine: &mut Machine) {
        engine.set_joining(self.is_waiting());
        match self {
            Self::Waiting(wait) => {
                let mut awaited = wait.from_lost_links.clone();
                for updates in wait.awaited.values() {
                    awaited.union_with(updates);
                }
                engine.record_join(awaited);
                wait.refresh_released(engine);
            }
            Self::Alone | Self::Empty(_) => engine.record_join(CausalContext::default()),
            Self::Ended => engine.end_join(),
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        matches!(self, Self::Ended)
    }

    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self, Self::Waiting(_))
    }

    /// Returns whether no clause of the readiness rule has held yet.
    #[cfg(feature = "quic")]
    pub(crate) fn is_new(&self) -> bool {
        matches!(self, Self::Waiting(wait) if wait.is_new)
    }

    #[cfg(feature = "quic")]
    pub(crate) fn blocker(&self) -> JoinBlocker {
        if let Self::Waiting(wait) = self { wait.blocker } else { JoinBlocker::None }
    }

    /// Makes the transition for the current state of the links. Returns whether the node must wait.
    pub(crate) fn advance(&mut self, engine: &Machine, dials: &Dials, now: Duration) -> bool {
        let is_empty = engine.held().is_empty();
        let linked: BTreeSet<PeerId> = engine.sources().map(|source| source.id).collect();
        let has_link = !linked.is_empty();
        match self {
            Self::Ended => return false,
            // The node has followed its cluster from the first write on. A further member can have older data.
            Self::Empty(known) if !is_empty && known.is_superset(&linked) => {}
            Self::Alone | Self::Empty(_) => {
                let mut wait = Wait { blocker: JoinBlocker::Data, ..Wait::default() };
                if wait.lacks_data(engine, now) {
                    *self = Self::Waiting(wait); // N6
                    return true;
                }
            }
            Self::Waiting(wait) => {
                wait.track_held_back(engine, dials);
                let lacks_data = wait.lacks_data(engine, now);
                // A link without a hello can lead to a donor.
                let expects_data = lacks_data || wait.is_new && linked.len() < dials.links;
                wait.blocker = if expects_data && wait.delivered_at.is_none() {
                    JoinBlocker::Data
                } else {
                    JoinBlocker::None
                };
                if lacks_data || wait.lacks_responses(engine, dials) || wait.lacks_peers(engine, dials, now) {
                    return true;
                }
            }
        }
        let has_had_link = has_link || matches!(self, Self::Empty(_));
        *self = match (has_had_link, is_empty) {
            (false, _) => Self::Alone,
            (true, true) => Self::Empty(linked),
            (true, false) => Self::Ended,
        };
        false
    }
}

impl Wait {
    /// Returns whether the node depends on clause 3.
    fn needs_responses(&self, engine: &Machine) -> bool {
        self.is_new && self.delivered_at.is_none() && !engine.sources().any(|peer| peer.is_complete)
    }

    fn track_held_back(&mut self, engine: &Machine, dials: &Dials) {
        self.outdated.extend(&dials.held_back);
        let needs_responses = self.needs_responses(engine);
        // A member without the document has no updates to await after its release, and may never send its vector.
        let is_awaited = |peer: &Source<'_>| peer.has_document || dials.held_back.contains(&peer.id);
        self.outdated
            .retain(|id| needs_responses && engine.sources().any(|peer| peer.id == *id && is_awaited(&peer)));
        self.released = &self.outdated - &dials.held_back;
        self.requests.retain(|id, _| self.released.contains(id));
    }

    /// Requests the vectors of the released members, because their acks and their status travel on separate streams.
    fn refresh_released(&mut self, engine: &mut Machine) {
        let released = engine.sources().filter(|peer| self.released.contains(&peer.id));
        let released: Vec<(PeerId, String)> = released.map(|peer| (peer.id, peer.name.to_owned())).collect();
        for (id, name) in released {
            if engine.catch_up(Some(&name), &mut self.requests) {
                self.outdated.remove(&id);
            }
        }
    }

    /// Returns whether the node must still wait for clause 3 (N4, N9).
    fn lacks_responses(&self, engine: &Machine, dials: &Dials) -> bool {
        let serves_own_data = dials.has_invalid_certificate && !engine.held().is_empty(); // N9
        let lacks_link = self.must_join && engine.sources().next().is_none();
        let is_unanswered = dials.unanswered != Unanswered::None || !self.outdated.is_empty();
        self.needs_responses(engine) && (lacks_link || is_unanswered && !serves_own_data)
    }

    /// Returns whether the node must still wait for updates (N2, N5, N7).
    fn lacks_data(&mut self, engine: &Machine, now: Duration) -> bool {
        let held = engine.held();
        let mut earlier = std::mem::take(&mut self.awaited);
        let mut is_behind = false;
        for source in engine.sources() {
            let Some(updates) = source.updates else {
                is_behind = true;
                continue;
            };
            if updates.is_empty() {
                continue;
            }
            let awaited = match earlier.remove(&source.id) {
                Some(awaited) if !self.outdated.contains(&source.id) => awaited,
                _ => updates.difference(held),
            };
            if !held.is_superset(&awaited) {
                is_behind = true;
            } else if source.is_complete {
                self.delivered_at.get_or_insert(now);
            }
            self.awaited.insert(source.id, awaited);
        }
        for lost in earlier.values() {
            self.from_lost_links.union_with(lost);
        }
        is_behind |= self.delivered_at.is_none()
            && !held.is_superset(&self.from_lost_links)
            && !engine.is_linked_to_all();
        if is_behind {
            self.last_behind_at = now;
        }
        let within_timeout = self.delivered_at.is_none_or(|served| now < served + STRAGGLER_TIMEOUT);
        is_behind && within_timeout || engine.awaits_state()
    }

    /// Returns whether the node must still wait for links (N1, N3).
    fn lacks_peers(&self, engine: &Machine, dials: &Dials, now: Duration) -> bool {
        let seeks_donor = self.delivered_at.is_none() && now < self.last_behind_at + STRAGGLER_TIMEOUT;
        let peers: Vec<Source<'_>> = engine.sources().collect();
        let has_complete_peer = peers.iter().any(|peer| peer.is_complete);
        if seeks_donor && !has_complete_peer && dials.has_untried_members {
            return true;
        }
        if peers.is_empty() {
            return dials.is_starting || dials.links > 0 || dials.untried != Untried::None;
        }
        let is_connecting = dials.untried == Untried::Dialling || peers.len() < dials.links;
        if !dials.is_starting {
            // The link to the only donor can have ended.
            return is_connecting && seeks_donor;
        }
        // Two new nodes that have met only each other both claim to be complete, so that claim does not end N1.
        let is_postponed = dials.untried == Untried::Postponed && !engine.config().few_links;
        is_connecting || is_postponed || engine.lacks_member_list() || !has_complete_peer
    }
}

#[cfg(test)]
mod tests;
