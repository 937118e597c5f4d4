//! Recovers the tables of a host from its store, and spawns its tasks.

use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use super::count_conflicts::{count_conflicts, restore_summaries};
use super::{evict, expiry, handover, stock};
use crate::host::net::document::access::AccessRule;
use crate::host::net::document::dirty::DirtySet;
use crate::host::net::document::factory::{DocumentFactory, ValueCheck};
use crate::host::net::document::placed::PlacementState;
use crate::host::net::document::registry::Documents;
use crate::host::net::document::summary::Summaries;
use crate::host::net::document::tombstones::SharedTombstones;
use crate::host::net::hub::State;
use crate::host::proto::deletion::Tombstones;
use crate::host::proto::placement::Placement;
use crate::host::proto::replica_hosts::completeness::{Completeness, Startup};
use crate::host::proto::tasks::links::ReviewTask;
use crate::net::document::store::StoreHandle;
use crate::net::hub::{Hub, spawn};
use crate::net::seam::Start;
use crate::proto::readiness::origin::StoreOrigin;
use crate::store::StoreError;

/// The settings that only a `HostBuilder` changes.
#[derive(Default)]
pub(crate) struct Settings {
    pub(crate) keeps_all: bool,
    /// The type for documents that only peers open, and whether it is a struct.
    pub(crate) kept_type: Option<(DocumentFactory, bool)>,
    pub(crate) decides_creations: bool,
    pub(crate) assumed_type: Option<Summaries>,
    pub(crate) access: Option<AccessRule>,
    pub(crate) placement: Placement,
    pub(crate) value_check: Option<ValueCheck>,
}

pub(crate) async fn open(settings: Settings, start: Start<'_>) -> Result<State, StoreError> {
    let Start { config, net, store, documents: stored, has_confirmation, origin } = start;
    let (tombstones, history) = SharedTombstones::open(store, net.keep_tombstones).await?;
    add_host_record(origin, &mut tombstones.lock(), has_confirmation);
    // Members that both use a document may have no link to each other.
    let keeps_all = settings.keeps_all || config.few_links && store.supports_named;
    let completeness = Completeness::new(Startup {
        name: &config.name,
        keeps_all,
        few_links: config.few_links,
        has_fixed_peers: !net.dial_members,
        decides_creations: settings.decides_creations,
        placement: settings.placement,
        history: tombstones.lock().is_enabled().then_some(&history),
        origin: *origin,
    });
    let mut review = ReviewTask::default();
    review.is_confirmed = completeness.is_complete();
    let documents = Documents::default();
    documents.register_stored(&config.cluster, stored, settings.assumed_type.is_some());
    documents.set_assumed_type(settings.kept_type, settings.value_check);
    if let Some(summaries) = settings.assumed_type {
        documents.summaries.get_or_init(|| summaries);
    }
    Ok(State {
        documents,
        documents_changed: Notify::new(),
        dirty: DirtySet::default(),
        tombstones,
        volatile_store: StoreHandle::in_memory(),
        keeps_all,
        evicts_members: config.evict_after.is_some(),
        access: settings.access,
        placement: PlacementState {
            completeness: RwLock::new(completeness),
            stored_history: Mutex::new(history),
            review: Mutex::new((review, true)),
            ..PlacementState::default()
        },
        creations: tokio::sync::RwLock::default(),
        incoming_calls: Mutex::default(),
        offline_backlogs: Mutex::default(),
    })
}

/// Adds the facts that the host record has about earlier incarnations.
fn add_host_record(origin: &mut StoreOrigin, tombstones: &mut Tombstones, has_confirmation: bool) {
    let record = tombstones.host_record_mut();
    origin.is_confirmed |= has_confirmation && record.was_complete() && !origin.is_empty;
    if origin.is_confirmed {
        record.mark_complete();
    }
    origin.was_confirmed = record.was_complete();
    origin.is_joining = record.is_joining();
}

/// Restores the conflict counts, and the lag of the peers.
pub(crate) async fn restore(hub: &Arc<Hub>) {
    if let Some(summaries) = hub.host.documents.summaries.get() {
        restore_summaries(hub).await;
        spawn(hub, count_conflicts(hub.clone(), summaries.make));
    }
    hub.restore_lags();
}

pub(crate) fn spawn_tasks(hub: &Arc<Hub>) {
    spawn(hub, evict::sweep(hub.clone()));
    if hub.store_handle.is_configured {
        spawn(hub, stock::review(hub.clone()));
    }
    spawn(hub, expiry::run(hub.clone()));
    let history = std::mem::take(&mut *hub.host.placement.stored_history.lock());
    spawn(hub, handover::run(hub.clone(), history));
}
