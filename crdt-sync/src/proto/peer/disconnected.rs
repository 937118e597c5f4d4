//! Tracks the replication lag of disconnected peers.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::clock::CausalContext;

use super::Peer;
use crate::proto::log::{Log, LogLag, Position};
use crate::proto::status::AbsentPeer;

/// The lag of each disconnected peer at the end of its connection, by name.
///
/// Such a peer lacks all later updates, so counts are enough. With version vectors, each status would compare all replica
/// ids for each former member.
#[derive(Debug, Default)]
pub(in crate::proto) struct DisconnectedPeers {
    peers: BTreeMap<String, LagRecord>,
    /// Whether one of the peers may still be up to date. Only then do new updates change a record.
    has_current: bool,
}

/// A view of this node's updates.
#[derive(Clone, Copy)]
pub(in crate::proto) struct LocalUpdates<'a> {
    pub(in crate::proto) held: &'a CausalContext,
    pub(in crate::proto) log: &'a Log,
    /// The applied updates that the log has dropped or never had.
    pub(in crate::proto) not_in_log: &'a CausalContext,
    /// Grows with each state transfer that brings data.
    pub(in crate::proto) generation: u64,
}

/// The position of a peer when its connection ended.
#[derive(Debug)]
struct LagRecord {
    /// The number of updates that both nodes had.
    shared: u64,
    /// The updates that only the peer had.
    ahead: CausalContext,
    lacking: LogLag,
    /// The peer had all updates of the log before this position.
    acked: Position,
    /// The end of the log.
    end: Position,
    /// The value of [`LocalUpdates::generation`], if the log had all updates that the peer lacked.
    generation: Option<u64>,
    disconnected_at: Duration,
}

impl DisconnectedPeers {
    /// Records the lag of a peer that has disconnected. If there are already `capacity` records, evicts the oldest one.
    pub(in crate::proto) fn insert(
        &mut self,
        mut peer: Peer,
        local: LocalUpdates<'_>,
        now: Duration,
        capacity: usize,
    ) {
        if !self.peers.contains_key(&peer.name) && self.peers.len() >= capacity {
            let oldest = self
                .peers
                .iter()
                .min_by_key(|(_, record)| record.disconnected_at)
                .map(|(name, _)| name.clone());
            if let Some(name) = oldest {
                self.peers.remove(&name);
            }
        }
        peer.advance_acked(local.log);
        let applied = peer.updates.applied();
        let missing = local.held.difference(applied).len();
        let record = LagRecord {
            shared: local.held.len() - missing,
            ahead: applied.difference(local.held),
            lacking: local.log.lag(applied, peer.acked, missing),
            acked: peer.acked,
            end: local.log.end(),
            generation: applied.is_superset(local.not_in_log).then_some(local.generation),
            disconnected_at: now,
        };
        self.peers.insert(peer.name, record);
        self.has_current = true;
        self.after_new_updates(local.held, now);
    }

    /// Records the time at which a peer begins to lag, because the log can drop that update long before the peer
    /// rejoins.
    pub(in crate::proto) fn after_new_updates(&mut self, held: &CausalContext, now: Duration) {
        if !std::mem::take(&mut self.has_current) {
            return;
        }
        let count = held.len();
        for report in self.peers.values_mut().filter(|record| record.lacking.since.is_none()) {
            if report.missing(held, count) > 0 {
                report.lacking.since = Some(now);
            } else {
                self.has_current = true;
            }
        }
    }

    /// Returns the lag of the chosen peers, sorted by name. A peer that has reconnected still has a record.
    pub(in crate::proto) fn lags(
        &self,
        is_chosen: impl Fn(&str) -> bool,
        local: LocalUpdates<'_>,
        now: Duration,
    ) -> Vec<AbsentPeer> {
        let count = local.held.len();
        self.peers
            .iter()
            .filter(|(name, _)| is_chosen(name))
            .map(|(name, record)| record.lag(name, local, count, now))
            .collect()
    }
}

impl LagRecord {
    /// Returns the lag of the peer. `count` is the number of updates in `local`.
    fn lag(&self, name: &str, local: LocalUpdates<'_>, count: u64, now: Duration) -> AbsentPeer {
        let lag_updates = self.missing(local.held, count);
        let is_in_log = self.generation == Some(local.generation) && local.log.start() <= self.acked;
        let lag_bytes = match lag_updates {
            0 => Some(0),
            _ => is_in_log.then(|| self.lacking.bytes + local.log.bytes_since(self.end)),
        };
        let lag = self.lacking.since.map(|since| now.saturating_sub(since));
        AbsentPeer { name: name.to_owned(), lag_updates, lag_bytes, lag }
    }

    /// Returns how many of the `count` updates in `held` the peer lacks.
    fn missing(&self, held: &CausalContext, count: u64) -> u64 {
        count.saturating_sub(self.shared).saturating_sub(self.ahead.intersection(held).len())
    }
}
