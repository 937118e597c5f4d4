//! Runs stability rounds, and the garbage collection that follows them (I35).
//!
//! [`crate::proto::membership::stability`] has the invariant, an example and the numbered rules that the comments here
//! cite. A timer drives three phases:
//!
//! 1. **Idle.** The node periodically checks for garbage, and for escrow rights that need a round.
//! 2. **Round.** It takes a snapshot, and polls until all members have agreed.
//! 3. **Collection.** It removes the garbage within the snapshot, one batch per update.
//!
//! A round is not persisted. Abandoning one is safe, because the garbage then stays until the next round.
//! [`blockers`] lists the obstacles to a round, and [`bloat`] estimates the garbage that they keep. [`expiry`] tells
//! when expired keys need a round, and [`absence`] when that round skips members. [`tombstones`] tells when
//! tombstones need one.
//!
//! It uses from later layers: `escrow`, `escrow_mut`, `begin_client_round`, `end_client_round`,
//! `clients_need_stability`, `has_client_receipts`, `collects_receipts`, `stage_receipt_collection`,
//! `remove_conflicting_dots`.

mod absence;
mod bloat;
mod blockers;
mod expiry;
mod tombstones;

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::guest::Ledger;

use self::bloat::Bloat;
use self::expiry::{Expiry, PAGE_DOTS};
use self::tombstones::PagedCount;
use super::{Content, Machine};
use crate::proto::membership::roster::Roster;
use crate::proto::membership::stability::{
    BATCH_INTERVAL, CHECK_INTERVAL, Failover, POLL_INTERVAL, ReplicaHosts, Round, Stable, Watched,
};
use crate::proto::peer::Peer;
use crate::proto::peer::queue::Message;
use crate::proto::peer_id::PeerId;
use crate::proto::status::Blocker;
use crate::proto::time::Now;

/// The check interval grows by this much per live entry, because a check scans the document. Checks then take
/// less than a thousandth of the time.
const INTERVAL_PER_ENTRY: Duration = Duration::from_micros(20);
/// The limit of that growth if keys expire. They must be freed within two minutes of their deadline.
const MAX_GROWTH_WITH_EXPIRY: Duration = Duration::from_secs(15);
/// With few links, a node waits this long for each member, because a round costs a handshake with each.
const INTERVAL_PER_MEMBER: Duration = Duration::from_millis(250);
/// One update removes about this many dots, so that it takes a small part of [`BATCH_INTERVAL`].
const MAX_BATCH_DOTS: usize = 2_048;

/// The garbage collection state of one document. Most engines are idle, so the large parts are boxed.
#[derive(Debug, Default)]
pub(super) struct Stability {
    round: Option<Box<Round>>,
    /// The causally stable dots of the last round, until their tombstones are collected.
    stable: Option<Stable>,
    /// The time of the next check.
    due: Option<Duration>,
    /// The end of the log and the generation at the last check. Set if only a change or a peer can create work for the
    /// next check.
    idle_at: Option<(u64, u64)>,
    /// The unconnected members that blocked the last check. Empty if there was also another kind of blocker.
    missing: Box<[String]>,
    replica_hosts: ReplicaHosts,
    failover: Failover,
    /// Set while the document is large.
    bloat: Option<Box<Bloat>>,
    /// Set from the first check on, if the type has keys that expire.
    expiry: Option<Box<Expiry>>,
    /// Set while the document is too large for a scan in one step.
    tombstones: Option<Box<PagedCount>>,
}

impl Stability {
    pub(super) fn new(roster: &Roster, now: Now) -> Self {
        // Without a roster, a node cannot establish causal stability, so it starts no timer for that.
        Self { due: roster.is_enabled().then(|| now.mono.saturating_add(CHECK_INTERVAL)), ..Self::default() }
    }

    /// Starts the timer for a roster that may lack replica hosts. Each round then asks the host for them.
    pub(super) fn start_with_partial_roster(&mut self, now: Now) {
        self.replica_hosts = ReplicaHosts::Unknown;
        self.due = Some(now.mono.saturating_add(CHECK_INTERVAL));
    }

    /// Returns whether a round, or the garbage collection after it, is in progress.
    pub(super) fn is_running(&self) -> bool {
        self.round.is_some() || self.stable.is_some()
    }
}

impl Machine {
    /// Schedules an early check, because the last blocker may be gone.
    pub(super) fn check_stability_soon(&mut self, now: Now) {
        self.check_stability_within(POLL_INTERVAL, now);
    }

