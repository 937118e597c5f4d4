//! Rights of bounded counters: requests, grants, and the handover before the node leaves.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use crdt_core::view::Rights;
use crdt_core::{Dot, ReplicaId};
use rand::Rng;

use super::state::{LATE_SCAN_INTERVAL, Leaving};
use super::{Change, Context, Escrow, ViewMut};
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::document::RightsDemand;
use crate::proto::error::{PeerError, UpdateError};
use crate::proto::frame::MOVES_RIGHTS;
use crate::proto::membership::stability::{BATCH_INTERVAL, POLL_INTERVAL};
use crate::proto::peer::Peer;
use crate::proto::peer::queue::Message;
use crate::proto::peer_id::PeerId;
use crate::proto::rights::{
    CounterPath, Levels, MAX_RIGHTS_REQUESTS, RightsRequest, grant_amount, plan, transfer_bytes,
};
use crate::proto::time::Now;

impl<N: DerefMut<Target: Context>> Escrow<N> {
    pub(in crate::proto) fn leave(&mut self, now: Now) {
        // With a store, the next incarnation takes over the rights.
        if self.moves_rights() && self.state().inherited.is_none() {
            self.begin_handover(Leaving::ToAnyPeer, now);
        }
    }

    pub(super) fn begin_handover(&mut self, leaving: Leaving, now: Now) {
        self.state_mut().leaving = Some(leaving);
        self.announce();
        self.hand_over_rights(now);
    }

    /// Cancels the handover. Rights that were already transferred stay with their recipients.
    pub(in crate::proto) fn cancel_leave(&mut self) {
        if self.state_mut().leaving.take().is_some() {
            self.announce();
        }
    }

    /// Gives all rights to a peer, because this host forgets the document. Returns `false` if no other host has it.
    pub(crate) fn relinquish_rights(&mut self, now: Now) -> bool {
        self.node.set_time(now);
        let is_shared = self.moves_rights() && self.view().roster.others().next().is_some();
        if is_shared {
            self.take_over_predecessors(now);
            self.begin_handover(Leaving::ToAnyPeer, now);
        }
        is_shared
    }

    /// Enables the exchange of rights if the peer's hello has the feature. A node needs a replica id to
    /// receive rights, so this creates one if it has not written yet.
    pub(super) fn negotiate(&mut self, id: PeerId, peer_features: u64, now: Now) {
        if self.features() & peer_features & MOVES_RIGHTS == 0 {
            return;
        }
        let accepts_rights = self.accepts_rights();
        if accepts_rights {
            self.node.ensure_writer(now);
        }
        if let Some(peer) = self.node.view_mut().peers.get_mut(&id) {
            peer.escrow.is_enabled = true;
            peer.queue.set(Message::Writer, accepts_rights);
        }
    }

    /// Announces the replica id of this incarnation to peers, and whether the node is leaving.
    pub(in crate::proto) fn announce(&mut self) {
        if !self.accepts_rights() {
            return;
        }
        for peer in self.node.view_mut().peers.values_mut().filter(|peer| peer.escrow.is_enabled) {
            peer.queue.add(Message::Writer);
        }
    }

    /// Records the replica id under which a peer writes.
    pub(in crate::proto) fn handle_writer(
        &mut self,
        id: PeerId,
        (writer, leaving): (ReplicaId, bool),
        now: Now,
    ) -> Result<(), PeerError> {
        let peer = self.node.view_mut().peers.get_mut(&id).filter(|peer| peer.escrow.is_enabled);
        let peer = peer.ok_or(PeerError::Unexpected { frame: "writer" })?;
        peer.escrow.writer = Some(writer);
        peer.escrow.leaving = leaving;
        // A handover can take several attempts. The peer would hand back a share in each.
        peer.escrow.is_withheld |= leaving;
        peer.escrow.may_have_old_grants = true;
        self.state_mut().needs_rebalance |= self.may_have_stock();
        self.state_mut().next_rebalance_at =
            self.state().next_rebalance_at.min(now.mono.saturating_add(self.view().config.rights_pause));
        self.state_mut().has_changed = true;
        self.state_mut().expect_late_transfers(now);
        self.state_mut().recheck_deficits();
        Ok(())
    }
}

