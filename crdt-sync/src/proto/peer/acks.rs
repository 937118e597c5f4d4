//! Tracks the acks that this node has sent to a peer. The module `machine::replication::acks` builds them.
//!
//! Acks are incremental. Each lists only new updates, so its size follows the change instead of the whole vector.

use std::time::Duration;

use crdt_core::clock::CausalContext;

use super::Peer;
use super::queue::Message;
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::wire::vector::Run;

/// The knowledge of one peer about the updates of this node.
#[derive(Debug, Default)]
pub(in crate::proto) struct SentAcks {
    /// The updates that the peer knows to be on this node, from an ack or because this node sent them.
    applied: CausalContext,
    /// The updates that this node has acknowledged as durable.
    durable: CausalContext,
    durable_ack: DurableAck,
    /// The updates that a caller at the peer waits for, and that have not arrived at this node without a store.
    pub(in crate::proto) requested: Option<Box<CausalContext>>,
}

/// The urgency of the next durable ack. Only a [batching client](Peer::is_batching_client) gets a delayed one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum DurableAck {
    /// The peer may wait for the ack, because the peer is new, has sent updates, or has requested a flush.
    #[default]
    Awaited,
    /// The peer does not wait for the ack.
    Unawaited,
    /// The peer does not wait for the ack, and gets it at this time.
    Delayed(Duration),
}

impl SentAcks {
    /// Notes that the peer has learned of these updates.
    pub(in crate::proto) fn add(&mut self, updates: &CausalContext) {
        self.applied.union_with(updates);
    }

    pub(super) fn add_run(&mut self, run: Run) {
        run.add_to(&mut self.applied);
    }

    /// Notes that the peer has learned that these updates are durable here.
    pub(in crate::proto) fn add_durable(&mut self, updates: &CausalContext) {
        self.durable.union_with(updates);
    }

    /// Records that the peer has received this whole vector. Later acks list only the updates beyond it.
    pub(in crate::proto) fn restart_from(&mut self, vector: CausalContext) {
        self.applied = vector;
    }

    /// Like `restart_from`, for the durable updates.
    pub(in crate::proto) fn restart_durable_from(&mut self, vector: CausalContext) {
        self.durable = vector;
    }

    /// Notes that the store has all that the peer could wait for.
    pub(in crate::proto) fn store_caught_up(&mut self) {
        if self.awaits_store() {
            self.durable_ack = DurableAck::Unawaited;
        }
    }

    /// Schedules an ack that the peer does not wait for, unless one is scheduled already.
    pub(in crate::proto) fn schedule_delayed_ack(&mut self, due: impl FnOnce() -> Duration) {
        if self.durable_ack == DurableAck::Unawaited {
            self.durable_ack = DurableAck::Delayed(due());
        }
    }

    /// Returns whether the delayed ack is due, and if so stops its timer.
    pub(in crate::proto) fn take_delayed_ack(&mut self, now: Duration) -> bool {
        let is_due = self.delayed_ack_due().is_some_and(|due| due <= now);
        if is_due {
            self.durable_ack = DurableAck::Unawaited;
        }
        is_due
    }

    /// Lets the vectors share memory with the vector of this node.
    pub(super) fn share(&mut self, local: &CausalContext) {
        self.applied.share(local);
        self.durable.share(local);
    }

    pub(in crate::proto) fn applied(&self) -> &CausalContext {
        &self.applied
    }

    pub(in crate::proto) fn durable(&self) -> &CausalContext {
        &self.durable
    }

    /// Returns whether the peer may wait for the next durable ack.
    pub(in crate::proto) fn awaits_store(&self) -> bool {
        self.durable_ack == DurableAck::Awaited
    }

    pub(in crate::proto) fn delayed_ack_due(&self) -> Option<Duration> {
        match self.durable_ack {
            DurableAck::Delayed(due) => Some(due),
            DurableAck::Awaited | DurableAck::Unawaited => None,
        }
    }
}

impl Peer {
    /// Records that the peer may wait for a durable ack, because it has sent updates or requested a flush.
    pub(in crate::proto) fn require_durable_ack(&mut self) {
        if !CAN_BE_MEMBER {
            return;
        }
        let before = std::mem::replace(&mut self.acks.durable_ack, DurableAck::Awaited);
        // The store may have these updates already. No further commit would then trigger their ack.
        if matches!(before, DurableAck::Delayed(_)) {
            self.queue_durable_ack();
        }
    }

    /// Queues the ack of new updates. A mesh peer gets only those that it awaits, unless `is_for_all`.
    pub(in crate::proto) fn queue_applied_ack(&mut self, is_for_all: bool) {
        match self.mesh_link() {
            Some(link) if !is_for_all => {
                if !link.awaited.is_empty() {
                    self.queue.add(Message::Awaited);
                }
            }
            _ => self.queue.add(Message::Applied),
        }
    }

    /// Queues the durable ack. A mesh peer gets only the updates that it awaits.
    pub(in crate::proto) fn queue_durable_ack(&mut self) {
        if let Some(link) = self.mesh_link() {
            if !link.awaited.is_empty() {
                self.queue.add(Message::Awaited);
            }
            return;
        }
        self.queue.add(Message::Durable);
        // Such a client has received no ack before the commit.
        if self.is_batching_client() {
            self.queue.add(Message::Applied);
        }
    }

    /// Returns whether an ack of early data is due. That ack does not wait for the peer's hello.
    pub(in crate::proto) fn has_early_ack(&self) -> bool {
        self.handshake.allows_early_ack()
            && (self.queue.has(Message::Applied) || self.queue.has(Message::Durable))
    }

    /// Returns whether this is a client that lets the store batch its updates. It needs no ack before their commit.
    pub(in crate::proto) fn is_batching_client(&self) -> bool {
        self.capabilities.requests_flush && !self.is_member()
    }
}
