//! Decides which updates of other writers go to a peer at once, and which wait for its report.
//!
//! The method is close to Plumtree (Leitão, Pereira and Rodrigues 2007, "Epidemic Broadcast Trees"). A duplicate prunes
//! a link, and a missing update restores it. The differences:
//!
//! - Each writer has its own tree. Plumtree shares one tree between all senders.
//! - There are no `IHAVE` and `GRAFT` messages. The receiver reports its updates, and the sender runs the timer.
//! - In a full mesh, links start pruned. In Plumtree, all links start eager.
//! - In a large mesh, a peer does not report by itself. The sender asks it before it forwards a waiting update.
//! - A missing update can also mean a slow peer. So copies start slowly and back off, like the repeats of TCP: see [`Pace`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt_core::{Dot, ReplicaId};

use crate::proto::config::{CAN_BE_MEMBER, Config};
use crate::proto::log::Update;

/// The forwarding state of one link.
///
/// In a full mesh, a peer gets each update from its writer, and copies from other nodes are redundant. In
/// other networks, forwarding is the only way. The peer's reports show which of the two applies:
///
/// - Updates of a writer are forwarded at once, until the peer reports that they arrive twice.
/// - After that they wait for `hold`. If the peer has not reported an update by then, it is sent. Later
///   updates of its writer are forwarded at once again. Those that already wait are sent after another `hold`.
/// - Updates of an unknown writer are forwarded at once, too, unless the link is part of a full mesh. The table
///   of members shows this, or the reports of the peer.
///
/// The links that still forward a writer's updates at once form a tree.
#[derive(Debug)]
pub(in crate::proto) struct Relay {
    /// Whether this node is linked to all members. The peer then probably is, too.
    pub(in crate::proto) in_mesh: bool,
    /// The writers whose updates the peer gets from another source.
    pruned: BTreeSet<ReplicaId>,
    /// The writers whose updates the peer got from this node without reporting a duplicate. The value is the
    /// time of the last update that was sent because no report had arrived in time.
    given: BTreeMap<ReplicaId, Option<Duration>>,
    /// How long an update waits for the peer's report, as of `raised`.
    hold: Duration,
    /// The time when `hold` was last raised.
    raised: Duration,
    /// The lowest value of `hold`.
    least: Duration,
    /// The writers of which the peer sent duplicates.
    told: BTreeMap<ReplicaId, Streak>,
    pace: Pace,
    /// The start of the connection. Older updates were not delayed for this peer.
    pub(in crate::proto) since: Duration,
    /// Whether a waiting update is due and the peer has not been polled since.
    pub(in crate::proto) woken: bool,
}

/// Limits the copies for a peer that lags. The writers have probably queued the same updates, and copies would delay them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pace {
    Free,
    /// The peer must report a window of copies before it gets a larger one. Both numbers count updates.
    Probing {
        since: Duration,
        window: usize,
        used: usize,
    },
    /// The peer has another source. The pause lasts as long as its lag, and starts again with each sign of that source.
    Paused {
        until: Duration,
    },
}

impl Pace {
    fn probing(window: usize, since: Duration) -> Self {
        if window > LAST_WINDOW { Self::Free } else { Self::Probing { since, window, used: 0 } }
    }
}

/// The meaning of a report or a prune for the copies of this node.
#[derive(Clone, Copy, Debug)]
pub(in crate::proto) enum Feedback {
    /// The peer has not reported all of them yet.
    InTransit,
    /// It has reported all.
    Delivered,
    /// It has got the oldest update that it lacked from another node.
    OtherSource,
    /// It already had one of them.
    Duplicate,
}

/// Consecutive updates of one writer that a peer sent as duplicates.
#[derive(Debug)]
struct Streak {
    since: Duration,
    /// The number of the last update.
    last: u64,
    count: u32,
}

/// The largest number of writers in each set, for one peer.
const MAX_ORIGINS: usize = 1_024;

/// From this many writers in `pruned` on, a link that forwards almost nothing counts as part of a full mesh.
/// Updates of unknown writers then wait. If each node has 8 links, a peer needs the updates of every eighth
/// writer from this node. If unknown writers were treated like the majority, all writers would share one
/// tree. With 100 nodes, an update would then take 0.29 s instead of less than 0.25 s
/// (`tests/sim/spread.rs`).
const MESH_ORIGINS: usize = 8;

