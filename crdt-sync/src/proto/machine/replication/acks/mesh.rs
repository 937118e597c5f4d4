//! Ack aggregation in a large full mesh, so that each receiver's cost does not grow with the cluster.
//!
//! Each node must know which updates each peer has, for forwarding, lag metrics, replica counts and causal stability.
//! If each receiver sends its ack to all others, one write takes N² frames. In a mesh, the writer collects the acks
//! instead:
//!
//! 1. The writer sends its update to each peer.
//! 2. A peer acknowledges the update only to its sender.
//! 3. When all acks have arrived, the writer *confirms* the update to each peer, with a checksum of the *reporters*,
//!    the nodes that acknowledged it. A second round does the same for durability.
//!
//! A confirmation only relays acks, so it is as reliable as they are. Correctness does not depend on its arrival:
//!
//! | scenario | handling |
//! |---|---|
//! | a peer hangs | a round has a deadline, and later rounds do not wait for that peer |
//! | an ack misses its round | the writer repeats the round, once nearly all late acks have arrived |
//! | over a quarter of the acks miss their round | the writer withholds the confirmation, which would add to the overload; a later one covers these updates too |
//! | the writer has no link to a member, or crashes | a node queries each peer whose confirmation is overdue, and forwards the missing updates |
//! | all confirmations are late, because the machines are busy | a node queries one peer at a time, more only if responses show missing updates, and less often for each peer that lags |
//! | a peer is slow, and the writer has queued its update | a response permits one copy, and further ones only after its ack; a duplicate [pauses](crate::proto::peer::relay) copies and queries |
//! | the writer is a client, or outside the mesh | a node that gets its updates directly confirms them if it forwards them, and otherwise acknowledges them to all |
//! | a caller waits for replication | the *save* frame makes a peer acknowledge these updates directly |
//!
//! # Timing
//!
//! By default, a round ends after 265 ms, and a confirmation is overdue after 630 ms. Both times grow by the round-trip time of the
//! slowest link, by at most one second. The writer withholds a confirmation only if more than four acks are late, and under
//! continuous writes it still confirms every ten seconds. It repeats a round when 15 of 16 late peers have acknowledged.
//!
//! Every 100 ms, a node queries one random peer whose confirmation is overdue. If the response lacks waiting updates, the node
//! queries four more peers. If more than four links are paused or await a response, the whole mesh is overloaded. The node then
//! spaces its queries by 100 ms per such link, so that duplicates do not grow with the cluster size.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crdt_core::ReplicaId;
use crdt_core::clock::CausalContext;
use rand::RngExt;

use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::error::PeerError;
use crate::proto::frame::{AckLevel, CONFIRMS, Confirmation, Frame, IncarnationTag, Reporters, checksum};
use crate::proto::machine::replication::push::PushInputs;
use crate::proto::machine::{Content, Machine};
use crate::proto::peer::Peer;
use crate::proto::peer::known_updates::PeerUpdates;
use crate::proto::peer::mesh_link::MeshLink;
use crate::proto::peer::queue::{MeshNotice, Message};
use crate::proto::peer_id::PeerId;
use crate::proto::wire::vector::{self, Run};

/// With fewer links, direct acks cost about as much, and arrive sooner.
const MIN_LINKS: usize = 5;

/// Sparse networks have about eight links for each node. With this many, an engine without a member list assumes a mesh.
const DENSE_LINKS: usize = 12;

/// Most named documents go idle after a few updates, too few to justify the *mesh* frames.
const MIN_UPDATES: u64 = 4;

const LEVELS: [AckLevel; 2] = [AckLevel::Applied, AckLevel::Stored];

/// The longest round of each level, on fast links.
const ROUND_TIMES: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(3)];

/// The longest time without a confirmation while many acks are late. The healthy peers need to learn each other's
/// progress.
const MAX_WITHHELD: Duration = Duration::from_secs(10);

/// A repeated round starts without one in this many late peers, because some may never acknowledge.
const STRAGGLERS: usize = 16;

/// The maximum time that one slow link adds to the timeouts of the whole mesh.
const MAX_TIMEOUT_MARGIN: Duration = Duration::from_secs(1);

