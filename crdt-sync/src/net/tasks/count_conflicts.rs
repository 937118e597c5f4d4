//! Counts the open conflicts of evicted documents that the application has not opened.
//!
//! Detecting conflicts requires the document's type, so this task decodes a copy with the type that the application
//! configured. The document itself stays evicted. Results are persisted, so a restart scans only changed documents.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::net::document::summary::Count;
use crate::net::document::typed::{Entry, Make};
use crate::net::env;
use crate::net::hub::Hub;
use crate::proto::machine::Machine;
use crate::proto::multidoc::eviction::named_config;
use crate::proto::{Now, Stored};
use crate::store::Store;

/// The sleep after each document, as a multiple of its scan time. This limits the task to a tenth of a core.
const PAUSE: u32 = 9;
/// How long summaries are batched before a commit.
const GATHER: Duration = Duration::from_secs(5);

/// Restores the persisted counts of unchanged documents. If that fails, all documents are rescanned.
pub(in crate::net) async fn recall(hub: &Hub) {
    let Some(summaries) = hub.documents.summaries.get() else { return };
    let Some(Ok(rows)) = hub.store_handle.with(|store| store.summaries()).await else { return };
    for (name, row) in rows {
        if let Some(summary) = summaries.read(&row, hub.documents.value_check.get().is_some()) {
            hub.documents.recall(hub.key_of(&name), summary);
        }
    }
}

/// Stores the summaries of the loaded documents, after their last commit.
pub(super) async fn save_all(hub: &Arc<Hub>) {
    if hub.documents.summaries.get().is_some() {
        for document in hub.documents.loaded() {
            hub.documents.summarize(&hub.key_of(&document.name));
        }
        save(hub).await;
    }
}

async fn save(hub: &Arc<Hub>) {
    let here = hub.clone();
    hub.store_handle.with(move |store| commit_summaries(&here, store)).await;
}

/// Writes the unsaved summaries of the documents that still exist. It blocks.
fn commit_summaries(hub: &Hub, store: &mut dyn Store) {
    let Some(summaries) = hub.documents.summaries.get() else { return };
    let mut rows = std::mem::take(&mut *summaries.unsaved.lock());
    rows.retain(|name, _| hub.documents.contains(&hub.key_of(name)));
    if !rows.is_empty() {
        // The summaries are only a cache. After an error, the next incarnation rescans these documents.
        let _ = store.commit_summaries(&rows);
    }
}

/// Scans each document that had no summary at startup, or that was evicted while untyped.
pub(in crate::net) async fn count_conflicts(hub: Arc<Hub>, make: Make) {
    let mut saved = env::instant();
    loop {
        while let Some((key, name, info)) = hub.documents.next_uncounted() {
            let begun = env::instant();
            // A document that cannot be read as this type counts as conflict-free.
            let unknown = Count { open_conflicts: 0, has_value: true, is_partial: false };
            let found = count(&hub, name, info.is_struct, make).await.unwrap_or(unknown);
            hub.documents.counted(key, info, found);
            sleep(begun.elapsed() * PAUSE).await;
            if saved.elapsed() >= GATHER {
                save(&hub).await;
                saved = env::instant();
            }
        }
        let has_rows = hub.documents.summaries.get().is_some_and(|all| !all.unsaved.lock().is_empty());
        let pause = GATHER.saturating_sub(saved.elapsed());
        if !has_rows {
            hub.documents.has_uncounted.notified().await;
        } else if pause.is_zero() || timeout(pause, hub.documents.has_uncounted.notified()).await.is_err() {
            save(&hub).await;
            saved = env::instant();
        }
    }
}

async fn count(hub: &Arc<Hub>, name: String, is_struct: bool, make: Make) -> Option<Count> {
    let config = hub.read(|engine| named_config(engine.config()));
    let now = hub.now();
    let copy = make(&name, config, now).ok().filter(|copy| copy.loaded.is_struct == is_struct)?;
    let stored = hub.store_of(&name).with(move |store| store.load_document(&name)).await?.ok()?;
    let hub = hub.clone();
    spawn_blocking(move || count_in_copy(&hub, &copy, stored, now)).await.ok()?
}

/// Loads the stored document into an empty copy, and counts its conflicts. It blocks.
fn count_in_copy(hub: &Hub, copy: &Entry, stored: Stored, now: Now) -> Option<Count> {
    Machine::recover_from(&mut *copy.loaded.engine.write(), now, stored).ok()?;
    copy.loaded.conflicts.search();
    copy.typed.examine_conflicts();
    let mut has_value = true;
    if let Some(check) = hub.documents.value_check.get() {
        check(&*copy.typed, &mut |found| has_value = found);
    }
    hub.documents.summaries.get()?.note(&copy.loaded, &*copy.typed, hub.documents.value_check.get());
    let is_partial = copy.loaded.read(Machine::has_old_fragment);
    Some(Count { open_conflicts: copy.loaded.conflicts.counts().open, has_value, is_partial })
}
