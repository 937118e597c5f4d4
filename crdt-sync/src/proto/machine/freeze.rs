//! A frozen node: it stores and forwards updates of others, and applies nothing.

use super::{Content, Machine};
use crate::proto::event::WalkOutcome;
use crate::proto::log::Update;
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
        let mut left = self.config.batch_bytes;
        while left > 0
            && let Some(held) = self.state.stage_deferred(&self.config)
        {
            let number = held.number;
            let from = held.from;
            left = left.saturating_sub(held.cost);
            let news = self.will_apply(Some(number), held.group.as_ref(), now);
            self.state.apply_deferred(&held);
            self.has_applied(number, news.as_ref(), from);
        }
        self.grown(now);
        self.report_to_all();
        if !self.state.thaw() {
            return true;
        }
        // The node may have dropped updates during the freeze. Peers up to version 0.1.5 find them by anti-entropy.
        for peer in self.peers.values_mut().filter(|peer| peer.is_live()) {
            peer.repeat_rewind();
            peer.queue.add_digest(DigestKind::Question);
        }
        self.escrow_mut().after_input(now);
        self.seek_transfer(now);
        false
    }

    /// Defers an update, or drops it if the buffer is full.
    pub(super) fn defer(&mut self, update: Update<'_>, from: PeerId) {
        let news = update.group.map_or(1, |numbers| numbers.difference(self.state.held()).len());
        let room = if self.content == Content::Nothing { 0 } else { self.config.held_bytes };
        if self.state.defer(update, from, room) {
            self.counters.held += news;
        } else {
            self.counters.not_held += news;
            self.start_dropping(from);
        }
    }
}