/// If a response lacks an overdue update, this many more peers are queried, because this node may be its only source.
const FAN_OUT: usize = 4;

/// The interval between two queries of a node about overdue updates.
const QUERY_INTERVAL: Duration = Duration::from_millis(100);

/// The state of a node that is in a mesh.
#[derive(Debug, Default)]
pub(in crate::proto::machine::replication) struct Mesh {
    rounds: [Rounds; 2],
    /// The inputs of push at the last search for ready peers.
    pub(in crate::proto::machine::replication) push_inputs: Option<PushInputs>,
    /// Whether this node has new updates that nobody confirms.
    acks_to_all: bool,
    /// The time of the next search for overdue confirmations.
    check_at: Option<Duration>,
    /// The time of the last query during an overload.
    last_query_at: Duration,
}

/// The confirmations of one level.
#[derive(Debug, Default)]
struct Rounds {
    /// The writers with updates for the next round.
    next: BTreeSet<ReplicaId>,
    open: Option<Round>,
    /// The result of the last round. It has all updates of its writers, so a slow link can skip earlier results.
    last: Option<(CausalContext, Arc<Reporters>)>,
    /// The number of late acks to await before the last round is repeated. Each repeat costs a frame for each peer.
    acks_until_repeat: usize,
    withheld_since: Option<Duration>,
}

/// One round of collecting acks for a set of updates.
#[derive(Debug)]
struct Round {
    updates: CausalContext,
    deadline: Duration,
    /// One peer whose ack was missing at the last check. Until that ack arrives, a frame needs no scan of the other
    /// peers.
    awaited: Option<PeerId>,
}

/// Entering and leaving a mesh.
impl Machine {
    /// Returns the feature flag for the hello to a member.
    pub(in crate::proto::machine) fn mesh_features(&self) -> u64 {
        let delays_relay = !self.config.relay_delay.is_zero() && !self.config.few_links;
        if CAN_BE_MEMBER && delays_relay && self.content != Content::NoDocument { CONFIRMS } else { 0 }
    }

    /// Enters or leaves the mesh after a change of the links or the members.
    pub(in crate::proto::machine) fn review_mesh(&mut self) {
        let is_inside = self.has_mesh();
        if is_inside == self.replication.is_in_mesh() {
            return;
        }
        self.replication.mesh.replace(is_inside.then(Box::default));
        for peer in self.peers.values_mut().filter(|peer| peer.capabilities.tag.is_some()) {
            peer.queue.add_mesh_notice(MeshNotice::Membership);
            update_mesh_link(peer, is_inside, self.now);
        }
        self.watch_confirmations();
    }

    fn has_mesh(&self) -> bool {
        let is_busy = self.counters.applied + self.counters.writes >= MIN_UPDATES;
        let links = self
            .peers
            .values()
            .filter(|peer| peer.capabilities.tag.is_some() && (is_busy || !peer.is_substream))
            .count();
        if self.mesh_features() == 0 || links < MIN_LINKS {
            return false;
        }
        if self.members.is_enabled() {
            return 2 * links > self.members.reachable().count();
        }
        links >= DENSE_LINKS || self.roster.is_enabled() && 4 * links > 3 * self.roster.others().count()
    }

    pub(in crate::proto::machine) fn handle_mesh(
        &mut self,
        id: PeerId,
        is_inside: bool,
        needs_reporters: bool,
    ) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.is_in_mesh = is_inside;
        self.members.set_in_mesh(id, is_inside);
        update_mesh_link(peer, self.replication.is_in_mesh(), self.now);
        if needs_reporters && let Some(link) = &mut peer.mesh {
            link.sent_reporters = Some(Arc::default());
            peer.queue.confirmations = [true; 2];
        }
        self.watch_confirmations();
    }

    /// Returns whether a change must shorten the anti-entropy interval. In a mesh, a missing confirmation shows a loss
    /// sooner.
    pub(in crate::proto::machine) fn needs_exchange(&self) -> bool {
        !self.replication.is_in_mesh() || self.peers.active().any(|(_, peer)| peer.mesh.is_none())
    }

    fn mesh_peers(&self) -> impl Iterator<Item = &Peer> {
        self.peers.values().filter(|peer| peer.mesh_link().is_some())
    }

    /// Returns the round-trip time of the slowest link, up to a limit.
    fn mesh_timeout_margin(&self) -> Duration {
        self.mesh_peers().map(Peer::round_trip).max().unwrap_or_default().min(MAX_TIMEOUT_MARGIN)
    }
}