    pub(super) fn check_stability_within(&mut self, delay: Duration, now: Now) {
        let soon = now.mono.saturating_add(delay);
        self.stability.due = self.stability.due.map(|due| due.min(soon));
        self.stability.idle_at = None;
    }

    /// Returns whether the host must supply the [replica hosts](Self::set_replica_hosts) of this document.
    pub(crate) fn needs_replica_hosts(&self) -> bool {
        matches!(self.stability.replica_hosts, ReplicaHosts::Wanted | ReplicaHosts::Named(_))
            || self.has_client_receipts()
    }

    pub(crate) fn set_replica_hosts(&mut self, names: Vec<String>, now: Now) {
        if std::mem::replace(&mut self.stability.replica_hosts, ReplicaHosts::Named(names))
            == ReplicaHosts::Wanted
        {
            self.stability.due = Some(now.mono);
        }
    }

    /// Returns the replica hosts that are not on the roster, or `None` if the replica hosts are unknown.
    fn missing_replica_hosts(&self) -> Option<Vec<String>> {
        match &self.stability.replica_hosts {
            ReplicaHosts::Roster => Some(Vec::new()),
            ReplicaHosts::Unknown | ReplicaHosts::Wanted => None,
            ReplicaHosts::Named(names) => {
                Some(names.iter().filter(|name| !self.roster.has(name)).cloned().collect())
            }
        }
    }

    pub(super) fn check_stability(&mut self, now: Now) {
        if self.stability.due.is_some_and(|due| due <= now.mono) {
            self.stability.idle_at = None;
            self.roster.check_pull(now.mono);
            let mut delay = self.step_stability(now);
            if self.roster.poll_former_names() {
                delay = delay.min(POLL_INTERVAL);
            }
            self.stability.due = Some(now.mono.saturating_add(delay));
        }
    }

    /// Runs one step of the current phase. Returns the time until the next check.
    fn step_stability(&mut self, now: Now) -> Duration {
        if self.state.is_frozen() || self.state.has_old_fragment() {
            return CHECK_INTERVAL;
        }
        if self.content == Content::Readable {
            self.escrow_mut().before_stability_round(now);
            self.remove_conflicting_dots(now);
            self.repeat_repairs(now);
        }
        if let Some(mut stable) = self.stability.stable.take() {
            if !self.collect(&mut stable, now) {
                self.stability.failover = Failover::Idle;
                self.outdate_census();
                // The rights of a retired member need two rounds. Stranded rights may have waited for the store.
                let moves_rights = !self.roster.retirements().is_empty() || self.escrow.is_reclaiming();
                let has_more = moves_rights || self.requests_need_stability();
                return if has_more { POLL_INTERVAL } else { self.stability_interval() };
            }
            self.stability.stable = Some(stable);
            return BATCH_INTERVAL;
        }
        // A new census must not interrupt the count that follows the last one.
        let has_census = self.is_counting_tombstones() || self.count_expired(now);
        if !has_census || !self.count_tombstones(now) {
            return BATCH_INTERVAL;
        }
        self.track_absences(now);
        self.measure_bloat(now);
        // This searches the whole document, so one check does it at most once.
        let found = OnceCell::new();
        let has_garbage =
            |this: &Self| *found.get_or_init(|| this.has_expired_keys(now) || this.has_garbage(None));
        if self.stability.round.is_none() {
            self.watch_collector(has_garbage, now);
        }
        if self.stability.round.is_none() && !self.needs_stability(has_garbage) {
            if self.stability.replica_hosts != ReplicaHosts::Roster {
                self.stability.replica_hosts = ReplicaHosts::Unknown;
                self.stability.idle_at = self.has_no_stability_work().then(|| self.doc_version());
            }
            return self.stability_interval();
        }
        let skipped = self.skipped_members();
        let blockers = self.blockers_except(skipped).into_iter();
        let mut missing: Vec<Option<String>> = blockers
            .filter(|blocker| !matches!(blocker, Blocker::Guests | Blocker::SlowClock { .. }))
            .map(|blocker| match blocker {
                Blocker::Away { name } => Some(name),
                _ => None,
            })
            .collect();
        let Some(keepers) = self.missing_replica_hosts() else {
            self.stability.replica_hosts = ReplicaHosts::Wanted;
            return CHECK_INTERVAL;
        };
        missing.extend(keepers.into_iter().filter(|name| !skipped.contains(name)).map(Some));
        // A quorum is not enough, because any missing member may hold a concurrent write.
        if !missing.is_empty() {
            self.stability.round = None;
            self.stability.missing = missing.into_iter().collect::<Option<_>>().unwrap_or_default();
            return CHECK_INTERVAL;
        }
        self.advance_round(now)
    }

