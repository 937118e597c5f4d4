//! Readiness of the unnamed document: decides whether a node that started empty may serve requests from its local data.
//!
//! ```text
//!  not ready        │ ready
//!                   │   ┌──▶ Alone ──┐     no peer answers
//! start ─▶ Waiting ◀┼───┼──▶ Empty ──┤     no peer has data
//!                   │   └────────────┴──▶ Ended
//! ```
//!
//! A node without peers starts in `Ended`. So does a node with data, unless its store records an unfinished join. The
//! rules mirror those of a [host](super::bootstrap). The state machine is separate, because a node proves completeness
//! with version vectors, and a host with a comparison of documents.
//!
//! | | the node waits | failure that the rule prevents |
//! |---|---|---|
//! | N1 | for the first attempt to dial each configured address, and for the hello on each link; while no peer is complete, also for each discovered member | the first peer to respond is new too |
//! | N2 | for the updates that each linked member had at first, also beyond the end of the link; later writes add nothing | a new peer has only its own first write |
//! | N3 | for one dial timeout after startup, unless a peer is [complete](super::review) and does not wait itself, and a member list has arrived | a DNS lookup fails; its only peer is new, and has yet to find the others; its seed crashes, and it knows no other member |
//! | N4 | while a configured address rejects it, unless a peer is complete | two new pods with a wrong secret become ready, and a deployment stops the others |
//!
//! | | exception and end | failure that the rule prevents |
//! |---|---|---|
//! | N5 | N2 ends [`STRAGGLER_TIMEOUT`] after a complete peer has delivered its data, and at once for a lost link; while a link exists, N1 has the same limit | one hung member keeps all new nodes out of service |
//! | N6 | the join ends only with a link and with data; until then, a peer with data resumes it | a node starts during a partition, and stays ready when it finds its cluster |
//! | N7 | N2 ends for a lost link when each member is linked, retired or departed | the only donor is gone, and the node is never ready |
//! | N8 | the store keeps the updates of N2 until the join has ended, and a restart treats them as those of a lost link | a node restarts with a part of the data, and is ready |
//! | N9 | N4 spares a node that has written data while its own certificate is not valid | an expiry or a wrong clock takes a device's own data out of service |
//!
//! With `must_join`, the node is also not ready until it is complete, so rule J9 of a host applies to it.
//!
//! After the end, the node never waits again. Otherwise a network fault could stop a whole cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt_core::clock::CausalContext;

use crate::proto::machine::{Machine, Source};
use crate::proto::peer_id::PeerId;

/// How long a join waits for the remaining members (N5). This is above the default idle timeout, so a dead link closes
/// first.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(20);

/// The state of a join. [`Join::advance`] makes all transitions.
#[derive(Debug, Default)]
pub(crate) enum Join {
    /// The node is not ready.
    Waiting(Wait),
    /// No peer has responded.
    Alone,
    /// Neither this node nor these linked members had data.
    Empty(BTreeSet<PeerId>),
    #[default]
    Ended,
}

/// The progress of a node that is not ready.
#[derive(Debug, Default)]
pub(crate) struct Wait {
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
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Dials {
    pub(crate) untried: Untried,
    /// Whether a discovered member has no link, and no dial to it has failed.
    pub(crate) has_untried_members: bool,
    /// The number of links. The engine learns of a new one a moment later.
    pub(crate) links: usize,
    /// Whether the node is younger than the time limit of one dial.
    pub(crate) is_starting: bool,
    /// Whether a configured peer runs, and one side does not accept the other.
    pub(crate) is_rejected: bool,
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

impl Join {
    /// Returns the state of a node at its start.
    pub(crate) fn new(engine: &Machine, has_peers: bool) -> Self {
        let has_data = !engine.vector().is_empty() && !engine.has_old_fragment();
        let unfinished = engine.unfinished_join();
        if !has_peers || has_data && unfinished.is_none() {
            return Self::Ended;
        }
        Self::Waiting(Wait { from_lost_links: unfinished.cloned().unwrap_or_default(), ..Wait::default() }) // N8
    }

    /// Passes the state to the engine, for its hellos and its store.
    pub(crate) fn publish(&self, engine: &mut Machine) {
        engine.set_joining(self.is_waiting());
        match self {
            Self::Waiting(wait) => {
                let mut awaited = wait.from_lost_links.clone();
                for updates in wait.awaited.values() {
                    awaited.union_with(updates);
                }
                engine.record_join(awaited);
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

    /// Makes the transition for the current state of the links. Returns whether the node must wait.
    pub(crate) fn advance(&mut self, engine: &Machine, dials: Dials, now: Duration) -> bool {
        let is_empty = engine.held().is_empty();
        let linked: BTreeSet<PeerId> = engine.sources().map(|source| source.id).collect();
        let has_link = !linked.is_empty();
        match self {
            Self::Ended => return false,
            // The node has followed its cluster from the first write on. A further member can have older data.
            Self::Empty(known) if !is_empty && known.is_superset(&linked) => {}
            Self::Alone | Self::Empty(_) => {
                let mut wait = Wait::default();
                if wait.lacks_data(engine, now) {
                    *self = Self::Waiting(wait); // N6
                    return true;
                }
            }
            Self::Waiting(wait) => {
                if wait.lacks_data(engine, now) || wait.lacks_peers(engine, dials, now) {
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
            let awaited = earlier.remove(&source.id).unwrap_or_else(|| updates.difference(held));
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

    /// Returns whether the node must still wait for links (N1, N3, N4).
    fn lacks_peers(&self, engine: &Machine, dials: Dials, now: Duration) -> bool {
        let seeks_donor = self.delivered_at.is_none() && now < self.last_behind_at + STRAGGLER_TIMEOUT;
        let peers: Vec<Source<'_>> = engine.sources().collect();
        let has_complete_peer = peers.iter().any(|peer| peer.is_complete);
        let serves_own_data = dials.has_invalid_certificate && !engine.held().is_empty(); // N9
        if dials.is_rejected && !has_complete_peer && self.delivered_at.is_none() && !serves_own_data {
            return true;
        }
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
