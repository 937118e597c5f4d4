//! One commit: its batches, its result for the engines, and the health of the store.

use std::sync::Arc;
use std::time::Duration;

use crate::net::document::loaded::Loaded;
use crate::net::document::registry::DocumentGuard;
use crate::net::document::store::{is_volatile, panicked};
use crate::net::hub::Hub;
use crate::net::status::notice::Notice;
use crate::net::status::store_health::Health;
use crate::proto::{Backoff, Batch, Machine};
use crate::store::{Store, StoreError, inherit};

/// The pauses between attempts to write to a failing store.
pub(super) const PAUSES: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));

/// Returns the next batch of a document, and its state hash if the store then has everything, or 0. Releases the engine's
/// lock between two pieces of a state.
pub(super) async fn next_batch(hub: &Arc<Hub>, document: &Arc<Loaded>) -> Option<(Batch, u64)> {
    if document.read(Machine::needs_listing) {
        list_start(hub, document).await;
    }
    let is_roster_only = document.is_root() && !hub.has_root;
    let hash =
        |engine: &mut Machine| if document.is_root() { 0 } else { engine.hash_in_flight().unwrap_or(0) };
    let (mut batch, mut state) = document.output(hub, |engine, _| {
        let batch = if is_roster_only { engine.poll_roster() } else { engine.poll_persist() };
        Some((batch?, hash(engine)))
    })?;
    while document.output(hub, |engine, _| {
        let more = engine.extend_persist(&mut batch);
        state = hash(engine);
        more
    }) {
        tokio::task::coop::consume_budget().await;
    }
    Some((batch, state))
}

/// Lists this start in the store, for a document that has got its first rights.
async fn list_start(hub: &Arc<Hub>, document: &Arc<Loaded>) {
    let (here, loaded) = (hub.clone(), document.clone());
    let list = move |store: &mut dyn Store| {
        loaded.input(&here, |engine, now| inherit(engine, store, (&loaded.name, loaded.is_struct), now))
    };
    if let Some(Err(error)) = hub.store_of(&document.name).with(list).await {
        tracing::warn!(document = document.name, %error, "replica id not stored, rights of earlier starts not taken over");
    }
}

/// Runs a commit for documents of one store, and tells their engines the result.
pub(super) async fn commit(
    hub: &Arc<Hub>,
    documents: Vec<DocumentGuard>,
    write: impl FnOnce(&mut dyn Store) -> Result<(), StoreError> + Send + 'static,
) -> Result<(), StoreError> {
    let Some(first) = documents.first() else { return Ok(()) };
    let (store, is_lasting, is_root) =
        (hub.store_of(&first.name), !is_volatile(&first.name), first.is_root());
    let here = hub.clone();
    // The thread of the store tells the engines itself. So a waiting caller needs one wake-up less.
    let write = move |store: &mut dyn Store| {
        let result = write(store);
        for document in documents {
            document.input(&here, |engine, now| match &result {
                Ok(()) => engine.persisted(now),
                Err(_) => engine.persist_failed(now),
            });
        }
        result
    };
    hub.store.set_writing(is_root, is_lasting);
    let result = store.with(write).await.unwrap_or_else(|| Err(panicked(&store.place)));
    hub.store.set_writing(is_root, false);
    if is_lasting {
        note(hub, result.clone().err());
    }
    result
}

/// Updates the health of the store. It fails until it has all data that waited at the last failure, because a full disk
/// can still take a small commit.
pub(super) fn note(hub: &Hub, failure: Option<StoreError>) {
    let mut owed = hub.store.owed.lock();
    if failure.is_some() {
        let documents = hub.loaded();
        let unstored = documents.iter().filter(|document| !is_volatile(&document.name));
        *owed = unstored.map(|document| (document.name.clone(), document.read(Machine::token))).collect();
    } else {
        owed.retain(|(name, token)| {
            let lacks = |engine: &Machine| engine.durable().is_some() && !engine.covers_durably(token);
            match name.is_empty() {
                true => hub.read(|engine| lacks(engine) || !engine.is_roster_stored()),
                false => hub.find(name).is_some_and(|document| document.read(lacks)),
            }
        });
    }
    if failure.is_some() || owed.is_empty() {
        announce(hub, failure);
    }
}

/// Logs and reports a change: the store works again, or fails with another error.
fn announce(hub: &Hub, failure: Option<StoreError>) {
    if !hub.store.set(failure) {
        return;
    }
    let health = hub.store.health();
    match &health {
        Health::StoreFailing { error, .. } => {
            tracing::error!(%error, "store failing, writes are not durable");
        }
        Health::Healthy => tracing::info!("the store works again"),
    }
    hub.notify(&Notice::Health(health));
}
