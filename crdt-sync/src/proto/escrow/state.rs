//! The state of the escrow: open requests, and the rights that this node takes over or hands over.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::{Replica, ReplicaId};

use crate::proto::peer_id::PeerId;
use crate::proto::rights::{CounterPath, Levels, MAX_RIGHTS_REQUESTS, clamped, transfer_bytes};

/// The largest number of counters that wait for a check. Further ones are skipped until their next
/// subtraction.
const MAX_QUEUED_CHECKS: usize = 1024;

/// Requested rights count as in flight for this many request intervals.
const IN_FLIGHT_INTERVALS: u32 = 16;

/// The pending requests, grants and takeovers of one document.
///
/// A node requests and grants rights at most once per `rights_pause`. It handles a limited number of counters at a
/// time, in round-robin order.
#[derive(Debug, Default)]
pub(in crate::proto) struct EscrowState {
    /// The counters from which this node has subtracted. They wait for a check.
    queued_checks: BTreeMap<CounterPath, QueuedCheck>,
    /// The number of counters ever added to `queued_checks`, which defines their order.
    sequence: u64,
    next_request_at: Duration,
    /// The counters at which a local subtraction was rejected, and which still lack rights.
    deficits: BTreeMap<CounterPath, Deficit>,
    /// The requests of peers that are not answered yet.
    requests: BTreeMap<PeerId, VecDeque<(Levels, CounterPath)>>,
    /// The peer that was served last.
    last_served: Option<PeerId>,
    next_grant_at: Duration,
    /// Set if this node hands over all its rights, including those that still arrive.
    pub(super) leaving: Option<Leaving>,
    /// Whether the rights may be unevenly distributed among the members.
    pub(super) needs_rebalance: bool,
    pub(super) next_rebalance_at: Duration,
    /// Whether the document has changed since the last handover.
    pub(super) has_changed: bool,
    /// Set if the store lists the incarnations of this node.
    pub(super) inherited: Option<Box<PredecessorRights>>,
    /// Whether the store lists this incarnation only when the document has got rights.
    pub(super) defers_id_registration: bool,
    /// Whether a document that began without rights has announced a replica id for them.
    pub(super) has_announced_id: bool,
    /// Whether a write lacked rights while no peer could give any.
    pub(super) lacks_peers: bool,
    /// Whether this node replicates only the documents that it opens, and so may disconnect with a delivery's unclaimed
    /// units.
    pub(super) is_device: bool,
    pub(super) shortage: Option<Box<Shortage>>,
    /// Whether members reject this node, because another process has its name.
    pub(super) is_duplicate: bool,
    /// The rights of retired members that this node is taking over, by name.
    pub(super) retirements: BTreeMap<String, RetiredRights>,
    pub(super) stranded: StrandedRights,
}

/// The last edit that has lacked rights.
#[derive(Clone, Debug)]
pub(super) struct Shortage {
    /// Counts such edits.
    pub(super) number: u64,
    /// The progress of the document at that time.
    pub(super) mark: (u64, u64),
    /// The counters, and the missing rights.
    pub(super) paths: Vec<CounterPath>,
    pub(super) lacking: u64,
}

/// The peers to which a node hands over its rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leaving {
    /// The rights would end with this incarnation.
    ToAnyPeer,
    /// Only to peers that take shares. Otherwise the next incarnation has the rights.
    ToEligiblePeers,
}

/// The rights of incarnations that no store lists.
#[derive(Debug, Default)]
pub(super) struct StrandedRights {
    /// Their sum over all counters at the last count, and the earliest time of the next count.
    pub(super) rights: u64,
    pub(super) next_count_at: Duration,
    /// Whether an operator has confirmed that these incarnations have ended.
    pub(super) is_confirmed: bool,
    /// The writers that move the rights after the next stability round, by the name of the member that had them.
    pub(super) transfer_writers: BTreeMap<String, Replica>,
    /// Whether the next stability round ends the incarnations that look like clones of this store.
    pub(super) ends_clones: bool,
    /// The rights reclaimed since `reclaim_stock` last returned a total.
    pub(super) moved: u64,
}

impl StrandedRights {
    /// Returns whether a takeover waits for a stability round.
    pub(super) fn is_pending(&self) -> bool {
        !self.transfer_writers.is_empty() || self.ends_clones
    }
}