/// Makes a link part of the mesh exactly if both sides are in it. Each change triggers a full ack.
fn update_mesh_link(peer: &mut Peer, is_inside: bool, now: Duration) {
    let is_part = is_inside && peer.is_in_mesh;
    if is_part != peer.mesh.is_some() {
        peer.mesh = is_part.then(|| Box::new(MeshLink { responded_at: now, ..MeshLink::default() }));
        peer.queue.add(Message::Applied);
        peer.queue.add(Message::Durable);
    }
}

/// The receiver's side.
impl Machine {
    /// Decides which peers get the ack for updates that `from` has sent.
    pub(in crate::proto::machine) fn route_ack(&mut self, from: PeerId, run: Run) {
        if !self.replication.is_in_mesh() {
            return;
        }
        if let Some(link) = self.peers.get_mut(&from).and_then(|peer| peer.mesh.as_mut()) {
            run.add_to(&mut link.awaited);
            // The sender of a duplicate needs an ack too.
            self.schedule_ack();
            return;
        }
        let forwarding = self.mesh_peers().filter(|peer| peer.relay.forwards(run.id)).count();
        if 2 * forwarding > self.mesh_peers().count() {
            self.confirm_soon(run.id);
            return;
        }
        for link in self.peers.values_mut().filter_map(|peer| peer.mesh.as_mut()) {
            run.add_to(&mut link.awaited);
        }
    }

    /// Makes the next ack a full one that goes to every peer.
    pub(in crate::proto::machine) fn ack_to_all(&mut self) {
        if let Some(mesh) = self.replication.mesh.get_mut() {
            mesh.acks_to_all = true;
        }
    }

    pub(super) fn take_ack_to_all(&mut self) -> bool {
        self.replication.mesh.get_mut().is_some_and(|mesh| std::mem::take(&mut mesh.acks_to_all))
    }

    /// Records the confirmed updates as acknowledged by each reporter.
    pub(in crate::proto::machine) fn handle_confirmation(
        &mut self,
        id: PeerId,
        theirs: &Confirmation,
    ) -> Result<(), PeerError> {
        let Some(reporters) = self.resolve_reporters(id, theirs) else { return Ok(()) };
        vector::check_limit(reporters.len() as u64, "max_members", self.config.max_members as u64)?;
        // The limit reads the whole vectors of each reporter, which would cost N² for each frame. Whole histories of known
        // writers add at most one run each, and the limit has room for that.
        let held = self.state.held();
        let needs_limit =
            theirs.updates.iter().any(|(writer, seqs)| seqs.len() < seqs.max() || held.max(writer) == 0);
        for peer in self.peers.values_mut() {
            if !peer.capabilities.tag.is_some_and(|tag| reporters.contains(&tag)) {
                continue;
            }
            peer.updates.mark_applied(&theirs.updates);
            if theirs.level == AckLevel::Stored {
                peer.updates.mark_durable(&theirs.updates);
            }
            if needs_limit {
                peer.updates.limit(held, self.config.max_runs);
            }
            peer.after_confirmation(self.state.log(), self.now);
        }
        if let Some(link) = self.peers.get_mut(&id).and_then(|peer| peer.mesh.as_mut()) {
            link.received_reporters = reporters;
        }
        Ok(())
    }

    /// Resolves the reporters of a confirmation. If no known set matches its checksum, requests the list from the peer.
    fn resolve_reporters(&mut self, id: PeerId, theirs: &Confirmation) -> Option<Reporters> {
        let if_matching =
            |reporters: Reporters| (checksum(&reporters) == theirs.checksum).then_some(reporters);
        let changed = &self.peers.get(&id)?.mesh_link()?.received_reporters ^ &theirs.changes;
        // The first confirmation on a link lists nobody, because both sides usually have the same peers.
        let linked = self
            .mesh_peers()
            .filter_map(|peer| peer.capabilities.tag)
            .chain([IncarnationTag::from_nonce(self.nonce)]);
        let reporters = if_matching(changed)
            .or_else(|| if_matching(theirs.changes.clone()))
            .or_else(|| if_matching(linked.collect()));
        if reporters.is_none() {
            self.peers.get_mut(&id)?.queue.add_mesh_notice(MeshNotice::NeedsReporters);
        }
        reporters
    }

