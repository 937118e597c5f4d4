//! Rights of bounded counters: requests, grants, and the handover before the node leaves.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use crdt_core::view::Rights;
use crdt_core::{Dot, ReplicaId};
use rand::Rng;

use super::state::{LATE_PAUSE, Leaving};
use super::{Context, Escrow, ViewMut};
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::document::Drawn;
use crate::proto::error::{PeerError, UpdateError};
use crate::proto::frame::MOVES_RIGHTS;
use crate::proto::membership::stability::{NEXT, RETRY};
use crate::proto::peer::Peer;
use crate::proto::peer::queue::Message;
use crate::proto::peer_id::PeerId;
use crate::proto::rights::{CounterPath, Levels, MAX_WANTS, Want, gift, plan, transfer_bytes};
use crate::proto::time::Now;

impl<N: DerefMut<Target: Context>> Escrow<N> {
    pub(in crate::proto) fn leave(&mut self, now: Now) {
        // With a store, the next incarnation takes over the rights.
        if self.moves_rights() && self.state().inherited.is_none() {
            self.begin_to_leave(Leaving::ToAnybody, now);
        }
    }

    pub(super) fn begin_to_leave(&mut self, leaving: Leaving, now: Now) {
        self.state_mut().leaving = Some(leaving);
        self.announce();
        self.hand_over_rights(now);
    }

    /// Cancels the handover. Rights that were already transferred stay with their recipients.
    pub(in crate::proto) fn stay(&mut self) {
        if self.state_mut().leaving.take().is_some() {
            self.announce();
        }
    }

    /// Gives all rights to a peer, because this host forgets the document. Returns `false` if no other host has it.
    pub(crate) fn give_up(&mut self, now: Now) -> bool {
        self.node.set_time(now);
        let is_shared = self.moves_rights() && self.view().roster.others().next().is_some();
        if is_shared {
            self.inherit_all(now);
            self.begin_to_leave(Leaving::ToAnybody, now);
        }
        is_shared
    }

    /// Enables the exchange of rights if the peer's hello has the feature. A node needs a replica id to
    /// receive rights, so this creates one if it has not written yet.
    pub(super) fn agree_on_rights(&mut self, id: PeerId, theirs: u64, now: Now) {
        if self.features() & theirs & MOVES_RIGHTS == 0 {
            return;
        }
        let takes_rights = self.takes_rights();
        if takes_rights {
            self.node.ready_writer(now);
        }
        if let Some(peer) = self.node.view_mut().peers.get_mut(&id) {
            peer.share.agreed = true;
            peer.queue.set(Message::Writer, takes_rights);
        }
    }

    /// Announces the replica id of this incarnation to peers, and whether the node is leaving.
    pub(in crate::proto) fn announce(&mut self) {
        if !self.takes_rights() {
            return;
        }
        for peer in self.node.view_mut().peers.values_mut().filter(|peer| peer.share.agreed) {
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
        let peer = self.node.view_mut().peers.get_mut(&id).filter(|peer| peer.share.agreed);
        let peer = peer.ok_or(PeerError::Unexpected { frame: "writer" })?;
        peer.share.writer = Some(writer);
        peer.share.leaving = leaving;
        // A handover can take several attempts. The peer would hand back a share in each.
        peer.share.is_withheld |= leaving;
        peer.share.brings_earlier = true;
        self.state_mut().may_be_uneven |= self.may_have_stock();
        self.state_mut().share_at =
            self.state().share_at.min(now.mono.saturating_add(self.view().config.rights_pause));
        self.state_mut().grown = true;
        self.state_mut().expect_late(now);
        self.state_mut().look_again();
        Ok(())
    }
}

/// A sentinel for a counter whose rights an edit transferred. Any other value is the number of missing rights.
pub(super) const TRANSFER: u64 = u64::MAX;
/// One check adds up the rights of at most this many members, because each sum reads the whole counter.
const SUMMED: usize = 32;
/// One check requests connections to at most this many members.
const VISITED: usize = 4;

/// Requests for rights.
impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Records the counters at which a local write spent or lacked rights, and requests more if needed.
    pub(super) fn drew(&mut self, mut drawn: Vec<Drawn>, now: Now) {
        if !drawn.is_empty() {
            self.await_durable();
            drawn.retain(|(_, lacking)| *lacking != TRANSFER);
        }
        if drawn.is_empty() || !self.moves_rights() || self.state().is_leaving() {
            return;
        }
        // An edit reports its counters in arbitrary order. Sorting keeps the requests deterministic.
        drawn.sort_unstable();
        self.note_shortage(&mut drawn, now);
        let longest = self.longest_place();
        for (place, lacking) in drawn {
            if place.len() <= longest {
                self.state_mut().drew(place, lacking);
            }
        }
        self.ask_for_rights(now);
    }

