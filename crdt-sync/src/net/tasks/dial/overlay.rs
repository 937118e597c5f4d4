//! Nodes with few links: when links end, and visits to configured peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::net::env::{self, spread_below};
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::transport::link_error::Close;
use crate::proto::PeerId;

/// The longest interval between visits. A visit finds other members if two parts of a cluster have never met.
const VISIT_EVERY: Duration = Duration::from_secs(300);
/// The first visit. Each later one takes twice as long, because most parts meet while a cluster starts.
const FIRST_VISIT: Duration = Duration::from_secs(1);

/// How long a spare link stays if the node has many links. New members have the member list by then.
const CROWDED: Duration = Duration::from_millis(250);

/// The upkeep of a node with few links.
pub(in crate::net) struct Upkeep {
    /// Since when each link is spare.
    spare: BTreeMap<PeerId, Instant>,
    /// How long a spare link stays. A member that was missed for a moment then keeps its links.
    linger: Duration,
    visit: Instant,
    interval: Duration,
}

impl Upkeep {
    pub(in crate::net) fn new(linger: Duration) -> Self {
        let visit = env::instant() + spread_below(FIRST_VISIT);
        Self { spare: BTreeMap::new(), linger, visit, interval: FIRST_VISIT }
    }

    /// Ends spare links, and visits a configured peer if it is time. Returns when the next spare link is due.
    pub(in crate::net) fn run(&mut self, hub: &Hub) -> Option<Instant> {
        let now = env::instant();
        if self.visit <= now {
            hub.links().visit(u64::from_le_bytes(env::random()));
            self.interval = (2 * self.interval).min(VISIT_EVERY);
            self.visit = now + spread_below(self.interval);
        }
        self.end_spare(hub, now)
    }

    /// The side that dialled ends a link. If a node has many links, it ends those of others too. So it always has
    /// room for new members that know only this node.
    fn end_spare(&mut self, hub: &Hub, now: Instant) -> Option<Instant> {
        let least = hub.links().demand();
        let (spare, max_peers) = hub.read(|engine| (engine.spare_links(least), engine.config().max_peers));
        self.spare.retain(|peer, _| spare.contains(peer));
        let links = hub.links();
        let is_crowded = links.live.len() > max_peers / 2;
        let linger = if is_crowded { self.linger.min(CROWDED) } else { self.linger };
        let live = links.live.values().filter(|link| spare.contains(&link.peer));
        let live: Vec<Arc<Link>> = live.cloned().collect();
        drop(links);
        for link in live {
            let since = *self.spare.entry(link.peer).or_insert(now);
            if now - since >= linger && (link.dialled || is_crowded) {
                link.close(Close::Redundant, "neither side needs the link");
            }
        }
        self.spare.values().filter_map(|since| since.checked_add(linger)).filter(|due| *due > now).min()
    }
}
