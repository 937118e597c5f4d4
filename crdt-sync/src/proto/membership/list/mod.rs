//! The member list: the names of all nodes in the cluster, with their addresses.
//!
//! Each node keeps one row for each name. Nodes exchange rows over their links, and the greater of two
//! rows of one name stays. Nodes that have received the same rows therefore have equal tables. The order of
//! the rows does not matter, and no clock or replica id is involved. A node uses the table to dial other
//! members.
//!
//! The version of a row works like the incarnation number of SWIM (Das, Gupta and Motivala 2002). Any node may mark a
//! member as missed, and only that member refutes the mark, with a higher version. The differences:
//!
//! - There are no probes. A member is missed if a link to it stays lost, or ends with a graceful shutdown.
//! - No verdict is final. A missed member can return at any time, unless an operator retires it.
//! - Rows travel on reliable links, and peers compare a hash of their tables. SWIM adds them to its probes.
//! - A restarted member learns its last version from its peers.
//!
//! *Missed* is the public name for unreachable. For example, `a` loses its link to `b`, whose row is `(3,
//! Here)`. After `missed_after`, `a` gossips `(3, Missed)`, which is greater. `b` receives that row through
//! `c`, and refutes it with `(4, Here)`. `a` does not mark `b` again until they have reconnected, so one
//! broken link does not make the row flap.
//!
//! **The invariant (I29): the list never rejects a connection or deletes data.** So it may drop members, and
//! may mark a running one as missed. Garbage collection takes its participants from the roster instead.

mod detector;
mod exchange;
mod overlay;
mod recalled;
mod relay;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::detector::{GRACE_FACTOR, Source};
use super::absences::Contact;
#[cfg(any(feature = "quic", feature = "sim"))]
use super::dial_plan::DialSchedule;
pub use super::member::{Member, MemberState};
use super::rings::Rings;
use super::table_sync::Comparison;
use crate::proto::config::{CAN_BE_MEMBER, Config};
use crate::proto::names::is_address;
use crate::proto::peer_id::{ByPeer, PeerId};

/// The largest number of addresses for one member.
const MAX_ADDRESSES: usize = 4;
/// Greater versions are ignored. A member could not correct a row with the greatest possible version.
const MAX_VERSION: u64 = 1 << 48;
/// An unreachable member is forgotten after this time, unless it is one of the last [`KEPT_UNREACHABLE`].
const FORGET_AFTER: Duration = Duration::from_secs(3600);
/// This many unreachable members stay in the table indefinitely, because a small cluster can be partitioned for weeks.
const KEPT_UNREACHABLE: usize = 64;

/// The entry of one name. The greater row wins. Its fields are compared in their order here.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    /// Only the member itself raises its version: at a restart, when its addresses change, and to refute a mark.
    version: u64,
    mark: Mark,
    /// A random value from each incarnation of the member. It is zero in a row that a peer wrote for a node
    /// without a table.
    incarnation: [u8; 4],
    addresses: Vec<String>,
}

/// The state of a member in its row. Within one version, the later, more specific variant wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Mark {
    Here,
    /// Its link stays lost, so it may run behind a network partition.
    Missed,
    /// It has closed a link with a graceful shutdown.
    Stopped,
    /// It has stopped, and a new member has [replaced](super::absences) it.
    Replaced,
    /// It has also [departed](super::roster) from the roster, so no node waits for it.
    Departed,
}

/// A row, with local information about the member.
#[derive(Debug)]
struct MemberEntry {
    row: Row,
    /// The row's contribution to the hash of the table.
    hash: u64,
    /// The number of links to the member.
    links: usize,
    /// Whether this node has ever had a link to the member.
    was_linked: bool,
    /// The time since when this node has no link to the member, although it wants one.
    lost_at: Option<Duration>,
    /// Whether this node has marked the member as unreachable since their last link. If the member refutes the mark,
    /// this node does not repeat it.
    is_reported: bool,
    /// Whether a neighbour has had no link for so long that the next member replaces it.
    is_bypassed: bool,
    /// When this node learned that the member is unreachable.
    unreachable_at: Option<Duration>,
    /// Whether the row is [from the store](recalled).
    is_from_store: bool,
    /// The peer from which this node has the row, while it has had no link of its own to the member.
    learned_from: Option<Source>,
}

