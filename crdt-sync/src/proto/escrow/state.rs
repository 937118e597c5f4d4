//! The state of the escrow: open requests, and the rights that this node takes over or hands over.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::{Replica, ReplicaId};

use crate::proto::peer_id::PeerId;
use crate::proto::rights::{CounterPath, Levels, MAX_WANTS, clamped, transfer_bytes};

/// The largest number of counters that wait for a check. Further ones are skipped until their next
/// subtraction.
const MAX_DRAWN: usize = 1024;

/// Requested rights count as in flight for this many request intervals.
const LACKING_PAUSES: u32 = 16;

/// The pending requests, grants and takeovers of one document.
///
/// A node requests and grants rights at most once per `rights_pause`. It handles a limited number of counters at a
/// time, in round-robin order.
#[derive(Debug, Default)]
pub(in crate::proto) struct EscrowState {
    /// The counters from which this node has subtracted. They wait for a check.
    drawn: BTreeMap<CounterPath, Drawn>,
    /// The number of counters ever added to `queued_checks`, which defines their order.
    turn: u64,
    ask_at: Duration,
    /// The counters at which a local subtraction was rejected, and which still lack rights.
    lacking: BTreeMap<CounterPath, Lack>,
    /// The requests of peers that are not answered yet.
    requests: BTreeMap<PeerId, VecDeque<(Levels, CounterPath)>>,
    /// The peer that was served last.
    served: Option<PeerId>,
    give_at: Duration,
    /// Set if this node hands over all its rights, including those that still arrive.
    pub(super) leaving: Option<Leaving>,
    /// Whether the rights may be unevenly distributed among the members.
    pub(super) may_be_uneven: bool,
    pub(super) share_at: Duration,
    /// Whether the document has changed since the last handover.
    pub(super) grown: bool,
    /// Set if the store lists the incarnations of this node.
    pub(super) inherited: Option<Box<InheritedRights>>,
    /// Whether the store lists this incarnation only when the document has got rights.
    pub(super) lists_later: bool,
    /// Whether a document that began without rights has announced a replica id for them.
    pub(super) has_gained: bool,
    /// Whether a write lacked rights while no peer could give any.
    pub(super) lacks_peers: bool,
    /// Whether this node replicates only the documents that it opens, and so may disconnect with a delivery's unclaimed
    /// units.
    pub(super) is_device: bool,
    pub(super) shortage: Option<Box<Shortage>>,
    /// Whether members reject this node, because another process has its name.
    pub(super) is_double: bool,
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
    pub(super) places: Vec<CounterPath>,
    pub(super) lacking: u64,
}

/// The peers to which a node hands over its rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leaving {
    /// The rights would end with this incarnation.
    ToAnybody,
    /// Only to peers that take shares. Otherwise the next incarnation has the rights.
    ToTakers,
}

/// The rights of incarnations that no store lists.
#[derive(Debug, Default)]
pub(super) struct StrandedRights {
    /// Their sum over all counters at the last count, and the earliest time of the next count.
    pub(super) rights: u64,
    pub(super) count_at: Duration,
    /// Whether an operator has confirmed that these incarnations have ended.
    pub(super) is_reclaimed: bool,
    /// The writers that move the rights after the next stability round, by the name of the member that had them.
    pub(super) transfer_ids: BTreeMap<String, Replica>,
    /// Whether the next stability round ends the incarnations that look like clones of this store.
    pub(super) ends_clones: bool,
    /// The rights reclaimed since `reclaim_stock` last returned a total.
    pub(super) moved: u64,
}

impl StrandedRights {
    /// Returns whether a takeover waits for a stability round.
    pub(super) fn is_moving(&self) -> bool {
        !self.transfer_ids.is_empty() || self.ends_clones
    }
}

/// The rights of a retired member. `transfer_writer` moves them, as in [`InheritedRights`].
#[derive(Debug)]
pub(super) struct RetiredRights {
    pub(super) transfer_id: Replica,
    /// The updates that moved the rights, when that is done.
    pub(super) moved: Option<CausalContext>,
}

/// The rights of earlier incarnations from the same store. This incarnation takes them over.
///
/// `transfer_writer` moves these rights under a separate id, whose balance becomes negative. The sum over
/// `predecessor_ids` is then zero, so the next incarnation counts nothing twice.
#[derive(Debug)]
pub(in crate::proto) struct InheritedRights {
    /// The ids of earlier incarnations, and all transfer ids, including this one. Sorted.
    pub(super) of: Vec<ReplicaId>,
    pub(super) transfer_id: Replica,
    /// Whether an operator has confirmed that no other copy of the store runs.
    pub(super) is_sole: bool,
    /// Whether earlier incarnations may have units that give rights only after a stability round.
    pub(super) awaits_release: bool,
    /// The time until which peers may bring transfers to earlier incarnations, and the time of the next search for
    /// them.
    late: (Duration, Duration),
}

