//! Replication: the gossip that brings each update to each peer.
//!
//! | module | rule |
//! |---|---|
//! | [`push`] | A node sends each peer the updates that it lacks, and applies each received update once. |
//! | [`acks`] | A node tells its peers which updates it has applied, and which are durable. |
//! | [`causal_order`] | An update waits for the earlier ones that it depends on. |
//! | [`anti_entropy`] | Periodic digests find the updates that push has lost. |
//! | [`state_transfer`] | A peer gets the state if the log is too short, or would cost more. |
//! | [`log_retention`] | The log keeps an update while a reader needs it, up to a limit. |
//! | [`merge`], [`freeze`] | A merge advances the clock and emits events. A frozen node defers it. |
//!
//! Every code path that adds updates must end with [`Machine::after_new_updates`]. Otherwise peers get no ack, and the
//! log is not trimmed.

pub(super) mod acks;
pub(super) mod anti_entropy;
pub(super) mod causal_order;
mod freeze;
mod log_retention;
mod merge;
pub(super) mod push;
pub(super) mod state_transfer;

use super::Machine;
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::time::Now;

impl Machine {
    /// Schedules acks to peers after new updates, and trims the log if necessary.
    ///
    /// Push needs no such step, because each peer finds the new updates after its position in the log.
    pub(super) fn after_new_updates(&mut self, now: Now) {
        // A push of these updates can be lost, so the next exchange must come soon. Only a large mesh needs none, because
        // a missing confirmation shows the loss sooner.
        if self.needs_exchange() {
            self.exchange.reset_interval(&self.config, now.mono, &mut self.rng);
        }
        self.schedule_ack();
        if CAN_BE_MEMBER {
            self.absent.after_new_updates(self.state.held(), now.mono);
        }
        self.mesh_after_change();
        self.escrow_mut().after_change(now);
        self.handoff_after_change();
        // The vector has an entry for each incarnation that ever wrote. Periodically, the entries of idle writers move
        // to shared memory (I28).
        if self.state.pack() {
            // A peer's vectors can share only the updates that this node has acknowledged to it.
            self.ack_to_all();
            self.share_vector();
            self.watch_limits();
        }
        self.trim();
    }

    /// Lets all other vectors share memory with that of the applied updates.
    fn share_vector(&mut self) {
        let applied = self.state.applied();
        for peer in self.peers.values_mut() {
            peer.share_memory(applied);
        }
        if let Some(disk) = &mut self.disk {
            disk.share(applied);
        }
    }
}