/// One connection.
#[derive(Debug, Default)]
struct Link {
    /// The name of the peer, known after its hello.
    pub(crate) name: Option<String>,
    /// Whether the peer has a table.
    is_supported: bool,
    /// Whether the peer has few links too. A link that neither side needs can then end.
    has_few_links: bool,
    /// The address at which this node sees the peer.
    address: Option<String>,
    /// The address at which the peer sees this node.
    observed_address: Option<String>,
    /// Whether to send the peer the hash of the table, and the address at which this node sees it.
    send_summary: bool,
    /// The names whose rows to send to the peer.
    rows: BTreeSet<String>,
    /// Whether the peer has links to most members.
    is_in_mesh: bool,
    /// The names whose rows wait for the [turn](relay) of the peer.
    deferred: BTreeSet<String>,
    comparison: Comparison,
}

/// The table of one node.
#[derive(Debug)]
pub(in crate::proto) struct Members {
    /// The name of this node. A node without a name keeps no table.
    local_name: String,
    /// Its listening addresses, if others can use them.
    listen_addresses: Box<[String]>,
    rows: BTreeMap<String, MemberEntry>,
    /// The sum of the hashes of all rows.
    sum: u64,
    /// The other members, if this node has few links.
    rings: Rings,
    /// Retired members. They have no row.
    retired: BTreeSet<String>,
    links: ByPeer<Link>,
    /// Members to which this node temporarily needs a link, each with the time at which that need expires.
    on_demand: BTreeMap<String, Duration>,
    /// The last peer that got the hash of the table, in round-robin order.
    last_compared: PeerId,
    /// The greatest version that other nodes have sent for this node.
    gossiped_version: u64,
    /// The earliest time at which this node may raise its version again.
    next_version_at: Duration,
    /// The time at which members from the store count as unreachable, unless a peer has confirmed them.
    recall_deadline: Option<Duration>,
    /// The time of the next call of [`check`](Self::check).
    due: Option<Duration>,
    /// Members that are new, unreachable, reachable again or at another address. The engine has not reported them yet.
    changes: Vec<Member>,
    /// The dial schedule, if a driver dials members.
    #[cfg(any(feature = "quic", feature = "sim"))]
    pub(in crate::proto) dial_schedule: Option<Box<DialSchedule>>,
}

impl Members {
    /// Creates the table of a node. `incarnation` is random for each run of the process.
    pub(in crate::proto) fn new(config: &Config, incarnation: [u8; 4]) -> Self {
        let mut rows = BTreeMap::new();
        let is_enabled = CAN_BE_MEMBER && !config.name.is_empty();
        if is_enabled {
            let addresses = config.advertise.iter().take(MAX_ADDRESSES).cloned().collect();
            let row = Row { version: 1, mark: Mark::Here, incarnation, addresses };
            rows.insert(
                config.name.clone(),
                MemberEntry { hash: row.hash(&config.name), ..MemberEntry::new(row) },
            );
        }
        Self {
            local_name: config.name.clone(),
            listen_addresses: Box::default(),
            sum: rows.get(&config.name).map_or(0, |own| own.hash),
            rings: Rings::default(),
            rows,
            retired: BTreeSet::new(),
            links: ByPeer::default(),
            on_demand: BTreeMap::new(),
            last_compared: PeerId(0),
            gossiped_version: 0,
            next_version_at: Duration::ZERO,
            recall_deadline: None,
            due: (is_enabled && config.few_links).then_some(Duration::ZERO),
            changes: Vec::new(),
            #[cfg(any(feature = "quic", feature = "sim"))]
            dial_schedule: None,
        }
    }

    /// Returns whether this node has a table.
    pub(in crate::proto) fn is_enabled(&self) -> bool {
        CAN_BE_MEMBER && !self.local_name.is_empty()
    }

