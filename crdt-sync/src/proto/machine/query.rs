//! Read-only queries about the machine, and the read barrier `catch_up`.
//!
//! Only `catch_up` and `catch_up_with` have side effects. They queue a request for the version vector of each selected
//! member, and mark its link as urgent. The caller must send the machine's output and poll again.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::{Doc, PnCounter};
use siphasher::sip::SipHasher24;

use super::Machine;
use crate::proto::config::{CAN_BE_MEMBER, Config};
use crate::proto::peer::handshake::Phase;
use crate::proto::peer::queue::Message;
use crate::proto::peer::{Peer, Role};
use crate::proto::peer_id::PeerId;
use crate::proto::status::{AbsentPeer, PeerState, PeerStatus, Status};
use crate::proto::time::Now;
use crate::proto::token::Token;
use crate::proto::wire::vector;

/// The memory of a machine with a few peers and without data, in bytes.
const BASE_MEMORY: usize = 8 << 10;

/// A connected member from which a joining node can get its first data.
pub(crate) struct Source<'a> {
    pub(crate) id: PeerId,
    /// `None` until its whole version vector has arrived.
    pub(crate) updates: Option<&'a CausalContext>,
    /// Whether its hello announced that it has the complete data of its cluster.
    pub(crate) is_complete: bool,
}

impl Machine {
    pub(crate) fn vector(&self) -> &CausalContext {
        self.state.applied()
    }

    pub(crate) fn held(&self) -> &CausalContext {
        self.state.held()
    }

    pub(crate) fn fingerprint(&self) -> u128 {
        self.state.doc().fingerprint()
    }

    /// Returns a hash of the version vector and the state. Equal documents have equal hashes.
    pub(crate) fn state_hash(&self) -> u64 {
        state_hash(self.state.applied(), self.fingerprint())
    }

    /// Returns the state hash of a document without updates. It is the same for all types.
    pub(crate) fn empty_state_hash() -> u64 {
        state_hash(&CausalContext::default(), Doc::<PnCounter>::default().fingerprint())
    }

    /// Returns whether the document can be evicted: the store has everything, and nothing depends on this machine.
    /// Escrow rights depend on it if the store does not list the incarnations that hold them.
    pub(crate) fn can_evict(&self) -> bool {
        let is_busy = self.state.is_frozen() || self.state.is_saving() || self.escrow().blocks_eviction();
        let has_state = self.disk.as_ref().is_some_and(|disk| !disk.lacks_transfer(self.state.generation()));
        let is_stored = has_state && self.is_stored() && self.roster.is_saved();
        !is_busy && self.peers.is_empty() && is_stored
    }

    /// Returns whether the document has bounded counters, even if their rights move only by hand.
    pub(crate) fn has_rights(&self) -> bool {
        self.state.doc().has_rights()
    }

    /// Returns about how much memory the machine takes, in bytes.
    pub(crate) fn memory(&self) -> usize {
        BASE_MEMORY + self.rough_memory() + self.state.doc().heap_bytes()
    }

    /// Returns the part of [`memory`](Self::memory) that is known without reading entries. A document does not count the
    /// content of its strings, so its size in the store stands for that.
    pub(crate) fn rough_memory(&self) -> usize {
        let stored = self.disk.as_ref().map_or(0, |disk| disk.bytes());
        self.state.log().bytes() + self.state.doc().pending_bytes() + stored
    }

    /// Returns whether this node has received everything that one of its peers had.
    pub(crate) fn has_caught_up_with_any(&self) -> bool {
        let held = self.state.held();
        if self.state.has_old_fragment() {
            return false;
        }
        self.peers.values().any(|peer| peer.is_live_with_vector() && peer.updates.ahead_by(held) == 0)
    }

