//! The units of the stocks in a [`Json`](crdt_core::Json) document: rebalancing, and the handover at a graceful shutdown.
//!
//! Each member keeps an even share of each stock, so the others can sell while one is unreachable. Only a member with
//! more than its share acts: it gives the rest to those with less. So even shares cause no traffic, and older
//! versions take part.
//!
//! The rights of other types move only on demand, because programs can place them with transfers of their own.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::ReplicaId;

use super::handover::Handover;
use super::rights::held;
use super::state::Leaving;
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::machine::Machine;
use crate::proto::peer::Peer;
use crate::proto::peer_id::PeerId;
use crate::proto::rights::{CounterPath, clamped, shares};
use crate::proto::time::Now;

/// The pause after a check of the shares, per live entry. It limits checks to a small share of the CPU time.
const PAUSE_EACH: Duration = Duration::from_micros(20);

impl Machine {
    /// Returns whether the type of the document has stocks, and this node moves their units.
    pub(crate) fn may_have_stock(&self) -> bool {
        CAN_BE_MEMBER && self.state.doc().gains_rights() && self.config.move_rights
    }

    /// Gives a peer only the units that it asks for, because it may go away with them.
    pub(crate) fn withhold_share(&mut self, id: PeerId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.share.is_withheld = true;
        }
    }

    /// Excludes the peers with these names from rebalancing, because they do not respond.
    pub(crate) fn withhold_shares(&mut self, names: &[String]) {
        for peer in self.peers.values_mut().filter(|peer| names.contains(&peer.name)) {
            peer.share.is_withheld = true;
        }
    }

    /// Returns whether a peer gets units without a request. They never go from a store to a node without one.
    pub(super) fn takes_share(&self, peer: &Peer) -> bool {
        let is_as_safe = !peer.holdings.is_volatile() || self.durable().is_none();
        peer.is_live()
            && peer.is_member()
            && peer.capabilities.takes_updates
            && !peer.share.is_withheld
            && is_as_safe
    }

    /// Gives away the units above an even share, if the document or its peers have changed since the last check.
    pub(super) fn share_stock(&mut self, now: Now) {
        if !self.escrow.may_be_uneven || now.mono < self.escrow.share_at {
            return;
        }
        let entries = u32::try_from(self.state.doc().live_len()).unwrap_or(u32::MAX);
        let pause = self.config.rights_pause.max(PAUSE_EACH.saturating_mul(entries));
        self.escrow.share_at = now.mono.saturating_add(pause);
        let takers: Vec<&Peer> = self.peers.values().filter(|peer| self.takes_share(peer)).collect();
        let ids: BTreeMap<ReplicaId, &Peer> =
            takers.into_iter().filter_map(|peer| Some((peer.share.writer?, peer))).collect();
        let has_no_vector = ids.values().any(|peer| peer.vector_follows());
        // A missing update can be the takeover of a new incarnation, or a share. Its arrival causes the next check.
        let is_behind = self.state.has_old_fragment() || ids.values().any(|peer| self.awaits_update_of(peer));
        let ids: Vec<ReplicaId> = ids.into_keys().collect();
        self.escrow.may_be_uneven = has_no_vector;
        if has_no_vector || is_behind {
            return;
        }
        if ids.is_empty() || self.escrow.is_leaving() || self.is_contested() {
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

    /// Returns whether a peer has updates that this node lacks, or may still take a share of a delivery.
    fn awaits_update_of(&self, peer: &Peer) -> bool {
        peer.holdings.beyond(self.state.held()) > 0 || self.awaits_share_of(&peer.name)
    }

    /// Returns the transfers that make the shares of these replicas even: the stock of each, its receiver and its amount.
    fn gifts(&mut self, takers: &[ReplicaId], now: Now) -> (Vec<CounterPath>, Vec<(ReplicaId, u128)>) {
        let Some(own) = self.state.replica() else { return Default::default() };
        let places = self.places_of(&[own]);
        let mut found = Vec::new();
        self.read_rights(&places, now, &mut |at, rights| {
            let holders = rights.holders();
            let theirs: Vec<u128> = takers.iter().map(|id| held(&holders, *id)).collect();
            found.push((&places[at], held(&holders, own), theirs));
        });
        let gifts = found.into_iter().flat_map(|(place, mine, theirs)| {
            let amounts = shares(mine, self.escrow.reserved(place, mine, now.mono), &theirs);
            let gifts = takers.iter().copied().zip(amounts).filter(|(_, amount)| *amount > 0);
            gifts.map(|gift| (place.clone(), gift))
        });
        gifts.unzip()
    }

    /// Takes no more units, and gives all to a peer that stays, because the host stops. Its store may never start again.
    pub(crate) fn leave_stock(&mut self, now: Now) {
        self.now = now.mono;
        if self.may_have_stock() && !self.escrow.is_leaving() && !self.is_contested() {
            self.inherit_all(now);
            let has_next_start = self.escrow.inherited.is_some();
            self.begin_to_leave(if has_next_start { Leaving::ToTakers } else { Leaving::ToAnybody }, now);
        }
    }

    /// Advances the handover at shutdown. Returns whether it has ended: a peer has stored it, or none of the `linked` hosts
    /// takes the units. The document needs substreams with these hosts.
    pub(crate) fn hand_over_stock(&mut self, handover: &mut Handover, linked: &[String], now: Now) -> bool {
        self.leave_stock(now);
        if !self.may_have_stock() || !self.moves_rights() || !self.escrow.is_leaving() {
            return true;
        }
        if self.holds_rights() {
            if !linked.iter().all(|name| self.has_answered_on_stock(name)) {
                return false;
            }
            // If a peer takes shares, this node has already transferred all units except those of a keyed delivery. These
            // follow after their release, so keep waiting.
            return !self.peers.values().any(|peer| self.takes_share(peer) && peer.share.writer.is_some());
        }
        // A peer can have sent units before it got the announcement.
        let may_answer = |peer: &Peer| !peer.share.is_withheld || linked.contains(&peer.name);
        if !self.catch_up_with(may_answer, &mut handover.asked) {
            return false;
        }
        let token = self.store_handover(handover, now);
        self.replicas_covering(token) > 0 || !self.peers.values().any(Peer::is_member)
    }

    /// Returns whether a live peer with this name has sent its replica id, or exchanges no rights.
    fn has_answered_on_stock(&self, name: &str) -> bool {
        let mut peers = self.peers.values().filter(|peer| peer.is_live() && peer.name == name);
        peers.any(|peer| peer.share.writer.is_some() || !peer.share.agreed)
    }

    /// Returns the units of all stocks that this incarnation may sell.
    pub(crate) fn own_units(&mut self, now: Now) -> u64 {
        let own = if self.may_have_stock() { self.state.replica() } else { None };
        clamped(self.rights_together(own.as_slice(), now))
    }
}
