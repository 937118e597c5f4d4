//! Metrics aggregated over a host's documents.

use super::conflicts::ConflictCounts;
use super::readiness::Reason;
use crate::proto::machine::Machine;
use crate::proto::{Counters, LimitUse, PeerState, PeerStatus, Status};

/// The document metrics that do not depend on a connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) counters: Counters,
    pub(crate) conflicts: ConflictCounts,
    pub(crate) updates: u64,
    pub(crate) unreadable: usize,
    pub(crate) expired: usize,
    /// The highest use of each limit.
    pub(crate) limits: Vec<LimitUse>,
    pub(crate) store_cloned: bool,
    pub(crate) stranded_rights: u128,
    /// For each kind of warning about the content of a document, the last one.
    pub(crate) warnings: Vec<Reason>,
}

/// Returns the warnings about the content of a document.
pub(crate) fn warnings_of(name: &str, engine: &Machine) -> Vec<Reason> {
    let document = || name.to_owned();
    // Readiness fills in the number of entries, which is a sum over all documents.
    let unreadable = engine.first_unreadable().map(|first| Reason::Unreadable {
        entries: 0,
        document: document(),
        path: first.path_text(),
        error: first.reason,
    });
    let counters = engine
        .bloated_counter_entries()
        .map(|entries| Reason::CountersBloated { document: document(), entries });
    let tombstones = engine.blocked_tombstones().map(|(tombstones, obstacles)| Reason::GcBlocked {
        document: document(),
        tombstones,
        obstacles,
    });
    [unreadable, counters, tombstones].into_iter().flatten().collect()
}

impl Totals {
    pub(crate) fn of(status: &Status, conflicts: ConflictCounts) -> Self {
        let Status { counters, updates, unreadable, expired, store_cloned, .. } = *status;
        Self {
            counters,
            conflicts,
            updates,
            unreadable,
            expired,
            limits: status.limits.clone(),
            store_cloned,
            stranded_rights: status.stranded_rights.into(),
            warnings: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.counters.add(&other.counters);
        self.conflicts.add(&other.conflicts);
        self.updates += other.updates;
        self.unreadable += other.unreadable;
        self.expired += other.expired;
        self.store_cloned |= other.store_cloned;
        self.stranded_rights += other.stranded_rights;
        self.add_warnings(&other.warnings);
        for theirs in &other.limits {
            match self.limits.iter_mut().find(|ours| ours.limit == theirs.limit) {
                Some(ours) if ours.share() < theirs.share() => *ours = *theirs,
                Some(_) => {}
                None => self.limits.push(*theirs),
            }
        }
    }

    pub(in crate::net) fn add_warnings(&mut self, warnings: &[Reason]) {
        self.warnings.retain(|old| warnings.iter().all(|new| new.name() != old.name()));
        self.warnings.extend_from_slice(warnings);
    }

    /// Writes the sums into a status. `unstored` is the number of updates that the store lacks.
    pub(crate) fn fill(&self, status: &mut Status, unstored: u64) {
        status.counters = self.counters;
        status.updates = self.updates;
        status.unreadable = self.unreadable;
        status.expired = self.expired;
        status.limits.clone_from(&self.limits);
        status.store_cloned = self.store_cloned;
        status.stranded_rights = u64::try_from(self.stranded_rights).unwrap_or(u64::MAX);
        status.durable = status.durable.map(|_| self.updates.saturating_sub(unstored));
    }
}

/// The metrics of idle documents, which have no pending work and nothing to replicate.
#[derive(Clone, Debug, Default)]
pub(crate) struct IdleStats {
    pub(crate) totals: Totals,
    replicas: usize,
    log_len: u64,
    log_bytes: usize,
}

impl IdleStats {
    /// Returns `None` unless the document is idle, because these metrics would then omit part of its status.
    pub(crate) fn of(totals: Totals, status: &Status) -> Option<Self> {
        let Status { replicas, log_len, log_bytes, .. } = *status;
        let is_busy = status.partial || status.frozen || status.held > 0 || status.donor_walks > 0;
        let is_in_sync = |peer: &PeerStatus| peer.state == PeerState::Live && peer.too_large.is_none();
        let peers_idle = status.peers.iter().all(is_in_sync) && status.guests.is_empty();
        let is_stored = status.durable.is_none_or(|durable| durable >= status.updates);
        (!is_busy && peers_idle && is_stored).then_some(Self { totals, replicas, log_len, log_bytes })
    }

    pub(crate) fn sum<'a>(all: impl Iterator<Item = &'a Self>) -> Self {
        let mut sum = Self::default();
        for other in all {
            sum.totals.add(&other.totals);
            sum.replicas = sum.replicas.max(other.replicas);
            sum.log_len += other.log_len;
            sum.log_bytes += other.log_bytes;
        }
        sum
    }

    /// The equivalent of [`add_loaded`] for idle documents.
    pub(crate) fn add_to(&self, sum: &mut Status) {
        sum.replicas = sum.replicas.max(self.replicas);
        sum.log_len += self.log_len;
        sum.log_bytes += self.log_bytes;
    }
}

/// Adds the metrics of a document that exist only while it is loaded.
pub(crate) fn add_loaded(sum: &mut Status, document: Status) {
    sum.replicas = sum.replicas.max(document.replicas);
    sum.log_len += document.log_len;
    sum.log_bytes += document.log_bytes;
    sum.partial |= document.partial;
    sum.frozen |= document.frozen;
    sum.held += document.held;
    sum.held_bytes += document.held_bytes;
    sum.donor_walks += document.donor_walks;
    sum.guests.extend(document.guests);
    for theirs in document.peers {
        let Some(ours) = sum.peers.iter_mut().find(|peer| peer.name == theirs.name) else { continue };
        ours.lag_bytes = ours.lag_bytes.map(|bytes| bytes + theirs.lag_bytes.unwrap_or(0));
        ours.missing_updates =
            ours.missing_updates.map(|updates| updates + theirs.missing_updates.unwrap_or(0));
        ours.too_large = ours.too_large.max(theirs.too_large);
        if ours.state == PeerState::Live && theirs.state == PeerState::Reconciling {
            ours.state = theirs.state;
        }
    }
}
