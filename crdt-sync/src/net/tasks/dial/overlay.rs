//! Maintains the partial mesh under `few_links`: closes spare links, and occasionally probes configured peers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::net::env::{self, jitter};
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::seam::HostLayer;
use crate::net::transport::link_error::Close;
use crate::proto::backoff::Backoff;
use crate::proto::machine::Machine;
use crate::proto::membership::dial_plan::spare_link_deadline;
use crate::proto::{Member, MemberState, PeerId};

/// The maximum interval between probe dials. A probe discovers members if two parts of a cluster have never been
/// connected.
const MAX_PROBE_INTERVAL: Duration = Duration::from_secs(300);
/// The delay before the first probe dial. It then doubles, because most parts find each other while the cluster starts.
const MIN_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between the dials of a starting node that has found no data yet.
const SEARCH_INTERVAL: Duration = Duration::from_millis(250);

/// The state of partial mesh maintenance.
pub(in crate::net) struct OverlayMaintenance {
    /// The time at which each spare link became unneeded.
    spare_since: BTreeMap<PeerId, Duration>,
    next_probe: Instant,
    interval: Backoff,
    /// The age of the node at its next dial in search of a donor.
    next_search: Duration,
}

impl OverlayMaintenance {
    pub(in crate::net) fn new() -> Self {
        let mut interval = Backoff::new(MIN_PROBE_INTERVAL, MAX_PROBE_INTERVAL);
        let next_probe = env::instant() + jitter(interval.next_delay());
        Self { spare_since: BTreeMap::new(), next_probe, interval, next_search: MIN_PROBE_INTERVAL }
    }

    /// Closes spare links, and dials a configured peer if a probe is due. Returns when to call this again.
    pub(in crate::net) fn run(&mut self, hub: &Hub) -> Option<Duration> {
        let now = env::instant();
        if self.next_probe <= now {
            hub.links().dial_random(u64::from_le_bytes(env::random()), &BTreeSet::new());
            self.next_probe = now + jitter(self.interval.next_delay());
        }
        dial_awaited(hub);
        self.close_spare_links(hub).into_iter().chain(self.search_donor(hub)).min()
    }

    /// Lets a joining node dial the configured addresses that belong to no known member. New nodes that have met only each
    /// other would otherwise become ready as a new cluster.
    fn search_donor(&mut self, hub: &Hub) -> Option<Duration> {
        let age = hub.started.elapsed();
        let awaits_root = hub.join.lock().is_waiting();
        let is_joining = awaits_root || hub.standing().started_empty;
        if !is_joining || age >= hub.net.handshake_timeout {
            return None;
        }
        if age >= self.next_search {
            let addresses = hub.read(Machine::members).into_iter().flat_map(|member| member.addresses);
            let known = addresses.filter_map(|address| address.parse().ok()).collect();
            hub.links().dial_random(u64::from_le_bytes(env::random()), &known);
            self.next_search = age + SEARCH_INTERVAL;
        }
        Some(self.next_search)
    }

    fn close_spare_links(&mut self, hub: &Hub) -> Option<Duration> {
        let links = hub.links();
        let min_links = links.demand();
        let now = hub.now().mono;
        drop(links);
        let spare = hub.read(|engine| engine.spare_links(min_links));
        self.spare_since.retain(|peer, _| spare.contains(peer));
        let live: Vec<Arc<Link>> = hub.links().live.values().cloned().collect();
        let mut deadlines = Vec::new();
        for link in live.iter().filter(|link| spare.contains(&link.peer)) {
            let since = *self.spare_since.entry(link.peer).or_insert(now);
            match hub.read(|engine| spare_link_deadline(since, link.dialled, live.len(), engine.config())) {
                Some(end) if end <= now => link.close(Close::Redundant, "neither side needs the link"),
                end => deadlines.extend(end),
            }
        }
        deadlines.into_iter().min()
    }
}

/// Dials the addresses that the join waits for. In a new cluster, each node would dial all others. So the one with the lowest name
/// begins alone, and the others become complete through it.
fn dial_awaited(hub: &Hub) {
    let age = hub.started.elapsed();
    let mut awaited = hub.awaited_addresses();
    if !awaited.is_empty() && age < hub.net.handshake_timeout.saturating_mul(2) {
        let precedes = |member: &Member| member.state == MemberState::Here && member.name < hub.name;
        if age < MIN_PROBE_INTERVAL || hub.read(Machine::members).iter().any(precedes) {
            awaited.clear();
        }
    }
    hub.links().peers.set_awaited(&awaited.iter().map(|awaited| awaited.target).collect());
}