    /// Returns the connected members whose hello has arrived.
    pub(crate) fn sources(&self) -> impl Iterator<Item = Source<'_>> {
        let members = self.peers.iter().filter(|(_, peer)| peer.is_member() && peer.is_live());
        members.map(|(id, peer)| Source {
            id: *id,
            updates: (!peer.vector_follows()).then(|| peer.updates.applied()),
            is_complete: !peer.capabilities.may_be_incomplete && !peer.capabilities.has_no_document,
        })
    }

    /// Returns whether the document has a fragment, or a state transfer is bringing new updates.
    pub(crate) fn awaits_state(&self) -> bool {
        self.state.has_old_fragment() || self.is_receiving()
    }

    /// Returns the status of a peer, and whether this node has all of the peer's updates. Returns `None` until the
    /// peer's version vector has arrived.
    pub(crate) fn sync_status(&self, id: PeerId, now: Duration) -> Option<(PeerStatus, bool)> {
        let peer = self.peers.get(&id).filter(|peer| peer.is_live_with_vector())?;
        let mut status = self.peer_status(id, peer, now);
        if self.shutdown_vector.is_some() {
            status.lag_updates =
                Some(self.updates_to_drain().updates().difference(peer.updates.applied()).len());
        }
        let has_all =
            peer.role == Role::Reader || !self.state.has_old_fragment() && status.missing_updates == Some(0);
        Some((status, has_all))
    }

    /// Returns whether a member's store has these updates. Returns `None` if the peer's version vector has not arrived,
    /// or if the peer does not count as a replica.
    pub(crate) fn has_stored(&self, id: PeerId, updates: &CausalContext) -> Option<bool> {
        let peer = self.peers.get(&id)?;
        let is_replica = peer.is_live_with_vector() && peer.is_member() && peer.capabilities.accepts_updates;
        is_replica.then(|| peer.updates.replicated().is_superset(updates))
    }

    /// Returns whether the stores of this node and of all connected members have all updates.
    pub(crate) fn is_stored_everywhere(&self) -> bool {
        self.is_stored()
            && self.peers.iter().all(|(id, _)| self.has_stored(*id, self.vector()) != Some(false))
    }

    /// Returns whether this node and all connected peers have the same updates, and nothing is under way.
    pub(crate) fn is_settled(&self) -> bool {
        let is_busy = self.state.is_frozen()
            || self.state.has_old_fragment()
            || self.receiver.running().is_some()
            || self.escrow.needs_rebalance() && !self.peers.is_empty()
            || self.stability.is_running();
        !is_busy
            && self.state.outgoing_transfers().is_empty()
            && self.peers.values().all(|peer| self.is_in_sync_with(peer))
    }

    /// Returns whether neither side has data that the other one needs.
    fn is_in_sync_with(&self, peer: &Peer) -> bool {
        let has_sent_all =
            !peer.capabilities.accepts_updates || self.state.missing(peer.updates.applied()).is_empty();
        let has_received_all = peer.role == Role::Reader || peer.updates.ahead_by(self.state.held()) == 0;
        peer.is_live_with_vector() && has_sent_all && has_received_all && !peer.transfers.diverged
    }

    pub(crate) fn is_frozen(&self) -> bool {
        self.state.is_frozen()
    }

    pub(crate) fn has_old_fragment(&self) -> bool {
        self.state.has_old_fragment()
    }

    /// Returns whether the document has a fragment of version 0.1.4 whose rest no connected member has.
    pub(crate) fn is_stuck(&self) -> bool {
        if !self.has_old_fragment() {
            return false;
        }
        let mut members = self.peers.values().filter(|peer| peer.is_member());
        members.all(|peer| peer.is_live() && peer.updates.ahead_by(self.state.held()) == 0)
    }

    pub(crate) fn pause(&self, peer: PeerId, now: Now) -> Option<Duration> {
        self.peers.get(&peer)?.meter.pause(now.mono)
    }

    pub(crate) fn token(&self) -> Token {
        Token::new(self.state.applied().clone())
    }

    pub(crate) fn covers(&self, token: &Token) -> bool {
        self.state.applied().is_superset(token.updates())
    }

    pub(crate) fn durable(&self) -> Option<&CausalContext> {
        self.disk.as_ref()?.durable().map(AsRef::as_ref)
    }

    pub(crate) fn is_stored(&self) -> bool {
        !self.is_converting() && self.disk.as_ref().is_none_or(|disk| disk.holds(self.state.held()))
    }

    pub(crate) fn covers_durably(&self, token: &Token) -> bool {
        !self.is_converting() && self.durable().is_some_and(|durable| durable.is_superset(token.updates()))
    }

    pub(crate) fn replicas_covering(&self, token: &Token) -> usize {
        let live = self.peers.values().filter(|peer| peer.is_live() && peer.is_member());
        let covering = live.filter(|peer| peer.updates.replicated().is_superset(token.updates()));
        let mut names = BTreeSet::new();
        covering.filter(|peer| names.insert(peer.name.as_str())).count()
    }

    /// Returns whether a connected member has applied these updates. Its store may still lack them.
    pub(crate) fn is_received(&self, token: &Token) -> bool {
        let mut members = self.peers.values().filter(|peer| peer.is_live() && peer.is_member());
        members.any(|peer| peer.updates.applied().is_superset(token.updates()))
    }

    /// Returns the maximum number of other nodes whose acks can count at the same time.
    pub(crate) fn max_acking_peers(&self) -> usize {
        if self.config.few_links { self.config.dial_limit() } else { self.config.max_peers }
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    pub(crate) fn status(&self) -> Status {
        self.status_at(self.now)
    }

    /// Returns the status at this time, which may be later than the last input.
    pub(crate) fn status_at(&self, now: Duration) -> Status {
        let (held, held_bytes) = self.state.deferred_usage();
        Status {
            replica: self.state.replica(),
            updates: self.state.applied().len(),
            durable: self.durable().map(CausalContext::len),
            replicas: self.state.applied().replicas(),
            log_len: self.state.log().len(),
            log_bytes: self.state.log().bytes(),
            unreadable: self.state.doc().unreadable_len(),
            hidden_records: self.hidden_records,
            partial: self.awaits_state(),
            store_cloned: self.escrow().is_store_cloned(),
            stranded_rights: self.escrow.stranded_rights(),
            frozen: self.state.is_frozen(),
            held,
            held_bytes,
            receiving_walk: self.receiver.running(),
            donor_walks: self.state.outgoing_transfers().len(),
            limits: self.limits_in_use(),
            peers: self.peer_statuses(|peer| peer.is_member(), now),
            guests: self.peer_statuses(|peer| !peer.is_member(), now),
            absent: if CAN_BE_MEMBER { self.absent_peers(now) } else { Vec::new() },
            blockers: self.blockers(),
            counters: self.counters,
        }
    }

    fn peer_statuses(&self, include: impl Fn(&Peer) -> bool, now: Duration) -> Vec<PeerStatus> {
        let peers = self.peers.iter().filter(|(_, peer)| include(peer));
        peers.map(|(id, peer)| self.peer_status(*id, peer, now)).collect()
    }

    fn absent_peers(&self, now: Duration) -> Vec<AbsentPeer> {
        let connected: BTreeSet<&str> = self
            .peers
            .values()
            .filter(|peer| peer.is_hello_accepted())
            .map(|peer| peer.name.as_str())
            .collect();
        // With few links, links to running members end all the time. These members get everything from others.
        let is_unreachable = |name: &str| !self.config.few_links || !self.members.is_reachable(name);
        self.absent.lags(
            |name| !connected.contains(name) && is_unreachable(name),
            self.state.local_updates(),
            now,
        )
    }

    fn peer_status(&self, id: PeerId, peer: &Peer, now: Duration) -> PeerStatus {
        let state = match peer.phase {
            Phase::Greeting { .. } => PeerState::Greeting,
            Phase::Live { .. } if peer.gap => PeerState::Reconciling,
            Phase::Live { .. } => PeerState::Live,
            Phase::Failed { .. } => PeerState::Failed,
        };
        let live = peer.is_live_with_vector();
        let applied = peer.updates.applied();
        let lag_updates = live.then(|| self.state.missing(applied).len());
        let lacking = self.state.log().lag(applied, peer.acked, lag_updates.unwrap_or(0));
        PeerStatus {
            peer: id,
            name: peer.name.clone(),
            state,
            lag_updates,
            lag_bytes: (live && state == PeerState::Live).then_some(lacking.bytes),
            lag: lacking.since.map(|since| now.saturating_sub(since)),
            missing_updates: live.then(|| peer.updates.ahead_by(self.state.held())),
            partial: peer.partial,
            too_large: peer.too_large_chunk.or(peer.too_large).map(|large| large.size),
        }
    }
}

