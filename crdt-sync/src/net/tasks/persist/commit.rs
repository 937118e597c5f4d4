//! Runs one commit: builds its batches, reports the result to the engines, and updates the store's health.

use std::sync::Arc;
use std::time::Duration;

use crate::net::document::guard::DocumentGuard;
use crate::net::document::loaded::{Loaded, WriteLock};
use crate::net::document::store::{is_volatile, panic_error};
use crate::net::hub::Hub;
use crate::net::seam::{HostLayer, Need};
use crate::net::status::notice::Notice;
use crate::net::status::store_health::Health;
use crate::net::status::warnings::Warning;
use crate::proto::Batch;
use crate::proto::backoff::Backoff;
use crate::proto::machine::Machine;
use crate::store::{Store, StoreError, inherit};

/// The backoff between attempts to write to a failing store.
pub(crate) const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));

/// A long write holds a named document's lock. The store serves other documents meanwhile.
pub(crate) struct Busy;

/// Locks an engine for the store. Waits for a long write only for the root, or during the host's final commits.
fn lock<'a>(hub: &Hub, document: &'a Loaded) -> Result<WriteLock<'a>, Busy> {
    match document.write_lock_unless_busy() {
        Some(engine) => Ok(engine),
        None if document.is_root() || *hub.ended().borrow() => Ok(document.write_lock(&document.engine)),
        None => Err(Busy),
    }
}

/// Returns a document's next batch, with the state hash if that batch completes the stored state, or else 0. Releases
/// the engine's lock between the pieces of a snapshot.
pub(crate) async fn next_batch(hub: &Arc<Hub>, document: &Arc<Loaded>) -> Result<Option<(Batch, u64)>, Busy> {
    let deferred = document.deferred_commit_result.lock().take();
    if let Some(is_written) = deferred {
        report_result(hub, document, is_written)?;
        if is_written && !is_volatile(&document.name) {
            update_health(hub, None);
        }
    }
    if Machine::escrow(&*lock(hub, document)?).needs_id_registration() {
        record_incarnation(hub, document).await?;
    }
    let is_roster_only = document.is_root() && !hub.has_root;
    let first = document.output_locked(hub, lock(hub, document)?, |engine, _| {
        let batch = if is_roster_only { engine.poll_roster() } else { engine.poll_persist() };
        Some((batch?, hash_to_store(document, engine)))
    });
    let Some((mut batch, mut state)) = first else { return Ok(None) };
    // If a long change begins, the next batch gets the remaining pieces.
    let mut extend = |engine: &mut Machine, _| {
        let more = engine.extend_persist(&mut batch);
        state = hash_to_store(document, engine);
        more
    };
    while lock(hub, document).is_ok_and(|engine| document.output_locked(hub, engine, &mut extend)) {
        tokio::task::coop::consume_budget().await;
    }
    Ok(Some((batch, state)))
}

/// Returns the state hash that is stored with the current batch, or 0. The root has none.
fn hash_to_store(document: &Loaded, engine: &mut Machine) -> u64 {
    if document.is_root() { 0 } else { engine.hash_in_flight().unwrap_or(0) }
}

/// Records this incarnation in the store, for a document that has just acquired escrow rights.
async fn record_incarnation(hub: &Arc<Hub>, document: &Arc<Loaded>) -> Result<(), Busy> {
    let task_hub = hub.clone();
    let loaded = document.clone();
    let record = move |store: &mut dyn Store| {
        let engine = lock(&task_hub, &loaded)?;
        Ok(loaded.input_locked(&task_hub, engine, |engine, now| {
            inherit(engine, store, (&loaded.name, loaded.is_struct), now)
        }))
    };
    if let Some(Err(error)) = hub.store_of(&document.name).with(record).await.transpose()? {
        hub.log_id_not_stored(&document.name, &error);
    }
    Ok(())
}

/// Passes a commit's result to an engine. If the engine is busy, the result is deferred until its next batch.
fn report_result(hub: &Hub, document: &Loaded, is_written: bool) -> Result<(), Busy> {
    let Ok(engine) = lock(hub, document) else {
        *document.deferred_commit_result.lock() = Some(is_written);
        return Err(Busy);
    };
    document.input_locked(hub, engine, |engine, now| {
        if is_written { engine.persisted(now) } else { engine.persist_failed(now) }
    });
    Ok(())
}

/// Runs a commit for documents of one store, and passes the result to their engines.
pub(crate) async fn commit(
    hub: &Arc<Hub>,
    documents: Vec<DocumentGuard>,
    write: impl FnOnce(&mut dyn Store) -> Result<(), StoreError> + Send + 'static,
) -> Result<(), StoreError> {
    let Some(first) = documents.first() else { return Ok(()) };
    let store = hub.store_of(&first.name);
    let is_persistent = !is_volatile(&first.name);
    let is_root = first.is_root();
    let task_hub = hub.clone();
    // Notify the engines from the store's thread, which saves a waiting caller one wake-up.
    let write = move |store: &mut dyn Store| {
        let result = write(store);
        for document in documents {
            if report_result(&task_hub, &document, result.is_ok()).is_err() {
                task_hub.request(&document, Need::Commit);
            }
        }
        result
    };
    hub.store_health.set_writing(is_root, is_persistent);
    let result = store.with(write).await;
    // A runtime shutdown cancels the commit. That is not a store failure, and `close` retries the batch.
    let is_cancelled = result.is_none() && *hub.ended().borrow();
    let result = result.unwrap_or_else(|| Err(panic_error(&store.place)));
    hub.store_health.set_writing(is_root, false);
    if is_persistent && !is_cancelled {
        update_health(hub, result.clone().err());
    }
    result
}

/// Updates the store's health. The store counts as failing until it has all data that was pending at the last failure,
/// because a full disk can still accept a small commit.
pub(crate) fn update_health(hub: &Hub, failure: Option<StoreError>) {
    let mut pending = hub.store_health.awaiting_recovery.lock();
    // A success may be reported late and predate the data loss, so only a fresh check of the store clears the loss.
    if failure.is_none() && hub.store_health.has_lost_data() {
        hub.store_health.recheck.notify_one();
        return;
    }
    if failure.is_some() {
        let documents = hub.loaded();
        let unstored = documents.iter().filter(|document| !is_volatile(&document.name));
        *pending = unstored.map(|document| (document.name.clone(), document.read(Machine::token))).collect();
    } else {
        pending.retain(|(name, token)| {
            let lacks = |engine: &Machine| engine.durable().is_some() && !engine.covers_durably(token);
            if name.is_empty() {
                hub.read(|engine| lacks(engine) || !engine.is_roster_stored())
            } else {
                hub.find(name).is_some_and(|document| document.read(lacks))
            }
        });
    }
    if failure.is_some() || pending.is_empty() {
        publish_health(hub, failure);
    }
}

/// Logs a change of the store's health, and notifies subscribers.
fn publish_health(hub: &Hub, failure: Option<StoreError>) {
    if !hub.store_health.set(failure) {
        return;
    }
    let health = hub.store_health.health();
    match &health {
        Health::StoreFailing { error, .. } => {
            // A disk that is nearly full can fail each second commit.
            if let Some(count) = hub.warnings.admit(Warning::StoreFailing, error.to_string()) {
                tracing::error!(%error, count, "store failing, writes are not durable");
            }
        }
        Health::Healthy => tracing::info!("the store works again"),
    }
    hub.notify(&Notice::Health(health));
}
