//! Loads the root from the store at startup, and persists it until the node stops.
//!
//! The *root* is the document without a name. Its engine also has the *roster*, the list of all members that were ever linked. A
//! host with only named documents stores nothing of the root except the roster.
//!
//! The engine decides the content of each batch. This file decides when a batch is written, and keeps these rules:
//!
//! - The store writes one batch at a time, on a thread that may block. No edit waits for it (I18). The updates that the node
//!   applies meanwhile go into the next batch.
//! - Updates are batched for a while, so that they share a commit (group commit). A waiting caller ends the delay.
//! - A failed batch is retried with exponential backoff (I20).
//! - The store receives the remaining updates and is closed, even if the task is cancelled. However, a hung disk delays
//!   shutdown only for a limited time.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::JoinError;
use tokio::time::{Instant, sleep, timeout_at};

use super::close::{CloseGuard, close};
use super::commit::{RETRY_BACKOFF, commit, next_batch};
use super::{checkpoint, data_loss, roster};
use crate::net::document::guard::DocumentGuard;
use crate::net::env::{self, jitter, spawn_blocking};
use crate::net::error::StartError;
use crate::net::hub::Hub;
use crate::net::replicated::SharedMachine;
use crate::net::seam::HostLayer;
use crate::net::status::store_health::STORE_STALL_TIMEOUT;
use crate::proto::Now;
use crate::proto::machine::Machine;
use crate::store::{Store, StoreError, inherit};

/// The number of inputs between checks of whether the buffered updates fill a batch. Each check reads all of them.
const INPUTS_PER_SIZE_CHECK: u32 = 64;
/// The pause after that many inputs. Without it, each input of a busy node would wake the task.
const BUSY_PAUSE: Duration = Duration::from_millis(5);

/// Writes new data of all documents until the node ends, and then closes the store.
///
/// If the disk does not respond, the task ends at the [`shutdown_deadline`]. The store is then closed when the disk responds.
pub(in crate::net) fn run_store(hub: Arc<Hub>) -> impl Future<Output = ()> {
    // The drop of this guard makes the last commits if the task is cancelled. The guard is made outside the future, because
    // that can happen before the first poll.
    let mut close_guard = CloseGuard::new(hub.clone());
    hub.store_task.clone().run(Box::pin(async move {
        let must_still_close = tokio::select! {
            // A runtime that ends cancels the blocking task that should close the store.
            closed = write_and_close(&hub) => closed.is_err_and(|error| error.is_cancelled()),
            () = shutdown_deadline(&hub) => {
                tracing::warn!(
                    hint = "check the disk, and end this process before you reopen the store",
                    "store does not respond, not closed"
                );
                // The guard would only wait for the same disk again.
                false
            }
        };
        if !must_still_close {
            close_guard.disarm();
        }
        // A shutdown returns when the store is reported as closed, so the guard must do its work before that.
        drop(close_guard);
        hub.store_health.set_open(false);
    }))
}

/// Writes the root and the named documents until the node ends. Then it makes the last commits, and closes the store.
async fn write_and_close(hub: &Arc<Hub>) -> Result<(), JoinError> {
    let commits = Notify::new();
    let root_writer = async {
        // If the program has set no store, a store in memory takes the evicted named documents. The root is never evicted.
        if hub.store_handle.is_configured {
            write_root(hub, &commits).await;
        }
    };
    let upkeep = async {
        tokio::select! {
            () = hub.write_documents(&commits, hub.ended()) => {}
            () = checkpoint::run(hub, &commits) => {}
            () = data_loss::watch(hub) => {}
        }
    };
    tokio::join!(root_writer, upkeep);
    hub.prepare_close().await;

    let hub = hub.clone();
    spawn_blocking(move || close(&hub)).await
}

/// Writes the updates and the roster of the root until the node ends. [`close`] writes the rest.
async fn write_root(hub: &Arc<Hub>, commits: &Notify) {
    let mut inputs = hub.root.progress();
    let mut ended = hub.ended();
    let mut backoff = RETRY_BACKOFF;
    let mut batch_deadline = env::instant();
    while !*ended.borrow() {
        wait_for_batch(hub, batch_deadline).await;

        // The inputs count as seen before the write, and not after it. Otherwise an update that arrives during the write could
        // stay unwritten until the next input.
        inputs.mark_unchanged();
        let next_deadline = env::instant() + hub.store_handle.max_batch_delay;
        let written = write_batches(hub, commits).await;
        let has_failed = written.is_err();
        // Many inputs bring nothing to write, and these start no new wait. So the first update after a quiet time is written at once.
        let was_idle = written == Ok(0);
        if !was_idle {
            batch_deadline = next_deadline;
        }

        tokio::select! {
            // After a failure, wait only for the backoff. The failure is itself an input, and must not trigger an
            // immediate retry.
            () = sleep(jitter(backoff.next_delay())), if has_failed => {}
            input = inputs.changed(), if !has_failed => {
                // The store works, so reset the backoff. The reset must come after `next_delay` above, which `select!`
                // calls even if that branch is disabled.
                backoff.reset();
                if input.is_err() {
                    break;
                }
            }
            _ = ended.wait_for(|ended| *ended) => {}
        }
    }
}