    /// Returns the age at which an update is overdue on fast links. It can have waited for the end of an earlier round.
    pub(in crate::proto::machine) fn confirmation_time(&self) -> Duration {
        (2 * (ROUND_TIMES[0] + self.config.ack_delay) + QUERY_INTERVAL).max(self.config.relay_delay)
    }

    /// Makes sure that a search for overdue confirmations follows.
    fn watch_confirmations(&mut self) {
        if let Some(check_at) = self.replication.mesh.get().map(|mesh| mesh.check_at) {
            let at = self.now.saturating_add(self.confirmation_time());
            self.check_confirmations_at(Some(check_at.map_or(at, |earlier| earlier.min(at))));
        }
    }

    fn check_confirmations_at(&mut self, at: Option<Duration>) {
        if let Some(mesh) = self.replication.mesh.get_mut() {
            mesh.check_at = at;
        }
    }

    /// Handles a peer's vector response. If the peer lacks an overdue update of another writer, queries more peers.
    pub(in crate::proto::machine) fn mesh_after_response(&mut self, id: PeerId) {
        let Some(peer) = self.peers.get_mut(&id).filter(|peer| peer.is_cluster_link()) else { return };
        let first_lacking = self.state.log().get(peer.acked()).map(|(update, _)| update);
        let Some(link) = &mut peer.mesh else { return };
        link.responded_at = self.now;
        // From now on, the peer sends its durable acks unprompted.
        link.unstored = None;
        let may_forward = peer.relay.probe(self.now);
        if let Some((asked_at, update)) = link.queried_at.take().zip(first_lacking)
            && may_forward
            && !update.is_local
            && update.applied_at + self.confirmation_time() <= asked_at
        {
            self.query_overdue(FAN_OUT);
        }
    }

    pub(in crate::proto::machine) fn mesh_due(&self) -> Option<Duration> {
        let mesh = self.replication.mesh.get()?;
        let deadlines = mesh.rounds.iter().filter_map(|rounds| Some(rounds.open.as_ref()?.deadline));
        deadlines.chain(mesh.check_at).min()
    }

    pub(in crate::proto::machine) fn mesh_after_timeout(&mut self) {
        self.advance_rounds();
        if self.replication.mesh.get().and_then(|mesh| mesh.check_at).is_some_and(|at| at <= self.now) {
            self.query_overdue(1);
        }
    }

    /// Queries up to `limit` peers whose confirmation is overdue. The choice is random, so that the nodes together soon
    /// reach each peer.
    fn query_overdue(&mut self, limit: usize) {
        let now = self.now;
        let limit = self.take_query_budget(limit);
        let held = self.state.held();
        let timeout = self.confirmation_time() + self.mesh_timeout_margin();
        let log = self.state.log();
        let mut candidates: Vec<_> = self
            .peers
            .values_mut()
            .filter_map(|peer| Some((peer.query_due(log, held, timeout, now)?, peer)))
            .collect();
        let next = candidates.iter().map(|(due, _)| (now + QUERY_INTERVAL).max(*due)).min();
        candidates.retain(|(due, _)| *due <= now);
        for _ in 0..limit.min(candidates.len()) {
            let (_, peer) =
                candidates.swap_remove(self.rng.random_range(0..candidates.len() as u64) as usize);
            peer.queue.add(Message::RequestVector);
            peer.mesh.as_mut().expect("only a link of the mesh has such questions").queried_at = Some(now);
        }
        self.check_confirmations_at(next);
    }

    /// Returns whether many peers lag, and [`query_overdue`](Self::query_overdue) will get to this one.
    pub(in crate::proto::machine) fn is_overdue_in_overload(&self, id: PeerId) -> bool {
        let is_overdue =
            |peer: &Peer| peer.mesh_link().is_some() && !peer.gap && peer.acked() < self.state.log().end();
        self.replication.mesh.get().is_some_and(|mesh| mesh.check_at.is_some())
            && self.peers.get(&id).is_some_and(is_overdue)
            && self.mesh_peers().filter(|peer| lags(peer, self.now)).count() > FAN_OUT
    }

