//! A host's placement, its completeness, and the progress of handing off documents.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use crate::proto::Placement;
use crate::proto::readiness::join::Join;
use crate::proto::replica_hosts::completeness::Completeness;

/// The placement of a host. No other lock is taken while one of these is held.
#[derive(Default)]
pub(in crate::net) struct PlacementState {
    pub(in crate::net) completeness: RwLock<Completeness>,
    /// The progress of the root document's initial sync.
    pub(in crate::net) join: Mutex<Join>,
    /// Wakes the handover task when the placement or a peer's state changes.
    pub(in crate::net) changed: Notify,
    /// Wakes the task that reviews the links, on the same events.
    pub(in crate::net) needs_review: Notify,
    /// The number of local documents that are no longer assigned to this host.
    pub(in crate::net) pending_handoffs: AtomicUsize,
    /// The replica hosts of those documents that are disconnected or have a different placement.
    pub(in crate::net) awaited_hosts: Mutex<Vec<String>>,
}

impl PlacementState {
    pub(in crate::net) fn is_current(&self, placement: &Arc<Placement>) -> bool {
        self.completeness.read().is_current(placement)
    }

    pub(in crate::net) fn holds(&self, host: &str, document: &str) -> bool {
        self.completeness.read().placement().holds(host, document)
    }
}