    /// Begins or continues a round that nothing blocks. Returns the time until the next check.
    fn advance_round(&mut self, now: Now) -> Duration {
        let (roster, skipped) = (self.roster.hash(), self.skipped_members().clone());
        let linked = || self.peers.values().filter(|peer| peer.is_live() && peer.is_member());
        // Rules 1 and 4. Earlier responses do not cover a changed roster. A restarted member may have lost a
        // write that it sent to a member that has already agreed, so no response would list that write.
        // A member that has agreed may restart: its earlier writes are all here (rule 3), and any write that it has lost
        // since then follows the snapshot (rule 2).
        self.stability.round.take_if(|round| {
            let has_restarted = |peer: &Peer| {
                !round.agreed.contains(&peer.name)
                    && round.incarnations.get(&peer.name) != Some(&peer.capabilities.incarnation)
            };
            round.roster != roster || round.skipped != skipped || linked().any(has_restarted)
        });
        if self.stability.round.is_none() {
            // The member list overrides the connections. So the round restarts until the list has each new
            // incarnation, and can announce it to the other members (rule 6).
            let from_links = linked().map(|peer| (peer.name.clone(), peer.capabilities.incarnation));
            let listed = self
                .roster
                .others()
                .filter_map(|name| Some((name.to_owned(), self.members.known_incarnation(name)?)));
            let incarnations = from_links.chain(listed).collect();
            self.begin_client_round();
            self.counters.stability_rounds += 1;
            let updates = self.state.applied().clone();
            let round = Round::begin(self.state.doc(), updates, roster, incarnations, skipped, now.mono);
            self.stability.round = Some(Box::new(round));
        }
        self.ask_undecided_members();
        self.dial_pending_members(now);
        let slowest = self.stability.round.as_ref().and_then(|round| round.slowest.clone());
        let is_stored = |updates: &_| self.storage.holds(updates);
        let waits_for_imports = self.waits_for_imports();
        let Some(stable) =
            Round::complete(&mut self.stability.round, &self.roster, waits_for_imports, now, is_stored)
        else {
            return POLL_INTERVAL;
        };
        self.remember_slowest_clock(slowest, now);
        if stable.is_partial() {
            // Escrow rights and client replicas need the agreement of all members.
            self.stability.stable = self.is_collector().then_some(stable);
            return if self.stability.stable.is_some() { BATCH_INTERVAL } else { self.stability_interval() };
        }
        self.escrow_mut().after_stability_round(now);
        self.end_client_round();
        let collects = self.is_collector() || self.collects_receipts() || self.requests_need_stability();
        self.stability.stable = collects.then_some(stable);
        BATCH_INTERVAL
    }

    /// Returns the time of the next check. An unchanged named document without peers needs none.
    pub(super) fn stability_due(&self) -> Option<Duration> {
        let is_idle = self.stability.idle_at == Some(self.doc_version())
            && self.peers.is_empty()
            && self.roster.retirements().is_empty()
            && !self.has_client_receipts();
        if is_idle { None } else { self.stability.due }
    }

    /// Returns whether the document has no work for a round, whatever the members are.
    fn has_no_stability_work(&self) -> bool {
        let doc = self.state.doc();
        let has_requests = doc.json().is_some_and(|json| json.repeats() > 0 || json.has_held_units());
        let has_receipts = self.has_client_receipts() || doc.ledger().is_some_and(Ledger::may_void);
        let has_work = has_requests || has_receipts || doc.has_rights() || self.may_have_deadlines();
        !has_work && self.is_free_of_tombstones()
    }

    fn stability_interval(&self) -> Duration {
        let entries = u32::try_from(self.state.doc().live_len()).unwrap_or(u32::MAX);
        let visited = if self.config.few_links { self.roster.others().count() } else { 0 };
        let visits = INTERVAL_PER_MEMBER.saturating_mul(u32::try_from(visited).unwrap_or(u32::MAX));
        let max_growth = if self.state.doc().has_expiry() { MAX_GROWTH_WITH_EXPIRY } else { Duration::MAX };
        CHECK_INTERVAL.max(visits).saturating_add(INTERVAL_PER_ENTRY.saturating_mul(entries).min(max_growth))
    }

