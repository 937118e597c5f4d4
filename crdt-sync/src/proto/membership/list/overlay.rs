//! The overlay network: the members to which a node connects if it has [few links](Config::few_links).
//!
//! Like HyParView, a node keeps a small set of symmetric connections. But it knows all members, and computes
//! its neighbours from hash rings (`rings.rs`) instead of sampling them at random.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};
use std::time::Duration;

use super::{Known, Link, Member, Members};
use crate::proto::config::Config;
use crate::proto::peer_id::PeerId;

/// How long an [on-demand link](Members::request_link) stays open.
const SEEK_TTL: Duration = Duration::from_secs(30);

impl Members {
    /// Returns the members to which this node should have links. With few links, these are its neighbours, further
    /// members until `min_reachable` of them are reachable, and the on-demand ones.
    pub(in crate::proto) fn wanted(&self, least: usize, config: &Config) -> Vec<Member> {
        if !config.few_links {
            return self.others();
        }
        let wanted = self.near(least).into_iter();
        wanted.filter_map(|name| Some(self.rows.get(name)?.member(name))).collect()
    }

    /// Returns the links that neither side needs. Links to nodes that link to all members are never among them.
    ///
    /// While a neighbour has no link yet, all links stay, unless the node has many. Closing them could isolate it.
    pub(in crate::proto) fn spare(&self, least: usize, config: &Config) -> Vec<PeerId> {
        if !config.few_links {
            return Vec::new();
        }
        let near = self.near(least);
        let mut spare = Vec::new();
        let is_awaited =
            |name: &&str| self.rows.get(*name).is_some_and(|row| row.links == 0 && row.answers());
        if self.links.len() <= config.max_peers / 2 && near.iter().any(is_awaited) {
            return spare;
        }
        for (peer, link) in self.links.iter() {
            if link.has_few && link.name.as_ref().is_some_and(|name| !near.contains(name.as_str())) {
                spare.push(*peer);
            }
        }
        spare
    }

    /// Records that a peer has few links, too.
    pub(in crate::proto) fn has_few(&mut self, peer: PeerId) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.has_few = true;
        }
    }

    /// Makes this node link to a member for a while.
    pub(in crate::proto) fn seek(&mut self, name: &str, now: Duration) {
        self.sought.insert(name.to_owned(), now.saturating_add(SEEK_TTL));
    }

    pub(in crate::proto) fn is_sought(&self, name: &str) -> bool {
        self.sought.contains_key(name)
    }

    /// Cancels the request for an on-demand link.
    pub(in crate::proto) fn release(&mut self, name: &str) {
        self.sought.remove(name);
    }

    /// Returns whether the member is listed, and not marked as unreachable.
    pub(in crate::proto) fn is_here(&self, name: &str) -> bool {
        self.rows.get(name).is_some_and(|known| !known.row.is_missed())
    }

    /// Returns the members that are not marked as unreachable, sorted by name.
    pub(in crate::proto) fn here(&self) -> impl Iterator<Item = &str> {
        self.rows.iter().filter(|(_, known)| !known.row.is_missed()).map(|(name, _)| name.as_str())
    }

    fn near(&self, least: usize) -> BTreeSet<&str> {
        let mut near = self.neighbours(least);
        near.extend(self.sought.keys().map(String::as_str));
        near
    }

    fn neighbours(&self, least: usize) -> BTreeSet<&str> {
        self.rings.neighbours(least, |name| self.rows.get(name).is_some_and(Known::answers))
    }

    /// Starts the failure timeout of each unconnected neighbour. Other members are not monitored, because
    /// having no link to them is normal.
    pub(super) fn watch_neighbours(&mut self, now: Duration, config: &Config) {
        self.sought.retain(|_, until| now < *until);
        let near: BTreeSet<String> = self.neighbours(0).into_iter().map(str::to_owned).collect();
        // Shorter than the failure timeout, so that a substitute connects before the neighbour is marked.
        let interval = config.missed_after / 4;
        for (name, known) in self.rows.iter_mut().filter(|(_, known)| known.lost.is_some()) {
            if known.links > 0 || !near.contains(name) {
                known.lost = None;
                known.is_silent = false;
            }
        }
        for name in &near {
            if let Some(known) = self.rows.get_mut(name).filter(|known| known.links == 0) {
                let lost = *known.lost.get_or_insert(now);
                known.is_silent = now >= lost.saturating_add(interval);
            }
        }
        self.compare_next();
        self.call_at(now.saturating_add(interval));
    }

    /// Anti-entropy: sends the hash of the table to the next peer in round-robin order, to detect a lost row.
    fn compare_next(&mut self) {
        let has_table = |(_, link): &(&PeerId, &mut Link)| link.is_supported;
        let after = (Bound::Excluded(self.compared), Bound::Unbounded);
        let next = self
            .links
            .iter_mut()
            .filter(|(peer, _)| after.contains(*peer))
            .find(has_table)
            .map(|(peer, _)| *peer);
        let next = next.or_else(|| self.links.iter_mut().find(has_table).map(|(peer, _)| *peer));
        if let Some(link) = next.and_then(|peer| self.links.get_mut(&peer)) {
            link.greet = true;
        }
        self.compared = next.unwrap_or(self.compared);
    }
}

impl Known {
    /// Returns whether the member is connected or presumed reachable.
    fn answers(&self) -> bool {
        self.links > 0 || !self.row.is_missed() && !self.is_silent
    }
}
