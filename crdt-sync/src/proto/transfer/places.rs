//! Decides which guests get a state transfer.
//!
//! Guests have places of their own, beside those of the members. Guests of one name get at most half of them.
//! A free place goes to any guest that asks, because a refused guest returns only after a pause. If guests wait
//! for long, one place is reserved for the first of them. That guest can also replace one whose turn is over.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::proto::config::Config;
use crate::proto::peer_id::PeerId;

/// The first turn of a guest, in units of `walk_timeout`.
const TURN: u32 = 3;
/// The turn of a guest doubles each time that it is replaced, so a large chunk passes a slow link in the end.
const MAX_DOUBLINGS: u32 = 4;
/// A guest counts as waiting for this long after a request, in units of `walk_retry`.
const PRESENCE: u32 = 3;

/// The answer to the request of a guest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::proto) enum DonorPlace {
    Start,
    /// The transfer starts, and the one to this other guest ends.
    Replace(PeerId),
    Wait,
}

/// The guests that have asked for a state transfer on their present connection.
#[derive(Debug, Default)]
pub(in crate::proto) struct GuestPlaces {
    tickets: BTreeMap<PeerId, Ticket>,
}

#[derive(Debug, Default)]
struct Ticket {
    /// The start of the wait or of the transfer.
    since: Duration,
    /// The time of the last refused request, while the guest waits.
    refused: Option<Duration>,
    doublings: u32,
}

impl Ticket {
    /// Returns whether the guest still asks for a place, and has waited for `walk_timeout`.
    fn is_overdue(&self, now: Duration, config: &Config) -> bool {
        let is_present =
            self.refused.is_some_and(|at| now.saturating_sub(at) <= config.walk_retry * PRESENCE);
        is_present && now.saturating_sub(self.since) >= config.walk_timeout
    }

    /// Returns the time from which a waiting guest may replace this running transfer.
    fn end_of_turn(&self, config: &Config) -> Duration {
        self.since.saturating_add(config.walk_timeout * (TURN << self.doublings))
    }
}

impl GuestPlaces {
    /// Answers a request. `served` are the other guests with a running transfer.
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