    /// Returns the number of members, with this node.
    pub(in crate::proto) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(in crate::proto) fn has(&self, name: &str) -> bool {
        self.rows.contains_key(name)
    }

    /// Returns the state of a member for its retirement, if this node has no link to it.
    pub(in crate::proto) fn contact(&self, name: &str) -> Contact {
        match self.rows.get(name).map(|entry| entry.row.mark) {
            Some(Mark::Here) => Contact::Listed,
            Some(Mark::Stopped) => Contact::Stopped,
            Some(Mark::Replaced) => Contact::Replaced,
            Some(Mark::Missed | Mark::Departed) | None => Contact::Absent,
        }
    }

    /// Returns the random value of the last known incarnation of a member.
    pub(in crate::proto) fn incarnation(&self, name: &str) -> Option<[u8; 4]> {
        self.rows.get(name).map(|entry| entry.row.incarnation)
    }

    /// Like `incarnation`, but returns `None` if a peer wrote the row on the member's behalf.
    pub(in crate::proto) fn known_incarnation(&self, name: &str) -> Option<[u8; 4]> {
        self.incarnation(name).filter(|start| *start != [0; 4])
    }

    /// Marks a stopped member as replaced. A restart of the member refutes this mark like any other.
    pub(in crate::proto) fn mark_replaced(&mut self, name: &str, now: Duration) {
        if let Some(entry) = self.rows.get_mut(name) {
            entry.row.mark = Mark::Replaced;
            self.gossip(name, None, now);
        }
    }

    /// Returns all members except this node.
    pub(in crate::proto) fn others(&self) -> Vec<Member> {
        let others = self.rows.iter().filter(|(name, _)| **name != self.local_name);
        others.map(|(name, entry)| entry.member(name)).collect()
    }

    /// Returns whether this node is linked to all members that are not marked as unreachable.
    pub(in crate::proto) fn are_all_linked(&self) -> bool {
        let is_linked = |(name, entry): (&String, &MemberEntry)| {
            *name == self.local_name || entry.links > 0 || entry.row.is_unreachable()
        };
        self.is_enabled() && self.rows.iter().all(is_linked)
    }

    /// Removes a member permanently.
    pub(in crate::proto) fn retire(&mut self, name: &str) {
        self.remove(name);
        self.retired.insert(name.to_owned());
    }

    fn remove(&mut self, name: &str) {
        if let Some(entry) = self.rows.remove(name) {
            self.sum = self.sum.wrapping_sub(entry.hash);
            self.rings.remove(&self.local_name, name);
        }
    }

    /// Returns the members whose rows have changed since the last call.
    pub(in crate::proto) fn take_changes(&mut self) -> Vec<Member> {
        std::mem::take(&mut self.changes)
    }

    /// Handles the hello of a peer. `is_supported` says whether the peer has a table.
    pub(in crate::proto) fn on_hello(
        &mut self,
        peer: PeerId,
        name: &str,
        is_supported: bool,
        now: Duration,
        config: &Config,
    ) {
        if !self.is_enabled() {
            return;
        }
        let link = self.links.get_or_default(peer);
        link.name = Some(name.to_owned());
        link.is_supported = is_supported;
        link.send_summary = is_supported;
        if let Some(entry) = self.rows.get_mut(name) {
            entry.links += 1;
            entry.was_linked = true;
            entry.lost_at = None;
            entry.is_reported = false;
            entry.is_bypassed = false;
            entry.learned_from = None;
        }
        self.write_proxy_row(peer, now, config);
    }

    /// Records the address at which this node sees a peer. Other nodes may reach the peer there, too.
    pub(in crate::proto) fn observe_address(
        &mut self,
        peer: PeerId,
        address: String,
        now: Duration,
        config: &Config,
    ) {
        if self.is_enabled() && is_address(&address) {
            let link = self.links.get_or_default(peer);
            link.send_summary |= link.is_supported;
            link.address = Some(address);
            self.write_proxy_row(peer, now, config);
        }
    }

