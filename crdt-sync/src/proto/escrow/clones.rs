//! Decides which incarnation keeps the rights when several continue from clones of one store.
//!
//! An *incarnation* is one run of a node. It has new replica ids, and [takes over](super::takeover) the rights of the
//! earlier incarnations that its store lists. A store detects a copied file, but not a clone of its whole disk. Two
//! incarnations then take over the same rights, and each could sell the same units. The node detects and resolves this
//! conflict in two ways:
//!
//! - The [roster](crate::proto::membership::roster) reveals a *clone*, another incarnation from the same store: a
//!   peer's row for this node has unknown replica ids beside known ones. The incarnation with the lower replica id
//!   then keeps the rights that are left, and the other one gives its rights back.
//! - A member rejects this node as a *duplicate*, because another process has its name. That process may be a clone, so
//!   this node gives back all rights until a member accepts it.
//!
//! Both rely on one invariant: a takeover does not change the sum of the balances of a node's ids. An incarnation
//! pays for its takeover from a second id, the *transfer id*, whose balance becomes negative. To *give back* rights
//! is to transfer them to that id, which undoes the takeover and keeps the sum, too.
//!
//! For example, an earlier incarnation has left 10 rights, and two incarnations take them over. Each now holds 10,
//! and each transfer id has -10. The five ids add up to 10, so the incarnation with the higher id gives back all its
//! rights.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use crdt_core::ReplicaId;
use crdt_core::view::Rights;

use super::rights::balance_of;
use super::{Context, Escrow, ViewMut};
use crate::proto::membership::roster::clones::Clones;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

/// The interval between checks of the rights, per live entry. A check takes about a hundredth of this time.
const INTERVAL_PER_ENTRY: Duration = Duration::from_micros(5);
/// Caps the interval, because this incarnation can sell a clone's units until the next check.
const MAX_INTERVAL: Duration = Duration::from_secs(1);

/// Clones that the roster reveals.
impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Gives back the rights that a clone holds, too. If no clone runs any more, takes over the rest instead.
    ///
    /// A later update can bring a clone's takeover or sale, so the node repeats this check when the document changes.
    pub(super) fn reconcile_clones(&mut self, now: Now) {
        let Some(local_id) = self.replica() else { return };
        let ViewMut { escrow, roster, .. } = self.node.view_mut();
        let Some(inherited) = &mut escrow.inherited else { return };

        // Only an operator can know that a clone never runs again. An ended clone counts as an earlier incarnation.
        if inherited.is_only_copy {
            roster.end_clones();
        }
        inherited.add(roster.clones.ended.iter().copied());

        // The sum needs every id of this node. Without a clone's transfer id, it would count the same rights twice.
        let transfer_id = inherited.transfer_writer.id();
        let mut node_ids: Vec<ReplicaId> =
            inherited.predecessor_ids.iter().copied().chain(roster.local_ids()).collect();
        node_ids.push(local_id);
        node_ids.sort_unstable();
        node_ids.dedup();
        debug_assert!(node_ids.binary_search(&transfer_id).is_ok(), "rights that go back stay in the sum");

        // All incarnations order the ids alike, so they need no message to agree on the one that keeps the rights.
        let lower_clones: Vec<ReplicaId> = roster.clones.running.range(..local_id).copied().collect();
        self.transfer_each(local_id, now, &mut |rights| {
            rights.give(transfer_id, excess_rights(rights, local_id, &node_ids, &lower_clones));
        });

        // A running clone can still sell, so a takeover beside it could duplicate rights again.
        if self.view().roster.clones.running.is_empty() {
            self.take_over_predecessors(now);
        }
    }

    /// Forgets the clones on the roster if this incarnation has no earlier one. It then shares no rights with them.
    pub(super) fn forget_harmless_clones(&mut self) {
        if !self.has_clones() {
            self.node.view_mut().roster.clones = Clones::default();
        }
    }
}

