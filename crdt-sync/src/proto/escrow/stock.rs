//! Rebalances the bounded counters (*stocks*) of a [`Json`](crdt_core::Json) document, and hands over their rights at a
//! graceful shutdown.
//!
//! Each member keeps an even share of each stock, so the others can sell while one is unreachable. Only a member with
//! more than its share acts: it gives the rest to those with less. So even shares cause no traffic, and older
//! versions take part.
//!
//! The rights of other types move only on demand, because programs can place them with transfers of their own.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use crdt_core::ReplicaId;

use super::rights::held;
use super::state::Leaving;
use super::{Context, Escrow};
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::peer::Peer;
use crate::proto::peer_id::PeerId;
use crate::proto::rights::{CounterPath, clamped, shares};
use crate::proto::time::Now;

/// The interval between rebalancing checks, per live entry. It limits them to a small fraction of the CPU time.
const PAUSE_EACH: Duration = Duration::from_micros(20);

impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Excludes a peer from rebalancing, because it may disconnect with the units. It can still request units.
    pub(crate) fn withhold_share(&mut self, id: PeerId) {
        if let Some(peer) = self.node.view_mut().peers.get_mut(&id) {
            peer.share.is_withheld = true;
        }
    }

    /// Excludes the peers with these names from rebalancing, because they do not respond.
    pub(crate) fn withhold_shares(&mut self, names: &[String]) {
        for peer in self.node.view_mut().peers.values_mut().filter(|peer| names.contains(&peer.name)) {
            peer.share.is_withheld = true;
        }
    }

    /// Gives away the units above an even share, if the document or its peers have changed since the last check.
    pub(in crate::proto) fn share_stock(&mut self, now: Now) {
        if !self.state().may_be_uneven || now.mono < self.state().share_at {
            return;
        }
        let entries = u32::try_from(self.doc().live_len()).unwrap_or(u32::MAX);
        let pause = self.view().config.rights_pause.max(PAUSE_EACH.saturating_mul(entries));
        self.state_mut().share_at = now.mono.saturating_add(pause);
        let takers: Vec<&Peer> = self.view().peers.values().filter(|peer| self.takes_share(peer)).collect();
        let ids: BTreeMap<ReplicaId, &Peer> =
            takers.into_iter().filter_map(|peer| Some((peer.share.writer?, peer))).collect();
        let has_no_vector = ids.values().any(|peer| peer.vector_follows());
        // A missing update can be the takeover of a new incarnation, or a share. Its arrival causes the next check.
        let is_behind =
            self.view().state.has_old_fragment() || ids.values().any(|peer| self.awaits_update_of(peer));
        let ids: Vec<ReplicaId> = ids.into_keys().collect();
        self.state_mut().may_be_uneven = has_no_vector;
        if has_no_vector || is_behind {
            return;
        }
        if ids.is_empty() || self.state().is_leaving() || self.is_contested() {
            return;
        }
        let (places, gifts) = self.gifts(&ids, now);
        let mut gifts = &gifts[..];
        for fitting in self.in_updates(&places) {
            self.transfer(fitting.iter().map(|place| &place[..]).collect(), now, &mut |at, rights| {
                let (receiver, amount) = gifts[at];
                rights.give(receiver, amount);
            });
            gifts = &gifts[fitting.len()..];
        }
    }

    /// Returns the transfers that make the shares of these replicas even: the stock of each, its receiver and its amount.
    fn gifts(&mut self, takers: &[ReplicaId], now: Now) -> (Vec<CounterPath>, Vec<(ReplicaId, u128)>) {
        let Some(own) = self.replica() else { return Default::default() };
        let places = self.places_of(&[own]);
        let mut found = Vec::new();
        self.read_rights(&places, now, &mut |at, rights| {
            let holders = rights.holders();
            let theirs: Vec<u128> = takers.iter().map(|id| held(&holders, *id)).collect();
            found.push((&places[at], held(&holders, own), theirs));
        });
        let gifts = found.into_iter().flat_map(|(place, mine, theirs)| {
            let amounts = shares(mine, self.state().reserved(place, mine, now.mono), &theirs);
            let gifts = takers.iter().copied().zip(amounts).filter(|(_, amount)| *amount > 0);
            gifts.map(|gift| (place.clone(), gift))
        });
        gifts.unzip()
    }

    /// Stops accepting units at shutdown, and transfers all to a remaining peer, because this host may never restart.
    pub(crate) fn leave_stock(&mut self, now: Now) {
        self.node.set_time(now);
        if self.may_have_stock() && !self.state().is_leaving() && !self.is_contested() {
            self.inherit_all(now);
            let has_next_start = self.state().inherited.is_some();
            self.begin_to_leave(if has_next_start { Leaving::ToTakers } else { Leaving::ToAnybody }, now);
        }
    }

    /// Returns the units of all stocks that this incarnation may sell.
    pub(crate) fn own_units(&mut self, now: Now) -> u64 {
        let own = if self.may_have_stock() { self.replica() } else { None };
        clamped(self.rights_together(own.as_slice(), now))
    }
}

/// Queries.
impl<N: Deref<Target: Context>> Escrow<N> {
    /// Returns whether the type of the document has stocks, and this node moves their units.
    pub(crate) fn may_have_stock(&self) -> bool {
        CAN_BE_MEMBER && self.doc().gains_rights() && self.view().config.move_rights
    }

    /// Returns whether a peer gets units without a request. They never go from a store to a node without one.
    pub(super) fn takes_share(&self, peer: &Peer) -> bool {
        let is_as_safe = !peer.holdings.is_volatile() || self.node.durable().is_none();
        peer.is_live()
            && peer.is_member()
            && peer.capabilities.takes_updates
            && !peer.share.is_withheld
            && is_as_safe
    }

    /// Returns whether a peer has updates that this node lacks, or may still take a share of a delivery.
    fn awaits_update_of(&self, peer: &Peer) -> bool {
        peer.holdings.beyond(self.view().state.held()) > 0 || self.awaits_share_of(&peer.name)
    }

    pub(in crate::proto) fn is_handing_over_stock(&self) -> bool {
        self.may_have_stock() && self.moves_rights() && self.state().is_leaving()
    }

    /// Returns whether all `linked` hosts have responded, and no peer accepts the units of this node.
    pub(in crate::proto) fn has_no_recipient(&self, linked: &[String]) -> bool {
        // If a peer takes shares, this node has already transferred all units except those of a keyed delivery. These
        // follow after their release, so the caller must keep waiting.
        linked.iter().all(|name| self.has_answered_on_stock(name))
            && !self.view().peers.values().any(|peer| self.takes_share(peer) && peer.share.writer.is_some())
    }

    /// Returns whether a live peer with this name has sent its replica id, or exchanges no rights.
    fn has_answered_on_stock(&self, name: &str) -> bool {
        let mut peers = self.view().peers.values().filter(|peer| peer.is_live() && peer.name == name);
        peers.any(|peer| peer.share.writer.is_some() || !peer.share.agreed)
    }
}
