//! The failure detector, which marks members as missed.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Mark, Members};
use crate::proto::config::Config;

/// Multiplies the failure timeout for a member that was never connected, or if this node suspects its own
/// network.
pub(super) const GRACE_FACTOR: u32 = 6;
/// A node that had at least this many links suspects its own network if it loses most of them at once.
const MANY_LINKS: usize = 4;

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
        let mut trusted = BTreeSet::new();
        if suspects_self && linked < MANY_LINKS {
            self.schedule_check(now.saturating_add(config.missed_after));
            // An isolated node marks no member, because it would gossip those marks when it rejoins.
            if linked == 0 {
                return;
            }
            // A device that reaches only its server relies on that server to detect failures of other
            // devices. After a rolling restart, a few peers can all rely on each other, and would evict nobody. A peer
            // in a mesh has too many links to rely on another.
            let servers = self.links.values().filter(|link| link.is_in_mesh || config.evict_after.is_none());
            trusted.extend(servers.filter_map(|link| link.name.as_ref()));
        }
        let mut unreachable = Vec::new();
        for (name, entry) in &mut self.rows {
            let is_watched = entry.learned_from.as_ref().is_some_and(|peer| trusted.contains(peer));
            if entry.is_reported || is_watched {
                continue;
            }
            let Some(lost) = entry.lost_at else { continue };
            let is_new = config.few_links && !entry.was_linked;
            let due = lost.saturating_add(if is_new { timeout * GRACE_FACTOR } else { timeout });
            if due > now {
                self.due = Some(self.due.map_or(due, |at| at.min(due)));
                continue;
            }
            entry.is_reported = true;
            if !entry.row.is_unreachable() {
                entry.row.mark = Mark::Missed;
                unreachable.push(name.clone());
            }
        }
        for name in &unreachable {
            self.publish_change(name, None, now, config);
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
