//! Admission control for state transfers to client replicas.
//!
//! Clients have their own transfer slots, separate from those of the members. Clients with the same name get at most
//! half of them. A free slot goes to any client that requests one, because a rejected client retries only after a
//! backoff. If clients have waited for long, one slot is reserved for the first of them. That client can also preempt a
//! transfer whose time slice is over.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::proto::config::Config;
use crate::proto::peer_id::PeerId;

/// The first time slice of a client, in units of `walk_timeout`.
const TURN: u32 = 3;
/// A client's time slice doubles each time that it is preempted, so that a large chunk eventually passes a slow link.
const MAX_DOUBLINGS: u32 = 4;
/// A client counts as waiting for this long after a request, in units of `walk_retry`.
const PRESENCE: u32 = 3;

/// The decision about a client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::proto) enum DonorPlace {
    Start,
    /// The transfer starts, and the one to this other client is aborted.
    Replace(PeerId),
    Wait,
}

/// The clients that have requested a state transfer on their current connection.
#[derive(Debug, Default)]
pub(in crate::proto) struct GuestPlaces {
    tickets: BTreeMap<PeerId, Ticket>,
}

#[derive(Debug, Default)]
struct Ticket {
    /// The start of the wait or of the transfer.
    since: Duration,
    /// The time of the last rejected request, while the client waits.
    refused: Option<Duration>,
    doublings: u32,
}

impl Ticket {
    /// Returns whether the client still requests a slot, and has waited for `walk_timeout`.
    fn is_overdue(&self, now: Duration, config: &Config) -> bool {
        let is_present =
            self.refused.is_some_and(|at| now.saturating_sub(at) <= config.walk_retry * PRESENCE);
        is_present && now.saturating_sub(self.since) >= config.walk_timeout
    }

    /// Returns the time from which a waiting client may preempt this running transfer.
    fn end_of_turn(&self, config: &Config) -> Duration {
        self.since.saturating_add(config.walk_timeout * (TURN << self.doublings))
    }
}

impl GuestPlaces {
    /// Decides on a request. `served` are the other clients with a running transfer.
    pub(in crate::proto) fn admit<'a>(
        &mut self,
        guest: PeerId,
        served: &[PeerId],
        name_of: impl Fn(PeerId) -> &'a str,
        now: Duration,
        config: &Config,
    ) -> DonorPlace {
        let ticket = self.tickets.entry(guest).or_default();
        if ticket.refused.replace(now).is_none() {
            ticket.since = now;
        }
        let admission = self.decide(guest, served, name_of, now, config);
        if let DonorPlace::Replace(other) = admission
            && let Some(ticket) = self.tickets.get_mut(&other)
        {
            ticket.doublings = (ticket.doublings + 1).min(MAX_DOUBLINGS);
        }
        if admission != DonorPlace::Wait
            && let Some(ticket) = self.tickets.get_mut(&guest)
        {
            ticket.since = now;
            ticket.refused = None;
        }
        admission
    }

    fn decide<'a>(
        &self,
        guest: PeerId,
        served: &[PeerId],
        name_of: impl Fn(PeerId) -> &'a str,
        now: Duration,
        config: &Config,
    ) -> DonorPlace {
        let places = config.max_donor_walks.max(2);
        let share = places / 2;
        let held = |guest| served.iter().filter(|other| name_of(**other) == name_of(guest)).count();
        let overdue = self.tickets.iter().filter(|(_, ticket)| ticket.is_overdue(now, config));
        // Names with fewer running transfers have priority, and then the longest wait.
        let first = overdue.min_by_key(|(id, ticket)| (held(**id), ticket.since)).map(|(id, _)| *id);

        let reserved = first.filter(|first| *first != guest && held(*first) < share);
        let is_namesake = |other: PeerId| name_of(other) == name_of(guest);
        let has_share = held(guest) + usize::from(reserved.is_some_and(is_namesake)) >= share;
        if !has_share && served.len() + usize::from(reserved.is_some()) < places {
            return DonorPlace::Start;
        }
        if first != Some(guest) {
            return DonorPlace::Wait;
        }
        // A name that is at its quota may preempt only its own transfers.
        let rivals = served.iter().filter(|other| !has_share || is_namesake(**other));
        let turns = rivals.filter_map(|rival| Some((self.tickets.get(rival)?.end_of_turn(config), *rival)));
        match turns.min() {
            Some((end, other)) if end <= now => DonorPlace::Replace(other),
            _ => DonorPlace::Wait,
        }
    }

    /// Handles the end of a connection.
    pub(in crate::proto) fn forget(&mut self, guest: PeerId) {
        self.tickets.remove(&guest);
    }
}