fn state_hash(updates: &CausalContext, fingerprint: u128) -> u64 {
    let mut hasher = SipHasher24::new();
    hasher.write_u64(vector::hash(updates));
    hasher.write_u128(fingerprint);
    hasher.finish()
}

impl Machine {
    /// A read barrier. Requests the version vector of the member `only`, or of each connected member, once. `requests`
    /// keeps the request ids between calls. Returns whether all have responded, and this node has their updates.
    pub(crate) fn catch_up(&mut self, only: Option<&str>, requests: &mut BTreeMap<PeerId, u64>) -> bool {
        let is_selected = |peer: &Peer| only.is_none_or(|name| peer.name == name);
        let is_linked =
            only.is_none() || self.peers.values().any(|peer| peer.is_member() && is_selected(peer));
        self.catch_up_with(is_selected, requests) && is_linked
    }

    /// Like `catch_up`, for the connected members that `is_selected` accepts.
    pub(super) fn catch_up_with(
        &mut self,
        is_selected: impl Fn(&Peer) -> bool,
        requests: &mut BTreeMap<PeerId, u64>,
    ) -> bool {
        let mut has_all = !self.state.has_old_fragment();
        for (id, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.is_member() && is_selected(peer)) {
            peer.mark_urgent(self.now);
            if !peer.is_live() {
                has_all = false;
                continue;
            }
            let request = *requests.entry(*id).or_insert_with(|| {
                peer.queue.add(Message::RequestVector);
                peer.updates.next_request_id()
            });
            has_all &= peer.updates.has_responded(request) && peer.updates.ahead_by(self.state.held()) == 0;
        }
        has_all
    }
}