/// Larger updates of unknown writers wait, unless the peer needs most writers from this node. Otherwise the
/// first update in a mesh of 100 nodes would reach each node 99 times.
const LARGE: usize = 4 * 1024;

/// If a peer still sends duplicates of a writer this long after a report, it does not stop.
const PATIENCE: Duration = Duration::from_secs(5);
/// It must also have sent this many in a row.
const INSISTING: u32 = 3;

/// `hold` is halved after each period of this length without a late report.
const QUIET: Duration = Duration::from_secs(60);

/// Each window of copies is this many times as large as the one before.
const GROWTH: usize = 4;
/// Beyond this window, only the transport limits the copies in transit.
const LAST_WINDOW: usize = 256;
/// The longest pause without a sign of another source. A dead link to that source ends within about this time.
const MAX_PAUSE: Duration = Duration::from_secs(10);

impl Relay {
    pub(in crate::proto) fn new(now: Duration, config: &Config) -> Self {
        Self {
            in_mesh: false,
            pruned: BTreeSet::new(),
            given: BTreeMap::new(),
            hold: config.relay_delay,
            raised: now,
            least: config.relay_delay,
            told: BTreeMap::new(),
            pace: Pace::Free,
            since: now,
            woken: false,
        }
    }

    /// Returns whether to send an update now that the peer lacks.
    pub(in crate::proto) fn is_due(&self, update: &Update<'_>, now: Duration) -> bool {
        self.due(update).is_none_or(|due| due <= now)
    }

    /// Returns when to send a waiting update, or `None` if it does not wait.
    pub(in crate::proto) fn due(&self, update: &Update<'_>) -> Option<Duration> {
        if update.own || self.least.is_zero() {
            return None;
        }
        // If the peer is only slow to report, one late copy of this writer is enough to learn that.
        let late = self.given.get(&update.number.replica).copied().flatten();
        if !self.has_other_source(update) {
            // A late copy does not prove that the peer needs this node for the writer.
            return late.and(self.resumes_at());
        }
        let since = late.map_or(update.at, |late| late.max(update.at));
        Some(since.saturating_add(self.hold(update.at))).max(self.resumes_at())
    }

    /// Returns the time before which no waiting update is due.
    pub(in crate::proto) fn resumes_at(&self) -> Option<Duration> {
        match self.pace {
            Pace::Paused { until } => Some(until),
            Pace::Probing { since, window, used } if used >= window => Some(since.saturating_add(self.least)),
            Pace::Probing { .. } | Pace::Free => None,
        }
    }

    pub(in crate::proto) fn is_paused(&self) -> bool {
        matches!(self.pace, Pace::Paused { .. })
    }

    /// Learns from a report or a prune. `oldest` is the time of the oldest update that the peer has not reported.
    pub(in crate::proto) fn adapt(&mut self, feedback: Feedback, oldest: Option<Duration>, now: Duration) {
        let lag = oldest.map_or(Duration::ZERO, |at| now.saturating_sub(at.max(self.since)));
        let pause = Pace::Paused { until: now.saturating_add(lag.min(MAX_PAUSE)) };
        self.pace = match (self.pace, feedback) {
            _ if !CAN_BE_MEMBER || lag <= self.least => Pace::Free,
            (_, Feedback::Duplicate) => pause,
            (_, Feedback::OtherSource) if self.resumes_at().is_some() => pause,
            (Pace::Probing { window, used, .. }, Feedback::Delivered) if used >= window => {
                Pace::probing(window * GROWTH, now)
            }
            (pace, _) => pace,
        };
    }

    /// Lets the updates that an answer shows as overdue start with a small window. Returns `false` during a pause.
    pub(in crate::proto) fn probe(&mut self, now: Duration) -> bool {
        // An answer is never late, so duplicates are no reason for a longer wait.
        self.hold = self.least;
        let window = match self.pace {
            Pace::Paused { until } if now < until => return false,
            Pace::Probing { window, .. } => window,
            Pace::Paused { .. } | Pace::Free => 1,
        };
        self.pace = Pace::probing(window, now);
        true
    }

    /// Returns whether the peer gets the updates of this writer from this node.
    pub(in crate::proto) fn forwards(&self, writer: ReplicaId) -> bool {
        self.given.contains_key(&writer)
    }

