//! The takeover of the escrow rights of earlier incarnations and of retired members.
//!
//! Rights belong to a replica id, and each incarnation of a node has a new id (I7). Without a takeover, a crash would
//! leave the node's rights unusable. The bounded counter of Balegas et al. (2015) has no such operation.
//!
//! # Invariant
//!
//! **A takeover conserves rights: the successor gains exactly the sum of its predecessors' balances, and that sum
//! becomes zero.** Only a replica may write its own totals, so the successor cannot debit an old id. Instead it writes
//! the transfer under a separate *transfer id*, whose balance becomes negative. Every later sum includes the transfer
//! id, so a repeated takeover moves only the rights that have arrived since.
//!
//! For example, incarnation A crashes with 10 rights. B and then C follow it, with the transfer ids TB and TC:
//!
//! ```text
//!                                    A    TB     B    TC     C   value
//! A crashes                         10                              10
//! B takes over 10                   10   -10    10                  10
//! B spends 3 and crashes            10   -10     7                   7
//! C takes over 10 - 10 + 7 = 7      10   -10     7    -7     7       7
//! ```
//!
//! The sum is correct under three conditions:
//!
//! 1. **It includes every transfer id.** Without TB, C would take 17. So the store or the roster lists an id before
//!    its first use.
//! 2. **The successor has every update by which a predecessor spent or transferred rights.** Without B's subtraction,
//!    C would take 10. So a node stores these updates before it sends them. A retired member's store is unavailable,
//!    so its successor waits for a stability round instead.
//! 3. **No predecessor still runs, and there is one successor.** For a retired member, the operator confirms the
//!    former, and the roster names the latter. `clones.rs` handles two incarnations from one cloned disk.
//!
//! Finally the successor writes a *mark* for each predecessor: a transfer of zero, which labels that id as taken over.
//!
//! # Crash points
//!
//! After a restart (`store/inherit.rs` drives the first steps):
//!
//! | the node crashes | outcome |
//! |---|---|
//! | before the store lists its ids | No rights have moved. The next incarnation starts over. |
//! | before the transfer is durable | No peer has the transfer. The next incarnation takes the same rights. |
//! | between two batches of counters | Each counter has its own sum, so the next incarnation takes each right once. |
//! | before the marks are durable | The balances are correct. `BoundedCounter::holders` still lists the old ids. |
//! | before the store forgets old ids | Their sum is zero, so they add nothing to the next takeover. |
//!
//! After a retirement, if the successor has a store:
//!
//! | the successor crashes | outcome |
//! |---|---|
//! | before it uses the transfer id | The next incarnation lists a new one. An unused id has a balance of zero. |
//! | before the transfer is durable | No peer has the transfer. The retirement is still open, so the takeover is repeated. |
//! | before it settles the retirement | The repeated takeover finds a sum of zero. The rights pass on as after any restart. |
//!
//! If the store is lost, the node's rights are unusable until an operator reclaims them: see `stranded.rs`.

use std::ops::{Deref, DerefMut};

use crdt_core::clock::CausalContext;
use crdt_core::{Replica, ReplicaId};
use rand::Rng;

use super::state::{PredecessorRights, RetiredRights};
use super::{Change, Context, Escrow, ViewMut};
use crate::proto::config::Config;
use crate::proto::rights::CounterPath;
use crate::proto::state::State;
use crate::proto::time::Now;