/// A sentinel for a counter whose rights an edit transferred. Any other value is the number of missing rights.
pub(super) const TRANSFER: u64 = u64::MAX;
/// One check adds up the rights of at most this many members, because each sum reads the whole counter.
const MAX_SUMMED_MEMBERS: usize = 32;
/// One check requests connections to at most this many members.
const MAX_DIALS: usize = 4;

/// Requests for rights.
impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Records the counters at which a local write spent or lacked rights, and requests more if needed.
    pub(super) fn handle_usage(&mut self, mut demands: Vec<RightsDemand>, now: Now) {
        if !demands.is_empty() {
            self.withhold_until_durable();
            demands.retain(|(_, lacking)| *lacking != TRANSFER);
        }
        if demands.is_empty() || !self.moves_rights() || self.state().is_leaving() {
            return;
        }
        // An edit reports its counters in arbitrary order. Sorting keeps the requests deterministic.
        demands.sort_unstable();
        self.record_shortage(&mut demands, now);
        let max_len = self.max_path_len();
        for (path, lacking) in demands {
            if path.len() <= max_len {
                self.state_mut().record_usage(path, lacking);
            }
        }
        self.request_rights(now);
    }

    /// Returns whether a write lacked more rights than the peers could give, since the last call.
    pub(crate) fn take_needs_peers(&mut self) -> bool {
        std::mem::take(&mut self.state_mut().lacks_peers)
    }

    /// Checks the next batch of queued counters, and requests rights for those that run low.
    pub(super) fn request_rights(&mut self, now: Now) {
        let ViewMut { escrow, config, .. } = self.node.view_mut();
        let interval = config.rights_pause;
        let checks = escrow.take_due_checks(config.rights_batch, now.mono, interval);
        let exhausted = checks.iter().filter(|check| check.lacking(u128::MAX) > 0);
        if !self.has_running_clone() {
            self.take_over_at(exhausted.map(|check| &check.path[..]).collect(), now);
        }
        if checks.is_empty() {
            return;
        }
        let Some(local_id) = self.replica() else { return };
        let paths = checks.iter().map(|check| &check.path[..]).collect();
        let writers = self.peer_writers();
        let may_dial = self.view().config.few_links && checks.iter().any(|check| check.lacking(0) > 0);
        let unlinked = if may_dial { self.unlinked_members(&writers) } else { Vec::new() };
        let mut plans = Vec::new();
        let mut awaits_release = None;
        let mut lacks_peers = false;
        // This edit only reads the rights. It fails on a frozen node, which then requests nothing.
        let _ = self.edit_rights(paths, now, &mut |index, rights| {
            let held = balance_of(&rights.holders(), local_id);
            let lacking = checks[index].lacking(held);
            if rights.held_back() > 0 {
                awaits_release = awaits_release.max(Some(lacking > 0));
            }
            lacks_peers |= lacking > 0 && !can_cover(rights, lacking, &writers);
            let to_dial = members_to_dial(rights, lacking, &writers, &unlinked);
            plans.push((index, (held, lacking), plan_requests(rights, local_id, lacking, &writers), to_dial));
        });
        if let Some(is_awaited) = awaits_release {
            // Only a stability round releases held units.
            self.node.check_stability_within(if is_awaited { BATCH_INTERVAL } else { POLL_INTERVAL }, now);
        }
        self.state_mut().lacks_peers |= lacks_peers;
        for (index, (held, lacking), requests, to_dial) in plans {
            let path = &checks[index].path;
            for name in to_dial {
                self.node.view_mut().members.request_link(name, now.mono);
            }
            if lacking == 0 {
                self.state_mut().clear_deficit(path);
            } else {
                self.state_mut().record_deficit(path, held.saturating_add(lacking.into()), now.mono);
            }
            let allowances =
                requests.iter().filter_map(|(id, _)| Some(self.view().peers.get(id)?.timeout_margin()));
            if let Some(allowance) = allowances.max() {
                self.state_mut().mark_requested(path, now.mono + allowance, interval);
            }
            for (peer, levels) in requests {
                self.queue_request(peer, RightsRequest { levels, path: path.clone() });
            }
        }
    }

    /// Returns the running members without a link for rights requests, with their ids. The list begins with a random
    /// one, so that nodes dial different members. It is empty while enough dials are in progress.
    fn unlinked_members(&mut self, writers: &BTreeMap<ReplicaId, PeerId>) -> Vec<(String, Vec<ReplicaId>)> {
        let ViewMut { roster, members, rng, .. } = self.node.view_mut();
        let running = roster.ids_of_others().filter(|(name, _)| members.is_reachable(name));
        let unlinked = running.filter(|(_, ids)| !ids.iter().any(|id| writers.contains_key(id)));
        let (dialling, mut others): (Vec<_>, Vec<_>) =
            unlinked.partition(|(name, _)| members.is_link_requested(name));
        if dialling.len() >= 2 * MAX_DIALS || others.is_empty() {
            return Vec::new();
        }
        let first = rng.next_u32() as usize % others.len();
        others.rotate_left(first);
        others.into_iter().map(|(name, ids)| (name.to_owned(), ids.iter().copied().collect())).collect()
    }

    /// Adds a counter to the next request to a peer. Skips a peer that is so slow that its request is full.
    fn queue_request(&mut self, peer: PeerId, want: RightsRequest) {
        let ViewMut { peers, counters, .. } = self.node.view_mut();
        let Some(peer) = peers.get_mut(&peer) else { return };
        peer.queue.rights_requests.retain(|other| other.path != want.path);
        if peer.queue.rights_requests.len() < MAX_RIGHTS_REQUESTS {
            peer.queue.rights_requests.push(want);
            counters.rights_asked += 1;
        }
    }
}