/// The rejection of this node as a duplicate.
impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Gives back all rights, because `member` reports that another process has this node's name.
    ///
    /// A rejected link delivers no roster, so this node cannot determine whether that process is a clone.
    pub(crate) fn rejected_as_duplicate(&mut self, member: &str, now: Now) {
        self.node.set_time(now);

        // A link to another member can bring the roster, which then decides between the incarnations.
        let has_other_link =
            self.view().peers.values().any(|peer| peer.is_live() && peer.is_member() && peer.name != member);
        if has_other_link || self.state().is_duplicate {
            return;
        }

        // Without an earlier incarnation, this one has taken over nothing that a clone could hold, too.
        let Some(local_id) = self.replica() else { return };
        let Some(inherited) = &self.state().inherited else { return };
        if !inherited.has_predecessors() {
            return;
        }

        let transfer_id = inherited.transfer_writer.id();
        // The flag stops the takeover from earlier incarnations, which would return the rights to this incarnation.
        self.state_mut().is_duplicate = true;
        self.transfer_each(local_id, now, &mut |rights| {
            rights.give(transfer_id, u128::MAX);
        });
    }

    /// Lets a rejected node take over its rights again, after the member `peer` has accepted it.
    pub(super) fn accepted_by(&mut self, peer: PeerId, now: Now) {
        if !self.state().is_duplicate {
            return;
        }

        // Wait for equal rosters, because the peer's roster may reveal a clone. The check requests a comparison, whose
        // response calls this method again. A peer without a roster can reveal nothing.
        if self.view().roster.is_supported(peer) && !self.node.view_mut().roster.poll_in_sync(peer) {
            return;
        }

        // The rights are with the transfer id, so the search for late transfers to earlier incarnations finds them.
        self.state_mut().is_duplicate = false;
        self.state_mut().has_changed = true;
        self.state_mut().expect_late_transfers(now);
    }
}

/// Queries.
impl<N: Deref<Target: Context>> Escrow<N> {
    /// Returns whether a clone, running or ended, may have taken over the same rights as this incarnation.
    pub(super) fn has_clones(&self) -> bool {
        !self.view().roster.clones.is_empty()
            && self.state().inherited.as_ref().is_some_and(|inherited| inherited.has_predecessors())
    }

    /// Returns whether such a clone may still run.
    pub(super) fn has_running_clone(&self) -> bool {
        self.has_clones() && !self.view().roster.clones.running.is_empty()
    }

    /// Returns whether another process may use the rights of this node: a clone, a process with the same name, or the
    /// successor of this node after its retirement.
    pub(super) fn is_contested(&self) -> bool {
        self.has_running_clone() || self.state().is_duplicate || self.view().roster.is_store_retired()
    }

    /// Returns the interval between calls of [`reconcile_clones`](Self::reconcile_clones). It grows with the document,
    /// because each call searches the document for rights.
    pub(super) fn clone_check_interval(&self) -> Duration {
        let entries = u32::try_from(self.doc().live_len()).unwrap_or(u32::MAX);
        INTERVAL_PER_ENTRY.saturating_mul(entries).min(MAX_INTERVAL)
    }
}

/// Returns how many rights of one counter the incarnation `local_id` must give back.
///
/// `node_ids` has all ids of this node, sorted. `lower_clones` has the ids of running clones below `local_id`.
fn excess_rights(
    rights: &dyn Rights,
    local_id: ReplicaId,
    node_ids: &[ReplicaId],
    lower_clones: &[ReplicaId],
) -> u128 {
    // Negative balances count in this sum, so it has each unsold unit once, however many incarnations have taken it over.
    let unsold = rights.together(node_ids);

    // The clones with lower ids keep their rights. This incarnation may keep only the rest.
    let holders = rights.holders();
    let kept_by_clones =
        lower_clones.iter().map(|id| balance_of(&holders, *id)).fold(0, u128::saturating_add);
    let allowed = unsold.saturating_sub(kept_by_clones);
    balance_of(&holders, local_id).saturating_sub(allowed)
}
