//! Records the last edit that lacked rights, and decides whether other members can supply them.

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};

use crdt_core::ReplicaId;

use super::rights::held;
use super::state::Shortage;
use super::{Context, Escrow};
use crate::proto::document::Drawn;
use crate::proto::rights::clamped;
use crate::proto::time::Now;

impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Remembers the counters at which an edit has lacked rights.
    ///
    /// A stock with several counters reports its whole shortage at each. This divides it by the rights of the peers.
    pub(super) fn note_shortage(&mut self, drawn: &mut [Drawn], now: Now) {
        let short: Vec<&mut Drawn> = drawn.iter_mut().filter(|(_, lacking)| *lacking > 0).collect();
        let Some(lacking) = short.iter().map(|(_, lacking)| *lacking).max() else { return };
        let places: Vec<_> = short.iter().map(|(place, _)| place.clone()).collect();
        let may_be_one_stock = places.len() > 1 && self.may_have_stock();
        if may_be_one_stock && short.iter().all(|(_, reported)| *reported == lacking) {
            let peers = self.holders();
            let mut parts = vec![0; places.len()];
            let mut rest = lacking;
            self.read_rights(&places, now, &mut |at, rights| {
                let holders = rights.holders();
                let supply = peers.keys().map(|id| held(&holders, *id)).fold(0, u128::saturating_add);
                parts[at] = clamped(supply).min(rest);
                rest -= parts[at];
            });
            if rest == 0 {
                for ((_, reported), part) in short.into_iter().zip(parts) {
                    *reported = part;
                }
            }
        }
        let number = self.refusals() + 1;
        let mark = self.node.progress_mark();
        self.state_mut().shortage = Some(Box::new(Shortage { number, mark, places, lacking }));
    }

    /// Returns whether these members and earlier incarnations cannot cover the last shortage. Returns `false` if the
    /// document has changed since, or if the shortage is not the first one after
    /// [`shortage_count`](Self::shortage_count) returned `prior_count`.
    pub(crate) fn lacks_supply(&mut self, members: &[String], refusals: Option<u64>, now: Now) -> bool {
        let Some(Shortage { number, mark, places, lacking }) = self.state().shortage.as_deref().cloned()
        else {
            return false;
        };
        let typed = members.iter().map(String::as_str).filter(|name| !self.has_untyped_peer(name));
        let takers: Vec<_> = typed.chain([self.view().roster.own()]).collect();
        let is_outdated =
            mark != self.node.progress_mark() || refusals.is_some_and(|before| number != before + 1);
        if is_outdated || takers.into_iter().any(|name| self.awaits_share_of(name)) {
            return false;
        }
        let earlier = self.state().inherited.iter().map(|inherited| inherited.of.clone());
        let owners: Vec<Vec<ReplicaId>> =
            members.iter().map(|name| self.ids_of_member(name)).chain(earlier).collect();
        let mut theirs = 0;
        self.read_rights(&places, now, &mut |_, rights| {
            theirs = owners.iter().map(|ids| rights.together(ids)).fold(theirs, u128::saturating_add);
        });
        theirs < lacking.into()
    }
}

/// Queries.
impl<N: Deref<Target: Context>> Escrow<N> {
    /// Returns the number of edits that have lacked rights.
    pub(crate) fn refusals(&self) -> u64 {
        self.state().shortage.as_ref().map_or(0, |shortage| shortage.number)
    }

    fn has_untyped_peer(&self, name: &str) -> bool {
        self.view().peers.values().any(|peer| peer.name == name && peer.capabilities.is_untyped)
    }

    /// Returns the replica ids of a member from its connections and from the roster, sorted.
    fn ids_of_member(&self, name: &str) -> Vec<ReplicaId> {
        let peers = self.view().peers.values().filter(|peer| peer.name == name);
        let ids: BTreeSet<_> =
            peers.filter_map(|peer| peer.share.writer).chain(self.view().roster.ids_of(name)).collect();
        Vec::from_iter(ids)
    }
}