    /// Returns whether a write lacked more rights than the peers could give, since the last call.
    pub(crate) fn take_lack_of_peers(&mut self) -> bool {
        std::mem::take(&mut self.state_mut().lacks_peers)
    }

    /// Checks the next batch of queued counters, and requests rights for those that run low.
    pub(super) fn ask_for_rights(&mut self, now: Now) {
        let ViewMut { escrow, config, .. } = self.node.view_mut();
        let pause = config.rights_pause;
        let looked = escrow.look(config.rights_batch, now.mono, pause);
        let short = looked.iter().filter(|looked| looked.lacking(u128::MAX) > 0);
        if !self.has_running_clone() {
            self.inherit_at(short.map(|looked| &looked.place[..]).collect(), now);
        }
        if looked.is_empty() {
            return;
        }
        let Some(own) = self.replica() else { return };
        let places = looked.iter().map(|looked| &looked.place[..]).collect();
        let holders = self.holders();
        let may_visit = self.view().config.few_links && looked.iter().any(|looked| looked.lacking(0) > 0);
        let unlinked = if may_visit { self.unlinked_members(&holders) } else { Vec::new() };
        let mut asked = Vec::new();
        let mut awaits_release = None;
        let mut lacks_peers = false;
        // This edit only reads the rights. It fails on a frozen node, which then requests nothing.
        let _ = self.edit_rights(places, now, &mut |at, rights| {
            let held = held(&rights.holders(), own);
            let lacking = looked[at].lacking(held);
            if rights.held_back() > 0 {
                awaits_release = awaits_release.max(Some(lacking > 0));
            }
            lacks_peers |= lacking > 0 && !can_cover(rights, lacking, &holders);
            let far = members_to_visit(rights, lacking, &holders, &unlinked);
            asked.push((at, (held, lacking), peers_to_ask(rights, own, lacking, &holders), far));
        });
        if let Some(is_awaited) = awaits_release {
            // Only a stability round releases held units.
            self.node.check_stability_within(if is_awaited { NEXT } else { RETRY }, now);
        }
        self.state_mut().lacks_peers |= lacks_peers;
        for (at, (held, lacking), asked, far) in asked {
            let place = &looked[at].place;
            for name in far {
                self.node.view_mut().members.seek(name, now.mono);
            }
            if lacking == 0 {
                self.state_mut().suffices(place);
            } else {
                self.state_mut().lacks(place, held.saturating_add(lacking.into()), now.mono);
            }
            let allowances = asked.iter().filter_map(|(id, _)| Some(self.view().peers.get(id)?.allowance()));
            if let Some(allowance) = allowances.max() {
                self.state_mut().asked(place, now.mono + allowance, pause);
            }
            for (peer, levels) in asked {
                self.want(peer, Want { levels, place: place.clone() });
            }
        }
    }

    /// Returns the running members without a link for rights requests, with their ids. The list begins with a random
    /// one, so that nodes dial different members. It is empty while enough dials are in progress.
    fn unlinked_members(&mut self, holders: &BTreeMap<ReplicaId, PeerId>) -> Vec<(String, Vec<ReplicaId>)> {
        let ViewMut { roster, members, rng, .. } = self.node.view_mut();
        let running = roster.ids_of_others().filter(|(name, _)| members.is_here(name));
        let unlinked = running.filter(|(_, ids)| !ids.iter().any(|id| holders.contains_key(id)));
        let (sought, mut others): (Vec<_>, Vec<_>) = unlinked.partition(|(name, _)| members.is_sought(name));
        if sought.len() >= 2 * VISITED || others.is_empty() {
            return Vec::new();
        }
        let first = rng.next_u32() as usize % others.len();
        others.rotate_left(first);
        others.into_iter().map(|(name, ids)| (name.to_owned(), ids.iter().copied().collect())).collect()
    }

    /// Adds a counter to the next request to a peer. Skips a peer that is so slow that its request is full.
    fn want(&mut self, peer: PeerId, want: Want) {
        let ViewMut { peers, counters, .. } = self.node.view_mut();
        let Some(peer) = peers.get_mut(&peer) else { return };
        peer.queue.wants.retain(|other| other.place != want.place);
        if peer.queue.wants.len() < MAX_WANTS {
            peer.queue.wants.push(want);
            counters.rights_asked += 1;
        }
    }
}

