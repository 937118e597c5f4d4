//! Tracks the replication lag of disconnected peers.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::clock::CausalContext;

use super::Peer;
use crate::proto::log::{Lacking, Log, Position};
use crate::proto::status::AbsentPeer;

/// The lag of each disconnected peer at the end of its connection, by name.
///
/// Such a peer lacks all later updates, so counts are enough. With version vectors, each status would compare all replica
/// ids for each former member.
#[derive(Debug, Default)]
pub(in crate::proto) struct Absent {
    peers: BTreeMap<String, Report>,
    /// Whether one of the peers may still be up to date. Only then do new updates change a record.
    has_current: bool,
}

/// A view of this node's updates.
#[derive(Clone, Copy)]
pub(in crate::proto) struct Own<'a> {
    pub(in crate::proto) held: &'a CausalContext,
    pub(in crate::proto) log: &'a Log,
    /// The applied updates that the log has dropped or never had.
    pub(in crate::proto) lost: &'a CausalContext,
    /// Grows with each state transfer that brings data.
    pub(in crate::proto) generation: u64,
}

/// The position of a peer when its connection ended.
#[derive(Debug)]
struct Report {
    /// The number of updates that both nodes had.
    shared: u64,
    /// The updates that only the peer had.
    ahead: CausalContext,
    lacking: Lacking,
    /// The peer had all updates of the log before this position.
    reported: Position,
    /// The end of the log.
    end: Position,
    /// The value of [`LocalUpdates::generation`], if the log had all updates that the peer lacked.
    generation: Option<u64>,
    left: Duration,
}

impl Absent {
    /// Records the lag of a peer that has disconnected. If there are already `capacity` records, evicts the oldest one.
    pub(in crate::proto) fn left(&mut self, mut peer: Peer, own: Own<'_>, now: Duration, most: usize) {
        if !self.peers.contains_key(&peer.name) && self.peers.len() >= most {
            let oldest =
                self.peers.iter().min_by_key(|(_, report)| report.left).map(|(name, _)| name.clone());
            if let Some(name) = oldest {
                self.peers.remove(&name);
            }
        }
        peer.advance_reported(own.log);
        let applied = peer.holdings.applied();
        let missing = own.held.difference(applied).len();
        let report = Report {
            shared: own.held.len() - missing,
            ahead: applied.difference(own.held),
            lacking: own.log.lacking(applied, peer.reported, missing),
            reported: peer.reported,
            end: own.log.end(),
            generation: applied.is_superset(own.lost).then_some(own.generation),
            left: now,
        };
        self.peers.insert(peer.name, report);
        self.has_current = true;
        self.grown(own.held, now);
    }

    /// Records the time at which a peer begins to lag, because the log can drop that update long before the peer
    /// rejoins.
    pub(in crate::proto) fn grown(&mut self, held: &CausalContext, now: Duration) {
        if !std::mem::take(&mut self.has_current) {
            return;
        }
        let count = held.len();
        for report in self.peers.values_mut().filter(|report| report.lacking.since.is_none()) {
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
        own: Own<'_>,
        now: Duration,
    ) -> Vec<AbsentPeer> {
        let count = own.held.len();
        self.peers
            .iter()
            .filter(|(name, _)| is_chosen(name))
            .map(|(name, report)| report.lag(name, own, count, now))
            .collect()
    }
}

impl Report {
    /// Returns the lag of the peer. `count` is the number of updates in `local`.
    fn lag(&self, name: &str, own: Own<'_>, count: u64, now: Duration) -> AbsentPeer {
        let lag_updates = self.missing(own.held, count);
        let is_in_log = self.generation == Some(own.generation) && own.log.start() <= self.reported;
        let lag_bytes = match lag_updates {
            0 => Some(0),
            _ => is_in_log.then(|| self.lacking.bytes + own.log.bytes_since(self.end)),
        };
        let lag = self.lacking.since.map(|since| now.saturating_sub(since));
        AbsentPeer { name: name.to_owned(), lag_updates, lag_bytes, lag }
    }

    /// Returns how many of the `count` updates in `held` the peer lacks.
    fn missing(&self, held: &CausalContext, count: u64) -> u64 {
        count.saturating_sub(self.shared).saturating_sub(self.ahead.intersection(held).len())
    }
}