/// The time after a new connection in which the node looks for transfers to earlier incarnations.
const LATE: Duration = Duration::from_secs(10);
/// The interval between scans for late transfers.
pub(super) const LATE_PAUSE: Duration = Duration::from_secs(1);

impl InheritedRights {
    pub(super) fn new(mut of: Vec<ReplicaId>, transfer_id: ReplicaId, is_sole: bool) -> Self {
        of.push(transfer_id);
        of.sort_unstable();
        of.dedup();
        Self {
            of,
            transfer_id: Replica::new(transfer_id),
            is_sole,
            awaits_release: false,
            late: Default::default(),
        }
    }

    /// Adds the ids of other incarnations.
    pub(super) fn add(&mut self, ids: impl IntoIterator<Item = ReplicaId>) {
        self.of.extend(ids);
        self.of.sort_unstable();
        self.of.dedup();
    }

    /// Returns whether the store lists earlier incarnations.
    pub(super) fn has_earlier(&self) -> bool {
        // The list always contains this incarnation's transfer id.
        self.of.len() > 1
    }

    /// Notes that a peer has connected. It may have sent rights to an earlier incarnation.
    pub(super) fn expect_late(&mut self, now: Duration) {
        self.late.0 = now.saturating_add(LATE);
    }

    /// Returns when to look for late transfers again.
    fn late_due(&self) -> Option<Duration> {
        (self.late.1 < self.late.0).then_some(self.late.1)
    }

    /// Returns whether to scan for late transfers now. This happens at most once per `interval`.
    pub(super) fn looks_for_late(&mut self, now: Duration, pause: Duration) -> bool {
        if now >= self.late.0 {
            self.late = Default::default();
        }
        let looks = now < self.late.0 && now >= self.late.1;
        if looks {
            self.late.1 = now.saturating_add(pause);
        }
        looks
    }
}

#[derive(Debug)]
struct Drawn {
    lacking: u64,
    turn: u64,
}

#[derive(Debug)]
struct Lack {
    /// The balance that the node needs to avoid another rejection, as of the last check.
    needed: u128,
    /// Until this time, requested rights may be on their way.
    until: Duration,
}

/// A counter to check.
#[derive(Debug)]
pub(super) struct Looked {
    pub(super) place: CounterPath,
    lacking: u64,
    needed: u128,
}

impl Looked {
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
    pub(super) fn reserved(&self, place: &[u8], held: u128, now: Duration) -> u128 {
        if self.drawn.get(place).is_some_and(|drawn| drawn.lacking > 0) {
            return held;
        }
        let lack = self.lacking.get(place).filter(|lack| lack.needed <= held || lack.until > now);
        lack.map_or(0, |lack| lack.needed)
    }

    /// Queues a check of a counter after a subtraction, which was short of `lacking` rights (0 on success).
    pub(super) fn drew(&mut self, place: CounterPath, lacking: u64) {
        if lacking == 0 {
            self.lacking.remove(&place);
        } else if let Some(lack) = self.lacking.get_mut(&place) {
            // An older rejection may have been for a larger amount.
            lack.needed = 0;
        }
        if let Some(drawn) = self.drawn.get_mut(&place) {
            drawn.lacking = lacking;
        } else {
            self.queue(place, lacking);
        }
    }

    /// Checks all counters with missing rights again, because a new peer may have some. The application does
    /// not have to retry for this.
    pub(super) fn look_again(&mut self) {
        let waiting = self.lacking.keys().filter(|place| !self.drawn.contains_key(*place));
        let waiting: Vec<CounterPath> = waiting.cloned().collect();
        for place in waiting {
            self.queue(place, 0);
        }
    }

    fn queue(&mut self, place: CounterPath, lacking: u64) {
        if self.drawn.len() < MAX_DRAWN {
            self.turn += 1;
            self.drawn.insert(place, Drawn { lacking, turn: self.turn });
        }
    }

    /// Dequeues up to `limit` counters to check now. Those with missing rights come first, then the others in FIFO
    /// order.
    pub(super) fn look(&mut self, most: usize, now: Duration, pause: Duration) -> Vec<Looked> {
        if now < self.ask_at || self.drawn.is_empty() {
            return Vec::new();
        }
        self.ask_at = now.saturating_add(pause);
        let turns = self.drawn.iter().map(|(place, drawn)| ((drawn.lacking == 0, drawn.turn), place));
        let mut turns: Vec<_> = turns.collect();
        turns.sort_unstable();
        let chosen: Vec<CounterPath> = turns.into_iter().take(most).map(|(_, place)| place.clone()).collect();
        let mut looked = Vec::new();
        for place in chosen {
            let Some(Drawn { lacking, .. }) = self.drawn.remove(&place) else { continue };
            let needed = self.lacking.get(&place).map_or(0, |lack| lack.needed);
            looked.push(Looked { place, lacking, needed });
        }
        looked
    }

