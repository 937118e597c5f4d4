//! The reports that a peer has got from this node. The module `machine::reports` makes them.
//!
//! A report names only the updates that earlier ones have not named, so its size follows the change and not the vector.

use std::time::Duration;

use crdt_core::clock::CausalContext;

use super::Peer;
use super::queue::Message;
use crate::proto::config::CAN_BE_MEMBER;
use crate::proto::wire::vector::Run;

/// The knowledge of one peer about the updates of this node.
#[derive(Debug, Default)]
pub(in crate::proto) struct Reports {
    /// The updates that the peer knows to be on this node, from a report or because this node sent them.
    told: CausalContext,
    /// The updates that this node has reported as durable to the peer.
    told_durable: CausalContext,
    store: StoreReport,
}

/// The urgency of the next report of the store. Only a [patient guest](Peer::is_patient_guest) gets a late one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum StoreReport {
    /// The peer may wait for it: the peer is new, has sent updates, or has asked.
    #[default]
    Awaited,
    /// The peer does not wait for it.
    Unawaited,
    /// The peer does not wait for it, and gets it at this time.
    Late(Duration),
}

impl Reports {
    /// Notes that the peer has learned of these updates.
    pub(in crate::proto) fn add(&mut self, updates: &CausalContext) {
        self.told.union_with(updates);
    }

    pub(super) fn add_run(&mut self, run: Run) {
        run.add_to(&mut self.told);
    }

    /// Notes that the peer has learned that these updates are durable here.
    pub(in crate::proto) fn add_durable(&mut self, updates: &CausalContext) {
        self.told_durable.union_with(updates);
    }

    /// Notes that the peer has got this whole vector. Later reports name only the updates beyond it.
    pub(in crate::proto) fn restart_from(&mut self, vector: CausalContext) {
        self.told = vector;
    }

    /// Does the same for the vector of the store.
    pub(in crate::proto) fn restart_durable_from(&mut self, vector: CausalContext) {
        self.told_durable = vector;
    }

    /// Notes that the store has all that the peer could wait for.
    pub(in crate::proto) fn store_caught_up(&mut self) {
        if self.awaits_store() {
            self.store = StoreReport::Unawaited;
        }
    }

    /// Sets the time of a report that the peer does not wait for, unless it has a time already.
    pub(in crate::proto) fn schedule_late_report(&mut self, due: impl FnOnce() -> Duration) {
        if self.store == StoreReport::Unawaited {
            self.store = StoreReport::Late(due());
        }
    }

    /// Returns whether the late report is due, and then stops its timer.
    pub(in crate::proto) fn take_late_report(&mut self, now: Duration) -> bool {
        let is_due = self.late_report_due().is_some_and(|due| due <= now);
        if is_due {
            self.store = StoreReport::Unawaited;
        }
        is_due
    }

    /// Lets the vectors share memory with the vector of this node.
    pub(super) fn share(&mut self, own: &CausalContext) {
        self.told.share(own);
        self.told_durable.share(own);
    }

    pub(in crate::proto) fn told(&self) -> &CausalContext {
        &self.told
    }

    pub(in crate::proto) fn told_durable(&self) -> &CausalContext {
        &self.told_durable
    }

    /// Returns whether the peer may wait for the next report of the store.
    pub(in crate::proto) fn awaits_store(&self) -> bool {
        self.store == StoreReport::Awaited
    }

    pub(in crate::proto) fn late_report_due(&self) -> Option<Duration> {
        match self.store {
            StoreReport::Late(due) => Some(due),
            StoreReport::Awaited | StoreReport::Unawaited => None,
        }
    }
}

impl Peer {
    /// Notes that the peer has sent updates or has asked for the store.
    pub(in crate::proto) fn await_store(&mut self) {
        if !CAN_BE_MEMBER {
            return;
        }
        let before = std::mem::replace(&mut self.reports.store, StoreReport::Awaited);
        // The store may have these updates already. No further commit would then cause their report.
        if matches!(before, StoreReport::Late(_)) {
            self.report_store();
        }
    }

    /// Queues the report of new updates. A member of a mesh gets only those that it awaits, unless `is_for_all`.
    pub(in crate::proto) fn report_applied(&mut self, is_for_all: bool) {
        match self.mesh_link() {
            Some(link) if !is_for_all => {
                if !link.awaited.is_empty() {
                    self.queue.add(Message::Awaited);
                }
            }
            _ => self.queue.add(Message::Applied),
        }
    }

    /// Queues the report of the store. A member of a mesh gets only the updates that it awaits.
    pub(in crate::proto) fn report_store(&mut self) {
        if let Some(link) = self.mesh_link() {
            if !link.awaited.is_empty() {
                self.queue.add(Message::Awaited);
            }
            return;
        }
        self.queue.add(Message::Durable);
        // Such a guest has got no report before the commit.
        if self.is_patient_guest() {
            self.queue.add(Message::Applied);
        }
    }

    /// Returns whether a report about early data is due. It does not wait for the hello of the peer.
    pub(in crate::proto) fn reports_early(&self) -> bool {
        self.handshake.allows_early_report()
            && (self.queue.has(Message::Applied) || self.queue.has(Message::Durable))
    }

    /// Returns whether this is a guest that lets the store gather its updates. It needs no report before their commit.
    pub(in crate::proto) fn is_patient_guest(&self) -> bool {
        self.capabilities.asks_to_save && !self.is_member()
    }
}