/// Grants of rights.
impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Processes a peer's request for rights.
    pub(in crate::proto) fn handle_rights_requests(
        &mut self,
        id: PeerId,
        wants: Vec<(Levels, &[u8])>,
        now: Now,
    ) -> Result<(), PeerError> {
        if !self.view().peers.get(&id).is_some_and(|peer| peer.is_cluster_link() && peer.escrow.is_enabled) {
            return Err(PeerError::Unexpected { frame: "want" });
        }
        let allowed = self.max_path_len();
        for (_, path) in &wants {
            if path.len() > allowed {
                let found = path.len() as u64;
                let allowed = allowed as u64;
                return Err(PeerError::LimitExceeded { limit: "max_update_bytes", found, allowed });
            }
            let validated = self.doc().check_counter_path(path, &self.view().config.update_limits());
            validated.map_err(|error| PeerError::undecodable(None, &error))?;
        }
        let wants = wants.into_iter().map(|(levels, path)| (levels, path.to_vec())).collect();
        let ViewMut { escrow, config, .. } = self.node.view_mut();
        escrow.enqueue_requests(id, wants, config.max_frame);
        self.grant_rights(now);
        Ok(())
    }

    /// Grants the next batch of queued requests, all in one update.
    ///
    /// If two nodes lack the same rights and ask each other, the one with the lower id gets them. Otherwise
    /// they would swap them forever.
    pub(super) fn grant_rights(&mut self, now: Now) {
        let capacity = self.transfer_capacity();
        let ViewMut { escrow, config, .. } = self.node.view_mut();
        let requests =
            escrow.take_due_requests((config.rights_batch, capacity), now.mono, config.rights_pause);
        if requests.is_empty() {
            return;
        }
        let Some(local_id) = self.replica() else { return };
        let grants = requests.into_iter().filter_map(|(peer, levels, path)| {
            // The request of a leaving peer is outdated. That peer can stop before it has handed the rights back.
            let recipient = self
                .view()
                .peers
                .get(&peer)
                .filter(|peer| peer.is_live() && !peer.escrow.leaving)?
                .escrow
                .writer?;
            let has_priority = local_id < recipient && self.state().has_rights_in_flight(&path, now.mono);
            if has_priority { None } else { Some((recipient, levels, path)) }
        });
        let grants: Vec<(ReplicaId, Levels, CounterPath)> = grants.collect();
        let paths = grants.iter().map(|(_, _, path)| &path[..]).collect();
        self.transfer(paths, now, &mut |index, rights| {
            let (recipient, levels, _) = &grants[index];
            let holders = rights.holders();
            rights.give(
                *recipient,
                grant_amount(balance_of(&holders, local_id), balance_of(&holders, *recipient), *levels)
                    .into(),
            );
        });
    }

    /// Hands over all rights to the peer with the oldest connection that is not leaving.
    fn hand_over_rights(&mut self, now: Now) {
        self.state_mut().has_changed = false;
        let recipients = self.peer_writers().into_iter().filter(|(_, peer)| self.may_take_handover(*peer));
        let Some((successor, _)) = recipients.min_by_key(|(_, peer)| *peer) else { return };
        let Some(local_id) = self.replica() else { return };
        self.transfer_each(local_id, now, &mut |rights| {
            rights.give(successor, u128::MAX);
        });
    }

    /// Calls `give` for each counter for which this incarnation has rights.
    pub(super) fn transfer_each(&mut self, local_id: ReplicaId, now: Now, give: &mut dyn FnMut(&dyn Rights)) {
        let paths = self.counter_paths_of(&[local_id]);
        for batch in self.split_into_batches(&paths) {
            let batch = batch.iter().map(|path| &path[..]).collect();
            self.transfer(batch, now, &mut |_, rights| give(rights));
        }
    }

    /// Returns the total rights of these sorted ids, over all counters.
    pub(super) fn total_rights(&mut self, ids: &[ReplicaId], now: Now) -> u128 {
        let paths = self.counter_paths_of(ids);
        let mut sum = 0u128;
        self.read_rights(&paths, now, &mut |_, rights| sum = sum.saturating_add(rights.together(ids)));
        sum
    }

    /// Reads the rights of these counters. A frozen node reads none.
    pub(super) fn read_rights(&mut self, paths: &[CounterPath], now: Now, each: RightsVisitor<'_>) {
        if !paths.is_empty() {
            // Nothing is written, so an error only means that `each` was not called.
            let _ = self.edit_rights(paths.iter().map(|path| &path[..]).collect(), now, each);
        }
    }

    /// Repeats the handover or takeover of rights if the document may have new ones.
    pub(super) fn move_new_rights(&mut self, now: Now) {
        if !CAN_BE_MEMBER || !self.state().has_changed {
            return;
        }
        if self.state().is_leaving() {
            self.hand_over_rights(now);
            return;
        }
        let has_clones = self.has_clones();
        let interval = if has_clones { self.clone_check_interval() } else { LATE_SCAN_INTERVAL };
        let ViewMut { escrow, peers, state, .. } = self.node.view_mut();
        let Some(inherited) = &mut escrow.inherited else { return };
        // On a slow link, the updates that a peer had at its hello can arrive arbitrarily late.
        if has_clones || inherited.awaits_release || peers.values().any(is_catching_up) {
            for peer in peers.values_mut().filter(|peer| peer.escrow.may_have_old_grants) {
                peer.escrow.may_have_old_grants = peer.updates.ahead_by(state.held()) > 0;
            }
            inherited.expect_late_transfers(now.mono);
        }
        if inherited.poll_late_scan(now.mono, interval) {
            escrow.has_changed = false;
            if has_clones {
                self.reconcile_clones(now);
            } else {
                self.take_over_predecessors(now);
            }
        }
    }

    /// Holds back the last update, which moved or spent rights, until the store has it.
    ///
    /// Otherwise a crash could lose an update that a peer has, and the next incarnation would take over the same rights
    /// again. If no takeover can follow from this store, the update need not wait.
    pub(super) fn withhold_until_durable(&mut self) {
        if self.state().may_be_inherited() {
            self.node.store_before_sending();
        }
    }

    /// Writes an update that moves rights. The caller has checked that it fits. Peers ask again for rights
    /// that they did not get.
    pub(super) fn transfer(&mut self, paths: Vec<&[u8]>, now: Now, give: RightsVisitor<'_>) {
        if let Ok(Some(_)) = self.edit_rights(paths, now, give) {
            self.node.view_mut().counters.rights_given += 1;
        }
    }

    /// Edits the rights of these counters. `each` receives the index of the counter.
    pub(super) fn edit_rights(
        &mut self,
        paths: Vec<&[u8]>,
        now: Now,
        each: RightsVisitor<'_>,
    ) -> Result<Option<Dot>, UpdateError> {
        self.node.begin_write(now)?;
        let ViewMut { state, config, .. } = self.node.view_mut();
        let (doc, writer) = state.doc_and_replica();
        let demands = doc.edit_rights(writer, &paths, &config.update_limits(), each);
        self.node.finish_write(Change::Rights(demands), now)
    }
}