/// The rights of a retired member. `transfer_writer` moves them, as in [`PredecessorRights`].
#[derive(Debug)]
pub(super) struct RetiredRights {
    pub(super) transfer_writer: Replica,
    /// The updates that moved the rights, when that is done.
    pub(super) transfer_updates: Option<CausalContext>,
}

/// The rights of earlier incarnations from the same store. This incarnation takes them over.
///
/// `transfer_writer` moves these rights under a separate id, whose balance becomes negative. The sum over
/// `predecessor_ids` is then zero, so the next incarnation counts nothing twice.
#[derive(Debug)]
pub(in crate::proto) struct PredecessorRights {
    /// The ids of earlier incarnations, and all transfer ids, including this one. Sorted.
    pub(super) predecessor_ids: Vec<ReplicaId>,
    pub(super) transfer_writer: Replica,
    /// Whether an operator has confirmed that no other copy of the store runs.
    pub(super) is_only_copy: bool,
    /// Whether earlier incarnations may have units that give rights only after a stability round.
    pub(super) awaits_release: bool,
    /// The time until which peers may bring transfers to earlier incarnations, and the time of the next search for
    /// them.
    late_scan: (Duration, Duration),
}

/// The time after a new connection in which the node looks for transfers to earlier incarnations.
const LATE_SCAN_WINDOW: Duration = Duration::from_secs(10);
/// The interval between scans for late transfers.
pub(super) const LATE_SCAN_INTERVAL: Duration = Duration::from_secs(1);

impl PredecessorRights {
    pub(super) fn new(
        mut predecessor_ids: Vec<ReplicaId>,
        transfer_id: ReplicaId,
        is_only_copy: bool,
    ) -> Self {
        predecessor_ids.push(transfer_id);
        predecessor_ids.sort_unstable();
        predecessor_ids.dedup();
        Self {
            predecessor_ids,
            transfer_writer: Replica::new(transfer_id),
            is_only_copy,
            awaits_release: false,
            late_scan: Default::default(),
        }
    }

    /// Adds the ids of other incarnations.
    pub(super) fn add(&mut self, ids: impl IntoIterator<Item = ReplicaId>) {
        self.predecessor_ids.extend(ids);
        self.predecessor_ids.sort_unstable();
        self.predecessor_ids.dedup();
    }

    /// Returns whether the store lists earlier incarnations.
    pub(super) fn has_predecessors(&self) -> bool {
        // The list always contains this incarnation's transfer id.
        self.predecessor_ids.len() > 1
    }

    /// Notes that a peer has connected. It may have sent rights to an earlier incarnation.
    pub(super) fn expect_late_transfers(&mut self, now: Duration) {
        self.late_scan.0 = now.saturating_add(LATE_SCAN_WINDOW);
    }

    /// Returns when to look for late transfers again.
    fn next_late_scan(&self) -> Option<Duration> {
        (self.late_scan.1 < self.late_scan.0).then_some(self.late_scan.1)
    }

    /// Returns whether to scan for late transfers now. This happens at most once per `interval`.
    pub(super) fn poll_late_scan(&mut self, now: Duration, interval: Duration) -> bool {
        if now >= self.late_scan.0 {
            self.late_scan = Default::default();
        }
        let is_due = now < self.late_scan.0 && now >= self.late_scan.1;
        if is_due {
            self.late_scan.1 = now.saturating_add(interval);
        }
        is_due
    }
}

#[derive(Debug)]
struct QueuedCheck {
    lacking: u64,
    sequence: u64,
}

#[derive(Debug)]
struct Deficit {
    /// The balance that the node needs to avoid another rejection, as of the last check.
    needed: u128,
    /// Until this time, requested rights may be on their way.
    in_flight_until: Duration,
}

/// A counter to check.
#[derive(Debug)]
pub(super) struct BalanceCheck {
    pub(super) path: CounterPath,
    lacking: u64,
    needed: u128,
}

impl BalanceCheck {
    /// Returns how many rights the node lacks at this counter if it has `held`.
    pub(super) fn lacking(&self, held: u128) -> u64 {
        self.lacking.max(clamped(self.needed.saturating_sub(held)))
    }
}

impl EscrowState {
    pub(in crate::proto) fn is_leaving(&self) -> bool {
        self.leaving.is_some()
    }

