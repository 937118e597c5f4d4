//! Opens, loads and forgets named documents.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::persist::deletions;
use crate::host::net::document::factory::{DocumentFactory, Entry};
use crate::host::net::error::OpenError;
use crate::host::proto::multidoc::eviction::{Capacity, admit, is_full_for_peers, named_config};
use crate::host::proto::multidoc::mux::{CloseReason, MAX_NAME, SubstreamParams};
use crate::host::proto::replica_hosts::lookup::is_awaited;
use crate::net::document::effects::Urgency;
use crate::net::document::guard::DocumentGuard;
use crate::net::document::store::is_volatile;
use crate::net::document::typed::AnyDocument;
use crate::net::env;
use crate::net::env::BoxFuture;
use crate::net::error::NodeError;
use crate::net::hub::Hub;
use crate::net::seam::HostLayer;
use crate::net::status::store_health::Health;
use crate::net::tasks::timers;
use crate::proto::RecoverError;
use crate::proto::drain::is_received;
use crate::proto::machine::Machine;
use crate::proto::machine::named_documents::unloading::ParkedWriter;
use crate::proto::names::Key;
use crate::store::{MemoryStore, Store, StoreError, StoreFault, inherit};

/// Opens a document, or returns the open one. If `as_draft` is set, a new document is a draft.
#[inline(never)]
pub(crate) fn open<'a>(
    hub: &'a Arc<Hub>,
    name: &'a str,
    make: DocumentFactory,
    as_draft: bool,
) -> BoxFuture<'a, Result<Opened, OpenError>> {
    hub.boxed(async move {
        check_name(name)?;
        hub.check_running()?;
        if hub.host.evicts_members {
            return Err(OpenError::EvictsMembers);
        }
        if !hub.store_of(name).supports_named {
            return Err(OpenError::OneDocument { place: hub.store_of(name).place.clone() });
        }
        if let Some(document) = find_open(hub, name) {
            return Ok(document);
        }
        let loading = hub.host.documents.loading.lock().await;
        // Check again, because another task may have loaded the document while this one waited for the lock.
        if let Some(document) = find_open(hub, name) {
            return Ok(document);
        }
        if !hub.holds(name) && !hub.host.documents.contains(&hub.key_of(name)) {
            return Err(OpenError::Elsewhere { name: name.to_owned() });
        }
        check_room(hub, name)?;
        unload_untyped(hub, name).await?;
        let is_draft = as_draft && !hub.host.documents.contains(&hub.key_of(name));
        let _in_use = load(hub, name, (make, false), is_draft).await?;
        let document = find_open(hub, name).ok_or(OpenError::Host(NodeError::Stopped))?;
        drop(loading);
        Ok(document)
    })
}

/// Refuses to load a document while the store fails and the memory budget is used up. Unstored documents cannot be evicted,
/// so memory would grow until the process is killed, and all their writes would be lost.
fn check_room(hub: &Hub, name: &str) -> Result<(), OpenError> {
    let budget = hub.net.awake_bytes;
    // Stored documents get more room, so that reads continue after new documents have used up the budget.
    let limit = if hub.host.documents.contains(&hub.key_of(name)) {
        budget.saturating_add(budget / 4)
    } else {
        budget
    };
    if hub.host.documents.bytes() <= limit || is_volatile(name) {
        return Ok(());
    }
    match hub.store_health.health() {
        Health::StoreFailing { error, .. } => Err(OpenError::Store(error)),
        Health::Healthy => Ok(()),
    }
}

pub(super) fn check_name(name: &str) -> Result<(), OpenError> {
    if name.is_empty() || name.len() > MAX_NAME { Err(OpenError::Name { len: name.len() }) } else { Ok(()) }
}

/// Returns a document that is loaded with its type.
fn find_open(hub: &Hub, name: &str) -> Option<Opened> {
    let (guard, typed) = hub.host.documents.find_typed(&hub.key_of(name))?;
    if guard.is_deletion_pending() {
        // The caller then takes the loading lock, which waits for the deletion to finish.
        return None;
    }
    guard.reopen(hub);
    Some((guard, typed))
}

/// Evicts a document that is loaded untyped, so that it can be reloaded with its type.
async fn unload_untyped(hub: &Hub, name: &str) -> Result<(), OpenError> {
    if !hub.host.documents.is_untyped(&hub.key_of(name)) {
        return Ok(());
    }
    let key = hub.key_of(name);
    let started_at = env::instant();
    while let Some(document) = hub.find(name) {
        let state = document.read(Machine::state_hash);
        hub.each_link(|link| hub.release(link, name, CloseReason::Idle(state)));
        document.input(hub, |engine, now| engine.flush_store(&engine.token(), now));
        hub.host.dirty.add(&document, Urgency::Urgent);
        hub.track(&document);
        drop(document);
        if hub.host.documents.evict(&key) {
            break;
        }
        if started_at.elapsed() > hub.net.drain_timeout {
            let reason =
                "timed out, because the document is still replicating or not durable yet; open it again"
                    .to_owned();
            let fault = StoreFault::Disk { kind: ErrorKind::TimedOut, reason };
            return Err(OpenError::Store(StoreError::new(&*hub.store_of(name).place, fault)));
        }
        sleep(Duration::from_millis(2)).await;
    }
    Ok(())
}