    fn needs_stability(&self, has_garbage: impl Fn(&Self) -> bool) -> bool {
        let is_successor = self.content == Content::Readable && !self.roster.retirements().is_empty();
        let reclaims = self.escrow.is_reclaiming();
        is_successor
            || reclaims
            || self.requests_need_stability()
            || self.clients_need_stability()
            || self.is_collector() && has_garbage(self)
    }

    /// Returns whether a round would let the collector remove entries: any, or some of the watched ones.
    fn has_garbage(&self, watched: Option<&CausalContext>) -> bool {
        let doc = self.state.doc();
        if !self.waits_for_clients() {
            return self.has_tombstones(watched);
        }
        let Some(json) = doc.json().filter(|_| doc.unreadable_len() == 0) else { return false };
        !json.collect_receipts(watched.unwrap_or(&doc.context()), 1).is_empty()
    }

    /// Stages the removal of tombstones. If a client replica may still send older writes, only idempotency
    /// records are removed, because browser clients execute no requests.
    fn stage_garbage(&mut self, stable: &mut Stable, max_dots: usize) -> bool {
        let waits_for_clients = self.waits_for_clients();
        let doc = self.state.doc_mut();
        if !waits_for_clients {
            return stable.stage_collection(doc, max_dots);
        }
        doc.unreadable_len() == 0 && doc.stage_json(&|json| json.collect_receipts(stable.dots(), max_dots))
    }

    /// Makes a node with few links dial the members that have not agreed yet, a few at a time.
    fn dial_pending_members(&mut self, now: Now) {
        let Some(round) = &self.stability.round else { return };
        if !self.config.few_links {
            return;
        }
        let visited = self.finished_members(round);
        let pending = round.members(&self.roster).filter(|name| !visited.contains(*name));
        // Connections that only wait for a response still count against the dial budget.
        let asked = round.requests.keys().filter_map(|id| self.peers.get(id));
        let busy =
            asked.filter(|peer| visited.contains(&peer.name) && !round.agreed.contains(&peer.name)).count();
        for name in pending.take(self.config.dial_limit().div_ceil(2).saturating_sub(busy)) {
            self.members.request_link(name, now.mono);
        }
    }

    /// Makes this node the collector if the same garbage outlasts the failover timeout, which is at least two
    /// check intervals.
    fn watch_collector(&mut self, has_garbage: impl Fn(&Self) -> bool, now: Now) {
        // No node can collect while an awaited member is unreachable, so the timeout restarts when it rejoins. Only
        // the host knows the connections of a named document.
        let has_links = self.stability.replica_hosts != ReplicaHosts::Roster
            || self.unskipped_members().all(|name| self.is_reachable(name));
        if self.content != Content::Readable || !has_links || !has_garbage(self) {
            self.stability.failover = Failover::Idle;
            return;
        }
        // With few links, a round costs a visit to each member, so the deputies take turns by their names.
        let ahead = self
            .unskipped_members()
            .filter(|name| self.config.few_links && *name < self.roster.local_name())
            .count();
        let timeout = self.stability_interval().saturating_mul(2 + 2 * ahead as u32);
        self.stability.failover = match std::mem::take(&mut self.stability.failover) {
            Failover::Watching(watched, until) if now.mono < until => Failover::Watching(watched, until),
            Failover::Watching(watched, _)
                if self.has_overdue_keys(&watched) || self.has_garbage(Some(&watched.dots)) =>
            {
                Failover::Acting
            }
            Failover::Acting => Failover::Acting,
            _ => {
                let watched =
                    Watched { dots: self.state.doc().context(), horizon: self.expected_horizon(now) };
                Failover::Watching(Box::new(watched), now.mono.saturating_add(timeout))
            }
        };
    }

    /// Returns whether this node has a link to the member, or can make one with few links.
    fn is_reachable(&self, name: &str) -> bool {
        self.config.few_links && self.members.is_reachable(name)
            || self.peers.values().any(|peer| peer.is_live() && peer.name == name)
    }

    /// Returns whether this node removes the tombstones: it has the lowest name of all linked members, or is an acting [`Failover`].
    fn is_collector(&self) -> bool {
        if matches!(self.stability.failover, Failover::Acting) {
            return true;
        }
        if self.config.few_links {
            return self.unskipped_members().all(|name| name > self.config.name.as_str());
        }
        let mut readers = self.peers.iter().filter(|(id, peer)| {
            peer.is_live() && !peer.capabilities.is_untyped && self.roster.is_supported(**id)
        });
        self.content == Content::Readable && readers.all(|(_, peer)| *peer.name > *self.roster.local_name())
    }

