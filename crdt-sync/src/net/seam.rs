//! The seam between a node and the layer for named documents.
//!
//! The node calls that layer only through [`HostLayer`] and [`DocumentLayer`]. It has two implementations: `host` with the feature
//! of that name, and otherwise `standalone`. Each default method is right for a node that loads no named document. The alias `layer`
//! names the implementation, whose `Settings`, `State`, `LinkState` and `DocumentState` the node holds without reading them.
//!
//! The layer also serves the second stream of each link, and decides whether the member is *complete*: known to have lost no data.
//! A member with named documents is complete only when those have arrived too.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{Notify, watch};

use super::config::NetConfig;
use super::document::effects::Effects;
use super::document::guard::DocumentGuard;
use super::document::loaded::Loaded;
use super::document::store::StoreHandle;
use super::layer;
use super::link::connection::Link;
use super::status::conflicts::ConflictCounts;
use super::status::join_obstacles::JoinObstacles;
use super::status::readiness::Reason;
use super::status::report::{DrainReport, NodeStatus};
use super::status::totals::Totals;
use crate::proto::activity::Activity;
use crate::proto::machine::Machine;
use crate::proto::readiness::origin::StoreOrigin;
use crate::proto::readiness::state::Standing;
use crate::proto::readiness::status_note::Trust;
use crate::proto::{Config, Now, PeerId, Status};
use crate::store::{DocumentInfo, Store, StoreError};

/// The calls from a node to the layer. The `Hub` implements them, with the layer's state in its field `host`.
#[expect(unused_variables, reason = "the defaults name their arguments")]
pub(crate) trait HostLayer {
    /// The progress of a graceful shutdown.
    type Drain;

    // Startup, in this order.

