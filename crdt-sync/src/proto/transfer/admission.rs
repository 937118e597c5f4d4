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
const TIME_SLICE: u32 = 3;
/// A client's time slice doubles each time that it is preempted, so that a large chunk eventually passes a slow link.
const MAX_DOUBLINGS: u32 = 4;
/// A client counts as waiting for this long after a request, in units of `walk_retry`.
const WAIT_EXPIRY: u32 = 3;

/// The decision about a client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::proto) enum Admission {
    Start,
    /// The transfer starts, and the one to this other client is aborted.
    Preempt(PeerId),
    Wait,
}

/// The clients that have requested a state transfer on their current connection.
#[derive(Debug, Default)]
pub(in crate::proto) struct ClientSlots {
    tickets: BTreeMap<PeerId, Ticket>,
}

#[derive(Debug, Default)]
struct Ticket {
    /// The start of the wait or of the transfer.
    since: Duration,
    /// The time of the last rejected request, while the client waits.
    rejected_at: Option<Duration>,
    doublings: u32,
}

impl Ticket {
    /// Returns whether the client still requests a slot, and has waited for `walk_timeout`.
    fn is_overdue(&self, now: Duration, config: &Config) -> bool {
        let is_present =
            self.rejected_at.is_some_and(|at| now.saturating_sub(at) <= config.walk_retry * WAIT_EXPIRY);
        is_present && now.saturating_sub(self.since) >= config.walk_timeout
    }

    /// Returns the time from which a waiting client may preempt this running transfer.
    fn slice_end(&self, config: &Config) -> Duration {
        self.since.saturating_add(config.walk_timeout * (TIME_SLICE << self.doublings))
    }
}

impl ClientSlots {
    /// Decides on a request. `served` are the other clients with a running transfer.
    pub(in crate::proto) fn admit<'a>(
        &mut self,
        client: PeerId,
        served: &[PeerId],
        name_of: impl Fn(PeerId) -> &'a str,
        now: Duration,
        config: &Config,
    ) -> Admission {
        let ticket = self.tickets.entry(client).or_default();
        if ticket.rejected_at.replace(now).is_none() {
            ticket.since = now;
        }
        let admission = self.decide(client, served, name_of, now, config);
        if let Admission::Preempt(other) = admission
            && let Some(ticket) = self.tickets.get_mut(&other)
        {
            ticket.doublings = (ticket.doublings + 1).min(MAX_DOUBLINGS);
        }
        if admission != Admission::Wait
            && let Some(ticket) = self.tickets.get_mut(&client)
        {
            ticket.since = now;
            ticket.rejected_at = None;
        }
        admission
    }

    fn decide<'a>(
        &self,
        client: PeerId,
        served: &[PeerId],
        name_of: impl Fn(PeerId) -> &'a str,
        now: Duration,
        config: &Config,
    ) -> Admission {
        let slots = config.max_donor_walks.max(2);
        let quota = slots / 2;
        let slots_used = |client| served.iter().filter(|other| name_of(**other) == name_of(client)).count();
        let overdue = self.tickets.iter().filter(|(_, ticket)| ticket.is_overdue(now, config));
        // Names with fewer running transfers have priority, and then the longest wait.
        let first = overdue.min_by_key(|(id, ticket)| (slots_used(**id), ticket.since)).map(|(id, _)| *id);

        let reserved = first.filter(|first| *first != client && slots_used(*first) < quota);
        let has_same_name = |other: PeerId| name_of(other) == name_of(client);
        let is_at_quota = slots_used(client) + usize::from(reserved.is_some_and(has_same_name)) >= quota;
        if !is_at_quota && served.len() + usize::from(reserved.is_some()) < slots {
            return Admission::Start;
        }
        if first != Some(client) {
            return Admission::Wait;
        }
        // A name that is at its quota may preempt only its own transfers.
        let candidates = served.iter().filter(|other| !is_at_quota || has_same_name(**other));
        let slice_ends =
            candidates.filter_map(|rival| Some((self.tickets.get(rival)?.slice_end(config), *rival)));
        match slice_ends.min() {
            Some((end, other)) if end <= now => Admission::Preempt(other),
            _ => Admission::Wait,
        }
    }

    /// Handles the end of a connection.
    pub(in crate::proto) fn forget(&mut self, client: PeerId) {
        self.tickets.remove(&client);
    }
}
