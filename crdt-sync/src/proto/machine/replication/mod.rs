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
//! Each input that adds updates must end with [`Machine::after_new_updates`]. Otherwise peers get no ack, and the
//! log is not trimmed. Only this folder merges the updates that other members send.
//!
//! It uses from later layers: `edits`, `members`, `roster`, `is_stopping`, `handoff_after_change`, `escrow_mut`,
//! `clients`, `control_frame`, `meter_input`, `emit_unreadable`, `watch_limits`.

mod acks;
pub(super) mod anti_entropy;
mod causal_order;
mod freeze;
mod log_retention;
mod merge;
mod push;
mod state_transfer;

use std::time::Duration;

use crdt_core::Dot;
use rand::rngs::ChaCha12Rng;

use self::acks::mesh::Mesh;
use self::causal_order::pull::Pulls;
use super::{Machine, MemberOnly};
use crate::proto::config::Config;
use crate::proto::peer::anti_entropy::Exchange;
use crate::proto::peer::disconnected::DisconnectedPeers;
use crate::proto::time::Now;
use crate::proto::transfer::receiver::Receiver;

/// The state of the gossip. The state for one peer is in [`Peer`](crate::proto::peer::Peer).
pub(super) struct Replication {
    /// A buffer for the bytes of one received update.
    update_buffer: Vec<u8>,
    /// A buffer for the dots of its entries.
    dot_buffer: Vec<Dot>,
    /// The time for the next ack of applied updates.
    ack_at: Option<Duration>,
    /// Whether some peer may have requested an immediate ack of updates that have not arrived.
    has_ack_requests: bool,
    /// Set while this node has links to most members of a large cluster.
    mesh: MemberOnly<Mesh>,
    /// The lag of the members whose connections have ended.
    absent: DisconnectedPeers,
    /// Set from the first pull or prune on. Most documents of a host have neither.
    pulls: MemberOnly<Pulls>,
    /// The timer of anti-entropy.
    exchange: Exchange,
    /// The state transfer to this node. Those to peers belong to `state`.
    receiver: Receiver,
    /// The number of events that the driver has taken, and whose deltas a subscriber can still ask for.
    unread_events: usize,
}

impl Replication {
    pub(super) fn new(config: &Config, now: Now, rng: &mut ChaCha12Rng) -> Self {
        Self {
            update_buffer: Vec::new(),
            dot_buffer: Vec::new(),
            ack_at: None,
            has_ack_requests: false,
            mesh: MemberOnly::default(),
            absent: DisconnectedPeers::default(),
            pulls: MemberOnly::default(),
            exchange: Exchange::new(config, now.mono, rng),
            receiver: Receiver::default(),
            unread_events: 0,
        }
    }

    pub(super) fn is_in_mesh(&self) -> bool {
        self.mesh.get().is_some()
    }
}

impl Machine {
    /// Schedules acks to peers after new updates, and trims the log if necessary.
    ///
    /// Push needs no such step, because each peer finds the new updates after its position in the log.
    pub(super) fn after_new_updates(&mut self, now: Now) {
        // A push of these updates can be lost, so the next exchange must come soon. Only a large mesh needs none, because
        // a missing confirmation shows the loss sooner.
        if self.needs_exchange() {
            self.exchange_soon(now);
        }
        self.schedule_ack();
        self.ack_requested_updates();
        self.replication.absent.after_new_updates(self.state.held(), now.mono);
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
        self.storage.share_memory(applied);
    }
}