    /// Asks the members that have not agreed yet, and records their progress.
    fn ask_undecided_members(&mut self) {
        let Some(mut round) = self.stability.round.take() else { return };
        let undecided: Vec<(PeerId, String)> = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.is_live() && peer.is_member() && !round.agreed.contains(&peer.name))
            .map(|(id, peer)| (*id, peer.name.clone()))
            .collect();
        let holders: Vec<_> =
            undecided.into_iter().filter(|(id, _)| self.has_snapshot(*id, &round)).collect();
        round.stored_by.extend(holders.iter().map(|(_, name)| name.clone()));
        // Rule 5. A member could agree, restart empty, and reuse the replica id of a member that lacks the
        // snapshot. Its next write would then be concurrent with the snapshot.
        let may_ask = !self.may_reuse_ids() || self.is_held_by_all(&round);
        for (id, name) in holders {
            if !may_ask {
                // With few links, a second visit asks this member.
                self.members.release(&name);
            } else if self.has_agreed(id, &mut round) {
                self.members.release(&name);
                round.agree(name, self.peers.get(&id).and_then(|peer| peer.updates.clock()));
            }
        }
        self.stability.round = Some(round);
    }

    /// Returns whether the peer satisfies rules 1 and 2. Requests its roster hash unless that is known to
    /// match.
    fn has_snapshot(&mut self, id: PeerId, round: &Round) -> bool {
        let holds = |peer: &Peer| {
            peer.capabilities.has_no_document || peer.updates.replicated().is_superset(&round.updates)
        };
        self.roster.poll_in_sync(id) && self.peers.get(&id).is_some_and(holds)
    }

    /// Returns the members that have finished the current step of the round.
    fn finished_members<'a>(&self, round: &'a Round) -> &'a BTreeSet<String> {
        if self.is_held_by_all(round) { &round.agreed } else { &round.stored_by }
    }

    fn is_held_by_all(&self, round: &Round) -> bool {
        round.members(&self.roster).all(|name| round.stored_by.contains(name))
    }

    /// Requests the peer's version vector once, and returns whether rule 3 holds. The peer must satisfy rule
    /// 2.
    fn has_agreed(&mut self, id: PeerId, round: &mut Round) -> bool {
        let Some(peer) = self.peers.get_mut(&id) else { return false };
        if peer.capabilities.has_no_document {
            return true;
        }
        // Rule 6: the request must not overtake queued rows of the member list.
        if !round.requests.contains_key(&id) && !self.members.flush(id) {
            return false;
        }
        let request = *round.requests.entry(id).or_insert_with(|| {
            peer.queue.add(Message::RequestVector);
            peer.updates.next_request_id()
        });
        // An earlier ack is not enough, because it may omit writes that the peer made before it had the
        // snapshot.
        peer.updates.has_responded(request) && peer.updates.ahead_by(self.state.held()) == 0
    }

    /// Removes one batch of causally stable receipts or tombstones. Returns `false` if none is left or the
    /// write fails. The caller then ends the collection, and a later round finds any remaining garbage.
    fn collect(&mut self, stable: &mut Stable, now: Now) -> bool {
        if self.begin_write(now).is_err() {
            return false;
        }
        if !stable.is_partial() && self.escrow_mut().close_deliveries(stable.dots(), now) {
            return true;
        }
        let frees_keys = self.is_collector() && !self.waits_for_clients();
        if frees_keys && !stable.search(self.state.doc(), PAGE_DOTS) {
            return true;
        }
        // A running state transfer buffers removed entries that it has not sent yet. A batch must fit into
        // that buffer, and into one update.
        let max_dots =
            (self.config.walk_stash / 2).min(self.config.max_update_bytes / 32).clamp(1, MAX_BATCH_DOTS);
        let is_staged = if stable.is_partial() {
            frees_keys && stable.stage_partial_collection(self.state.doc_and_replica(), max_dots)
        } else {
            self.stage_stable_requests(stable.dots(), max_dots)
                || self.stage_receipt_collection(stable.dots(), max_dots)
                || self.is_collector() && self.stage_garbage(stable, max_dots)
        };
        is_staged && matches!(self.finish_write(Vec::new(), now), Ok(Some(_)))
    }
}

#[cfg(test)]
mod tests;