    /// Writes the row of a peer that keeps no table.
    fn write_proxy_row(&mut self, peer: PeerId, now: Duration, config: &Config) {
        let Some(Link { name: Some(name), is_supported: false, address: Some(address), .. }) =
            self.links.get(&peer)
        else {
            return;
        };
        let old = self.rows.get(name).filter(|known| !known.is_from_store).map(|known| &known.row);
        if old.is_some_and(|row| !row.is_unreachable() && row.addresses.contains(address)) {
            return;
        }
        let version = old.map_or(0, |row| row.version + 1);
        let row = Row { version, mark: Mark::Here, incarnation: [0; 4], addresses: vec![address.clone()] };
        let name = name.clone();
        self.merge(name, row, None, now, config);
    }

    /// Handles the end of a connection.
    pub(in crate::proto) fn disconnected(&mut self, peer: PeerId, now: Duration, config: &Config) {
        let Some(Link { name: Some(name), .. }) = self.links.remove(&peer) else { return };
        let Some(entry) = self.rows.get_mut(&name) else { return };
        entry.links = entry.links.saturating_sub(1);
        if entry.links == 0 {
            entry.lost_at = Some(now);
            self.schedule_check(now.saturating_add(config.missed_after));
            if config.evict_after.is_some() {
                self.suspect_again(now);
            }
        }
    }

    /// Marks a peer as stopped or departed at once, because it has closed its link with a graceful shutdown.
    #[cfg(any(feature = "quic", feature = "sim"))]
    pub(in crate::proto) fn on_peer_shutdown(
        &mut self,
        peer: PeerId,
        has_departed: bool,
        now: Duration,
        config: &Config,
    ) {
        let Some(name) = self.links.get(&peer).and_then(|link| link.name.clone()) else { return };
        // A second link belongs to the next incarnation.
        let Some(known) = self.rows.get_mut(&name).filter(|known| known.links == 1) else { return };
        known.is_reported = true;
        let mark = if has_departed { Mark::Departed } else { Mark::Stopped };
        if known.row.mark < mark {
            known.row.mark = mark;
            self.publish_change(&name, Some(peer), now, config);
        }
    }

    /// Sets the listening addresses of this node.
    pub(in crate::proto) fn set_listen_addresses(
        &mut self,
        addresses: Vec<String>,
        now: Duration,
        config: &Config,
    ) {
        self.listen_addresses = addresses.into_iter().filter(|address| is_address(address)).collect();
        self.refresh_local_row(now, config);
    }

    /// Returns the addresses of this node: those in the configuration, or its listening addresses and the
    /// addresses at which most peers see it.
    fn addresses(&self, config: &Config) -> Vec<String> {
        let mut counts = BTreeMap::<&String, usize>::new();
        for address in self.links.values().filter_map(|link| link.observed_address.as_ref()) {
            *counts.entry(address).or_default() += 1;
        }
        let mut seen: Vec<_> = counts.into_iter().collect();
        seen.sort_by_key(|(address, count)| (usize::MAX - count, *address));
        let mut addresses = if config.advertise.is_empty() {
            self.listen_addresses.to_vec()
        } else {
            config.advertise.clone()
        };
        if config.advertise.is_empty() {
            let new = seen.into_iter().filter(|(address, _)| !self.listen_addresses.contains(address));
            addresses.extend(new.map(|(address, _)| address.clone()));
        }
        addresses.truncate(MAX_ADDRESSES);
        addresses
    }

    /// Corrects the row of this node if it is wrong. The rate is limited, because two processes with the
    /// same name would correct each other forever.
    fn refresh_local_row(&mut self, now: Duration, config: &Config) {
        let mut addresses = self.addresses(config);
        let Some(own) = self.rows.get_mut(&self.local_name) else { return };
        if addresses.is_empty() {
            // No peer sees this node now. The last addresses are the best guess.
            addresses.clone_from(&own.row.addresses);
        }
        if own.row.addresses == addresses && own.row.version > self.gossiped_version {
            return;
        }
        if now < self.next_version_at {
            let at = self.next_version_at;
            return self.schedule_check(at);
        }
        self.next_version_at = now.saturating_add(config.missed_after / 8);
        own.row.version = own.row.version.max(self.gossiped_version) + 1;
        own.row.addresses = addresses;
        let name = self.local_name.clone();
        self.gossip(&name, None, now);
    }

