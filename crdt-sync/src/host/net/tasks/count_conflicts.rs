//! Counts the open conflicts of evicted documents that the application has not opened.
//!
//! Detecting conflicts requires the document's type, so this task decodes a copy with the type that the application
//! configured. The document itself stays evicted. Results are persisted, so a restart scans only changed documents.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::host::net::document::factory::{DocumentFactory, Entry};
use crate::host::net::document::summary::ScanResult;
use crate::host::proto::multidoc::eviction::named_config;
use crate::net::env::{self, spawn_blocking};
use crate::net::hub::Hub;
use crate::proto::machine::Machine;
use crate::proto::{Now, Stored};
use crate::store::Store;

/// The sleep after each document, as a multiple of its scan time. This limits the task to a tenth of a core.
const THROTTLE_FACTOR: u32 = 9;
/// How long summaries are batched before a commit.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

/// Restores the persisted counts of unchanged documents. If that fails, all documents are rescanned.
pub(crate) async fn restore_summaries(hub: &Hub) {
    let Some(summaries) = hub.host.documents.summaries.get() else { return };
    let Some(Ok(rows)) = hub.store_handle.with(|store| store.summaries()).await else { return };
    for (name, row) in rows {
        if let Some(summary) = summaries.decode(&row, hub.host.documents.value_check.get().is_some()) {
            hub.host.documents.restore_summary(hub.key_of(&name), summary);
        }
    }
}

/// Stores the summaries of the loaded documents, after their last commit.
pub(crate) async fn save_all(hub: &Arc<Hub>) {
    if hub.host.documents.summaries.get().is_some() {
        for document in hub.host.documents.loaded() {
            hub.host.documents.summarize(&hub.key_of(&document.name));
        }
        save(hub).await;
    }
}

async fn save(hub: &Arc<Hub>) {
    let task_hub = hub.clone();
    hub.store_handle.with(move |store| commit_summaries(&task_hub, store)).await;
}

/// Writes the unsaved summaries of the documents that still exist. It blocks.
fn commit_summaries(hub: &Hub, store: &mut dyn Store) {
    let Some(summaries) = hub.host.documents.summaries.get() else { return };
    let mut rows = std::mem::take(&mut *summaries.unsaved.lock());
    rows.retain(|name, _| hub.host.documents.contains(&hub.key_of(name)));
    if !rows.is_empty() {
        // The summaries are only a cache. After an error, the next incarnation rescans these documents.
        let _ = store.commit_summaries(&rows);
    }
}

/// Scans each document that had no summary at startup, or that was evicted while untyped.
pub(crate) async fn count_conflicts(hub: Arc<Hub>, make: DocumentFactory) {
    let mut last_save = env::instant();
    loop {
        while let Some((key, name, info)) = hub.host.documents.next_uncounted() {
            let started_at = env::instant();
            // A document that cannot be read as this type counts as conflict-free.
            let unknown = ScanResult { open_conflicts: 0, has_value: true, is_partial: false };
            let found = count(&hub, name, info.is_struct, make).await.unwrap_or(unknown);
            hub.host.documents.record_count(key, info, found);
            sleep(started_at.elapsed() * THROTTLE_FACTOR).await;
            if last_save.elapsed() >= SAVE_INTERVAL {
                save(&hub).await;
                last_save = env::instant();
            }
        }
        let has_rows = hub.host.documents.summaries.get().is_some_and(|all| !all.unsaved.lock().is_empty());
        let until_save = SAVE_INTERVAL.saturating_sub(last_save.elapsed());
        if !has_rows {
            hub.host.documents.summary_work.notified().await;
        } else if until_save.is_zero()
            || timeout(until_save, hub.host.documents.summary_work.notified()).await.is_err()
        {
            save(&hub).await;
            last_save = env::instant();
        }
    }
}

async fn count(hub: &Arc<Hub>, name: String, is_struct: bool, make: DocumentFactory) -> Option<ScanResult> {
    let config = hub.read(|engine| named_config(engine.config()));
    let now = hub.now();
    let copy = make(&name, config, now).ok().filter(|copy| copy.loaded.is_struct == is_struct)?;
    let stored = hub.store_of(&name).with(move |store| store.load_document(&name)).await?.ok()?;
    let hub = hub.clone();
    spawn_blocking(move || count_in_copy(&hub, &copy, stored, now)).await.ok()?
}

/// Loads the stored document into an empty copy, and counts its conflicts. It blocks.
fn count_in_copy(hub: &Hub, copy: &Entry, stored: Stored, now: Now) -> Option<ScanResult> {
    Machine::recover_from(&mut *copy.loaded.engine.write(), now, stored).ok()?;
    copy.loaded.conflicts.request_search();
    copy.typed.examine_conflicts();
    let mut has_value = true;
    if let Some(check) = hub.host.documents.value_check.get() {
        check(&*copy.typed, &mut |found| has_value = found);
    }
    hub.host.documents.summaries.get()?.record(
        &copy.loaded,
        &*copy.typed,
        hub.host.documents.value_check.get(),
    );
    let is_partial = copy.loaded.read(Machine::has_old_fragment);
    Some(ScanResult { open_conflicts: copy.loaded.conflicts.counts().open, has_value, is_partial })
}
