//! Implements the [seam](crate::net::seam), through which the node reaches its named documents.

use std::sync::Arc;

use tokio::sync::{Notify, watch};

pub(crate) use super::document::state::DocumentState;
pub(crate) use super::hub::State;
use super::link::substreams::Substreams;
use super::tasks::persist::{deletions, named};
use super::tasks::shutdown::{self, Shutdown};
pub(crate) use super::tasks::startup::Settings;
use super::tasks::{count_conflicts, keepers, named_stream, readiness, startup, status};
use crate::host::proto::deletion::DeletionMark;
use crate::host::proto::multidoc::policy;
use crate::host::proto::replica_hosts::completeness::Completeness;
use crate::host::proto::replica_hosts::context::HostContext;
use crate::host::proto::replica_hosts::review;
use crate::net::document::effects::{Effects, Urgency};
use crate::net::document::guard::DocumentGuard;
use crate::net::document::loaded::Loaded;
use crate::net::document::store::{StoreHandle, is_volatile};
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::seam::{Findings, HostLayer, Need, Start};
use crate::net::status::conflicts::ConflictCounts;
use crate::net::status::report::{DrainReport, NodeStatus};
use crate::proto::activity::Activity;
use crate::proto::machine::Machine;
use crate::proto::readiness::state::Standing;
use crate::proto::readiness::status_note::Trust;
use crate::proto::{Now, PeerId, Status};
use crate::store::{Store, StoreError};

pub(crate) type LinkState = Arc<Substreams>;

impl HostLayer for Hub {
    type Drain = Shutdown;

    async fn open(settings: Settings, start: Start<'_>) -> Result<State, StoreError> {
        startup::open(settings, start).await
    }

    async fn restore(self: &Arc<Self>) {
        startup::restore(self).await;
    }

    fn spawn_tasks(self: &Arc<Self>) {
        startup::spawn_tasks(self);
    }

    fn new_link(&self, peer: &str, connection: &quinn::Connection, activity: &Arc<Activity>) -> LinkState {
        let substreams = Substreams::new(peer, connection, self.host.keeps_all, self.max_frame);
        substreams.mux().activity = activity.clone();
        substreams
    }

    fn link_added(&self, link: &Link) {
        self.resume_backlog(link);
    }

    async fn serve(self: Arc<Self>, link: Arc<Link>) {
        named_stream::exchange(self, link).await;
    }

    fn link_removed(&self, link: &Link) {
        self.end_substreams(link);
    }

    fn store_rejected(&self) {
        HostContext::completeness(&mut &*self, Completeness::mark_rejected);
    }

    fn standing(&self) -> Standing {
        let ours = self.host.placement.completeness.read();
        Standing {
            is_new: ours.bootstrap.is_new(),
            lacks_donor: ours.lacks_donor(),
            is_complete: ours.is_complete(),
            keeps_all: ours.keeps_all,
            started_empty: ours.bootstrap.started_empty(),
        }
    }

    fn peer_trust(&self, link: &Link) -> Option<Trust> {
        link.named.mux().notes.status.as_ref().map(|(theirs, _)| theirs.trust.clone())
    }

    async fn review_standing(self: &Arc<Self>) -> bool {
        keepers::review(self).await
    }

    fn tick(&self) {
        let resumed = review::tick(&mut &*self);
        self.each_link(|link| {
            policy::tick(&mut self.link_context(link));
            policy::renew_comparison(&mut self.link_context(link), resumed);
        });
        self.store_lags();
    }

    fn check_health(&self, status: &mut Status) -> Findings {
        readiness::check_health(self, status)
    }

    fn sum_documents(&self, status: &mut Status, conflicts: ConflictCounts) -> ConflictCounts {
        status::sum_documents(self, status, conflicts)
    }

    fn describe(&self, status: &mut NodeStatus, document: &Loaded) {
        status::describe(self, status, document);
    }

    fn has_named_documents(&self) -> bool {
        self.host.documents.len() > 0
    }

    fn named_documents(&self) -> Vec<DocumentGuard> {
        self.host.documents.loaded()
    }

    fn find(&self, name: &str) -> Option<DocumentGuard> {
        self.host.documents.find(&Hub::key_of(self, name))
    }

    fn perform(&self, document: &Loaded, effects: &Effects) {
        document.perform_named(self, effects);
    }

    fn request(&self, document: &Loaded, need: Need) {
        match need {
            Need::Changes => self.open_substreams_once(document),
            Need::Copies => self.open_substreams_to_replicate(&document.name),
            Need::Priority => self.expedite(&document.name),
            Need::Commit => self.host.dirty.add(document, Urgency::Urgent),
        }
    }

    fn shares(&self, peer: &str, name: &str) -> bool {
        self.may_see(peer, name) && self.holds(name)
    }

    fn is_known_complete(&self, name: &str) -> bool {
        let is_complete = || {
            let completeness = self.host.placement.completeness.read();
            completeness.is_complete() && (name.is_empty() || completeness.is_complete_for(name))
        };
        if is_complete() {
            return true;
        }
        // The cached state may be stale, so re-evaluate it before giving up.
        self.review();
        is_complete()
    }

    fn reject_deleted_copy(
        &self,
        document: &Loaded,
        engine: (&mut Machine, Now),
        (peer, mark): (PeerId, [u8; 12]),
    ) -> Option<bool> {
        document.reject_deleted_copy(self, engine, (peer, DeletionMark::from_bytes(mark)))
    }

    fn other_store(&self, name: &str) -> Option<&Arc<StoreHandle>> {
        is_volatile(name).then_some(&self.host.volatile_store)
    }

    async fn write_documents(self: &Arc<Self>, commits: &Notify, ended: watch::Receiver<bool>) {
        named::run(self, commits, ended).await;
    }

    async fn write_deletions(self: &Arc<Self>) -> Result<(), StoreError> {
        deletions::write(self).await
    }

    async fn prepare_close(self: &Arc<Self>) {
        count_conflicts::save_all(self).await;
        deletions::shrink(self).await;
    }

    fn write_last(&self, store: &mut dyn Store) -> Result<(), StoreError> {
        named::write_last(self, store)
    }

    async fn hand_over(self: &Arc<Self>) -> Shutdown {
        Shutdown::hand_over(self).await
    }

    async fn flush(self: &Arc<Self>, drain: &mut Shutdown) {
        drain.flush(self).await;
    }

    fn drain_report(self: &Arc<Self>, drain: Shutdown) -> DrainReport {
        drain.report(self)
    }

    async fn record_shutdown(self: &Arc<Self>) {
        shutdown::record(self).await;
    }

    async fn shutdown_document(&self, document: &Loaded) -> bool {
        shutdown::document(self, document).await
    }
}