    /// Hashes a changed row, and sends it to all peers that have a table, except the one that it came from.
    fn gossip(&mut self, name: &str, from: Option<PeerId>, now: Duration) {
        if let Some(entry) = self.rows.get_mut(name) {
            if entry.is_from_store {
                return;
            }
            let old = std::mem::replace(&mut entry.hash, entry.row.hash(name));
            self.sum = self.sum.wrapping_sub(old).wrapping_add(entry.hash);
        }
        let may_defer = from.is_some() && self.links.len() > relay::MANY_PEERS;
        if may_defer && self.links.values().any(|link| link.is_in_mesh) {
            self.schedule_check(now + relay::INTERVAL);
        }
        let known = &self.rows;
        let others = self.links.iter_mut().filter(|(peer, link)| Some(**peer) != from && link.is_supported);
        for (_, link) in others {
            let queue = if may_defer && link.is_in_mesh { &mut link.deferred } else { &mut link.rows };
            queue.insert(name.to_owned());
            // Otherwise, the list for a peer that reads nothing would grow forever.
            if queue.len() > 2 * known.len() {
                queue.retain(|name| known.contains_key(name));
            }
        }
    }

    /// Stores a row if it is greater than the known row of this name. Returns whether it was stored.
    fn merge(
        &mut self,
        name: String,
        row: Row,
        from: Option<PeerId>,
        now: Duration,
        config: &Config,
    ) -> bool {
        if self.retired.contains(&name) {
            return false;
        }
        // A node never adopts a peer's row about itself. It refutes a greater one, which is a mark or comes
        // from another incarnation.
        if name == self.local_name {
            let own = self.rows.get(&name).map(|entry| &entry.row);
            if own.is_some_and(|own| row > *own) {
                if self.gossiped_version == 0 {
                    // Until this refutation, new members ignore a restarted node. If their seed stopped meanwhile, they would
                    // never find it.
                    self.next_version_at = now;
                }
                self.gossiped_version = self.gossiped_version.max(row.version);
                self.refresh_local_row(now, config);
            }
            return false;
        }
        if self.rows.get(&name).is_some_and(|entry| entry.is_from_store) {
            self.remove(&name);
            self.add(name.clone(), row, now, config);
        } else if let Some(entry) = self.rows.get_mut(&name) {
            if row <= entry.row {
                let Some(link) = from.and_then(|peer| self.links.get_mut(&peer)) else { return false };
                if row == entry.row {
                    link.rows.remove(&name);
                    link.deferred.remove(&name);
                } else if entry.row.is_unreachable() {
                    // The peer has ignored the mark if it did not know the member then.
                    link.rows.insert(name);
                }
                return false;
            }
            let earlier = std::mem::replace(&mut entry.row, row);
            if earlier.incarnation != entry.row.incarnation {
                self.on_restart(&name, now);
            }
        } else {
            // Ignore an unknown unreachable member. Otherwise peers would keep restoring rows that the others have
            // dropped.
            if row.is_unreachable() && !row.awaits_retirement(config) || !self.ensure_capacity(config) {
                return false;
            }
            self.add(name.clone(), row, now, config);
        }
        self.publish_change(&name, from, now, config);
        true
    }

    fn add(&mut self, name: String, row: Row, now: Duration, config: &Config) {
        let links = self.links.values().filter(|link| link.name.as_ref() == Some(&name)).count();
        // The nodes that were linked to the member may all be gone. This node must then notice that the
        // member is missing. If it has few links, only neighbours do.
        let is_watched = links == 0 && !config.few_links;
        let lost = is_watched.then(|| now.saturating_add(config.missed_after * GRACE_FACTOR));
        if let Some(at) = lost {
            self.schedule_check(at.saturating_add(config.missed_after));
        }
        if config.few_links {
            self.rings.insert(&self.local_name, &name);
        }
        self.rows.insert(
            name,
            MemberEntry { links, was_linked: links > 0, lost_at: lost, ..MemberEntry::new(row) },
        );
    }

