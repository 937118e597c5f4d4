//! The frames that replicate document deletions. They are sent only to peers that have announced support.

use std::collections::BTreeSet;

use super::frame::Frame;
use super::notes::Note;
use super::{CloseReason, Mux, MuxEvent, SubstreamParams};
use crate::host::proto::deletion::Horizon;
use crate::host::proto::deletion::tombstone::Tombstone;
use crate::host::proto::digest::Range;
use crate::proto::error::PeerError;
use crate::proto::names::Key;
use crate::proto::readiness::status_note::TOMBSTONES_KEY;

/// The state of tombstone replication on one link.
#[derive(Debug, Default)]
pub(super) struct Deletions {
    /// The horizon that this side has announced, if any.
    ours: Option<Horizon>,
    peer_supports: bool,
    /// The documents whose tombstones are queued until the stream has capacity.
    pub(super) queued: BTreeSet<Key>,
    /// The number of a *sync* whose ack must follow the queued tombstones.
    pub(super) deferred_ack: Option<u64>,
    /// The numbers of the last *sync* that this side has sent, and of the last one that the peer has acknowledged.
    last_sent: u64,
    last_acked: u64,
    /// The same for a *flush*, a *sync* that followed all queued tombstones. Only one flush is in flight at a time.
    flushing: u64,
    flushed: u64,
}

/// The tombstone of one document, as one side knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TombstoneReport {
    pub(crate) key: Key,
    /// Hosts keep no names of deleted documents. So the sender may not know it.
    pub(crate) name: Option<String>,
    /// Whether the sender has a document of the name.
    pub(crate) has_document: bool,
    pub(crate) record: Tombstone,
}

impl TombstoneReport {
    pub(crate) fn into_frame(self) -> Vec<u8> {
        Frame::Tombstone(self).encode()
    }
}

impl<P: Clone> Mux<P> {
    /// Announces once that this host keeps tombstones. Call this before any response to the hello.
    pub(crate) fn announce_deletions(&mut self, ours: Horizon) {
        if self.deletions.ours.is_none() {
            self.send_horizon(ours);
        }
    }

    fn send_horizon(&mut self, ours: Horizon) {
        self.deletions.ours = Some(ours);
        let times = u128::from(ours.purged) << 64 | u128::from(ours.covered_ms);
        self.send_express(&Frame::Want(vec![TOMBSTONES_KEY, times.to_be_bytes()]));
    }

    /// Sends a changed horizon, if one was announced before.
    pub(crate) fn update_horizon(&mut self, ours: Horizon) {
        if self.deletions.ours.is_some() {
            self.send_horizon(ours);
        }
    }

    pub(crate) fn send_tombstone(&mut self, report: TombstoneReport) {
        if self.shares_deletions() {
            self.send(&Frame::Tombstone(report));
        }
    }

    /// Queues a tombstone, to be sent when no other frame waits. A new peer can lack millions.
    pub(crate) fn queue_tombstone(&mut self, key: Key) {
        if self.shares_deletions() {
            self.deletions.queued.insert(key);
        }
    }

    /// Returns the keys of the queued tombstones in a range.
    pub(crate) fn queued_in(&self, range: Range) -> Vec<Key> {
        self.deletions.queued.range(range.keys()).copied().collect()
    }

    /// Sends a queued tombstone ahead of the others.
    pub(crate) fn expedite_tombstone(&mut self, report: TombstoneReport) {
        self.deletions.queued.remove(&report.key);
        self.send_express(&Frame::Tombstone(report));
    }

    /// Sends the names of the members that can delete.
    pub(crate) fn send_members(&mut self, names: Vec<String>) {
        if self.shares_deletions() {
            self.send(&Frame::Members(names));
        }
    }

    /// Requests that the peer store all tombstones that it has received. Returns the number for
    /// [`is_synced`](Self::is_synced). The ack follows all tombstones that the peer had sent by then.
    pub(crate) fn sync(&mut self) -> Option<u64> {
        if !self.shares_deletions() {
            return None;
        }
        self.deletions.last_sent += 1;
        if !self.has_queued_tombstones() && self.deletions.flushing == self.deletions.flushed {
            self.deletions.flushing = self.deletions.last_sent;
        }
        self.send(&Frame::Sync(self.deletions.last_sent));
        Some(self.deletions.last_sent)
    }

    /// Returns the number that [`flushed`](Self::flushed) reaches when the peer has stored the tombstones sent or
    /// queued so far.
    pub(crate) fn next_flush(&self) -> Option<u64> {
        self.shares_deletions().then_some(self.deletions.last_sent + 1)
    }

    pub(crate) fn flushed(&self) -> u64 {
        self.deletions.flushed
    }

    pub(crate) fn ack_sync(&mut self, number: u64) {
        if self.has_queued_tombstones() {
            self.deletions.deferred_ack = Some(number);
        } else {
            self.send(&Frame::Synced(number));
        }
    }

    pub(crate) fn has_queued_tombstones(&self) -> bool {
        !self.deletions.queued.is_empty()
    }

    /// Ends the substream of a document with a new deletion, and plans no other. Returns its engine, if it was connected.
    pub(crate) fn interrupt(&mut self, name: &str) -> Option<P> {
        self.deferred.remove(name);
        self.substreams.get_mut(name)?.reopen = None;
        self.release(name, CloseReason::Absent)
    }

    /// Returns whether both sides keep tombstones.
    pub(crate) fn shares_deletions(&self) -> bool {
        self.deletions.ours.is_some() && self.deletions.peer_supports
    }

    pub(crate) fn is_synced(&self, number: u64) -> bool {
        self.deletions.last_acked >= number && self.deletions.queued.is_empty()
    }

    /// Returns terms that the peer can read.
    pub(super) fn compatible_params(&self, params: SubstreamParams) -> SubstreamParams {
        if self.shares_deletions() { params } else { SubstreamParams { deletions: 0, ..params } }
    }

    pub(super) fn handle_want<'a>(&mut self, keys: Vec<Key>) -> Result<MuxEvent<'a, P>, PeerError> {
        let [TOMBSTONES_KEY, times] = keys[..] else {
            return Ok(Note::from_keys(&keys).map_or(MuxEvent::Want(keys), MuxEvent::Note));
        };
        let times = u128::from_be_bytes(times);
        let theirs = Horizon { purged: (times >> 64) as u64, covered_ms: times as u64 };
        let is_new = !std::mem::replace(&mut self.deletions.peer_supports, true);
        match self.deletions.ours {
            Some(ours) if is_new => ours.check(theirs).map(|()| MuxEvent::KeepsTombstones(theirs)),
            Some(_) => Ok(MuxEvent::Horizon(theirs)),
            None => Ok(MuxEvent::Nothing),
        }
    }

    pub(super) fn handle_synced<'a>(&mut self, number: u64) -> MuxEvent<'a, P> {
        self.deletions.last_acked = self.deletions.last_acked.max(number.min(self.deletions.last_sent));
        if self.deletions.last_acked >= self.deletions.flushing {
            self.deletions.flushed = self.deletions.flushing;
        }
        MuxEvent::Nothing
    }
}
