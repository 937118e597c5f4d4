//! A frozen node: it stores and forwards updates of others, and applies nothing.

use crate::proto::event::WalkOutcome;
use crate::proto::log::Update;
use crate::proto::machine::{Content, Machine};
use crate::proto::peer::queue::DigestKind;
use crate::proto::peer_id::PeerId;
use crate::proto::time::Now;

impl Machine {
    /// Starts deferring updates, and aborts the incoming state transfer.
    pub(crate) fn freeze(&mut self, now: Now) {
        self.now = now.mono;
        self.stop_receiving(WalkOutcome::Cut, now);
        for peer in self.peers.values_mut() {
            peer.queue.cancel_receiver_messages();
        }
        self.state.freeze();
    }

    /// Applies one batch of deferred updates. Returns whether more are left.
    pub(crate) fn thaw(&mut self, now: Now) -> bool {
        self.now = now.mono;
        if !self.state.is_frozen() {
            return false;
        }
        let mut budget = self.config.batch_bytes;
        while budget > 0
            && let Some(deferred) = self.state.stage_deferred(&self.config)
        {
            let update_id = deferred.id;
            let from = deferred.from;
            budget = budget.saturating_sub(deferred.cost);
            let new_ids = self.before_apply(Some(update_id), deferred.group.as_ref(), now);
            self.state.apply_deferred(&deferred);
            self.after_apply(update_id, new_ids.as_ref(), from);
        }
        self.after_new_updates(now);
        self.ack_to_all();
        if !self.state.thaw() {
            return true;
        }
        // The node may have dropped updates during the freeze.
        for peer in self.peers.values_mut().filter(|peer| peer.is_live()) {
            peer.retry_rewind();
            peer.queue.add_digest(DigestKind::Request);
        }
        self.escrow_mut().after_input(now);
        self.maybe_request_transfer(now);
        false
    }

    /// Defers an update, or drops it if the buffer is full.
    pub(super) fn defer(&mut self, update: Update<'_>, from: PeerId) {
        let new_count = update.group.map_or(1, |ids| ids.difference(self.state.held()).len());
        let capacity = if self.content == Content::NoDocument { 0 } else { self.config.held_bytes };
        if self.state.defer(update, from, capacity) {
            self.counters.held += new_count;
        } else {
            self.counters.not_held += new_count;
            self.start_dropping(from);
        }
    }
}