    /// Announces a new row to the application and to the peers.
    fn publish_change(&mut self, name: &str, from: Option<PeerId>, now: Duration, config: &Config) {
        if let Some(entry) = self.rows.get_mut(name) {
            entry.unreachable_at = entry.row.is_unreachable().then_some(entry.unreachable_at.unwrap_or(now));
            if from.is_some() && !entry.was_linked && !config.few_links {
                let link = from.and_then(|peer| self.links.get(&peer));
                entry.learned_from = link.and_then(|link| link.name.clone()).map(Source::new);
            }
            self.changes.push(entry.member(name));
            if entry.unreachable_at.is_some() {
                self.schedule_check(now.saturating_add(config.missed_after.max(FORGET_AFTER)));
            }
        }
        self.gossip(name, from, now);
    }

    /// Returns whether one more member fits. If the table is full, evicts the member that has been unreachable longest.
    fn ensure_capacity(&mut self, config: &Config) -> bool {
        if self.rows.len() < config.max_members {
            return true;
        }
        let unreachable = self.rows.iter().filter_map(|(name, entry)| Some((entry.unreachable_at?, name)));
        let Some(longest) = unreachable.min().map(|(_, name)| name.clone()) else { return false };
        self.remove(&longest);
        true
    }

    fn schedule_check(&mut self, at: Duration) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    /// Returns when to call [`check`](Self::check) and [`relay`](Self::relay).
    pub(in crate::proto) fn due(&self) -> Option<Duration> {
        self.due
    }

    /// Runs the failure detector, and forgets members that have been unreachable for a long time.
    pub(in crate::proto) fn check(&mut self, now: Duration, config: &Config) {
        if self.due.is_none_or(|due| due > now) {
            return;
        }
        self.due = None;
        self.refresh_local_row(now, config);
        if config.few_links && self.is_enabled() {
            self.watch_neighbours(now, config);
        }
        self.expire_unconfirmed(now, config);
        self.mark_unreachable(now, config);
        self.forget_unreachable(now, config);
    }

    fn forget_unreachable(&mut self, now: Duration, config: &Config) {
        let unneeded = self.rows.iter().filter(|(_, entry)| !entry.row.awaits_retirement(config));
        let unreachable = unneeded.filter_map(|(name, entry)| Some((entry.unreachable_at?, name.clone())));
        let mut unreachable: Vec<_> = unreachable.collect();
        unreachable.sort();
        unreachable.truncate(unreachable.len().saturating_sub(KEPT_UNREACHABLE));
        for (since, name) in unreachable {
            let due = since.saturating_add(FORGET_AFTER);
            if due <= now {
                self.remove(&name);
            } else {
                return self.schedule_check(due);
            }
        }
    }
}

impl Row {
    fn is_unreachable(&self) -> bool {
        self.mark != Mark::Here
    }

    /// Returns whether the [retirement](super::absences) of the member needs this row. Later members then get it too.
    fn awaits_retirement(&self, config: &Config) -> bool {
        matches!(self.mark, Mark::Stopped | Mark::Replaced) && config.retire_after.is_some()
    }
}

impl Link {
    fn has_pending(&self) -> bool {
        self.send_summary || !self.rows.is_empty()
    }
}

impl MemberEntry {
    fn new(row: Row) -> Self {
        Self {
            row,
            hash: 0,
            links: 0,
            was_linked: false,
            lost_at: None,
            is_reported: false,
            is_bypassed: false,
            unreachable_at: None,
            is_from_store: false,
            learned_from: None,
        }
    }

    fn member(&self, name: &str) -> Member {
        let state = if self.row.is_unreachable() { MemberState::Missed } else { MemberState::Here };
        let has_stopped = self.row.mark >= Mark::Stopped;
        Member { name: name.to_owned(), addresses: self.row.addresses.clone(), state, has_stopped }
    }
}
