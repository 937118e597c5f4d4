//! Chooses the next update for a peer, so that the peer can apply all in the order of the log (I15).
//!
//! An update of another writer can *wait*, because the peer probably gets it elsewhere. A later update that is due then has
//! two ways. It *overtakes* the waiting ones and names them, or it *takes them along*, so that they go first.

use std::cmp::Ordering;
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use crdt_core::{Dot, ReplicaId};

use super::Peer;
use super::intake::{MAX_PARKED, parked_cost};
use super::relay::Feedback;
use crate::proto::config::{CAN_BE_MEMBER, Config};
use crate::proto::document::is_tree;
use crate::proto::frame::after::MAX_NAMES;
use crate::proto::log::{Log, Position, Update};
use crate::proto::wire::vector::Run;

/// The next step for the updates that a peer lacks.
pub(in crate::proto) enum Next<'a> {
    /// Send this update, which has this range in the log, with the [names](Peer::names) for that place.
    Send(Range<Position>, Update<'a>),
    /// The log lacks an update, or has it in a form that the peer does not accept. No newer one may overtake it.
    NeedsTransfer,
    /// The peer has all updates, or the others wait.
    Nothing,
}

/// The progress of the search for a due update behind the cursor.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// The first [unsent](Peer::is_unsent) update. It is at the cursor, unless own updates wait there for the store.
    oldest: Position,
    /// All unsent updates before this position wait.
    ahead: Position,
    /// The last waiting update of each writer, in the order of their ids.
    waiting: Vec<Dot>,
}

/// The overtakers that the peer may have parked, in the order of the log.
#[derive(Debug, Default)]
pub(super) struct Lead {
    overtakers: VecDeque<Overtaker>,
    cost: usize,
}

#[derive(Debug)]
struct Overtaker {
    place: Position,
    number: Dot,
    cost: usize,
}

