//! The takeover of rights: those of earlier starts from the same store, and those of retired members.

use crdt_core::clock::CausalContext;
use crdt_core::{Replica, ReplicaId};
use rand::Rng;

use super::state::{InheritedRights, RetiredRights};
use crate::proto::machine::Machine;
use crate::proto::rights::CounterPath;
use crate::proto::time::Now;

/// Takeover of the rights of earlier starts.
impl Machine {
    /// Returns the two ids of this start. The node writes under the first. It uses the second only to move
    /// the rights of earlier starts. The store lists both before they are used. Returns `None` if the
    /// document has no rights.
    pub(crate) fn starting_ids(&mut self, now: Now) -> Option<[ReplicaId; 2]> {
        self.escrow.lists_later = !self.state.doc().has_rights() && self.state.doc().gains_rights();
        if !self.state.doc().has_rights() {
            return None;
        }
        self.gain_rights(now);
        self.ready_writer(now);
        let mut transfer_id = [0; 16];
        self.rng.fill_bytes(&mut transfer_id);
        Some([self.state.replica()?, ReplicaId::from_bytes(transfer_id)])
    }

    /// Takes over the rights of earlier starts from the same store, by ordinary transfers.
    ///
    /// From now on, updates that move rights are sent only after the store has them. `is_sole` says that no other
    /// copy of the store runs.
    pub(crate) fn inherit(
        &mut self,
        mut earlier: Vec<ReplicaId>,
        transfer_id: ReplicaId,
        is_sole: bool,
        now: Now,
    ) {
        self.now = now.mono;
        if self.roster.is_disowned() {
            // The rights of a retired member belong to its heir.
            earlier.clear();
        } else if !earlier.is_empty() {
            self.roster.succeed(&self.config);
        }
        self.escrow.inherited = Some(Box::new(InheritedRights::new(earlier, transfer_id, is_sole)));
        self.list_ids();
        self.inherit_all(now);
        if self.has_clones() {
            self.share_with_clones(now);
        }
    }

    pub(super) fn inherit_all(&mut self, now: Now) {
        let Some(inherited) = &mut self.escrow.inherited else { return };
        inherited.awaits_release = false;
        let ids = inherited.of.clone();
        let places = self.places_of(&ids);
        for fitting in self.in_updates(&places) {
            self.inherit_at(fitting.iter().map(|place| &place[..]).collect(), now);
        }
    }

    /// Takes over the rights of these counters. Writes nothing if the list is empty.
    pub(super) fn inherit_at(&mut self, places: Vec<&[u8]>, now: Now) {
        let has_none = places.is_empty() || self.escrow.inherited.is_none() || self.escrow.is_double;
        if has_none || self.begin_write(now).is_err() {
            return;
        }
        let Some(own) = self.state.replica() else { return };
        let Some(inherited) = &mut self.escrow.inherited else { return };
        let (doc, _) = self.state.writing();
        let InheritedRights { of, transfer_id, awaits_release, .. } = &mut **inherited;
        // A store from a backup can list starts whose rights a start that it does not list has taken over.
        let mut all: Vec<ReplicaId> =
            self.roster.own_ids().filter(|id| *id != own).chain(of.clone()).collect();
        all.sort_unstable();
        all.dedup();
        let drawn = doc.edit_rights(transfer_id, &places, &self.config.update_limits(), &mut |_, rights| {
            let is_taken = all.len() > of.len() && rights.together(&all) < rights.together(of);
            *awaits_release |= rights.held_back() > 0;
            rights.inherit(if is_taken { &all } else { of }, own);
        });
        if let Ok(Some(_)) = self.finish_write(drawn, now) {
            self.await_durable();
        }
        if let Some(mut inherited) = self.escrow.inherited.take() {
            self.mark_inherited(&inherited.of, &mut inherited.transfer_id, &places, now);
            self.escrow.inherited = Some(inherited);
        }
    }