    /// Returns how many of its `held` rights this node reserves for the retry of a rejected subtraction. It reserves
    /// none if too few have arrived in time.
    pub(super) fn reserved(&self, path: &[u8], held: u128, now: Duration) -> u128 {
        if self.queued_checks.get(path).is_some_and(|check| check.lacking > 0) {
            return held;
        }
        let deficit =
            self.deficits.get(path).filter(|lack| lack.needed <= held || lack.in_flight_until > now);
        deficit.map_or(0, |deficit| deficit.needed)
    }

    /// Queues a check of a counter after a subtraction, which was short of `lacking` rights (0 on success).
    pub(super) fn record_usage(&mut self, path: CounterPath, lacking: u64) {
        if lacking == 0 {
            self.deficits.remove(&path);
        } else if let Some(deficit) = self.deficits.get_mut(&path) {
            // An older rejection may have been for a larger amount.
            deficit.needed = 0;
        }
        if let Some(check) = self.queued_checks.get_mut(&path) {
            check.lacking = lacking;
        } else {
            self.queue(path, lacking);
        }
    }

    /// Checks all counters with missing rights again, because a new peer may have some. The application does
    /// not have to retry for this.
    pub(super) fn recheck_deficits(&mut self) {
        let waiting = self.deficits.keys().filter(|path| !self.queued_checks.contains_key(*path));
        let waiting: Vec<CounterPath> = waiting.cloned().collect();
        for path in waiting {
            self.queue(path, 0);
        }
    }

    fn queue(&mut self, path: CounterPath, lacking: u64) {
        if self.queued_checks.len() < MAX_QUEUED_CHECKS {
            self.sequence += 1;
            self.queued_checks.insert(path, QueuedCheck { lacking, sequence: self.sequence });
        }
    }

    /// Dequeues up to `limit` counters to check now. Those with missing rights come first, then the others in FIFO
    /// order.
    pub(super) fn take_due_checks(
        &mut self,
        limit: usize,
        now: Duration,
        interval: Duration,
    ) -> Vec<BalanceCheck> {
        if now < self.next_request_at || self.queued_checks.is_empty() {
            return Vec::new();
        }
        self.next_request_at = now.saturating_add(interval);
        let turns =
            self.queued_checks.iter().map(|(path, check)| ((check.lacking == 0, check.sequence), path));
        let mut turns: Vec<_> = turns.collect();
        turns.sort_unstable();
        let chosen: Vec<CounterPath> = turns.into_iter().take(limit).map(|(_, path)| path.clone()).collect();
        let mut checks = Vec::new();
        for path in chosen {
            let Some(QueuedCheck { lacking, .. }) = self.queued_checks.remove(&path) else { continue };
            let needed = self.deficits.get(&path).map_or(0, |deficit| deficit.needed);
            checks.push(BalanceCheck { path, lacking, needed });
        }
        checks
    }

    /// Notes that this node lacks rights at a counter until it has `needed`. If the table is full, it drops
    /// the counters for which no rights can be on their way any more.
    pub(super) fn record_deficit(&mut self, path: &[u8], needed: u128, now: Duration) {
        if let Some(deficit) = self.deficits.get_mut(path) {
            deficit.needed = needed;
            return;
        }
        if self.deficits.len() >= MAX_QUEUED_CHECKS {
            self.deficits.retain(|_, deficit| deficit.in_flight_until > now);
        }
        if self.deficits.len() < MAX_QUEUED_CHECKS {
            self.deficits.insert(path.to_vec(), Deficit { needed, in_flight_until: now });
        }
    }

    /// Notes that this node has requested the missing rights of a counter.
    pub(super) fn mark_requested(&mut self, path: &[u8], now: Duration, interval: Duration) {
        if let Some(deficit) = self.deficits.get_mut(path) {
            deficit.in_flight_until = now.saturating_add(interval * IN_FLIGHT_INTERVALS);
        }
    }

    /// Notes that this node has enough rights at a counter.
    pub(super) fn clear_deficit(&mut self, path: &[u8]) {
        self.deficits.remove(path);
    }

    /// Returns whether the missing rights of a counter may be on their way.
    pub(super) fn has_rights_in_flight(&self, path: &[u8], now: Duration) -> bool {
        self.deficits.get(path).is_some_and(|deficit| deficit.in_flight_until > now)
    }