/// Edits the rights of one of several counters, given by its index.
type RightsVisitor<'a> = &'a mut dyn FnMut(usize, &dyn Rights);

/// Returns whether a member may still send updates that it had at its hello.
fn is_catching_up(peer: &Peer) -> bool {
    peer.is_member() && peer.escrow.may_have_old_grants
}

/// Plans the requests to peers for one counter, at which this node is short of `lacking` rights.
fn plan_requests(
    rights: &dyn Rights,
    local_id: ReplicaId,
    lacking: u64,
    peers: &BTreeMap<ReplicaId, PeerId>,
) -> Vec<(PeerId, Levels)> {
    let holders = rights.holders();
    let others = peers.iter().map(|(writer, peer)| (*peer, balance_of(&holders, *writer)));
    plan(balance_of(&holders, local_id), lacking, others.collect())
}

/// Returns some of these members that have rights, if the linked peers have fewer than this node lacks.
///
/// Ids of earlier incarnations still show the rights that were taken over. So only the sum of all ids of a member counts.
fn members_to_dial<'a>(
    rights: &dyn Rights,
    lacking: u64,
    peers: &BTreeMap<ReplicaId, PeerId>,
    unlinked: &'a [(String, Vec<ReplicaId>)],
) -> Vec<&'a String> {
    if lacking == 0 || unlinked.is_empty() || can_cover(rights, lacking, peers) {
        return Vec::new();
    }
    let holders = rights.holders();
    let candidates = unlinked.iter().filter(|(_, ids)| ids.iter().any(|id| balance_of(&holders, *id) > 0));
    let confirmed = candidates.take(MAX_SUMMED_MEMBERS).filter(|(_, ids)| rights.together(ids) > 0);
    confirmed.take(MAX_DIALS).map(|(name, _)| name).collect()
}

