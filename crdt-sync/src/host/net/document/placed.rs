//! A host's placement, its completeness, and the progress of handing off documents.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use crate::host::proto::replica_hosts::completeness::Completeness;
use crate::proto::Placement;
use crate::proto::readiness::join::Join;

/// The placement of a host. No other lock is taken while one of these is held.
#[derive(Default)]
pub(crate) struct PlacementState {
    pub(crate) completeness: RwLock<Completeness>,
    /// The progress of the root document's initial sync.
    pub(crate) join: Mutex<Join>,
    /// Wakes the handover task when the placement or a peer's state changes.
    pub(crate) changed: Notify,
    /// Wakes the task that reviews the links, on the same events.
    pub(crate) needs_review: Notify,
    /// The number of local documents that are no longer assigned to this host.
    pub(crate) pending_handoffs: AtomicUsize,
    /// The replica hosts of those documents that are disconnected or have a different placement.
    pub(crate) awaited_hosts: Mutex<Vec<String>>,
}

impl PlacementState {
    pub(crate) fn is_current(&self, placement: &Arc<Placement>) -> bool {
        self.completeness.read().is_current(placement)
    }

    pub(crate) fn holds(&self, host: &str, document: &str) -> bool {
        self.completeness.read().placement().holds(host, document)
    }
}
