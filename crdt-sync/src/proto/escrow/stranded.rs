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
use crate::proto::membership::stability::{BATCH_INTERVAL, POLL_INTERVAL};
use crate::proto::rights::clamped;
use crate::proto::time::Now;

/// The interval between counts, per live entry and id. It limits counting to a small fraction of the CPU time.
const INTERVAL_PER_ENTRY: Duration = Duration::from_micros(20);

impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Takes over the stranded rights of this node's earlier incarnations from now on.
    pub(crate) fn reclaim_rights(&mut self, now: Now) {
        self.node.set_time(now);
        self.state_mut().stranded.is_confirmed = true;
        self.state_mut().stranded.next_count_at = Duration::ZERO;
        self.node.check_stability_within(POLL_INTERVAL, now);
    }

    /// Takes over all currently stranded rights. Poll this method until it returns their number; the takeover is then
    /// durable.
    pub(crate) fn reclaim_stock(&mut self, now: Now) -> Option<u64> {
        self.node.set_time(now);
        if !self.state().stranded.is_pending() {
            self.recount_stranded(true, now);
            // A lost incarnation looks like a clone if this store has learned of it only after a restart.
            self.state_mut().stranded.ends_clones = self.has_running_clone();
        }
        // A peer closes a silent substream after a second, so less frequent checks can miss one peer each time.
        let delay = if self.state().stranded.is_pending() { BATCH_INTERVAL } else { POLL_INTERVAL };
        self.node.check_stability_within(delay, now);
        if self.state().stranded.is_pending() {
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
        if now.mono >= self.state().stranded.next_count_at {
            self.recount_stranded(false, now);
        }
    }

    /// Counts the stranded rights, and prepares their takeover if an operator has asked for it, now or before.
    fn recount_stranded(&mut self, is_requested: bool, now: Now) {
        if self.view().state.is_frozen() || self.view().state.has_old_fragment() {
            return;
        }
        let mut old_writers = std::mem::take(&mut self.state_mut().stranded.transfer_writers);
        let mut sum = 0u128;
        let mut work = 0usize;
        for (name, ids) in self.stranded_ids() {
            let rights = self.total_rights(&ids, now);
            sum = sum.saturating_add(rights);
            work = work.saturating_add(self.doc().live_len().saturating_mul(ids.len()));
            if rights == 0 {
                continue;
            }
            let is_reclaimed = self.state().stranded.is_confirmed && name == self.view().roster.local_name();
            let mut transfer_writer = old_writers.remove(&name);
            if transfer_writer.is_none() && (is_requested || is_reclaimed) {
                transfer_writer = self.register_transfer_writer(&name);
            }
            if let Some(transfer_writer) = transfer_writer {
                self.state_mut().stranded.transfer_writers.insert(name, transfer_writer);
            }
        }
        let interval = INTERVAL_PER_ENTRY.saturating_mul(u32::try_from(work).unwrap_or(u32::MAX));
        self.state_mut().stranded.rights = clamped(sum);
        self.state_mut().stranded.next_count_at = now.mono.saturating_add(interval);
    }

    /// Adds a transfer id to the ids of a member, so that their sum is zero after the takeover. Returns its writer, or
    /// `None` if the roster has no capacity for the id.
    fn register_transfer_writer(&mut self, name: &str) -> Option<Replica> {
        let id = self.new_transfer_id();
        let ViewMut { roster, config, .. } = self.node.view_mut();
        roster.register_id(name, id, config).then(|| Replica::new(id))
    }

    /// Moves the stranded rights to this incarnation. Call it after a stability round: this node then has all their
    /// sales that any member has.
    pub(super) fn take_over_stranded(&mut self, now: Now) {
        if !self.state().stranded.is_pending() {
            return;
        }
        // Otherwise a crash could keep the transfer, but lose the roster entry of its transfer id.
        if self.view().has_store && !self.view().roster.is_saved() {
            return;
        }
        if std::mem::take(&mut self.state_mut().stranded.ends_clones) {
            let before = self.local_units(now);
            self.node.view_mut().roster.end_clones();
            self.reconcile_clones(now);
            let gained = self.local_units(now).saturating_sub(before);
            self.state_mut().stranded.moved = self.state().stranded.moved.saturating_add(gained);
            self.state_mut().needs_rebalance = self.may_have_stock();
        }
        let mut transfer_writers = std::mem::take(&mut self.state_mut().stranded.transfer_writers);
        for (name, ids) in self.stranded_ids() {
            let Some(transfer_writer) =
                transfer_writers.get_mut(&name).filter(|writer| ids.contains(&writer.id()))
            else {
                continue;
            };
            let rights = clamped(self.total_rights(&ids, now));
            if self.take_over_retired(&ids, transfer_writer, now).is_some() {
                self.state_mut().stranded.moved = self.state().stranded.moved.saturating_add(rights);
            }
        }
        self.recount_stranded(false, now);
    }
}

/// Queries.
impl<N: Deref<Target: Context>> Escrow<N> {
    /// Returns the ids that no incarnation takes over by itself, sorted, for each member whose rights this node counts.
    fn stranded_ids(&self) -> Vec<(String, Vec<ReplicaId>)> {
        if !self.view().is_readable || !self.doc().has_rights() || self.is_contested() {
            return Vec::new();
        }
        let local_name = self.view().roster.local_name();
        let unlisted = self.view().roster.local_ids().filter(|id| !self.is_tracked_id(*id));
        let mut ids_by_member = vec![(local_name.to_owned(), unlisted.collect())];
        // Only the member with the lowest name acts for former replica hosts, because two would take the same rights.
        if self.view().roster.others().all(|name| name > local_name) {
            let former =
                self.view().roster.excused.iter().filter(|name| !self.view().roster.is_retired(name));
            ids_by_member
                .extend(former.map(|name| (name.clone(), self.view().roster.ids_of(name).collect())));
        }
        ids_by_member
    }

    /// Returns whether an id belongs to this incarnation, or to an incarnation whose rights this one takes over by itself.
    fn is_tracked_id(&self, id: ReplicaId) -> bool {
        let listed = self.state().inherited.as_ref().map_or(&[][..], |inherited| &inherited.predecessor_ids);
        Some(id) == self.replica()
            || listed.binary_search(&id).is_ok()
            || self.view().roster.clones.ended.contains(&id)
    }
}
