//! Chooses between the log and a state transfer for a peer that either one could serve.
//!
//! If the log lacks updates that the peer needs, there is no choice. `Peer::refresh_gap` detects that case.
//!
//! A linked member gets the state if it lags by five seconds, and its backlog is at least 64 KiB and four times the size of the
//! whole state. Three restrictions apply:
//!
//! - A state above 4 MiB is sent only when the log overflows.
//! - Most of the donor's other peers must keep up, because otherwise the donor is the slow node.
//! - If the member does not request the state within ten seconds, the donor falls back to the log.

use std::time::Duration;

use crdt_core::clock::CausalContext;

use super::donor::max_chunk;
use crate::proto::document::Document;
use crate::proto::machine::{Kind, Machine};
use crate::proto::peer::Peer;
use crate::proto::peer_id::PeerId;
use crate::proto::state::State;

/// A peer that lacks fewer bytes of the log gets them, which saves a round trip.
const SHORT_BACKLOG: usize = 64 << 10;
/// The lower threshold that applies if other donors would send these bytes too. Each link costs about this much anyway.
const SHORT_DUPLICATE: usize = 8 << 10;
/// The threshold with other donors for a named document, which shares the link with thousands of others.
const SHORT_NAMED_DUPLICATE: usize = 512;

/// A linked peer lags if it has not been sent an update of this age.
const LONG_LAG: Duration = Duration::from_secs(5);
/// A peer keeps up if it has acknowledged all updates of this age.
const SHORT_LAG: Duration = Duration::from_secs(1);
/// The interval between two comparisons of a backlog with the state.
const COMPARE_EVERY: Duration = Duration::from_secs(2);
/// A peer that lags gets the state if its backlog is this many times as large.
const BACKLOG_RATIO: usize = 4;
/// The time in which a lagging peer must request the offered state. Otherwise it gets the log for at least as long.
const OFFER_TIMEOUT: Duration = Duration::from_secs(10);
/// The state is measured under the lock, up to this many bytes. A larger one follows only when the log overflows.
const MAX_MEASURED: usize = 4 << 20;

impl Machine {
    /// Decides whether a peer that has just sent its version vector gets the state, although the log would suffice.
    pub(in crate::proto::machine) fn prefer_state(&mut self, id: PeerId) {
        let has_other_donors = self.has_other_donors(id);
        let Some(peer) = self.peers.get_mut(&id).filter(|peer| !peer.capabilities.has_no_document) else {
            return;
        };
        peer.transfers.has_other_donors = has_other_donors;
        if is_state_better(peer, &self.state, self.kind) {
            // Push finds a gap at the first skipped update, and offers the transfer.
            peer.skipped = self.state.applied().difference(peer.updates.known());
        }
    }

    /// Lets a linked peer that lags get the state in place of a much larger backlog, as with values that are often overwritten.
    ///
    /// The whole state counts, and not only the difference, because the receiver writes all of it to its store.
    pub(in crate::proto::machine) fn skip_backlog(&mut self, id: PeerId) {
        let log = self.state.log();
        let Some(peer) = self.peers.get_mut(&id).filter(|peer| peer.is_cluster_link()) else { return };
        let Some((oldest, _)) = log.get(peer.cursor()) else { return };
        let due = (oldest.applied_at.max(peer.relay.connected_at) + LONG_LAG).max(peer.transfers.compare_at);
        if self.now < due || peer.gap || !peer.capabilities.accepts_states {
            return;
        }
        peer.transfers.compare_at = self.now + COMPARE_EVERY;
        if !peer.is_backlogged(log, self.now - LONG_LAG) {
            return;
        }
        let unsent = self.state.applied().difference(peer.updates.known());
        let backlog = log.lag(peer.updates.known(), peer.cursor(), unsent.len()).bytes as usize;
        let chunks = max_chunk(peer);
        if backlog >= SHORT_BACKLOG
            && !self.is_stopping()
            && self.are_others_current(id)
            && self.state.is_smaller_than((backlog / BACKLOG_RATIO).min(MAX_MEASURED), chunks, &self.config)
            && let Some(peer) = self.peers.get_mut(&id)
        {
            peer.skipped = unsent;
            peer.transfers.skip_ends = Some(self.now + OFFER_TIMEOUT);
        }
    }