/// Returns a document, loading it if it is evicted. A host that keeps all documents also creates those that a peer
/// opens. `is_wanted` is evaluated under the loading lock, so it cannot race with a deletion.
///
/// # Errors
/// The close reason to send to the peer, if this host lacks the document or the memory for it.
pub(crate) async fn find_or_load(
    hub: &Arc<Hub>,
    name: &str,
    peer_params: SubstreamParams,
    is_wanted: impl FnOnce() -> bool,
) -> Result<DocumentGuard, CloseReason<'static>> {
    if let Some(document) = hub.find(name) {
        return Ok(document);
    }
    let _loading = hub.host.documents.loading.lock().await;
    if let Some(document) = hub.find(name) {
        return Ok(document);
    }
    if !is_wanted() {
        return Err(CloseReason::Later);
    }
    let key = hub.key_of(name);
    let keeps_all = hub.host.keeps_all && hub.holds(name);
    let is_full = is_full_for_peers(hub.host.documents.bytes(), hub.net.awake_bytes, || {
        hub.host.documents.bytes_for_peers()
    }) && !is_awaited(&mut &**hub, name);
    let capacity = Capacity { keeps_all, documents: hub.host.documents.len(), is_full };
    admit(hub.host.documents.contains(&key), capacity)?;
    load_any(hub, name, peer_params.is_struct).await.map_err(|error| {
        hub.log_not_loaded(name, &error);
        CloseReason::Absent
    })
}

/// Loads a document, typed if possible. `is_struct` is used only for a new document. The caller must hold the loading
/// lock.
pub(super) async fn load_any(
    hub: &Arc<Hub>,
    name: &str,
    is_struct: bool,
) -> Result<DocumentGuard, OpenError> {
    let key = hub.key_of(name);
    let attempt = || {
        load(
            hub,
            name,
            (hub.host.documents.factory_for(&key, is_struct), hub.host.documents.assumes_type()),
            false,
        )
    };
    match attempt().await {
        // The data may not match the assumed type, so retry once untyped.
        Err(OpenError::Recover { .. }) if hub.host.documents.record_type_mismatch(key) => attempt().await,
        loaded => loaded,
    }
}

/// Loads a document that is not in memory. It is empty if the store does not have it.
async fn load(
    hub: &Arc<Hub>,
    name: &str,
    (make, is_assumed): (DocumentFactory, bool),
    is_draft: bool,
) -> Result<DocumentGuard, OpenError> {
    let key = hub.key_of(name);
    let config = hub.read(|engine| named_config(engine.config()));
    let entry = make(name, config, hub.now()).map_err(|error| recover_error(name, error.into()))?;
    entry.loaded.named.weight.is_hot.store(hub.host.documents.was_just_evicted(&key), Ordering::Relaxed);
    let parked = hub.host.documents.take_parked(&key);
    let entry = if needs_store(hub, &key, &entry) {
        let task_hub = hub.clone();
        let load = move |store: &mut dyn Store| recover(&task_hub, &entry, store, parked).map(|()| entry);
        hub.store_of(name).with(load).await.unwrap_or(Err(OpenError::Host(NodeError::Stopped)))?
    } else {
        recover(hub, &entry, &mut MemoryStore::default(), parked).map(|()| entry)?
    };
    *entry.loaded.named.tracked_updates.lock() = entry.loaded.read(|engine| engine.vector().len());
    timers::start(hub, &entry.loaded, Arc::downgrade(&entry.typed));
    entry.loaded.waits.blocks_in_place.store(hub.net.block_in_place, Ordering::Relaxed);
    entry.loaded.named.is_type_assumed.store(is_assumed, Ordering::Relaxed);
    entry.loaded.named.is_draft.store(is_draft, Ordering::Release);
    let document = DocumentGuard::new(entry.loaded.clone());
    hub.host.documents.insert(key, entry);
    if hub.reclaims_rights.load(Ordering::SeqCst) {
        document.input(hub, |engine, now| engine.escrow_mut().reclaim_rights(now));
    }
    if document.read(|engine| engine.escrow().moves_rights()) {
        document.input(hub, |engine, now| engine.escrow_mut().count_stranded(now));
    }
    if hub.is_stopped() && document.read(|engine| engine.escrow().may_have_stock()) {
        document.input(hub, |engine, now| engine.escrow_mut().begin_shutdown(now));
    }
    hub.host.documents_changed.notify_one();
    Ok(document)
}

