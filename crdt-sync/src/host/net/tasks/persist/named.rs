//! Group commit: writes many named documents to the store in one transaction.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use super::deletions;
use crate::net::document::guard::DocumentGuard;
use crate::net::document::store::is_volatile;
use crate::net::env::jitter;
use crate::net::hub::Hub;
use crate::net::seam::HostLayer;
use crate::net::tasks::persist::close;
use crate::net::tasks::persist::commit::{RETRY_BACKOFF, commit, next_batch};
use crate::proto::Batch;
use crate::store::{DocumentInfo, NamedBatch, Store, StoreError};

/// No further document is added once a batch exceeds this size.
const MAX_BATCH_BYTES: usize = 4 << 20;

/// The retry delay when all remaining dirty documents are locked.
const BUSY_RETRY_DELAY: Duration = Duration::from_millis(10);

/// Runs the commit loop until the host has `ended`.
pub(crate) async fn run(hub: &Arc<Hub>, commits: &Notify, mut ended: watch::Receiver<bool>) {
    let mut backoff = RETRY_BACKOFF;
    loop {
        tokio::select! {
            () = hub.host.dirty.wait_until_due(hub.store_handle.max_batch_delay) => {}
            _ = ended.wait_for(|ended| *ended) => {}
        }
        // Write before checking for shutdown, so that earlier changes are not left behind.
        let has_failed = write(hub, commits).await.is_err();
        if *ended.borrow() {
            return;
        }
        if has_failed {
            tokio::select! {
                () = sleep(jitter(backoff.next_delay())) => {}
                _ = ended.wait_for(|ended| *ended) => {}
            }
        } else {
            backoff.reset();
        }
    }
}

/// Commits the dirty documents until none is left.
async fn write(hub: &Arc<Hub>, commits: &Notify) -> Result<(), StoreError> {
    loop {
        let mut durable = Vec::new();
        let mut volatile = Vec::new();
        let mut bytes = 0;
        let mut has_requeued = false;
        let names = hub.host.dirty.take();
        let deleted = deletions::write(hub).await;
        for name in names {
            let Some(document) = hub.find(&name) else { continue };
            document.named.is_dirty.store(false, Ordering::Release);
            let next = if bytes > MAX_BATCH_BYTES { None } else { next_batch(hub, &document).await.ok() };
            // The batch is full, or the document is busy.
            let Some(next) = next else {
                hub.host.dirty.requeue(name);
                has_requeued = true;
                continue;
            };
            let Some((batch, state)) = next else { continue };
            bytes += size(&batch);
            let batches = if is_volatile(&name) { &mut volatile } else { &mut durable };
            batches
                .push((NamedBatch::new(name, DocumentInfo::new(state, document.is_struct), batch), document));
        }
        if durable.is_empty() && volatile.is_empty() {
            if !has_requeued || deleted.is_err() {
                return deleted;
            }
            sleep(BUSY_RETRY_DELAY).await;
        }
        commits.notify_one();
        let in_memory = commit_all(hub, volatile).await;
        commit_all(hub, durable).await.and(in_memory).and(deleted)?;
        tokio::task::yield_now().await;
    }
}

/// Writes batches of one store in one transaction.
async fn commit_all(hub: &Arc<Hub>, batches: Vec<(NamedBatch, DocumentGuard)>) -> Result<(), StoreError> {
    let documents = batches.iter().map(|(_, document)| document.clone()).collect();
    let task_hub = hub.clone();
    commit(hub, documents, move |store| commit_current(&task_hub, store, batches)).await
}

/// Commits the batches of the documents that are still loaded. It blocks.
fn commit_current(
    hub: &Hub,
    store: &mut dyn Store,
    batches: Vec<(NamedBatch, DocumentGuard)>,
) -> Result<(), StoreError> {
    let mut current = Vec::new();
    for (batch, document) in batches {
        // A document that was forgotten meanwhile must not return to the store.
        if hub.find(&document.name).is_some_and(|loaded| loaded.ptr_eq(&document)) {
            current.push(batch);
        }
    }
    store.commit_documents(&current)
}

fn size(batch: &Batch) -> usize {
    let pieces = batch.snapshot.iter().flat_map(|snapshot| &snapshot.pieces).map(Vec::len);
    pieces.chain(batch.records.iter().map(|record| record.bytes.len())).sum()
}

/// Makes the final commits of all named documents. It blocks.
pub(crate) fn write_last(hub: &Hub, store: &mut dyn Store) -> Result<(), StoreError> {
    deletions::commit(hub, store)?;
    let mut documents = hub.host.documents.loaded();
    documents.retain(|it| {
        !is_volatile(&it.name) && !it.named.is_draft.load(Ordering::Acquire) && !it.is_deleted()
    });
    for document in &documents {
        close::prepare(hub, document, store);
    }
    loop {
        let mut batches = Vec::new();
        documents.retain(|document| {
            let Some((batch, state)) = close::next_batch(hub, document) else { return false };
            let info = DocumentInfo::new(state, document.is_struct);
            batches.push(NamedBatch::new(document.name.clone(), info, batch));
            true
        });
        if batches.is_empty() {
            return Ok(());
        }
        store.commit_documents(&batches)?;
        for document in &documents {
            close::confirm(hub, document);
        }
    }
}