    /// Falls back to the log if the peer has not requested the offered state, for example because it has frozen since
    /// its hello. Call it between transfers.
    pub(super) fn resume_backlog(&mut self, id: PeerId) {
        if let Some(peer) = self.peers.get_mut(&id)
            && peer.transfers.skip_ends.take_if(|end| *end <= self.now).is_some()
        {
            peer.skipped = CausalContext::default();
            peer.transfers.compare_at = self.now + OFFER_TIMEOUT;
        }
    }

    /// Returns whether most members besides this peer keep up with this node. Otherwise this node is the slow one. Its state would
    /// then spread by a transfer on each link, and the writes between healthy nodes would wait behind those (I15).
    fn are_others_current(&self, id: PeerId) -> bool {
        let log = self.state.log();
        let others = self.peers.iter().filter(|(other, peer)| **other != id && peer.is_member());
        let is_current = |peer: &Peer| {
            !peer.gap
                && log.get(peer.acked()).is_none_or(|(oldest, _)| self.now < oldest.applied_at + SHORT_LAG)
        };
        match others.clone().count() {
            0 => self.roster.others().count() <= 1,
            count => 2 * others.filter(|(_, peer)| is_current(peer)).count() > count,
        }
    }

    /// Returns whether another member has the oldest update in the log that this peer lacks.
    fn has_other_donors(&self, id: PeerId) -> bool {
        let Some(peer) = self.peers.get(&id) else { return false };
        // Most donors of a named document have no substream, so only the host knows them.
        if self.kind == Kind::Named {
            return peer.transfers.has_other_donors;
        }
        let Some((oldest, _)) = self.state.log().get(peer.acked()) else { return false };
        if !peer.is_cluster_link() || !peer.capabilities.accepts_states {
            return false;
        }
        self.peers
            .values()
            .any(|donor| donor.is_live() && donor.is_member() && oldest.is_in(donor.updates.applied()))
    }
}

/// Returns whether a peer should get the state in place of the updates that it lacks.
///
/// The log has each removed value, and in texts and lists each path again. Each donor would push its log, whereas the
/// peer takes only one state. A new replica must not see removed values.
fn is_state_better(peer: &Peer, state: &State, kind: Kind) -> bool {
    let doc = state.doc();
    let peer_updates = peer.updates.known();
    let has_other_donors = peer.transfers.has_other_donors;

    // The log also brings deltas and conflicts one by one. So a peer that is not new gets it, unless a state can be
    // much smaller: it replaces the logs of several donors, shares paths in the compact format, or omits removed values.
    let can_be_smaller = has_other_donors
        || peer.capabilities.accepts_v6
        || (peer.capabilities.accepts_states && may_be_mostly_removed(state, peer_updates));
    if !peer_updates.is_empty() && !can_be_smaller {
        return false;
    }

    // A transfer scans the whole document, so a large document needs a longer backlog to pay for it. The scan of
    // one live entry counts as two bytes of backlog, or as half a byte if several donors would each send them.
    let mut budget = match (has_other_donors, kind) {
        (true, Kind::Unnamed) => (doc.live_len() / 2).max(SHORT_DUPLICATE),
        (true, Kind::Named) => (doc.live_len() / 2).max(SHORT_NAMED_DUPLICATE),
        (false, _) => doc.live_len().saturating_mul(2).max(SHORT_BACKLOG),
    };
    for update in state.log().since(peer.acked()).filter(|update| !update.is_in(peer_updates)) {
        budget = budget.saturating_sub(update.cost());
        if budget == 0 {
            return true;
        }
    }

    // Even a short log would show a new replica the removed values.
    let is_new = peer_updates.is_empty() && (peer.capabilities.accepts_v6 || !peer.is_member());
    is_new && removed_dots(doc) > 0
}

/// Returns whether the document has removed at least one entry for every two updates that the peer lacks.
fn may_be_mostly_removed(state: &State, peer_updates: &CausalContext) -> bool {
    let lacking = state.applied().difference(peer_updates).len();
    lacking.div_ceil(2) <= removed_dots(state.doc())
}

/// Returns how many entries the document has seen and no longer has.
fn removed_dots(doc: &dyn Document) -> u64 {
    doc.context().len().saturating_sub(doc.live_len() as u64)
}
