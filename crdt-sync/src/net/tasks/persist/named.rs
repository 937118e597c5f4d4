//! Writes the named documents to the store, many in one batch.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use crate::net::document::loaded::Loaded;
use crate::net::document::registry::DocumentGuard;
use crate::net::document::store::{StoreHandle, is_volatile, panicked};
use crate::net::env::spread_below;
use crate::net::hub::Hub;
use crate::net::status::notice::Notice;
use crate::net::status::store_health::Health;
use crate::proto::Backoff;
use crate::proto::{Batch, Machine};
use crate::store::{DocumentInfo, NamedBatch, Store, StoreError};

/// The pauses between attempts to write to a failing store.
pub(super) const PAUSES: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));
/// The bytes of a batch after which no further document is added.
const BYTES: usize = 4 << 20;

/// Writes all changes until the host ends.
pub(in crate::net) async fn keep(hub: &Arc<Hub>) {
    let (mut ended, mut pause) = (hub.ended(), PAUSES);
    loop {
        tokio::select! {
            () = hub.dirty.due(hub.store_handle.wait) => {}
            _ = ended.wait_for(|ended| *ended) => {}
        }
        // Also writes the changes from before the end.
        let written = write(hub).await;
        let has_failed = written.is_err();
        if !matches!(written, Ok(0)) {
            note(hub, written.err());
        }
        if *ended.borrow() {
            return;
        }
        if has_failed {
            tokio::select! {
                () = sleep(spread_below(pause.failed())) => {}
                _ = ended.wait_for(|ended| *ended) => {}
            }
        } else {
            pause.reset();
        }
    }
}

/// Writes the waiting documents. Returns how many of them are not volatile.
async fn write(hub: &Arc<Hub>) -> Result<usize, StoreError> {
    let mut written = 0;
    loop {
        let (mut durable, mut volatile, mut bytes) = (Vec::new(), Vec::new(), 0);
        for name in hub.dirty.take() {
            let Some(document) = hub.find(&name) else { continue };
            if bytes > BYTES {
                hub.dirty.put_back(name);
                continue;
            }
            document.is_dirty.store(false, Ordering::Release);
            let Some((batch, state)) = next_batch(hub, &document).await else { continue };
            bytes += size(&batch);
            let batches = if is_volatile(&name) { &mut volatile } else { &mut durable };
            batches
                .push((NamedBatch::new(name, DocumentInfo::new(state, document.is_struct), batch), document));
        }
        if durable.is_empty() && volatile.is_empty() {
            return Ok(written);
        }
        written += durable.len();
        let in_memory = commit(hub, &hub.memory, volatile).await;
        commit(hub, &hub.store_handle, durable).await.and(in_memory)?;
        tokio::task::yield_now().await;
    }
}

/// Writes batches in one transaction, and tells their documents the result.
async fn commit(
    hub: &Arc<Hub>,
    store_handle: &Arc<StoreHandle>,
    batches: Vec<(NamedBatch, DocumentGuard)>,
) -> Result<(), StoreError> {
    if batches.is_empty() {
        return Ok(());
    }
    let documents: Vec<DocumentGuard> = batches.iter().map(|(_, document)| document.clone()).collect();
    let here = hub.clone();
    let commit = move |store: &mut dyn Store| {
        // A document that was forgotten meanwhile must not return to the store.
        let is_current =
            |document: &DocumentGuard| here.find(&document.name).is_some_and(|now| now.is(document));
        let current = batches.into_iter().filter(|(_, document)| is_current(document));
        store.commit_documents(&current.map(|(batch, _)| batch).collect::<Vec<_>>())
    };
    let result = store_handle.with(commit).await.unwrap_or_else(|| Err(panicked(&store_handle.place)));
    for document in documents {
        document.input(hub, |engine, now| match &result {
            Ok(()) => engine.persisted(now),
            Err(_) => engine.persist_failed(now),
        });
    }
    result
}

/// Returns the next batch of a document, and its state hash if the store then has everything, or 0.
async fn next_batch(hub: &Hub, document: &Loaded) -> Option<(Batch, u64)> {
    let hash = |engine: &mut Machine| engine.hash_in_flight().unwrap_or(0);
    let (mut batch, mut state) =
        document.output(hub, |engine, _| Some((engine.poll_persist()?, hash(engine))))?;
    while document.output(hub, |engine, _| {
        let more = engine.extend_persist(&mut batch);
        state = hash(engine);
        more
    }) {
        tokio::task::coop::consume_budget().await;
    }
    Some((batch, state))
}

/// Logs and reports a change: the store works again, or fails with another error.
pub(in crate::net) fn note(hub: &Hub, failure: Option<StoreError>) {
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

fn size(batch: &Batch) -> usize {
    let pieces = batch.snapshot.iter().flat_map(|snapshot| &snapshot.pieces).map(Vec::len);
    pieces.chain(batch.records.iter().map(|record| record.bytes.len())).sum()
}