    /// Returns how many queries may be sent now, up to `limit`. If many peers lag, the whole mesh is overloaded, and
    /// each query would cost a duplicate.
    fn take_query_budget(&mut self, limit: usize) -> usize {
        let lagging = self.mesh_peers().filter(|peer| lags(peer, self.now)).count();
        if lagging <= FAN_OUT {
            return limit;
        }
        let Some(mesh) = self.replication.mesh.get_mut() else { return limit };
        if self.now < mesh.last_query_at + QUERY_INTERVAL * lagging as u32 {
            return 0;
        }
        mesh.last_query_at = self.now;
        1
    }
}

/// The writer's side.
impl Machine {
    /// Handles new updates, and schedules a confirmation for local ones.
    pub(in crate::proto::machine) fn mesh_after_change(&mut self) {
        if !self.replication.is_in_mesh() {
            return;
        }
        self.watch_confirmations();
        let log = self.state.log();
        if let Some((update, _)) = log.get(log.end().saturating_sub(1)).filter(|(update, _)| update.is_local)
        {
            self.confirm_soon(update.id.replica);
        }
    }

    /// Repeats the last round, once enough of the acks that missed it have arrived.
    pub(in crate::proto::machine) fn mesh_after_ack(&mut self, id: PeerId, level: AckLevel) {
        self.watch_confirmations();

        let Some(peer) = self.peers.get_mut(&id) else { return };
        let Some((link, mesh)) = peer.mesh.as_mut().zip(self.replication.mesh.get_mut()) else { return };
        link.is_silent = false;
        let Rounds {
            next,
            open: None,
            last: Some((updates, reporters)),
            acks_until_repeat: reports_until_repeat,
            ..
        } = &mut mesh.rounds[level as usize]
        else {
            return;
        };
        if link.has_missed[level as usize] && has_acked(&peer.updates, updates, level) {
            debug_assert!(peer.capabilities.tag.is_some_and(|tag| !reporters.contains(&tag)));
            link.has_missed[level as usize] = false;
            *reports_until_repeat = reports_until_repeat.saturating_sub(1);
            if *reports_until_repeat > 0 {
                return;
            }
            next.extend(updates.iter().map(|(writer, _)| writer));
            // The repeated round waits for the other late peers. Otherwise each of them would cause a further round.
            for link in self.peers.values_mut().filter_map(|peer| peer.mesh.as_mut()) {
                link.is_silent = false;
            }
        }
    }

    fn confirm_soon(&mut self, writer: ReplicaId) {
        let has_stores =
            self.durable().is_some() || self.mesh_peers().any(|peer| !peer.updates.is_volatile());
        let Some(Mesh { rounds: [applied, stored], .. }) = self.replication.mesh.get_mut() else { return };
        applied.next.insert(writer);
        if has_stores {
            stored.next.insert(writer);
        }
    }

    /// Ends each round that is complete or too old, and begins the next one.
    pub(in crate::proto::machine) fn advance_rounds(&mut self) {
        let Some(mut mesh) = self.replication.mesh.replace(None) else { return };
        for level in LEVELS {
            let rounds = &mut mesh.rounds[level as usize];
            self.end_round(rounds, level);
            if rounds.open.is_none() && !rounds.next.is_empty() {
                if let Some((withheld, _)) = &rounds.last
                    && rounds.withheld_since.is_some()
                {
                    rounds.next.extend(withheld.iter().map(|(writer, _)| writer));
                }
                let updates =
                    vector::select_writers(self.state.held(), std::mem::take(&mut rounds.next).into_iter());
                let time = ROUND_TIMES[level as usize] + self.config.ack_delay + self.mesh_timeout_margin();
                rounds.open = Some(Round { updates, deadline: self.now.saturating_add(time), awaited: None });
                self.end_round(rounds, level);
            }
        }
        self.replication.mesh.replace(Some(mesh));
    }

