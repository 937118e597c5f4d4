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

use super::rights::balance_of;
use super::state::Leaving;
use super::{Context, Escrow};
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::peer::Peer;
use crate::proto::peer_id::PeerId;
use crate::proto::rights::{CounterPath, clamped, shares};
use crate::proto::time::Now;

/// The interval between rebalancing checks, per live entry. It limits them to a small fraction of the CPU time.
const INTERVAL_PER_ENTRY: Duration = Duration::from_micros(20);

impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Excludes a peer from rebalancing, because it may disconnect with the units. It can still request units.
    pub(crate) fn withhold_share(&mut self, id: PeerId) {
        if let Some(peer) = self.node.view_mut().peers.get_mut(&id) {
            peer.escrow.is_withheld = true;
        }
    }

    /// Excludes the peers with these names from rebalancing, because they do not respond.
    pub(crate) fn withhold_shares(&mut self, names: &[String]) {
        for peer in self.node.view_mut().peers.values_mut().filter(|peer| names.contains(&peer.name)) {
            peer.escrow.is_withheld = true;
        }
    }

    /// Gives away the units above an even share, if the document or its peers have changed since the last check.
    pub(in crate::proto) fn rebalance(&mut self, now: Now) {
        if !self.state().needs_rebalance || now.mono < self.state().next_rebalance_at {
            return;
        }
        let entries = u32::try_from(self.doc().live_len()).unwrap_or(u32::MAX);
        let interval = self.view().config.rights_pause.max(INTERVAL_PER_ENTRY.saturating_mul(entries));
        self.state_mut().next_rebalance_at = now.mono.saturating_add(interval);
        let recipients: Vec<&Peer> =
            self.view().peers.values().filter(|peer| self.is_eligible(peer)).collect();
        let ids: BTreeMap<ReplicaId, &Peer> =
            recipients.into_iter().filter_map(|peer| Some((peer.escrow.writer?, peer))).collect();
        let has_no_vector = ids.values().any(|peer| peer.vector_follows());
        // A missing update can be the takeover of a new incarnation, or a share. Its arrival causes the next check.
        let is_behind =
            self.view().state.has_old_fragment() || ids.values().any(|peer| self.awaits_update_of(peer));
        let ids: Vec<ReplicaId> = ids.into_keys().collect();
        self.state_mut().needs_rebalance = has_no_vector;
        if has_no_vector || is_behind {
            return;
        }
        if ids.is_empty() || self.state().is_leaving() || self.is_contested() {
            return;
        }
        let (paths, transfers) = self.plan_rebalance(&ids, now);
        let mut transfers = &transfers[..];
        for batch in self.split_into_batches(&paths) {
            self.transfer(batch.iter().map(|path| &path[..]).collect(), now, &mut |index, rights| {
                let (receiver, amount) = transfers[index];
                rights.give(receiver, amount);
            });
            transfers = &transfers[batch.len()..];
        }
    }

    /// Returns the transfers that make the shares of these replicas even: the stock of each, its receiver and its amount.
    fn plan_rebalance(
        &mut self,
        recipients: &[ReplicaId],
        now: Now,
    ) -> (Vec<CounterPath>, Vec<(ReplicaId, u128)>) {
        let Some(local_id) = self.replica() else { return Default::default() };
        let paths = self.counter_paths_of(&[local_id]);
        let mut balances = Vec::new();
        self.read_rights(&paths, now, &mut |index, rights| {
            let holders = rights.holders();
            let remote: Vec<u128> = recipients.iter().map(|id| balance_of(&holders, *id)).collect();
            balances.push((&paths[index], balance_of(&holders, local_id), remote));
        });
        let transfers = balances.into_iter().flat_map(|(path, local, remote)| {
            let amounts = shares(local, self.state().reserved(path, local, now.mono), &remote);
            let transfers = recipients.iter().copied().zip(amounts).filter(|(_, amount)| *amount > 0);
            transfers.map(|transfer| (path.clone(), transfer))
        });
        transfers.unzip()
    }

    /// Stops accepting units at shutdown, and transfers all to a remaining peer, because this host may never restart.
    pub(crate) fn begin_shutdown(&mut self, now: Now) {
        self.node.set_time(now);
        if self.may_have_stock() && !self.state().is_leaving() && !self.is_contested() {
            self.take_over_predecessors(now);
            let has_successor = self.state().inherited.is_some();
            self.begin_handover(
                if has_successor { Leaving::ToEligiblePeers } else { Leaving::ToAnyPeer },
                now,
            );
        }
    }

    /// Returns the units of all stocks that this incarnation may sell.
    pub(crate) fn local_units(&mut self, now: Now) -> u64 {
        let local_id = if self.may_have_stock() { self.replica() } else { None };
        clamped(self.total_rights(local_id.as_slice(), now))
    }
}

/// Queries.
impl<N: Deref<Target: Context>> Escrow<N> {
    /// Returns whether the type of the document has stocks, and this node moves their units.
    pub(crate) fn may_have_stock(&self) -> bool {
        CAN_BE_MEMBER && self.doc().gains_rights() && self.view().config.move_rights
    }

    /// Returns whether a peer gets units without a request. They never go from a store to a node without one.
    pub(super) fn is_eligible(&self, peer: &Peer) -> bool {
        let is_as_durable = !peer.updates.is_volatile() || self.node.durable().is_none();
        peer.is_live()
            && peer.is_member()
            && peer.capabilities.accepts_updates
            && !peer.escrow.is_withheld
            && is_as_durable
    }

    /// Returns whether a peer has updates that this node lacks, or may still take a share of a delivery.
    fn awaits_update_of(&self, peer: &Peer) -> bool {
        peer.updates.ahead_by(self.view().state.held()) > 0 || self.awaits_share_of(&peer.name)
    }

    pub(in crate::proto) fn is_handing_over_stock(&self) -> bool {
        self.may_have_stock() && self.moves_rights() && self.state().is_leaving()
    }

    /// Returns whether all `linked` hosts have responded, and no peer accepts the units of this node.
    pub(in crate::proto) fn has_no_recipient(&self, linked: &[String]) -> bool {
        // If a peer takes shares, this node has already transferred all units except those of a keyed delivery. These
        // follow after their release, so the caller must keep waiting.
        linked.iter().all(|name| self.has_responded(name))
            && !self.view().peers.values().any(|peer| self.is_eligible(peer) && peer.escrow.writer.is_some())
    }

    /// Returns whether a live peer with this name has sent its replica id, or exchanges no rights.
    fn has_responded(&self, name: &str) -> bool {
        let mut peers = self.view().peers.values().filter(|peer| peer.is_live() && peer.name == name);
        peers.any(|peer| peer.escrow.writer.is_some() || !peer.escrow.is_enabled)
    }
}
