//! Whether some members can supply the rights that an edit has lacked.

use std::collections::BTreeSet;

use crdt_core::ReplicaId;

use super::rights::held;
use super::state::Shortage;
use crate::proto::document::Drawn;
use crate::proto::machine::Machine;
use crate::proto::rights::clamped;
use crate::proto::time::Now;

impl Machine {
    /// Remembers the counters at which an edit has lacked rights.
    ///
    /// A stock with several counters reports its whole shortage at each. This divides it by the rights of the peers.
    pub(super) fn note_shortage(&mut self, drawn: &mut [Drawn], now: Now) {
        let mut short: Vec<&mut Drawn> = drawn.iter_mut().filter(|(_, lacking)| *lacking > 0).collect();
        let Some(lacking) = short.iter().map(|(_, lacking)| *lacking).max() else { return };
        let places: Vec<_> = short.iter().map(|(place, _)| place.clone()).collect();
        if places.len() > 1 && self.may_have_stock() && short.iter().all(|it| it.1 == lacking) {
            let (peers, mut parts, mut rest) = (self.holders(), vec![0; places.len()], lacking);
            self.read_rights(&places, now, &mut |at, rights| {
                let holders = rights.holders();
                parts[at] = clamped(peers.keys().map(|id| held(&holders, *id)).fold(0, u128::saturating_add))
                    .min(rest);
                rest -= parts[at];
            });
            if rest == 0 {
                short.iter_mut().zip(parts).for_each(|(drawn, part)| drawn.1 = part);
            }
        }
        let (number, mark) = (self.refusals() + 1, self.progress_mark());
        self.escrow.shortage = Some(Box::new(Shortage { number, mark, places, lacking }));
    }

    /// Returns the number of edits that have lacked rights.
    pub(crate) fn refusals(&self) -> u64 {
        self.escrow.shortage.as_ref().map_or(0, |shortage| shortage.number)
    }

    /// Returns whether these members and earlier starts cannot cover the last shortage. Returns `false` if the document has
    /// changed since, or if the shortage is not the first one after this many [`refusals`](Self::refusals).
    pub(crate) fn lacks_supply(&mut self, members: &[String], refusals: Option<u64>, now: Now) -> bool {
        let Some(Shortage { number, mark, places, lacking }) = self.escrow.shortage.as_deref().cloned()
        else {
            return false;
        };
        let is_typed =
            |name: &&str| !self.peers.values().any(|peer| peer.name == *name && peer.capabilities.is_untyped);
        let takers: Vec<_> =
            members.iter().map(String::as_str).filter(is_typed).chain([self.roster.own()]).collect();
        let is_outdated = mark != self.progress_mark() || refusals.is_some_and(|before| number != before + 1);
        if is_outdated || takers.into_iter().any(|name| self.awaits_share_of(name)) {
            return false;
        }
        let ids_of = |name: &String| {
            let peers = self.peers.values().filter(|peer| peer.name == *name);
            let ids: BTreeSet<_> =
                peers.filter_map(|peer| peer.share.writer).chain(self.roster.ids_of(name)).collect();
            Vec::from_iter(ids)
        };
        let earlier = self.escrow.inherited.iter().map(|inherited| inherited.of.clone());
        let owners: Vec<Vec<ReplicaId>> = members.iter().map(ids_of).chain(earlier).collect();
        let mut theirs = 0;
        self.read_rights(&places, now, &mut |_, rights| {
            theirs = owners.iter().map(|ids| rights.together(ids)).fold(theirs, u128::saturating_add);
        });
        theirs < lacking.into()
    }
}
