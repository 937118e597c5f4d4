//! The overlay network: the members to which a node connects if it has [few links](Config::few_links).
//!
//! Like HyParView, a node keeps a small set of symmetric connections. But it knows all members, and computes
//! its neighbours from hash rings (`rings.rs`) instead of sampling them at random.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};
use std::time::Duration;

use super::{Link, Member, MemberEntry, Members};
use crate::proto::config::Config;
use crate::proto::peer_id::PeerId;

/// How long an [on-demand link](Members::request_link) stays open.
const ON_DEMAND_TTL: Duration = Duration::from_secs(30);

impl Members {
    /// Returns the members to which this node should have links. With few links, these are its neighbours, further
    /// members until `min_reachable` of them are reachable, and the on-demand ones.
    pub(in crate::proto) fn wanted(&self, min_reachable: usize, config: &Config) -> Vec<Member> {
        if !config.few_links {
            return self.others();
        }
        let wanted = self.wanted_names(min_reachable).into_iter();
        wanted.filter_map(|name| Some(self.rows.get(name)?.member(name))).collect()
    }

    /// Returns the links that neither side needs. Links to nodes that link to all members are never among them.
    ///
    /// While a neighbour has no link yet, all links stay, unless the node has many. Closing them could isolate it.
    pub(in crate::proto) fn spare(&self, min_reachable: usize, config: &Config) -> Vec<PeerId> {
        if !config.few_links {
            return Vec::new();
        }
        let wanted = self.wanted_names(min_reachable);
        let mut spare = Vec::new();
        let is_awaited =
            |name: &&str| self.rows.get(*name).is_some_and(|row| row.links == 0 && row.is_responsive());
        if self.links.len() <= config.max_peers / 2 && wanted.iter().any(is_awaited) {
            return spare;
        }
        for (peer, link) in self.links.iter() {
            if link.has_few_links && link.name.as_ref().is_some_and(|name| !wanted.contains(name.as_str())) {
                spare.push(*peer);
            }
        }
        spare
    }

    /// Records that a peer has few links, too.
    pub(in crate::proto) fn set_few_links(&mut self, peer: PeerId) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.has_few_links = true;
        }
    }

    /// Makes this node link to a member for a while.
    pub(in crate::proto) fn request_link(&mut self, name: &str, now: Duration) {
        self.on_demand.insert(name.to_owned(), now.saturating_add(ON_DEMAND_TTL));
    }

    pub(in crate::proto) fn is_link_requested(&self, name: &str) -> bool {
        self.on_demand.contains_key(name)
    }

    /// Cancels the request for an on-demand link.
    pub(in crate::proto) fn release(&mut self, name: &str) {
        self.on_demand.remove(name);
    }

    /// Returns whether the member is listed, and not marked as unreachable.
    pub(in crate::proto) fn is_reachable(&self, name: &str) -> bool {
        self.rows.get(name).is_some_and(|entry| !entry.row.is_unreachable())
    }

    /// Returns the members that are not marked as unreachable, sorted by name.
    pub(in crate::proto) fn reachable(&self) -> impl Iterator<Item = &str> {
        self.rows.iter().filter(|(_, entry)| !entry.row.is_unreachable()).map(|(name, _)| name.as_str())
    }

    fn wanted_names(&self, min_reachable: usize) -> BTreeSet<&str> {
        let mut names = self.neighbours(min_reachable);
        names.extend(self.on_demand.keys().map(String::as_str));
        names
    }

    fn neighbours(&self, min_reachable: usize) -> BTreeSet<&str> {
        self.rings
            .neighbours(min_reachable, |name| self.rows.get(name).is_some_and(MemberEntry::is_responsive))
    }

    /// Starts the failure timeout of each unconnected neighbour. Other members are not monitored, because
    /// having no link to them is normal.
    pub(super) fn watch_neighbours(&mut self, now: Duration, config: &Config) {
        self.on_demand.retain(|_, until| now < *until);
        let neighbours: BTreeSet<String> = self.neighbours(0).into_iter().map(str::to_owned).collect();
        // Shorter than the failure timeout, so that a substitute connects before the neighbour is marked.
        let interval = config.missed_after / 4;
        for (name, known) in self.rows.iter_mut().filter(|(_, known)| known.lost_at.is_some()) {
            if known.links > 0 || !neighbours.contains(name) {
                known.lost_at = None;
                known.is_bypassed = false;
            }
        }
        for name in &neighbours {
            if let Some(known) = self.rows.get_mut(name).filter(|known| known.links == 0) {
                let lost = *known.lost_at.get_or_insert(now);
                known.is_bypassed = now >= lost.saturating_add(interval);
            }
        }
        self.compare_next();
        self.schedule_check(now.saturating_add(interval));
    }

    /// Anti-entropy: sends the hash of the table to the next peer in round-robin order, to detect a lost row.
    fn compare_next(&mut self) {
        let has_table = |(_, link): &(&PeerId, &mut Link)| link.is_supported;
        let after = (Bound::Excluded(self.last_compared), Bound::Unbounded);
        let next = self
            .links
            .iter_mut()
            .filter(|(peer, _)| after.contains(*peer))
            .find(has_table)
            .map(|(peer, _)| *peer);
        let next = next.or_else(|| self.links.iter_mut().find(has_table).map(|(peer, _)| *peer));
        if let Some(link) = next.and_then(|peer| self.links.get_mut(&peer)) {
            link.send_summary = true;
        }
        self.last_compared = next.unwrap_or(self.last_compared);
    }
}

impl MemberEntry {
    /// Returns whether the member is connected or presumed reachable.
    fn is_responsive(&self) -> bool {
        self.links > 0 || !self.row.is_unreachable() && !self.is_bypassed
    }
}
