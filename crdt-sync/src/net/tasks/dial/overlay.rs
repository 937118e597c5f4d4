//! Maintains the partial mesh under `few_links`: closes spare links, and occasionally probes configured peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::net::env::{self, spread_below};
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::transport::link_error::Close;
use crate::proto::PeerId;
use crate::proto::backoff::Backoff;
use crate::proto::membership::dial_plan::spare_link_ends;

/// The maximum interval between probe dials. A probe discovers members if two parts of a cluster have never been
/// connected.
const VISIT_EVERY: Duration = Duration::from_secs(300);
/// The delay before the first probe dial. It then doubles, because most parts find each other while the cluster starts.
const FIRST_VISIT: Duration = Duration::from_secs(1);

/// The state of partial mesh maintenance.
pub(in crate::net) struct Upkeep {
    /// The time at which each spare link became unneeded.
    spare: BTreeMap<PeerId, Duration>,
    visit: Instant,
    interval: Backoff,
}

impl Upkeep {
    pub(in crate::net) fn new() -> Self {
        let mut interval = Backoff::new(FIRST_VISIT, VISIT_EVERY);
        let visit = env::instant() + spread_below(interval.failed());
        Self { spare: BTreeMap::new(), visit, interval }
    }

    /// Closes spare links, and dials a configured peer if a probe is due. Returns when the next spare link should
    /// close.
    pub(in crate::net) fn run(&mut self, hub: &Hub) -> Option<Duration> {
        let now = env::instant();
        if self.visit <= now {
            hub.links().visit(u64::from_le_bytes(env::random()));
            self.visit = now + spread_below(self.interval.failed());
        }
        self.end_spare(hub)
    }

    fn end_spare(&mut self, hub: &Hub) -> Option<Duration> {
        let links = hub.links();
        let least = links.demand();
        let now = hub.now().mono;
        drop(links);
        let spare = hub.read(|engine| engine.spare_links(least));
        self.spare.retain(|peer, _| spare.contains(peer));
        let live: Vec<Arc<Link>> = hub.links().live.values().cloned().collect();
        let mut later = Vec::new();
        for link in live.iter().filter(|link| spare.contains(&link.peer)) {
            let since = *self.spare.entry(link.peer).or_insert(now);
            match hub.read(|engine| spare_link_ends(since, link.dialled, live.len(), engine.config())) {
                Some(end) if end <= now => link.close(Close::Redundant, "neither side needs the link"),
                end => later.extend(end),
            }
        }
        later.into_iter().min()
    }
}
