//! Membership: which nodes belong to the cluster, and how they join and leave it.
//!
//! | module | task |
//! |---|---|
//! | [`member_list`] | gossips the members to dial |
//! | [`roster`], [`evictions`] | keep the members that causal stability waits for, and remove absent ones |
//! | [`completeness`] | decides whether this node has the data of its cluster |
//! | [`shutdown`], [`id_reuse`] | deliver the updates and the replica id of a node that stops |
//!
//! [`crate::proto::membership`] has the tables. This folder connects them to the peers, and writes no update itself.
//!
//! The member list and the roster are sent in full once per link, and then as deltas. No update overtakes a row of the roster.
//! Beyond 16 links in a mesh, a node forwards other members' rows to ten peers per second. A lost link changes two rows. If all
//! nodes broadcast these at once, a busy cluster would lose more links and never recover.
//!
//! It uses from later layers: `check_stability_soon`, `escrow`, `escrow_mut`, `reject`.

pub(super) mod completeness;
mod evictions;
mod id_reuse;
mod member_list;
mod roster;
mod shutdown;

use std::sync::Arc;
use std::time::Duration;

use crdt_core::clock::CausalContext;

use self::evictions::Evictions;
use self::id_reuse::IdPool;
use super::{Machine, MemberOnly};
use crate::proto::config::Config;
use crate::proto::frame::{KEEPS_ROSTER, MAYBE_INCOMPLETE, REUSES_IDS, WANTS_CLOCK};
use crate::proto::membership::absences::Absences;
use crate::proto::membership::list::Members;
use crate::proto::peer::Peer;
use crate::proto::peer_id::PeerId;

/// The state of this node as a member, besides the member list and the roster.
pub(super) struct Membership {
    /// Set if this node retires absent members.
    absences: Option<Box<Absences>>,
    /// Set if this node evicts them instead.
    evictions: Option<Box<Evictions>>,
    /// Whether the node started empty, and still waits for the data of its cluster.
    is_joining: bool,
    /// Whether the node may have lost data. It could then accept different content under a dot whose receipt is gone.
    may_be_incomplete: bool,
    /// The updates that this node had when its shutdown began.
    shutdown_vector: Option<Arc<CausalContext>>,
    /// Set if this node reuses replica ids.
    id_pool: MemberOnly<IdPool>,
}

impl Membership {
    pub(super) fn new(config: &Config, members: &Members) -> Self {
        let mut id_pool = MemberOnly::default();
        id_pool.replace(config.reuse_replica_ids.then(Box::default));
        Self {
            absences: (members.is_enabled() && config.retire_after.is_some()).then(Box::default),
            evictions: (members.is_enabled() && config.evict_after.is_some()).then(Box::default),
            is_joining: false,
            may_be_incomplete: false,
            shutdown_vector: None,
            id_pool,
        }
    }

    /// Returns whether this node is known to have the data of its cluster.
    pub(super) fn is_complete(&self) -> bool {
        !self.may_be_incomplete
    }
}

impl Machine {
    /// Returns the feature flags for the hello to a peer.
    pub(super) fn membership_features(&self, id: PeerId, peer: &Peer) -> u64 {
        let Membership { may_be_incomplete, is_joining, id_pool, .. } = &self.membership;
        let roster = if self.roster.is_enabled() { KEEPS_ROSTER } else { 0 };
        let incomplete = if *may_be_incomplete || *is_joining { MAYBE_INCOMPLETE } else { 0 };
        let id_reuse = if id_pool.get().is_some() && peer.is_member() { REUSES_IDS } else { 0 };
        let clock = if self.state.doc().has_expiry() && peer.is_cluster_link() { WANTS_CLOCK } else { 0 };
        self.member_features(id) | roster | incomplete | id_reuse | clock
    }

    /// Returns the peers for which the member list, the roster or the id pool has a frame. It can name a peer twice.
    pub(super) fn peers_with_member_changes(&mut self) -> Vec<PeerId> {
        let mut peers = Vec::new();
        self.members.list_waiting(&mut peers);
        self.roster.list_waiting(&mut peers);
        peers
            .retain(|id| self.peers.get(id).is_some_and(|peer| peer.is_live() && peer.batch_until.is_none()));
        if let Some(pool) = self.membership.id_pool.get_mut() {
            pool.list_waiting(self.membership.shutdown_vector.is_some(), &mut peers);
        }
        peers
    }

    pub(super) fn membership_due(&self) -> Option<Duration> {
        let absences = self.membership.absences.as_ref().map(|absences| absences.due());
        let evictions = self.membership.evictions.as_ref().map(|evictions| evictions.due());
        [self.members.due(), self.roster.addresses_due(), absences, evictions].into_iter().flatten().min()
    }
}
