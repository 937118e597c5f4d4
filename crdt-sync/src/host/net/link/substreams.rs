//! The substreams of one link: one for each named document that the two hosts exchange at the moment.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};
use quinn::Connection;
use tokio::sync::Notify;

use super::open_calls::Calls;
use crate::host::net::document::access::Access;
use crate::host::proto::multidoc::backlog::Backlog;
use crate::host::proto::multidoc::mux::{CloseReason, Mux, SubstreamParams};
use crate::net::document::guard::DocumentGuard;
use crate::net::document::loaded::PeerSink;
use crate::net::transport::socket::canonical;
use crate::proto::{PeerError, PeerId};

/// The substreams on one link.
pub(crate) struct Substreams {
    /// The name of the peer.
    name: String,
    connection: Connection,
    mux: Mutex<Mux<Arc<Substream>>>,
    /// Lock order: `mux`, then `backlog`.
    pub(crate) backlog: Mutex<Backlog>,
    pub(crate) wake: Notify,
    pub(crate) calls: Calls,
    /// Whether a task will open deferred substreams.
    pub(crate) is_resuming: AtomicBool,
    /// The number of the peer's latest pending *sync* request, or 0.
    pub(crate) pending_sync: AtomicU64,
    /// Lets one document of this link at a time queue for the host's loading lock. That lock is fair, so a local read would
    /// otherwise wait behind thousands of them.
    pub(crate) loading: tokio::sync::Mutex<()>,
    /// The documents that are waiting to be loaded, with the peer's terms. Lock order: `mux`, then this queue.
    pub(crate) load_queue: Mutex<VecDeque<(Arc<str>, SubstreamParams)>>,
}

/// One substream. It is a peer of the document's engine.
pub(crate) struct Substream {
    pub(crate) owner: Weak<Substreams>,
    pub(crate) document: DocumentGuard,
    pub(crate) peer: PeerId,
    /// The peer's permission for the document.
    pub(crate) access: Access,
    /// Whether one side may only read.
    pub(crate) is_restricted: bool,
    /// Whether the peer's copy is known not to be deleted. For a peer without tombstones, its hello establishes this.
    pub(crate) passed_deletion_check: AtomicBool,
}

impl Substreams {
    pub(crate) fn new(name: &str, connection: &Connection, keeps_all: bool, max_frame: usize) -> Arc<Self> {
        let dialled = connection.side().is_client();
        Arc::new(Self {
            name: name.to_owned(),
            connection: connection.clone(),
            mux: Mutex::new(Mux::new(dialled, keeps_all, max_frame)),
            backlog: Mutex::default(),
            wake: Notify::new(),
            calls: Calls::default(),
            is_resuming: AtomicBool::new(false),
            pending_sync: AtomicU64::new(0),
            loading: tokio::sync::Mutex::default(),
            load_queue: Mutex::default(),
        })
    }

    /// Pops the next document to load. Documents that a caller is waiting for take priority.
    pub(crate) fn next_to_load(&self) -> Option<(Arc<str>, SubstreamParams)> {
        let mux = self.mux();
        let mut queue = self.load_queue.lock();
        let first = queue.iter().position(|(name, _)| mux.expedited_count() == 0 || mux.is_expedited(name));
        queue.remove(first.unwrap_or(0))
    }

    pub(crate) fn mux(&self) -> MutexGuard<'_, Mux<Arc<Substream>>> {
        self.mux.lock()
    }

    /// Ends a substream. Returns whether there was one.
    pub(crate) fn close(&self, name: &str, reason: CloseReason<'_>) -> bool {
        let was_open = self.mux().close(name, reason);
        self.wake.notify_one();
        was_open
    }
}

impl PeerSink for Substream {
    fn wake(&self) {
        if let Some(owner) = self.owner.upgrade() {
            owner.mux().wake(&self.document.name);
            owner.wake.notify_one();
        }
    }

    fn reject(&self, error: &PeerError) -> Option<(String, SocketAddr)> {
        let owner = self.owner.upgrade()?;
        let is_new = owner.close(&self.document.name, CloseReason::Fault(&error.to_string()));
        is_new.then(|| (owner.name.clone(), canonical(owner.connection.remote_address())))
    }
}