/// Buffers updates until the deadline. Returns early if they fill a batch, a caller waits for them, or the node stops.
async fn wait_for_batch(hub: &Hub, deadline: Instant) {
    let mut inputs = hub.root.progress();
    while !hub.is_stopped() && hub.read(Machine::may_delay_batch) {
        for _ in 0..INPUTS_PER_SIZE_CHECK {
            let is_due = timeout_at(deadline, inputs.changed()).await.is_err();
            if is_due {
                return;
            }
            // A waiting caller or a shutdown must not wait for the next check of the size.
            if hub.is_stopped() || hub.read(Machine::must_flush) {
                return;
            }
        }
        sleep(BUSY_PAUSE).await;
    }
}

/// Writes batches until the remaining updates, if any, can be deferred. Returns the number of batches.
async fn write_batches(hub: &Arc<Hub>, commits: &Notify) -> Result<usize, StoreError> {
    let mut batches = 0;
    // `next_batch` cannot fail here, because it waits for the lock of the root. Only named documents are stored with a hash.
    while let Ok(Some((mut batch, _state_hash))) = next_batch(hub, &hub.root).await {
        // `commit` passes the result to the engine. After a failure, the engine returns the same data again.
        let documents = vec![DocumentGuard::new(hub.root.clone())];
        commits.notify_one();
        let task_hub = hub.clone();
        let write = move |store: &mut dyn Store| {
            roster::refresh(&task_hub, &mut batch);
            store.commit(&batch)
        };
        commit(hub, documents, write).await?;
        batches += 1;
        // A busy node has new updates after every commit. Without this exit, they would never be batched, and the disk
        // would write continuously.
        if hub.read(Machine::may_delay_batch) {
            break;
        }
    }
    Ok(batches)
}

/// Completes when a stopping node's time for its store has run out. Never completes while the node runs.
async fn shutdown_deadline(hub: &Hub) {
    // The start of a shutdown is signalled as a change of the links. Subscribe before the check, so that it cannot be missed.
    let mut link_changes = hub.link_changes();
    let mut ended = hub.ended();
    while !hub.is_stopped() && link_changes.changed().await.is_ok() {}

    // The store has the whole time of the drain, and at least the time until the node has ended.
    sleep(hub.net.drain_timeout).await;
    let _ = ended.wait_for(|ended| *ended).await;
    // The last commits begin only at that end. A store that is not blocked already gets time for them.
    if hub.store_health.blocked_for().is_none() {
        sleep(STORE_STALL_TIMEOUT).await;
    }
}

/// Loads the content of the store into a new engine, and returns the store.
///
/// `has_root` is false for a host with only named documents. Then it loads only the roster.
pub(in crate::net) async fn recover(
    engine: Arc<SharedMachine>,
    mut store: Box<dyn Store>,
    has_root: bool,
) -> Result<Box<dyn Store>, StartError> {
    // The monotonic time of a node starts at zero, after its recovery.
    let now = Now { wall_ms: env::wall_ms(), ..Now::default() };
    let loading = spawn_blocking(move || {
        load(&mut *engine.write(), &mut *store, has_root, now)?;
        Ok(store)
    });
    loading.await.unwrap_or_else(|error| match error.try_into_panic() {
        // The store and the document's type can be the application's code, so the caller gets their panic.
        Ok(panic) => resume_unwind(panic),
        // Only a runtime that ends cancels a blocking task.
        Err(cancelled) => Err(StartError::Runtime(cancelled.into())),
    })
}

/// Does the work of [`recover`]. It blocks.
fn load(engine: &mut Machine, store: &mut dyn Store, has_root: bool, now: Now) -> Result<(), StartError> {
    let document_result = if has_root {
        let stored = store.load().map_err(StartError::Store)?;
        engine.recover_from(now, stored)
    } else {
        Ok(())
    };
    let roster = store.members().map_err(StartError::Store)?;
    // Invalid data aborts startup here, before the node writes anything to this store (I23).
    document_result
        .and_then(|()| engine.restore_roster(&roster))
        .map_err(|error| StartError::Recover { place: store.place(), error })?;
    if !has_root {
        return Ok(());
    }

    // Updates must not count as durable in a store that ends with the process.
    if store.is_volatile() {
        engine.assume_volatile();
    }
    // Each incarnation writes under a new replica id (I7), so it must take over the escrow rights of earlier ones. The
    // node also works without these rights, so a failure does not abort startup.
    let root_name = "";
    let is_struct = false;
    if let Err(error) = inherit(engine, store, (root_name, is_struct), now) {
        tracing::warn!(
            %error,
            hint = "bounded counter units from before the restart cannot be spent; repair the disk, and restart",
            "replica id not stored, rights of earlier starts not taken over"
        );
    }
    Ok(())
}