    /// Stores the requests of a peer. They replace its older requests for the same counters. Requests beyond
    /// `max_bytes` or [`MAX_RIGHTS_REQUESTS`] counters are dropped.
    pub(super) fn enqueue_requests(
        &mut self,
        peer: PeerId,
        wants: Vec<(Levels, CounterPath)>,
        max_bytes: usize,
    ) {
        let queue = self.requests.entry(peer).or_default();
        for (levels, path) in wants {
            queue.retain(|(_, old)| *old != path);
            let queued_bytes: usize = queue.iter().map(|(_, old)| old.len()).sum();
            if queue.len() < MAX_RIGHTS_REQUESTS && queued_bytes + path.len() <= max_bytes {
                queue.push_back((levels, path));
            }
        }
        self.requests.retain(|_, queue| !queue.is_empty());
    }

    /// Drops the requests of a disconnected peer.
    pub(in crate::proto) fn remove_peer(&mut self, peer: PeerId) {
        self.requests.remove(&peer);
    }

    /// Dequeues up to `limit` requests to grant now. Peers take turns, starting after the one that was served last. The
    /// transfers fit into `max_bytes`, except that the first may exceed it.
    pub(super) fn take_due_requests(
        &mut self,
        (limit, max_bytes): (usize, usize),
        now: Duration,
        interval: Duration,
    ) -> Vec<(PeerId, Levels, CounterPath)> {
        let mut served = Vec::new();
        if now < self.next_grant_at || self.requests.is_empty() {
            return served;
        }
        self.next_grant_at = now.saturating_add(interval);
        let mut bytes_left = max_bytes;
        while let Some(peer) = self.next_peer() {
            let Some(requests) = self.requests.get_mut(&peer) else { break };
            let size = requests.front().map_or(0, |(_, path)| transfer_bytes(path.len()));
            let fits = size <= bytes_left || served.is_empty();
            if served.len() >= limit || !fits {
                break;
            }
            bytes_left = bytes_left.saturating_sub(size);
            if let Some((levels, path)) = requests.pop_front() {
                served.push((peer, levels, path));
            }
            if requests.is_empty() {
                self.requests.remove(&peer);
            }
            self.last_served = Some(peer);
        }
        served
    }

    /// Returns the next peer to serve. Each turn is a single counter, so a long request does not delay a
    /// short one.
    fn next_peer(&self) -> Option<PeerId> {
        let after_last = self.last_served.and_then(|last| self.requests.keys().find(|peer| **peer > last));
        after_last.or_else(|| self.requests.keys().next()).copied()
    }