/// Takeover of the rights of earlier incarnations.
impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Returns the replica id and the transfer id of this incarnation, or `None` if the document has no rights.
    ///
    /// The store must list both before they are used, or the next incarnation would compute a wrong sum.
    pub(crate) fn incarnation_ids(&mut self, now: Now) -> Option<[ReplicaId; 2]> {
        self.state_mut().defers_id_registration = !self.doc().has_rights() && self.doc().gains_rights();
        if !self.doc().has_rights() {
            return None;
        }
        self.detect_first_rights(now);
        self.node.ensure_writer(now);
        Some([self.replica()?, self.new_transfer_id()])
    }

    pub(super) fn new_transfer_id(&mut self) -> ReplicaId {
        let mut id = [0; 16];
        self.node.view_mut().rng.fill_bytes(&mut id);
        ReplicaId::from_bytes(id)
    }

    /// Takes over the rights of earlier incarnations from the same store, by ordinary transfers.
    ///
    /// From now on, updates that move rights are sent only after they are durable. `is_only_copy` means that no other
    /// copy of the store runs.
    pub(crate) fn inherit(
        &mut self,
        mut predecessor_ids: Vec<ReplicaId>,
        transfer_id: ReplicaId,
        is_only_copy: bool,
        now: Now,
    ) {
        self.node.set_time(now);
        let ViewMut { escrow, roster, config, .. } = self.node.view_mut();
        if roster.is_store_retired() {
            // This node was retired. Its successor takes these rights, so a takeover here would duplicate them.
            predecessor_ids.clear();
        } else if !predecessor_ids.is_empty() {
            roster.adopt_former_ids(&predecessor_ids, config);
        }
        escrow.inherited = Some(Box::new(PredecessorRights::new(predecessor_ids, transfer_id, is_only_copy)));
        self.register_ids();
        self.take_over_predecessors(now);
        if self.has_clones() {
            self.reconcile_clones(now);
        }
    }

    /// Takes over the predecessors' rights at all counters whose paths are short enough for a transfer.
    ///
    /// The call is idempotent. The node repeats it, because a peer's transfer to a predecessor can arrive late.
    pub(in crate::proto) fn take_over_predecessors(&mut self, now: Now) {
        let Some(inherited) = &mut self.state_mut().inherited else { return };
        inherited.awaits_release = false;
        let ids = inherited.predecessor_ids.clone();
        let counter_paths = self.counter_paths_of(&ids);
        for batch in self.split_into_batches(&counter_paths) {
            self.take_over_at(batch.iter().map(|path| &path[..]).collect(), now);
        }
    }

    /// Takes over the rights of these counters. Writes nothing if the list is empty.
    pub(super) fn take_over_at(&mut self, counter_paths: Vec<&[u8]>, now: Now) {
        // A node that was rejected as a duplicate has returned its rights to the transfer id, and must leave them there.
        // `begin_write` fails only on a frozen node. The rights then stay with the predecessors.
        let must_skip =
            counter_paths.is_empty() || self.state().inherited.is_none() || self.state().is_duplicate;
        if must_skip || self.node.begin_write(now).is_err() {
            return;
        }
        let Some(local_id) = self.replica() else { return };
        let ViewMut { escrow, state, roster, config, .. } = self.node.view_mut();
        let Some(inherited) = &mut escrow.inherited else { return };
        let (doc, _) = state.doc_and_replica();
        let PredecessorRights { predecessor_ids, transfer_writer, awaits_release, .. } = &mut **inherited;
        // A store restored from a backup lacks the ids of later incarnations, which may have taken over the same rights.
        // The roster can still have these ids.
        let mut known_ids: Vec<ReplicaId> =
            roster.local_ids().filter(|id| *id != local_id).chain(predecessor_ids.clone()).collect();
        known_ids.sort_unstable();
        known_ids.dedup();
        let demands =
            doc.edit_rights(transfer_writer, &counter_paths, &config.update_limits(), &mut |_, rights| {
                // Take the smaller sum. If the sum with the roster's ids is smaller, a later incarnation has used some of the
                // rights. If it is larger, the surplus is stranded, and moves only after an operator has confirmed that.
                let was_used_later = known_ids.len() > predecessor_ids.len()
                    && rights.together(&known_ids) < rights.together(predecessor_ids);
                // Held units can become rights of a predecessor later, so the takeover must run again.
                *awaits_release |= rights.held_back() > 0;
                rights.inherit(if was_used_later { &known_ids } else { predecessor_ids }, local_id);
            });
        // Ignoring an error cannot duplicate rights: a failed write moves nothing, and no id is marked while the sum is
        // positive. The node retries when a subtraction lacks rights. Store errors do not surface here.
        let _ = self.node.finish_write(Change::Rights(demands), now);
        self.write_takeover_marks(now, |ViewMut { escrow, state, config, .. }| {
            let Some(inherited) = &mut escrow.inherited else { return false };
            stage_takeover_marks(
                state,
                config,
                &inherited.predecessor_ids,
                &mut inherited.transfer_writer,
                &counter_paths,
            )
        });
    }

    /// Commits one update after each call of `stage`, which returns whether more marks must follow.
    fn write_takeover_marks(&mut self, now: Now, mut stage: impl FnMut(ViewMut<'_>) -> bool) {
        loop {
            let has_more = stage(self.node.view_mut());
            // Stop after an error, because the same write would fail forever. A missing mark affects only the reported
            // rights of old ids, and not the rights that a node can spend.
            if self.node.finish_write(Change::Marks, now).is_err() || !has_more {
                return;
            }
        }
    }

    /// Lists the ids of this node and its predecessors on the roster. If the node is retired, its successor has no other
    /// source for them.
    pub(in crate::proto) fn register_ids(&mut self) {
        if self.doc().has_rights() && self.view().roster.is_enabled() {
            let predecessors =
                self.state().inherited.iter().flat_map(|inherited| &inherited.predecessor_ids).copied();
            let ids: Vec<ReplicaId> = predecessors.chain(self.replica()).collect();
            let ViewMut { roster, config, .. } = self.node.view_mut();
            roster.register_ids(&ids, config);
        }
    }
}

