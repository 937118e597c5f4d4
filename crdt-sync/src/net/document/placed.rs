//! The placement of a host with its completeness, and the progress of its handover.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use crate::proto::Placement;
use crate::proto::keepers::completeness::Completeness;
use crate::proto::keepers::join::Join;

/// The placement of a host. No other lock is taken while one of these is held.
#[derive(Default)]
pub(in crate::net) struct Placed {
    pub(in crate::net) completeness: RwLock<Completeness>,
    /// The join of the document without a name.
    pub(in crate::net) join: Mutex<Join>,
    /// Signals a new setting, or news of a peer, to the task for the handover.
    pub(in crate::net) changed: Notify,
    /// The same for the task that reviews the links.
    pub(in crate::net) needs_review: Notify,
    /// The number of documents that the host has and no longer holds.
    pub(in crate::net) leaving: AtomicUsize,
    /// The holders of such documents that have no link or another setting.
    pub(in crate::net) awaited: Mutex<Vec<String>>,
}

impl Placed {
    pub(in crate::net) fn is_current(&self, placement: &Arc<Placement>) -> bool {
        self.completeness.read().is_current(placement)
    }

    pub(in crate::net) fn holds(&self, host: &str, document: &str) -> bool {
        self.completeness.read().placement().holds(host, document)
    }
}
