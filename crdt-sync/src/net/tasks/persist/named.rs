//! Group commit: writes many named documents to the store in one transaction.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::sleep;

use super::commit::{PAUSES, commit, next_batch, note};
use super::{deletions, presence};
use crate::net::document::registry::DocumentGuard;
use crate::net::document::store::is_volatile;
use crate::net::env::spread_below;
use crate::net::hub::Hub;
use crate::proto::Batch;
use crate::store::{DocumentInfo, NamedBatch, Store, StoreError};

/// No further document is added once a batch exceeds this size.
const BYTES: usize = 4 << 20;

/// The retry delay when all remaining dirty documents are locked.
const BUSY_PAUSE: Duration = Duration::from_millis(10);

/// The interval of [`Store::checkpoint`].
const CHECKPOINTS: Duration = Duration::from_secs(1);

/// Runs the commit loop, checkpoints and data loss checks until the host stops.
pub(in crate::net) async fn keep(hub: &Arc<Hub>) {
    let commits = Notify::new();
    tokio::select! {
        () = write_until_end(hub, &commits) => {}
        () = checkpoint(hub, &commits) => {}
        () = presence::watch(hub) => {}
    }
}

/// Requests periodic checkpoints while there are commits. Never returns.
async fn checkpoint(hub: &Hub, commits: &Notify) {
    let mut continues = false;
    let mut has_failed = false;
    loop {
        if !continues {
            commits.notified().await;
        }
        sleep(CHECKPOINTS).await;
        let result = hub.store_handle.with(|store| store.checkpoint()).await.unwrap_or(Ok(false));
        continues = result != Ok(false);
        if std::mem::replace(&mut has_failed, result.is_err()) || result.is_err() {
            note(hub, result.err());
        }
    }
}

async fn write_until_end(hub: &Arc<Hub>, commits: &Notify) {
    let mut ended = hub.ended();
    let mut pause = PAUSES;
    loop {
        tokio::select! {
            () = hub.dirty.due(hub.store_handle.wait) => {}
            _ = ended.wait_for(|ended| *ended) => {}
        }
        // Write before checking for shutdown, so that earlier changes are not left behind.
        let has_failed = write(hub, commits).await.is_err();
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

/// Commits the dirty documents until none is left.
async fn write(hub: &Arc<Hub>, commits: &Notify) -> Result<(), StoreError> {
    loop {
        let mut durable = Vec::new();
        let mut volatile = Vec::new();
        let mut bytes = 0;
        let mut has_rest = false;
        let names = hub.dirty.take();
        let deleted = deletions::write(hub).await;
        for name in names {
            let Some(document) = hub.find(&name) else { continue };
            document.is_dirty.store(false, Ordering::Release);
            let next = if bytes > BYTES { None } else { next_batch(hub, &document).await.ok() };
            // The batch is full, or the document is busy.
            let Some(next) = next else {
                hub.dirty.put_back(name);
                has_rest = true;
                continue;
            };
            let Some((batch, state)) = next else { continue };
            bytes += size(&batch);
            let batches = if is_volatile(&name) { &mut volatile } else { &mut durable };
            batches
                .push((NamedBatch::new(name, DocumentInfo::new(state, document.is_struct), batch), document));
        }
        if durable.is_empty() && volatile.is_empty() {
            if !has_rest || deleted.is_err() {
                return deleted;
            }
            sleep(BUSY_PAUSE).await;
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
    let here = hub.clone();
    commit(hub, documents, move |store| commit_current(&here, store, batches)).await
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
        if hub.find(&document.name).is_some_and(|loaded| loaded.is(&document)) {
            current.push(batch);
        }
    }
    store.commit_documents(&current)
}

fn size(batch: &Batch) -> usize {
    let pieces = batch.snapshot.iter().flat_map(|snapshot| &snapshot.pieces).map(Vec::len);
    pieces.chain(batch.records.iter().map(|record| record.bytes.len())).sum()
}
