//! Records the last edit that lacked rights, and decides whether other members can supply them.

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};

use crdt_core::ReplicaId;

use super::rights::balance_of;
use super::state::Shortage;
use super::{Context, Escrow};
use crate::proto::document::RightsDemand;
use crate::proto::rights::clamped;
use crate::proto::time::Now;

impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Remembers the counters at which an edit has lacked rights.
    ///
    /// A stock with several counters reports its whole shortage at each. This divides it by the rights of the peers.
    pub(super) fn record_shortage(&mut self, demands: &mut [RightsDemand], now: Now) {
        let exhausted: Vec<&mut RightsDemand> =
            demands.iter_mut().filter(|(_, lacking)| *lacking > 0).collect();
        let Some(lacking) = exhausted.iter().map(|(_, lacking)| *lacking).max() else { return };
        let paths: Vec<_> = exhausted.iter().map(|(path, _)| path.clone()).collect();
        let may_be_one_stock = paths.len() > 1 && self.may_have_stock();
        if may_be_one_stock && exhausted.iter().all(|(_, reported)| *reported == lacking) {
            let peers = self.peer_writers();
            let mut parts = vec![0; paths.len()];
            let mut uncovered = lacking;
            self.read_rights(&paths, now, &mut |index, rights| {
                let holders = rights.holders();
                let supply = peers.keys().map(|id| balance_of(&holders, *id)).fold(0, u128::saturating_add);
                parts[index] = clamped(supply).min(uncovered);
                uncovered -= parts[index];
            });
            if uncovered == 0 {
                for ((_, reported), part) in exhausted.into_iter().zip(parts) {
                    *reported = part;
                }
            }
        }
        let number = self.shortage_count() + 1;
        let mark = self.node.doc_version();
        self.state_mut().shortage = Some(Box::new(Shortage { number, mark, paths, lacking }));
    }

    /// Returns whether these members and earlier incarnations cannot cover the last shortage. Returns `false` if the
    /// document has changed since, or if the shortage is not the first one after
    /// [`shortage_count`](Self::shortage_count) returned `prior_count`.
    pub(crate) fn lacks_supply(&mut self, members: &[String], prior_count: Option<u64>, now: Now) -> bool {
        let Some(Shortage { number, mark, paths, lacking }) = self.state().shortage.as_deref().cloned()
        else {
            return false;
        };
        let typed = members.iter().map(String::as_str).filter(|name| !self.has_untyped_peer(name));
        let takers: Vec<_> = typed.chain([self.view().roster.local_name()]).collect();
        let is_outdated =
            mark != self.node.doc_version() || prior_count.is_some_and(|before| number != before + 1);
        if is_outdated || takers.into_iter().any(|name| self.awaits_share_of(name)) {
            return false;
        }
        let predecessors = self.state().inherited.iter().map(|inherited| inherited.predecessor_ids.clone());
        let owners: Vec<Vec<ReplicaId>> =
            members.iter().map(|name| self.ids_of_member(name)).chain(predecessors).collect();
        let mut supply = 0;
        self.read_rights(&paths, now, &mut |_, rights| {
            supply = owners.iter().map(|ids| rights.together(ids)).fold(supply, u128::saturating_add);
        });
        supply < lacking.into()
    }
}

/// Queries.
impl<N: Deref<Target: Context>> Escrow<N> {
    /// Returns the number of edits that have lacked rights.
    pub(crate) fn shortage_count(&self) -> u64 {
        self.state().shortage.as_ref().map_or(0, |shortage| shortage.number)
    }

    fn has_untyped_peer(&self, name: &str) -> bool {
        self.view().peers.values().any(|peer| peer.name == name && peer.capabilities.is_untyped)
    }

    /// Returns the replica ids of a member from its connections and from the roster, sorted.
    fn ids_of_member(&self, name: &str) -> Vec<ReplicaId> {
        let peers = self.view().peers.values().filter(|peer| peer.name == name);
        let ids: BTreeSet<_> =
            peers.filter_map(|peer| peer.escrow.writer).chain(self.view().roster.ids_of(name)).collect();
        Vec::from_iter(ids)
    }
}