    /// Reads the layer's tables from the store, and adds their facts to `start.origin`.
    async fn open(settings: layer::Settings, start: Start<'_>) -> Result<layer::State, StoreError>;
    /// Finishes the recovery, before the first link.
    async fn restore(self: &Arc<Self>) {}
    fn spawn_tasks(self: &Arc<Self>) {}

    // Links.

    fn new_link(
        &self,
        peer: &str,
        connection: &quinn::Connection,
        activity: &Arc<Activity>,
    ) -> layer::LinkState;
    fn link_added(&self, link: &Link) {}
    /// Serves the second stream until the connection ends.
    async fn serve(self: Arc<Self>, link: Arc<Link>);
    fn link_removed(&self, link: &Link) {}
    /// Records that a peer has found the store older than the cluster's tombstones.
    fn store_rejected(&self) {}

    // Readiness and status.

    fn standing(&self) -> Standing;
    /// Returns the completeness that the peer has last announced.
    fn peer_trust(&self, link: &Link) -> Option<Trust>;
    /// Updates the standing, and stores it. Returns whether the next review can wait for a change or a tick.
    async fn review_standing(self: &Arc<Self>) -> bool;
    /// Runs once a second.
    fn tick(&self) {}
    /// Returns the layer's part of a health check, and adds the named documents to the root's `status`.
    fn check_health(&self, status: &mut Status) -> Findings;
    /// Adds the named documents to the root's status and conflicts.
    fn sum_documents(&self, status: &mut Status, conflicts: ConflictCounts) -> ConflictCounts {
        conflicts
    }
    /// Fills in the fields about named documents, for the status of `document`.
    fn describe(&self, status: &mut NodeStatus, document: &Loaded) {}

    // Named documents.

    /// Returns whether there are any, in memory or in the store.
    fn has_named_documents(&self) -> bool;
    /// Returns those in memory.
    fn named_documents(&self) -> Vec<DocumentGuard> {
        Vec::new()
    }
    /// Returns one, if it is in memory.
    fn find(&self, name: &str) -> Option<DocumentGuard> {
        None
    }
    /// Performs the actions that the engine of one requests. Its lock is released.
    fn perform(&self, document: &Loaded, effects: &Effects) {}
    fn request(&self, document: &Loaded, need: Need) {}
    /// Returns whether this host and a peer both have access to one.
    fn shares(&self, peer: &str, name: &str) -> bool {
        false
    }
    /// Returns whether the copy of one is known to be complete, which admits validated clients.
    fn is_known_complete(&self, name: &str) -> bool {
        self.standing().is_complete
    }
    /// Returns whether a peer's copy belongs to a deleted document, and disconnects the peer if so. The peer comes with the bytes of its
    /// deletion mark. Returns `None` until its hello: call it under the engine's lock after each of its messages.
    fn reject_deleted_copy(
        &self,
        document: &Loaded,
        engine: (&mut Machine, Now),
        peer: (PeerId, [u8; 12]),
    ) -> Option<bool> {
        Some(false)
    }

    // The store.

    /// Returns the store of a document that the node's own store does not keep.
    fn other_store(&self, name: &str) -> Option<&Arc<StoreHandle>> {
        None
    }
    /// Commits the named documents until the node has `ended`, and notifies `commits` of each commit.
    async fn write_documents(self: &Arc<Self>, commits: &Notify, mut ended: watch::Receiver<bool>) {
        let _ = ended.wait_for(|ended| *ended).await;
    }
    /// Commits the pending deletions.
    async fn write_deletions(self: &Arc<Self>) -> Result<(), StoreError> {
        Ok(())
    }
    /// Does the work that needs the open store after all writers have ended.
    async fn prepare_close(self: &Arc<Self>) {}
    /// Makes the final commits. It blocks.
    fn write_last(&self, store: &mut dyn Store) -> Result<(), StoreError> {
        Ok(())
    }

    // Shutdown, in this order.

    /// Notes the data that the shutdown must deliver, and hands over the escrow rights that hosts share evenly.
    async fn hand_over(self: &Arc<Self>) -> Self::Drain;
    /// Waits until the store and the peers have all named documents and deletions.
    async fn flush(self: &Arc<Self>, drain: &mut Self::Drain) {}
    /// Counts the named documents that still depend on this member. The node sets `is_complete`.
    fn drain_report(self: &Arc<Self>, drain: Self::Drain) -> DrainReport {
        DrainReport::default()
    }
    /// Stores the standing, for the next start. The periodic review may have missed a join that has just finished.
    async fn record_shutdown(self: &Arc<Self>);
    /// Shuts down one named document, while the node goes on. Returns whether its data is safe.
    async fn shutdown_document(&self, document: &Loaded) -> bool {
        true
    }
}

/// The layer's part of a loaded document.
pub(crate) trait DocumentLayer: Default {
    /// Notes an input, an output or an access, each of which may give periodic tasks work.
    fn touch(&self) {}
    fn handle_dropped(&self) {}
    /// Returns whether every peer that has responded grants only read access.
    fn is_read_only(&self) -> bool {
        false
    }
    /// Returns whether a comparison has found the document equal to a peer's, at any time since it was loaded.
    fn was_shared(&self) -> bool {
        false
    }
}

/// The parts of a starting node that the layer needs.
pub(crate) struct Start<'a> {
    pub(crate) config: &'a Config,
    pub(crate) net: &'a NetConfig,
    pub(crate) store: &'a Arc<StoreHandle>,
    /// The named documents in the store.
    pub(crate) documents: BTreeMap<String, DocumentInfo>,
    /// Whether the store has the confirmation of its completeness, which a copy lacks.
    pub(crate) has_confirmation: bool,
    pub(crate) origin: &'a mut StoreOrigin,
}

/// What a caller waits for. The root document always has all its peers, so only a named one must ask.
#[derive(Clone, Copy)]
pub(crate) enum Need {
    /// The writes of all peers, at once.
    Changes,
    /// Acknowledgements of copies.
    Copies,
    /// Data that is queued behind other documents.
    Priority,
    /// Another commit, because the engine was too busy for the result of the last one.
    Commit,
}

/// The layer's part of a health check.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) problems: Vec<Reason>,
    /// How far the named documents are behind.
    pub(crate) progress: Option<Reason>,
    /// The members that a join waits for, apart from addresses.
    pub(crate) obstacles: JoinObstacles,
    pub(crate) totals: Totals,
    /// The documents that contain an incomplete state transfer.
    pub(crate) partial: Vec<String>,
    /// The documents whose exchange has failed.
    pub(crate) not_received: Vec<String>,
}