impl Peer {
    /// Returns the next step for the updates that the peer lacks. Call [`refresh_gap`](Self::refresh_gap) first.
    pub(in crate::proto) fn next<'a>(&mut self, log: &'a Log, now: Duration, is_stopping: bool) -> Next<'a> {
        let at_cursor = if self.gap { None } else { self.skip_known(log) };
        if self.gap {
            return Next::NeedsTransfer;
        }
        let oldest = match at_cursor {
            Some((place, update)) if self.awaits_durable(place.start, &update) => self.skip_undurable(log),
            unsent => {
                self.search.oldest = self.cursor;
                unsent
            }
        };
        self.trim_lead();
        if let Some((place, oldest)) = oldest {
            if !self.takes_update(&oldest) {
                // The state transfer would wait for the store too. The timer stays off until then.
                return Next::Nothing;
            }
            // Parked updates end with their link, so a node that stops sends all that they wait for.
            if self.is_due(&oldest, now) || is_stopping && !self.lead.overtakers.is_empty() {
                return Next::Send(place, oldest);
            }
            match self.find_due(log, now) {
                // An update from before the link can be an own one of an earlier start, which no other node has.
                // A pause shows that the peer gets such updates elsewhere.
                Some(_) if oldest.at < self.relay.since && !self.relay.is_paused() => {
                    return Next::Send(place, oldest);
                }
                Some((later, due)) if self.may_overtake(later.start, &due) => return Next::Send(later, due),
                Some(_) => return Next::Send(place, oldest),
                None => {}
            }
        }
        self.relay.woken = false;
        Next::Nothing
    }

    /// Notes that the result of [`next`](Self::next) was sent. The caller also calls [`sent`](Self::sent) or
    /// [`sent_group`](Self::sent_group).
    pub(in crate::proto) fn pass(&mut self, place: Range<Position>, update: &Update<'_>) {
        if self.is_overtaking(place.start) {
            let cost = parked_cost(update, &self.search.waiting);
            self.lead.cost += cost;
            self.lead.overtakers.push_back(Overtaker { place: place.start, number: update.number, cost });
            self.search.ahead = place.end;
        } else {
            self.search.oldest = place.end;
        }
        if place.start == self.cursor {
            self.cursor = place.end;
        }
        // An update that only goes along with a later one says nothing about the routes of a mesh.
        if self.mesh_link().is_none_or(|link| self.relay.is_due(update, link.answered_at)) {
            self.relay.sent(update);
        }
        if let Some(link) = self.mesh.as_mut().filter(|_| CAN_BE_MEMBER && !update.own) {
            // The report also closes the gaps that forwarded updates leave in `told`.
            update.add_to(&mut link.awaited);
        }
    }

    /// Advances [`reported`](Self::reported) after a report, and adapts the pace of copies.
    pub(in crate::proto) fn follow_report(&mut self, log: &Log, now: Duration) {
        let oldest = self.oldest_unreported(log);
        let feedback = match self.reported.cmp(&self.cursor) {
            Ordering::Less => Feedback::InTransit,
            Ordering::Equal => Feedback::Delivered,
            Ordering::Greater => Feedback::OtherSource,
        };
        self.relay.adapt(feedback, oldest, now);
    }

    /// Does the same after a confirmation. The peer reports an update to its sender, so no copy of this node has caused it.
    pub(in crate::proto) fn follow_confirmation(&mut self, log: &Log, now: Duration) {
        let before = self.reported;
        let oldest = self.oldest_unreported(log);
        let is_supplied = self.reported > before && self.reported >= self.cursor;
        self.relay.adapt(if is_supplied { Feedback::OtherSource } else { Feedback::InTransit }, oldest, now);
    }

    /// Handles the peer's notice that it has got updates of these writers twice.
    pub(in crate::proto) fn handle_prune(
        &mut self,
        writers: &BTreeSet<ReplicaId>,
        log: &Log,
        now: Duration,
        config: &Config,
    ) {
        let oldest = self.oldest_unreported(log);
        self.relay.prune(writers, now, config);
        self.relay.adapt(Feedback::Duplicate, oldest, now);
    }

    /// Makes own updates from this position on wait until they are durable, because one of them moved rights.
    pub(in crate::proto) fn await_durable(&mut self, from: Position) {
        if std::mem::replace(&mut self.undurable_from, from) != from {
            // The search may already have passed updates that waited for the store.
            self.search = Search::default();
        }
    }

    /// Opens a question about the updates of the peer, and returns its id.
    pub(in crate::proto) fn ask(&mut self) -> u64 {
        let id = self.holdings.ask();
        if CAN_BE_MEMBER {
            // The answer lacks the parked updates. They count as in transit, or each answer would look like a loss.
            for overtaker in &self.lead.overtakers {
                self.holdings.sent(Run::of(overtaker.number));
            }
        }
        id
    }

    /// Returns the updates that the peer must have before the result of [`next`](Self::next), and may lack.
    pub(in crate::proto) fn names(&self, place: Position) -> &[Dot] {
        if self.is_overtaking(place) { &self.search.waiting } else { &[] }
    }

    /// Returns whether the search has passed a waiting update that is still unsent.
    pub(in crate::proto) fn has_waiting_updates(&self) -> bool {
        self.search.oldest < self.search.ahead
    }

    /// Returns when to send the oldest waiting update. That one names nothing, so no parked update waits forever.
    pub(in crate::proto) fn relay_due(&self, log: &Log) -> Option<Duration> {
        if self.relay.woken || self.mesh_link().is_some() {
            return None;
        }
        let (oldest, _) = log.get(self.search.oldest.max(self.cursor))?;
        Some(self.relay.due(&oldest)? + self.allowance())
    }

    /// Returns the time at which this node applied the first update that the peer has not reported.
    fn oldest_unreported(&mut self, log: &Log) -> Option<Duration> {
        self.advance_reported(log);
        log.get(self.reported).map(|(update, _)| update.at)
    }

    /// Returns the first unsent update behind own ones that wait for the store.
    fn skip_undurable<'a>(&mut self, log: &'a Log) -> Option<(Range<Position>, Update<'a>)> {
        self.search.oldest = self.search.oldest.max(self.cursor);
        while let Some((update, end)) = log.get(self.search.oldest) {
            if self.is_unsent(self.search.oldest, &update) {
                return Some((self.search.oldest..end, update));
            }
            self.search.oldest = end;
        }
        None
    }

    /// Returns the first unsent update that does not wait, and collects the names of those before it.
    fn find_due<'a>(&mut self, log: &'a Log, now: Duration) -> Option<(Range<Position>, Update<'a>)> {
        if !self.has_waiting_updates() {
            self.search.ahead = self.search.oldest;
            self.search.waiting.clear();
        }
        while let Some((update, end)) = log.get(self.search.ahead) {
            if self.is_unsent(self.search.ahead, &update) {
                if self.is_due(&update, now) || !self.takes_update(&update) {
                    return Some((self.search.ahead..end, update));
                }
                if CAN_BE_MEMBER && self.capabilities.parks {
                    self.search.add_waiting(&update);
                }
            }
            self.search.ahead = end;
        }
        None
    }

    /// Returns whether a due update may go before the waiting ones.
    fn may_overtake(&mut self, place: Position, update: &Update<'_>) -> bool {
        if !CAN_BE_MEMBER || !self.capabilities.parks || update.group.is_some() || !self.takes_update(update)
        {
            return false;
        }
        // In the old format, the update can be many times as long as in the log.
        if !self.capabilities.takes_trees && is_tree(update.bytes) {
            return false;
        }
        // Two forwarders can name each other's updates, which then wait for a timer. A large mesh forwards little.
        if !update.own && self.mesh_link().is_none() {
            return false;
        }
        // The peer releases parked updates in the order of their arrival.
        let last = self.lead.overtakers.back().map(|last| last.place);
        if last >= Some(place) {
            return false;
        }
        let names = &mut self.search.waiting;
        // A surplus name does no harm, so a burst of writes checks the names once.
        if last.is_none_or(|last| last + 1 < place) {
            names.retain(|name| !self.holdings.known().contains(*name));
        }
        // A name stands for all earlier updates of its writer, so these leave in their order.
        let follows_its_writer = names.iter().any(|name| name.replica == update.number.replica);
        !follows_its_writer
            && names.len() <= MAX_NAMES
            && self.lead.cost + parked_cost(update, names) <= MAX_PARKED
    }

    /// Forgets the overtakers that the peer has reported, or will have released before the next frame.
    fn trim_lead(&mut self) {
        while CAN_BE_MEMBER
            && let Some(first) = self.lead.overtakers.front()
            && (first.place < self.search.oldest || self.holdings.applied().contains(first.number))
        {
            self.lead.cost -= first.cost;
            self.lead.overtakers.pop_front();
            if self.lead.overtakers.is_empty() {
                self.lead.overtakers.shrink_to_fit();
            }
        }
    }

    fn is_overtaking(&self, place: Position) -> bool {
        CAN_BE_MEMBER && place > self.search.oldest
    }

    /// Returns whether later updates may need this one, and the peer lacks it. No other node has an own update that waits
    /// for the store, so only later own ones depend on it, and they wait too.
    fn is_unsent(&self, place: Position, update: &Update<'_>) -> bool {
        !self.awaits_durable(place, update) && !update.is_in(self.holdings.known())
    }

    fn awaits_durable(&self, place: Position, update: &Update<'_>) -> bool {
        update.own && place >= self.undurable_from
    }

    fn is_due(&self, update: &Update<'_>, now: Duration) -> bool {
        let reported_at = self.mesh_link().map_or(now, |link| link.answered_at);
        self.relay.is_due(update, reported_at.saturating_sub(self.allowance()))
    }
}

impl Search {
    fn add_waiting(&mut self, update: &Update<'_>) {
        let Some(group) = update.group else { return self.add_name(update.number) };
        for (writer, numbers) in group.iter() {
            self.add_name(Dot::new(writer, numbers.max()));
        }
    }

    fn add_name(&mut self, name: Dot) {
        match self.waiting.binary_search_by_key(&name.replica, |other| other.replica) {
            Ok(at) => self.waiting[at].seq = self.waiting[at].seq.max(name.seq),
            Err(at) => self.waiting.insert(at, name),
        }
    }
}