/// Takeover of the rights of retired members.
impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Moves the rights of retired members to this node. Call it after a stability round, because this node then has
    /// every update of a retired member that any member has.
    ///
    /// A takeover needs two rounds. After the first, the node only puts the transfer id on the roster. So every member that
    /// sees a transfer of that id counts it for the retired member, and no later successor takes the rights again.
    pub(super) fn take_over_all_retired(&mut self, now: Now) {
        // Otherwise a crash could keep the transfer, but lose the roster entry of its transfer id.
        if self.view().has_store && !self.view().roster.is_saved() {
            return;
        }
        for (name, ids) in self.view().roster.retirements() {
            if let Some(mut retired_rights) = self.state_mut().retirements.remove(&name) {
                if retired_rights.transfer_updates.is_none() {
                    retired_rights.transfer_updates =
                        self.take_over_retired(&ids, &mut retired_rights.transfer_writer, now);
                }
                self.state_mut().retirements.insert(name, retired_rights);
            } else {
                let transfer_id = self.new_transfer_id();
                let ViewMut { escrow, roster, config, .. } = self.node.view_mut();
                roster.add_transfer_id(&name, transfer_id, config);
                let retired_rights =
                    RetiredRights { transfer_writer: Replica::new(transfer_id), transfer_updates: None };
                escrow.retirements.insert(name, retired_rights);
            }
        }
    }

    /// Moves the rights of `ids` to this node. `ids` must be sorted, and must contain the id of `transfer_writer`.
    ///
    /// Returns the updates with the transfers, or `None` if the node is frozen or a write fails. Earlier batches stay
    /// applied then. A retry is safe, because their sums are zero.
    pub(super) fn take_over_retired(
        &mut self,
        ids: &[ReplicaId],
        transfer_writer: &mut Replica,
        now: Now,
    ) -> Option<CausalContext> {
        let doc = self.doc();
        let mut counter_paths: Vec<CounterPath> = ids.iter().flat_map(|id| doc.rights_of(*id)).collect();
        counter_paths.sort_unstable();
        counter_paths.dedup();
        let mut moved = CausalContext::default();
        for batch in self.split_into_batches(&counter_paths) {
            self.node.begin_write(now).ok()?;
            let local_id = self.replica()?;
            let ViewMut { state, config, .. } = self.node.view_mut();
            let (doc, _) = state.doc_and_replica();
            let batch: Vec<&[u8]> = batch.iter().map(|path| &path[..]).collect();
            let demands =
                doc.edit_rights(transfer_writer, &batch, &config.update_limits(), &mut |_, rights| {
                    rights.inherit(ids, local_id);
                });
            if let Some(update) = self.node.finish_write(Change::Takeover(demands), now).ok()? {
                moved.insert(update);
            }
            self.write_takeover_marks(now, |view| {
                stage_takeover_marks(view.state, view.config, ids, transfer_writer, &batch)
            });
        }
        Some(moved)
    }

    /// Settles the retirements whose takeover is durable.
    ///
    /// No node repeats a settled takeover. If it were settled earlier, a crash could lose the transfer and its rights.
    pub(super) fn close_retirements(&mut self) {
        let has_rights = self.doc().has_rights();
        for (name, _) in self.view().roster.retirements() {
            let moved = self
                .state()
                .retirements
                .get(&name)
                .and_then(|retired_rights| retired_rights.transfer_updates.as_ref());
            if !has_rights || moved.is_some_and(|moved| self.has_stored_takeover(moved)) {
                let ViewMut { escrow, roster, config, .. } = self.node.view_mut();
                escrow.retirements.remove(&name);
                roster.settle(&name, config);
            }
        }
    }
}

/// Queries.
impl<N: Deref<Target: Context>> Escrow<N> {
    /// Returns whether the store has the updates that moved rights. A node without a store has nothing to wait for.
    fn has_stored_takeover(&self, moved: &CausalContext) -> bool {
        self.node.stores(moved)
    }
}

/// Stages marks that show the sorted `ids` as taken over, so that `BoundedCounter::holders` omits them. Returns whether
/// unmarked ids remain.
///
/// The caller has sized the batch for one transfer per counter, and a mark is no larger than a transfer. So each update
/// has at most one mark per counter.
fn stage_takeover_marks(
    state: &mut State,
    config: &Config,
    ids: &[ReplicaId],
    transfer_writer: &mut Replica,
    counter_paths: &[&[u8]],
) -> bool {
    let mut has_more = false;
    let demands = state.doc_mut().edit_rights(
        transfer_writer,
        counter_paths,
        &config.update_limits(),
        &mut |_, rights| {
            has_more |= rights.mark_inherited(ids);
        },
    );
    debug_assert!(demands.is_empty(), "a mark uses no rights");
    has_more
}