    /// Ends the open round if it is complete or has timed out, and queues its confirmation.
    fn end_round(&mut self, rounds: &mut Rounds, level: AckLevel) {
        let Some(Round { updates, deadline, awaited }) = &mut rounds.open else { return };
        let has_locally =
            level == AckLevel::Applied || self.durable().is_none_or(|durable| durable.is_superset(updates));
        if self.now < *deadline {
            if !has_locally
                || awaited
                    .and_then(|id| self.peers.get(&id))
                    .is_some_and(|peer| is_awaited(peer, updates, level))
            {
                return;
            }
            // The last peer gets each update last, so this search is rarely repeated.
            *awaited =
                self.peers.iter().rfind(|(_, peer)| is_awaited(peer, updates, level)).map(|(id, _)| *id);
            if awaited.is_some() {
                return;
            }
        }
        let late = self.mesh_peers().filter(|peer| !has_acked(&peer.updates, updates, level)).count();
        rounds.acks_until_repeat = late - late.div_ceil(STRAGGLERS);
        let is_withheld = late > FAN_OUT.max(self.mesh_peers().count() / 4)
            && self.now < *rounds.withheld_since.get_or_insert(self.now) + MAX_WITHHELD;
        if !is_withheld {
            rounds.withheld_since = None;
        }
        let mut reporters = Reporters::new();
        if has_locally {
            reporters.insert(IncarnationTag::from_nonce(self.nonce));
        }
        for peer in self.peers.values_mut() {
            let is_reporter = has_acked(&peer.updates, updates, level);
            let Some(link) = &mut peer.mesh else { continue };
            link.has_missed[level as usize] = !is_reporter;
            link.is_silent |= !is_reporter && level == AckLevel::Applied;
            if is_reporter && let Some(tag) = peer.capabilities.tag {
                reporters.insert(tag);
            }
            peer.queue.confirmations[level as usize] |= !is_withheld;
        }
        rounds.last = rounds.open.take().map(|round| (round.updates, Arc::new(reporters)));
    }

    /// Returns the next frame *mesh* or *confirm* for a peer.
    pub(in crate::proto::machine) fn mesh_frame(&mut self, id: PeerId) -> Option<Vec<u8>> {
        let peer = self.peers.get_mut(&id).filter(|peer| peer.is_cluster_link())?;
        if let Some(notice) = peer.queue.take_mesh_notice() {
            let needs_reporters = notice == MeshNotice::NeedsReporters;
            return Some(Frame::Mesh { is_inside: self.replication.is_in_mesh(), needs_reporters }.encode());
        }
        LEVELS.into_iter().find_map(|level| {
            if !std::mem::take(&mut peer.queue.confirmations[level as usize]) {
                return None;
            }
            let (updates, reporters) = self.replication.mesh.get()?.rounds[level as usize].last.as_ref()?;
            let earlier = peer.mesh.as_mut()?.sent_reporters.replace(reporters.clone());
            let changes = earlier.map(|earlier| &*earlier ^ &**reporters).unwrap_or_default();
            let confirmation =
                Confirmation { level, checksum: checksum(reporters), changes, updates: updates.clone() };
            Some(Frame::Confirm(confirmation).encode())
        })
    }
}

/// Returns whether a peer has a backlog, or an overdue response or ack.
fn lags(peer: &Peer, now: Duration) -> bool {
    // If a query counted before its response is due, a fan-out would look like an overload, and so stop itself.
    let queried_at = peer.mesh_link().and_then(|link| link.queried_at);
    let is_response_due = queried_at.is_none_or(|at| at + QUERY_INTERVAL <= now);
    peer.relay.is_paused()
        || peer.updates.has_open_request() && is_response_due
        || peer.mesh_link().is_some_and(|link| link.is_silent)
}

/// Returns whether a round must wait for this peer's ack.
fn is_awaited(peer: &Peer, updates: &CausalContext, level: AckLevel) -> bool {
    peer.mesh_link().is_some_and(|link| !link.is_silent) && !has_acked(&peer.updates, updates, level)
}

fn has_acked(holdings: &PeerUpdates, updates: &CausalContext, level: AckLevel) -> bool {
    match level {
        AckLevel::Applied => holdings.applied().is_superset(updates),
        AckLevel::Stored => holdings.replicated().is_superset(updates),
    }
}