    /// Notes that this node lacks rights at a counter until it has `needed`. If the table is full, it drops
    /// the counters for which no rights can be on their way any more.
    pub(super) fn lacks(&mut self, place: &[u8], needed: u128, now: Duration) {
        if let Some(lack) = self.lacking.get_mut(place) {
            lack.needed = needed;
            return;
        }
        if self.lacking.len() >= MAX_DRAWN {
            self.lacking.retain(|_, lack| lack.until > now);
        }
        if self.lacking.len() < MAX_DRAWN {
            self.lacking.insert(place.to_vec(), Lack { needed, until: now });
        }
    }

    /// Notes that this node has requested the missing rights of a counter.
    pub(super) fn asked(&mut self, place: &[u8], now: Duration, pause: Duration) {
        if let Some(lack) = self.lacking.get_mut(place) {
            lack.until = now.saturating_add(pause * LACKING_PAUSES);
        }
    }

    /// Notes that this node has enough rights at a counter.
    pub(super) fn suffices(&mut self, place: &[u8]) {
        self.lacking.remove(place);
    }

    /// Returns whether the missing rights of a counter may be on their way.
    pub(super) fn is_lacking(&self, place: &[u8], now: Duration) -> bool {
        self.lacking.get(place).is_some_and(|lack| lack.until > now)
    }

    /// Stores the requests of a peer. They replace its older requests for the same counters. Requests beyond
    /// `max_bytes` or [`MAX_WANTS`] counters are dropped.
    pub(super) fn requested(&mut self, peer: PeerId, wants: Vec<(Levels, CounterPath)>, room: usize) {
        let queue = self.requests.entry(peer).or_default();
        for (levels, place) in wants {
            queue.retain(|(_, old)| *old != place);
            let taken: usize = queue.iter().map(|(_, old)| old.len()).sum();
            if queue.len() < MAX_WANTS && taken + place.len() <= room {
                queue.push_back((levels, place));
            }
        }
        self.requests.retain(|_, queue| !queue.is_empty());
    }

    /// Drops the requests of a disconnected peer.
    pub(in crate::proto) fn forget(&mut self, peer: PeerId) {
        self.requests.remove(&peer);
    }

    /// Dequeues up to `limit` requests to grant now. Peers take turns, starting after the one that was served last. The
    /// transfers fit into `max_bytes`, except that the first may exceed it.
    pub(super) fn serve(
        &mut self,
        (most, room): (usize, usize),
        now: Duration,
        pause: Duration,
    ) -> Vec<(PeerId, Levels, CounterPath)> {
        let mut served = Vec::new();
        if now < self.give_at || self.requests.is_empty() {
            return served;
        }
        self.give_at = now.saturating_add(pause);
        let mut left = room;
        while let Some(peer) = self.next_served() {
            let Some(requests) = self.requests.get_mut(&peer) else { break };
            let size = requests.front().map_or(0, |(_, place)| transfer_bytes(place.len()));
            let has_room = size <= left || served.is_empty();
            if served.len() >= most || !has_room {
                break;
            }
            left = left.saturating_sub(size);
            if let Some((levels, place)) = requests.pop_front() {
                served.push((peer, levels, place));
            }
            if requests.is_empty() {
                self.requests.remove(&peer);
            }
            self.served = Some(peer);
        }
        served
    }

    /// Returns the next peer to serve. Each turn is a single counter, so a long request does not delay a
    /// short one.
    fn next_served(&self) -> Option<PeerId> {
        let after_last = self.served.and_then(|last| self.requests.keys().find(|peer| **peer > last));
        after_last.or_else(|| self.requests.keys().next()).copied()
    }

