//! Rights of earlier starts that the store does not list, because it was lost or restored.
//!
//! The roster still has their ids under the name of this node. No program can know that such a start has ended, or that
//! its last sales have reached a peer. So the rights return only after an operator has confirmed this. They then move
//! like those of a retired member: after an agreement of all members, under an id that is on all rosters.

use std::time::Duration;

use crdt_core::{Replica, ReplicaId};
use rand::Rng;

use super::{Content, Machine};
use crate::proto::rights::CounterPath;
use crate::proto::time::Now;

/// The pause after a count, for each live entry and each id. A count then takes a small share of the time.
const PAUSE_EACH: Duration = Duration::from_micros(20);

impl Machine {
    /// Takes over stranded rights from now on.
    pub(crate) fn reclaim_rights(&mut self, now: Now) {
        self.now = now.mono;
        self.rights.stranded.is_reclaimed = true;
        self.rights.stranded.count_at = Duration::ZERO;
        self.check_stability_soon(now);
    }

    /// Counts the stranded rights, and prepares their takeover if an operator has asked for it.
    pub(super) fn count_stranded(&mut self, now: Now) {
        let ids = self.unlisted_ids();
        if ids.is_empty() {
            (self.rights.stranded.rights, self.rights.stranded.transfer_id) = (0, None);
            return;
        }
        if now.mono < self.rights.stranded.count_at {
            return;
        }
        let doc = self.state.doc();
        let work = u32::try_from(doc.live_len().saturating_mul(ids.len())).unwrap_or(u32::MAX);
        let mut places: Vec<CounterPath> = ids.iter().flat_map(|id| doc.rights_of(*id)).collect();
        places.sort_unstable();
        places.dedup();
        let mut sum = 0u128;
        if !places.is_empty() {
            // This edit only reads the rights.
            let _ =
                self.edit_rights(places.iter().map(|place| &place[..]).collect(), now, &mut |_, rights| {
                    sum = sum.saturating_add(rights.together(&ids));
                });
        }
        let stranded = &mut self.rights.stranded;
        stranded.rights = u64::try_from(sum).unwrap_or(u64::MAX);
        stranded.count_at = now.mono.saturating_add(PAUSE_EACH.saturating_mul(work));
        if sum == 0 {
            stranded.transfer_id = None;
        } else if stranded.is_reclaimed && stranded.transfer_id.is_none() {
            let mut id = [0; 16];
            self.rng.fill_bytes(&mut id);
            let id = ReplicaId::from_bytes(id);
            stranded.transfer_id = self.roster.list_one(id, &self.config).then(|| Replica::new(id));
        }
    }

    /// Moves the stranded rights to this start. Call it after an agreement: this node then has all their sales that any
    /// member has.
    pub(super) fn take_over_stranded(&mut self, now: Now) {
        if self.disk.is_some() && !self.roster.is_saved() {
            return;
        }
        let Some(mut transfer_id) = self.rights.stranded.transfer_id.take() else { return };
        let ids = self.unlisted_ids();
        if ids.contains(&transfer_id.id()) {
            self.take_over_retired(&ids, &mut transfer_id, now);
        }
        self.rights.stranded.count_at = Duration::ZERO;
        self.count_stranded(now);
    }

    /// Returns the ids of this node on the roster that no start takes over by itself, sorted.
    fn unlisted_ids(&self) -> Vec<ReplicaId> {
        let is_contested = self.is_cloned() || self.rights.is_double || self.roster.is_disowned();
        if self.content != Content::Readable || !self.state.doc().has_rights() || is_contested {
            return Vec::new();
        }
        let listed = self.rights.inherited.as_ref().map_or(&[][..], |inherited| &inherited.of);
        let is_listed = |id: &ReplicaId| {
            Some(*id) == self.state.replica()
                || listed.binary_search(id).is_ok()
                || self.roster.clones.ended.contains(id)
        };
        self.roster.own_ids().filter(|id| !is_listed(id)).collect()
    }
}