    /// Returns the time of the next request, grant, scan for late transfers or rebalancing.
    pub(in crate::proto) fn next_timeout(&self) -> Option<Duration> {
        let request = (!self.queued_checks.is_empty()).then_some(self.next_request_at);
        let grant = (!self.requests.is_empty()).then_some(self.next_grant_at);
        let late = match &self.inherited {
            Some(inherited) if self.has_changed => inherited.next_late_scan(),
            _ => None,
        };
        let rebalance = self.needs_rebalance.then_some(self.next_rebalance_at);
        request.into_iter().chain(grant).chain(late).chain(rebalance).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels(needed: u64, wished: u64) -> Levels {
        Levels { needed, desired: wished }
    }

    #[test]
    fn requests_of_a_peer_are_limited_and_the_last_one_counts() {
        let mut escrow = EscrowState::default();
        let wants = |level| (0..4).map(|name| (levels(level, level), path(name))).collect::<Vec<_>>();
        escrow.enqueue_requests(PeerId(1), wants(1), 3);
        escrow.enqueue_requests(PeerId(1), wants(2), 3);
        let served = escrow.take_due_requests((9, usize::MAX), Duration::ZERO, PAUSE);
        let served: Vec<_> = served.iter().map(|(_, levels, path)| (levels.needed, path[0])).collect();
        assert_eq!(served, [(2, 0), (2, 1), (2, 2)]);
        escrow.enqueue_requests(PeerId(1), wants(1), 0);
        assert_eq!(escrow.next_timeout(), None);
        let many = (0..=MAX_RIGHTS_REQUESTS).map(|name| (levels(1, 1), name.to_le_bytes().into()));
        escrow.enqueue_requests(PeerId(1), many.collect(), usize::MAX);
        assert_eq!(
            escrow.take_due_requests((usize::MAX, usize::MAX), PAUSE, PAUSE).len(),
            MAX_RIGHTS_REQUESTS
        );
    }

    fn path(name: u8) -> CounterPath {
        vec![name]
    }

    fn names(checks: &[BalanceCheck]) -> Vec<u8> {
        checks.iter().map(|check| check.path[0]).collect()
    }

    const PAUSE: Duration = Duration::from_millis(100);

    #[test]
    fn counters_that_lack_rights_go_first_and_the_others_in_turn() {
        let mut escrow = EscrowState::default();
        for (name, lacking) in [(5, 0), (4, 0), (3, 7), (5, 0), (2, 1)] {
            escrow.record_usage(path(name), lacking);
        }
        assert_eq!(names(&escrow.take_due_checks(3, Duration::ZERO, PAUSE)), [3, 2, 5]);
        assert_eq!(escrow.next_timeout(), Some(PAUSE));
        assert_eq!(
            names(&escrow.take_due_checks(3, PAUSE / 2, PAUSE)),
            [0u8; 0],
            "the interval has not passed"
        );
        escrow.record_usage(path(5), 0);
        assert_eq!(names(&escrow.take_due_checks(3, PAUSE, PAUSE)), [4, 5]);
        assert_eq!(escrow.next_timeout(), None);
    }

    #[test]
    fn the_number_of_waiting_counters_is_limited() {
        let mut escrow = EscrowState::default();
        for name in 0..2 * MAX_QUEUED_CHECKS {
            escrow.record_usage(name.to_le_bytes().to_vec(), 1);
        }
        assert_eq!(escrow.take_due_checks(usize::MAX, Duration::ZERO, PAUSE).len(), MAX_QUEUED_CHECKS);
    }

    #[test]
    fn refused_sales_wait_for_new_peers_and_the_newest_are_kept() {
        let mut escrow = EscrowState::default();
        let name = |name: usize| name.to_le_bytes().to_vec();
        (0..MAX_QUEUED_CHECKS).for_each(|index| escrow.record_deficit(&name(index), 9, Duration::ZERO));
        escrow.mark_requested(&name(7), Duration::ZERO, PAUSE);
        escrow.record_deficit(&name(MAX_QUEUED_CHECKS), 9, Duration::ZERO);
        escrow.recheck_deficits();
        let checks = escrow.take_due_checks(usize::MAX, Duration::ZERO, PAUSE);
        let mut paths: Vec<&CounterPath> = checks.iter().map(|check| &check.path).collect();
        paths.sort_unstable();
        assert_eq!(paths, [&name(MAX_QUEUED_CHECKS), &name(7)]);
        assert_eq!((checks[0].lacking(4), checks[0].lacking(10)), (5, 0));
        [7, MAX_QUEUED_CHECKS].iter().for_each(|index| escrow.clear_deficit(&name(*index)));
        escrow.recheck_deficits();
        assert_eq!(escrow.next_timeout(), None);
    }

    #[test]
    fn all_requests_for_rights_are_served_in_turn_within_the_limit() {
        let mut escrow = EscrowState::default();
        let wants = |names: &[u8]| names.iter().map(|name| (levels(1, 1), path(*name))).collect();
        escrow.enqueue_requests(PeerId(1), wants(&[1, 2, 3]), 3);
        escrow.enqueue_requests(PeerId(2), wants(&[9]), 3);
        let mut serve = |max_bytes, now| {
            let served = escrow.take_due_requests((2, max_bytes), now, PAUSE);
            served.into_iter().map(|(peer, _, path)| (peer.0, path[0])).collect::<Vec<_>>()
        };
        assert_eq!(serve(usize::MAX, Duration::ZERO), [(1, 1), (2, 9)]);
        assert_eq!(serve(usize::MAX, PAUSE / 2), [], "the interval has not passed");
        assert_eq!(serve(0, PAUSE), [(1, 2)], "one at least");
        assert_eq!(serve(usize::MAX, 2 * PAUSE), [(1, 3)]);
        assert_eq!(escrow.next_timeout(), None);
    }
}
