//! Passes the data of the engine to the store, on threads that may block.
//!
//! The store writes one batch at a time. All updates that the node applies during a write go into the next
//! batch.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::{JoinError, spawn_blocking};
use tokio::time::{Instant, sleep, timeout_at};

use super::close::{CloseGuard, close};
use super::commit::{PAUSES, commit, next_batch};
use super::{deletions, named};
use crate::net::document::registry::DocumentGuard;
use crate::net::env::{self, spread_below};
use crate::net::error::StartError;
use crate::net::hub::Hub;
use crate::net::replicated::SharedMachine;
use crate::net::status::store_health::BLOCKED;
use crate::net::tasks::count_conflicts;
use crate::proto::Now;
use crate::proto::machine::Machine;
use crate::store::{Store, StoreError, inherit};

/// The longest time for which updates gather. It limits the value that the store returns.
const LONGEST: Duration = Duration::from_secs(3600);

/// After this many inputs of the engine, the store's task sleeps before it looks again.
const LOOKS: u32 = 64;
const BUSY_PAUSE: Duration = Duration::from_millis(5);

/// Loads the content of the store into a new engine. Returns the store. Without a document of the empty name, only the
/// list of members is loaded.
pub(in crate::net) async fn recover(
    engine: Arc<SharedMachine>,
    mut store: Box<dyn Store>,
    has_root: bool,
) -> Result<Box<dyn Store>, StartError> {
    let now = Now { wall_ms: env::wall_ms(), ..Now::default() };
    let recover = move || {
        let engine: &mut Machine = &mut *engine.write();
        let recovered = match has_root {
            true => engine.recover_from(now, store.load().map_err(StartError::Store)?),
            false => Ok(()),
        };
        let members = store.members().map_err(StartError::Store)?;
        let recovered = recovered.and_then(|()| engine.recall_roster(&members));
        recovered.map_err(|error| StartError::Recover { place: store.place(), error })?;
        if !has_root {
            return Ok(store);
        }
        if store.is_volatile() {
            engine.assume_volatile();
        }
        if let Err(error) = inherit(engine, &mut *store, ("", false), now) {
            tracing::warn!(%error, "replica id not stored, rights of earlier starts not taken over");
        }
        Ok(store)
    };
    spawn_blocking(recover).await.unwrap_or_else(|error| match error.try_into_panic() {
        Ok(panic) => resume_unwind(panic),
        Err(_) => Err(StartError::NoRuntime),
    })
}

/// Writes new data until the node ends, then closes the store.
///
/// A disk that does not respond does not delay the shutdown. Its store is closed when the disk responds.
pub(in crate::net) fn keep(hub: Arc<Hub>) -> impl Future<Output = ()> {
    // The task can be cancelled before the first poll.
    let mut guard = CloseGuard(Some(hub.clone()));
    hub.store_task.clone().run(Box::pin(async move {
        let is_cancelled = tokio::select! {
            closed = write_until_end(&hub) => closed.is_err_and(|error| error.is_cancelled()),
            () = overdue(&hub) => {
                tracing::warn!("store does not respond, not closed");
                false
            }
        };
        if !is_cancelled {
            guard.0 = None;
        }
        drop(guard);
        hub.store_health.opened(false);
    }))
}

async fn write_until_end(hub: &Arc<Hub>) -> Result<(), JoinError> {
    let root = async {
        if hub.store_handle.is_given {
            write_root(hub).await;
        }
    };
    tokio::join!(root, named::keep(hub));
    count_conflicts::save_all(hub).await;
    deletions::shrink(hub).await;
    let hub = hub.clone();
    spawn_blocking(move || close(&hub)).await
}

/// Returns when a node that stops has no time left for its store.
async fn overdue(hub: &Hub) {
    let (mut changes, mut ended) = (hub.link_changes(), hub.ended());
    while !hub.is_stopping() && changes.changed().await.is_ok() {}
    sleep(hub.net.drain_timeout).await;
    let _ = ended.wait_for(|ended| *ended).await;
    if hub.store_health.blocked().is_none() {
        sleep(BLOCKED).await;
    }
}

/// Writes the document of the empty name and the list of members until the node ends.
async fn write_root(hub: &Arc<Hub>) {
    let (mut progress, mut ended) = (hub.root.progress(), hub.ended());
    let (mut pause, mut due) = (PAUSES, env::instant());
    while !*ended.borrow() {
        gather(hub, due).await;
        progress.mark_unchanged();
        let next = env::instant() + hub.store_handle.wait.min(LONGEST);
        let written = write(hub).await;
        let failed = written.is_err();
        if written != Ok(0) {
            due = next;
        }
        tokio::select! {
            () = sleep(spread_below(pause.failed())), if failed => {}
            changed = progress.changed(), if !failed => {
                pause.reset();
                if changed.is_err() { break }
            }
            _ = ended.wait_for(|ended| *ended) => {}
        }
    }
}

/// Lets updates gather until this time, until their batch is full, or until a caller waits for them.
async fn gather(hub: &Hub, until: Instant) {
    let mut progress = hub.root.progress();
    while !hub.is_stopping() && hub.read(Machine::may_gather) {
        for _ in 0..LOOKS {
            if timeout_at(until, progress.changed()).await.is_err() {
                return;
            }
            if hub.is_stopping() || hub.read(Machine::must_flush) {
                return;
            }
        }
        // Do not check after each input of a busy node.
        sleep(BUSY_PAUSE).await;
    }
}

/// Writes batch after batch until nothing is left, or only updates that may gather. Without this second end,
/// a slow disk would write all the time. Returns the number of batches.
async fn write(hub: &Arc<Hub>) -> Result<usize, StoreError> {
    let mut batches = 0;
    while let Ok(Some((batch, _))) = next_batch(hub, &hub.root).await {
        commit(hub, vec![DocumentGuard::new(hub.root.clone())], move |store| store.commit(&batch)).await?;
        batches += 1;
        if hub.read(Machine::may_gather) {
            break;
        }
    }
    Ok(batches)
}