/// Returns whether the linked peers together have this many rights.
fn can_cover(rights: &dyn Rights, lacking: u64, peers: &BTreeMap<ReplicaId, PeerId>) -> bool {
    let holders = rights.holders();
    peers.keys().fold(0u128, |sum, id| sum.saturating_add(balance_of(&holders, *id))) >= lacking.into()
}

/// Returns how many rights a replica has, according to the list of all holders.
pub(super) fn balance_of(holders: &[(ReplicaId, u128)], replica: ReplicaId) -> u128 {
    holders.binary_search_by_key(&replica, |(id, _)| *id).map_or(0, |index| holders[index].1)
}

impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Announces a replica id to peers when the document gets its first rights, and schedules rebalancing.
    pub(super) fn detect_first_rights(&mut self, now: Now) {
        let has_rights = self.doc().gains_rights() && self.accepts_rights();
        self.state_mut().needs_rebalance = has_rights;
        let had_rights = std::mem::replace(&mut self.state_mut().has_announced_id, has_rights);
        if has_rights && !had_rights {
            self.node.ensure_writer(now);
            self.register_ids();
            self.announce();
        }
    }
}

/// Queries.
impl<N: Deref<Target: Context>> Escrow<N> {
    /// Returns `false` while a leaving node would lose its rights, and a peer has yet to announce an id to receive
    /// them.
    pub(crate) fn has_left(&self) -> bool {
        if self.state().leaving != Some(Leaving::ToAnyPeer) {
            return true;
        }
        let mut agreed = self.view().peers.values().filter(|peer| peer.is_live() && peer.escrow.is_enabled);
        agreed.all(|peer| peer.escrow.writer.is_some()) || !self.holds_rights()
    }

