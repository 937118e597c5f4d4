//! The failure detector, which marks members as missed.
//!
//! A device that reaches only its server relies on that server to detect failures of other devices. In general, a node
//! with few links relies on the [`Source`] of a row. The source had the row earlier, so each such chain ends at a node
//! that monitors the member itself.
//!
//! A restart breaks that order. The new incarnation may get the row from the node that relies on it, and then nobody
//! would mark the member. A source in a mesh is safe, because it has too many links to rely on another. Otherwise, the
//! node cannot tell crashed members from the other devices of a restarted server. So it marks them only if it can then
//! act: with `evict_after`, or with `retire_after` and a majority.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Mark, Members};
use crate::proto::config::Config;

/// Multiplies the failure timeout for a member that was never connected, or if this node suspects its own
/// network.
pub(super) const GRACE_FACTOR: u32 = 6;
/// A node that had at least this many links suspects its own network if it loses most of them at once.
const MANY_LINKS: usize = 4;

/// The peer that sent the row of an unconnected member.
#[derive(Debug)]
pub(super) struct Source {
    name: String,
    /// When the peer last restarted, if it has done so since.
    restarted_at: Option<Duration>,
}

impl Source {
    pub(super) fn new(name: String) -> Self {
        Self { name, restarted_at: None }
    }

    /// Returns whether the peer has restarted, and has had the time to rejoin its mesh.
    fn is_stale(&self, now: Duration, config: &Config) -> bool {
        self.restarted_at.is_some_and(|at| now >= at.saturating_add(config.missed_after * GRACE_FACTOR))
    }
}

impl Members {
    /// Marks a member as unreachable if its link stays down beyond the timeout.
    pub(super) fn mark_unreachable(&mut self, now: Duration, config: &Config) {
        let unreported = self.rows.values().filter(|entry| !entry.is_reported);
        let lost = unreported.filter(|entry| entry.lost_at.is_some_and(|lost| lost <= now)).count();
        let linked = self.rows.values().filter(|entry| entry.links > 0).count();
        // A node that loses most links is probably partitioned itself, and would mark healthy members. It
        // extends the timeout instead of disabling it, because most members may really have stopped.
        let suspects_self = lost + linked >= MANY_LINKS && lost > linked;
        let timeout = config.missed_after * if suspects_self { GRACE_FACTOR } else { 1 };
        let mut trusted = BTreeMap::new();
        if suspects_self && linked < MANY_LINKS {
            self.schedule_check(now.saturating_add(config.missed_after));
            // An isolated node marks no member, because it would gossip those marks when it rejoins.
            if linked == 0 {
                return;
            }
            trusted.extend(self.links.values().filter_map(|link| Some((link.name.as_ref()?, link))));
        }
        let is_majority = 2 * (linked + 1) > self.reachable().count();
        let can_act = config.evict_after.is_some() || config.retire_after.is_some() && is_majority;
        let is_reliable = |source: &Source| {
            let Some(link) = trusted.get(&source.name) else { return false };
            link.is_in_mesh || !can_act || !source.is_stale(now, config)
        };
        let mut unreachable = Vec::new();
        for (name, entry) in &mut self.rows {
            if entry.is_reported || entry.learned_from.as_ref().is_some_and(is_reliable) {
                continue;
            }
            let Some(lost) = entry.lost_at else { continue };
            let is_new = config.few_links && !entry.was_linked;
            let due = lost.saturating_add(if is_new { timeout * GRACE_FACTOR } else { timeout });
            if due > now {
                self.due = Some(self.due.map_or(due, |at| at.min(due)));
                continue;
            }
            match entry.learned_from.as_mut().filter(|source| trusted.contains_key(&source.name)) {
                // One mark settles the doubt about a restart. If the member refutes it, a later crash needs another.
                Some(source) => source.restarted_at = None,
                None => entry.is_reported = true,
            }
            if !entry.row.is_unreachable() {
                entry.row.mark = Mark::Missed;
                unreachable.push(name.clone());
            }
        }
        for name in &unreachable {
            self.publish_change(name, None, now, config);
        }
    }

    /// Handles the first row of a new incarnation of a member.
    pub(super) fn on_restart(&mut self, name: &str, now: Duration) {
        let reachable = self.rows.values_mut().filter(|entry| !entry.row.is_unreachable());
        for source in reachable.filter_map(|entry| entry.learned_from.as_mut()) {
            if source.name == name {
                source.restarted_at = Some(now);
            }
        }
    }

    /// Restarts the failure timeout of each unconnected member that has refuted this node's mark. The peer through which it did
    /// so may be gone, and then nobody would evict it.
    pub(super) fn suspect_again(&mut self, now: Duration) {
        for entry in self.rows.values_mut() {
            if entry.is_reported && entry.links == 0 && !entry.row.is_unreachable() {
                entry.is_reported = false;
                entry.lost_at = Some(now);
            }
        }
    }
}
