//! Two starts that continue from copies of one store.
//!
//! A store notices a copied file, but not a clone of its whole disk. Both starts then take over the same rights. The
//! [roster](crate::proto::membership::roster) shows this as soon as both are in one cluster: the line of this node has replica ids of
//! another start, together with ids that both know. The rights of all these ids together are those that are left.
//! The start with the lower replica id keeps them, and the others give theirs back. If an operator has said that no
//! other copy runs, this start takes them all.

use std::time::Duration;

use crdt_core::ReplicaId;

use super::rights::held;
use crate::proto::machine::Machine;
use crate::proto::membership::roster::clones::Clones;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

/// The pause after a look at the rights, for each live entry. A look takes about a hundredth of this time.
const PAUSE_EACH: Duration = Duration::from_micros(5);
/// The longest pause between two looks.
const PAUSE: Duration = Duration::from_secs(1);

impl Machine {
    /// Returns whether another start has continued from a copy of this node's store, and may still run.
    pub(super) fn is_cloned(&self) -> bool {
        self.has_clones() && !self.roster.clones.running.is_empty()
    }

    /// Returns whether another process may use the rights of this node.
    pub(super) fn is_contested(&self) -> bool {
        self.is_cloned() || self.escrow.is_double || self.roster.is_disowned()
    }

    /// Returns whether another start has ever done so.
    pub(super) fn has_clones(&self) -> bool {
        !self.roster.clones.is_empty()
            && self.escrow.inherited.as_ref().is_some_and(|inherited| inherited.has_earlier())
    }

    /// Forgets clones of the store if this start took over nothing. It then has no rights that they have, too.
    pub(super) fn notice_clones(&mut self) {
        if !self.has_clones() {
            self.roster.clones = Clones::default();
        }
    }

    pub(super) fn pause_beside_clones(&self) -> Duration {
        let entries = u32::try_from(self.state.doc().live_len()).unwrap_or(u32::MAX);
        PAUSE_EACH.saturating_mul(entries).min(PAUSE)
    }

    /// Gives back the rights that another start has, too. If no other copy of the store runs, takes over the rest.
    pub(super) fn share_with_clones(&mut self, now: Now) {
        let (Some(own), Some(inherited)) = (self.state.replica(), &mut self.escrow.inherited) else { return };
        if inherited.is_sole {
            self.roster.end_clones();
        }
        inherited.add(self.roster.clones.ended.iter().copied());
        let transfer_id = inherited.transfer_id.id();
        let mut family: Vec<ReplicaId> = inherited.of.iter().copied().chain(self.roster.own_ids()).collect();
        family.push(own);
        family.sort_unstable();
        family.dedup();
        let first: Vec<ReplicaId> = self.roster.clones.running.range(..own).copied().collect();
        self.give_each(own, now, &mut |rights| {
            let (left, holders) = (rights.together(&family), rights.holders());
            let theirs = first.iter().fold(0u128, |sum, id| sum.saturating_add(held(&holders, *id)));
            let excess = held(&holders, own).saturating_sub(left.saturating_sub(theirs));
            rights.give(transfer_id, excess);
        });
        if self.roster.clones.running.is_empty() {
            self.inherit_all(now);
        }
    }

    /// Handles that a member refuses this node, because another process has its name. That process may run from a clone
    /// of the same disk. So this node gives its rights back to its store until a member accepts it.
    pub(crate) fn refused_as_double(&mut self, by: &str, now: Now) {
        self.now = now.mono;
        let is_linked = self.peers.values().any(|peer| peer.is_live() && peer.is_member() && peer.name != by);
        let (Some(own), Some(inherited)) = (self.state.replica(), &self.escrow.inherited) else { return };
        if is_linked || self.escrow.is_double || !inherited.has_earlier() {
            return;
        }
        self.escrow.is_double = true;
        let transfer_id = inherited.transfer_id.id();
        self.give_each(own, now, &mut |rights| _ = rights.give(transfer_id, u128::MAX));
    }

    /// Handles that a member accepts this node again. It takes its rights back when it knows of all other starts.
    pub(super) fn accepted_by(&mut self, peer: PeerId, now: Now) {
        if self.escrow.is_double && (!self.roster.is_supported(peer) || self.roster.agrees(peer)) {
            self.escrow.is_double = false;
            self.escrow.grown = true;
            self.escrow.expect_late(now);
        }
    }
}