    /// Returns whether this node is the successor of a retired member, and has yet to take over its rights.
    pub(crate) fn awaits_rights(&self) -> bool {
        self.moves_rights() && !self.view().roster.retirements().is_empty()
    }

    pub(crate) fn holds_rights(&self) -> bool {
        self.replica().is_some_and(|local_id| !self.doc().rights_of(local_id).is_empty())
    }

    /// Returns whether this incarnation has rights that the next one from its store cannot take over.
    pub(crate) fn would_lose_rights(&self) -> bool {
        self.node.durable().is_some()
            && self.state().inherited.is_none()
            && self.doc().has_rights()
            && self.holds_rights()
    }

    /// Returns whether the document has rights, and this node transfers them automatically.
    pub(crate) fn moves_rights(&self) -> bool {
        CAN_BE_MEMBER && self.doc().has_rights() && self.view().config.move_rights
    }

    /// Returns the feature flags for the hello.
    pub(in crate::proto) fn features(&self) -> u64 {
        if self.moves_rights() || self.may_have_stock() { MOVES_RIGHTS } else { 0 }
    }

    /// Returns the replica ids that can give or take rights, each with its first connection.
    pub(super) fn peer_writers(&self) -> BTreeMap<ReplicaId, PeerId> {
        let mut writers = BTreeMap::new();
        let local_id = self.replica();
        for (id, peer) in self.view().peers.iter().filter(|(_, peer)| peer.is_live() && !peer.escrow.leaving)
        {
            if let Some(writer) = peer.escrow.writer.filter(|writer| Some(*writer) != local_id) {
                writers.entry(writer).or_insert(*id);
            }
        }
        writers
    }

    /// Returns the maximum length of a counter's path. With a longer one, a transfer might not fit into an
    /// update.
    pub(super) fn max_path_len(&self) -> usize {
        self.view().config.max_update_bytes / 2
    }

    /// Returns whether a peer may get the rights of this node, which is leaving.
    fn may_take_handover(&self, id: PeerId) -> bool {
        self.state().leaving == Some(Leaving::ToAnyPeer)
            || self.view().peers.get(&id).is_some_and(|peer| self.is_eligible(peer))
    }

    /// Returns the counters for which one of these ids has rights that can move, sorted.
    pub(super) fn counter_paths_of(&self, ids: &[ReplicaId]) -> Vec<CounterPath> {
        let doc = self.doc();
        let max_len = self.max_path_len();
        let mut paths: Vec<CounterPath> = ids.iter().flat_map(|id| doc.rights_of(*id)).collect();
        paths.retain(|path| path.len() <= max_len);
        paths.sort_unstable();
        paths.dedup();
        paths
    }

    /// Splits the counters into batches whose transfers fit into one update each.
    pub(super) fn split_into_batches<'a>(&self, mut remaining: &'a [CounterPath]) -> Vec<&'a [CounterPath]> {
        let mut updates = Vec::new();
        while !remaining.is_empty() {
            let mut capacity = self.transfer_capacity();
            let mut count = 0;
            for path in remaining {
                capacity = capacity.saturating_sub(transfer_bytes(path.len()));
                if capacity == 0 {
                    break;
                }
                count += 1;
            }
            let (batch, rest) = remaining.split_at(count.max(1));
            updates.push(batch);
            remaining = rest;
        }
        updates
    }

    /// Returns the space for transfers in one update, in bytes.
    fn transfer_capacity(&self) -> usize {
        self.view().config.max_update_bytes - 128
    }

    /// Returns whether the store must list this incarnation before it writes the next batch.
    pub(crate) fn needs_id_registration(&self) -> bool {
        self.state().defers_id_registration && self.doc().has_rights()
    }

    /// Returns whether peers may transfer rights to this incarnation.
    pub(super) fn accepts_rights(&self) -> bool {
        self.moves_rights() && !self.state().defers_id_registration
    }
}
