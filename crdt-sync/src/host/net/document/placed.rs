//! A host's placement, its completeness, and the progress of handing off documents.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use crate::host::proto::replica_hosts::completeness::Completeness;
use crate::host::proto::tasks::links::ReviewTask;
use crate::proto::Placement;

/// The placement of a host. No other lock is taken while one of these is held.
#[derive(Default)]
pub(crate) struct PlacementState {
    pub(crate) completeness: RwLock<Completeness>,
    /// The encoded placement history from the store, until the handover task takes it.
    pub(crate) stored_history: Mutex<Vec<u8>>,
    /// The progress of the periodic review, and whether the last one has left a doubt.
    pub(crate) review: Mutex<(ReviewTask, bool)>,
    /// Wakes the handover task when the placement or a peer's state changes.
    pub(crate) changed: Notify,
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