/// Grants of rights.
impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Processes a peer's request for rights.
    pub(in crate::proto) fn handle_wants(
        &mut self,
        id: PeerId,
        wants: Vec<(Levels, &[u8])>,
        now: Now,
    ) -> Result<(), PeerError> {
        if !CAN_BE_MEMBER || self.view().peers.get(&id).is_none_or(|peer| !peer.share.agreed) {
            return Err(PeerError::Unexpected { frame: "want" });
        }
        let allowed = self.longest_place();
        for (_, place) in &wants {
            if place.len() > allowed {
                let found = place.len() as u64;
                let allowed = allowed as u64;
                return Err(PeerError::LimitExceeded { limit: "max_update_bytes", found, allowed });
            }
            let checked = self.doc().check_place(place, &self.view().config.update_limits());
            checked.map_err(|error| PeerError::undecodable(None, &error))?;
        }
        let wants = wants.into_iter().map(|(levels, place)| (levels, place.to_vec())).collect();
        let ViewMut { escrow, config, .. } = self.node.view_mut();
        escrow.requested(id, wants, config.max_frame);
        self.give_rights(now);
        Ok(())
    }

    /// Grants the next batch of queued requests, all in one update.
    ///
    /// If two nodes lack the same rights and ask each other, the one with the lower id gets them. Otherwise
    /// they would swap them forever.
    pub(super) fn give_rights(&mut self, now: Now) {
        let room = self.transfer_room();
        let ViewMut { escrow, config, .. } = self.node.view_mut();
        let served = escrow.serve((config.rights_batch, room), now.mono, config.rights_pause);
        if served.is_empty() {
            return;
        }
        let Some(own) = self.replica() else { return };
        let named = served.into_iter().filter_map(|(peer, levels, place)| {
            // The request of a leaving peer is outdated. That peer can stop before it has handed the rights back.
            let to = self
                .view()
                .peers
                .get(&peer)
                .filter(|peer| peer.is_live() && !peer.share.leaving)?
                .share
                .writer?;
            let keeps = own < to && self.state().is_lacking(&place, now.mono);
            if keeps { None } else { Some((to, levels, place)) }
        });
        let named: Vec<(ReplicaId, Levels, CounterPath)> = named.collect();
        let places = named.iter().map(|(_, _, place)| &place[..]).collect();
        self.transfer(places, now, &mut |at, rights| {
            let (to, levels, _) = &named[at];
            let holders = rights.holders();
            rights.give(*to, gift(held(&holders, own), held(&holders, *to), *levels).into());
        });
    }

    /// Hands over all rights to the peer with the oldest connection that is not leaving.
    fn hand_over_rights(&mut self, now: Now) {
        self.state_mut().grown = false;
        let takers = self.holders().into_iter().filter(|(_, peer)| self.may_take_handover(*peer));
        let Some((heir, _)) = takers.min_by_key(|(_, peer)| *peer) else { return };
        let Some(own) = self.replica() else { return };
        self.give_each(own, now, &mut |rights| {
            rights.give(heir, u128::MAX);
        });
    }

    /// Calls `give` for each counter for which this incarnation has rights.
    pub(super) fn give_each(&mut self, own: ReplicaId, now: Now, give: &mut dyn FnMut(&dyn Rights)) {
        let places = self.places_of(&[own]);
        for fitting in self.in_updates(&places) {
            let fitting = fitting.iter().map(|place| &place[..]).collect();
            self.transfer(fitting, now, &mut |_, rights| give(rights));
        }
    }

    /// Returns the total rights of these sorted ids, over all counters.
    pub(super) fn rights_together(&mut self, ids: &[ReplicaId], now: Now) -> u128 {
        let places = self.places_of(ids);
        let mut sum = 0u128;
        self.read_rights(&places, now, &mut |_, rights| sum = sum.saturating_add(rights.together(ids)));
        sum
    }

    /// Reads the rights of these counters. A frozen node reads none.
    pub(super) fn read_rights(&mut self, places: &[CounterPath], now: Now, each: EachRights<'_>) {
        if !places.is_empty() {
            // Nothing is written, so an error only means that `each` was not called.
            let _ = self.edit_rights(places.iter().map(|place| &place[..]).collect(), now, each);
        }
    }

    /// Repeats the handover or takeover of rights if the document may have new ones.
    pub(super) fn hand_on_rights(&mut self, now: Now) {
        if !CAN_BE_MEMBER || !self.state().grown {
            return;
        }
        if self.state().is_leaving() {
            self.hand_over_rights(now);
            return;
        }
        let has_clones = self.has_clones();
        let pause = if has_clones { self.pause_beside_clones() } else { LATE_PAUSE };
        let ViewMut { escrow, peers, state, .. } = self.node.view_mut();
        let Some(inherited) = &mut escrow.inherited else { return };
        // On a slow link, the updates that a peer had at its hello can arrive arbitrarily late.
        if has_clones || inherited.awaits_release || peers.values().any(is_catching_up) {
            for peer in peers.values_mut().filter(|peer| peer.share.brings_earlier) {
                peer.share.brings_earlier = peer.holdings.beyond(state.held()) > 0;
            }
            inherited.expect_late(now.mono);
        }
        if inherited.looks_for_late(now.mono, pause) {
            escrow.grown = false;
            if has_clones {
                self.share_with_clones(now);
            } else {
                self.inherit_all(now);
            }
        }
    }

    /// Holds back the last update, which moved or spent rights, until the store has it.
    ///
    /// Otherwise a crash could lose an update that a peer has, and the next incarnation would take over the same rights
    /// again. If no takeover can follow from this store, the update need not wait.
    pub(super) fn await_durable(&mut self) {
        let may_return = self.state().inherited.is_some()
            || self.state().lists_later
            || !self.state().retirements.is_empty();
        if may_return {
            self.node.store_before_sending();
        }
    }

    /// Writes an update that moves rights. The caller has checked that it fits. Peers ask again for rights
    /// that they did not get.
    pub(super) fn transfer(&mut self, places: Vec<&[u8]>, now: Now, give: EachRights<'_>) {
        if let Ok(Some(_)) = self.edit_rights(places, now, give) {
            self.node.view_mut().counters.rights_given += 1;
            self.await_durable();
        }
    }

    /// Edits the rights of these counters. `each` receives the index of the counter.
    pub(super) fn edit_rights(
        &mut self,
        places: Vec<&[u8]>,
        now: Now,
        each: EachRights<'_>,
    ) -> Result<Option<Dot>, UpdateError> {
        self.node.begin_write(now)?;
        let ViewMut { state, config, .. } = self.node.view_mut();
        let (doc, writer) = state.writing();
        let drawn = doc.edit_rights(writer, &places, &config.update_limits(), each);
        self.node.finish_write(drawn, now)
    }
}