    /// Returns whether the peer probably gets this update from another node.
    fn has_other_source(&self, update: &Update<'_>) -> bool {
        let id = &update.number.replica;
        if update.group.is_some() || self.pruned.contains(id) {
            return true;
        }
        if let Some(late) = self.given.get(id) {
            return late.is_some_and(|late| update.at < late);
        }
        if update.bytes.len() > LARGE {
            return self.given.len() <= self.pruned.len();
        }
        self.in_mesh || self.pruned.len() >= MESH_ORIGINS && 16 * self.given.len() < self.pruned.len()
    }

    /// Returns how long an update applied at this time waits.
    fn hold(&self, at: Duration) -> Duration {
        let quiet = at.saturating_sub(self.raised).as_secs() / QUIET.as_secs();
        let halved = self.hold / 2_u32.saturating_pow(u32::try_from(quiet).unwrap_or(u32::MAX));
        halved.max(self.least)
    }

    /// Learns from an update that was sent to the peer. Groups give no information, because no other node has
    /// the same group.
    pub(in crate::proto) fn sent(&mut self, update: &Update<'_>) {
        if update.own || update.group.is_some() || update.at < self.since {
            return;
        }
        let id = update.number.replica;
        let late = self.due(update);
        if let Pace::Probing { used, .. } = &mut self.pace {
            *used += 1;
        }
        self.pruned.remove(&id);
        if let Some(known) = self.given.get_mut(&id) {
            // Reports do not take this long. If the peer reports duplicates from now on, its routes have
            // changed.
            let is_old = |late: &mut Duration| update.at > late.saturating_add(2 * self.hold);
            // A backlog also has such updates, so only a peer without one proves the route.
            if self.pace == Pace::Free {
                known.take_if(is_old);
            }
        } else {
            self.make_room();
            self.given.insert(id, late);
        }
    }

    /// Learns that the peer also gets the updates of these writers from another node.
    pub(in crate::proto) fn prune(&mut self, origins: &BTreeSet<ReplicaId>, now: Duration, config: &Config) {
        let mut late = None;
        for id in origins {
            late = late.max(self.given.remove(id).flatten());
            self.make_room();
            self.pruned.insert(*id);
        }
        // A copy that went along with a later update can be pruned before it was due.
        if let Some(late) = late
            && late <= now
        {
            // The peer had the update, but its report took longer than `hold`. The new value does not exceed
            // `exchange_every`, because it lasts for minutes. A longer lag causes a pause, which ends with the lag.
            let most = config.exchange_every.max(self.least);
            self.hold = (self.hold(late) * 2).min(most);
            self.raised = late;
        }
    }

    /// Forwards the updates of a writer at once, unless the peer gets them elsewhere.
    pub(in crate::proto) fn adopt(&mut self, writer: ReplicaId) {
        if !self.pruned.contains(&writer) && !self.forwards(writer) {
            self.make_room();
            self.given.insert(writer, None);
        }
    }

    /// Notes that the peer sent a duplicate. Returns whether it has sent each update of this writer for some time, in
    /// spite of reports. It is then the writer itself, or a node without a relay delay, and other nodes can stop instead.
    ///
    /// A peer that sends a late copy now and then must not replace the faster source.
    pub(in crate::proto) fn insists(&mut self, update: Dot, now: Duration) -> bool {
        if self.told.len() >= MAX_ORIGINS {
            self.told.retain(|_, streak| now < streak.since.saturating_add(PATIENCE));
        }
        let earlier = self.told.remove(&update.replica).filter(|streak| update.seq <= streak.last + 1);
        let (since, count) =
            earlier.map_or((now, 1), |streak| (streak.since, streak.count.saturating_add(1)));
        let insists = count >= INSISTING && now >= since.saturating_add(PATIENCE);
        if !insists && self.told.len() < MAX_ORIGINS {
            self.told.insert(update.replica, Streak { since, last: update.seq, count });
        }
        insists
    }

    /// Forgets every second writer if a set is full. The sets keep their ratio, which decides about unknown
    /// writers. Writers that are still active are learned again.
    fn make_room(&mut self) {
        if self.pruned.len() < MAX_ORIGINS && self.given.len() < MAX_ORIGINS {
            return;
        }
        let mut keep = false;
        let mut every_second = || {
            keep = !keep;
            keep
        };
        self.pruned.retain(|_| every_second());
        self.given.retain(|_, _| every_second());
    }
}

#[cfg(test)]
mod tests;