    /// Returns the time of the next request, grant, scan for late transfers or rebalancing.
    pub(in crate::proto) fn due(&self) -> Option<Duration> {
        let ask = (!self.drawn.is_empty()).then_some(self.ask_at);
        let give = (!self.requests.is_empty()).then_some(self.give_at);
        let late = match &self.inherited {
            Some(inherited) if self.grown => inherited.late_due(),
            _ => None,
        };
        let share = self.may_be_uneven.then_some(self.share_at);
        ask.into_iter().chain(give).chain(late).chain(share).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels(needed: u64, wished: u64) -> Levels {
        Levels { needed, wished }
    }

    #[test]
    fn requests_of_a_peer_are_limited_and_the_last_one_counts() {
        let mut rights = EscrowState::default();
        let wants = |level| (0..4).map(|name| (levels(level, level), place(name))).collect::<Vec<_>>();
        rights.requested(PeerId(1), wants(1), 3);
        rights.requested(PeerId(1), wants(2), 3);
        let served = rights.serve((9, usize::MAX), Duration::ZERO, PAUSE);
        let served: Vec<_> = served.iter().map(|(_, levels, place)| (levels.needed, place[0])).collect();
        assert_eq!(served, [(2, 0), (2, 1), (2, 2)]);
        rights.requested(PeerId(1), wants(1), 0);
        assert_eq!(rights.due(), None);
        let many = (0..=MAX_WANTS).map(|name| (levels(1, 1), name.to_le_bytes().into()));
        rights.requested(PeerId(1), many.collect(), usize::MAX);
        assert_eq!(rights.serve((usize::MAX, usize::MAX), PAUSE, PAUSE).len(), MAX_WANTS);
    }

    fn place(name: u8) -> CounterPath {
        vec![name]
    }

    fn names(looked: &[Looked]) -> Vec<u8> {
        looked.iter().map(|looked| looked.place[0]).collect()
    }

    const PAUSE: Duration = Duration::from_millis(100);

    #[test]
    fn places_that_lack_rights_go_first_and_the_others_in_turn() {
        let mut rights = EscrowState::default();
        for (name, lacking) in [(5, 0), (4, 0), (3, 7), (5, 0), (2, 1)] {
            rights.drew(place(name), lacking);
        }
        assert_eq!(names(&rights.look(3, Duration::ZERO, PAUSE)), [3, 2, 5]);
        assert_eq!(rights.due(), Some(PAUSE));
        assert_eq!(names(&rights.look(3, PAUSE / 2, PAUSE)), [0u8; 0], "a pause is a pause");
        rights.drew(place(5), 0);
        assert_eq!(names(&rights.look(3, PAUSE, PAUSE)), [4, 5]);
        assert_eq!(rights.due(), None);
    }

    #[test]
    fn the_number_of_waiting_counters_is_limited() {
        let mut rights = EscrowState::default();
        for name in 0..2 * MAX_DRAWN {
            rights.drew(name.to_le_bytes().to_vec(), 1);
        }
        assert_eq!(rights.look(usize::MAX, Duration::ZERO, PAUSE).len(), MAX_DRAWN);
    }

    #[test]
    fn refused_sales_wait_for_new_peers_and_the_newest_are_kept() {
        let mut rights = EscrowState::default();
        let name = |name: usize| name.to_le_bytes().to_vec();
        (0..MAX_DRAWN).for_each(|at| rights.lacks(&name(at), 9, Duration::ZERO));
        rights.asked(&name(7), Duration::ZERO, PAUSE);
        rights.lacks(&name(MAX_DRAWN), 9, Duration::ZERO);
        rights.look_again();
        let looked = rights.look(usize::MAX, Duration::ZERO, PAUSE);
        let mut places: Vec<&CounterPath> = looked.iter().map(|looked| &looked.place).collect();
        places.sort_unstable();
        assert_eq!(places, [&name(MAX_DRAWN), &name(7)]);
        assert_eq!((looked[0].lacking(4), looked[0].lacking(10)), (5, 0));
        [7, MAX_DRAWN].iter().for_each(|at| rights.suffices(&name(*at)));
        rights.look_again();
        assert_eq!(rights.due(), None);
    }

    #[test]
    fn all_requests_for_rights_are_served_in_turn_within_the_limit() {
        let mut rights = EscrowState::default();
        let wants = |names: &[u8]| names.iter().map(|name| (levels(1, 1), place(*name))).collect();
        rights.requested(PeerId(1), wants(&[1, 2, 3]), 3);
        rights.requested(PeerId(2), wants(&[9]), 3);
        let mut serve = |room, now| {
            let served = rights.serve((2, room), now, PAUSE);
            served.into_iter().map(|(peer, _, place)| (peer.0, place[0])).collect::<Vec<_>>()
        };
        assert_eq!(serve(usize::MAX, Duration::ZERO), [(1, 1), (2, 9)]);
        assert_eq!(serve(usize::MAX, PAUSE / 2), [], "a pause is a pause");
        assert_eq!(serve(0, PAUSE), [(1, 2)], "one at least");
        assert_eq!(serve(usize::MAX, 2 * PAUSE), [(1, 3)]);
        assert_eq!(rights.due(), None);
    }
}