/// Edits the rights of one of several counters, given by its index.
type EachRights<'a> = &'a mut dyn FnMut(usize, &dyn Rights);

/// Returns whether a member may still send updates that it had at its hello.
fn is_catching_up(peer: &Peer) -> bool {
    peer.is_member() && peer.share.brings_earlier
}

/// Plans the requests to peers for one counter, at which this node is short of `lacking` rights.
fn peers_to_ask(
    rights: &dyn Rights,
    own: ReplicaId,
    lacking: u64,
    peers: &BTreeMap<ReplicaId, PeerId>,
) -> Vec<(PeerId, Levels)> {
    let holders = rights.holders();
    let others = peers.iter().map(|(writer, peer)| (*peer, held(&holders, *writer)));
    plan(held(&holders, own), lacking, others.collect())
}

/// Returns some of these members that have rights, if the linked peers have fewer than this node lacks.
///
/// Ids of earlier incarnations still show the rights that were taken over. So only the sum of all ids of a member counts.
fn members_to_visit<'a>(
    rights: &dyn Rights,
    lacking: u64,
    peers: &BTreeMap<ReplicaId, PeerId>,
    unlinked: &'a [(String, Vec<ReplicaId>)],
) -> Vec<&'a String> {
    if lacking == 0 || unlinked.is_empty() || can_cover(rights, lacking, peers) {
        return Vec::new();
    }
    let holders = rights.holders();
    let possible = unlinked.iter().filter(|(_, ids)| ids.iter().any(|id| held(&holders, *id) > 0));
    let certain = possible.take(SUMMED).filter(|(_, ids)| rights.together(ids) > 0);
    certain.take(VISITED).map(|(name, _)| name).collect()
}

/// Returns whether the linked peers together have this many rights.
fn can_cover(rights: &dyn Rights, lacking: u64, peers: &BTreeMap<ReplicaId, PeerId>) -> bool {
    let holders = rights.holders();
    peers.keys().fold(0u128, |sum, id| sum.saturating_add(held(&holders, *id))) >= lacking.into()
}

