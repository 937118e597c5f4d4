//! Writes tombstones to the store, and removes deleted documents from it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::net::document::store::{is_volatile, panic_error};
use crate::net::hub::Hub;
use crate::net::status::warnings::Warning;
use crate::net::tasks::persist::commit::update_health;
use crate::store::{Store, StoreError};

/// Commits all pending deletions. Concurrent calls share a transaction.
pub(crate) async fn write(hub: &Arc<Hub>) -> Result<(), StoreError> {
    let _guard = hub.host.tombstones.commit_lock.lock().await;
    let is_saved = hub.host.tombstones.unsaved().tombstones.is_empty();
    if is_saved && hub.host.tombstones.batches_in_flight.load(Ordering::SeqCst) == 0 {
        return Ok(());
    }
    let task_hub = hub.clone();
    let written = hub.store_handle.with(move |store| commit(&task_hub, store)).await;
    let written = written.unwrap_or_else(|| Err(panic_error(&hub.store_handle.place)));
    update_health(hub, written.clone().err());
    written
}

/// Removes a deleted document from its store before a new document with the same name is loaded.
pub(crate) fn remove_predecessor(hub: &Hub, store: &mut dyn Store, name: &str) -> Result<(), StoreError> {
    if is_volatile(name) {
        // The deletion may have been cancelled before it removed the content.
        let is_new = !hub.host.documents.contains(&hub.key_of(name));
        return if is_new { store.forget_document(name) } else { Ok(()) };
    }
    let is_waiting = hub.host.tombstones.unsaved().documents.contains(name);
    if is_waiting { commit(hub, store) } else { Ok(()) }
}

/// Reclaims the disk space of deleted documents.
pub(crate) async fn shrink(hub: &Hub) {
    if hub.host.tombstones.removed.load(Ordering::Relaxed) > 0
        && let Some(Err(error)) = hub.store_handle.with(|store| store.shrink()).await
        && let Some(count) = hub.warnings.admit(Warning::StoreNotCompacted, ())
    {
        tracing::warn!(%error, count, hint = "check the disk; no data is lost", "store not compacted");
    }
}

/// Commits the pending deletions, and requeues them on failure. It blocks.
pub(crate) fn commit(hub: &Hub, store: &mut dyn Store) -> Result<(), StoreError> {
    let tombstones = &hub.host.tombstones;
    tombstones.batches_in_flight.fetch_add(1, Ordering::SeqCst);
    let mut batch = std::mem::take(&mut *tombstones.unsaved());
    let written = if batch.tombstones.is_empty() { Ok(()) } else { store.commit_deletions(&batch) };
    if written.is_ok() {
        tombstones.removed.fetch_add(batch.documents.len() as u64, Ordering::Relaxed);
    } else {
        // Rows queued during the commit are newer, so they override those of the failed batch.
        let mut unsaved = tombstones.unsaved();
        batch.tombstones.append(&mut unsaved.tombstones);
        batch.documents.append(&mut unsaved.documents);
        batch.deadlines.append(&mut unsaved.deadlines);
        *unsaved = batch;
        drop(unsaved);
        hub.host.dirty.wake();
    }
    tombstones.batches_in_flight.fetch_sub(1, Ordering::SeqCst);
    written
}
