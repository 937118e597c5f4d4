//! Rights that no node can use, because the store that lists their incarnation was lost or restored.
//!
//! The roster still has their ids under the name of a member. That member counts them. If it keeps the document no
//! more, the keeper with the lowest name does.
//!
//! No program can know that such an incarnation has ended, or that its last sales have reached a peer. So the rights
//! return only after an operator has confirmed this. They then move like those of a retired member: after a stability
//! round of all members, under an id that is on all rosters.

use std::time::Duration;

use crdt_core::{Replica, ReplicaId};
use rand::Rng;

use crate::proto::machine::{Content, Machine};
use crate::proto::membership::stability::{NEXT, RETRY};
use crate::proto::rights::clamped;
use crate::proto::status::Blocker;
use crate::proto::time::Now;

/// The pause after a count, per live entry and id. It limits counting to a small share of the CPU time.
const PAUSE_EACH: Duration = Duration::from_micros(20);

impl Machine {
    /// Takes over the stranded rights of this node's earlier incarnations from now on.
    pub(crate) fn reclaim_rights(&mut self, now: Now) {
        self.now = now.mono;
        self.escrow.stranded.is_reclaimed = true;
        self.escrow.stranded.count_at = Duration::ZERO;
        self.check_stability_soon(now);
    }

    /// Takes over all rights that are stranded now. Call it until it returns their number. The store has the takeover then.
    pub(crate) fn reclaim_stock(&mut self, now: Now) -> Option<u64> {
        self.now = now.mono;
        if !self.escrow.stranded.is_moving() {
            self.count_now(true, now);
            // A lost incarnation looks like a clone if this store has learned of it only after a restart.
            self.escrow.stranded.ends_clones = self.has_running_clone();
        }
        // A peer closes a silent substream after a second, so less frequent checks can miss one peer each time.
        self.check_stability_within(if self.escrow.stranded.is_moving() { NEXT } else { RETRY }, now);
        if self.escrow.stranded.is_moving() {
            return None;
        }
        // Held units can be stranded after their release.
        let has_held_units = self.state.doc().json().is_some_and(|json| json.has_held_units());
        if has_held_units || self.state.has_old_fragment() {
            return None;
        }
        if self.escrow.stranded.moved > 0 && !self.is_stored() {
            return None;
        }
        Some(std::mem::take(&mut self.escrow.stranded.moved))
    }

    /// Returns the members that a takeover waits for.
    pub(crate) fn awaited(&self) -> Vec<String> {
        if let Some(round) = &self.stability.round {
            let open = self.roster.others().filter(|name| !round.agreed.contains(*name));
            return open.map(str::to_owned).collect();
        }
        let absent = self.blockers().into_iter().filter_map(|blocker| match blocker {
            Blocker::Away { name } | Blocker::OldVersion { name } => Some(name),
            _ => None,
        });
        absent.chain(self.missing_keepers().into_iter().flatten()).collect()
    }

    /// Counts the stranded rights, unless the last count is recent.
    pub(crate) fn count_stranded(&mut self, now: Now) {
        if now.mono >= self.escrow.stranded.count_at {
            self.count_now(false, now);
        }
    }

    /// Counts the stranded rights, and prepares their takeover if an operator has asked for it, now or before.
    fn count_now(&mut self, is_asked: bool, now: Now) {
        if self.state.is_frozen() || self.state.has_old_fragment() {
            return;
        }
        let mut earlier = std::mem::take(&mut self.escrow.stranded.transfer_ids);
        let mut sum = 0u128;
        let mut work = 0usize;
        for (name, ids) in self.stranded_ids() {
            let rights = self.rights_together(&ids, now);
            sum = sum.saturating_add(rights);
            work = work.saturating_add(self.state.doc().live_len().saturating_mul(ids.len()));
            if rights == 0 {
                continue;
            }
            let is_reclaimed = self.escrow.stranded.is_reclaimed && name == self.roster.own();
            let mut transfer_id = earlier.remove(&name);
            if transfer_id.is_none() && (is_asked || is_reclaimed) {
                transfer_id = self.list_transfer_id(&name);
            }
            if let Some(transfer_id) = transfer_id {
                self.escrow.stranded.transfer_ids.insert(name, transfer_id);
            }
        }
        let pause = PAUSE_EACH.saturating_mul(u32::try_from(work).unwrap_or(u32::MAX));
        self.escrow.stranded.rights = clamped(sum);
        self.escrow.stranded.count_at = now.mono.saturating_add(pause);
    }

    /// Adds a new id to those of a member, so that their sum is zero after the takeover. Returns `None` if there is
    /// no room.
    fn list_transfer_id(&mut self, name: &str) -> Option<Replica> {
        let mut id = [0; 16];
        self.rng.fill_bytes(&mut id);
        let id = ReplicaId::from_bytes(id);
        self.roster.list_one(name, id, &self.config).then(|| Replica::new(id))
    }

    /// Moves the stranded rights to this incarnation. Call it after a stability round: this node then has all their
    /// sales that any member has.
    pub(super) fn take_over_stranded(&mut self, now: Now) {
        if !self.escrow.stranded.is_moving() {
            return;
        }
        // Otherwise a crash could keep the transfer, but lose the roster entry of its transfer id.
        if self.disk.is_some() && !self.roster.is_saved() {
            return;
        }
        if std::mem::take(&mut self.escrow.stranded.ends_clones) {
            let before = self.own_units(now);
            self.roster.end_clones();
            self.share_with_clones(now);
            let gained = self.own_units(now).saturating_sub(before);
            self.escrow.stranded.moved = self.escrow.stranded.moved.saturating_add(gained);
            self.escrow.may_be_uneven = self.may_have_stock();
        }
        let mut transfer_ids = std::mem::take(&mut self.escrow.stranded.transfer_ids);
        for (name, ids) in self.stranded_ids() {
            let Some(transfer_id) = transfer_ids.get_mut(&name).filter(|id| ids.contains(&id.id())) else {
                continue;
            };
            let rights = clamped(self.rights_together(&ids, now));
            if self.take_over_retired(&ids, transfer_id, now).is_some() {
                self.escrow.stranded.moved = self.escrow.stranded.moved.saturating_add(rights);
            }
        }
        self.count_now(false, now);
    }

    /// Returns the ids that no incarnation takes over by itself, sorted, for each member whose rights this node counts.
    fn stranded_ids(&self) -> Vec<(String, Vec<ReplicaId>)> {
        if self.content != Content::Readable || !self.state.doc().has_rights() || self.is_contested() {
            return Vec::new();
        }
        let own = self.roster.own();
        let unlisted = self.roster.own_ids().filter(|id| !self.is_listed_start(*id));
        let mut all = vec![(own.to_owned(), unlisted.collect())];
        // Only the member with the lowest name acts for former keepers, because two would both take the same rights.
        if self.roster.others().all(|name| name > own) {
            let former = self.roster.excused.iter().filter(|name| !self.roster.is_retired(name));
            all.extend(former.map(|name| (name.clone(), self.roster.ids_of(name).collect())));
        }
        all
    }

    /// Returns whether an id belongs to this incarnation, or to an incarnation whose rights this one takes over by itself.
    fn is_listed_start(&self, id: ReplicaId) -> bool {
        let listed = self.escrow.inherited.as_ref().map_or(&[][..], |inherited| &inherited.of);
        Some(id) == self.state.replica()
            || listed.binary_search(&id).is_ok()
            || self.roster.clones.ended.contains(&id)
    }
}