/// Returns how many rights a replica has, according to the list of all holders.
pub(super) fn held(holders: &[(ReplicaId, u128)], of: ReplicaId) -> u128 {
    holders.binary_search_by_key(&of, |(id, _)| *id).map_or(0, |at| holders[at].1)
}

impl<N: DerefMut<Target: Context>> Escrow<N> {
    /// Announces a replica id to peers when the document gets its first rights, and schedules rebalancing.
    pub(super) fn gain_rights(&mut self, now: Now) {
        let has_rights = self.doc().gains_rights() && self.takes_rights();
        self.state_mut().may_be_uneven = has_rights;
        let had_rights = std::mem::replace(&mut self.state_mut().has_gained, has_rights);
        if has_rights && !had_rights {
            self.node.ready_writer(now);
            self.list_ids();
            self.announce();
        }
    }
}

/// Queries.
impl<N: Deref<Target: Context>> Escrow<N> {
    /// Returns `false` while a leaving node would lose its rights, and a peer has yet to announce an id to receive
    /// them.
    pub(crate) fn has_left(&self) -> bool {
        if self.state().leaving != Some(Leaving::ToAnybody) {
            return true;
        }
        let mut agreed = self.view().peers.values().filter(|peer| peer.is_live() && peer.share.agreed);
        agreed.all(|peer| peer.share.writer.is_some()) || !self.holds_rights()
    }

    /// Returns whether this node is the successor of a retired member, and has yet to take over its rights.
    pub(crate) fn awaits_rights(&self) -> bool {
        self.moves_rights() && !self.view().roster.retirements().is_empty()
    }

    pub(crate) fn holds_rights(&self) -> bool {
        self.replica().is_some_and(|own| !self.doc().rights_of(own).is_empty())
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
    pub(super) fn holders(&self) -> BTreeMap<ReplicaId, PeerId> {
        let mut holders = BTreeMap::new();
        let own = self.replica();
        for (id, peer) in self.view().peers.iter().filter(|(_, peer)| peer.is_live() && !peer.share.leaving) {
            if let Some(writer) = peer.share.writer.filter(|writer| Some(*writer) != own) {
                holders.entry(writer).or_insert(*id);
            }
        }
        holders
    }

    /// Returns the maximum length of a counter's path. With a longer one, a transfer might not fit into an
    /// update.
    pub(super) fn longest_place(&self) -> usize {
        self.view().config.max_update_bytes / 2
    }

    /// Returns whether a peer may get the rights of this node, which is leaving.
    fn may_take_handover(&self, id: PeerId) -> bool {
        self.state().leaving == Some(Leaving::ToAnybody)
            || self.view().peers.get(&id).is_some_and(|peer| self.takes_share(peer))
    }

    /// Returns the counters for which one of these ids has rights that can move, sorted.
    pub(super) fn places_of(&self, ids: &[ReplicaId]) -> Vec<CounterPath> {
        let doc = self.doc();
        let longest = self.longest_place();
        let mut places: Vec<CounterPath> = ids.iter().flat_map(|id| doc.rights_of(*id)).collect();
        places.retain(|place| place.len() <= longest);
        places.sort_unstable();
        places.dedup();
        places
    }

    /// Splits the counters into batches whose transfers fit into one update each.
    pub(super) fn in_updates<'a>(&self, mut left: &'a [CounterPath]) -> Vec<&'a [CounterPath]> {
        let mut updates = Vec::new();
        while !left.is_empty() {
            let mut room = self.transfer_room();
            let mut count = 0;
            for place in left {
                room = room.saturating_sub(transfer_bytes(place.len()));
                if room == 0 {
                    break;
                }
                count += 1;
            }
            let (fitting, rest) = left.split_at(count.max(1));
            updates.push(fitting);
            left = rest;
        }
        updates
    }

    /// Returns the space for transfers in one update, in bytes.
    fn transfer_room(&self) -> usize {
        self.view().config.max_update_bytes - 128
    }

    /// Returns whether the store must list this incarnation before it writes the next batch.
    pub(crate) fn needs_listing(&self) -> bool {
        self.state().lists_later && self.doc().has_rights()
    }

    /// Returns whether peers may transfer rights to this incarnation.
    pub(super) fn takes_rights(&self) -> bool {
        self.moves_rights() && !self.state().lists_later
    }
}