/// Returns whether the store may have data for a document, or must record this incarnation for it. Otherwise loading
/// skips the store, and need not wait for a running commit.
fn needs_store(hub: &Hub, key: &Key, entry: &Entry) -> bool {
    hub.host.documents.contains(key)
        || hub.host.documents.has_forgotten.load(Ordering::SeqCst)
        || hub.host.tombstones.lock().contains(key)
        || entry.loaded.read(Machine::has_rights)
}

/// Removes a document without handles. Returns whether the host had it.
#[inline(never)]
pub(crate) fn forget<'a>(hub: &'a Arc<Hub>, name: &'a str) -> BoxFuture<'a, Result<bool, OpenError>> {
    hub.boxed(async move {
        hub.check_running()?;
        give_up_rights(hub, name).await?;
        let key = hub.key_of(name);
        let _loading = hub.host.documents.loading.lock().await;
        let existed = hub.host.documents.remove(&key).ok_or(OpenError::InUse { name: name.to_owned() })?;
        hub.host.documents.has_forgotten.store(true, Ordering::SeqCst);
        hub.stop_replicating(name);
        let owned_name = name.to_owned();
        match hub.store_of(name).with(move |store| store.forget_document(&owned_name)).await {
            Some(Err(error)) => Err(OpenError::Store(error)),
            _ => Ok(existed),
        }
    })
}

/// Transfers this host's escrow rights in a document to a peer, before the document is forgotten.
async fn give_up_rights(hub: &Arc<Hub>, name: &str) -> Result<(), OpenError> {
    let holds_rights = || OpenError::HoldsRights { name: name.to_owned() };
    if hub.state_hash_of(name).is_none() {
        return Ok(());
    }
    let Ok(document) = find_or_load(hub, name, SubstreamParams::default(), || true).await else {
        return Ok(());
    };
    if document.has_handles() {
        return Err(OpenError::InUse { name: name.to_owned() });
    }
    if hub.host.documents.is_untyped(&hub.key_of(name)) {
        return if has_untyped_rights(hub, name).await { Err(holds_rights()) } else { Ok(()) };
    }
    hub.open_substreams(name);
    // Without `move_rights`, the program transfers them itself, and only this copy may have that update.
    let has_manual_rights = |engine: &Machine| {
        let is_shared = engine.has_rights() && !engine.other_members().is_empty();
        is_shared && (engine.escrow().holds_rights() || engine.undelivered_writes() > 0)
    };
    let is_moving = document.input(hub, |engine, now| engine.escrow_mut().relinquish_rights(now));
    if !is_moving && !document.read(has_manual_rights) {
        return Ok(());
    }
    // An engine is also settled if its last peer is gone, which need not have the transfer.
    let is_transferred =
        |engine: &Machine| !engine.escrow().holds_rights() && engine.is_settled() && is_received(engine);
    if document.wait(hub, hub.net.drain_timeout, is_transferred).await? {
        return Ok(());
    }
    document.input(hub, |engine, now| engine.cancel_leave(now));
    Err(holds_rights())
}

/// Returns whether this host may hold escrow rights in a document that is loaded untyped.
pub(super) async fn has_untyped_rights(hub: &Hub, name: &str) -> bool {
    if !hub.host.documents.is_untyped(&hub.key_of(name)) {
        return false;
    }
    // Only documents with escrow rights have a list of incarnations.
    let owned_name = name.to_owned();
    let starts = hub.store_of(name).with(move |store| store.begin_start(&owned_name, &[])).await;
    matches!(starts, Some(Ok(Some(starts))) if !starts.is_empty())
}

fn recover_error(name: &str, error: RecoverError) -> OpenError {
    OpenError::Recover { name: name.to_owned(), error }
}

/// Loads a document's content into its new engine. Resumes the parked writer if possible, and otherwise inherits the
/// escrow rights of earlier incarnations.
fn recover(
    hub: &Hub,
    entry: &Entry,
    store: &mut dyn Store,
    parked: Option<ParkedWriter>,
) -> Result<(), OpenError> {
    let name = entry.loaded.name.as_str();
    let is_struct = entry.loaded.is_struct;
    let is_untyped = entry.is_untyped;
    deletions::remove_predecessor(hub, store, name).map_err(OpenError::Store)?;
    let engine: &mut Machine = &mut *entry.loaded.engine.write();
    let stored = store.load_document(name).map_err(OpenError::Store)?;
    let now = hub.now();
    let members = store.document_members(name).map_err(OpenError::Store)?;
    let recovered = engine.recover_from(now, stored);
    let recovered = recovered.and_then(|()| engine.keep_roster(&hub.name, &members, is_untyped, now));
    recovered.map_err(|error| recover_error(name, error))?;
    if hub.store_of(name).is_volatile {
        engine.assume_volatile();
    }
    let resumes = parked.is_some_and(|parked| engine.resume(parked));
    if !resumes && let Err(error) = inherit(engine, store, (name, is_struct), now) {
        hub.log_id_not_stored(name, &error);
    }
    Ok(())
}

/// A loaded document with its type, and the guard that keeps it loaded.
pub(crate) type Opened = (DocumentGuard, Arc<dyn AnyDocument>);
