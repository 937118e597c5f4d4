//! A host's final commits. They must work without a task, because an abort waits for none.

use std::sync::{Arc, mpsc};
use std::thread;

use crate::net::document::loaded::Loaded;
use crate::net::hub::Hub;
use crate::net::seam::HostLayer;
use crate::proto::Batch;
use crate::proto::machine::Machine;
use crate::store::{Store, StoreError, inherit};

/// Calls [`close`] if an abort or a borrowed runtime cancels the task of the store.
pub(super) struct CloseGuard(Option<Arc<Hub>>);

impl CloseGuard {
    pub(super) fn new(hub: Arc<Hub>) -> Self {
        Self(Some(hub))
    }

    /// Makes the drop do nothing.
    pub(super) fn disarm(&mut self) {
        self.0 = None;
    }
}

impl Drop for CloseGuard {
    fn drop(&mut self) {
        let Some(hub) = self.0.take().filter(|hub| hub.store_handle.is_configured) else { return };
        let limit = hub.store_task.timeout;
        let (done, wait) = mpsc::sync_channel(1);
        // Use a dedicated thread: a runtime that is shutting down spawns no blocking tasks, and a hung disk must not
        // block this thread forever.
        let closing = thread::Builder::new().spawn(move || {
            // Enter the runtime, because a custom store may rely on it as in its other calls.
            let entered = hub.runtime.handle().enter();
            close(&hub);
            drop(entered);
            drop(hub);
            done.send(())
        });
        if closing.is_err() || wait.recv_timeout(limit).is_err() {
            tracing::warn!(
                hint = "check the disk, and end this process before you reopen the store",
                "store does not respond, not closed"
            );
        }
    }
}

/// Writes the remaining data of all documents, and closes the store. It blocks.
pub(super) fn close(hub: &Hub) {
    hub.store_handle.close(|store| {
        if hub.store_handle.is_configured
            && let Err(error) = write_root(hub, store).and_then(|()| hub.write_last(store))
        {
            tracing::error!(
                node = %hub.name,
                %error,
                hint = "the store failed during shutdown; repair the disk, and peers resend the writes that they have",
                "last writes not stored"
            );
        }
    });
}

fn write_root(hub: &Hub, store: &mut dyn Store) -> Result<(), StoreError> {
    prepare(hub, &hub.root, store);
    while let Some((batch, _)) = next_batch(hub, &hub.root) {
        store.commit(&batch)?;
        confirm(hub, &hub.root);
    }
    Ok(())
}

/// Makes an engine resubmit a batch whose task was cancelled (I20). Also records this incarnation in the store, if it
/// has just acquired escrow rights.
pub(crate) fn prepare(hub: &Hub, document: &Loaded, store: &mut dyn Store) {
    let engine: &mut Machine = &mut *document.engine.write();
    engine.persist_failed(hub.now());
    if engine.escrow().needs_id_registration()
        && let Err(error) = inherit(engine, store, (&document.name, document.is_struct), hub.now())
    {
        tracing::warn!(
            document = document.name,
            %error,
            hint = "bounded counter units from before the restart cannot be spent; repair the disk, and restart",
            "replica id not stored, rights of earlier starts not taken over"
        );
    }
}

/// Returns the next batch, with the state hash if that batch completes the stored state, or else 0.
pub(crate) fn next_batch(hub: &Hub, document: &Loaded) -> Option<(Batch, u64)> {
    let engine: &mut Machine = &mut *document.engine.write();
    let is_roster_only = document.is_root() && !hub.has_root;
    let mut batch = if is_roster_only { engine.poll_roster() } else { engine.poll_persist() }?;
    while engine.extend_persist(&mut batch) {}
    Some((batch, engine.hash_in_flight().unwrap_or(0)))
}

pub(crate) fn confirm(hub: &Hub, document: &Loaded) {
    Machine::persisted(&mut *document.engine.write(), hub.now());
    document.notify_progress();
}