    /// Marks the ids whose rights were taken over at these counters. Each update has the room of one transfer for each.
    fn mark_inherited(&mut self, ids: &[ReplicaId], transfer_id: &mut Replica, places: &[&[u8]], now: Now) {
        let mut has_more = true;
        while std::mem::take(&mut has_more) {
            let (doc, _) = self.state.writing();
            let drawn =
                doc.edit_rights(transfer_id, places, &self.config.update_limits(), &mut |_, rights| {
                    has_more |= rights.mark_inherited(ids);
                });
            has_more &= self.finish_write(drawn, now).is_ok();
        }
    }

    /// Puts the ids that have rights of this node on the roster. When it is retired, its heir takes them over.
    pub(in crate::proto::machine) fn list_ids(&mut self) {
        if self.state.doc().has_rights() && self.roster.is_kept() {
            let earlier = self.escrow.inherited.iter().flat_map(|inherited| &inherited.of).copied();
            let ids: Vec<ReplicaId> = earlier.chain(self.state.replica()).collect();
            self.roster.list(&ids, &self.config);
        }
    }
}

/// Takeover of the rights of retired members.
impl Machine {
    /// Moves the rights of retired members to this node. Call it after an agreement, because then no member has
    /// unknown updates of a retired one.
    ///
    /// The first agreement only puts the transfer id on the roster. So every member that sees a transfer of that id
    /// knows that it belongs to the retired member, and no later heir takes the rights again.
    pub(super) fn take_over_all_retired(&mut self, now: Now) {
        if self.disk.is_some() && !self.roster.is_saved() {
            return;
        }
        for (name, ids) in self.roster.retirements() {
            if let Some(mut retired_rights) = self.escrow.retirements.remove(&name) {
                if retired_rights.moved.is_none() {
                    retired_rights.moved = self.take_over_retired(&ids, &mut retired_rights.transfer_id, now);
                }
                self.escrow.retirements.insert(name, retired_rights);
            } else {
                let mut transfer_id = [0; 16];
                self.rng.fill_bytes(&mut transfer_id);
                let transfer_id = ReplicaId::from_bytes(transfer_id);
                self.roster.add_transfer_id(&name, transfer_id, &self.config);
                let retired_rights = RetiredRights { transfer_id: Replica::new(transfer_id), moved: None };
                self.escrow.retirements.insert(name, retired_rights);
            }
        }
    }

    /// Moves the rights of these ids. Returns the updates that did it, or `None` if the node is frozen.
    pub(super) fn take_over_retired(
        &mut self,
        ids: &[ReplicaId],
        transfer_id: &mut Replica,
        now: Now,
    ) -> Option<CausalContext> {
        let doc = self.state.doc();
        let mut places: Vec<CounterPath> = ids.iter().flat_map(|id| doc.rights_of(*id)).collect();
        places.sort_unstable();
        places.dedup();
        let mut moved = CausalContext::default();
        for fitting in self.in_updates(&places) {
            self.begin_write(now).ok()?;
            let own = self.state.replica()?;
            let (doc, _) = self.state.writing();
            let fitting: Vec<&[u8]> = fitting.iter().map(|place| &place[..]).collect();
            let drawn =
                doc.edit_rights(transfer_id, &fitting, &self.config.update_limits(), &mut |_, rights| {
                    rights.inherit(ids, own);
                });
            if let Some(update) = self.finish_write(drawn, now).ok()? {
                moved.insert(update);
                self.await_durable();
            }
            self.mark_inherited(ids, transfer_id, &fitting, now);
        }
        Some(moved)
    }

    /// Closes the estates whose rights have been moved for good.
    pub(super) fn close_retirements(&mut self) {
        let has_rights = self.state.doc().has_rights();
        for (name, _) in self.roster.retirements() {
            let moved =
                self.escrow.retirements.get(&name).and_then(|retired_rights| retired_rights.moved.as_ref());
            if !has_rights || moved.is_some_and(|moved| self.has_stored_takeover(moved)) {
                self.escrow.retirements.remove(&name);
                self.roster.settle(&name, &self.config);
            }
        }
    }

    /// Returns whether the store has the updates that moved rights. A node without a store has nothing to wait for.
    fn has_stored_takeover(&self, moved: &CausalContext) -> bool {
        self.disk.as_ref().is_none_or(|disk| disk.holds(moved))
    }
}
