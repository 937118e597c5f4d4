//! The shared state of a host, and the methods of the `Hub` for named documents.
//!
//! - `access`: the permissions of peers
//! - `errors`: rejections of single documents
//! - `catalog`: finds documents by name
//! - `placement`: applies the placement to the links
//! - `backlogs`: the documents that each peer lacks
//! - `link_context`: exposes one link to the replication policy; opens and closes substreams
//! - `engine`: performs the actions that the engine of a named document requests
//! - `host_context`: exposes the host to the rules for replica hosts

mod access;
pub(crate) mod backlogs;
pub(crate) mod catalog;
mod engine;
mod errors;
pub(crate) mod host_context;
pub(crate) mod link_context;
pub(crate) mod placement;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

use super::document::access::AccessRule;
use super::document::dirty::DirtySet;
use super::document::placed::PlacementState;
use super::document::registry::Documents;
use super::document::tombstones::SharedTombstones;
use super::link::calls::IncomingCall;
use crate::host::proto::multidoc::backlog::Backlog;
use crate::net::document::store::StoreHandle;

/// The state that all tasks of one host share for its named documents.
pub(crate) struct State {
    /// The documents with a name.
    pub(crate) documents: Documents,
    /// Wakes the task that looks for idle documents.
    pub(crate) documents_changed: Notify,
    pub(crate) dirty: DirtySet,
    pub(crate) tombstones: SharedTombstones,
    /// The in-memory store for evicted volatile documents.
    pub(crate) volatile_store: Arc<StoreHandle>,
    /// Whether the host also keeps documents that it never opened.
    pub(crate) keeps_all: bool,
    /// Whether the node is configured to evict unreachable members.
    pub(crate) evicts_members: bool,
    pub(crate) access: Option<AccessRule>,
    pub(crate) placement: PlacementState,
    /// Each running creation holds this lock for reading. A new link waits for them, because its peer can be their next owner.
    pub(crate) creations: tokio::sync::RwLock<()>,
    /// Passes the calls of other hosts to the program.
    pub(crate) incoming_calls: Mutex<Option<mpsc::Sender<IncomingCall>>>,
    /// The backlogs of disconnected peers, by name.
    pub(crate) offline_backlogs: Mutex<BTreeMap<String, Backlog>>,
}
