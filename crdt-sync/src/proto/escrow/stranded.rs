//! Rights that no node can use, because the store that lists their incarnation was lost or restored.
//!
//! The roster still has their ids under the name of a member, which counts them. If that member no longer replicates
//! the document, the replica host with the lowest name counts them.
//!
//! No program can know that such an incarnation has ended, or that its last sales have reached a peer. So the rights
//! return only after an operator has confirmed this. They then move like those of a retired member: after a stability
//! round of all members, under an id that is on all rosters.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use crdt_core::{Replica, ReplicaId};

use super::{Context, Escrow, ViewMut};
use crate::proto::membership::stability::{NEXT, RETRY};
use crate::proto::rights::clamped;
use crate::proto::time::Now;

/// The interval between counts, per live entry and id. It limits counting to a small fraction of the CPU time.
const PAUSE_EACH: Duration = Duration::from_micros(20);

impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Takes over the stranded rights of this node's earlier incarnations from now on.
    pub(crate) fn reclaim_rights(&mut self, now: Now) {
        self.node.set_time(now);
        self.state_mut().stranded.is_reclaimed = true;
        self.state_mut().stranded.count_at = Duration::ZERO;
        self.node.check_stability_within(RETRY, now);
    }

    /// Takes over all currently stranded rights. Poll this method until it returns their number; the takeover is then
    /// durable.
    pub(crate) fn reclaim_stock(&mut self, now: Now) -> Option<u64> {
        self.node.set_time(now);
        if !self.state().stranded.is_moving() {
            self.count_now(true, now);
            // A lost incarnation looks like a clone if this store has learned of it only after a restart.
            self.state_mut().stranded.ends_clones = self.has_running_clone();
        }
        // A peer closes a silent substream after a second, so less frequent checks can miss one peer each time.
        let delay = if self.state().stranded.is_moving() { NEXT } else { RETRY };
        self.node.check_stability_within(delay, now);
        if self.state().stranded.is_moving() {
            return None;
        }
        // Held units can be stranded after their release.
        let has_held_units = self.doc().json().is_some_and(|json| json.has_held_units());
        if has_held_units || self.view().state.has_old_fragment() {
            return None;
        }
        if self.state().stranded.moved > 0 && !self.node.is_stored() {
            return None;
        }
        Some(std::mem::take(&mut self.state_mut().stranded.moved))
    }

    /// Counts the stranded rights, unless the last count is recent.
    pub(crate) fn count_stranded(&mut self, now: Now) {
        if now.mono >= self.state().stranded.count_at {
            self.count_now(false, now);
        }
    }

    /// Counts the stranded rights, and prepares their takeover if an operator has asked for it, now or before.
    fn count_now(&mut self, is_asked: bool, now: Now) {
        if self.view().state.is_frozen() || self.view().state.has_old_fragment() {
            return;
        }
        let mut earlier = std::mem::take(&mut self.state_mut().stranded.transfer_ids);
        let mut sum = 0u128;
        let mut work = 0usize;
        for (name, ids) in self.stranded_ids() {
            let rights = self.rights_together(&ids, now);
            sum = sum.saturating_add(rights);
            work = work.saturating_add(self.doc().live_len().saturating_mul(ids.len()));
            if rights == 0 {
                continue;
            }
            let is_reclaimed = self.state().stranded.is_reclaimed && name == self.view().roster.own();
            let mut transfer_id = earlier.remove(&name);
            if transfer_id.is_none() && (is_asked || is_reclaimed) {
                transfer_id = self.list_transfer_id(&name);
            }
            if let Some(transfer_id) = transfer_id {
                self.state_mut().stranded.transfer_ids.insert(name, transfer_id);
            }
        }
        let pause = PAUSE_EACH.saturating_mul(u32::try_from(work).unwrap_or(u32::MAX));
        self.state_mut().stranded.rights = clamped(sum);
        self.state_mut().stranded.count_at = now.mono.saturating_add(pause);
    }

    /// Adds a transfer id to the ids of a member, so that their sum is zero after the takeover. Returns its writer, or
    /// `None` if the roster has no capacity for the id.
    fn list_transfer_id(&mut self, name: &str) -> Option<Replica> {
        let id = self.new_transfer_id();
        let ViewMut { roster, config, .. } = self.node.view_mut();
        roster.list_one(name, id, config).then(|| Replica::new(id))
    }

    /// Moves the stranded rights to this incarnation. Call it after a stability round: this node then has all their
    /// sales that any member has.
    pub(super) fn take_over_stranded(&mut self, now: Now) {
        if !self.state().stranded.is_moving() {
            return;
        }
        // Otherwise a crash could keep the transfer, but lose the roster entry of its transfer id.
        if self.view().disk.is_some() && !self.view().roster.is_saved() {
            return;
        }
        if std::mem::take(&mut self.state_mut().stranded.ends_clones) {
            let before = self.own_units(now);
            self.node.view_mut().roster.end_clones();
            self.share_with_clones(now);
            let gained = self.own_units(now).saturating_sub(before);
            self.state_mut().stranded.moved = self.state().stranded.moved.saturating_add(gained);
            self.state_mut().may_be_uneven = self.may_have_stock();
        }
        let mut transfer_ids = std::mem::take(&mut self.state_mut().stranded.transfer_ids);
        for (name, ids) in self.stranded_ids() {
            let Some(transfer_id) = transfer_ids.get_mut(&name).filter(|id| ids.contains(&id.id())) else {
                continue;
            };
            let rights = clamped(self.rights_together(&ids, now));
            if self.take_over_retired(&ids, transfer_id, now).is_some() {
                self.state_mut().stranded.moved = self.state().stranded.moved.saturating_add(rights);
            }
        }
        self.count_now(false, now);
    }
}

/// Queries.
impl<N: Deref<Target: Context>> Escrow<N> {
    /// Returns the ids that no incarnation takes over by itself, sorted, for each member whose rights this node counts.
    fn stranded_ids(&self) -> Vec<(String, Vec<ReplicaId>)> {
        if !self.view().is_readable || !self.doc().has_rights() || self.is_contested() {
            return Vec::new();
        }
        let own = self.view().roster.own();
        let unlisted = self.view().roster.own_ids().filter(|id| !self.is_listed_start(*id));
        let mut all = vec![(own.to_owned(), unlisted.collect())];
        // Only the member with the lowest name acts for former replica hosts, because two would take the same rights.
        if self.view().roster.others().all(|name| name > own) {
            let former =
                self.view().roster.excused.iter().filter(|name| !self.view().roster.is_retired(name));
            all.extend(former.map(|name| (name.clone(), self.view().roster.ids_of(name).collect())));
        }
        all
    }

    /// Returns whether an id belongs to this incarnation, or to an incarnation whose rights this one takes over by itself.
    fn is_listed_start(&self, id: ReplicaId) -> bool {
        let listed = self.state().inherited.as_ref().map_or(&[][..], |inherited| &inherited.of);
        Some(id) == self.replica()
            || listed.binary_search(&id).is_ok()
            || self.view().roster.clones.ended.contains(&id)
    }
}
